//! The facts and comparisons on which the advice is based.

use std::path::PathBuf;

use super::task::Task;
use crate::{
    base::{
        finding::{Code, Finding, Severity, joined_with_and},
        ids::MemberId,
    },
    recovery::{
        diagnose::cluster::{
            choice::backup_standing::FileStanding,
            comparison::{
                baseline::LogOverlap,
                contents::{Contents, UnsharedWrites},
                facts::{Conf, Facts, LogFacts, StateFacts},
                pair::Pair,
                survey::{Quorum, Role, Standing, Survey, UnsharedEntries},
            },
        },
        input_index::{InputIndex, PerInput},
    },
};

/// The facts, the comparisons and the chosen state, from which all advice is derived.
#[derive(Clone, Copy)]
pub struct AdviceContext<'g> {
    /// The facts about each path.
    pub facts: &'g [Facts],
    /// The comparison of the logs.
    pub survey: &'g Survey,
    /// How the log of each input relates to the chosen state, or else to the best member.
    pub log_overlaps: &'g [LogOverlap],
    /// The input with the last entry of the chosen state, or `None` if no state is chosen.
    pub source: Option<InputIndex>,
    /// Set if that input has lost its db, so its WAL is replayed on another input's db.
    pub db_and_wal: Option<Pair>,
    /// The comparison of the contents.
    pub contents: &'g Contents,
    /// The entries that one input has and another lacks, with the keys that they write.
    pub missing_entries: &'g [(UnsharedEntries, UnsharedWrites)],
    /// The facts about the chosen state, if it was built by a replay, a repair or a join.
    pub rebuilt_state: Option<&'g Facts>,
    /// The relation of snapshot files to the chosen state.
    pub backup_comparisons: &'g [FileStanding],
    /// Renders a task as a command line of the calling program.
    pub command: &'g dyn Fn(&Task) -> String,
}

/// An input, with the result of comparing its WAL with those of the others.
#[derive(Clone, Copy)]
pub(super) struct ComparedInput<'g> {
    pub index: InputIndex,
    pub facts: &'g Facts,
    /// The role of its member, and whether its WAL is trusted.
    pub standing: &'g Standing,
    /// How its log relates to the chosen state, or else to the best member.
    pub overlap: &'g LogOverlap,
}

impl ComparedInput<'_> {
    /// Whether there is no reason to distrust the WAL, such as damage or being an outdated copy.
    pub fn has_trusted_wal(&self) -> bool {
        let reason_for_distrust = self.standing.discount;
        reason_for_distrust.is_none()
    }

    /// Whether the other WALs prove that this member once had more entries, votes or terms.
    pub fn is_outdated_copy(&self) -> bool {
        self.standing.has_lost_raft_state()
    }

    /// Whether this is a voter that was, or may have been, bootstrapped again after it had lost its
    /// data, and has received no entry since then.
    pub fn is_emptied_voter(&self) -> bool {
        self.standing.is_only_bootstrapped()
            || (self.is_outdated_copy() && self.facts.has_only_bootstrap_entries())
    }

    /// Whether this member may have helped to elect a leader after it had lost entries or votes.
    pub fn may_have_voted_after_loss(&self) -> bool {
        if self.is_emptied_voter() {
            let mut votes = self.facts.log.iter().flat_map(|log| &log.votes);
            votes.any(|&(_, candidate)| {
                candidate != 0 && Some(MemberId(candidate)) != self.facts.member
            })
        } else {
            self.is_outdated_copy()
        }
    }

    pub fn counts_toward_quorum(&self) -> bool {
        self.standing.counts()
    }

    /// Whether its WAL has entries that the leader of a later term did not have.
    pub fn has_diverged_entries(&self) -> bool {
        self.overlap.diverged.is_some()
    }

    pub fn is_former_member(&self) -> bool {
        self.standing.role == Role::Former
    }

    pub fn belongs_to_one_of(&self, members: &[MemberId]) -> bool {
        self.facts.member.is_some_and(|id| members.contains(&id))
    }
}

pub(super) fn member_ids(raw_ids: &[u64]) -> impl Iterator<Item = MemberId> {
    raw_ids.iter().copied().map(MemberId)
}

pub(super) fn has_recoverable_db(input: &Facts) -> bool {
    input.recoverable_state().is_some()
}

/// Whether the etcd release that is to start on `input` refuses its files.
pub(super) fn needs_other_etcd_version(input: &Facts) -> bool {
    input.has(Code::RefusingRelease)
}

pub(super) fn has_damage(findings: &[Finding]) -> bool {
    findings.iter().any(|finding| finding.severity == Severity::Damage)
}

/// Whether `input` has a finding with `code` whose severity is exactly that of a warning.
pub(super) fn has_warning(input: &Facts, code: Code) -> bool {
    input
        .findings()
        .iter()
        .any(|finding| finding.code == code && finding.severity == Severity::Warning)
}

/// Whether the data dir has no WAL, so that all that is known about its raft log comes from the db.
pub(super) fn has_db_but_no_wal(data_dir: &Facts) -> bool {
    data_dir.log.as_ref().is_some_and(|log| log.is_wal_missing)
}

/// Whether etcd can start on `data_dir` with all its data, perhaps after files are moved away.
pub(super) fn is_startable(data_dir: &Facts) -> bool {
    data_dir.files_to_move_before_start.is_some()
}

pub(super) fn files_to_move_before_start(data_dir: &Facts) -> &[PathBuf] {
    data_dir.files_to_move_before_start.as_deref().unwrap_or_default()
}

/// Returns the index of the last raft entry that was applied to `state`. A snapshot file has no
/// `applied` index, so the consistent index of its db is used.
pub(super) fn applied_index(state: &StateFacts) -> u64 {
    state.applied.unwrap_or(state.consistent_index)
}

impl<'g> AdviceContext<'g> {
    /// Returns all inputs in order, each with the result of comparing its WAL.
    pub(super) fn inputs(&self) -> impl Iterator<Item = ComparedInput<'g>> + use<'g> {
        let results = self.survey.standings().iter().zip(self.log_overlaps);
        self.facts.with_input_indexes().zip(results).map(|((index, facts), (standing, overlap))| {
            ComparedInput { index, facts, standing, overlap }
        })
    }

    pub(super) fn input_at(&self, index: InputIndex) -> Option<ComparedInput<'g>> {
        self.inputs().find(|input| input.index == index)
    }

    pub(super) fn data_dirs(&self) -> impl Iterator<Item = &'g Facts> + use<'g> {
        self.facts.iter().filter(|input| input.is_data_dir())
    }

    pub(super) fn has_only_backups(&self) -> bool {
        self.data_dirs().next().is_none()
    }

    pub(super) fn has_input_of(&self, member: MemberId) -> bool {
        self.facts.iter().any(|input| input.member == Some(member))
    }

    pub(super) fn has_finding(&self, code: Code) -> bool {
        self.facts.iter().any(|input| input.has(code))
    }

    pub(super) fn is_single_timeline(&self) -> bool {
        self.survey.has_single_history()
    }

    pub(super) fn quorum(&self) -> Option<&'g Quorum> {
        self.survey.quorum()
    }

    pub(super) fn has_intact_quorum(&self) -> bool {
        self.quorum().is_some_and(|quorum| quorum.majority)
    }

    pub(super) fn has_single_voter(&self) -> bool {
        self.quorum().is_some_and(|quorum| quorum.conf.voters.len() == 1)
    }

    /// Whether the members would start with the membership from before an uncommitted change, and
    /// could not elect a leader with it.
    pub(super) fn is_election_blocked(&self) -> bool {
        self.quorum().is_some_and(|quorum| quorum.outvoted.is_some())
    }

    pub(super) fn command_line(&self, task: &Task) -> String {
        (self.command)(task)
    }

    pub(super) fn input_paths(&self) -> Vec<PathBuf> {
        self.facts.iter().map(|input| input.path.clone()).collect()
    }

    pub(super) fn given_wal_dirs(&self) -> Vec<PathBuf> {
        self.facts.iter().filter_map(|input| input.given_wal_dir.clone()).collect()
    }

    pub(super) fn has_separate_wal_dir(&self) -> bool {
        self.facts.iter().any(|input| input.given_wal_dir.is_some())
    }

    pub(super) fn has_recovery_source(&self) -> bool {
        self.source.is_some()
    }

    pub(super) fn recovery_source_state(&self) -> Option<&StateFacts> {
        self.recovery_source()?.state.as_ref()
    }

    /// The path of `input` for a message, or an empty text if there is no such input.
    pub(super) fn path(&self, input: InputIndex) -> String {
        self.facts
            .for_input(input)
            .map(|facts| facts.path.display().to_string())
            .unwrap_or_default()
    }

    pub(super) fn path_list(&self, inputs: &[InputIndex]) -> String {
        let paths: Vec<String> = inputs.iter().map(|input| self.path(*input)).collect();
        joined_with_and(&paths)
    }

    /// Returns the facts about the data chosen for recovery, or `None` if none was chosen. If that
    /// data was built from the inputs, such as one input's WAL on another's db, the facts describe
    /// the result.
    pub(crate) fn recovery_source(&self) -> Option<&Facts> {
        let chosen_input = self.facts.for_input(self.source?);
        self.rebuilt_state.or(chosen_input)
    }

    /// Returns the cluster's voters and learners from the first source that has any voter: the most
    /// up-to-date WAL, any other data dir, or the member list in the chosen db or backup. Both
    /// lists are empty if nothing shows them.
    pub(super) fn membership(&self) -> Conf {
        let from_newest_wal = self.quorum().map(|quorum| &quorum.conf);
        let from_data_dirs = self.facts.iter().filter_map(|input| Some(&input.log.as_ref()?.conf));
        for membership in from_newest_wal.into_iter().chain(from_data_dirs) {
            if !membership.voters.is_empty() {
                return membership.clone();
            }
        }

        let mut membership = Conf::default();
        for member in self.recovery_source_state().into_iter().flat_map(|state| &state.members) {
            if member.is_learner {
                membership.learners.push(member.id.0);
            } else {
                membership.voters.push(member.id.0);
            }
        }
        membership
    }

    /// Returns the inputs that belong to one of `members` and have a trusted WAL.
    pub(super) fn trusted_dirs_of(&self, members: &[MemberId]) -> Vec<ComparedInput<'g>> {
        self.inputs()
            .filter(|input| input.has_trusted_wal() && input.belongs_to_one_of(members))
            .collect()
    }

    /// Counts the `members` whose data dir has a trusted WAL but also a finding of damage, for
    /// example in its db.
    pub(super) fn count_damaged_members(&self, members: &[MemberId]) -> usize {
        self.trusted_dirs_of(members).iter().filter(|dir| has_damage(dir.facts.findings())).count()
    }

    /// Whether etcd starts on a trusted dir of `members` only after damaged files are moved away.
    pub(super) fn must_move_damaged_files(&self, members: &[MemberId]) -> bool {
        self.trusted_dirs_of(members)
            .iter()
            .any(|dir| !files_to_move_before_start(dir.facts).is_empty())
    }

    /// Returns the voters that no input belongs to, as far as the inputs show their member ids.
    pub(super) fn absent_voters(&self) -> Vec<MemberId> {
        let Some(quorum) = self.quorum() else { return Vec::new() };
        member_ids(&quorum.conf.voters).filter(|id| !self.has_input_of(*id)).collect()
    }

    /// Returns the empty data dirs without a member id, at most one for each absent voter. They are
    /// assumed to belong to those voters, because wiping a dir also removes its member id.
    pub(super) fn wiped_dirs(&self) -> Vec<&Facts> {
        let wiped = self.facts.iter().filter(|dir| dir.is_wiped() && dir.member.is_none());
        wiped.take(self.absent_voters().len()).collect()
    }

    /// Returns the wiped data dir of the voter `id`, unless that dir may belong to another member.
    pub(super) fn wiped_dir_of(&self, id: MemberId) -> Option<&Facts> {
        let has_learners = self.quorum().is_some_and(|quorum| !quorum.conf.learners.is_empty());
        let empty_dir_count = self.facts.iter().filter(|dir| dir.is_wiped()).count();
        let is_owner_certain =
            self.absent_voters() == [id] && empty_dir_count == 1 && !has_learners;
        if is_owner_certain { self.wiped_dirs().pop() } else { None }
    }

    /// How many voters have an empty data dir among the inputs.
    pub(super) fn wiped_voter_count(&self) -> usize {
        let with_member_id = self
            .inputs()
            .filter(|input| input.facts.is_wiped() && input.standing.role == Role::Voter);
        let without_member_id = self.wiped_dirs();
        with_member_id.count() + without_member_id.len()
    }

    pub(super) fn has_running_member(&self) -> bool {
        self.facts.iter().any(|input| input.running)
    }

    /// Whether the only obstacle to reading the `inputs` is that their files kept changing.
    pub(super) fn have_all_kept_changing(&self, inputs: &[InputIndex]) -> bool {
        inputs.iter().all(|input| self.facts.for_input(*input).is_some_and(|it| it.kept_changing))
    }

    /// Returns the data dirs of the voters and learners that are not running although another
    /// member is. A copy of a running member's dir does not count, nor does an older copy.
    pub(super) fn dirs_of_members_down(&self) -> Vec<InputIndex> {
        if !self.has_running_member() {
            return Vec::new();
        }

        let is_down = |input: &ComparedInput<'_>| {
            let mut dirs = self.facts.iter().filter(|dir| dir.member == input.facts.member);
            matches!(input.standing.role, Role::Voter | Role::Learner)
                && input.facts.is_data_dir()
                && !input.standing.has_newer_copy()
                && !dirs.any(|dir| dir.running)
        };
        self.inputs().filter(is_down).map(|input| input.index).collect()
    }

    /// Whether the chosen data has every raft entry that was acknowledged to a client. This
    /// requires complete WALs from enough voters to overlap every majority, and the chosen data
    /// must reach the end of the newest trusted WAL.
    pub(super) fn recovers_all_acknowledged_entries(&self) -> bool {
        let wals_overlap_every_majority = self.quorum().is_some_and(|quorum| quorum.complete);
        let last_recovered_entry = self.recovery_source().and_then(Facts::last_recoverable_entry);
        let last_logged_entry = self
            .inputs()
            .filter(ComparedInput::has_trusted_wal)
            .filter_map(|input| input.facts.log.as_ref().map(LogFacts::last))
            .max();
        let source_log = self.recovery_source().and_then(|source| source.log.as_ref());

        wals_overlap_every_majority
            && !source_log.is_some_and(|log| log.is_etcdutl_backup)
            && last_recovered_entry.is_some()
            && last_recovered_entry >= last_logged_entry
    }
}
