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
    /// Collects the readable entries of the WAL `log`, including those behind a damaged record. `is_only_voter` says whether its member is
    /// the only voter at its end, so that all its entries count as committed.
    ///
    /// As in raft, an entry with a repeated index replaces the earlier ones from that index on. If a start with `--force-new-cluster` did
    /// that, the replaced entries are kept in `overridden`, because clients may have seen them succeed.
    pub fn of(log: &Log<'a>, is_only_voter: bool) -> Self {
        let after_damage = log.behind.as_ref();
        let written = log.entries.iter().chain(after_damage.iter().flat_map(|it| &it.entries));
        let written = Vec::from_iter(written.map(|logged| logged.entry));
        let last_conf_change = written.iter().rposition(|entry| !is_normal(entry));
        let (mut entries, mut overridden) = (Vec::<EntryRef<'a>>::new(), Vec::new());
        for (position, entry) in written.into_iter().enumerate() {
            if entries.last().is_some_and(|last| last.index >= entry.index) {
                let replaced =
                    entries.split_off(entries.partition_point(|it| it.index < entry.index));
                // A forced start shows in the removals of members that it writes. A single voter has nobody to remove, but
                // neither has it another leader that could replace its entries. So any replacement since it became the only voter
                // is a forced start.
                let is_forced =
                    is_forced(&entry) || (is_only_voter && Some(position) > last_conf_change);
                if is_forced && replaced.first() != Some(&entry) {
                    overridden.push(replaced);
                }
            }
            entries.push(entry);
        }
        let last = entries.last().map_or(0, |last| last.index);
        let hard_state = after_damage.and_then(|it| it.hard_state).unwrap_or(log.hard_state);
        // Damage after the last readable entry may have destroyed a further one, which then counts as having existed.
        let may_hide_entry = match after_damage {
            Some(after_damage) => {
                let mut last_gaps = after_damage
                    .gaps
                    .iter()
                    .filter(|gap| gap.entries_before == after_damage.entries.len());
                after_damage.ends_damaged || last_gaps.any(|gap| gap.lost != Some(0))
            }
            None => !log.is_rejoined && log.last_damaged.is_none_or(|kind| kind == Kind::ENTRY),
        };
        let hidden_entries = u64::from(may_hide_entry && matches!(log.end, LogEnd::Damaged(..)));
        let owner = log.metadata.or(after_damage.and_then(|it| it.metadata));
        Self {
            entries,
            overridden,
            last_known_index: last.saturating_add(hidden_entries).max(hard_state.commit()),
            commit_index: hard_state.commit().max(if is_only_voter { last } else { 0 }),
            restore_index: log.restored(),
            voters: BTreeSet::new(),
            owner: owner.map(|owner| MemberId(owner.node_id())),
        }
    }

    /// Moves the entries that were still uncommitted where the damage in the WAL `log` begins from `entries` to `overridden`. The caller
    /// suspects a start with `--force-new-cluster` in the damaged range, and such a start discards uncommitted entries.
    pub fn drop_uncommitted_before_gap(&mut self, log: &Log<'_>) {
        let last = log.last_index().unwrap_or_default();
        let uncommitted =
            self.up_to(log.hard_state.commit().min(last)).len()..self.up_to(last).len();
        if !uncommitted.is_empty() {
            self.overridden.push(self.entries.drain(uncommitted).collect());
        }
    }

    /// Whether this looks like a WAL that etcd created when it found a db, with the consistent index `db_index`, but no WAL, and that no
    /// client has written to. It must be complete from entry 1 on, show no restore or forced start, and have lost no entry after
    /// `db_index`.
    ///
    /// Such a server serves nobody until its new log has passed `db_index`. It proposes revocations of expired leases meanwhile, but does
    /// not apply them, so they are no writes.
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

    /// The entries whose raft index is above `index`.
    pub fn after(&self, index: u64) -> &[EntryRef<'a>] {
        split(&self.entries, index).1
    }

    /// Whether this log has a readable entry with the raft `index`.
    pub fn has_entry(&self, index: u64) -> bool {
        at(&self.entries, index).is_some()
    }

    /// The last raft index up to which this log equals `other`, or `None` if they have no request in common.
    ///
    /// Request ids are unique, so one equal request proves a common history up to there, and the equal entries right after it count too.
    /// Other entries alone prove nothing, because all clusters with the same flags begin with equal ones.
    pub fn shared(&self, other: &[EntryRef<'_>]) -> Option<u64> {
        let (first, last) = (other.first()?.index, other.last()?.index);
        let is_equal =
            |entry: &EntryRef<'_>| at(other, entry.index).is_some_and(|it| are_equal(it, entry));
        let mut overlap = self.up_to(last).iter().rev().take_while(|entry| entry.index >= first);
        let request = overlap.find(|it| is_normal(it) && !it.data.is_empty() && is_equal(it))?;
        let later = self.after(request.index).iter().take_while(|it| is_equal(it));
        Some(later.last().unwrap_or(request).index)
    }

    /// The first entry of the log `other` after the raft `index` that conflicts with this log: it has the same index as an entry here, but
    /// another term or other data.
    pub fn rival<'o>(&self, other: &[EntryRef<'o>], index: u64) -> Option<EntryRef<'o>> {
        let conflict_with =
            |own: &EntryRef<'_>| at(other, own.index).filter(|it| !are_equal(it, own));
        // Each member writes the entries of term 1 itself, and releases encode them differently.
        self.after(index).iter().filter(|own| own.term > 1).find_map(conflict_with).copied()
    }
}

/// The entries up to `index`, and those after it.
pub fn split<'e, 'a>(
    entries: &'e [EntryRef<'a>],
    index: u64,
) -> (&'e [EntryRef<'a>], &'e [EntryRef<'a>]) {
    entries.split_at(entries.partition_point(|entry| entry.index <= index))
}

/// The entry with the raft `index` among the sorted `entries`.
pub fn at<'e, 'a>(entries: &'e [EntryRef<'a>], index: u64) -> Option<&'e EntryRef<'a>> {
    split(entries, index).0.last().filter(|entry| entry.index == index)
}

/// Whether two raft entries with the same index are copies of one entry. Equal terms are not enough, because the entries may come
/// from different clusters.
fn are_equal(one: &EntryRef<'_>, other: &EntryRef<'_>) -> bool {
    (one.term, one.data) == (other.term, other.data)
}

/// Whether `entry` has raft's type `EntryNormal`, which is the default, and so is no change of the membership.
fn is_normal(entry: &EntryRef<'_>) -> bool {
    entry.r#type.unwrap_or_default() == EntryType::Normal as i32
}

/// If `entry` removes a member, returns that member, and whether a start with `--force-new-cluster` wrote the entry. Such a start leaves
/// the id of the ConfChange at 0, while any other removal has the id of its request.
pub fn removal(entry: &EntryRef<'_>) -> Option<(MemberId, bool)> {
    if is_normal(entry) {
        return None;
    }
    match Decoded::new(entry.r#type.unwrap_or_default(), entry.data) {
        Decoded::ConfChange(change) if change.r#type() == ConfChangeType::RemoveNode => {
            Some((MemberId(change.node_id()), change.id() == 0))
        }
        _ => None,
    }
}

/// Whether `entry` is the removal of a member that a start with `--force-new-cluster` wrote.
pub fn is_forced(entry: &EntryRef<'_>) -> bool {
    removal(entry).is_some_and(|(_, is_forced)| is_forced)
}

/// The v3 request in `entry`, or `None` if it has something else or cannot be decoded.
pub fn request(entry: &EntryRef<'_>) -> Option<InternalRaftRequest> {
    match Decoded::new(entry.r#type.unwrap_or_default(), entry.data) {
        Decoded::Request(request) => Some(*request),
        _ => None,
    }
}
