//! Decides whether a snapshot and another input come from members that have diverged.
//!
//! A snapshot has no WAL and no cluster id, and a restore with the old token keeps the member ids. So different data only
//! shows divergence if both inputs list the same members, and share writes that no restore explains.

use std::collections::BTreeSet;

use super::contents::{Content, Likeness};
use crate::{
    base::{ids::MemberId, progress::Progress},
    keyspace::mvcc::{Error, KeySpace, Record, View},
    keyspace::schema::bucket,
    recovery::diagnose::{Difference, compare, records},
};

/// Maximum number of keys to list.
const MAX_LISTED_KEYS: usize = 20;
/// Maximum number of records at the end of a db that are searched for a write.
const LAST_RECORDS: usize = 4096;

/// Where in its raft log an input was taken.
#[derive(Clone, Debug)]
pub(crate) struct RaftPoint {
    /// The consistent index. etcd 3.4 only stores it with a write, so it stays behind on a member whose transactions fail.
    pub index: u64,
    /// The term of that entry, from etcd 3.5 on.
    pub term: Option<u64>,
    pub members: BTreeSet<MemberId>,
    /// The revision at which the log began, or a lower one. It is above 1 only after a restore.
    pub first_revision: i64,
    /// Whether the db has no free page, as after a rewrite by this library. The db of a server always has some.
    pub is_rewritten: bool,
}

impl RaftPoint {
    /// Whether two dbs can have been captured at about the same time. As a heuristic, their consistent indexes may differ by 64
    /// entries plus a tenth of the lower index.
    pub fn is_near(&self, other: &Self) -> bool {
        self.index.abs_diff(other.index) <= 64 + self.index.min(other.index) / 10
    }

    /// Whether this db and `later`, whose index is not lower, can come from two members of one raft log at about the same time.
    ///
    /// Both must list the same members, and at least two, since a single member cannot diverge. Without a term, as in etcd 3.4,
    /// the index is unreliable too, so the members alone decide.
    fn may_share_log(&self, later: &Self) -> bool {
        if self.members != later.members || self.members.len() < 2 {
            return false;
        }
        match self.term.zip(later.term) {
            Some((own_term, later_term)) if self.index == later.index => own_term == later_term,
            Some((own_term, later_term)) => own_term <= later_term && self.is_near(later),
            None => true,
        }
    }
}

/// An input with its place in the raft log.
#[derive(Clone, Copy)]
pub(crate) struct Side<'s, 'a> {
    pub content: &'s Content<'a>,
    pub point: &'s RaftPoint,
}

/// Decides whether two inputs, of which at least one is a snapshot file, come from members that have diverged.
///
/// `Equal` means that the raft entries between them can explain every difference, and `Different` that they followed one raft
/// log and still differ. `Unknown` means that another cluster, a restore or a filtered copy may be the cause.
pub(crate) fn likeness(
    one: Side<'_, '_>,
    other: Side<'_, '_>,
    progress: &dyn Progress,
) -> Result<Likeness, Error> {
    let order = |side: &Side<'_, '_>| (side.point.index, side.content.space.current_revision());
    let (earlier, later) = if order(&one) <= order(&other) { (one, other) } else { (other, one) };
    if !earlier.point.may_share_log(later.point) || is_rewritten_copy(earlier, later) {
        return Ok(Likeness::Unknown);
    }
    let Some(difference) = unexplained_difference(earlier, later, progress)? else {
        return Ok(Likeness::Equal);
    };
    if differ_since_same_log(earlier, later, &difference, progress)? {
        return Ok(Likeness::Different(difference));
    }
    Ok(Likeness::Unknown)
}

/// Whether this library made one of the two dbs from the other, possibly with only some keys or revisions, so that a difference
/// does not show divergence. Such a copy keeps the consistent index and the bbolt transaction id.
fn is_rewritten_copy(one: Side<'_, '_>, other: Side<'_, '_>) -> bool {
    let txid = |side: Side<'_, '_>| side.content.store.db().meta().txid;
    (one.point.is_rewritten || other.point.is_rewritten)
        && one.point.index == other.point.index
        && txid(one) == txid(other)
}

/// Finds a difference between two dbs that the raft entries from `earlier` to `later` cannot explain, or returns `None`.
///
/// It looks, in this order, for different keys at a shared revision, a revision that went back, and more new revisions than
/// entries. At the same index it then compares the other buckets, unless there is no term (etcd 3.4), where the index is
/// unreliable. If compaction left no shared revision, it compares the keys' create revisions.
fn unexplained_difference(
    earlier: Side<'_, '_>,
    later: Side<'_, '_>,
    progress: &dyn Progress,
) -> Result<Option<Difference>, Error> {
    let (old, new) = (&earlier.content.space, &later.content.space);
    if let Some(difference) = compare(old, new, progress)? {
        return Ok(Some(difference));
    }
    let entries_between = later.point.index.saturating_sub(earlier.point.index);
    if old.current_revision() > new.current_revision() {
        return later.content.lacks_revisions_of(earlier.content).map(Some);
    }
    if old.current_revision().abs_diff(new.current_revision()) > entries_between {
        return earlier.content.lacks_revisions_of(later.content).map(Some);
    }
    let mut keys = Vec::new();
    if entries_between == 0 && earlier.point.term.is_some() {
        keys = records::differing(&earlier.content.store, &later.content.store)?;
        // A recovery writes its snapshot without the alarms.
        keys.retain(|key| !key.starts_with(bucket::ALARM.as_bytes()));
    } else if new.compact_revision() > old.current_revision() {
        keys = keys_created_differently(old, new, progress)?;
    }
    if keys.is_empty() {
        return Ok(None);
    }
    Ok(Some(Difference {
        first_revision: None,
        compared_to: old.current_revision(),
        keys_at: old.current_revision(),
        count: keys.len() as u64,
        keys: keys.into_iter().take(MAX_LISTED_KEYS).collect(),
        other_revisions: true,
    }))
}

/// The live keys of `new` that `old` must have too, going by their create revision, but that it lacks or created at another
/// revision. This shows divergence even after `new` has compacted all revisions of `old`.
fn keys_created_differently(
    old: &KeySpace<'_>,
    new: &KeySpace<'_>,
    progress: &dyn Progress,
) -> Result<Vec<Vec<u8>>, Error> {
    let (old_view, new_view) = (View::at(old, None, progress)?, View::at(new, None, progress)?);
    let mut keys = Vec::new();
    for item in new_view.prefix(b"") {
        let (key, record) = item?;
        let created = record.kv.create_revision;
        if created <= old.current_revision()
            && old_view.get(key)?.is_none_or(|found| found.kv.create_revision != created)
        {
            keys.push(key.to_vec());
        }
    }
    Ok(keys)
}

/// Whether two dbs applied writes of one raft log before they began to differ, so that `difference` shows diverged members.
///
/// Two clusters differ from their first write on, and the two sides of a restore from the revision at which the new log began.
/// So the last shared revision must lie clearly above the estimated start of the log. The margins are heuristics, and a smaller
/// one is enough if the later db also has the last put of the earlier one.
fn differ_since_same_log(
    earlier: Side<'_, '_>,
    later: Side<'_, '_>,
    difference: &Difference,
    progress: &dyn Progress,
) -> Result<bool, Error> {
    let (old, new) = (&earlier.content.space, &later.content.space);
    let compact_revision = old.compact_revision().max(new.compact_revision());
    let before_difference = difference.first_revision.map(|first| first.saturating_sub(1));
    let shared_revision = match before_difference {
        Some(revision) if revision > compact_revision => revision,
        _ => last_shared_revision(old, new, progress)?.min(before_difference.unwrap_or(i64::MAX)),
    };
    // For each db, a lower bound for the revision at which its raft log began. It is above 1 only after a restore.
    let start_revisions = [earlier.point.first_revision, later.point.first_revision];
    let start_revision = start_revisions[0].max(start_revisions[1]);
    if start_revision <= 1 {
        return Ok(
            shared_revision > 1 || (compact_revision > 0 && has_same_last_write(earlier, later)?)
        );
    }
    // Each entry without a write makes `start_revision` too low by one. If only one input looks restored, it may instead
    // have applied a few entries twice.
    let highest_start = if start_revisions.contains(&1) {
        start_revision.saturating_mul(3).saturating_add(4)
    } else {
        start_revision.saturating_add_unsigned(8 + later.point.index / 8)
    };
    Ok(shared_revision > highest_start
        || (shared_revision > start_revision.saturating_add(4)
            && has_same_last_write(earlier, later)?))
}

/// The highest revision at which the live keys show that both dbs made the same write, or 1 if they show none. An identical
/// record proves its mod revision. A key that was updated since in one db still proves its create revision.
fn last_shared_revision(
    old: &KeySpace<'_>,
    new: &KeySpace<'_>,
    progress: &dyn Progress,
) -> Result<i64, Error> {
    let (old_view, new_view) = (View::at(old, None, progress)?, View::at(new, None, progress)?);
    let mut shared_revision = 1;
    for item in old_view.prefix(b"") {
        let (key, Record { kv: old_kv, .. }) = item?;
        let Some(Record { kv: new_kv, .. }) = new_view.get(key)? else { continue };
        if old.form().comparable(old_kv) == new.form().comparable(new_kv) {
            shared_revision = shared_revision.max(old_kv.mod_revision);
        } else if old_kv.create_revision == new_kv.create_revision
            && old_kv.mod_revision != new_kv.mod_revision
        {
            shared_revision = shared_revision.max(old_kv.create_revision);
        }
    }
    Ok(shared_revision)
}

/// Whether the last record of `earlier` is a put whose key and value are also among the last records of `later`, no more
/// revisions from its end than there are raft entries between the two. That suggests that both followed one log, even if they
/// number their revisions differently.
fn has_same_last_write(earlier: Side<'_, '_>, later: Side<'_, '_>) -> Result<bool, Error> {
    let (old, new) = (&earlier.content.space, &later.content.space);
    let (Some(old_records), Some(new_records)) = (old.bucket(), new.bucket()) else {
        return Ok(false);
    };
    let Some(last) = old_records.last()? else { return Ok(false) };
    let last = Record::decode(&last)?;
    if last.key.tombstone {
        return Ok(false);
    }
    let entries_between = later.point.index.saturating_sub(earlier.point.index);
    for item in new_records.last_items(LAST_RECORDS)? {
        let record = Record::decode(&item)?;
        if new.current_revision().abs_diff(record.key.revision.main) <= entries_between
            && record.kv.key == last.kv.key
            && new.form().value(record.kv.value) == old.form().value(last.kv.value)
        {
            return Ok(true);
        }
    }
    Ok(false)
}
