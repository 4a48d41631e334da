//! Decides whether a snapshot and another input come from members that have diverged.
//!
//! A snapshot has no WAL and no cluster id, and a restore with the old token keeps the member ids.
//! So different data only shows divergence if both inputs list the same members, and share writes
//! that no restore explains.

use std::collections::BTreeSet;

use super::{
    contents::{Content, DataComparison, difference_in_keys},
    facts::EMPTY_STORE_REVISION,
};
use crate::{
    base::{ids::MemberId, progress::Progress},
    keyspace::mvcc::{Error, KeySpace, Record, View},
    keyspace::schema::bucket,
    recovery::diagnose::{Difference, compare, records},
};

/// Maximum number of records at the end of a db that are searched for a write.
const MAX_SEARCHED_RECORDS: usize = 4096;

/// A heuristic for the error in the estimated revision at which a log began.
const START_REVISION_ESTIMATION_ERROR: i64 = 4;

/// Two raft indexes that differ by at most this number always count as nearby.
const MIN_TOLERATED_ENTRIES: u64 = 64;

/// Where in its raft log an input was taken.
#[derive(Clone, Debug)]
pub(crate) struct PositionInRaftLog {
    /// The consistent index. etcd 3.4 only stores it with a write, so it stays behind on a member
    /// whose transactions fail.
    pub index: u64,
    /// The term of that entry, from etcd 3.5 on.
    pub term: Option<u64>,
    pub members: BTreeSet<MemberId>,
    /// The revision at which the log began, or a lower one. It is above 1 only after a restore.
    pub min_revision_at_log_start: i64,
    /// Whether the db has no free page. The db of a server usually has some.
    pub looks_rewritten_by_etcdsnap: bool,
}

impl PositionInRaftLog {
    /// Whether the db has more revisions than its entries can have created. Either its log began
    /// with a restore, or it has applied entries twice.
    fn has_excess_revisions(&self) -> bool {
        let extra_revisions = self.min_revision_at_log_start - EMPTY_STORE_REVISION;
        extra_revisions > 0
    }

    /// Whether the db is from etcd 3.5 or later, which stores the term, and the index of every
    /// entry.
    fn has_exact_index(&self) -> bool {
        self.term.is_some()
    }

    /// Whether two dbs can have been captured at about the same time. As a heuristic, their
    /// consistent indexes may differ by 64 entries plus a tenth of the lower index.
    pub fn is_at_nearby_raft_index(&self, other: &Self) -> bool {
        let tenth_of_shorter_log = self.index.min(other.index) / 10;
        self.index.abs_diff(other.index) <= MIN_TOLERATED_ENTRIES + tenth_of_shorter_log
    }

    /// Whether this db and `later`, whose index is not lower, can come from two members of one raft
    /// log at about the same time.
    ///
    /// Both must list the same members, and at least two, since a single member cannot diverge.
    /// Without a term, as in etcd 3.4, the index is unreliable too, so the members alone decide.
    fn may_be_peers(&self, later: &Self) -> bool {
        let has_no_peers = self.members.len() < 2;
        if self.members != later.members || has_no_peers {
            return false;
        }
        let Some(earlier_term) = self.term else { return true };
        let Some(later_term) = later.term else { return true };

        if self.index == later.index {
            earlier_term == later_term
        } else {
            earlier_term <= later_term && self.is_at_nearby_raft_index(later)
        }
    }
}

/// An input with its place in the raft log.
#[derive(Clone, Copy)]
pub(crate) struct ComparedDb<'s, 'a> {
    pub content: &'s Content<'a>,
    pub raft: &'s PositionInRaftLog,
}

/// Decides whether two inputs, of which at least one is a snapshot file, come from members that
/// have diverged.
///
/// `Equal` means that the raft entries between them can explain every difference, and `Different`
/// that they followed one raft log and still differ. `Unknown` means that another cluster, a
/// restore or a filtered copy may be the cause.
pub(super) fn compare_without_wal(
    a: ComparedDb<'_, '_>,
    b: ComparedDb<'_, '_>,
    progress: &dyn Progress,
) -> Result<DataComparison, Error> {
    let recency = |db: ComparedDb<'_, '_>| (db.raft.index, db.content.space.current_revision());
    let [earlier, later] = if recency(a) <= recency(b) { [a, b] } else { [b, a] };
    if !earlier.raft.may_be_peers(later.raft) || are_original_and_export(earlier, later) {
        return Ok(DataComparison::Unknown);
    }

    let Some(difference) = find_difference_beyond_lag(earlier, later, progress)? else {
        return Ok(DataComparison::Equal);
    };

    if have_common_writes(earlier, later, &difference, progress)? {
        Ok(DataComparison::Different(difference))
    } else {
        Ok(DataComparison::Unknown)
    }
}

/// Whether this library made one of the two dbs from the other, possibly with only some keys or
/// revisions, so that a difference does not show divergence. Such a copy keeps the consistent index
/// and the bbolt transaction id.
fn are_original_and_export(a: ComparedDb<'_, '_>, b: ComparedDb<'_, '_>) -> bool {
    let bolt_txid = |db: ComparedDb<'_, '_>| db.content.store.db().meta().txid;
    let is_either_rewritten =
        a.raft.looks_rewritten_by_etcdsnap || b.raft.looks_rewritten_by_etcdsnap;
    is_either_rewritten && a.raft.index == b.raft.index && bolt_txid(a) == bolt_txid(b)
}

/// Finds a difference between two dbs that the raft entries from `earlier` to `later` cannot
/// explain, or returns `None`.
///
/// It looks, in this order, for different keys at a shared revision, a revision that went back, and
/// more new revisions than entries. At the same index it then compares the other buckets, unless
/// there is no term (etcd 3.4), where the index is unreliable. If compaction left no shared
/// revision, it compares the keys' create revisions.
fn find_difference_beyond_lag(
    earlier: ComparedDb<'_, '_>,
    later: ComparedDb<'_, '_>,
    progress: &dyn Progress,
) -> Result<Option<Difference>, Error> {
    let old_keys = &earlier.content.space;
    let new_keys = &later.content.space;
    if let Some(difference) = compare(old_keys, new_keys, progress)? {
        return Ok(Some(difference));
    }

    let revision_went_backwards = old_keys.current_revision() > new_keys.current_revision();
    if revision_went_backwards {
        return later.content.describe_missing_revisions(earlier.content).map(Some);
    }

    let entries_between = later.raft.index.saturating_sub(earlier.raft.index);
    let revisions_between = old_keys.current_revision().abs_diff(new_keys.current_revision());
    let can_lag_explain_revisions = revisions_between <= entries_between;
    if !can_lag_explain_revisions {
        return earlier.content.describe_missing_revisions(later.content).map(Some);
    }

    let are_shared_revisions_compacted = new_keys.compact_revision() > old_keys.current_revision();
    let mut differing_keys = Vec::new();
    if entries_between == 0 && earlier.raft.has_exact_index() {
        differing_keys =
            records::differing_non_key_records(&earlier.content.store, &later.content.store)?;
        // A recovery writes its snapshot without the alarms.
        let is_dropped_by_recovery = |key: &[u8]| key.starts_with(bucket::ALARM.as_bytes());
        differing_keys.retain(|key| !is_dropped_by_recovery(key));
    } else if are_shared_revisions_compacted {
        differing_keys = conflicting_creations(old_keys, new_keys, progress)?;
    }

    Ok(difference_in_keys(differing_keys, old_keys.current_revision()))
}

/// The live keys of `new` that `old` must have too, going by their create revision, but that it
/// lacks or created at another revision. This shows divergence even after `new` has compacted all
/// revisions of `old`.
fn conflicting_creations(
    old: &KeySpace<'_>,
    new: &KeySpace<'_>,
    progress: &dyn Progress,
) -> Result<Vec<Vec<u8>>, Error> {
    let old_view = View::latest(old, progress)?;
    let new_view = View::latest(new, progress)?;

    let mut keys = Vec::new();
    for item in new_view.all_records() {
        let (key, record) = item?;
        let create_revision = record.kv.create_revision;
        let should_exist_in_old = create_revision <= old.current_revision();
        if should_exist_in_old
            && old_view
                .get(key)?
                .is_none_or(|old_record| old_record.kv.create_revision != create_revision)
        {
            keys.push(key.to_vec());
        }
    }

    Ok(keys)
}

/// Whether two dbs applied writes of one raft log before they began to differ, so that `difference`
/// shows diverged members.
///
/// Two clusters differ from their first write on, and the two sides of a restore from the revision
/// at which the new log began. So the last shared revision must lie clearly above the estimated
/// start of the log. The margins are heuristics, and a smaller one is enough if the later db also
/// has the last put of the earlier one.
fn have_common_writes(
    earlier: ComparedDb<'_, '_>,
    later: ComparedDb<'_, '_>,
    difference: &Difference,
    progress: &dyn Progress,
) -> Result<bool, Error> {
    let old_keys = &earlier.content.space;
    let new_keys = &later.content.space;
    let compact_revision = old_keys.compact_revision().max(new_keys.compact_revision());
    let last_revision_before_difference =
        difference.first_revision.map(|first| first.saturating_sub(1));
    let is_uncompacted = |revision: i64| revision > compact_revision;
    let shared_by_live_keys = || last_shared_live_revision(old_keys, new_keys, progress);
    let last_shared_revision = match last_revision_before_difference {
        Some(revision) if is_uncompacted(revision) => revision,
        Some(compacted_revision) => shared_by_live_keys()?.min(compacted_revision),
        None => shared_by_live_keys()?,
    };

    let min_revision_at_log_start =
        earlier.raft.min_revision_at_log_start.max(later.raft.min_revision_at_log_start);
    let looks_restored = min_revision_at_log_start > EMPTY_STORE_REVISION;
    if !looks_restored {
        let share_a_write = last_shared_revision > EMPTY_STORE_REVISION;
        let may_be_compacted_away = compact_revision > 0;
        return Ok(share_a_write || (may_be_compacted_away && is_last_put_shared(earlier, later)?));
    }

    let do_share_writes_since_restore =
        last_shared_revision > estimate_max_start_revision(earlier.raft, later.raft);
    if do_share_writes_since_restore {
        return Ok(true);
    }

    let may_share_writes_since_restore = last_shared_revision
        > min_revision_at_log_start.saturating_add(START_REVISION_ESTIMATION_ERROR);
    Ok(may_share_writes_since_restore && is_last_put_shared(earlier, later)?)
}

/// Estimates the highest revision at which the log can have begun, for two dbs of which at least
/// one looks restored.
fn estimate_max_start_revision(earlier: &PositionInRaftLog, later: &PositionInRaftLog) -> i64 {
    const ASSUMED_MAX_RATIO_TO_LOWER_BOUND: i64 = 3;
    const ASSUMED_INITIAL_NON_WRITE_ENTRIES: u64 = 8;
    const ASSUMED_ENTRIES_PER_NON_WRITE: u64 = 8;

    let lower_bound = earlier.min_revision_at_log_start.max(later.min_revision_at_log_start);
    let both_look_restored = earlier.has_excess_revisions() && later.has_excess_revisions();
    if !both_look_restored {
        // The other explanation is that one db has applied entries twice.
        return lower_bound
            .saturating_mul(ASSUMED_MAX_RATIO_TO_LOWER_BOUND)
            .saturating_add(START_REVISION_ESTIMATION_ERROR);
    }

    // Each entry without a write makes the lower bound too low by one.
    let non_write_entries =
        ASSUMED_INITIAL_NON_WRITE_ENTRIES + later.index / ASSUMED_ENTRIES_PER_NON_WRITE;
    lower_bound.saturating_add_unsigned(non_write_entries)
}

/// The highest revision at which the live keys show that both dbs made the same write, or 1 if they
/// show none. An identical record proves its mod revision. A key that was updated since in one db
/// still proves its create revision.
fn last_shared_live_revision(
    old: &KeySpace<'_>,
    new: &KeySpace<'_>,
    progress: &dyn Progress,
) -> Result<i64, Error> {
    let old_view = View::latest(old, progress)?;
    let new_view = View::latest(new, progress)?;

    let mut shared_revision = EMPTY_STORE_REVISION;
    for item in old_view.all_records() {
        let (key, Record { kv: old_kv, .. }) = item?;
        let Some(Record { kv: new_kv, .. }) = new_view.get(key)? else { continue };
        let is_same_record = old.value_encoding().decode_for_comparison(old_kv)
            == new.value_encoding().decode_for_comparison(new_kv);
        let was_updated_since_shared_creation = old_kv.create_revision == new_kv.create_revision
            && old_kv.mod_revision != new_kv.mod_revision;
        if is_same_record {
            shared_revision = shared_revision.max(old_kv.mod_revision);
        } else if was_updated_since_shared_creation {
            shared_revision = shared_revision.max(old_kv.create_revision);
        }
    }

    Ok(shared_revision)
}

/// Whether the last record of `earlier` is a put whose key and value are also among the last
/// records of `later`, no more revisions from its end than there are raft entries between the two.
/// That suggests that both followed one log, even if they number their revisions differently.
fn is_last_put_shared(
    earlier: ComparedDb<'_, '_>,
    later: ComparedDb<'_, '_>,
) -> Result<bool, Error> {
    let old_keys = &earlier.content.space;
    let new_keys = &later.content.space;
    let Some(old_records) = old_keys.bucket() else { return Ok(false) };
    let Some(new_records) = new_keys.bucket() else { return Ok(false) };

    let Some(last_old_item) = old_records.last()? else { return Ok(false) };
    let last_old_write = Record::decode(&last_old_item)?;
    if last_old_write.key.tombstone {
        return Ok(false);
    }

    let entries_between = later.raft.index.saturating_sub(earlier.raft.index);
    for item in new_records.last_items(MAX_SEARCHED_RECORDS)? {
        let record = Record::decode(&item)?;
        let revisions_since_record = new_keys.current_revision().abs_diff(record.key.revision.main);
        let may_come_from_same_entry = revisions_since_record <= entries_between;
        if may_come_from_same_entry
            && record.kv.key == last_old_write.kv.key
            && new_keys.value_encoding().decode(record.kv.value)
                == old_keys.value_encoding().decode(last_old_write.kv.value)
        {
            return Ok(true);
        }
    }

    Ok(false)
}
