//! Checks how the objects of a cluster are encrypted.

use std::{collections::BTreeMap, io, path::Path};

use serde::Serialize;

use super::{
    kube::Options,
    kube_read::{Stored, each_object, into_answer},
};
use crate::{
    base::progress::Progress,
    error::Error,
    jobs::{Answered, Sink},
    kubernetes::kube::{
        Encrypted,
        encryption::{Configuration, State, Storage, audit},
    },
};

/// How the objects of each resource are stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Encryption {
    /// Groups of objects, sorted by resource, provider and key.
    pub storage: Vec<StoredAlike>,
}

/// Objects of one resource that are stored in the same way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct StoredAlike {
    /// The resource with its group, such as `deployments.apps`.
    pub resource: String,
    /// The provider and key, and whether they match the configuration.
    #[serde(flatten)]
    pub storage: Storage,
    /// Number of objects.
    pub objects: usize,
    /// The objects, as `NAMESPACE/NAME` or `NAME`. Empty if all objects of the resource are
    /// unencrypted and should be.
    pub names: Vec<String>,
}

impl Encryption {
    /// Returns whether every object is stored as the configuration requires, as far as this can be
    /// known. Without a configuration, this is always true.
    pub fn is_current(&self) -> bool {
        let violates_configuration = |alike: &StoredAlike| {
            matches!(alike.storage.state, Some(State::Outdated | State::Closed))
        };
        !self.storage.iter().any(violates_configuration)
    }
}

/// Names of objects by resource and storage.
#[derive(Default)]
struct NamesByStorage(BTreeMap<(String, Storage), Vec<String>>);

impl Sink<(String, Storage, String)> for NamesByStorage {
    fn push(&mut self, (resource, storage, name): (String, Storage, String)) -> io::Result<()> {
        self.0.entry((resource, storage)).or_default().push(name);
        Ok(())
    }
}

/// Determines which objects are unencrypted, and which provider and key encrypted the others. With
/// an encryption configuration, decrypts each object, and finds those that the API server would
/// store differently today.
///
/// # Errors
/// If the input or the encryption configuration cannot be read, the input has no Kubernetes
/// objects, or the revision is compacted or in the future.
pub fn encryption(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Answered<Encryption>, Error> {
    let gathered = each_object(
        path,
        options,
        progress,
        |key| options.is_within(key),
        classify_object,
        |_| NamesByStorage::default(),
    )?;
    into_answer(gathered, |NamesByStorage(found)| {
        let alike = |((resource, storage), names): (_, Vec<_>)| StoredAlike {
            resource,
            storage,
            objects: names.len(),
            names,
        };
        let mut storage: Vec<_> = found.into_iter().map(alike).collect();

        // Names are omitted for resources that are rightly unencrypted.
        for same_resource in storage.chunk_by_mut(|a, b| a.resource == b.resource) {
            if let [only] = same_resource
                && only.storage.provider == "identity"
                && matches!(only.storage.state, None | Some(State::Current))
            {
                only.names.clear();
            }
        }
        Encryption { storage }
    })
}

/// Returns an object's resource, how it is stored, and its name as `NAMESPACE/NAME` or `NAME`.
fn classify_object(
    stored: &Stored<'_>,
    configuration: Option<&Configuration>,
) -> Option<(String, Storage, String)> {
    let key = &stored.key;
    let encrypted = Encrypted::parse(stored.value);
    // API servers never encrypt the objects that only they use.
    let configuration = configuration.filter(|_| !key.is_internal());
    let resource = (key.group, key.resource);
    let storage = audit(configuration, resource, stored.etcd_key, encrypted.as_ref());
    let name = match key.namespace {
        "" => key.name.to_owned(),
        namespace => format!("{namespace}/{}", key.name),
    };
    Some((stored.resource(), storage, name))
}
