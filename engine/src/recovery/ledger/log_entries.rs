//! Collects the readable entries of a WAL, and finds where two logs agree or conflict.

use std::collections::BTreeSet;

use crate::{
    base::ids::MemberId,
    formats::{
        pb::wire::EntryRef,
        wal::{Kind, Log, LogEnd},
    },
    keyspace::schema::record_id::is_write,
};

/// Raft indexes begin at 1, so every entry comes after this one.
pub(super) const BEFORE_FIRST_INDEX: u64 = 0;

/// The entries of a WAL, or of one run of a continuous archive.
#[derive(Default)]
pub struct WalEntries<'a> {
    /// The entries in ascending order, with each index at most once.
    pub entries: Vec<EntryRef<'a>>,
    /// For each forced start, the entries that it discarded. No election overruled them, so a
    /// client may have seen them succeed.
    pub discarded_runs: Vec<Vec<EntryRef<'a>>>,
    /// The index of the last entry that the files show to have existed, even if it is unreadable.
    pub last_known_index: u64,
    /// The index of the last entry that the files show to be committed.
    pub commit_index: u64,
    /// The index of the last entry that a restore wrote, if one began the log.
    pub restore_index: Option<u64>,
    /// The member that wrote the WAL.
    pub owner: Option<MemberId>,
    /// The voters in its last raft snapshot, if it has one.
    pub voters: BTreeSet<MemberId>,
}

impl<'a> WalEntries<'a> {
    /// Collects the readable entries of `raw_wal`, including those behind a damaged record.
    /// `is_only_voter` says whether its member is the only voter at its end, so that all its
    /// entries count as committed.
    ///
    /// As in raft, an entry with a repeated index replaces the earlier ones from that index on. If
    /// a start with `--force-new-cluster` did that, the replaced entries are kept in
    /// `discarded_runs`, because clients may have seen them succeed.
    pub fn from_wal(raw_wal: &Log<'a>, is_only_voter: bool) -> Self {
        let after_damage = raw_wal.behind.as_ref();
        let entries_after_damage = after_damage.iter().flat_map(|section| &section.entries);
        let in_written_order =
            raw_wal.entries.iter().chain(entries_after_damage).map(|logged| logged.entry).collect();
        let mut wal = Self::resolve_replaced_entries(in_written_order, is_only_voter);

        let last_index = wal.entries.last().map_or(0, |entry| entry.index);
        let lost_entry_count = u64::from(may_have_lost_last_entry(raw_wal));
        let hard_state =
            after_damage.and_then(|section| section.hard_state).unwrap_or(raw_wal.hard_state);
        wal.last_known_index = last_index.saturating_add(lost_entry_count).max(hard_state.commit());
        wal.commit_index =
            if is_only_voter { hard_state.commit().max(last_index) } else { hard_state.commit() };

        let metadata = raw_wal.metadata.or(after_damage.and_then(|section| section.metadata));
        wal.owner = metadata.map(|metadata| MemberId(metadata.node_id()));
        wal.restore_index = raw_wal.restored();
        wal
    }

    /// Builds the final log from entries in the order in which they were written. An entry with a
    /// repeated index truncates the log there, and what a forced start cuts off is kept aside.
    fn resolve_replaced_entries(in_written_order: Vec<EntryRef<'a>>, is_only_voter: bool) -> Self {
        let last_conf_change_position =
            in_written_order.iter().rposition(|entry| !entry.is_normal());
        let mut wal = Self::default();

        for (position, entry) in in_written_order.into_iter().enumerate() {
            let replaces_earlier_entries =
                wal.entries.last().is_some_and(|previous| previous.index >= entry.index);
            if replaces_earlier_entries {
                let kept_count = wal.entries.partition_point(|earlier| earlier.index < entry.index);
                let replaced_entries = wal.entries.split_off(kept_count);

                // A forced start shows in the removals of members that it writes. A single voter
                // has nobody to remove, but neither has it another leader that could replace its
                // entries. So any replacement since it became the only voter is a forced start.
                let is_after_last_conf_change = Some(position) > last_conf_change_position;
                let rules_out_other_leader = is_only_voter && is_after_last_conf_change;
                let is_force_new_cluster = entry.is_forced_removal() || rules_out_other_leader;
                let is_same_entry_written_again = replaced_entries.first() == Some(&entry);
                if is_force_new_cluster && !is_same_entry_written_again {
                    wal.discarded_runs.push(replaced_entries);
                }
            }
            wal.entries.push(entry);
        }
        wal
    }

    /// Moves the entries that were still uncommitted where the damage in `raw_wal` begins from
    /// `entries` to `discarded_runs`. The caller suspects a start with
    /// `--force-new-cluster` in the damaged range, and such a start discards uncommitted entries.
    pub fn discard_uncommitted_entries(&mut self, raw_wal: &Log<'_>) {
        let last_index_before_damage = raw_wal.last_index().unwrap_or_default();
        let commit_index = raw_wal.hard_state.commit().min(last_index_before_damage);

        let uncommitted_positions =
            self.up_to(commit_index).len()..self.up_to(last_index_before_damage).len();
        if !uncommitted_positions.is_empty() {
            self.discarded_runs.push(self.entries.drain(uncommitted_positions).collect());
        }
    }

    /// Whether this looks like a WAL that etcd created when it found a db, with the consistent
    /// index `consistent_index`, but no WAL, and that no client has written to. It must be
    /// complete from entry 1 on, show no restore or forced start, and have lost no entry after
    /// `consistent_index`.
    ///
    /// Such a server serves nobody until its new log has passed `consistent_index`. It
    /// proposes revocations of expired leases meanwhile, but does not apply them, so they are no
    /// writes.
    pub fn is_recreated_and_unused(&self, consistent_index: u64) -> bool {
        let last_index = self.entries.last().map_or(0, |entry| entry.index);
        let is_complete = self.has_entry(1)
            && self.entries.len() as u64 == last_index
            && self.last_known_index <= last_index.max(consistent_index);
        let shows_new_cluster = self.restore_index.is_some() || !self.discarded_runs.is_empty();

        let is_client_write = |entry: &EntryRef<'_>| {
            let Some(request) = entry.request() else { return false };
            let is_catching_up = entry.index <= consistent_index;
            let is_unapplied_lease_revoke = request.lease_revoke.is_some() && is_catching_up;
            is_write(&request) && !is_unapplied_lease_revoke
        };
        is_complete && !shows_new_cluster && !self.entries.iter().any(is_client_write)
    }

    pub fn up_to(&self, index: u64) -> &[EntryRef<'a>] {
        entries_up_to(&self.entries, index)
    }

    pub fn after(&self, index: u64) -> &[EntryRef<'a>] {
        entries_after(&self.entries, index)
    }

    pub fn has_entry(&self, index: u64) -> bool {
        entry_at(&self.entries, index).is_some()
    }

    /// The last raft index up to which this log equals `other_entries`, or `None` if they have no
    /// request in common.
    ///
    /// Request ids are unique, so one equal request proves a common history up to there, and the
    /// equal entries right after it count too. Other entries alone prove nothing, because all
    /// clusters with the same flags begin with equal ones.
    pub fn last_shared_index(&self, other_entries: &[EntryRef<'_>]) -> Option<u64> {
        let first_index = other_entries.first()?.index;
        let last_index = other_entries.last()?.index;
        let is_in_both = |entry: &EntryRef<'_>| {
            entry_at(other_entries, entry.index).is_some_and(|other| are_equal(other, entry))
        };
        let is_request = |entry: &EntryRef<'_>| entry.is_normal() && !entry.data.is_empty();

        let mut overlap_newest_first =
            self.up_to(last_index).iter().rev().take_while(|entry| entry.index >= first_index);
        let last_shared_request =
            overlap_newest_first.find(|entry| is_request(entry) && is_in_both(entry))?;

        let later_shared_entries =
            self.after(last_shared_request.index).iter().take_while(|entry| is_in_both(entry));
        Some(later_shared_entries.last().unwrap_or(last_shared_request).index)
    }

    /// The first entry of `other_entries` after the raft `index` that conflicts with this log: it
    /// has the same index as an entry here, but another term or other data.
    pub fn first_conflict_with<'o>(
        &self,
        other_entries: &[EntryRef<'o>],
        index: u64,
    ) -> Option<EntryRef<'o>> {
        for entry in self.after(index) {
            // Each member writes the entries of term 1 itself, and releases encode them
            // differently.
            let is_bootstrap_entry = entry.term <= 1;
            if !is_bootstrap_entry
                && let Some(other) = entry_at(other_entries, entry.index)
                && !are_equal(other, entry)
            {
                return Some(*other);
            }
        }
        None
    }
}

/// The entries up to `index`, and those after it.
pub fn split_after_index<'e, 'a>(
    entries: &'e [EntryRef<'a>],
    index: u64,
) -> (&'e [EntryRef<'a>], &'e [EntryRef<'a>]) {
    entries.split_at(entries.partition_point(|entry| entry.index <= index))
}

pub fn entries_up_to<'e, 'a>(entries: &'e [EntryRef<'a>], index: u64) -> &'e [EntryRef<'a>] {
    let (up_to_index, _) = split_after_index(entries, index);
    up_to_index
}

pub fn entries_after<'e, 'a>(entries: &'e [EntryRef<'a>], index: u64) -> &'e [EntryRef<'a>] {
    let (_, after_index) = split_after_index(entries, index);
    after_index
}

pub fn entry_at<'e, 'a>(entries: &'e [EntryRef<'a>], index: u64) -> Option<&'e EntryRef<'a>> {
    entries_up_to(entries, index).last().filter(|entry| entry.index == index)
}

pub fn are_consecutive(entry: &EntryRef<'_>, next: &EntryRef<'_>) -> bool {
    entry.index == next.index - 1
}

/// Whether damage after the last readable entry may have destroyed a further one. That entry then
/// counts as having existed.
fn may_have_lost_last_entry(raw_wal: &Log<'_>) -> bool {
    if !matches!(raw_wal.end, LogEnd::Damaged(..)) {
        return false;
    }

    let Some(after_damage) = raw_wal.behind.as_ref() else {
        let damaged_record_may_be_entry =
            raw_wal.last_damaged.is_none_or(|kind| kind == Kind::ENTRY);
        let is_damage_at_end_of_wal = !raw_wal.is_rejoined;
        return is_damage_at_end_of_wal && damaged_record_may_be_entry;
    };

    let mut gaps_after_last_entry =
        after_damage.gaps.iter().filter(|gap| gap.entries_before == after_damage.entries.len());
    after_damage.ends_damaged || gaps_after_last_entry.any(|gap| gap.lost != Some(0))
}

/// Whether two raft entries with the same index are copies of one entry. Equal terms are not
/// enough, because the entries may come from different clusters.
fn are_equal(entry: &EntryRef<'_>, other: &EntryRef<'_>) -> bool {
    entry.term == other.term && entry.data == other.data
}
