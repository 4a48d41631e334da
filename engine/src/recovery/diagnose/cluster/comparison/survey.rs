//! Compares the logs of several members by raft's rules: who votes, which log is the most
//! up-to-date, and which members are behind.

use std::cmp::Reverse;

use super::{
    contents::Contents,
    facts::{Conf, Facts, LogFacts, Position},
    history::{Relation, relate, relate_inputs},
    kinship::group_by_cluster_and_history,
    pair::Pair,
    quorum::assess_quorum,
    unreliable_dirs::{
        distrust_leaders_that_lost_committed_entries, distrust_voters_that_lost_committed_entries,
        mark_unreliable_dirs,
    },
};
use crate::{
    base::ids::{ClusterId, MemberId},
    recovery::diagnose::Verdict,
    recovery::input_index::{InputIndex, PerInput},
};

/// Two paths with different histories, by index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Parting {
    /// Index of one path.
    pub one: usize,
    /// Index of the other path.
    pub other: usize,
    /// Lowest index at which their logs are known to differ, or `None` if only their revisions show
    /// the difference.
    pub at: Option<u64>,
}

/// The relation between all paths.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kinship {
    /// A single path, or members of one cluster with one history.
    One,
    /// Members of several clusters.
    Clusters(Vec<(ClusterId, Vec<usize>)>),
    /// Members of one cluster with different histories.
    Histories {
        /// The paths with each history. A log that ends before the histories part belongs to both.
        groups: Vec<Vec<usize>>,
        /// One path of each history, for every two histories.
        partings: Vec<Parting>,
    },
}

/// Why the dir of a voter does not count for the majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Discount {
    /// Its log is damaged, incomplete or unreadable.
    Log,
    /// Another dir of the same member is newer.
    Older(usize),
    /// Another dir of the same member is damaged and may be newer.
    Doubtful(usize),
    /// It lacks entries that were committed and that this member must have had: it is an older
    /// copy, or its log has lost its end.
    RolledBack,
    /// Its log lacks votes or terms that the member wrote: the dir is an older copy, or a server
    /// was started with an empty one.
    Forgetful,
}

/// The role of a member according to the most up-to-date log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// It votes.
    Voter,
    /// It does not vote.
    Learner,
    /// It is no longer a member.
    Former,
    /// Unknown.
    Unknown,
}

/// How one input's member and raft log stand in relation to the cluster and to the input chosen for
/// recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Standing {
    /// The role of the member.
    pub role: Role,
    /// Why its log does not count, or `None` if it does.
    pub discount: Option<Discount>,
    /// Index up to which its entries are equal to those of the chosen path.
    pub agrees_to: Option<u64>,
    /// First and last index of its entries after `agrees_to` that the leader of a later term did
    /// not have.
    pub diverged: Option<(u64, u64)>,
    /// The entries in `diverged`, if they cannot have been acknowledged to a client. This is
    /// certain if every majority includes a voter whose complete log is available.
    pub overruled: Option<(u64, u64)>,
    /// How many entries of the chosen path it lacks.
    pub behind: Option<u64>,
}

impl Standing {
    /// Whether this data dir counts towards a raft majority: its member is a voter, and there is no
    /// reason (`discount`) to distrust its WAL, such as damage or being an outdated copy.
    pub fn counts(&self) -> bool {
        self.role == Role::Voter && self.is_wal_trusted()
    }

    pub(super) fn is_wal_trusted(&self) -> bool {
        let reason_to_distrust = self.discount;
        reason_to_distrust.is_none()
    }

    pub(crate) fn distrust_wal(&mut self, reason: Discount) {
        self.discount = Some(reason);
    }

    pub(crate) fn has_newer_dir_of_same_member(&self) -> bool {
        matches!(self.discount, Some(Discount::Older(_)))
    }

    pub(crate) fn has_lost_raft_state(&self) -> bool {
        matches!(self.discount, Some(Discount::RolledBack | Discount::Forgetful))
    }

    pub(crate) fn last_index_shared_with_recovery_source(&self) -> Option<u64> {
        self.agrees_to
    }
}

/// A state that should be compared with others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Comparable {
    /// Index of its path.
    pub place: usize,
    /// Index of the last entry to apply, or `None` for all.
    pub to: Option<u64>,
}

/// The crate's own form of [`Comparable`].
pub(super) struct DirWithReplayLimit {
    pub input: InputIndex,
    /// `None` if the dir is compared with all of its entries applied.
    pub rewind_to_raft_index: Option<u64>,
}

/// Entries that one path has and another one lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Alone {
    /// Index of the path that has them.
    pub place: usize,
    /// Index of the path that lacks them.
    pub lacking: usize,
    /// Index of the first entry.
    pub from: u64,
    /// Index of the last entry.
    pub to: u64,
}

/// The voters, and which of them are available.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Quorum {
    /// The membership after all entries of the most up-to-date log.
    pub conf: Conf,
    /// Index of the last membership change and the membership before it, if the change is not known
    /// to be committed.
    pub pending: Option<(u64, Conf)>,
    /// Index of the last membership change and the membership before it, if servers start with that
    /// membership and cannot elect a leader.
    pub outvoted: Option<(u64, Conf)>,
    /// Voters with a dir among the paths.
    pub here: Vec<MemberId>,
    /// Voters whose dir is complete and can be started.
    pub intact: Vec<MemberId>,
    /// Whether the intact voters can elect a leader.
    pub majority: bool,
    /// Whether the most up-to-date log contains every acknowledged entry. This is the case if every
    /// majority includes a voter whose complete log is available.
    pub complete: bool,
    /// The last index at which all logs agree.
    pub agreed: Option<u64>,
    /// The last index in the logs of a majority.
    pub held: Option<u64>,
    /// Index up to which any member knows that entries are committed.
    pub committed: u64,
}

/// The committed entries that a path proves: all of its entries up to an index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Floor {
    /// Index of the path.
    pub place: usize,
    /// Index of the last committed entry.
    pub index: u64,
}

impl Floor {
    /// Finds the highest raft index that any input proves to be committed, and the first input that
    /// proves it. A recovery should reach at least this index, which is 0 without any log. A db
    /// proves all entries in it, because only committed entries are applied, even if its WAL has
    /// lost them since.
    fn highest_proven_commit(facts: &[Facts]) -> Self {
        let proven_commits = facts.with_input_indexes().filter_map(|(input, input_facts)| {
            let commit_index = input_facts.proven_commit_index()?;
            Some(Self { place: input.as_usize(), index: commit_index })
        });

        proven_commits.rev().max_by_key(|commit| commit.index).unwrap_or_default()
    }

    /// Whether the log of `input`, read up to `last_index`, has every entry known to be committed.
    pub(super) fn are_committed_entries_in_log(
        self,
        facts: &[Facts],
        input: InputIndex,
        last_index: u64,
    ) -> bool {
        let commit_index = self.index;
        let input_proving_commit = InputIndex::new(self.place);
        if last_index < commit_index {
            return false;
        }

        input == input_proving_commit
            || relate_inputs(facts, input_proving_commit, input)
                .is_some_and(|relation| relation.is_one_history_agreeing_up_to(commit_index))
    }
}

/// Higher is better. Proven committed entries take precedence over raft's comparison, which assumes
/// that no log has lost anything.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LogRank {
    has_all_committed: bool,
    last_entry: Position,
}

/// How good an input is to recover from. Higher is better, and earlier fields matter more.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RecoveryRank {
    has_all_committed: bool,
    /// If intact WALs contain every acknowledged entry, a damaged WAL cannot be better.
    is_intact_when_intact_wals_suffice: bool,
    last_recoverable_entry: Position,
    is_current_copy: bool,
    is_wal_intact: bool,
    replays_normally: bool,
    verdict: Reverse<Option<Verdict>>,
}

/// The comparison of all logs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survey {
    /// The entries that are proven to be committed.
    pub floor: Floor,
    /// The relation between the paths.
    pub kinship: Kinship,
    /// The voters, or `None` if no log contains them.
    pub quorum: Option<Quorum>,
    /// The path with the most up-to-date log that can be saved, or `None` if no choice would be
    /// right.
    pub chosen: Option<usize>,
    /// If the db of the chosen path is lost, the path whose db replaces it.
    pub pair: Option<Pair>,
    /// The path with the most up-to-date log. Its db may be lost.
    pub newest_log: Option<usize>,
    /// The result for each path.
    pub standings: Vec<Standing>,
    /// Whether members have different contents, and no majority shows which are right.
    pub undecided: bool,
}

impl Survey {
    /// Compares the raft logs of the inputs. If they belong to one cluster and history, also
    /// determines the quorum and chooses the input to recover from. Their keys and values are not
    /// compared.
    pub fn new(facts: &[Facts]) -> Self {
        let no_known_data_differences = Contents::default();
        Self::from_logs_and_data(facts, &no_known_data_differences)
    }

    /// Repeats the comparison of the raft logs with `dirs_by_data`, the differences in the inputs'
    /// keys and values. These can reveal separate histories where the logs do not overlap. Returns
    /// the new survey if it groups the inputs differently, or else `self`.
    pub fn corrected(self, facts: &[Facts], dirs_by_data: &Contents) -> Self {
        self.split_histories_if_data_differs_without_shared_entries(facts, dirs_by_data)
    }

    pub(crate) fn split_histories_if_data_differs_without_shared_entries(
        self,
        facts: &[Facts],
        dirs_by_data: &Contents,
    ) -> Self {
        let recomputed = Self::from_logs_and_data(facts, dirs_by_data);
        // `self` may hold a choice of the recovery source that the caller has made since.
        let can_keep_chosen_recovery_source = recomputed.history_groups() == self.history_groups();
        if can_keep_chosen_recovery_source { self } else { recomputed }
    }

    /// Groups the inputs by cluster and history, using their raft logs and `dirs_by_data`, the
    /// known differences in their keys and values. Only if all share one history does it go on to
    /// determine the quorum and choose the input to recover from.
    fn from_logs_and_data(facts: &[Facts], dirs_by_data: &Contents) -> Self {
        let history_groups = group_by_cluster_and_history(facts, dirs_by_data);
        let mut log_comparison = Self::with_history_groups_only(history_groups, facts.len());

        if log_comparison.has_single_history() {
            log_comparison.assess_quorum_and_choose_recovery_source(facts);
        }

        log_comparison
    }

    /// For one history, the caller fills in the other fields. For several, they stay empty, because
    /// they have no meaning across histories.
    pub(crate) fn with_history_groups_only(history_groups: Kinship, input_count: usize) -> Self {
        let no_proven_commit = Floor::default();
        let has_unresolved_data_conflict = false;

        Self {
            floor: no_proven_commit,
            kinship: history_groups,
            quorum: None,
            chosen: None,
            pair: None,
            newest_log: None,
            standings: vec![Standing::before_log_comparison(); input_count],
            undecided: has_unresolved_data_conflict,
        }
    }

    pub(crate) fn history_groups(&self) -> &Kinship {
        &self.kinship
    }

    pub(crate) fn has_single_history(&self) -> bool {
        self.kinship == Kinship::One
    }

    pub(crate) fn recovery_source(&self) -> Option<InputIndex> {
        self.chosen.map(InputIndex::new)
    }

    pub(super) fn rank_log_by_recency(
        &self,
        facts: &[Facts],
        input: InputIndex,
        last_entry: Position,
    ) -> LogRank {
        let has_all_committed = self.highest_proven_commit().are_committed_entries_in_log(
            facts,
            input,
            last_entry.index,
        );
        LogRank { has_all_committed, last_entry }
    }

    fn highest_proven_commit(&self) -> Floor {
        self.floor
    }

    pub(super) fn log_status_per_input(&self) -> &[Standing] {
        &self.standings
    }

    fn do_intact_wals_overlap_every_majority(&self) -> bool {
        self.quorum.as_ref().is_some_and(|quorum| quorum.complete)
    }

    /// Completes the comparison for inputs that share one raft history.
    fn assess_quorum_and_choose_recovery_source(&mut self, facts: &[Facts]) {
        mark_unreliable_dirs(facts, &mut self.standings);
        self.floor = Floor::highest_proven_commit(facts);
        self.newest_log = self.find_input_with_newest_log(facts).map(InputIndex::as_usize);

        if let Some(newest_input) = self.newest_log.and_then(|input| facts.get(input))
            && let Some(newest_log) = &newest_input.log
        {
            self.assign_roles(facts, &newest_log.conf);
            distrust_leaders_that_lost_committed_entries(
                facts,
                &mut self.standings,
                &newest_log.conf,
            );
            distrust_voters_that_lost_committed_entries(
                facts,
                &mut self.standings,
                self.floor,
                newest_log,
            );
            self.quorum = Some(assess_quorum(facts, &self.standings, newest_input, newest_log));
        }

        let every_input = |_: InputIndex| true;
        self.choose_recovery_source_among(facts, every_input);
    }

    fn find_input_with_newest_log(&self, facts: &[Facts]) -> Option<InputIndex> {
        // The members in a db without a WAL only count if there is also a WAL. Otherwise it could
        // be a snapshot from anywhere.
        let has_any_wal = facts.iter().any(|input| input.wal_facts().is_some());
        if !has_any_wal {
            return None;
        }

        first_input_with_highest_rank(facts, |input| {
            let last_entry = facts.for_input(input)?.log.as_ref()?.last_entry_in_wal_or_db();
            Some(self.rank_log_by_recency(facts, input, last_entry))
        })
    }

    /// Sets `chosen` to the best input to recover from among those whose index is `allowed`, or to
    /// `None` if none is usable, and records how each log relates to it.
    ///
    /// Having every committed entry matters most, then the term and index of the last applied
    /// entry. Among equals, the more reliable and less damaged dir wins, and then the first.
    pub fn choose(&mut self, facts: &[Facts], allowed: impl Fn(usize) -> bool) {
        self.choose_recovery_source_among(facts, |input| allowed(input.as_usize()));
    }

    pub(crate) fn choose_recovery_source_among(
        &mut self,
        facts: &[Facts],
        is_allowed: impl Fn(InputIndex) -> bool,
    ) {
        let best_input = first_input_with_highest_rank(facts, |input| {
            if is_allowed(input) { self.rank_for_recovery(facts, input) } else { None }
        });
        self.chosen = best_input.map(InputIndex::as_usize);

        if let Some(best_input) = best_input
            && let Some(last_recoverable_entry) =
                facts.for_input(best_input).and_then(Facts::last_recoverable_entry)
        {
            self.compare_logs_with_recovery_source(facts, best_input, last_recoverable_entry);
        }
    }

    fn rank_for_recovery(&self, facts: &[Facts], input: InputIndex) -> Option<RecoveryRank> {
        let dir = facts.for_input(input)?;
        let last_recoverable_entry = dir.last_recoverable_entry()?;
        let is_outdated_copy =
            self.log_status_per_input().for_input(input).is_some_and(|log_status| {
                log_status.has_lost_raft_state() || log_status.has_newer_dir_of_same_member()
            });

        let verdict_counting_healthy_as_recoverable = dir.verdict().max(Some(Verdict::Recoverable));

        Some(RecoveryRank {
            has_all_committed: self.highest_proven_commit().are_committed_entries_in_log(
                facts,
                input,
                last_recoverable_entry.index,
            ),
            is_intact_when_intact_wals_suffice: self.do_intact_wals_overlap_every_majority()
                && dir.is_wal_intact(),
            last_recoverable_entry,
            is_current_copy: !is_outdated_copy,
            is_wal_intact: dir.is_wal_intact(),
            replays_normally: dir.is_recovered_from_own_db_and_wal() && !dir.db_contradicts_wal(),
            verdict: Reverse(verdict_counting_healthy_as_recoverable),
        })
    }

    /// Chooses to recover by replaying the WAL of input `pair.log`, whose own db is lost, on the db
    /// of input `pair.db`, and records how each log relates to that WAL. Does nothing if that input
    /// has no log.
    pub fn use_pair(&mut self, facts: &[Facts], pair: Pair) {
        let wal_input = pair.wal_input();
        let Some(last_entry) = last_log_entry(facts, wal_input) else { return };

        self.chosen = Some(wal_input.as_usize());
        self.pair = Some(pair);
        self.compare_logs_with_recovery_source(facts, wal_input, last_entry);
    }

    /// Chooses to recover from the snapshot file at `input_index`, in place of any data dir or pair
    /// of WAL and db chosen before. It is meant for a file that has the same history but contains
    /// more.
    pub fn use_file(&mut self, input_index: usize) {
        self.chosen = Some(input_index);
        self.pair = None;
    }

    /// Records for each input up to which index its log agrees with the chosen one, which of its
    /// entries conflict, and how many entries it lacks. Inputs without a log or with another
    /// history are skipped.
    fn compare_logs_with_recovery_source(
        &mut self,
        facts: &[Facts],
        recovery_source: InputIndex,
        last_source_entry: Position,
    ) {
        let Some(source_facts) = facts.for_input(recovery_source) else { return };
        let has_all_acknowledged = self.do_intact_wals_overlap_every_majority();

        for ((input, input_facts), log_status) in
            facts.with_input_indexes().zip(&mut self.standings)
        {
            let Some(Relation::Same { to: last_agreed_index, differ_from }) =
                relate(source_facts, input_facts)
            else {
                continue;
            };
            let Some(last_entry) = last_log_entry(facts, input) else { continue };

            let is_older_than_source = last_entry < last_source_entry;
            let conflicting_entries = match differ_from {
                Some(first_conflict)
                    if is_older_than_source && first_conflict <= last_entry.index =>
                {
                    Some((first_conflict, last_entry.index))
                }
                _ => None,
            };
            let missing_entry_count = if input == recovery_source {
                0
            } else {
                last_source_entry.index.saturating_sub(last_agreed_index)
            };

            log_status.agrees_to = Some(last_agreed_index);
            log_status.diverged = conflicting_entries;
            // With five members, the three missing ones may have committed these entries later.
            let never_acknowledged_entries =
                if has_all_acknowledged { conflicting_entries } else { None };
            log_status.overruled = never_acknowledged_entries;
            log_status.behind = Some(missing_entry_count);
        }
    }

    /// Lists the data dirs whose keys and values should agree. Empty if no input was chosen for
    /// recovery.
    ///
    /// If a dir has applied entries beyond its agreement with the chosen log, `to` is the raft
    /// index at which to stop, because members need not agree on those. Backup files, unusable dirs
    /// and older copies of a member's dir are left out.
    pub fn comparable(&self, facts: &[Facts]) -> Vec<Comparable> {
        self.dirs_expected_to_hold_equal_data(facts)
            .into_iter()
            .map(|dir| Comparable { place: dir.input.as_usize(), to: dir.rewind_to_raft_index })
            .collect()
    }

    pub(super) fn dirs_expected_to_hold_equal_data(
        &self,
        facts: &[Facts],
    ) -> Vec<DirWithReplayLimit> {
        if self.recovery_source().is_none() {
            return Vec::new();
        }

        let mut comparable_dirs = Vec::new();
        for ((input, dir), log_status) in
            facts.with_input_indexes().zip(self.log_status_per_input())
        {
            if log_status.has_newer_dir_of_same_member() || dir.is_backup_file() {
                continue;
            }
            let Some(applied_index) = dir.recoverable_state().and_then(|state| state.applied)
            else {
                continue;
            };
            let Some(last_entry) = last_log_entry(facts, input) else { continue };

            // If the logs do not overlap, it is unknown whether the end of the shorter one was
            // overruled.
            let last_applied_wal_index = applied_index.min(last_entry.index);
            let shared_index_if_known = log_status.last_index_shared_with_recovery_source();
            let rewind_to_raft_index =
                shared_index_if_known.filter(|&shared_index| shared_index < last_applied_wal_index);
            comparable_dirs.push(DirWithReplayLimit { input, rewind_to_raft_index });
        }

        comparable_dirs
    }

    /// Withdraws the choice of an input to recover from, because the members hold different data
    /// and nothing shows which is right.
    pub fn undecide(&mut self) {
        self.chosen = None;
        self.undecided = true;
    }

    /// Revises the choice of the input to recover from, if members of one raft history hold
    /// different data. It chooses again among the inputs that `dirs_by_data` takes to be correct,
    /// or chooses none if it cannot tell.
    pub fn apply_contents(&mut self, facts: &[Facts], dirs_by_data: &Contents) {
        self.restrict_recovery_source_to_correct_data(facts, dirs_by_data)
    }

    pub(crate) fn restrict_recovery_source_to_correct_data(
        &mut self,
        facts: &[Facts],
        dirs_by_data: &Contents,
    ) {
        if !dirs_by_data.do_inputs_hold_different_data() || !self.has_single_history() {
            return;
        }

        match dirs_by_data.inputs_with_correct_data() {
            Some(correct_inputs) => self.choose_recovery_source_among(facts, |input| {
                correct_inputs.contains(&input.as_usize())
            }),
            None => self.undecide(),
        }
    }

    /// Whether no input can safely be chosen for recovery: they come from different clusters or
    /// raft histories, or they hold different data and nothing shows which is right.
    pub fn is_contradictory(&self) -> bool {
        let is_correct_data_unknown = self.undecided;
        !self.has_single_history() || is_correct_data_unknown
    }

    /// Whether recovery may fall back on a snapshot file (a backup): no data dir was chosen, and
    /// the reason is not that the inputs contradict each other.
    pub fn may_use_file(&self) -> bool {
        self.chosen.is_none() && !self.is_contradictory()
    }

    /// Records the raft role of each input's member according to `conf`, the newest membership. The
    /// member of a data dir that it does not list has been removed, unless `conf` has no voters,
    /// which means that the membership is unknown.
    fn assign_roles(&mut self, facts: &[Facts], conf: &Conf) {
        let is_membership_known = !conf.voters.is_empty();
        for (input, log_status) in facts.iter().zip(&mut self.standings) {
            log_status.role = match input.member {
                Some(id) if conf.has_voter(id) => Role::Voter,
                Some(id) if conf.has_learner(id) => Role::Learner,
                Some(_unlisted_id) if input.is_data_dir() && is_membership_known => Role::Former,
                _ => Role::Unknown,
            };
        }
    }

    pub(crate) fn db_and_wal_to_combine(&self) -> Option<Pair> {
        self.pair
    }

    /// Also records how each log relates to that of `input_with_last_entry`, if it has one.
    pub(crate) fn set_recovery_source(
        &mut self,
        facts: &[Facts],
        input_with_last_entry: InputIndex,
        db_with_other_wal: Option<Pair>,
    ) {
        let last_recovered_entry = match db_with_other_wal {
            Some(db_and_wal) => last_log_entry(facts, db_and_wal.wal_input()),
            None => facts.for_input(input_with_last_entry).and_then(Facts::last_recoverable_entry),
        };
        if let Some(last_recovered_entry) = last_recovered_entry {
            self.compare_logs_with_recovery_source(
                facts,
                input_with_last_entry,
                last_recovered_entry,
            );
        }

        let has_unresolved_data_conflict = false;
        self.chosen = Some(input_with_last_entry.as_usize());
        self.pair = db_with_other_wal;
        self.undecided = has_unresolved_data_conflict;
    }

    pub(crate) fn clear_recovery_source(&mut self) {
        self.chosen = None;
        self.pair = None;
    }
}

impl Standing {
    /// The initial result for an input whose raft log has not been compared yet: its role is
    /// unknown, and it does not count towards a majority, as if its log were unreadable.
    fn before_log_comparison() -> Self {
        let distrusted_until_checked = Some(Discount::Log);
        Self {
            role: Role::Unknown,
            discount: distrusted_until_checked,
            agrees_to: None,
            diverged: None,
            overruled: None,
            behind: None,
        }
    }
}

/// An input without a rank is never returned.
fn first_input_with_highest_rank<R: Ord>(
    facts: &[Facts],
    rank_of: impl Fn(InputIndex) -> Option<R>,
) -> Option<InputIndex> {
    let mut best_input = None;
    let mut best_rank = None;
    for (input, _) in facts.with_input_indexes() {
        let rank = rank_of(input);
        if rank > best_rank {
            best_input = Some(input);
            best_rank = rank;
        }
    }

    best_input
}

pub(super) fn last_log_entry(facts: &[Facts], input: InputIndex) -> Option<Position> {
    facts.for_input(input)?.log.as_ref().map(LogFacts::last)
}
