//! Compares the Kubernetes objects of two inputs, or of two revisions of one input.

use std::{ops::Range, path::Path};

use serde::Serialize;

use super::{
    kube_history::ObjectName,
    kube_read::{Stored, configuration},
    kube_store::Layout,
    kube_writers::AUTHOR_FIELDS,
};
use crate::{
    base::parallel,
    base::progress::Progress,
    error::Error,
    jobs::{
        Long, Sink, StateRead,
        inspect::diff::{self, DiffInput, Side, ask_both},
        reading::{coverage::Coverage, sink::sink_error},
    },
    keyspace::mvcc,
    kubernetes::kube::{
        self, Fields, KeyContent, Object, ObjectKey, Prefixes,
        changes::{Author, Changes, FieldChange, Shown, compare, writers_since},
        encryption::Configuration,
    },
};

/// Number of objects that are compared in parallel before the sink gets them.
const BATCH: usize = 1024;

/// Selects the objects and fields to compare.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the inputs are read, and their revisions.
    pub inputs: diff::Options,
    /// Prefix of the API server's keys, its `--etcd-prefix`; `None` to read every prefix that has
    /// objects.
    pub prefix: Option<String>,
    /// The only namespace whose objects are compared; `None` for all objects.
    pub namespace: Option<String>,
    /// Path of the API server's encryption configuration. Without it, encrypted objects are not
    /// compared field by field.
    pub encryption_config: Option<std::path::PathBuf>,
    /// Fields to compare. Events are included only with [`Shown::all_fields`].
    pub shown: Shown,
}

/// Both sides of the comparison.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Head {
    /// The first input, or the earlier revision.
    pub before: Side,
    /// The second input, or the later revision.
    pub after: Side,
}

/// Numbers of objects that differ.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Counts {
    /// Number of objects that only the second side has.
    pub created: u64,
    /// Number of objects that both sides have, and that differ.
    pub changed: u64,
    /// Number of objects that only the first side has.
    pub deleted: u64,
    /// Number of objects that differ only in fields that are not shown.
    pub only_fields_not_shown: u64,
    /// Number of Events that differ, and are left out.
    pub events: u64,
    /// Number of changed objects that could not be read, and so were not compared field by field.
    pub unreadable: u64,
}

impl Counts {
    /// Returns whether no object is reported to differ.
    pub fn is_empty(&self) -> bool {
        [self.created, self.changed, self.deleted] == [0; 3]
    }
}

/// An object that differs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Difference {
    /// The object.
    #[serde(flatten)]
    pub object: ObjectName,
    /// Whether the object was created, changed or deleted.
    pub change: Became,
    /// The object's revision on the first side; `None` if that side does not have it.
    pub revision_before: Option<i64>,
    /// The object's revision on the second side; `None` if that side does not have it.
    pub revision_after: Option<i64>,
    /// The clients that wrote the object in between, as far as its `managedFields` show. The latest
    /// comes last.
    pub authors: Vec<Author>,
    /// The fields that differ; `None` for created, deleted and unreadable objects.
    pub fields: Option<Vec<FieldChange>>,
    /// Number of differing fields that `fields` leaves out.
    #[serde(skip_serializing_if = "super::kube_history::is_zero")]
    pub more_fields: u64,
    /// The reason why the object could not be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unreadable: Option<String>,
    /// Whether one of the versions comes from an entry that is not known to be committed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub uncommitted: bool,
}

/// How an object differs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Became {
    /// Only the second side has the object.
    Created,
    /// Both sides have the object, and it differs.
    Changed,
    /// Only the first side has the object.
    Deleted,
}

/// The differences, and which state of each input was read.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Diff<S> {
    /// The differences, sorted by resource and then in the order in which an API server lists
    /// objects.
    pub objects: Long<Head, S>,
    /// Numbers of differences.
    pub counts: Counts,
    /// The state of each input.
    pub states: Vec<StateRead>,
}

/// Compares the objects of `before` with those of `after`, or two revisions of `before`. Calls
/// `begin` to create a sink, and `render` to convert each difference for it, on several threads.
///
/// # Errors
/// If an input cannot be read, a page or record is damaged, a revision is compacted or in the
/// future, or the sink fails.
pub fn diff<T: Send, S: Sink<T>>(
    before: &Path,
    after: Option<&Path>,
    options: &Options,
    progress: &dyn Progress,
    render: impl Fn(Difference) -> T + Sync,
    begin: impl Fn(&Head) -> S,
) -> Result<Diff<S>, Error> {
    let inputs = options.inputs.at_moments(before, after, progress)?;
    let options = &Options { inputs, ..options.clone() };
    let encryption = options.encryption_config.as_deref().map(configuration).transpose()?;
    let question = |sides: [DiffInput<'_, '_>; 2]| {
        let ([before, after], compared) = diff::keys(sides, &options.inputs, progress)?;
        let head = Head { before, after };
        let (mut sink, mut counts) = (begin(&head), Counts::default());
        let comparer =
            Comparer { sides, encryption: encryption.as_ref(), options, compared: &compared };
        let (prefixes, coverage) = comparer.survey(&head.before.path)?;
        for (_, range) in runs(&compared, &prefixes) {
            for batch in compared.keys().get(range).unwrap_or_default().chunks(BATCH) {
                progress.go_on()?;
                let read = |(key, change): &(&_, _)| comparer.compare_key(&prefixes, key, *change);
                let outcomes: Vec<KeyOutcome> = parallel::try_map::<_, _, Error>(batch, read)?;
                let shown = outcomes.into_iter().filter_map(|outcome| counts.add(outcome));
                let shown: Vec<T> = parallel::map_owned(shown, &render);
                shown.into_iter().try_for_each(|shown| sink.push(shown)).map_err(sink_error)?;
            }
        }
        Ok((Long { head, sink }, counts, coverage))
    };

    let ((objects, counts, coverage), mut states) =
        ask_both(before, after, &options.inputs, progress, question)?;
    // The state of the second side comes first.
    for (state, coverage) in states.iter_mut().zip(coverage.into_iter().rev()) {
        state.kube = coverage;
    }
    Ok(Diff { objects, counts, states })
}

/// Splits the differing keys of objects into runs of one resource each, and sorts these by
/// resource.
fn runs<'a>(
    compared: &mvcc::Diff<'a>,
    prefixes: &Prefixes,
) -> Vec<((&'a str, &'a str), Range<usize>)> {
    let mut runs: Vec<((&str, &str), Range<usize>)> = Vec::new();
    for (position, (key, _)) in compared.keys().iter().enumerate() {
        let Some(key) = prefixes.parse(key) else { continue };
        let resource = (key.resource, key.group);
        match runs.last_mut() {
            Some((last, run)) if *last == resource && run.end == position => run.end = position + 1,
            _ => runs.push((resource, position..position + 1)),
        }
    }
    runs.sort_by_key(|(resource, run)| (*resource, run.start));
    runs
}

/// The result for a key that differs.
enum KeyOutcome {
    /// An object that differs in fields that are shown.
    Object(Difference),
    /// An object that differs only in fields that are not shown.
    OnlyHiddenFields,
    /// An Event.
    Event,
    /// A key that names no object, or that the options exclude.
    Excluded,
}

impl Counts {
    /// Counts the outcome for a key, and returns the difference if it is to be shown.
    fn add(&mut self, outcome: KeyOutcome) -> Option<Difference> {
        match outcome {
            KeyOutcome::Object(difference) => {
                *match difference.change {
                    Became::Created => &mut self.created,
                    Became::Changed => &mut self.changed,
                    Became::Deleted => &mut self.deleted,
                } += 1;
                self.unreadable += u64::from(difference.unreadable.is_some());
                return Some(difference);
            }
            KeyOutcome::OnlyHiddenFields => self.only_fields_not_shown += 1,
            KeyOutcome::Event => self.events += 1,
            KeyOutcome::Excluded => {}
        }
        None
    }
}

/// Compares the objects at the keys that differ between the two sides.
struct Comparer<'c, 'a> {
    sides: [DiffInput<'c, 'a>; 2],
    encryption: Option<&'c Configuration>,
    options: &'c Options,
    compared: &'c mvcc::Diff<'a>,
}

impl<'a> Comparer<'_, 'a> {
    /// Returns the key prefixes of the objects on both sides, and which objects of each side are
    /// not read.
    fn survey(&self, path: &Path) -> Result<(Prefixes, [Coverage; 2]), Error> {
        let [before, after] = self.compared.all_keys().map_err(|error| self.locate_error(error))?;
        let before = self.layout(&before, mvcc::Change::Removed)?;
        let mut after = self.layout(&after, mvcc::Change::Added)?;
        before.require_objects(path).or_else(|_| after.require_objects(path))?;
        after.prefixes.join(&before.prefixes);
        Ok((after.prefixes, [before.coverage, after.coverage]))
    }

    /// Surveys the keys of one side: of the first for `Removed`, and of the second for `Added`.
    fn layout<'k>(&self, keys: &'k [&'a [u8]], side: mvcc::Change) -> Result<Layout<'k>, Error> {
        let content_of = |key: &&'k [u8]| {
            let records =
                self.compared.difference(key, side).map_err(|error| self.locate_error(error))?;
            Ok(records
                .before
                .or(records.after)
                .map_or(KeyContent::Other, |record| KeyContent::of(key, record.kv.value)))
        };
        Layout::survey(keys, self.options.prefix.as_deref(), &|keys| {
            parallel::try_map(keys, content_of)
        })
    }

    /// Adds the path of the input to which `error` belongs.
    fn locate_error(&self, error: mvcc::Error) -> Error {
        diff::add_input_path(error, self.sides[0], self.sides[1])
    }

    /// Decodes both versions of the object at a key that differs, and describes the difference.
    fn compare_key(
        &self,
        prefixes: &Prefixes,
        etcd_key: &'a [u8],
        change: mvcc::Change,
    ) -> Result<KeyOutcome, Error> {
        let Some(key) = prefixes.parse(etcd_key) else { return Ok(KeyOutcome::Excluded) };
        let namespace = self.options.namespace.as_deref();
        if key.is_internal() || namespace.is_some_and(|namespace| namespace != key.namespace) {
            return Ok(KeyOutcome::Excluded);
        }
        if key.is_event() && !self.options.shown.all_fields {
            return Ok(KeyOutcome::Event);
        }

        let records =
            self.compared.difference(etcd_key, change).map_err(|error| self.locate_error(error))?;
        let is_uncommitted = |side: DiffInput<'_, '_>, record: Option<mvcc::Record<'_>>| {
            record.is_some_and(|record| side.committed.lacks(record.kv.mod_revision))
        };
        let mut difference = Difference {
            object: (&key).into(),
            change: match change {
                mvcc::Change::Added => Became::Created,
                mvcc::Change::Changed => Became::Changed,
                mvcc::Change::Removed => Became::Deleted,
            },
            revision_before: records.before.map(|record| record.kv.mod_revision),
            revision_after: records.after.map(|record| record.kv.mod_revision),
            authors: Vec::new(),
            fields: None,
            more_fields: 0,
            unreadable: None,
            uncommitted: is_uncommitted(self.sides[0], records.before)
                || is_uncommitted(self.sides[1], records.after),
        };
        if change == mvcc::Change::Removed {
            return Ok(KeyOutcome::Object(difference));
        }

        // Only the authors of a created object are shown, so its other fields are not decoded.
        let fields = (change == mvcc::Change::Added).then_some(&*AUTHOR_FIELDS);
        let object = |record: Option<mvcc::Record<'_>>| {
            record.map(|record| self.decode(key, &record, fields)).transpose()
        };
        match (object(records.before), object(records.after)) {
            (Ok(before), Ok(Some(after))) => {
                let before = before.map(Object::into_json);
                difference.authors = writers_since(before.as_ref(), after.json());
                let is_secret = key.is_secret() || after.kind() == "Secret";
                if before.is_some() {
                    let shown = self.options.shown;
                    let Changes { fields, more } =
                        compare(before, Some(after.into_json()), shown, is_secret);
                    if fields.is_empty() {
                        return Ok(KeyOutcome::OnlyHiddenFields);
                    }
                    (difference.fields, difference.more_fields) = (Some(fields), more);
                }
            }
            (Err(reason), _) | (_, Err(reason)) if change == mvcc::Change::Changed => {
                difference.unreadable = Some(reason.to_string());
            }
            _ => {}
        }
        Ok(KeyOutcome::Object(difference))
    }

    fn decode(
        &self,
        key: ObjectKey<'_>,
        record: &mvcc::Record<'_>,
        fields: Option<&Fields>,
    ) -> Result<Object, kube::Error> {
        let (etcd_key, value, revision) = (record.kv.key, record.kv.value, record.kv.mod_revision);
        let plaintext = Stored { key, etcd_key, value, revision }.plaintext(self.encryption)?;
        fields
            .map_or_else(|| Object::decode(&plaintext), |it| Object::decode_fields(&plaintext, it))
    }
}
