//! Establishes which exemptions apply to the findings about each input of a recovery.

use super::{
    cluster_id_mismatch::voters_with_other_cluster_id,
    context::{AdviceContext, ComparedInput, applied_index},
};
use crate::{
    base::finding::{Consequence, Exemption, Finding},
    base::ids::MemberId,
    input::member::Opened,
    input::replay::Base,
    recovery::diagnose::cluster::{
        choice::candidate::RecoveryCandidate,
        comparison::{inputs::RecoveryInputs, log_facts::Conf, survey::DistrustReason},
    },
    recovery::diagnose::wal_end::provable_last_index,
};

/// Compares each input with the state that was chosen.
pub(super) struct InputJudge<'j, 'i> {
    context: &'j AdviceContext<'j>,
    inputs: &'j RecoveryInputs<'i>,
    candidate: &'j RecoveryCandidate,
    /// The exemption that makes writes after the end of any input irrelevant, if there is one.
    end_exemption: Option<Exemption>,
}

impl<'j, 'i> InputJudge<'j, 'i> {
    pub fn new(
        context: &'j AdviceContext<'j>,
        inputs: &'j RecoveryInputs<'i>,
        candidate: &'j RecoveryCandidate,
    ) -> Self {
        let end_exemption = inputs
            .settings
            .has_chosen_revision
            .then_some(Exemption::EndWasChosen)
            .or_else(|| has_wals_of_quorum(context, inputs).then_some(Exemption::WalsOfQuorum));
        Self { context, inputs, candidate, end_exemption }
    }

    /// Whether no member can have acknowledged a requested write after the end of the inputs.
    pub fn is_end_settled(&self) -> bool {
        self.end_exemption.is_some()
    }

    /// Returns the findings about `input` that still count, each with its exemptions.
    pub fn unresolved_findings(&self, input: ComparedInput<'_>) -> Vec<Finding> {
        let opened = self.inputs.opened(input.index);
        // Any WAL that continues the db supplies its last commit again.
        let lost_commit = opened.filter(|_| self.candidate.wal_inputs().next().is_none());
        let lost_commit = lost_commit.and_then(Opened::lost_commit);

        let mut exemptions = self.exemptions_of(input, opened);
        exemptions.extend(end_of_wal_exemption(input, opened));
        let findings = input.facts.findings().iter().chain(&lost_commit);
        let findings = findings.filter(|finding| finding.counts(&exemptions)).cloned();
        findings.map(|it| exemptions.iter().fold(it, |it, rule| it.exempt(*rule))).collect()
    }

    fn exemptions_of(&self, input: ComparedInput<'_>, opened: Option<&Opened>) -> Vec<Exemption> {
        let candidate = self.candidate;
        let is_base = input.index == candidate.db_input;
        let mut joined = candidate.merged_copies_report.iter().flat_map(|it| &it.contributions);
        let is_used = is_base
            || candidate.wal_inputs().any(|index| index == input.index)
            || joined.any(|taken| taken.path == self.context.path(input.index));

        let source = self.context.input_at(candidate.input_with_last_entry());
        let has_whole_wal_of_other_member = source.is_some_and(|source| {
            source.facts.member.is_some()
                && source.facts.member != input.facts.member
                && shows_end_of_wal(source, self.inputs)
        });

        let rules = [
            (true, Exemption::DamageIsExpected),
            (true, Exemption::OtherFilesCompared),
            // `corrupt_alarm_omission` reports the alarm if it may be about the recovered data.
            (true, Exemption::AlarmIsAboutOthers),
            (has_whole_wal_of_other_member, Exemption::CountsAsMissingMember),
            (!is_used, Exemption::InputNotUsed),
            (!is_base || candidate.replaces_db, Exemption::DbReplaced),
            (opened.is_some_and(|it| self.has_entries_of(input, it)), Exemption::EntriesSupplied),
            (input.index != candidate.input_with_last_entry(), Exemption::WalContinuesArchive),
        ];
        let applicable = rules.into_iter().filter_map(|(applies, rule)| applies.then_some(rule));
        applicable.chain(self.end_exemption).collect()
    }

    /// Whether the recovered state reaches every write of `input` that may have been acknowledged.
    fn has_entries_of(&self, input: ComparedInput<'_>, opened: &Opened) -> bool {
        let Some(state) = self.context.recovery_source_state() else { return false };
        let lacks_restored_data = self.candidate.opened(self.inputs).is_some_and(|recovered| {
            recovered.wal_replay().is_some_and(|replay| replay.base == Base::Empty)
                && recovered.wal().is_some_and(|wal| wal.restored.is_some())
        });
        // For a continuous archive, the lost revisions are only an upper bound.
        let reaches_end_of_archive = || {
            let last_index = opened.last_archived_index(&self.inputs.reopen_options(input.index));
            matches!(last_index, Ok(Some(index)) if index <= applied_index(state))
        };
        let lacks_lost_revisions =
            opened.max_lost_revision > Some(state.revision) && !reaches_end_of_archive();
        if lacks_restored_data || lacks_lost_revisions {
            return false;
        }

        // The WALs of a quorum show that the entries which they lack were never acknowledged.
        let after_damage =
            opened.raft_files().and_then(|files| files.as_log().behind.as_ref()?.facts().indexes);
        let last_entry = provable_last_index(opened).max(after_damage.map(|(_, highest)| highest));
        let last_entry = last_entry.filter(|_| !self.context.recovers_all_acknowledged_entries());
        last_entry.max(input.facts.proven_commit_index()) <= Some(applied_index(state))
    }
}

/// Returns the exemption that shows that the WAL of `input` has not lost its end, if there is one.
fn end_of_wal_exemption(input: ComparedInput<'_>, opened: Option<&Opened>) -> Option<Exemption> {
    let opened = opened.filter(|opened| opened.raft_files().is_some())?;
    let has_wal = input.facts.log.as_ref().is_some_and(|log| !log.is_wal_missing);
    if input.facts.running && has_wal {
        return Some(Exemption::StillBeingWritten);
    }
    // A decoder that has met damage may produce any bytes, including zeros.
    let is_decoded_correctly = !input.facts.has_consequence(Consequence::ValuesUnverified);
    let is_in_doubt = input.facts.has_consequence(Consequence::LaterWritesMissing);
    (is_in_doubt && is_decoded_correctly && provable_last_index(opened).is_some())
        .then_some(Exemption::WalEndIsIntact)
}

fn shows_end_of_wal(input: ComparedInput<'_>, inputs: &RecoveryInputs<'_>) -> bool {
    !input.facts.has_consequence(Consequence::LaterWritesMissing)
        || end_of_wal_exemption(input, inputs.opened(input.index)).is_some()
}

/// Counts the voters of `conf` of which the inputs have the current WAL up to its end.
pub(super) fn count_whole_wals(
    context: &AdviceContext<'_>,
    inputs: &RecoveryInputs<'_>,
    conf: &Conf,
) -> usize {
    let dirs_of = |voter| context.inputs().filter(move |input| input.belongs_to_one_of(&[voter]));
    let looks_whole = |input: ComparedInput<'_>| {
        let is_current = match input.standing.discount {
            Some(
                DistrustReason::Forgetful
                | DistrustReason::OnlyBootstrapped
                | DistrustReason::Older(_),
            ) => false,
            // Another copy of this member's dir is damaged, and may be the newer one.
            Some(DistrustReason::Doubtful(other)) => {
                context.input_at(other).is_some_and(|other| shows_end_of_wal(other, inputs))
            }
            Some(DistrustReason::Log | DistrustReason::RolledBack) | None => true,
        };
        is_current && shows_end_of_wal(input, inputs) && !input.facts.never_stored_data()
    };
    let is_whole = |voter: &MemberId| dirs_of(*voter).any(looks_whole);

    // If too few members have a committed entry, all those without it are under suspicion. But only
    // as many must have lost it as were needed for a quorum.
    let is_suspected = |voter: &MemberId| {
        let mut dirs = dirs_of(*voter).peekable();
        dirs.peek().is_some()
            && dirs.all(|dir| dir.standing.discount == Some(DistrustReason::RolledBack))
    };
    let suspects = Vec::from_iter(conf.voter_ids().filter(is_suspected));
    let must_have_lost = conf
        .majority()
        .saturating_sub(conf.voters.len() - suspects.len())
        .max(suspects.len().min(1));
    let visibly_lost = suspects.iter().filter(|voter| !is_whole(voter)).count();
    // A WAL that has lost its first records does not name its member.
    let is_nameless = |input: &ComparedInput<'_>| {
        input.facts.member.is_none() && input.facts.log.is_some() && conf.learners.is_empty()
    };
    let nameless = context.inputs().filter(is_nameless).filter(|input| looks_whole(*input)).count();
    let whole =
        conf.voter_ids().filter(is_whole).count() + nameless.min(context.absent_voters().len());
    whole.saturating_sub(must_have_lost.saturating_sub(visibly_lost))
}

/// Whether every possible quorum includes a voter whose WAL is among the inputs up to its end.
fn has_wals_of_quorum(context: &AdviceContext<'_>, inputs: &RecoveryInputs<'_>) -> bool {
    let Some(quorum) = context.quorum() else { return false };
    // A voter that was set up with another cluster id has never joined, so it has no writes.
    let never_joined = voters_with_other_cluster_id(context).len();
    let overlaps_every_quorum =
        |conf: &Conf| count_whole_wals(context, inputs, conf) + never_joined >= conf.covering();
    overlaps_every_quorum(&quorum.conf)
        && quorum
            .pending
            .as_ref()
            .is_none_or(|(_, before)| before.voters.is_empty() || overlaps_every_quorum(before))
}
