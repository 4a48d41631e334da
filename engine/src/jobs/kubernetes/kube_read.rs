//! Reads and decrypts the values of objects in parallel.

use std::{borrow::Cow, collections::BTreeMap, path::Path};

use serde::Serialize;

use super::{
    kube::{Head, Options},
    kube_store::{Store, ask_store, no_objects_error},
};
use crate::{
    base::parallel,
    base::progress::Progress,
    error::{Cause, Error},
    jobs::reading::input::no_db_records_error,
    jobs::{
        Answered, Long, Sink, at::Reach, reading::sink::sink_error, reading::text::read_config_file,
    },
    keyspace::mvcc::View,
    kubernetes::kube::{self, Encrypted, ObjectKey, encryption::Configuration},
};

/// Number of values that are rendered in parallel before the sink gets them.
pub(crate) const BATCH: usize = 4096;

/// An object as it is stored.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stored<'r> {
    pub(crate) key: ObjectKey<'r>,
    pub(crate) etcd_key: &'r [u8],
    pub(crate) value: &'r [u8],
    /// Revision at which etcd wrote the value.
    pub(crate) revision: i64,
}

impl<'r> Stored<'r> {
    /// Returns the value, decrypted if necessary.
    pub(crate) fn plaintext(
        &self,
        configuration: Option<&Configuration>,
    ) -> Result<Cow<'r, [u8]>, kube::Error> {
        let Some(encrypted) = Encrypted::parse(self.value) else { return Ok(self.value.into()) };
        let Some(configuration) = configuration else { return Err(encrypted.into()) };
        let resource = (self.key.group, self.key.resource);
        Ok(configuration.decrypt(resource, self.etcd_key, &encrypted)?.into())
    }

    /// Returns the resource with its group, such as `deployments.apps`.
    pub(crate) fn resource(&self) -> String {
        kube::with_group(self.key.resource, self.key.group)
    }
}

/// Passes each object whose key is `wanted` to `render`, in key order, and the results to the sink.
/// Skips objects for which `render` returns `None`.
///
/// # Errors
/// If the input or the encryption configuration cannot be read, a page or record is damaged, the
/// revision is compacted or in the future, or the sink fails.
pub(crate) fn each_object<T: Send, S: Sink<T>>(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    wanted: impl Fn(&ObjectKey<'_>) -> bool,
    render: impl Fn(&Stored<'_>, Option<&Configuration>) -> Option<T> + Sync,
    begin: impl Fn(&Head) -> S,
) -> Result<Answered<Long<Head, S>>, Error> {
    each_chosen_object(path, options, progress, |_, _| Ok(&wanted), render, begin)
}

/// Like [`each_object`], but `choose` builds the filter for the keys once the store is open.
pub(super) fn each_chosen_object<T: Send, S: Sink<T>, W: Fn(&ObjectKey<'_>) -> bool>(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    choose: impl Fn(&Store<'_>, Option<&Configuration>) -> Result<W, Error>,
    render: impl Fn(&Stored<'_>, Option<&Configuration>) -> Option<T> + Sync,
    begin: impl Fn(&Head) -> S,
) -> Result<Answered<Long<Head, S>>, Error> {
    let options = &options.at_moment(path, Reach::Db, progress)?;
    let configuration = options.encryption_config.as_deref().map(configuration).transpose()?;
    ask_store(path, (options, &options.reading), progress, |store| {
        if options.prefix.is_some() {
            store.require_objects()?;
        }
        store.require_namespace(options)?;

        let head =
            Head { revision: store.view.revision(), prefixes: store.layout.prefixes_in_use() };
        let wanted = choose(store, configuration.as_ref())?;
        let mut sink = begin(&head);
        let keys: Vec<_> = store.layout.objects().filter(|(_, key)| wanted(key)).collect();
        render_to_sink(
            store.view,
            &keys,
            progress,
            |stored| render(stored, configuration.as_ref()),
            &mut sink,
        )?;
        Ok(Long { head, sink })
    })
}

/// Passes the objects at `keys` to `render`, and the results to `sink`, in order.
///
/// # Errors
/// If a page or record is damaged, the sink fails, or the work was interrupted.
pub(crate) fn render_to_sink<T: Send>(
    view: &View<'_>,
    keys: &[(&[u8], ObjectKey<'_>)],
    progress: &dyn Progress,
    render: impl Fn(&Stored<'_>) -> Option<T> + Sync,
    sink: &mut impl Sink<T>,
) -> Result<(), Error> {
    for batch in keys.chunks(BATCH) {
        progress.go_on()?;
        let read = |(etcd_key, key): &(&[u8], ObjectKey<'_>)| {
            Ok(stored(view, etcd_key, *key)?.and_then(|stored| render(&stored)))
        };
        let pieces: Vec<Option<T>> = parallel::try_map::<_, _, Error>(batch, read)?;
        pieces.into_iter().flatten().try_for_each(|piece| sink.push(piece)).map_err(sink_error)?;
    }
    Ok(())
}

/// Reads the value of an object's key; `None` if the key does not exist.
///
/// # Errors
/// If a page or record is damaged.
pub(crate) fn stored<'r>(
    view: &View<'r>,
    etcd_key: &'r [u8],
    key: ObjectKey<'r>,
) -> Result<Option<Stored<'r>>, Error> {
    let record = view.get(etcd_key)?;
    Ok(record.map(|record| {
        let (value, revision) = (record.kv.value, record.kv.mod_revision);
        Stored { key, etcd_key, value, revision }
    }))
}

/// Reads an encryption configuration from a file.
///
/// # Errors
/// If the file cannot be read, or an API server would reject it.
pub(crate) fn configuration(path: &Path) -> Result<Configuration, Error> {
    let text = read_config_file(path)?;
    let refused = |reason: String| Error::new(Cause::Option(reason.into())).at(path);
    Configuration::parse(&text).map_err(|error| refused(error.to_string()))
}

/// Converts the content of the sink to the answer, once [`each_object`] has filled it.
///
/// # Errors
/// If the input has no Kubernetes objects.
pub(crate) fn into_answer<S, A>(
    answered: Answered<Long<Head, S>>,
    convert: impl FnOnce(S) -> A,
) -> Result<Answered<A>, Error> {
    let Answered { answer: Long { head, sink }, committed, state } = answered;
    if head.prefixes.is_empty() {
        let lacks_db = state.losses.as_ref().is_some_and(|losses| losses.wal_only);
        return Err(if lacks_db { no_db_records_error() } else { no_objects_error(None, &[]) }
            .at(&state.path));
    }
    Ok(Answered { answer: convert(sink), committed, state })
}

/// The objects of a resource that could not be read, because they are encrypted or damaged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Closed {
    /// The resource, such as `secrets` or `widgets.example.com`.
    pub resource: String,
    /// The reason why they could not be read.
    pub reason: String,
    /// Number of objects.
    pub objects: usize,
}

/// Counts objects that could not be read, by resource and reason.
#[derive(Debug, Default)]
pub(crate) struct ClosedObjects(BTreeMap<(String, String), usize>);

impl ClosedObjects {
    pub(crate) fn count(&mut self, resource: String, reason: &kube::Error) {
        *self.0.entry((resource, reason.to_string())).or_default() += 1;
    }

    pub(crate) fn list(self) -> Vec<Closed> {
        let closed = |((resource, reason), objects)| Closed { resource, reason, objects };
        self.0.into_iter().map(closed).collect()
    }
}
