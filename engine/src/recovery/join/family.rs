//! Groups the inputs that have one history into families.
//!
//! Ids do not show that: a restore with the old token keeps them, and repeats indexes and
//! revisions. Two inputs *share a raft log* if they number their entries alike. Any other input
//! only gives its records, as far as it shares the history.

use std::{cmp::Reverse, collections::BTreeSet};

use super::{
    copy::{FileChecksum, ReadableCopy},
    relation::{ComparableCopy, CopyRelation},
};

/// Some copies of a family, by their positions in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CopySet {
    bits: u64,
}

impl CopySet {
    pub const EMPTY: Self = Self { bits: 0 };
    const CAPACITY: usize = u64::BITS as usize;

    pub fn only(position: usize) -> Self {
        Self { bits: 1 << position }
    }

    pub fn contains(self, position: usize) -> bool {
        self.bits >> position & 1 == 1
    }

    pub fn first(self) -> Option<usize> {
        (self != Self::EMPTY).then_some(self.bits.trailing_zeros() as usize)
    }

    pub fn insert(&mut self, position: usize) {
        self.insert_all(Self::only(position));
    }

    pub fn insert_all(&mut self, other: Self) {
        self.bits |= other.bits;
    }

    fn is_single_copy(self) -> bool {
        self.bits.is_power_of_two()
    }
}

/// The position in a family of the copy whose leaves stay in place in the joined db.
pub(super) const BASE_DB_POSITION: usize = 0;

/// An intact copy is only outvoted if at least this many members agree on something else.
const MIN_OUTVOTING_MEMBERS: usize = 2;

/// What a copy has in common with its family.
#[derive(Clone, Copy)]
pub(super) enum SharedHistory {
    /// It numbers its entries like the family, so its WAL and bbolt commits can be used too.
    RaftLog,
    /// Only its records up to `last_revision` are known to belong to the family's history.
    RecordsOnly { last_revision: i64, has_diverged: bool },
}

/// A copy as a part of one family.
pub(super) struct RelatedCopy<'a> {
    /// Its position among the copies of all families.
    pub position_among_all: usize,
    pub copy: &'a ReadableCopy<'a>,
    pub shared: SharedHistory,
}

impl<'a> RelatedCopy<'a> {
    fn new(compared: &ComparableCopy<'a>, shared: SharedHistory) -> Self {
        Self { position_among_all: compared.position, copy: compared.copy, shared }
    }

    pub fn shares_raft_log(&self) -> bool {
        matches!(self.shared, SharedHistory::RaftLog)
    }

    pub fn has_diverged(&self) -> bool {
        matches!(self.shared, SharedHistory::RecordsOnly { has_diverged: true, .. })
    }

    /// Returns the revision up to which the records of this copy belong to the family's history.
    pub fn last_shared_revision(&self) -> i64 {
        /// Callers can add to it without an overflow.
        const UNLIMITED: i64 = i64::MAX - 2;

        match self.shared {
            SharedHistory::RaftLog => UNLIMITED,
            SharedHistory::RecordsOnly { last_revision, .. } => last_revision,
        }
    }
}

/// A family: the copies of one history.
pub(crate) struct SameHistoryCopies<'a> {
    /// Those that share the raft log come first, beginning at [`BASE_DB_POSITION`].
    pub(super) copies: Vec<RelatedCopy<'a>>,
}

/// A copy that is not in a family yet, with its relation to the copies that are.
struct FamilyCandidate<'c, 'a> {
    copy: &'c ComparableCopy<'a>,
    relation: CopyRelation,
}

impl<'a> SameHistoryCopies<'a> {
    /// Groups the copies into families. Each copy shares the raft log of one family, and may give
    /// its records to others. The order of the copies decides nothing.
    pub fn group_by_history(copies: &'a [ReadableCopy<'a>]) -> Vec<Self> {
        let mut newest_first = Vec::new();
        for (position, copy) in copies.iter().enumerate() {
            newest_first.push(ComparableCopy::new(position, copy));
        }
        newest_first
            .sort_by_key(|input| (Reverse(input.copy.last_raft_index()), input.copy.files.path));

        let mut families = Vec::new();
        let mut grouped_positions = BTreeSet::new();
        for copy in &newest_first {
            if grouped_positions.contains(&copy.position) {
                continue;
            }

            let mut family = Self::gather_family(copy, &newest_first);
            grouped_positions.extend(family.positions_sharing_raft_log());
            family.copies.truncate(CopySet::CAPACITY);
            families.push(family);
        }
        families
    }

    /// Builds the family of `first`: the copies that share its raft log, directly or through
    /// another copy, followed by those that may only share records.
    fn gather_family(first: &ComparableCopy<'a>, all_copies: &[ComparableCopy<'a>]) -> Self {
        let mut candidates = Vec::from_iter(
            all_copies
                .iter()
                .map(|copy| FamilyCandidate { copy, relation: CopyRelation::default() }),
        );

        let mut copies = Vec::new();
        let mut next_to_add = Some(first);
        while let Some(added) = next_to_add {
            copies.push(RelatedCopy::new(added, SharedHistory::RaftLog));
            candidates.retain(|candidate| candidate.copy.position != added.position);
            for candidate in &mut candidates {
                candidate.relation.add_comparison(added, candidate.copy);
            }

            let matching = candidates.iter().find(|candidate| candidate.relation.shares_raft_log());
            next_to_add = matching.map(|candidate| candidate.copy);
        }
        sort_best_base_first(&mut copies);

        for FamilyCandidate { copy, relation } in candidates {
            if relation.may_share_records() {
                let shared = SharedHistory::RecordsOnly {
                    last_revision: relation.last_shared_revision,
                    has_diverged: relation.has_diverged,
                };
                copies.push(RelatedCopy::new(copy, shared));
            }
        }
        Self { copies }
    }

    /// The positions, among the copies of all families, of those that share this raft log.
    pub fn positions_sharing_raft_log(&self) -> impl Iterator<Item = usize> {
        let sharing = self.copies.iter().filter(|related| related.shares_raft_log());
        sharing.map(|related| related.position_among_all)
    }

    /// Returns the copies that share the raft log. Enumerating them gives their positions in the
    /// family.
    pub(super) fn copies_sharing_raft_log(&self) -> impl Iterator<Item = &'a ReadableCopy<'a>> {
        self.copies.iter().filter(|related| related.shares_raft_log()).map(|related| related.copy)
    }

    fn copies_in(&self, set: CopySet) -> impl Iterator<Item = &'a ReadableCopy<'a>> + Clone {
        let positions = (0..self.copies.len()).filter(move |position| set.contains(*position));
        positions.map(|position| self.copies[position].copy)
    }

    /// Counts the members whose copies are in `set`. A backup or a second copy can inherit a
    /// member's flipped bit, so only members have a vote.
    pub(super) fn count_distinct_members(&self, set: CopySet) -> usize {
        let members = self.copies_in(set).filter_map(|copy| copy.wal_owner);

        let mut count = 0;
        for (position, member) in members.clone().enumerate() {
            let is_repeated = members.clone().take(position).any(|earlier| earlier == member);
            if !is_repeated {
                count += 1;
            }
        }
        count
    }

    /// Whether `supporters` has more members than `opponents`. It takes two members to outvote an
    /// intact copy, even one that belongs to no member.
    pub(super) fn outvotes(&self, supporters: CopySet, opponents: CopySet) -> bool {
        let votes = self.count_distinct_members(supporters);
        votes >= MIN_OUTVOTING_MEMBERS && votes > self.count_distinct_members(opponents)
    }

    /// Whether `set` is a single copy, and the checksum of its file fails.
    pub(super) fn is_single_corrupt_file(&self, set: CopySet) -> bool {
        set.is_single_copy()
            && self.copies_in(set).all(|copy| copy.files.checksum == FileChecksum::Fails)
    }
}

/// Puts the best base copy first. The file that is compacted furthest and has the most leaves needs
/// the fewest new pages.
fn sort_best_base_first(copies: &mut [RelatedCopy<'_>]) {
    copies.sort_by_key(|related| {
        let finished_compaction =
            related.copy.unfreed_commits().map(|commit| commit.compaction.finished_revision).max();
        let reusable_leaf_count = related.copy.db.newest_tree_leaves.len();
        Reverse((finished_compaction, reusable_leaf_count))
    });
}
