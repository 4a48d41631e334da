//! Reads the Kubernetes objects of an input.

mod caveats;
mod export;
mod flaws;
mod get;
mod namespace;
mod omission;
#[cfg(feature = "serve")]
mod served;

use std::path::{Path, PathBuf};

use super::{
    kube_read::{Stored, each_chosen_object, each_object, stored},
    kube_store::Store,
    kube_wanted::names,
};
use crate::{
    base::progress::Progress,
    error::Error,
    input::member,
    jobs::{Answered, Long, Sink, at},
    keyspace::mvcc::View,
    kubernetes::kube::{
        self, Fields, Object, ObjectKey, encryption::Configuration, view::ResourceRequest,
    },
};

pub use caveats::Caveats;
pub use export::{Exported, Unreadable, export, export_namespace};
pub use flaws::{Flawed, Flaws};
pub(in crate::jobs) use get::known_resources;
pub use get::{GetOptions, Got, get};
pub(in crate::jobs) use get::{KeysByResource, resources, view_error};
pub(in crate::jobs) use namespace::add_reclaim_policies;
pub use namespace::{Claim, Restoring};
pub(in crate::jobs) use omission::{Explicitness, Omission};
#[cfg(feature = "serve")]
pub use served::clusters;

pub use crate::jobs::reading::coverage::Coverage;

/// Selects the objects to read, and the fields to decode.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the input is read.
    pub reading: member::Options,
    /// Revision at which the objects are read; 0 for the latest.
    pub revision: i64,
    /// Prefix of the API server's keys, its `--etcd-prefix`; `None` to read every prefix that has
    /// objects.
    pub prefix: Option<String>,
    /// Fields to decode; `None` for all.
    pub fields: Option<Fields>,
    /// Whether [`get`](fn@get) and [`export`](fn@export) show `metadata.managedFields`. Like
    /// kubectl, they hide them by default.
    pub managed_fields: bool,
    /// Path of the API server's encryption configuration, in YAML or JSON. Without it, encrypted
    /// objects cannot be decoded.
    pub encryption_config: Option<PathBuf>,
    /// Limits the job to this namespace and the objects in it. It applies to [`objects`], and to
    /// the jobs of `kube_audit`, `kube_certs`, `kube_check`, `kube_encryption` and `kube_top`. The
    /// others take a namespace in their own options.
    pub within: Option<String>,
    /// Whether to clean objects for `kubectl apply` although the SHA-256 of their snapshot fails.
    /// The state then has a finding.
    pub skip_hash_check: bool,
    /// Whether [`get`](fn@get) and `kube_deleted` return the content of Secrets that only `all`, or
    /// the lack of a type, selects. Objects that are cleaned for `kubectl apply` always include
    /// them.
    pub show_secrets: bool,
}

impl Options {
    /// Returns these options with the moment in `reading` resolved to a revision, unless a revision
    /// is set already.
    pub(super) fn at_moment(
        &self,
        path: &Path,
        reach: at::Reach,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let (reading, revision) = at::resolve(path, &self.reading, self.revision, reach, progress)?;
        Ok(Self { reading, revision, ..self.clone() })
    }

    /// Returns whether an object belongs to the namespace [`Options::within`], or no namespace is
    /// set.
    pub(super) fn is_within(&self, key: &ObjectKey<'_>) -> bool {
        self.within.as_ref().is_none_or(|namespace| key.belongs_to(namespace))
    }
}

/// The namespace and the name from a key, together with the object or the reason why it cannot be
/// decoded.
pub type Named = (String, String, Result<Object, kube::Error>);

/// An object and where it is stored.
#[derive(Debug)]
#[non_exhaustive]
pub struct Found<'k> {
    /// The object's resource, namespace and name, parsed from its key.
    pub key: ObjectKey<'k>,
    /// The decoded object, or the reason why it cannot be decoded.
    pub object: Result<Object, kube::Error>,
}

/// The revision and the key prefixes of the objects.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Head {
    /// Revision at which the objects are read.
    pub revision: i64,
    /// Key prefixes of Kubernetes objects, such as `/registry`. Empty if the input has no
    /// Kubernetes objects.
    pub prefixes: Vec<String>,
}

/// Lists the objects whose keys are `wanted`, in key order. Calls `begin` to create a sink, and
/// `render` to convert each object for it. Objects that cannot be decoded are included.
///
/// # Errors
/// If the input or the encryption configuration cannot be read, a page or record is damaged, the
/// revision is compacted or in the future, or the sink fails.
pub fn objects<T: Send, S: Sink<T>>(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    wanted: impl Fn(&ObjectKey<'_>) -> bool + Sync,
    render: impl Fn(Found<'_>) -> T + Sync,
    begin: impl Fn(&Head) -> S,
) -> Result<Answered<Long<Head, S>>, Error> {
    let render = |stored: &Stored<'_>, configuration: Option<&Configuration>| {
        let object = decode(stored, configuration, options.fields.as_ref());
        Some(render(Found { key: stored.key, object }))
    };
    each_object(path, options, progress, |key| options.is_within(key) && wanted(key), render, begin)
}

/// Lists the objects that `kubectl get RESOURCE` would, and those of every group that has this
/// plural.
pub(in crate::jobs) fn objects_of(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    resource: &str,
) -> Result<Answered<Long<Head, Vec<Named>>>, Error> {
    let choose = |store: &Store<'_>, configuration: Option<&Configuration>| {
        let resources = known_resources(store, configuration)?;
        // An unknown resource is no error, because callers ask for custom resources that a cluster
        // may not have.
        let requests =
            ResourceRequest::parse(&[resource.to_owned()], &resources).unwrap_or_default();
        Ok(move |key: &ObjectKey<'_>| {
            options.is_within(key)
                && (key.resource == resource || requests.iter().any(|request| names(request, key)))
        })
    };
    let render = |stored: &Stored<'_>, configuration: Option<&Configuration>| {
        let object = decode(stored, configuration, options.fields.as_ref());
        Some((stored.key.namespace.to_owned(), stored.key.name.to_owned(), object))
    };
    each_chosen_object(path, options, progress, choose, render, |_| Vec::new())
}

/// Decodes a stored object.
///
/// # Errors
/// If the value cannot be decrypted, is damaged, or is not an object.
pub(crate) fn decode(
    stored: &Stored<'_>,
    configuration: Option<&Configuration>,
    fields: Option<&Fields>,
) -> Result<Object, kube::Error> {
    let value = stored.plaintext(configuration)?;
    let mut object = match fields {
        Some(fields) => Object::decode_fields(&value, fields)?,
        None => Object::decode(&value)?,
    };
    if stored.revision > 0 {
        object.set_resource_version(stored.revision);
    }
    Ok(object)
}

/// Reads the object at an etcd key; `None` if the key does not exist.
pub(crate) fn read_object<'k>(
    view: &View<'k>,
    etcd_key: &'k [u8],
    key: ObjectKey<'k>,
    configuration: Option<&Configuration>,
    fields: Option<&Fields>,
) -> Result<Option<Found<'k>>, Error> {
    let stored = stored(view, etcd_key, key)?;
    Ok(stored.map(|stored| Found { key, object: decode(&stored, configuration, fields) }))
}
