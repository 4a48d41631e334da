//! Says how much of each record in a salvaged db is proven.
//!
//! A record is *proven* if it follows from the files, and *assumed* if the salvage had to guess
//! some of it. A *join* fills the gaps of a damaged db with records from the WAL.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
};

use super::Opened;
use crate::keyspace::{
    mvcc::Record,
    schema::{Revision, salvaged::RevisionRanges},
};

/// How much of a record the files prove. A later variant is weaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Proof {
    /// Nothing about it was guessed.
    Proven,
    /// Its version and its create revision were counted without all earlier records of its key.
    VersionAssumed,
    /// The db has it at this revision, but its content may be damaged.
    ValueAssumed,
    /// It comes from a WAL entry that may have had another outcome or revision.
    Assumed,
}

/// What a salvage has assumed in order to build its db.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Assumptions {
    /// The records that a join with the WAL could not prove.
    pub joined_records: BTreeMap<Revision, Proof>,
    /// The keys whose versions after the join continue a guess.
    pub keys_with_assumed_versions: BTreeSet<Vec<u8>>,
    pub last_joined_revision: i64,
    /// The records of the db whose content may be damaged, in order.
    pub suspect_records: Vec<RangeInclusive<Revision>>,
    /// Later revisions come from a replay that depends on lost records.
    pub last_proven_revision: Option<i64>,
    /// Whether the last revision of the db may belong to another WAL entry than its consistent
    /// index.
    pub is_consistent_index_assumed: bool,
    /// The revisions that may lack records.
    pub incomplete_revisions: RevisionRanges,
}

impl Assumptions {
    /// Returns the weakest proof that any assumption leaves for the record of `key` at `revision`.
    pub fn proof_of(&self, key: &[u8], revision: Revision) -> Proof {
        if self.last_proven_revision.is_some_and(|last| revision.main > last) {
            return Proof::Assumed;
        }

        let position = self.suspect_records.partition_point(|range| *range.end() < revision);
        let is_suspect =
            self.suspect_records.get(position).is_some_and(|range| range.contains(&revision));
        let continues_guess = revision.main > self.last_joined_revision
            && self.keys_with_assumed_versions.contains(key);
        let doubts = [
            self.joined_records.get(&revision).copied(),
            is_suspect.then_some(Proof::ValueAssumed),
            continues_guess.then_some(Proof::VersionAssumed),
        ];
        doubts.into_iter().flatten().max().unwrap_or(Proof::Proven)
    }
}

impl Opened {
    /// Says how much of `record` is proven. Only a salvaged db has records that are not.
    pub(crate) fn proof_of(&self, record: &Record<'_>) -> Proof {
        let Some(losses) = self.losses() else { return Proof::Proven };
        let revision = record.key.revision;
        let was_replayed_on_incomplete_db =
            losses.replayed_after.is_some_and(|last_in_db| revision.main > last_in_db);

        match losses.assumptions.proof_of(record.kv.key, revision) {
            // A tombstone has no version.
            Proof::Proven | Proof::VersionAssumed if record.key.tombstone => Proof::Proven,
            Proof::Proven if was_replayed_on_incomplete_db => Proof::VersionAssumed,
            proof => proof,
        }
    }

    /// Whether the value of `record` is proven, and no lost record can have replaced it up to
    /// `revision`.
    pub(crate) fn is_proven_up_to(&self, record: &Record<'_>, revision: i64) -> bool {
        let Some(losses) = self.losses().filter(|losses| !losses.complete) else { return true };
        let record_revision = record.key.revision.main;
        let mut gaps = losses.assumptions.incomplete_revisions.iter();

        self.proof_of(record) <= Proof::VersionAssumed
            && (record_revision == revision
                || !gaps.any(|gap| *gap.end() > record_revision && *gap.start() <= revision))
    }
}
