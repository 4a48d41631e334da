//! Determines what became of a carved record, and how well that is known.
//!
//! In a damaged file, a record outside the tree may be live. So the state never follows from the
//! place of a record. It follows from the newest record of its key that a salvage would save, with
//! the proofs of the salvage.

use hashbrown::HashMap;

use super::{
    Carved, Certainty, Error, Options, Plan, Survey,
    intact::{IntactHistory, read_if_intact},
    merge::{Merged, merge},
    record::{END, has_hole, stored_key},
};
use crate::{
    base::{limits::Limits, progress::Progress},
    formats::pb::wire::KeyValueRef,
    keyspace::schema::RecordKey,
};

/// Describes what became of a record, as of the last commit of the db.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The record has the current value of its key. Damage has cut it off from the tree.
    Live,
    /// Its key exists, with a newer record.
    Superseded,
    /// Its key does not exist any more.
    Deleted,
    /// A compaction removed the record, so it is superseded or deleted. Damage hides which.
    Compacted,
    /// The record is newer than the last commit of the db. The WAL may have it.
    Uncommitted,
    /// The record may be in any of the other states.
    Unknown,
}

impl State {
    /// Returns a stable name for scripts.
    pub fn as_str(self) -> &'static str {
        match self {
            State::Live => "live",
            State::Superseded => "superseded",
            State::Deleted => "deleted",
            State::Compacted => "compacted",
            State::Uncommitted => "uncommitted",
            State::Unknown => "unknown",
        }
    }
}

/// Describes how well a record and its state are known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tier {
    /// The record comes from an intact leaf, and its state is proven.
    Certain,
    /// The record does not come from an intact leaf, or lost records may have changed its key
    /// again.
    Inferred,
    /// The state is unknown.
    Unknown,
}

impl Tier {
    /// Returns a stable name for scripts.
    pub fn as_str(self) -> &'static str {
        match self {
            Tier::Certain => "certain",
            Tier::Inferred => "inferred",
            Tier::Unknown => "unknown",
        }
    }
}

/// The newest record of each of some keys, if there is one.
pub(super) type NewestRecords = HashMap<Vec<u8>, Option<RecordKey>>;

/// Determines what became of carved records, from the history of their keys in the file.
#[derive(Debug)]
pub struct Fates<'a> {
    bytes: &'a [u8],
    /// Whether the tree belongs to the newest commit.
    is_newest_commit: bool,
    /// The history was certainly committed up to this record.
    committed: RecordKey,
    /// The highest revision that a compaction can have reached.
    scheduled_compaction: i64,
    merged: Merged,
    newest: NewestRecords,
}

impl<'a> Fates<'a> {
    /// Reads the history in `bytes` once. Only keeps `keys` in memory.
    ///
    /// # Errors
    /// [`Error::Bolt`] for a big-endian file, or if the work was interrupted.
    pub fn read(
        bytes: &'a [u8],
        keys: impl IntoIterator<Item = Vec<u8>>,
        limits: Limits,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let mut newest: NewestRecords = keys.into_iter().map(|key| (key, None)).collect();
        if let Some(IntactHistory { last, scheduled_compaction }) =
            read_if_intact(bytes, &mut newest, limits, progress)
        {
            let merged = Merged::without_losses(last);
            return Ok(Self {
                bytes,
                is_newest_commit: true,
                committed: last,
                scheduled_compaction,
                merged,
                newest,
            });
        }

        let options = Options { limits, ..Options::default() };
        let sources = Plan::new(Survey::read(bytes, progress)?, options, progress)?.keys;
        progress.begin("keys", bytes.len() as u64);
        let merged = merge(&sources, progress, &mut |record| {
            progress.advance(record.item.value.len() as u64);
            let kv = KeyValueRef::decode(record.item.value).ok();
            if let Some(known) = kv.and_then(|kv| newest.get_mut(kv.key)) {
                *known = Some(record.key);
            }
            Ok(())
        })?;
        let (is_newest_commit, scheduled_compaction) =
            (sources.trust.is_newest_commit, sources.trust.scheduled_compaction);
        Ok(Self {
            bytes,
            is_newest_commit,
            committed: sources.committed,
            scheduled_compaction,
            merged,
            newest,
        })
    }

    /// Returns the state of a record that was carved from the same bytes, and how well it is known.
    pub fn of(&self, record: &Carved<'a>) -> (State, Tier) {
        // A hole in the key gives a name that no client wrote, so its absence proves no deletion.
        let has_lost_key = stored_key(record.message).is_some_and(|key| has_hole(self.bytes, key));
        let can_be_judged = !record.conflicts && !has_lost_key;
        let judged = match self.newest.get(&record.key).filter(|_| can_be_judged) {
            Some(Some(newest)) if *newest >= record.revision => {
                self.state_by_newest(record.revision, *newest)
            }
            Some(newest) => self.state_if_absent(record.revision, newest.is_some()),
            None => None,
        };
        let Some((state, is_proven)) = judged else { return (State::Unknown, Tier::Unknown) };

        let is_intact =
            record.certainty == Certainty::High && !has_hole(self.bytes, record.message);
        // A lost commit may have changed the key.
        let is_certain = is_proven && is_intact && self.is_newest_commit;
        (state, if is_certain { Tier::Certain } else { Tier::Inferred })
    }

    /// Returns the state of a record whose key ends with `newest`, and whether it is proven.
    fn state_by_newest(&self, record: RecordKey, newest: RecordKey) -> Option<(State, bool)> {
        // If the change was never committed, an older record of the key is still live.
        if newest > self.committed {
            return None;
        }
        let losses = &self.merged.losses;
        let is_proven = losses.doubt(newest).is_none();
        let state = match (newest.tombstone, newest == record) {
            // A lost change may have created the key again.
            (true, _) if !is_proven => return None,
            (true, _) => State::Deleted,
            (false, false) => State::Superseded,
            // Any number of later changes may be lost.
            (false, true) if losses.doubt_below == Some(END) => return None,
            (false, true) => State::Live,
        };
        Some((state, is_proven))
    }

    /// Returns the state of a record that is not in the history and has no successor there, and
    /// whether it is proven.
    fn state_if_absent(&self, record: RecordKey, has_older: bool) -> Option<(State, bool)> {
        let Merged { losses, last, .. } = &self.merged;
        if self.merged.may_lack(record) {
            return None;
        }
        if record.revision.main > self.scheduled_compaction {
            let is_newer = self.is_newest_commit && Some(record) > *last;
            return is_newer.then_some((State::Uncommitted, true));
        }
        // A compaction keeps the newest record of every key that exists.
        let is_complete = losses.lost_below().is_none() && !losses.missing_below_mark;
        Some((if is_complete && !has_older { State::Deleted } else { State::Compacted }, true))
    }
}
