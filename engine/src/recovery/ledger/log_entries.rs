//! The readable entries of a log, and where two logs meet.

use std::collections::BTreeSet;

use super::subjects::is_write;
use crate::{
    base::ids::MemberId,
    formats::pb::{
        entry::Decoded,
        raftpb::{ConfChangeType, EntryType},
        requestpb::InternalRaftRequest,
        wire::EntryRef,
    },
    formats::wal::{Kind, Log, LogEnd},
};

/// A WAL, or the entries of a run of an archive.
#[derive(Default)]
pub struct LogEntries<'a> {
    /// Ascending, each index at most once.
    pub entries: Vec<EntryRef<'a>>,
    /// The entries that each forced start overrode. No election overruled them, so a client may have seen them succeed.
    pub overridden: Vec<Vec<EntryRef<'a>>>,
    /// The last entry that the files show to have existed.
    pub last_known_index: u64,
    /// The last entry that they show to be committed.
    pub commit_index: u64,
    /// The last entry that a restore wrote, if one began the log.
    pub restore_index: Option<u64>,
    pub owner: Option<MemberId>,
    /// The voters in its last snapfile, if it has one.
    pub voters: BTreeSet<MemberId>,
}

impl<'a> LogEntries<'a> {
    /// `is_alone` is whether its member is the only voter at its end.
    pub fn of(log: &Log<'a>, is_alone: bool) -> Self {
        let behind = log.behind.as_ref();
        let written = log.entries.iter().chain(behind.iter().flat_map(|it| &it.entries));
        let written = Vec::from_iter(written.map(|logged| logged.entry));
        let last_change = written.iter().rposition(|entry| !is_normal(entry));
        let (mut entries, mut dropped) = (Vec::<EntryRef<'a>>::new(), Vec::new());
        for (at, entry) in written.into_iter().enumerate() {
            if entries.last().is_some_and(|last| last.index >= entry.index) {
                let old = entries.split_off(entries.partition_point(|it| it.index < entry.index));
                // The forced start of a single voter removes nobody.
                let is_forced = is_forced(&entry) || (is_alone && Some(at) > last_change);
                dropped.extend((is_forced && old.first() != Some(&entry)).then_some(old));
            }
            entries.push(entry);
        }
        let last = entries.last().map_or(0, |last| last.index);
        let state = behind.and_then(|it| it.hard_state).unwrap_or(log.hard_state);
        let may_hide_entry = match behind {
            Some(behind) => {
                let mut last_gaps =
                    behind.gaps.iter().filter(|gap| gap.entries_before == behind.entries.len());
                behind.ends_damaged || last_gaps.any(|gap| gap.lost != Some(0))
            }
            None => !log.is_rejoined && log.last_damaged.is_none_or(|kind| kind == Kind::ENTRY),
        };
        let hidden = u64::from(may_hide_entry && matches!(log.end, LogEnd::Damaged(..)));
        let owner = log.metadata.or(behind.and_then(|it| it.metadata));
        Self {
            entries,
            overridden: dropped,
            last_known_index: last.saturating_add(hidden).max(state.commit()),
            commit_index: state.commit().max(if is_alone { last } else { 0 }),
            restore_index: log.restored(),
            voters: BTreeSet::new(),
            owner: owner.map(|owner| MemberId(owner.node_id())),
        }
    }

    /// Assumes a forced start in the damaged part of `log`. It overrode the entries that were not committed before the damage.
    pub fn drop_uncommitted_before_gap(&mut self, log: &Log<'_>) {
        let last = log.last_index().unwrap_or_default();
        let open = self.up_to(log.hard_state.commit().min(last)).len()..self.up_to(last).len();
        self.overridden.extend((!open.is_empty()).then(|| self.entries.drain(open).collect()));
    }

    /// Whether no client has written to this log, and it ends with its last entry or within a db that has the entries up to `db_index`.
    ///
    /// A server that finds a db without a WAL begins such a log. It serves nobody until the log has passed `db_index`, and skips the
    /// revocations of expired leases that it proposes meanwhile.
    pub fn is_unused_beside(&self, db_index: u64) -> bool {
        let is_client_write = |entry: &EntryRef<'_>| {
            request(entry).is_some_and(|request| {
                let is_skipped = request.lease_revoke.is_some() && entry.index <= db_index;
                is_write(&request) && !is_skipped
            })
        };
        let last = self.entries.last().map_or(0, |last| last.index);
        self.has_entry(1)
            && self.entries.len() as u64 == last
            && self.restore_index.is_none()
            && self.overridden.is_empty()
            && self.last_known_index <= last.max(db_index)
            && !self.entries.iter().any(is_client_write)
    }

    /// The entries up to `index`.
    pub fn up_to(&self, index: u64) -> &[EntryRef<'a>] {
        split(&self.entries, index).0
    }

    pub fn after(&self, index: u64) -> &[EntryRef<'a>] {
        split(&self.entries, index).1
    }

    pub fn has_entry(&self, index: u64) -> bool {
        at(&self.entries, index).is_some()
    }

    /// The last index up to which this log equals `other`. All clusters with the same flags begin with equal entries, so one
    /// of the equal entries must be a request.
    pub fn shared(&self, other: &[EntryRef<'_>]) -> Option<u64> {
        let (first, last) = (other.first()?.index, other.last()?.index);
        let is_equal =
            |entry: &EntryRef<'_>| at(other, entry.index).is_some_and(|it| are_equal(it, entry));
        let mut both = self.up_to(last).iter().rev().take_while(|entry| entry.index >= first);
        let request = both.find(|it| is_normal(it) && !it.data.is_empty() && is_equal(it))?;
        let later = self.after(request.index).iter().take_while(|it| is_equal(it));
        Some(later.last().unwrap_or(request).index)
    }

    /// The first entry of `other` after `index` in whose place this log has another one.
    pub fn rival<'o>(&self, other: &[EntryRef<'o>], index: u64) -> Option<EntryRef<'o>> {
        let rival = |own: &EntryRef<'_>| at(other, own.index).filter(|it| !are_equal(it, own));
        // Each member writes the entries of term 1 itself, and releases encode them differently.
        self.after(index).iter().filter(|own| own.term > 1).find_map(rival).copied()
    }
}

/// The entries up to `index`, and those after it.
pub fn split<'e, 'a>(
    entries: &'e [EntryRef<'a>],
    index: u64,
) -> (&'e [EntryRef<'a>], &'e [EntryRef<'a>]) {
    entries.split_at(entries.partition_point(|entry| entry.index <= index))
}

pub fn at<'e, 'a>(entries: &'e [EntryRef<'a>], index: u64) -> Option<&'e EntryRef<'a>> {
    split(entries, index).0.last().filter(|entry| entry.index == index)
}

fn are_equal(one: &EntryRef<'_>, other: &EntryRef<'_>) -> bool {
    (one.term, one.data) == (other.term, other.data)
}

fn is_normal(entry: &EntryRef<'_>) -> bool {
    entry.r#type.unwrap_or_default() == EntryType::Normal as i32
}

/// The member that this entry removes, and whether a forced start wrote it. Any other removal has the id of its request.
pub fn removal(entry: &EntryRef<'_>) -> Option<(MemberId, bool)> {
    match (!is_normal(entry)).then(|| Decoded::new(entry.r#type.unwrap_or_default(), entry.data))? {
        Decoded::ConfChange(it) if it.r#type() == ConfChangeType::RemoveNode => {
            Some((MemberId(it.node_id()), it.id() == 0))
        }
        _ => None,
    }
}

pub fn is_forced(entry: &EntryRef<'_>) -> bool {
    removal(entry).is_some_and(|(_, is_forced)| is_forced)
}

pub fn request(entry: &EntryRef<'_>) -> Option<InternalRaftRequest> {
    match Decoded::new(entry.r#type.unwrap_or_default(), entry.data) {
        Decoded::Request(request) => Some(*request),
        _ => None,
    }
}
