//! Finds the objects that an API server cannot read, and their last sound versions.

use std::{
    collections::{HashMap, HashSet},
    io,
    path::Path,
};

use serde::Serialize;

use super::{
    kube::{Flawed, Flaws, Options, known_resources},
    kube_changes::{Change, walk},
    kube_read::{ClosedObjects, Stored, configuration, render_to_sink},
    kube_store::{Store, ask_checked_store},
};
use crate::{
    base::progress::Progress,
    error::Error,
    jobs::{Answered, Closed, Sink, at::Reach},
    kubernetes::kube::{
        self, Encrypted, ObjectKey,
        encryption::{Configuration, State, audit},
        view::Resources,
    },
};

/// The result of reading every object as an API server would.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Checked {
    /// Revision at which the objects are read.
    pub revision: i64,
    /// Number of objects that were checked.
    pub objects: u64,
    /// What is wrong with them.
    #[serde(flatten)]
    pub flaws: Flaws,
    /// The objects that were not checked, because they are encrypted.
    pub closed: Vec<Closed>,
    /// Whether the encryption configuration was tried on encrypted objects, and decrypted none.
    #[serde(rename = "decryptsNothing", skip_serializing_if = "std::ops::Not::not")]
    pub decrypts_nothing: bool,
}

/// Reads every object as an API server would that has the encryption configuration of `options`. If
/// the SHA-256 of a snapshot fails, the state has a remark.
///
/// # Errors
/// If the input or the encryption configuration cannot be read, the input has no Kubernetes objects
/// or those of several clusters, or the revision is compacted or in the future.
pub fn check(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Answered<Checked>, Error> {
    let options = &options.at_moment(path, Reach::Db, progress)?;
    let encryption = options.encryption_config.as_deref().map(configuration).transpose()?;
    ask_checked_store(path, (options, &options.reading), false, progress, |store| {
        store.require_objects()?;
        store.require_namespace(options)?;
        // Each cluster has its own definitions and encryption keys.
        store.layout.of_one_cluster(None).map_err(|error| error.at(path))?;

        let finder = FlawFinder {
            resources: known_resources(store, encryption.as_ref())?,
            encryption: encryption.as_ref(),
        };
        let keys = store.layout.objects().chain(misplaced_keys(store));
        let keys = Vec::from_iter(keys.filter(|(_, key)| options.is_within(key)));
        let mut totals = CheckTotals::default();
        let check_object = |stored: &Stored<'_>| {
            let flaw = finder.flaw(stored).map_err(|reason| (stored.resource(), reason));
            Some(CheckedObject { flaw, is_encrypted: Encrypted::parse(stored.value).is_some() })
        };
        render_to_sink(store.view, &keys, progress, check_object, &mut totals)?;

        let CheckTotals { objects, mut flaws, closed, decrypted, undecrypted } = totals;
        finder.add_sound_revisions(store, &mut flaws.broken, progress)?;
        Ok(Checked {
            revision: store.view.revision(),
            objects,
            flaws,
            closed: closed.list(),
            decrypts_nothing: decrypted == 0 && undecrypted > 0,
        })
    })
}

/// Returns the keys that name no object, but that an API server reads when it lists a resource.
fn misplaced_keys<'a>(store: &Store<'a>) -> Vec<(&'a [u8], ObjectKey<'a>)> {
    let mut found = Vec::new();
    for prefix in store.layout.prefixes_in_use() {
        let keys = store.view.keys(prefix.as_bytes()).iter().copied();
        found.extend(keys.filter_map(|key| Some((key, ObjectKey::misplaced(&prefix, key)?))));
    }
    found.retain(|(key, _)| store.layout.prefixes.find(key).is_none());
    found
}

/// Checks objects against the resources and the encryption configuration of their cluster.
struct FlawFinder<'j> {
    resources: Resources,
    encryption: Option<&'j Configuration>,
}

impl FlawFinder<'_> {
    /// Returns the flaw of an object, or an error if it is encrypted and cannot be checked. A fatal
    /// flaw takes precedence over an unsuitable provider, which takes precedence over a warning.
    fn flaw(&self, stored: &Stored<'_>) -> Result<Option<Flawed>, kube::Error> {
        let resource = self.resources.of(stored.key.group, stored.key.resource);
        match Flawed::find(stored, resource.map(AsRef::as_ref), self.encryption) {
            Ok(Some(found)) if found.is_fatal => Ok(Some(found)),
            found => self.provider_flaw(stored).map_or(found, |flawed| Ok(Some(flawed))),
        }
    }

    /// Returns a flaw if no configured provider can read an object. An API server tries only the
    /// providers that its configuration lists for the resource.
    fn provider_flaw(&self, stored: &Stored<'_>) -> Option<Flawed> {
        let Stored { key, etcd_key, value, .. } = *stored;
        let configuration = self.encryption.filter(|_| !key.is_internal())?;
        let encrypted = Encrypted::parse(value);
        let storage =
            audit(Some(configuration), (key.group, key.resource), etcd_key, encrypted.as_ref());
        let unencrypted = "the object is not encrypted, and the API server cannot read it because the encryption configuration has no identity provider";
        (storage.state == Some(State::Closed)).then(|| {
            Flawed::configuration_flaw(stored, storage.reason.as_deref().unwrap_or(unencrypted))
        })
    }

    /// Searches the history for the last revision at which each `broken` object had no flaw.
    fn add_sound_revisions<'a>(
        &self,
        store: &Store<'a>,
        broken: &mut [Flawed],
        progress: &dyn Progress,
    ) -> Result<(), Error> {
        let prefixes = &store.layout.prefixes;
        let wanted: HashSet<_> = broken.iter().filter_map(|it| prefixes.parse(&it.key.0)).collect();
        if wanted.is_empty() {
            return Ok(());
        }

        let mut last_sound = HashMap::new();
        walk(
            (store.space, store.view),
            prefixes,
            store.space.compact_revision().saturating_add(1),
            progress,
            |key| wanted.contains(key),
            |change: &Change<'a>| {
                // Versions before a deletion belong to another object with the same name.
                if change.record.key.tombstone {
                    return Some((change.record.kv.key, None));
                }
                let was_sound = self.flaw(&change.stored(&change.before?)) == Ok(None);
                was_sound.then(|| (change.record.kv.key, change.revision().checked_sub(1)))
            },
            |(key, revision)| {
                last_sound.insert(key, revision);
                Ok(())
            },
        )?;

        for flawed in broken {
            flawed.sound_revision = last_sound.get(flawed.key.0.as_slice()).copied().flatten();
        }
        Ok(())
    }
}

/// Collects the results of the checks.
#[derive(Default)]
struct CheckTotals {
    objects: u64,
    flaws: Flaws,
    closed: ClosedObjects,
    decrypted: u64,
    undecrypted: u64,
}

/// The result of checking one object.
struct CheckedObject {
    /// The flaw, if any. An error has the object's resource, and the reason why it could not be
    /// checked.
    flaw: Result<Option<Flawed>, (String, kube::Error)>,
    is_encrypted: bool,
}

impl Sink<CheckedObject> for CheckTotals {
    fn push(&mut self, object: CheckedObject) -> io::Result<()> {
        match object.flaw {
            Ok(flawed) => {
                let is_locked = flawed.as_ref().is_some_and(|flawed| flawed.needs_configuration);
                self.undecrypted += u64::from(object.is_encrypted && is_locked);
                self.decrypted += u64::from(object.is_encrypted && !is_locked);
                self.objects += 1;
                flawed.into_iter().for_each(|flawed| self.flaws.add(flawed));
            }
            Err((resource, reason)) => self.closed.count(resource, &reason),
        }
        Ok(())
    }
}
