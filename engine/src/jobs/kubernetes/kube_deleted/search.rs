//! Looks for deleted objects in the history, in the log, and on free pages.

use std::{
    borrow::Cow,
    collections::HashSet,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    sync::atomic::{AtomicBool, Ordering},
};

use super::{
    lives::{FoundIn, Life, Lives, Value},
    settle::{Identity, deleted_lives},
};
use crate::{
    base::parallel,
    base::{limits::Limits, progress::Progress},
    error::Error,
    forensics::salvage::{Carver, Certainty},
    input::wal_changes::WalChanges,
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

/// What the search needs in addition to a store.
#[derive(Clone, Copy)]
pub(super) struct Sources<'i> {
    pub(super) wal: &'i WalChanges<'i>,
    /// The layout that gives the key prefixes of the objects.
    pub(super) layout: &'i Layout<'i>,
    /// Whether the input has a usable db. If not, the store is empty.
    pub(super) has_db: bool,
}

/// The objects of an input, and what is needed to read them.
pub(super) struct Search<'i> {
    pub(super) input: &'i Input,
    pub(super) space: &'i KeySpace<'i>,
    /// The state at the requested revision, which has the objects that still exist.
    pub(super) view: &'i View<'i>,
    pub(super) layout: &'i Layout<'i>,
    pub(super) wal: &'i WalChanges<'i>,
    /// See [`Sources::has_db`].
    pub(super) has_db: bool,
    pub(super) prefixes: &'i Prefixes,
    pub(super) configuration: Option<&'i Configuration>,
    /// Whether to include Events.
    pub(super) includes_events: bool,
    pub(super) progress: &'i dyn Progress,
}

/// The key and the life of a deleted object.
pub(super) type Ended<'i> = (Cow<'i, [u8]>, Life<'i>);

/// All deleted objects.
#[derive(Default)]
pub(super) struct Objects<'i> {
    /// The objects, in key order.
    pub(super) ended: Vec<Ended<'i>>,
    /// Without a db, the deleted keys that the WAL puts again.
    pub(super) put_again: HashSet<&'i [u8]>,
    /// Whether Events were left out.
    pub(super) lacks_events: bool,
    /// Objects that were deleted up to this revision are left out, because there are too many.
    pub(super) dropped_to: Option<i64>,
}

/// A record of a life that has ended.
enum Record<'a> {
    /// The key, its create and mod revisions, and the value.
    Version(&'a [u8], (i64, i64), &'a [u8]),
    /// The key, and the revision of its tombstone.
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
            let Some(object_key) = self.object_key(key) else { return false };
            let is_event = !self.includes_events && object_key.is_event();
            lacks_events.fetch_or(is_event, Ordering::Relaxed);
            !is_event
        };
        self.search_history(&mut lives, &wanted)?;
        self.search_wal(&mut lives, &wanted);
        self.search_free_pages(&mut lives, &wanted)?;

        let (dropped_to, keys) = (lives.dropped_to, lives.keys);
        let lives_by_key = parallel::map_owned(keys, |(key, key_lives)| {
            let existing = self.view.get(&key)?.map(|record| {
                let revision = Some(record.kv.mod_revision);
                self.identity(&key, record.kv.value, revision)
            });
            let identify = |life: &Life<'i>| match life.value {
                Some(value) => self.identity(&key, value.bytes, life.revision),
                None => Identity { revision: life.revision, ..Identity::default() },
            };
            let lives = deleted_lives(key_lives, existing.as_ref(), identify);
            Ok(lives.into_iter().map(|life| (key.clone(), life)).collect())
        });
        let lives_by_key: Vec<Vec<Ended<'i>>> =
            lives_by_key.into_iter().collect::<Result<_, mvcc::Error>>()?;
        let ended = lives_by_key.into_iter().flatten().collect();

        let lacks_events = lacks_events.into_inner();
        let put_again = self.wal.deleted_keys().iter().filter(|it| it.is_put_again && !self.has_db);
        Ok(Objects {
            ended,
            put_again: put_again.map(|it| it.key).collect(),
            lacks_events,
            dropped_to,
        })
    }

    /// Returns the revision up to which the history lacks deletions. Without a db, it lacks all of
    /// them.
    pub(super) fn compact_revision(&self) -> i64 {
        if self.has_db { self.space.compact_revision() } else { i64::MAX }
    }

    /// Returns whether `key` has an object now.
    pub(super) fn exists_again(&self, objects: &Objects<'_>, key: &[u8]) -> Result<bool, Error> {
        Ok(objects.put_again.contains(key) || self.view.get(key)?.is_some())
    }

    /// Returns the object that a key names.
    pub(super) fn object_key<'k>(&self, key: &'k [u8]) -> Option<ObjectKey<'k>> {
        self.prefixes.parse(key)
    }

    /// Collects lives and deletions from the history of the database.
    fn search_history(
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
                } else if !self.still_exists(kv.key, kv.create_revision)? {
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
                        let value = Value { bytes: value, found_in: FoundIn::History };
                        lives.add_version(key.into(), revisions, value);
                    }
                    Record::Deletion(key, revision) => lives.add_deletion(key.into(), revision),
                }
            }
            Ok(())
        })
    }

    /// Returns whether the key still has the object that was created at this revision.
    fn still_exists(&self, key: &[u8], create_revision: i64) -> Result<bool, mvcc::Error> {
        let record = self.view.get(key)?;
        Ok(record.is_some_and(|record| record.kv.create_revision == create_revision))
    }

    /// Collects lives from the WAL, if the input has one.
    fn search_wal(&self, lives: &mut Lives<'i>, wanted: &impl Fn(&[u8]) -> bool) {
        // The WAL may reach further than what is left of a damaged db.
        let is_newest = self.view.revision() == self.space.current_revision();
        let wants_all = !self.has_db || (self.input.has_holes() && is_newest);
        let report = self.input.wal_replay().filter(|_| !wants_all);
        let last_index = report.map_or(u64::MAX, |report| report.applied_to());
        let last_revision = if wants_all { i64::MAX } else { self.view.revision() };
        // Only a complete db shows whether a key with a lease is gone, or a deletion with an
        // unknown outcome was applied.
        let db_proves_absence = self.has_db && !self.input.has_holes();
        for deleted in self.wal.deleted_keys() {
            let is_later = deleted.deleted_by.or(deleted.put_by) > Some(last_index)
                || deleted.deleted_revision.or(deleted.revision) > Some(last_revision);
            if is_later
                || (deleted.deleted_by.is_none() && !db_proves_absence)
                || !wanted(deleted.key)
            {
                continue;
            }

            let life = Life {
                revision: deleted.revision,
                value: deleted.value.map(|bytes| Value { bytes, found_in: FoundIn::Wal }),
                deleted: deleted.deleted_revision,
                deleted_by: deleted.deleted_by,
                is_unverified: !deleted.is_proven && !db_proves_absence,
                ..Life::default()
            };
            if life.revision.is_some() || life.value.is_some() || !self.has_db {
                lives.add_from_wal(deleted.key, life);
            } else if let Some(revision) = life.deleted {
                lives.add_deletion(deleted.key.into(), revision);
            }
        }
    }

    /// Collects lives and deletions from pages that the database no longer uses.
    fn search_free_pages(
        &self,
        lives: &mut Lives<'i>,
        wanted: &impl Fn(&[u8]) -> bool,
    ) -> Result<(), Error> {
        let carver = Carver::new(self.input.carvable_bytes(), Limits::default(), self.progress);
        let (mut failure, last_revision) = (None, self.view.revision());
        let carved = carver.map_err(carve::to_job_error)?.run(self.progress, &mut |record| {
            let (revision, key) = (record.revision.revision.main, record.key.as_slice());
            let is_sound = record.complete && record.certainty != Certainty::Low;
            // A record conflicts if the database has another one at the same revision. It then
            // belongs to another history.
            if !is_sound || record.conflicts || revision > last_revision || !wanted(key) {
                return true;
            }
            if record.revision.tombstone {
                lives.add_deletion(key.to_vec().into(), revision);
            } else if let Some((created, ..)) = record.fields {
                match self.still_exists(key, created) {
                    Ok(true) => {}
                    Ok(false) => {
                        let value = Value { bytes: record.value, found_in: FoundIn::FreePages };
                        lives.add_version(key.to_vec().into(), (created, revision), value);
                    }
                    Err(error) => failure = Some(error),
                }
            }
            failure.is_none()
        });
        carved.map_err(carve::to_job_error)?;
        failure.map_or(Ok(()), |error| Err(error.into()))
    }

    /// Returns the uid, the revision and a hash of a value, by which copies of an object are
    /// recognised.
    fn identity(&self, etcd_key: &[u8], value: &[u8], revision: Option<i64>) -> Identity {
        let mut hasher = DefaultHasher::new();
        value.hash(&mut hasher);
        let uid = self.object_key(etcd_key).and_then(|key| {
            let stored = Stored { key, etcd_key, value, revision: 0 };
            let fields = Fields::only(["metadata.uid"]);
            let object = decode(&stored, self.configuration, Some(&fields)).ok()?;
            Some(object.uid().to_owned()).filter(|uid| !uid.is_empty())
        });
        Identity { uid, revision, content: Some(hasher.finish()) }
    }
}
