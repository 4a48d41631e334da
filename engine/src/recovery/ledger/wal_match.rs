//! Matches the writes of a WAL with the revisions of a db, to tell whether that db has applied
//! them.
//!
//! Values repeat, so one equal value shows nothing. But each revision comes from one entry, in
//! order, and a plain put always makes one. Only the log that a db has applied fits a whole row of
//! its revisions.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    intact_db::{EMPTY_DB_REVISION, IntactDb},
    requests::{NO_LEASE, changes_alarm, deletes_key, may_put_key},
};
use crate::{
    formats::pb::{
        requestpb::{InternalRaftRequest, KeyWrite},
        wire::EntryRef,
    },
    keyspace::mvcc::{Error, Record},
};

/// How many writes are compared with the db at most.
const MAX_COMPARED_WRITES: usize = 256;
/// From how many pairs of a write and a revision that comparison is started at most.
const MAX_CANDIDATE_PAIRS: usize = 256;

/// The search ends as soon as this many puts match in order.
const CONCLUSIVE_PUTS: usize = 16;

/// This many matching puts are required if a compaction has removed revisions between them, or if
/// the revision at which they end was guessed.
const SUFFICIENT_PUTS: usize = 3;

/// How many applied entries a start with `--force-new-cluster` is assumed to have overridden at
/// most.
const MAX_DISCARDED_ENTRIES: u64 = 16;

/// Whether some WAL entries made certain revisions of a db.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WalMatch {
    /// The entries made these revisions.
    Confirmed,
    /// They cannot have made them.
    Contradicted,
    /// Too little is left to tell.
    Unknown,
}

/// An entry that can make a revision.
struct WalWrite {
    raft_index: u64,
    request: InternalRaftRequest,
    must_create_revision: bool,
}

/// A WAL entry that a db has applied, and the revision that it made there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppliedWrite {
    pub raft_index: u64,
    pub revision: i64,
}

/// What it takes to confirm that some writes end at a certain revision.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RequiredEvidence {
    /// For a revision that is known from the consistent index. One put is only enough if no record
    /// was compacted.
    OneEqualPut,
    /// For a revision that was guessed from one record, whose value may be equal by chance.
    SeveralEqualPuts,
}

/// The evidence for an *alignment*, which is one way of assigning writes to revisions. A greater
/// score is stronger.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct AlignmentScore {
    equal_puts: usize,
    is_one_put_enough: bool,
}

impl AlignmentScore {
    fn has_enough_equal_puts(self) -> bool {
        let required_puts = if self.is_one_put_enough { 1 } else { SUFFICIENT_PUTS };
        self.equal_puts >= required_puts
    }
}

/// A write, and a revision that it may have made. The newest write sorts first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct WriteRevisionPair {
    write_position: usize,
    revision: i64,
}

impl WalWrite {
    /// Whether the request of this WAL entry can have produced `record` in `db`. A put must match
    /// its key, value and lease. A tombstone needs a deletion that covers its key, or the
    /// revocation of any lease. Both branches of a transaction count.
    fn may_have_produced(&self, db: &IntactDb<'_>, record: &Record<'_>) -> bool {
        let kv = &record.kv;
        let is_tombstone = record.key.tombstone;
        let may_be_deleted_with_lease = is_tombstone && self.request.lease_revoke.is_some();
        if may_be_deleted_with_lease {
            return true;
        }

        self.request.writes().any(|write| match write {
            KeyWrite::Put(put) => {
                !is_tombstone
                    && put.key == kv.key
                    && (put.ignore_value || db.value_equals(kv, &put.value))
                    && (put.ignore_lease || put.lease == kv.lease)
            }
            KeyWrite::Delete(delete) => is_tombstone && deletes_key(delete, kv.key),
        })
    }

    /// The keys that this entry's request may put, in either branch of a transaction.
    fn put_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.request.writes().filter_map(|write| match write {
            KeyWrite::Put(put) => Some(put.key.as_slice()),
            KeyWrite::Delete(_) => None,
        })
    }
}

/// The last WAL `entries` that can make a revision, the newest first and at most
/// `MAX_COMPARED_WRITES`. The list ends at a missing raft index, and at a start with
/// `--force-new-cluster`, before which `db` may have applied entries that the WAL no longer has.
///
/// A put is marked as certain to make a revision if it needs no lease and no existing key, and
/// neither authentication nor an alarm can have been active.
fn last_contiguous_writes(db: &IntactDb<'_>, entries: &[EntryRef<'_>]) -> Vec<WalWrite> {
    let last_index = entries.last().map_or(0, |entry| entry.index);
    let expected_indexes = (0..=last_index).rev();
    let mut may_refuse_writes = db.has_auth_or_alarm;
    let mut writes = Vec::new();

    for (entry, expected_index) in entries.iter().rev().zip(expected_indexes) {
        let may_lack_entries = entry.index != expected_index || entry.is_forced_removal();
        if writes.len() == MAX_COMPARED_WRITES || may_lack_entries {
            break;
        }
        let Some(request) = entry.request() else { continue };

        // This goes back in time: before such a request, an alarm or authentication may have been
        // on.
        may_refuse_writes |= changes_alarm(&request) || request.auth_disable.is_some();

        if request.may_create_revision() {
            let is_unconditional_put = request
                .put
                .as_ref()
                .is_some_and(|put| put.lease == NO_LEASE && !put.ignore_value && !put.ignore_lease);
            let must_create_revision = is_unconditional_put && !may_refuse_writes;
            writes.push(WalWrite { raft_index: entry.index, request, must_create_revision });
        }
    }
    writes
}

/// Whether the WAL `entries` made the revisions of `db` that end at `revision_after_entries`,
/// judged by matching their last writes with its records. The result is `Unknown` if too few
/// records are left to tell.
pub fn match_wal_with_db(
    db: &IntactDb<'_>,
    revision_after_entries: i64,
    entries: &[EntryRef<'_>],
) -> Result<WalMatch, Error> {
    let writes = last_contiguous_writes(db, entries);
    match_writes_backwards(db, revision_after_entries, RequiredEvidence::OneEqualPut, &writes)
}

/// Whether the WAL's writes made the revisions of `db` from `end_revision` downwards.
///
/// Each write made either one revision or, unless it is certain to succeed, none. All these
/// alignments are followed at once, and one is dropped when a record contradicts it. The result is
/// `Contradicted` if none survives, and `Confirmed` if one matches enough puts.
fn match_writes_backwards(
    db: &IntactDb<'_>,
    end_revision: i64,
    required_evidence: RequiredEvidence,
    writes_newest_first: &[WalWrite],
) -> Result<WalMatch, Error> {
    // An alignment in which more than half of the puts have failed is no evidence.
    let have_enough_puts_succeeded =
        |revision: i64, put_count: u64| 2 * end_revision.abs_diff(revision) >= put_count;

    let is_one_put_enough = required_evidence == RequiredEvidence::OneEqualPut;
    // The keys are the revisions that the db may have had before the writes that were visited so
    // far.
    let mut alignments_by_revision =
        BTreeMap::from_iter([(end_revision, AlignmentScore { equal_puts: 0, is_one_put_enough })]);
    let mut records_newest_first = Vec::new();
    let mut put_count = 0;

    for write in writes_newest_first {
        let next_unread_revision = end_revision - records_newest_first.len() as i64;
        records_newest_first.push(db.first_record_at(next_unread_revision)?);
        put_count += u64::from(may_put_key(&write.request));

        let alignments_if_write_changed_nothing = if write.must_create_revision {
            BTreeMap::new()
        } else {
            alignments_by_revision.clone()
        };
        let mut alignments_before_write = alignments_if_write_changed_nothing;
        for (revision, mut score) in alignments_by_revision {
            let is_written_revision = revision > EMPTY_DB_REVISION;
            if !is_written_revision {
                continue;
            }

            let distance_from_end = end_revision.abs_diff(revision) as usize;
            let revision_before_write = revision - 1;
            let may_be_compacted = revision <= db.compact_revision;
            match records_newest_first.get(distance_from_end).copied().flatten() {
                Some(record) if write.may_have_produced(db, &record) => {
                    score.equal_puts += usize::from(!record.key.tombstone);
                }
                None if may_be_compacted => score.is_one_put_enough = false,
                Some(_contradicting_record) => continue,
                None => continue,
            }
            if score.equal_puts >= CONCLUSIVE_PUTS
                && have_enough_puts_succeeded(revision_before_write, put_count)
            {
                return Ok(WalMatch::Confirmed);
            }

            let best_score = alignments_before_write.entry(revision_before_write).or_insert(score);
            *best_score = score.max(*best_score);
        }

        if alignments_before_write.is_empty() {
            return Ok(WalMatch::Contradicted);
        }
        alignments_by_revision = alignments_before_write;
    }

    for (revision, score) in alignments_by_revision {
        if have_enough_puts_succeeded(revision, put_count) && score.has_enough_equal_puts() {
            return Ok(WalMatch::Confirmed);
        }
    }
    Ok(WalMatch::Unknown)
}

/// The raft index of the entry among `entries` that made `revision` of `db`, if the writes before
/// it match the earlier revisions too.
pub fn find_raft_index_of_revision(
    db: &IntactDb<'_>,
    revision: i64,
    entries: &[EntryRef<'_>],
) -> Result<Option<u64>, Error> {
    let Some(record) = db.first_record_at(revision)? else { return Ok(None) };
    let writes = last_contiguous_writes(db, entries);

    for (position, write) in writes.iter().enumerate() {
        if !write.may_have_produced(db, &record) {
            continue;
        }

        let this_and_earlier_writes = writes.get(position..).unwrap_or_default();
        let wal_match = match_writes_backwards(
            db,
            revision,
            RequiredEvidence::SeveralEqualPuts,
            this_and_earlier_writes,
        )?;
        if wal_match == WalMatch::Confirmed {
            return Ok(Some(write.raft_index));
        }
    }
    Ok(None)
}

/// Searches `db`, which may have taken more writes since, for the last writes of the WAL `entries`.
/// A write counts as applied if the earlier writes match the earlier revisions too.
pub fn find_last_applied_write(
    db: &IntactDb<'_>,
    entries: &[EntryRef<'_>],
) -> Result<Option<AppliedWrite>, Error> {
    let writes = last_contiguous_writes(db, entries);

    for WriteRevisionPair { write_position, revision } in candidate_pairs(db, &writes)? {
        let this_and_earlier_writes = writes.get(write_position..).unwrap_or_default();
        let wal_match = match_writes_backwards(
            db,
            revision,
            RequiredEvidence::SeveralEqualPuts,
            this_and_earlier_writes,
        )?;
        if wal_match == WalMatch::Confirmed {
            let write = this_and_earlier_writes.first();
            return Ok(write.map(|write| AppliedWrite { raft_index: write.raft_index, revision }));
        }
    }
    Ok(None)
}

/// Pairs each write with the revisions of `db` that it may have made, as starting points for
/// [`match_writes_backwards`]. At most `MAX_CANDIDATE_PAIRS` are kept, those of the newest writes.
fn candidate_pairs(
    db: &IntactDb<'_>,
    writes_newest_first: &[WalWrite],
) -> Result<BTreeSet<WriteRevisionPair>, Error> {
    let put_keys = BTreeSet::from_iter(writes_newest_first.iter().flat_map(WalWrite::put_keys));
    // Each later revision needs an entry, apart from the few that a forced start has discarded.
    let max_discarded_entries =
        if db.may_have_forced_new_cluster() { MAX_DISCARDED_ENTRIES } else { 0 };
    let max_applied_index = db.applied_index.saturating_add(max_discarded_entries);

    let mut pairs = BTreeSet::new();
    for item in db.raw_records() {
        let record = Record::decode(&item?)?;
        let is_first_of_transaction = record.key.revision.sub <= 0;
        let may_match =
            is_first_of_transaction && (record.key.tombstone || put_keys.contains(record.kv.key));
        if !may_match {
            continue;
        }

        let revision = record.key.revision.main;
        let later_revisions = db.revision.abs_diff(revision);
        // Any deletion explains many tombstones, so only the last write may start from one.
        let is_too_ambiguous_for_older_writes = record.key.tombstone;
        let writes_to_try = if is_too_ambiguous_for_older_writes { 1 } else { MAX_COMPARED_WRITES };
        for (write_position, write) in writes_newest_first.iter().enumerate().take(writes_to_try) {
            let Some(later_entries) = max_applied_index.checked_sub(write.raft_index) else {
                continue;
            };
            let has_enough_entries = later_revisions <= later_entries;
            if has_enough_entries && write.may_have_produced(db, &record) {
                pairs.insert(WriteRevisionPair { write_position, revision });
            }
        }

        while pairs.len() > MAX_CANDIDATE_PAIRS {
            pairs.pop_last();
        }
    }
    Ok(pairs)
}
