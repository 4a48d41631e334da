//! Joins the states from base to base into one temporary db that no compaction has touched.
//!
//! Only one stretch of the log is in memory at a time.

use std::{collections::BTreeSet, io, sync::Arc};

use prost::Message as _;

use super::{Archived, Changes, Goal, Start, apply::Times, changes::Joined, choose::warning};
use crate::{
    base::{
        finding::{Code, Finding},
        progress::Progress,
    },
    formats::bolt::{
        TxId,
        write::{BucketOptions, WriteError, Writer},
    },
    formats::pb::mvccpb::KeyValue,
    input::continuous::Run,
    input::member::{Error, Opened, Options},
    keyspace::mvcc::{KeySpace, Record, View, is_readable},
    keyspace::schema::{RecordKey, Revision, Store, bucket, meta},
};

/// Gives the `newest` state the `changes`, from the nearest base before them.
pub(super) fn joined(
    runs: &[Run],
    (last, newest, reached): (&Start, Opened, &mut Archived),
    changes: &Changes,
    remarks: &mut Vec<Finding>,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let mut starts = Vec::new();
    for run in runs
        .iter()
        .filter(|run| run.history == last.run.history)
        .take_while(|run| **run != last.run)
        .chain([&last.run])
    {
        starts.extend(Start::all(run, options)?);
    }
    starts.retain(|start| start.base.index < last.base.index);
    starts.iter_mut().for_each(|start| start.clocks = Arc::clone(&last.clocks));
    starts.push(last.clone());
    // After a step back of the clock, a later base may seem early enough too.
    let earlier = starts.iter().take_while(|start| changes.follow(start)).count();
    starts.drain(..earlier.saturating_sub(1));
    if (earlier == 0 || changes.since.is_none())
        && runs.iter().any(|run| run.history < last.run.history)
    {
        let message = "changes made before the cluster was restored are omitted; to include them, specify an earlier time or an earlier archiver run directory";
        remarks.push(warning(Code::ArchiveGap, message.to_owned()));
    }
    let path = &last.run.path;
    let unwritten = |error: io::Error| Error::of_archive(path, error.into());
    let mut writer =
        Writer::new(options.unpacking.spool().map_err(unwritten)?, Default::default())?;
    let (first, newest) = (starts.first().unwrap_or(last).dated(), Arc::new(newest));
    let filter = changes.keys.as_ref().and_then(|choose| choose(&newest, progress));
    let mut joiner = Joiner {
        is_wanted: &|key| filter.as_ref().is_none_or(|has| has(key)),
        evidence_to: if changes.with_evidence && earlier == 0 { first.revision } else { 0 },
        revision: 0,
        compacted: None,
        live: BTreeSet::new(),
        remarks,
        progress,
    };
    let (store, mut times) = (Store::new(newest.database()?), Times::new());
    let mut names = bucket::ALL;
    // The keys decide about the compaction mark in the bucket `meta`.
    names.sort_unstable();
    for name in names {
        let mut records = writer.bucket(name.as_bytes(), BucketOptions::default())?;
        let put = &mut |key: &[u8], value: &[u8]| records.put(key, value);
        if name != bucket::KEY {
            copy(&store, name, joiner.compacted.filter(|revision| *revision > 0), put)?;
            continue;
        }
        for (start, next) in starts.iter().zip(starts.iter().skip(1)) {
            let lost = match start.replay(
                Goal { index: Some(next.base.index), moment: None },
                options,
                progress,
            ) {
                Ok((opened, part)) => {
                    joiner.add(start, (&opened, &part), put)?;
                    times.extend(part.times.iter().cloned());
                    part.lost
                }
                Err(error @ Error::Unusable { .. }) => Some(error.to_string()),
                Err(error) => return Err(error),
            };
            joiner.remarks.extend(lost.map(|lost| warning(Code::ArchiveLost, lost)));
        }
        joiner.add(last, (&newest, reached), put)?;
    }
    times.extend(reached.times.iter().cloned());
    reached.times = times.into();
    let (spool, _) = writer.finish()?.seal(TxId(1))?;
    newest.check()?;
    let source =
        spool.source(path, options.access).map_err(|error| Error::of_archive(path, error))?;
    reached.joined = Some(Joined {
        base_revision: first.revision,
        base_time: first.time,
        newest: filter.is_some().then(|| Arc::clone(&newest)),
    });
    Ok(Opened::alone(newest.located.clone(), source))
}

type Put<'p> = dyn FnMut(&[u8], &[u8]) -> Result<(), WriteError> + 'p;

/// Copies a small bucket, with another compaction mark.
fn copy(
    store: &Store<'_>,
    name: &str,
    compacted: Option<i64>,
    put: &mut Put<'_>,
) -> Result<(), Error> {
    let marks = [meta::SCHEDULED_COMPACT, meta::FINISHED_COMPACT].map(str::as_bytes);
    for item in store.bucket(name)?.iter().flat_map(|bucket| bucket.items()) {
        let item = item?;
        if name != bucket::META || !marks.contains(&item.key) {
            put(item.key, item.value)?;
        } else if let Some(main) = compacted {
            put(item.key, &Revision { main, sub: 0 }.encode())?;
        }
    }
    Ok(())
}

struct Joiner<'j> {
    is_wanted: &'j dyn Fn(&[u8]) -> bool,
    /// Up to this revision, the uncompacted records of all keys are kept.
    evidence_to: i64,
    /// The last revision that was added, and its keys.
    revision: i64,
    live: BTreeSet<Vec<u8>>,
    /// The compaction mark of the first base.
    compacted: Option<i64>,
    remarks: &'j mut Vec<Finding>,
    progress: &'j dyn Progress,
}

impl Joiner<'_> {
    /// Adds the later records of a state. A replay removes none, so only a gap can have cost any.
    fn add(
        &mut self,
        start: &Start,
        (opened, part): (&Opened, &Archived),
        put: &mut Put<'_>,
    ) -> Result<(), Error> {
        let failed = |error| start.failed(error);
        let compacted = part.base_compacted;
        let space = KeySpace::open(&Store::new(opened.database()?))
            .map_err(failed)?
            .compacted_to(compacted);
        let mut vanished = BTreeSet::new();
        if self.compacted.is_some() && compacted > self.revision {
            let then = View::at(&space, Some(compacted), self.progress).map_err(failed)?;
            let kept = then.keys(b"");
            vanished.extend(
                self.live
                    .iter()
                    .filter(|key| kept.binary_search(&key.as_slice()).is_err())
                    .cloned(),
            );
            let message = format!(
                "the continuous archive is missing changes between revisions {} and {compacted}. Deletions during that gap are shown at the end of the gap",
                self.revision
            );
            self.remarks.push(warning(Code::ArchiveGap, message));
        }
        self.compacted.get_or_insert(compacted);
        let mut free = Revision { main: compacted, sub: 0 };
        for item in space.bucket().into_iter().flat_map(|bucket| bucket.items()) {
            self.progress.go_on()?;
            let item = item?;
            let Record { key, kv } = Record::decode(&item).map_err(failed)?;
            let main = key.revision.main;
            if main <= self.revision {
                continue;
            }
            let (is_wanted, is_evidence) =
                ((self.is_wanted)(kv.key), compacted < main && main <= self.evidence_to);
            // The last record gives the db its revision.
            if !is_wanted && !is_evidence && main != space.last_record() {
                continue;
            }
            if main > compacted {
                self.delete(&mut vanished, free, put)?;
            } else if key.tombstone {
                vanished.remove(kv.key);
            }
            if main == compacted {
                free.sub = key.revision.sub.saturating_add(1);
            }
            put(item.key, item.value)?;
            if key.tombstone {
                self.live.remove(kv.key);
            } else if is_wanted && is_readable(kv.key) && !self.live.contains(kv.key) {
                self.live.insert(kv.key.to_vec());
            }
        }
        self.delete(&mut vanished, free, put)?;
        self.revision = self.revision.max(space.current_revision());
        opened.check()
    }

    fn delete(
        &mut self,
        keys: &mut BTreeSet<Vec<u8>>,
        mut revision: Revision,
        put: &mut Put<'_>,
    ) -> Result<(), WriteError> {
        while let Some(key) = keys.pop_first() {
            self.live.remove(&key);
            put(
                &RecordKey { revision, tombstone: true }.encode(),
                &KeyValue { key, ..KeyValue::default() }.encode_to_vec(),
            )?;
            revision.sub = revision.sub.saturating_add(1);
        }
        Ok(())
    }
}
