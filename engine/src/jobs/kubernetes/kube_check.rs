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
    kube_read::{ClosedObjects, Stored, configuration, pass},
    kube_store::{Store, ask_checked_store},
};
use crate::{
    base::progress::Progress,
    error::{Cause, Error},
    jobs::{Answered, Closed, Sink, at::Reach},
    kubernetes::kube::{
        self, Encrypted, ObjectKey,
        encryption::{Configuration, State, audit},
        view::Resources,
    },
};

/// What an API server would make of the objects.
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

/// Reads every object as an API server would that has the encryption configuration of `options`. If the SHA-256 of a
/// snapshot fails, the state has a remark.
///
/// # Errors
/// If the input or the encryption configuration cannot be read, the input has no Kubernetes objects or those of several
/// clusters, or the revision is compacted or in the future.
pub fn check(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Answered<Checked>, Error> {
    let options = &options.at_moment(path, Reach::Db, progress)?;
    let keys = options.encryption_config.as_deref().map(configuration).transpose()?;
    ask_checked_store(path, (options, &options.reading), false, progress, |store| {
        store.require_objects()?;
        store.require_namespace(options)?;
        require_one_cluster(store).map_err(|error| error.at(path))?;
        let judge =
            Judge { resources: known_resources(store, keys.as_ref())?, keys: keys.as_ref() };
        let listed = store.layout.objects().chain(misplaced(store));
        let listed = Vec::from_iter(listed.filter(|(_, key)| options.is_within(key)));
        let mut found = Gathered::default();
        let look = |one: &Stored<'_>| {
            let flaw = judge.flaw(one).map_err(|why| (one.resource(), why));
            Some(CheckedObject { flaw, is_encrypted: Encrypted::parse(one.value).is_some() })
        };
        pass(store.view, &listed, progress, look, &mut found)?;
        let Gathered { objects, mut flaws, closed, decrypted, undecrypted } = found;
        judge.add_sound_revisions(store, &mut flaws.broken, progress)?;
        Ok(Checked {
            revision: store.view.revision(),
            objects,
            flaws,
            closed: closed.list(),
            decrypts_nothing: decrypted == 0 && undecrypted > 0,
        })
    })
}

/// Each cluster has its own definitions and keys.
fn require_one_cluster(store: &Store<'_>) -> Result<(), Error> {
    let [one, other, ..] = store.layout.coverage.clusters.as_slice() else { return Ok(()) };
    let message = format!(
        "found several clusters, including those under {one:?} and {other:?}: specify the prefix of one cluster"
    );
    Err(Error::new(Cause::Option(message.into())))
}

/// The keys that name no object, but are part of a list.
fn misplaced<'a>(store: &Store<'a>) -> Vec<(&'a [u8], ObjectKey<'a>)> {
    let mut found = Vec::new();
    for prefix in store.layout.in_use() {
        let keys = store.view.keys(prefix.as_bytes()).iter().copied();
        found.extend(keys.filter_map(|key| Some((key, ObjectKey::misplaced(&prefix, key)?))));
    }
    found.retain(|(key, _)| store.layout.prefixes.find(key).is_none());
    found
}

struct Judge<'j> {
    resources: Resources,
    keys: Option<&'j Configuration>,
}

impl Judge<'_> {
    fn flaw(&self, stored: &Stored<'_>) -> Result<Option<Flawed>, kube::Error> {
        let resource = self.resources.of(stored.key.group, stored.key.resource);
        match Flawed::find(stored, resource.map(AsRef::as_ref), self.keys) {
            Ok(Some(found)) if found.is_fatal => Ok(Some(found)),
            found => self.locked(stored).map_or(found, |locked| Ok(Some(locked))),
        }
    }

    /// An API server tries only the providers that its configuration lists for the resource.
    fn locked(&self, stored: &Stored<'_>) -> Option<Flawed> {
        let Stored { key, etcd_key, value, .. } = *stored;
        let keys = self.keys.filter(|_| !key.is_internal())?;
        let encrypted = Encrypted::parse(value);
        let storage = audit(Some(keys), (key.group, key.resource), etcd_key, encrypted.as_ref());
        let plain = "the object is not encrypted, and the API server cannot read it because the encryption configuration has no identity provider";
        (storage.state == Some(State::Closed))
            .then(|| Flawed::locked(stored, storage.reason.as_deref().unwrap_or(plain)))
    }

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
        let mut last = HashMap::new();
        walk(
            (store.space, store.view),
            prefixes,
            store.space.compact_revision().saturating_add(1),
            progress,
            |key| wanted.contains(key),
            |change: &Change<'a>| {
                // What was deleted was another object.
                if change.record.key.tombstone {
                    return Some((change.record.kv.key, None));
                }
                let was_sound = self.flaw(&change.stored(&change.before?)) == Ok(None);
                was_sound.then(|| (change.record.kv.key, change.revision().checked_sub(1)))
            },
            |(key, revision)| {
                last.insert(key, revision);
                Ok(())
            },
        )?;
        for one in broken {
            one.sound_revision = last.get(one.key.0.as_slice()).copied().flatten();
        }
        Ok(())
    }
}

#[derive(Default)]
struct Gathered {
    objects: u64,
    flaws: Flaws,
    closed: ClosedObjects,
    decrypted: u64,
    undecrypted: u64,
}

struct CheckedObject {
    /// The error has its resource, and the reason why it could not be checked.
    flaw: Result<Option<Flawed>, (String, kube::Error)>,
    is_encrypted: bool,
}

impl Sink<CheckedObject> for Gathered {
    fn push(&mut self, object: CheckedObject) -> io::Result<()> {
        match object.flaw {
            Ok(flawed) => {
                let is_locked = flawed.as_ref().is_some_and(|flawed| flawed.needs_configuration);
                self.undecrypted += u64::from(object.is_encrypted && is_locked);
                self.decrypted += u64::from(object.is_encrypted && !is_locked);
                self.objects += 1;
                flawed.into_iter().for_each(|one| self.flaws.add(one));
            }
            Err((resource, reason)) => self.closed.count(resource, &reason),
        }
        Ok(())
    }
}
