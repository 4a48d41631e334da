//! Finds the writes that may lie on either side of a requested time, because the archiver was not
//! running then.

use std::{collections::BTreeSet, time::Duration};

use super::{
    apply::ReplayStart,
    choose::ReplayedSnapshot,
    goal::{Moment, ReplayGoal},
    position::ArchivePosition,
};
use crate::{
    base::{limits::Limits, progress::Progress, time::Time},
    formats::pb::wire::KeyValueRef,
    input::continuous::{MAX_IDLE_PAUSE, WalArchiverRun},
    input::member::{Error, Options},
    input::replay::kv::NewRecord,
    keyspace::mvcc::{self, KeySpace, Record},
    keyspace::schema::Store,
    keyspace::snapshot::Image,
};

/// A running archiver needs at most this long to store a WAL chunk.
const SHIPPING_TIME: Duration = Duration::from_secs(5);

/// Writes of which it is unknown whether they were made before or after the requested time.
#[derive(Clone, Debug, Default)]
pub(crate) struct UndatedWrites {
    /// Their first and last revision, as far as the archive shows them.
    pub revisions: Option<(i64, i64)>,
    pub keys: BTreeSet<Vec<u8>>,
    /// Whether there may be others, with any key.
    pub may_have_more: bool,
}

impl UndatedWrites {
    pub(super) fn add_replayed(&mut self, records: &[NewRecord]) {
        for record in records {
            match KeyValueRef::decode(&record.value) {
                Ok(kv) => self.add(record.key.revision.main, kv.key),
                Err(_) => self.may_have_more = true,
            }
        }
    }

    fn add(&mut self, revision: i64, key: &[u8]) {
        self.revisions = Some((self.revisions.map_or(revision, |(first, _)| first), revision));
        self.keys.insert(key.to_vec());
    }

    pub fn is_empty(&self) -> bool {
        !self.may_concern(|_| true)
    }

    /// Whether one of the requested keys may be among the writes.
    pub fn may_concern(&self, is_requested: impl Fn(&[u8]) -> bool) -> bool {
        self.may_have_more || self.keys.iter().any(|key| is_requested(key))
    }

    /// Collects the writes around `time`, which lies in a gap of the archive.
    pub(super) fn around(
        time: Time,
        replayed: &ReplayedSnapshot,
        archiver_runs: &[WalArchiverRun],
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let ReplayedSnapshot { start, position, .. } = replayed;
        // Only a replay for `Moment::At` applies these writes.
        let widest = Some(Moment::At(time));
        let position = if position.requested_point_in_time == widest {
            position
        } else {
            &start.replay(ReplayGoal { index: None, point_in_time: widest }, options, progress)?.1
        };

        let mut writes = UndatedWrites::clone(&position.undated_writes);
        let mut later_runs = archiver_runs.iter().skip_while(|run| **run != start.archiver_run);
        match later_runs.nth(1) {
            _ if position.damage.is_some() => writes.may_have_more = true,
            _ if position.end_before(time).is_none() => {}
            // The archiver stores a write at once. It reports that there is none after a pause that
            // grows with the time since the last write.
            None => {
                let end = position.includes_all_commits_before;
                let idle = position
                    .last_entry_time
                    .map_or(MAX_IDLE_PAUSE, |last| end.since(last.earliest));
                writes.may_have_more = time.since(end) > idle.min(MAX_IDLE_PAUSE) + SHIPPING_TIME;
            }
            Some(run) if run.timeline_number == start.archiver_run.timeline_number => {
                writes.add_up_to_first_base(run, position, options, progress)?;
            }
            Some(_) => writes.may_have_more = true,
        }
        Ok(writes)
    }

    /// Adds the writes between `position`, at which one run ends, and the beginning of `next_run`.
    fn add_up_to_first_base(
        &mut self,
        next_run: &WalArchiverRun,
        position: &ArchivePosition,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<(), Error> {
        self.may_have_more = true;
        let bases = ReplayStart::list_for_run(next_run, options)?;
        let Some(base) = bases.first() else { return Ok(()) };
        let file = match base.open_base(options, progress) {
            Err(Error::Unusable { .. }) => return Ok(()),
            opened => opened?.0,
        };
        let db = Image::without_trailer(file.bytes()).db(Limits::default())?;
        self.add_records_after(position.revision, &Store::new(db))
            .map_err(|error| base.replay_error(error))
    }

    fn add_records_after(&mut self, revision: i64, store: &Store<'_>) -> Result<(), mvcc::Error> {
        let space = KeySpace::open(store)?;
        for item in space.bucket().into_iter().flat_map(|bucket| bucket.items()) {
            let record = Record::decode(&item?)?;
            if record.key.revision.main > revision {
                self.add(record.key.revision.main, record.kv.key);
            }
        }
        // A compaction has removed the records of the keys that were deleted before it.
        self.may_have_more = space.compact_revision() > revision;
        Ok(())
    }
}
