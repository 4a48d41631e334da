//! Finds records that are in the file but not in its database.

use std::path::Path;

use hashbrown::HashSet;
use serde::Serialize;

use crate::{
    base::{limits::Limits, progress::Progress},
    error::Error,
    forensics::salvage::{self, Carver, Fates},
    input::member,
    jobs::{
        Answered, KeyName, Long, ShownValues, Sink, ask,
        reading::{json::base64_or_null, sink::sink_error},
    },
    keyspace::mvcc::has_prefix,
};

/// The maximum number of records that stay in memory, without their values.
const MAX_KEPT_RECORDS: usize = 1 << 17;

/// Selects the records.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the input is read. The WAL is never applied.
    pub reading: member::Options,
    /// Include only keys with this prefix.
    pub prefix: Vec<u8>,
    /// The maximum number of records; `None` for all.
    pub limit: Option<u64>,
    /// Whether to omit values.
    pub no_values: bool,
    /// Whether to include the values of Kubernetes Secrets. Otherwise each omission is marked.
    pub show_secrets: bool,
    /// Limits on memory and work for hostile inputs.
    pub limits: Limits,
}

/// A record found outside the database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Carved {
    /// The key.
    #[serde(flatten)]
    pub key: KeyName,
    /// Revision of the transaction that wrote it.
    pub revision: i64,
    /// Number of the change within the transaction.
    pub sub: i64,
    /// Whether the record deletes the key.
    pub deletion: bool,
    /// Revision that created the key; `None` if the record is cut off before this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub create_revision: Option<i64>,
    /// Number of writes since the key was created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<i64>,
    /// Id of the lease in lower-case hex; `0` if the key is not attached to one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease: Option<String>,
    /// Length in bytes of the part of the value that was found.
    pub value_bytes: usize,
    /// The value, or the part of it that was found; `None` for a deletion, or if values are
    /// omitted.
    #[serde(
        rename = "valueBase64",
        skip_serializing_if = "Option::is_none",
        serialize_with = "base64_or_null"
    )]
    pub value: Option<Vec<u8>>,
    /// Whether the value was omitted because it belongs to a Secret.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub value_omitted: bool,
    /// The page in which the record begins.
    pub page: u64,
    /// Index of the record's element in its leaf page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub element: Option<usize>,
    /// Offset of the record's revision, in bytes from the start of the file.
    pub offset: u64,
    /// Where it was found: `older-tree`, `free-page`, `fragment`, `slack` or `tail`.
    pub source: &'static str,
    /// Whether the record is complete.
    pub complete: bool,
    /// How likely it is that a server wrote the record: `high`, `medium` or `low`.
    pub confidence: &'static str,
    /// Whether the database has a different record at this revision.
    pub conflicts: bool,
    /// What became of the record by the db's last commit: `superseded` (its key has a newer
    /// record), `deleted` (its key does not exist), `compacted` (one of these two), `live` (only in
    /// a damaged db), `uncommitted` or `unknown`.
    pub state: &'static str,
    /// How well the record and its state are known: `certain`, `inferred` or `unknown`.
    pub tier: &'static str,
}

/// Lists the records in file order. Calls `begin` to create a sink, and `render` to convert each
/// record for it. The answer's head is the number of records.
///
/// # Errors
/// If the input cannot be read or the sink fails.
pub fn carve<T, S: Sink<T>>(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    render: impl Fn(Carved) -> T,
    begin: impl Fn() -> S,
) -> Result<Answered<Long<u64, S>>, Error> {
    let reading =
        member::Options { no_wal: true, accept_loss: true, ..options.reading.without_salvage() };
    ask(path, &reading, progress, |input| {
        let (mut sink, mut sink_failure) = (begin(), None);
        let carver = Carver::new(input.bytes(), options.limits, progress).map_err(to_job_error)?;

        // The fate of a record can only be read once all keys are known. If there are many records,
        // only their keys stay in memory, and the file is carved a second time.
        let (mut keys, mut kept) = (HashSet::new(), Vec::new());
        let count = for_each_selected(&carver, options, progress, |record| {
            keys.insert(record.key.clone());
            kept.extend((kept.len() < MAX_KEPT_RECORDS).then(|| record.clone()));
            true
        })?;

        if count > 0 {
            let fates =
                Fates::read(input.bytes(), keys, options.limits, progress).map_err(to_job_error)?;
            let shown = ShownValues::new(options.no_values, !options.show_secrets);
            let mut push = |record: &salvage::Carved<'_>| {
                sink_failure = sink.push(render(Carved::of(record, &fates, shown))).err();
                sink_failure.is_none()
            };
            if count == kept.len() as u64 {
                kept.iter().all(&mut push);
            } else {
                for_each_selected(&carver, options, progress, push)?;
            }
        }

        match sink_failure {
            Some(error) => Err(sink_error(error)),
            None => Ok(Long { head: count, sink }),
        }
    })
}

/// Calls `visit` for the records that `options` selects, until it returns false. Returns their
/// number.
fn for_each_selected<'a>(
    carver: &Carver<'a>,
    options: &Options,
    progress: &dyn Progress,
    mut visit: impl FnMut(&salvage::Carved<'a>) -> bool,
) -> Result<u64, Error> {
    let mut count = 0;
    let carved = carver.run(progress, &mut |record| {
        if options.limit.is_some_and(|limit| count >= limit) {
            return false;
        }
        if !has_prefix(&record.key, &options.prefix) {
            return true;
        }
        count += 1;
        visit(record)
    });
    carved.map_err(to_job_error).map(|()| count)
}

/// Unwraps an error about pages, so that it reads the same as in other jobs.
pub(crate) fn to_job_error(error: salvage::Error) -> Error {
    match error {
        salvage::Error::Bolt(error) => error.into(),
        error => error.into(),
    }
}

impl Carved {
    /// Describes a carved `record`, with what `fates` says has become of it.
    fn of<'a>(record: &salvage::Carved<'a>, fates: &Fates<'a>, shown: ShownValues) -> Self {
        let (state, tier) = fates.of(record);
        let salvage::Carved { revision, key, value: bytes, fields, .. } = record;
        let value_omitted = !revision.tombstone && shown.hides_secret(key, bytes);
        let has_value = !revision.tombstone && !value_omitted && shown != ShownValues::Lengths;
        Self {
            key: KeyName(key.clone()),
            revision: revision.revision.main,
            sub: revision.revision.sub,
            deletion: revision.tombstone,
            create_revision: fields.map(|(created, ..)| created),
            version: fields.map(|(_, version, _)| version),
            lease: fields.map(|(.., lease)| format!("{lease:x}")),
            value_bytes: bytes.len(),
            value: has_value.then(|| bytes.to_vec()),
            value_omitted,
            page: record.page.0,
            element: record.index,
            offset: record.offset,
            source: record.origin.as_str(),
            complete: record.complete,
            confidence: record.certainty.as_str(),
            conflicts: record.conflicts,
            state: state.as_str(),
            tier: tier.as_str(),
        }
    }
}
