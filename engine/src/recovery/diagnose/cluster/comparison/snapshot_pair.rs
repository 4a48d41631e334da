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
const NAMED: usize = 20;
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
    /// Whether both can have been taken at about the same time.
    pub fn is_near(&self, other: &Self) -> bool {
        self.index.abs_diff(other.index) <= 64 + self.index.min(other.index) / 10
    }

    /// Whether the members, the terms and the indexes allow that both come from one raft log at about the same time.
    fn may_share_log(&self, later: &Self) -> bool {
        if self.members != later.members || self.members.len() < 2 {
            return false;
        }
        match self.term.zip(later.term) {
            Some((own, other)) if self.index == later.index => own == other,
            Some((own, other)) => own <= other && self.is_near(later),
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

/// Compares two inputs, of which at least one is a snapshot.
pub(crate) fn likeness(
    one: Side<'_, '_>,
    other: Side<'_, '_>,
    progress: &dyn Progress,
) -> Result<Likeness, Error> {
    let order = |side: &Side<'_, '_>| (side.point.index, side.content.space.current_revision());
    let (earlier, later) = if order(&one) <= order(&other) { (one, other) } else { (other, one) };
    if !earlier.point.may_share_log(later.point) || is_copy(earlier, later) {
        return Ok(Likeness::Unknown);
    }
    let Some(difference) = difference(earlier, later, progress)? else {
        return Ok(Likeness::Equal);
    };
    if differ_since_same_log(earlier, later, &difference, progress)? {
        return Ok(Likeness::Different(difference));
    }
    Ok(Likeness::Unknown)
}

/// Whether one was made from the other with only some keys or revisions. Such a copy keeps the index and the transaction id.
fn is_copy(one: Side<'_, '_>, other: Side<'_, '_>) -> bool {
    let txid = |side: Side<'_, '_>| side.content.store.db().meta().txid;
    (one.point.is_rewritten || other.point.is_rewritten)
        && one.point.index == other.point.index
        && txid(one) == txid(other)
}

/// A difference that the entries between the two inputs cannot explain.
fn difference(
    earlier: Side<'_, '_>,
    later: Side<'_, '_>,
    progress: &dyn Progress,
) -> Result<Option<Difference>, Error> {
    let (old, new) = (&earlier.content.space, &later.content.space);
    if let Some(difference) = compare(old, new, progress)? {
        return Ok(Some(difference));
    }
    let entries = later.point.index.saturating_sub(earlier.point.index);
    if old.current_revision() > new.current_revision() {
        return later.content.lacks_revisions_of(earlier.content).map(Some);
    }
    if old.current_revision().abs_diff(new.current_revision()) > entries {
        return earlier.content.lacks_revisions_of(later.content).map(Some);
    }
    let mut keys = Vec::new();
    if entries == 0 && earlier.point.term.is_some() {
        keys = records::differing(&earlier.content.store, &later.content.store)?;
        // A recovery writes its snapshot without the alarms.
        keys.retain(|key| !key.starts_with(bucket::ALARM.as_bytes()));
    } else if new.compact_revision() > old.current_revision() {
        keys = created_differently(old, new, progress)?;
    }
    if keys.is_empty() {
        return Ok(None);
    }
    Ok(Some(Difference {
        first_revision: None,
        compared_to: old.current_revision(),
        keys_at: old.current_revision(),
        count: keys.len() as u64,
        keys: keys.into_iter().take(NAMED).collect(),
        other_revisions: true,
    }))
}

/// The keys that `new` has had since a revision of `old`, but that `old` lacks or created at another revision.
fn created_differently(
    old: &KeySpace<'_>,
    new: &KeySpace<'_>,
    progress: &dyn Progress,
) -> Result<Vec<Vec<u8>>, Error> {
    let (then, now) = (View::at(old, None, progress)?, View::at(new, None, progress)?);
    let mut keys = Vec::new();
    for item in now.prefix(b"") {
        let (key, record) = item?;
        let created = record.kv.create_revision;
        if created <= old.current_revision()
            && then.get(key)?.is_none_or(|found| found.kv.create_revision != created)
        {
            keys.push(key.to_vec());
        }
    }
    Ok(keys)
}

/// Whether both applied entries of one raft log before they began to differ. Two clusters differ from their first write on, and
/// the two sides of a restore from the revision at which the new log began.
fn differ_since_same_log(
    earlier: Side<'_, '_>,
    later: Side<'_, '_>,
    difference: &Difference,
    progress: &dyn Progress,
) -> Result<bool, Error> {
    let (old, new) = (&earlier.content.space, &later.content.space);
    let compacted = old.compact_revision().max(new.compact_revision());
    let before_difference = difference.first_revision.map(|first| first.saturating_sub(1));
    let shared = match before_difference {
        Some(revision) if revision > compacted => revision,
        _ => last_shared_revision(old, new, progress)?.min(before_difference.unwrap_or(i64::MAX)),
    };
    let starts = [earlier.point.first_revision, later.point.first_revision];
    let start = starts[0].max(starts[1]);
    if start <= 1 {
        return Ok(shared > 1 || (compacted > 0 && has_same_last_write(earlier, later)?));
    }
    // Each entry without a write makes `start` too low by one. If only one input looks restored, it may instead have applied a
    // few entries twice.
    let highest_start = if starts.contains(&1) {
        start.saturating_mul(3).saturating_add(4)
    } else {
        start.saturating_add_unsigned(8 + later.point.index / 8)
    };
    Ok(shared > highest_start
        || (shared > start.saturating_add(4) && has_same_last_write(earlier, later)?))
}

/// The highest revision at which the live keys show that both made the same write.
fn last_shared_revision(
    old: &KeySpace<'_>,
    new: &KeySpace<'_>,
    progress: &dyn Progress,
) -> Result<i64, Error> {
    let (then, now) = (View::at(old, None, progress)?, View::at(new, None, progress)?);
    let mut shared = 1;
    for item in then.prefix(b"") {
        let (key, Record { kv: one, .. }) = item?;
        let Some(Record { kv: other, .. }) = now.get(key)? else { continue };
        if old.form().comparable(one) == new.form().comparable(other) {
            shared = shared.max(one.mod_revision);
        } else if one.create_revision == other.create_revision
            && one.mod_revision != other.mod_revision
        {
            shared = shared.max(one.create_revision);
        }
    }
    Ok(shared)
}

/// Whether the later input has the last put of the earlier one, at a revision that the entries between them allow.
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
    let entries = later.point.index.saturating_sub(earlier.point.index);
    for item in new_records.last_items(LAST_RECORDS)? {
        let record = Record::decode(&item)?;
        if new.current_revision().abs_diff(record.key.revision.main) <= entries
            && record.kv.key == last.kv.key
            && new.form().value(record.kv.value) == old.form().value(last.kv.value)
        {
            return Ok(true);
        }
    }
    Ok(false)
}
