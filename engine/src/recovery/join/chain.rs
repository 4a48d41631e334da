//! Joins the WALs of a family, backwards from the most up-to-date entry.
//!
//! An entry belongs to the joined WAL if a later one of its term does, if a WAL has it directly
//! before the next one, or if it was committed in its own term. A later leader may have replaced
//! any other, so its index stays missing.

use std::{collections::BTreeMap, ops::RangeInclusive};

use super::{copy::WalEntry, family::SameHistoryCopies};
use crate::formats::pb::wire::EntryRef;

/// One raft log, combined from the WALs of a family.
#[derive(Default)]
pub(super) struct JoinedWal<'a> {
    /// Ascending. Indexes may be missing.
    pub entries: Vec<EntryRef<'a>>,
    /// For each entry, the position in the family of the copy that gave it.
    source_copies: Vec<u8>,
}

impl<'a> JoinedWal<'a> {
    /// Walks backwards through all WALs at once. At each index it takes the best entry that can
    /// precede those taken so far.
    pub fn new(inputs: &SameHistoryCopies<'a>) -> Self {
        let terms = KnownTerms::collect(inputs);
        let mut cursors = Vec::new();
        for (source_copy, copy) in (0..).zip(inputs.copies_sharing_raft_log()) {
            cursors.push(BackwardCursor {
                source_copy,
                unread: &copy.wal_entries,
                last_read: None,
            });
        }

        let mut joined = Self::default();
        while let Some(index) = cursors.iter().filter_map(BackwardCursor::next_index).max() {
            let later_entry = joined.entries.last();
            let best = cursors
                .iter_mut()
                .filter_map(|cursor| cursor.take_entry_at(index))
                .filter(|candidate| candidate.can_be_prepended_to(later_entry, &terms))
                .reduce(|best, other| if other.is_better_than(&best) { other } else { best });

            if let Some(best) = best {
                joined.entries.push(best.wal_entry.entry);
                joined.source_copies.push(best.source_copy);
            }
        }

        joined.entries.reverse();
        joined.source_copies.reverse();
        joined
    }

    pub fn contiguous_parts(&self) -> impl Iterator<Item = &[EntryRef<'a>]> {
        self.entries.chunk_by(|entry, next| entry.index == next.index - 1)
    }

    fn count_up_to(&self, index: u64) -> usize {
        self.entries.partition_point(|entry| entry.index <= index)
    }

    pub fn entries_between(&self, after_index: u64, last_index: u64) -> &[EntryRef<'a>] {
        let positions = self.count_up_to(after_index)..self.count_up_to(last_index);
        self.entries.get(positions).unwrap_or_default()
    }

    /// Returns the position of the copy that gave each of the entries in `entries_between`.
    pub fn source_copies_between(&self, after_index: u64, last_index: u64) -> &[u8] {
        &self.source_copies[self.count_up_to(after_index)..self.count_up_to(last_index)]
    }

    /// Returns the ranges of indexes above `after_index` and up to `last_index` that have no entry.
    pub fn missing_indexes(
        &self,
        after_index: u64,
        last_index: u64,
    ) -> impl Iterator<Item = RangeInclusive<u64>> {
        let present = self.entries_between(after_index, last_index).iter().map(|entry| entry.index);
        let indexes_before_gaps = std::iter::once(after_index).chain(present.clone());
        let gap_ends = present.map(|index| index - 1).chain([last_index]);

        indexes_before_gaps
            .zip(gap_ends)
            .filter(|(before_gap, gap_end)| before_gap < gap_end)
            .map(|(before_gap, gap_end)| before_gap + 1..=gap_end)
    }

    /// The last index to which the entries after `index` lead without a gap.
    pub fn last_index_reachable_from(&self, index: u64) -> u64 {
        let first_gap = self.missing_indexes(index, u64::MAX).next();
        first_gap.map_or(u64::MAX, |gap| gap.start() - 1)
    }
}

/// The terms in a family, and how far each is known to have been committed.
struct KnownTerms {
    commit_index_by_term: BTreeMap<u64, u64>,
    newest_term: Option<u64>,
}

impl KnownTerms {
    fn collect(inputs: &SameHistoryCopies<'_>) -> Self {
        let mut commit_index_by_term = BTreeMap::new();
        let mut newest_term = None;

        for copy in inputs.copies_sharing_raft_log() {
            for (&term, &index) in &copy.commit_index_by_term {
                let highest_index = commit_index_by_term.entry(term).or_insert(index);
                *highest_index = index.max(*highest_index);
            }

            let wal_terms = copy.wal_entries.iter().map(|wal_entry| wal_entry.entry.term);
            let db_terms = copy.unfreed_commits().filter_map(|commit| commit.term);
            newest_term = newest_term.max(wal_terms.chain(db_terms).max());
        }
        Self { commit_index_by_term, newest_term }
    }

    fn was_committed_in_own_term(&self, entry: &EntryRef<'_>) -> bool {
        let commit_index = self.commit_index_by_term.get(&entry.term);
        commit_index.is_some_and(|commit_index| entry.index <= *commit_index)
    }

    /// Whether `entry` is from the newest known term, and lies beyond every commit index since that
    /// term began.
    fn is_uncommitted_in_newest_term(&self, entry: &EntryRef<'_>) -> bool {
        let mut since_its_term = self.commit_index_by_term.range(entry.term..);
        Some(entry.term) == self.newest_term
            && since_its_term.all(|(_, commit_index)| *commit_index < entry.index)
    }
}

/// Reads the WAL of one copy from its end.
struct BackwardCursor<'a> {
    source_copy: u8,
    unread: &'a [WalEntry<'a>],
    last_read: Option<&'a WalEntry<'a>>,
}

impl<'a> BackwardCursor<'a> {
    fn next_index(&self) -> Option<u64> {
        Some(self.unread.last()?.entry.index)
    }

    fn take_entry_at(&mut self, index: u64) -> Option<EntryCandidate<'a>> {
        let (wal_entry, earlier) = self.unread.split_last()?;
        if wal_entry.entry.index != index {
            return None;
        }

        self.unread = earlier;
        let next_in_same_wal = self.last_read.replace(wal_entry);
        Some(EntryCandidate { source_copy: self.source_copy, wal_entry, next_in_same_wal })
    }
}

/// The entry that one WAL offers for an index of the joined WAL.
struct EntryCandidate<'a> {
    source_copy: u8,
    wal_entry: &'a WalEntry<'a>,
    next_in_same_wal: Option<&'a WalEntry<'a>>,
}

impl EntryCandidate<'_> {
    /// Whether this entry belongs before `later_entry`, the earliest one joined so far, by the
    /// rules in the module's documentation. Without a `later_entry`, it would be the last entry of
    /// the log.
    fn can_be_prepended_to(&self, later_entry: Option<&EntryRef<'_>>, terms: &KnownTerms) -> bool {
        let entry = &self.wal_entry.entry;
        let cannot_have_been_overwritten = || terms.was_committed_in_own_term(entry);
        let Some(later_entry) = later_entry else {
            return terms.is_uncommitted_in_newest_term(entry) || cannot_have_been_overwritten();
        };

        let is_from_same_leader = later_entry.term == entry.term;
        self.directly_precedes_in_own_wal(later_entry)
            || is_from_same_leader
            || (later_entry.term > entry.term && cannot_have_been_overwritten())
    }

    fn directly_precedes_in_own_wal(&self, later_entry: &EntryRef<'_>) -> bool {
        let Some(next) = self.next_in_same_wal else { return false };

        let is_same_entry =
            next.entry.term == later_entry.term && next.entry.index == later_entry.index;
        let is_consecutive = next.entry.index - 1 == self.wal_entry.entry.index;
        is_same_entry && is_consecutive && !next.is_separated_by_damage_from(self.wal_entry)
    }

    /// Whether this entry has a higher term, and so has replaced `other`.
    fn is_better_than(&self, other: &Self) -> bool {
        self.wal_entry.entry.term > other.wal_entry.entry.term
    }
}
