//! Checks a candidate against all inputs, and measures how many of their writes it would lose.

use super::candidate::RecoveryCandidate;
use crate::{
    formats::pb::wire::EntryRef,
    input::member::Opened,
    input::replay::UnknownOutcome,
    recovery::diagnose::AgainstError,
    recovery::diagnose::cluster::comparison::inputs::RecoveryInputs,
    recovery::input_index::InputIndex,
    recovery::ledger::{
        self, DataLossLedger, LedgerLine, LedgerPart, LossCheckOutcome, ReportedFileOrigin,
    },
};

/// A state that could be recovered, and what that would lose.
pub(crate) struct RecoveryProposal {
    pub candidate: RecoveryCandidate,
    /// Says for each db, WAL or other file of the inputs whether the state has its writes.
    pub loss_report: DataLossLedger,
    /// Whether damage remains, or its own db and WAL give different states.
    pub has_suspected_damage: bool,
}

/// Orders states by revision, and then by applied index. Higher is newer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct StateRecency {
    pub revision: i64,
    pub applied_index: u64,
}

/// How much a state lacks of one input; lower is better. Scores are compared by the db first.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LossScore {
    /// The weight of the losses from the input's db or archived timeline.
    main_data: usize,
    /// The weight of the losses from all its files, including the WAL and unused files.
    all_files: usize,
}

const POSSIBLE_LOSS_WEIGHT: usize = 1;
const PROVEN_LOSS_WEIGHT: usize = 2;

impl RecoveryProposal {
    /// Builds the ledger of `candidate`, which must not be joined from copies. Returns `None` if it
    /// cannot be read, or combines a db and a WAL of different histories.
    pub fn evaluate(
        inputs: &RecoveryInputs<'_>,
        candidate: RecoveryCandidate,
    ) -> Result<Option<Self>, AgainstError> {
        Self::evaluate_with_entries(inputs, candidate, None)
    }

    /// Like [`Self::evaluate`], for any candidate. If it was merged from damaged inputs,
    /// `merged_wal_entries` are the WAL entries that it claims to contain.
    pub fn evaluate_with_entries(
        inputs: &RecoveryInputs<'_>,
        mut candidate: RecoveryCandidate,
        merged_wal_entries: Option<&[EntryRef<'_>]>,
    ) -> Result<Option<Self>, AgainstError> {
        let Some(opened) = candidate.opened(inputs) else { return Ok(None) };
        let Some(facts) = candidate.facts(inputs) else { return Ok(None) };
        let has_db_wal_conflict = facts.has_db_wal_conflict();

        // Another input may have a db that decides. A start of the only member decides too, so its
        // doubt is an omission of the recovery, and no fault of its files.
        let is_only_member = inputs.facts.len() == 1 && !candidate.replaces_db;
        let unknown_outcome = candidate.first_unknown_outcome(inputs).filter(|_| !is_only_member);

        let ledger = build_ledger(inputs, &candidate, opened, merged_wal_entries)?;
        let mixes_histories = ledger.has_mismatched_wal;
        if mixes_histories {
            return Ok(None);
        }

        // A db that a replay on an older db could not reproduce may be damaged.
        let is_merged_from_copies = merged_wal_entries.is_some();
        for mismatch in &inputs.unexplained_db_mismatches {
            let may_contain_mismatched_db =
                mismatch.newer_input == candidate.db_input || is_merged_from_copies;
            if may_contain_mismatched_db
                && ledger_hides_mismatch(&ledger, mismatch.older_input)
                && !candidate.remaining_damage.contains(&mismatch.finding)
            {
                candidate.remaining_damage.push(mismatch.finding.clone());
            }
        }

        if let Some(finding) = unknown_outcome.map(UnknownOutcome::finding)
            && !candidate.remaining_damage.contains(&finding)
        {
            candidate.remaining_damage.push(finding);
        }

        let has_suspected_damage = !candidate.remaining_damage.is_empty() || has_db_wal_conflict;
        Ok(Some(Self { candidate, loss_report: ledger, has_suspected_damage }))
    }

    /// Whether this state was joined from damaged inputs, and lacks data of which none of them has
    /// an intact copy.
    pub fn has_missing_data(&self) -> bool {
        self.candidate
            .merged_copies_report
            .as_ref()
            .is_some_and(|report| !report.missing_data.is_empty())
    }

    pub(super) fn recency(&self, inputs: &RecoveryInputs<'_>) -> Option<StateRecency> {
        let state = self.candidate.state_facts(inputs)?;
        Some(StateRecency { revision: state.revision, applied_index: state.consistent_index })
    }

    /// Whether the state has every write of every input, and no missing or suspect data. If so, no
    /// other state can be better.
    pub fn is_complete_and_intact(&self) -> bool {
        !self.has_suspected_damage
            && !self.has_missing_data()
            && self.possible_losses().next().is_none()
    }

    /// Returns the ledger's lines about the files of `input`.
    pub fn loss_checks_of(&self, input: InputIndex) -> impl Iterator<Item = &LedgerLine> {
        self.loss_report.reports.iter().filter(move |loss_check| loss_check.input_index == input)
    }

    /// The files with acknowledged writes that the state lacks or may lack.
    ///
    /// Writes that an earlier restore may have discarded are reported to the user, but do not
    /// affect the choice, because the cluster has gone on without them through another restore.
    pub fn possible_losses(&self) -> impl Iterator<Item = &LedgerLine> {
        self.loss_report
            .possible_losses()
            .filter(|report| report.cause != LossCheckOutcome::MayBeDiscardedByEarlierRestore)
    }

    pub fn possible_losses_of(&self, input: InputIndex) -> impl Iterator<Item = &LedgerLine> {
        self.possible_losses().filter(move |loss_check| loss_check.input_index == input)
    }

    pub fn has_all_writes_of(&self, input: InputIndex) -> bool {
        self.possible_losses_of(input).next().is_none()
    }

    /// Weighs the possible losses from the files of `input`. Suspected damage in the state counts
    /// against the input that its db comes from.
    pub(super) fn loss_score(&self, input: InputIndex) -> LossScore {
        let mut score = LossScore::default();
        for loss in self.possible_losses_of(input) {
            let weight =
                if loss.is_proven_loss() { PROVEN_LOSS_WEIGHT } else { POSSIBLE_LOSS_WEIGHT };
            score.all_files += weight;

            let is_in_main_data = loss.origin == ReportedFileOrigin::InputItself
                && matches!(
                    loss.part,
                    LedgerPart::Db | LedgerPart::DbAndWal | LedgerPart::ArchivedTimeline
                );
            if is_in_main_data {
                score.main_data += weight;
            }
        }

        let may_hide_writes = self.has_suspected_damage && self.candidate.db_input == input;
        if may_hide_writes {
            score.all_files += POSSIBLE_LOSS_WEIGHT;
        }

        score
    }

    /// Whether this state certainly loses writes of some input of which `other` loses less.
    pub fn loses_writes_kept_by(&self, other: &Self) -> bool {
        let proven_losses = self.possible_losses().filter(|loss_check| loss_check.is_proven_loss());
        proven_losses
            .map(|loss_check| loss_check.input_index)
            .any(|input| self.loss_score(input) > other.loss_score(input))
    }
}

/// Builds the ledger of `candidate`, whose data is in `opened`.
fn build_ledger(
    inputs: &RecoveryInputs<'_>,
    candidate: &RecoveryCandidate,
    opened: &Opened,
    merged_wal_entries: Option<&[EntryRef<'_>]>,
) -> Result<DataLossLedger, AgainstError> {
    // The WAL of a restored cluster continues the backup that was restored. The candidate's db is
    // taken to be that backup if the user gave the restore's revision bump, or if the cluster id
    // proves that a restore or an earlier recovery began with it.
    let has_user_declared_restore = inputs.settings.restored_with_bump.is_some();
    let is_restore_confirmed = has_user_declared_restore
        || candidate.is_restore_proven()
        || inputs.settings.is_restore_source_proven();
    let state = ledger::RecoveredData {
        opened,
        base_input: candidate.db_input,
        applied_wals: &candidate.wals_of_other_inputs,
        is_restore_from_base_confirmed: is_restore_confirmed,
        joined_entries: merged_wal_entries,
        reports_of_earlier_recovery: inputs.settings.reports_of_earlier_recovery(),
    };
    let file_access_options = inputs.settings.read_options.file_access_only();
    let ledger_result = DataLossLedger::check_inputs(
        &state,
        &inputs.to_loss_check_inputs(),
        &file_access_options,
        inputs.progress,
    );

    // If the files changed, an error may only be a consequence of that.
    opened.check()?;
    let mut ledger = ledger_result.map_err(|error| match error {
        ledger::LedgerError::Open(error) => AgainstError::Open(error),
        ledger::LedgerError::KeySpace(error) => AgainstError::KeySpace(error),
    })?;

    // The backup may have been rebuilt by repeating an earlier recovery. Carry over what that left
    // out, and the highest revision in its inputs, which the next revision bump must exceed.
    if let Some(earlier_recovery) = &inputs.settings.earlier_recovery {
        ledger.reports.extend_from_slice(&earlier_recovery.ledger);
        ledger.highest_revision = ledger.highest_revision.max(earlier_recovery.highest_revision);
    }

    Ok(ledger)
}

/// Whether the ledger takes the db of `older_input` for fully recovered, and so hides that a replay
/// on it gave a mismatch. Any other older db is reported already, or has another history.
fn ledger_hides_mismatch(ledger: &DataLossLedger, older_input: InputIndex) -> bool {
    let mut checks_of_older_dbs = ledger.reports.iter().filter(|loss_check| {
        loss_check.input_index == older_input && loss_check.part != LedgerPart::Wal
    });
    let is_reported_as_fully_recovered = |loss_check: &LedgerLine| {
        loss_check.shares_raft_log() && !reports_loss_or_damage(loss_check)
    };

    checks_of_older_dbs.any(is_reported_as_fully_recovered)
}

/// Whether the ledger line is about the input's own db, and not about its WAL, its deltas, or the
/// unused files next to it.
pub(super) fn is_about_main_db(loss_check: &LedgerLine) -> bool {
    let is_about_extra_file = loss_check.origin != ReportedFileOrigin::InputItself;
    !is_about_extra_file && loss_check.part != LedgerPart::Wal
}

pub(super) fn reports_loss_or_damage(loss_check: &LedgerLine) -> bool {
    loss_check.is_possible_loss() || loss_check.cause == LossCheckOutcome::DiffersOnlyByDamage
}
