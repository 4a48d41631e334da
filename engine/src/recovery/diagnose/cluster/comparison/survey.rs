//! Compares the logs of several members by raft's rules: who votes, which log is the most
//! up-to-date, and which logs cannot be trusted.

use std::cmp::Reverse;

use super::{
    contents::Contents,
    facts::{Conf, Facts, LogFacts, Position},
    history::relate_inputs,
    kinship::find_kinship,
    quorum::assess_quorum,
    unreliable_dirs::{
        distrust_bootstrapped_voters, distrust_rolled_back_leaders, distrust_rolled_back_voters,
        mark_unreliable_dirs,
    },
};
use crate::{
    base::ids::{ClusterId, MemberId},
    recovery::diagnose::Verdict,
    recovery::input_index::{InputIndex, PerInput},
};

/// Two inputs whose histories have split, and where they did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistorySplit {
    pub one: InputIndex,
    pub other: InputIndex,
    /// Lowest index at which their logs are known to differ, or `None` if only their revisions show
    /// the difference.
    pub at: Option<u64>,
}

/// Whether the inputs belong together: how they divide into clusters and histories.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kinship {
    /// A single path, or members of one cluster with one history.
    One,
    /// Members of several clusters.
    Clusters(Vec<(ClusterId, Vec<InputIndex>)>),
    /// Members of one cluster with different histories.
    Histories {
        /// The paths with each history. A log that ends before the histories part belongs to both.
        groups: Vec<Vec<InputIndex>>,
        /// One path of each history, for every two histories.
        partings: Vec<HistorySplit>,
    },
}

/// Why the dir of a voter does not count for the majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DistrustReason {
    /// Its log is damaged, incomplete or unreadable.
    Log,
    /// Another dir of the same member is newer.
    Older(InputIndex),
    /// Another dir of the same member is damaged and may be newer.
    Doubtful(InputIndex),
    /// It lacks entries that were committed and that this member must have had: it is an older
    /// copy, or its log has lost its end.
    RolledBack,
    /// Its log lacks votes or terms that the member wrote: the dir is an older copy, or a server
    /// was started with an empty one.
    Forgetful,
    /// Its log has only the bootstrap entries, so it may have been started on an empty data dir
    /// after it had acknowledged writes.
    OnlyBootstrapped,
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

/// The role of one input's member in the cluster, and whether its raft log can be trusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Standing {
    /// The role of the member.
    pub role: Role,
    /// Why its log does not count, or `None` if it does.
    pub discount: Option<DistrustReason>,
}

impl Standing {
    /// Whether this data dir counts towards a raft majority: its member is a voter, and there is no
    /// reason (`discount`) to distrust its WAL, such as damage or being an outdated copy.
    pub fn counts(&self) -> bool {
        self.role == Role::Voter && self.is_wal_trusted()
    }

    pub(super) fn is_wal_trusted(&self) -> bool {
        self.discount.is_none()
    }

    pub(crate) fn distrust_wal(&mut self, reason: DistrustReason) {
        self.discount = Some(reason);
    }

    pub(crate) fn has_newer_copy(&self) -> bool {
        matches!(self.discount, Some(DistrustReason::Older(_)))
    }

    pub(crate) fn is_only_bootstrapped(&self) -> bool {
        self.discount == Some(DistrustReason::OnlyBootstrapped)
    }

    /// Whether the dir is shown to lack entries, votes or terms that its member once wrote.
    pub(crate) fn has_lost_raft_state(&self) -> bool {
        matches!(self.discount, Some(DistrustReason::RolledBack | DistrustReason::Forgetful))
    }
}

/// Entries that one path has and another one lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnsharedEntries {
    pub holding_input: InputIndex,
    pub lacking_input: InputIndex,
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

/// The last entry that any input proves to be committed, and that input. A recovery should reach
/// at least this entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProvenCommit {
    pub input: InputIndex,
    /// Index of the last committed entry.
    pub index: u64,
}

impl ProvenCommit {
    /// Finds the highest raft index that any input proves to be committed, and the first input that
    /// proves it. A recovery should reach at least this index, which is 0 without any log. A db
    /// proves all entries in it, because only committed entries are applied, even if its WAL has
    /// lost them since.
    fn highest(facts: &[Facts]) -> Self {
        let proven_commits = facts.with_input_indexes().filter_map(|(input, input_facts)| {
            let commit_index = input_facts.proven_commit_index()?;
            Some(Self { input, index: commit_index })
        });

        proven_commits.rev().max_by_key(|commit| commit.index).unwrap_or_default()
    }

    /// Whether the log of `input`, read up to `last_index`, has every entry known to be committed.
    pub(super) fn is_reached_by(self, facts: &[Facts], input: InputIndex, last_index: u64) -> bool {
        let commit_index = self.index;
        let input_proving_commit = self.input;
        if last_index < commit_index {
            return false;
        }

        input == input_proving_commit
            || relate_inputs(facts, input_proving_commit, input)
                .is_some_and(|relation| relation.agrees_up_to(commit_index))
    }
}

/// How up-to-date a log is; higher is better. Having every entry that is known to be committed
/// takes precedence over raft's comparison, which assumes that no log has lost anything.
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
    is_intact_and_sufficient: bool,
    last_recoverable_entry: Position,
    is_current_copy: bool,
    is_wal_intact: bool,
    replays_normally: bool,
    verdict: Reverse<Option<Verdict>>,
}

/// The comparison of all logs. It never changes, and does not choose what to recover.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survey {
    floor: ProvenCommit,
    kinship: Kinship,
    quorum: Option<Quorum>,
    standings: Vec<Standing>,
}

impl Survey {
    /// Compares the raft logs of the inputs, but not their keys and values.
    pub fn new(facts: &[Facts]) -> Self {
        Self::with_contents(facts, &Contents::default())
    }

    /// Groups the inputs by cluster and history. The differences in their `contents` can reveal
    /// separate histories where the logs do not overlap. Only one history has a quorum.
    pub fn with_contents(facts: &[Facts], contents: &Contents) -> Self {
        let kinship = find_kinship(facts, contents);
        let mut survey = Self::without_quorum(kinship, facts.len());
        if !survey.has_single_history() {
            return survey;
        }

        mark_unreliable_dirs(facts, &mut survey.standings);
        survey.floor = ProvenCommit::highest(facts);

        let newest_input = survey.find_newest_log(facts);
        if let Some(newest_input) = newest_input.and_then(|input| facts.for_input(input))
            && let Some(newest_log) = &newest_input.log
        {
            let standings = &mut survey.standings;
            assign_roles(facts, standings, &newest_log.conf);
            distrust_bootstrapped_voters(facts, standings, &newest_log.conf);
            distrust_rolled_back_leaders(facts, standings, &newest_log.conf);
            distrust_rolled_back_voters(facts, standings, survey.floor, newest_log);
            survey.quorum = Some(assess_quorum(facts, standings, newest_input, newest_log));
        }

        survey
    }

    /// A survey that only has the `kinship`. The rest has no meaning across several histories.
    pub fn without_quorum(kinship: Kinship, input_count: usize) -> Self {
        // Until its log is compared, an input does not count, as if the log were unreadable.
        let unchecked = Standing { role: Role::Unknown, discount: Some(DistrustReason::Log) };
        let standings = vec![unchecked; input_count];
        Self { floor: ProvenCommit::default(), kinship, quorum: None, standings }
    }

    pub fn kinship(&self) -> &Kinship {
        &self.kinship
    }

    /// The voters, or `None` if no log contains them.
    pub fn quorum(&self) -> Option<&Quorum> {
        self.quorum.as_ref()
    }

    /// The result for each input.
    pub fn standings(&self) -> &[Standing] {
        &self.standings
    }

    pub fn has_single_history(&self) -> bool {
        self.kinship == Kinship::One
    }

    /// Ranks the log of `input`, read up to `last_entry`, by how up-to-date it is.
    pub(super) fn rank_log_by_recency(
        &self,
        facts: &[Facts],
        input: InputIndex,
        last_entry: Position,
    ) -> LogRank {
        let has_all_committed = self.floor.is_reached_by(facts, input, last_entry.index);
        LogRank { has_all_committed, last_entry }
    }

    /// Whether every majority includes a voter whose complete WAL is available, so that these WALs
    /// contain every acknowledged entry.
    pub(super) fn do_wals_cover_quorum(&self) -> bool {
        self.quorum.as_ref().is_some_and(|quorum| quorum.complete)
    }

    /// Returns the input with the most up-to-date log, or `None` if no input has a WAL.
    fn find_newest_log(&self, facts: &[Facts]) -> Option<InputIndex> {
        // The members in a db without a WAL only count if there is also a WAL. Otherwise it could
        // be a snapshot from anywhere.
        let has_any_wal = facts.iter().any(|input| input.wal_facts().is_some());
        if !has_any_wal {
            return None;
        }

        highest_ranked_input(facts, |input| {
            let last_entry = facts.for_input(input)?.log.as_ref()?.last_entry_in_wal_or_db();
            Some(self.rank_log_by_recency(facts, input, last_entry))
        })
    }

    /// The allowed member that raft's rules prefer. `None` if none is usable, or if there are
    /// several histories.
    ///
    /// Having every committed entry matters most, then the term and index of the last applied
    /// entry. Among equals, the more reliable and less damaged dir wins, and then the first.
    pub(super) fn best_member(
        &self,
        facts: &[Facts],
        is_allowed: impl Fn(InputIndex) -> bool,
    ) -> Option<InputIndex> {
        if !self.has_single_history() {
            return None;
        }

        highest_ranked_input(facts, |input| {
            if is_allowed(input) { self.rank_for_recovery(facts, input) } else { None }
        })
    }

    /// Returns `None` if the input has no usable db or no applied index.
    fn rank_for_recovery(&self, facts: &[Facts], input: InputIndex) -> Option<RecoveryRank> {
        let dir = facts.for_input(input)?;
        let last_recoverable_entry = dir.last_recoverable_entry()?;
        let is_outdated_copy = self
            .standings
            .for_input(input)
            .is_some_and(|standing| standing.has_lost_raft_state() || standing.has_newer_copy());

        // A healthy dir ranks no higher than a recoverable one.
        let verdict = dir.verdict().max(Some(Verdict::Recoverable));

        Some(RecoveryRank {
            has_all_committed: self.floor.is_reached_by(facts, input, last_recoverable_entry.index),
            is_intact_and_sufficient: self.do_wals_cover_quorum() && dir.is_wal_intact(),
            last_recoverable_entry,
            is_current_copy: !is_outdated_copy,
            is_wal_intact: dir.is_wal_intact(),
            replays_normally: dir.is_recovered_from_own_db_and_wal() && !dir.db_contradicts_wal(),
            verdict: Reverse(verdict),
        })
    }
}

/// Records the raft role of each input's member according to `conf`, the newest membership. The
/// member of a data dir that it does not list has been removed, unless `conf` has no voters, which
/// means that the membership is unknown.
fn assign_roles(facts: &[Facts], standings: &mut [Standing], conf: &Conf) {
    let is_membership_known = !conf.voters.is_empty();
    for (input, standing) in facts.iter().zip(standings) {
        standing.role = match input.member {
            Some(id) if conf.has_voter(id) => Role::Voter,
            Some(id) if conf.has_learner(id) => Role::Learner,
            Some(_unlisted_id) if input.is_data_dir() && is_membership_known => Role::Former,
            _ => Role::Unknown,
        };
    }
}

/// Returns the input with the highest rank, and the first among equals. An input without a rank is
/// never returned.
fn highest_ranked_input<R: Ord>(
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
