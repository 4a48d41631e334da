//! Follows Kubernetes objects through a shelf.

use std::cell::RefCell;

use serde::Serialize;

use super::{
    Shelf, Trace, Traced,
    follow::follow,
    records::{BackupKeys, ChosenKeys, KeyReader, value},
};
use crate::{
    base::progress::Progress,
    error::{Cause, Error},
    jobs::{
        Record,
        keys::Which,
        kube::{KeysByResource, decode, resources},
        kube_history::{Options, add_deleted_resource, changes_constantly, is_zero},
        kubernetes::{
            kube_read::{BATCH, Stored, configuration},
            kube_store::{Layout, no_objects_error},
            kube_wanted::names,
        },
    },
    kubernetes::kube::{
        self, KeyContent, Object, ObjectKey, Prefixes,
        changes::{Author, Changes, FieldChange, compare, writers_since},
        encryption::Configuration,
        view::{ResourceRequest, Resources},
    },
};

/// How a version of an object differs from the one before it.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ObjectChange {
    /// The revision that wrote it.
    pub revision: i64,
    /// The clients that wrote it meanwhile, as far as its `managedFields` show. The latest comes
    /// last.
    pub authors: Vec<Author>,
    /// The fields that differ; `None` without an earlier version, or if one of the two cannot be
    /// read.
    pub fields: Option<Vec<FieldChange>>,
    /// Number of differing fields that `fields` leaves out.
    #[serde(skip_serializing_if = "is_zero")]
    pub more_fields: u64,
    /// Why it cannot be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unreadable: Option<String>,
    /// Why the previous version cannot be read, if this one can.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous_unreadable: Option<String>,
}

/// Follows the objects that `options` select. One that never changes is left out, unless it is
/// requested by name. Also returns the objects that are requested by name, and that no readable
/// backup has. The shelf decides which backups are read, and how.
///
/// # Errors
/// If the encryption configuration is invalid, no backup has objects or knows a requested type, or
/// the work was interrupted. A backup that cannot be read is a gap in the answer.
pub fn objects(
    shelf: &Shelf,
    options: &Options,
    progress: &dyn Progress,
) -> Result<(Traced<ObjectChange>, Vec<String>), Error> {
    let encryption = options.objects.encryption_config.as_deref().map(configuration).transpose()?;
    let objects = ObjectTracer {
        options,
        encryption,
        prefixes: RefCell::default(),
        asked: RefCell::default(),
    };
    let (which, past) = (&Which::default(), shelf.options.past);
    let reader = KeyReader { which, choose: &|keys| objects.choose(keys), past, progress };
    let mut traced = follow(
        shelf,
        progress,
        |path, reading| reader.read(path, reading),
        &|key, before, current| objects.describe(&key.0, before, current),
    )?;

    let asked = objects.asked.into_inner().transpose()?.unwrap_or_default();
    let named = Vec::from_iter(
        asked.iter().filter_map(|it| Some((it.resource.full_name(), it.name.as_ref()?))),
    );
    let is_trace_of = |trace: &Trace<_>, (resource, name): &(String, &String)| {
        trace.object.as_ref().is_some_and(|it| it.resource == *resource && it.name == **name)
    };
    traced.traces.retain(|trace| {
        let oldest = traced.backups.iter().position(|it| it.cluster == Some(trace.cluster));
        let is_constant =
            matches!(&trace.versions[..], [only] if Some(only.first) == oldest && only.gone.is_none());
        !is_constant || named.iter().any(|request| is_trace_of(trace, request))
    });

    let missing = named
        .iter()
        .filter(|request| !traced.traces.iter().any(|trace| is_trace_of(trace, request)));
    let missing = missing.map(|(resource, name)| format!("{resource}/{name}")).collect();
    Ok((traced, missing))
}

/// Chooses the objects to read from each backup, and describes their changes.
struct ObjectTracer<'o> {
    options: &'o Options,
    encryption: Option<Configuration>,
    /// The key prefixes of Kubernetes objects in all backups so far.
    prefixes: RefCell<Prefixes>,
    /// The arguments as parsed against the resources of a backup, or why no backup could resolve
    /// them so far.
    asked: RefCell<Option<Result<Vec<ResourceRequest>, Error>>>,
}

impl ObjectTracer<'_> {
    /// Returns the keys of the requested objects in one backup. Without arguments, these are all
    /// objects except events, leases and internal records.
    fn choose<'k>(&self, keys: &BackupKeys<'k>) -> Result<ChosenKeys<'k>, Error> {
        let Options { arguments, namespace, objects, .. } = self.options;
        let layout = Layout::survey(keys.sorted, objects.prefix.as_deref(), &|sample| {
            let mut held = Vec::new();
            for batch in sample.chunks(BATCH) {
                let records = batch.iter().zip((keys.fetch)(batch)?);
                held.extend(records.map(|(key, record)| KeyContent::of(key, value(&record))));
            }
            Ok(held)
        })?;
        self.prefixes.borrow_mut().join(&layout.prefixes);

        let asked = self.parse_arguments(keys, &layout)?;
        let is_wanted = |key: &ObjectKey<'_>| {
            let is_in_namespace =
                namespace.as_ref().is_none_or(|namespace| key.namespace == namespace);
            match arguments.is_empty() {
                true => is_in_namespace && !changes_constantly(key),
                false => {
                    (is_in_namespace || key.namespace.is_empty())
                        && asked.iter().any(|it| names(it, key))
                }
            }
        };
        let wanted = layout.objects().filter(|(_, key)| is_wanted(key));
        Ok(wanted.map(|(stored, key)| (stored, Some((&key).into()))).collect())
    }

    /// Parses the arguments against the resources of one backup. If that fails, this uses the
    /// result of an earlier backup, or else only the types that this backup knows.
    fn parse_arguments(
        &self,
        keys: &BackupKeys<'_>,
        layout: &Layout<'_>,
    ) -> Result<Vec<ResourceRequest>, Error> {
        let (arguments, mut parsed) = (&self.options.arguments, self.asked.borrow_mut());
        if layout.runs.is_empty() {
            parsed.get_or_insert_with(|| {
                Err(no_objects_error(self.options.objects.prefix.as_deref(), &[]))
            });
            return Ok(Vec::new());
        }

        let resources = self.resources(keys, layout)?;
        match (ResourceRequest::parse(arguments, &resources), &*parsed) {
            (Ok(asked), _) => {
                *parsed = Some(Ok(asked.clone()));
                Ok(asked)
            }
            // The definition of a type is gone, or cannot be read here.
            (Err(_), Some(Ok(earlier))) => Ok(earlier.clone()),
            (Err(error), _) => {
                *parsed = Some(Err(Cause::Option(error.to_string().into()).into()));
                Ok(parse_known_types(arguments, &resources))
            }
        }
    }

    /// Returns the resource types of one backup, from the first object of each type and all
    /// definitions of custom resources.
    fn resources(&self, keys: &BackupKeys<'_>, layout: &Layout<'_>) -> Result<Resources, Error> {
        let mut places = KeysByResource::new();
        for (stored, key) in layout.objects() {
            let of_resource = places.entry((key.group, key.resource)).or_default();
            of_resource
                .extend((of_resource.is_empty() || key.is_definition()).then_some((stored, key)));
        }
        let mut resources = resources(&places, |(stored, _), _| {
            Ok((keys.fetch)(&[stored])?.first().and_then(|it| self.decode(stored, it).ok()))
        })?;
        add_deleted_resource(&self.options.arguments, &mut resources);
        Ok(resources)
    }

    fn decode(&self, etcd_key: &[u8], record: &Record) -> Result<Object, kube::Error> {
        let key = self.prefixes.borrow().parse(etcd_key).ok_or(kube::Error::NotObject)?;
        decode(
            &Stored { key, etcd_key, value: value(record), revision: 0 },
            self.encryption.as_ref(),
            None,
        )
    }

    /// Describes how an object has changed since the record `before`. Returns `None` if the values
    /// are equal or no field differs.
    fn describe(
        &self,
        key: &[u8],
        before: Option<&Record>,
        current: &Record,
    ) -> Option<ObjectChange> {
        if before.is_some_and(|before| before.value == current.value) {
            return None;
        }

        let mut change = ObjectChange { revision: current.mod_revision, ..ObjectChange::default() };
        let (before, current) =
            match (before.map(|it| self.decode(key, it)).transpose(), self.decode(key, current)) {
                (Ok(before), Ok(current)) => (before.map(Object::into_json), current),
                (Err(reason), Ok(_)) => {
                    let previous_unreadable = Some(reason.to_string());
                    return Some(ObjectChange { previous_unreadable, ..change });
                }
                (_, Err(reason)) => {
                    return Some(ObjectChange { unreadable: Some(reason.to_string()), ..change });
                }
            };

        change.authors = writers_since(before.as_ref(), current.json());
        if before.is_some() {
            let is_secret = current.kind() == "Secret"
                || self.prefixes.borrow().parse(key).is_none_or(|it| it.is_secret());
            let Changes { fields, more } =
                compare(before, Some(current.into_json()), self.options.shown, is_secret);
            (change.fields, change.more_fields) = (Some(fields), more);
        }
        change.fields.as_ref().is_none_or(|fields| !fields.is_empty()).then_some(change)
    }
}

/// Parses each requested type separately, and returns the requests for the types in `resources`.
/// An argument is either `type/name`, or part of the form `type,type name…`.
fn parse_known_types(arguments: &[String], resources: &Resources) -> Vec<ResourceRequest> {
    let (with_slash, words): (Vec<_>, Vec<_>) =
        arguments.iter().cloned().partition(|it| it.contains('/'));
    let types = words.first().into_iter().flat_map(|types| types.split(','));
    let per_type = types.map(|name| [&[name.to_owned()], &words[1..]].concat());
    let requests = with_slash.into_iter().map(|argument| vec![argument]).chain(per_type);
    requests
        .filter_map(|request| ResourceRequest::parse(&request, resources).ok())
        .flatten()
        .collect()
}
