//! Follows Kubernetes objects through a shelf.

use std::cell::RefCell;

use serde::Serialize;

use super::{
    Shelf, Trace, Traced,
    follow::follow,
    records::{Chosen, Keys, Reader, value},
};
use crate::{
    base::progress::Progress,
    error::{Cause, Error},
    jobs::{
        Record,
        keys::Which,
        kube::{Places, decode, resources},
        kube_history::{Options, add_deleted, is_busy, is_zero},
        kubernetes::{
            kube_read::{BATCH, Stored, configuration},
            kube_store::{Layout, none},
            kube_wanted::names,
        },
    },
    kubernetes::kube::{
        self, Held, Object, ObjectKey, Prefixes,
        changes::{Author, Changes, FieldChange, compare, writers_since},
        encryption::Configuration,
        view::{Asked, Resources},
    },
};

/// How a version of an object differs from the one before it.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ObjectChange {
    /// The revision that wrote it.
    pub revision: i64,
    /// The clients that wrote it meanwhile, as far as its `managedFields` show. The latest comes last.
    pub authors: Vec<Author>,
    /// The fields that differ; `None` without an earlier version, or if one of the two cannot be read.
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

/// Follows the objects that `options` select. One that never changes is left out, unless it is requested by name. Also returns
/// the objects that are requested by name, and that no readable backup has. The shelf decides which backups are read, and how.
///
/// # Errors
/// If the encryption configuration is invalid, no backup has objects or knows a requested type, or the work was interrupted. A
/// backup that cannot be read is a gap in the answer.
pub fn objects(
    shelf: &Shelf,
    options: &Options,
    progress: &dyn Progress,
) -> Result<(Traced<ObjectChange>, Vec<String>), Error> {
    let by = options.objects.encryption_config.as_deref().map(configuration).transpose()?;
    let objects = Objects { options, by, prefixes: RefCell::default(), asked: RefCell::default() };
    let (which, past) = (&Which::default(), shelf.options.past);
    let reader = Reader { which, choose: &|keys| objects.choose(keys), past, progress };
    let mut traced = follow(
        shelf,
        progress,
        |path, reading| reader.read(path, reading),
        &|key, before, now| objects.describe(&key.0, before, now),
    )?;
    let asked = objects.asked.into_inner().transpose()?.unwrap_or_default();
    let named = Vec::from_iter(
        asked.iter().filter_map(|it| Some((it.resource.full_name(), it.name.as_ref()?))),
    );
    let is = |trace: &Trace<_>, (resource, name): &(String, &String)| {
        trace.object.as_ref().is_some_and(|it| it.resource == *resource && it.name == **name)
    };
    traced.traces.retain(|trace| {
        let oldest = traced.backups.iter().position(|it| it.cluster == Some(trace.cluster));
        let is_constant =
            matches!(&trace.versions[..], [only] if Some(only.first) == oldest && only.gone.is_none());
        !is_constant || named.iter().any(|one| is(trace, one))
    });
    let missing = named.iter().filter(|one| !traced.traces.iter().any(|trace| is(trace, one)));
    let missing = missing.map(|(resource, name)| format!("{resource}/{name}")).collect();
    Ok((traced, missing))
}

struct Objects<'o> {
    options: &'o Options,
    by: Option<Configuration>,
    /// Those of all backups so far.
    prefixes: RefCell<Prefixes>,
    /// The arguments as a backup has understood them, or why none has so far.
    asked: RefCell<Option<Result<Vec<Asked>, Error>>>,
}

impl Objects<'_> {
    fn choose<'k>(&self, keys: &Keys<'k>) -> Result<Chosen<'k>, Error> {
        let Options { arguments, namespace, objects, .. } = self.options;
        let layout = Layout::survey(keys.sorted, objects.prefix.as_deref(), &|some| {
            let mut held = Vec::new();
            for batch in some.chunks(BATCH) {
                let records = batch.iter().zip((keys.fetch)(batch)?);
                held.extend(records.map(|(key, record)| Held::of(key, value(&record))));
            }
            Ok(held)
        })?;
        self.prefixes.borrow_mut().join(&layout.prefixes);
        let asked = self.asked(keys, &layout)?;
        let is_wanted = |key: &ObjectKey<'_>| {
            let is_in = namespace.as_ref().is_none_or(|namespace| key.namespace == namespace);
            match arguments.is_empty() {
                true => is_in && !is_busy(key),
                false => {
                    (is_in || key.namespace.is_empty()) && asked.iter().any(|it| names(it, key))
                }
            }
        };
        let wanted = layout.objects().filter(|(_, key)| is_wanted(key));
        Ok(wanted.map(|(stored, key)| (stored, Some((&key).into()))).collect())
    }

    /// What the arguments request of one backup.
    fn asked(&self, keys: &Keys<'_>, layout: &Layout<'_>) -> Result<Vec<Asked>, Error> {
        let (arguments, mut known) = (&self.options.arguments, self.asked.borrow_mut());
        if layout.runs.is_empty() {
            known.get_or_insert_with(|| Err(none(self.options.objects.prefix.as_deref(), &[])));
            return Ok(Vec::new());
        }
        let resources = self.resources(keys, layout)?;
        match (Asked::parse(arguments, &resources), &*known) {
            (Ok(asked), _) => {
                *known = Some(Ok(asked.clone()));
                Ok(asked)
            }
            // The definition of a type is gone, or cannot be read here.
            (Err(_), Some(Ok(earlier))) => Ok(earlier.clone()),
            (Err(error), _) => {
                *known = Some(Err(Cause::Option(error.to_string().into()).into()));
                Ok(known_types(arguments, &resources))
            }
        }
    }

    fn resources(&self, keys: &Keys<'_>, layout: &Layout<'_>) -> Result<Resources, Error> {
        let mut places = Places::new();
        for (stored, key) in layout.objects() {
            let own = places.entry((key.group, key.resource)).or_default();
            own.extend((own.is_empty() || key.is_definition()).then_some((stored, key)));
        }
        let mut resources = resources(&places, |(stored, _), _| {
            Ok((keys.fetch)(&[stored])?.first().and_then(|it| self.decode(stored, it).ok()))
        })?;
        add_deleted(&self.options.arguments, &mut resources);
        Ok(resources)
    }

    fn decode(&self, etcd_key: &[u8], record: &Record) -> Result<Object, kube::Error> {
        let key = self.prefixes.borrow().parse(etcd_key).ok_or(kube::Error::NotObject)?;
        decode(&Stored { key, etcd_key, value: value(record), revision: 0 }, self.by.as_ref(), None)
    }

    fn describe(&self, key: &[u8], before: Option<&Record>, now: &Record) -> Option<ObjectChange> {
        if before.is_some_and(|before| before.value == now.value) {
            return None;
        }
        let mut change = ObjectChange { revision: now.mod_revision, ..ObjectChange::default() };
        let (before, now) =
            match (before.map(|it| self.decode(key, it)).transpose(), self.decode(key, now)) {
                (Ok(before), Ok(now)) => (before.map(Object::into_json), now),
                (Err(reason), Ok(_)) => {
                    let previous_unreadable = Some(reason.to_string());
                    return Some(ObjectChange { previous_unreadable, ..change });
                }
                (_, Err(reason)) => {
                    return Some(ObjectChange { unreadable: Some(reason.to_string()), ..change });
                }
            };
        change.authors = writers_since(before.as_ref(), now.json());
        if before.is_some() {
            let is_secret = now.kind() == "Secret"
                || self.prefixes.borrow().parse(key).is_none_or(|it| it.is_secret());
            let Changes { fields, more } =
                compare(before, Some(now.into_json()), self.options.shown, is_secret);
            (change.fields, change.more_fields) = (Some(fields), more);
        }
        change.fields.as_ref().is_none_or(|fields| !fields.is_empty()).then_some(change)
    }
}

/// The requests for those types that a backup knows. The others were defined later.
fn known_types(arguments: &[String], resources: &Resources) -> Vec<Asked> {
    let (whole, words): (Vec<_>, Vec<_>) =
        arguments.iter().cloned().partition(|it| it.contains('/'));
    let types = words.first().into_iter().flat_map(|types| types.split(','));
    let typed = types.map(|one| [&[one.to_owned()], &words[1..]].concat());
    let requests = whole.into_iter().map(|one| vec![one]).chain(typed);
    requests.filter_map(|request| Asked::parse(&request, resources).ok()).flatten().collect()
}
