//! Looks for deleted objects in the history, in the log, and on free pages.

use std::{
    borrow::Cow,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    sync::atomic::{AtomicBool, Ordering},
};

use rayon::prelude::*;

use super::{
    lives::{FoundIn, Life, Lives, Value},
    settle::{Identity, settle},
};
use crate::{
    base::{limits::Limits, progress::Progress},
    error::Error,
    forensics::salvage::{Carver, Certainty},
    formats::wal::LoggedEntry,
    input::clock::{LogTimes, Processes, writes},
    jobs::{
        Input,
        forensics::carve,
        kubernetes::{kube::decode, kube_read::Stored, kube_store::Layout},
    },
    keyspace::mvcc::{
        self, KeySpace, View,
        log::{Span, changes},
    },
    kubernetes::kube::{Fields, ObjectKey, Prefixes, encryption::Configuration},
};

/// The objects of an input, and what is needed to read them.
pub(super) struct Search<'i> {
    pub(super) input: &'i Input,
    pub(super) space: &'i KeySpace<'i>,
    /// The state at the requested revision, which has the objects that still exist.
    pub(super) view: &'i View<'i>,
    pub(super) layout: &'i Layout<'i>,
    pub(super) prefixes: &'i Prefixes,
    pub(super) configuration: Option<&'i Configuration>,
    /// Whether to include Events.
    pub(super) has_events: bool,
    pub(super) progress: &'i dyn Progress,
}

/// The key and the life of a deleted object.
pub(super) type Ended<'i> = (Cow<'i, [u8]>, Life<'i>);

/// All deleted objects.
#[derive(Default)]
pub(super) struct Objects<'i> {
    /// The objects, in key order.
    pub(super) ended: Vec<Ended<'i>>,
    /// The entries of the log, and their times.
    pub(super) entries: Vec<LoggedEntry<'i>>,
    pub(super) times: LogTimes,
    /// Whether Events were left out.
    pub(super) lacks_events: bool,
    /// Objects that were deleted up to this revision are left out, because there are too many.
    pub(super) dropped_to: Option<i64>,
}

/// A record of a life that has ended.
enum Record<'a> {
    Version(&'a [u8], (i64, i64), &'a [u8]),
    Deletion(&'a [u8], i64),
}

impl<'i> Search<'i> {
    /// Finds all deleted objects.
    ///
    /// # Errors
    /// If a page or record is damaged, or the work was interrupted.
    pub(super) fn run(&self) -> Result<Objects<'i>, Error> {
        let (mut lives, lacks_events) = (Lives::default(), AtomicBool::new(false));
        let wanted = |key: &[u8]| {
            let Some(object) = self.object(key) else { return false };
            let is_event = !self.has_events && object.is_event();
            lacks_events.fetch_or(is_event, Ordering::Relaxed);
            !is_event
        };
        self.history(&mut lives, &wanted)?;
        let (entries, times) = self.log(&mut lives, &wanted)?;
        self.free_pages(&mut lives, &wanted)?;
        let (dropped_to, keys) = (lives.dropped_to, lives.keys);
        let keys: Vec<_> = keys.into_iter().collect();
        let settled = keys.into_par_iter().map(|(key, found)| {
            let existing = self.view.get(&key)?.map(|record| {
                let revision = Some(record.kv.mod_revision);
                self.identity(&key, record.kv.value, revision)
            });
            let identify = |life: &Life<'i>| match self.value(&entries, &key, life) {
                Some(value) => self.identity(&key, &value, life.revision),
                None => Identity { revision: life.revision, ..Identity::default() },
            };
            let lives = settle(found, existing.as_ref(), identify);
            Ok(lives.into_iter().map(|life| (key.clone(), life)).collect())
        });
        let settled: Vec<Vec<Ended<'i>>> = settled.collect::<Result<_, mvcc::Error>>()?;
        let ended = settled.into_iter().flatten().collect();
        let lacks_events = lacks_events.into_inner();
        Ok(Objects { ended, entries, times, lacks_events, dropped_to })
    }

    /// Returns the object that a key names.
    pub(super) fn object<'k>(&self, key: &'k [u8]) -> Option<ObjectKey<'k>> {
        self.prefixes.parse(key)
    }

    /// Collects lives and deletions from the history of the database.
    fn history(
        &self,
        lives: &mut Lives<'i>,
        wanted: &(impl Fn(&[u8]) -> bool + Sync),
    ) -> Result<(), Error> {
        let span = Span { from: None, to: Some(self.view.revision()) };
        let read = |records: &mut dyn Iterator<Item = Result<mvcc::Record<'i>, mvcc::Error>>| {
            let mut found = Vec::new();
            for record in records {
                let mvcc::Record { key, kv } = record?;
                if !wanted(kv.key) {
                    continue;
                }
                if key.tombstone {
                    found.push(Record::Deletion(kv.key, key.revision.main));
                } else if !self.exists(kv.key, kv.create_revision)? {
                    let revisions = (kv.create_revision, kv.mod_revision);
                    found.push(Record::Version(kv.key, revisions, kv.value));
                }
            }
            Ok(found)
        };
        changes(self.space, &span, self.progress, read, |found| {
            for record in found {
                match record {
                    Record::Version(key, revisions, value) => {
                        let value = Value::Stored(value, FoundIn::History);
                        lives.add_version(key.into(), revisions, value);
                    }
                    Record::Deletion(key, revision) => lives.add_deletion(key.into(), revision),
                }
            }
            Ok(())
        })
    }

    /// Returns whether the key still has the object that was created at this revision.
    fn exists(&self, key: &[u8], create_revision: i64) -> Result<bool, mvcc::Error> {
        let record = self.view.get(key)?;
        Ok(record.is_some_and(|record| record.kv.create_revision == create_revision))
    }

    /// Collects lives from the log, if the input has one.
    fn log(
        &self,
        lives: &mut Lives<'i>,
        wanted: &impl Fn(&[u8]) -> bool,
    ) -> Result<(Vec<LoggedEntry<'i>>, LogTimes), Error> {
        let files = self.input.report().zip(self.input.raft_files());
        let Some((report, files)) = files else { return Ok(Default::default()) };
        let log = files.log();
        let mut entries = log.effective();
        let applied_to = report.applied_to();
        entries.truncate(entries.partition_point(|logged| logged.entry.index <= applied_to));
        let processes = Processes::of_log(&log);
        let latest = self.view.revision();
        let times = writes::read(&entries, &processes, self.progress, wanted, |key, ended| {
            let writes::Ended { revision, put, deleted_by } = ended;
            let life =
                Life { revision, value: put.map(Value::Logged), deleted_by, ..Life::default() };
            if life.revision.is_none_or(|revision| revision <= latest) {
                lives.add_logged(key, life);
            }
        })?;
        Ok((entries, times))
    }

    /// Collects lives and deletions from pages that the database no longer uses.
    fn free_pages(
        &self,
        lives: &mut Lives<'i>,
        wanted: &impl Fn(&[u8]) -> bool,
    ) -> Result<(), Error> {
        let carver = Carver::new(self.input.bytes(), Limits::default(), self.progress);
        let (mut failed, latest) = (None, self.view.revision());
        let carved = carver.map_err(carve::named)?.run(self.progress, &mut |record| {
            let (revision, key) = (record.revision.revision.main, record.key.as_slice());
            let is_sound = record.complete && record.certainty != Certainty::Low;
            // A record conflicts if the database has another one at the same revision. It then belongs to another
            // history.
            if !is_sound || record.conflicts || revision > latest || !wanted(key) {
                return true;
            }
            if record.revision.tombstone {
                lives.add_deletion(key.to_vec().into(), revision);
            } else if let Some((created, ..)) = record.fields {
                match self.exists(key, created) {
                    Ok(true) => {}
                    Ok(false) => {
                        let value = Value::Stored(record.value, FoundIn::FreePages);
                        lives.add_version(key.to_vec().into(), (created, revision), value);
                    }
                    Err(error) => failed = Some(error),
                }
            }
            failed.is_none()
        });
        carved.map_err(carve::named)?;
        failed.map_or(Ok(()), |error| Err(error.into()))
    }

    /// Returns the value of the version that was found.
    pub(super) fn value(
        &self,
        entries: &[LoggedEntry<'_>],
        key: &[u8],
        life: &Life<'i>,
    ) -> Option<Cow<'i, [u8]>> {
        match life.value? {
            Value::Stored(value, _) => Some(value.into()),
            Value::Logged(place) => {
                entries.get(place).map(|entry| writes::value(entry, key).into())
            }
        }
    }

    fn identity(&self, etcd_key: &[u8], value: &[u8], revision: Option<i64>) -> Identity {
        let mut hasher = DefaultHasher::new();
        value.hash(&mut hasher);
        let uid = self.object(etcd_key).and_then(|key| {
            let stored = Stored { key, etcd_key, value, revision: 0 };
            let fields = Fields::only(["metadata.uid"]);
            let object = decode(&stored, self.configuration, Some(&fields)).ok()?;
            Some(object.uid().to_owned()).filter(|uid| !uid.is_empty())
        });
        Identity { uid, revision, content: Some(hasher.finish()) }
    }
}
