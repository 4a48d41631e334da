//! All changes, in revision order.

use std::path::Path;

use hashbrown::HashMap;
use rayon::prelude::*;

use crate::{
    base::{progress::Progress, time::Time},
    error::{Cause, Error},
    input::{
        clock::Clock,
        member::{self, Changes},
    },
    jobs::{
        Answered, Change, Long, Sink, StateRead, ask,
        at::Since,
        reading::{
            sink::full,
            versions::{KeyVersion, missing_from_db, missing_versions},
        },
    },
    keyspace::mvcc::{
        Record, has_prefix,
        log::{Span, changes},
    },
};

/// Selects the changes.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the input is read.
    pub reading: member::Options,
    /// The range of revisions.
    pub span: Span,
    /// Include only keys with this prefix.
    pub prefix: Vec<u8>,
    /// Whether to omit values.
    pub no_values: bool,
    /// Include only the changes that may have been written at this time or later. A continuous archive is then read from the
    /// nearest base.
    pub since: Option<Time>,
}

/// Facts that are known before the first change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Head {
    /// Revision of the last compaction; −1 if the history was never compacted.
    pub compact_revision: i64,
}

/// Lists the changes in revision order. Calls `begin` to create a sink, and `render`, from several threads at once, to
/// convert each change for it.
///
/// # Errors
/// If the input cannot be read, a page or record is damaged, a revision is compacted or in the future, or the sink
/// fails.
pub fn log<T: Send, S: Sink<T>>(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    render: impl Fn(Change) -> T + Sync,
    begin: impl Fn() -> S,
) -> Result<Answered<Long<Head, S>>, Error> {
    if let (Some(from), Some(to)) = (options.span.from, options.span.to)
        && from > to
    {
        let message = format!("invalid range: revision {from} is after revision {to}");
        return Err(Cause::Option(message.into()).into());
    }
    let Span { from, to } = options.span;
    let prefix = options.prefix.clone();
    let wanted = Changes {
        from: from.unwrap_or_default(),
        since: options.since,
        ..Changes::of(move |key| has_prefix(key, &prefix))
    };
    let reading = options.reading.at_revision(to.unwrap_or_default()).with_changes(wanted);
    ask(path, &reading, progress, |input| {
        let space = input.key_space(progress)?;
        let head = Head { compact_revision: space.compact_revision() };
        let clock = Clock::read(input, progress)?;
        let (committed, mut sink) = (input.committed(), begin());
        let since = Since::of(options.since, input, &space, &clock);
        let state = StateRead { doubts: reading.doubts.clone(), ..StateRead::of(input) };
        let findings = [state.findings(), since.findings.clone()].concat();
        // The later of two beginnings counts, and an archive was only read from there.
        let span =
            Span { from: from.filter(|from| options.since.is_none() || *from >= since.first), to };
        let mut last_of = HashMap::new();
        changes(
            &space,
            &span,
            progress,
            |records| {
                let is_wanted = |record: &Record<'_>| has_prefix(record.kv.key, &options.prefix);
                records.filter(|record| record.as_ref().map_or(true, is_wanted)).collect()
            },
            |records: Vec<Record<'_>>| {
                let mut listed = Vec::with_capacity(records.len());
                for record in records {
                    let previous = match record.key.tombstone {
                        true => last_of.remove(record.kv.key),
                        false => last_of.insert(record.kv.key, KeyVersion::of(&record)),
                    };
                    let missing = match span.from {
                        Some(from) => missing_versions(previous, &record, from),
                        None => missing_from_db(previous, &record, head.compact_revision),
                    };
                    if record.key.revision.main >= since.first {
                        listed.push((record, missing));
                    }
                }
                let convert = |(record, missing_versions): &(Record<'_>, u64)| {
                    render(Change {
                        missing_versions: *missing_versions,
                        committed: Some(committed),
                        input_findings: findings.clone(),
                        ..Change::of(record, (true, !options.no_values), committed, &clock)
                    })
                };
                let made: Vec<T> = listed.par_iter().map(convert).collect();
                made.into_iter().try_for_each(|made| sink.push(made)).map_err(full)
            },
        )?;
        Ok((Long { head, sink }, since))
    })
    .map(Since::noted)
}
