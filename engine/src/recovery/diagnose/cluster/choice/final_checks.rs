//! Turns the best state and its ledger into a recovery.
//!
//! This chooses the revision bump, and checks that the state has data and fits the quota. The
//! verdict and every sentence about loss are based on the result.

use super::{
    best_state::{Choice, LeftOut, Recovery},
    choose::RecoveryDecision,
    proposal::{RecoveryProposal, is_about_main_db},
};
use crate::{
    base::finding::{Code, Finding, Place, Severity},
    input::member::Opened,
    input::replay::restored::{InferredRestore, UncertainRestore},
    keyspace::mvcc::{self, Cut, KeyName, REVISION_BUMP_UNIT, View, bump_past},
    keyspace::rewrite::Rewrite,
    keyspace::schema::{MetaRecords, Store, redacted},
    recovery::diagnose::cluster::comparison::{
        contents::UnsharedWrites,
        divergence::DataDivergence,
        facts::{Facts, StateFacts},
        inputs::{RecoveryInputs, open_key_space},
        survey::{Standing, UnsharedEntries},
    },
    recovery::diagnose::{AgainstError, ServerStart, StartOutcome},
    recovery::input_index::{InputIndex, PerInput},
    recovery::ledger::{self, LedgerLine},
    recovery::start_command::DEFAULT_QUOTA,
};

/// The size that is assumed for an earlier revision bump, if no input shows it.
const ALLOWANCE_FOR_UNKNOWN_BUMP: u64 = 1000 * REVISION_BUMP_UNIT;
/// Fewer unexplained revisions in transaction conditions do not suggest a wrong backup.
const MIN_SUSPICIOUS_MISMATCHES: usize = 3;

/// Why nothing can be recovered, although the inputs do not contradict each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RecoveryObstacle {
    /// These inputs could not be read, and may hold more.
    UnreadableInputs(Vec<InputIndex>),
    /// The log of this input comes from a restore, and cannot be applied.
    AmbiguousRestore(InputIndex, UncertainRestore),
    /// The chosen member's db and its log give different states.
    DbAndWalDisagree,
    /// No key was ever written to the state.
    NoKeysWritten,
}

/// A [`RecoveryDecision`] after the final checks, with the facts that the advice is based on.
#[derive(Clone, Debug, Default)]
pub(crate) struct CheckedRecoveryDecision {
    /// `None` if no state was chosen, or there is an obstacle.
    pub recovery: Option<Recovery>,
    /// A newer state with missing data.
    pub newer_partial_recovery: Option<Recovery>,
    pub obstacle: Option<RecoveryObstacle>,
    pub restore_origin: Option<InferredRestore>,
    /// The entries that the state lacks or may lack, also those that were never acknowledged.
    pub missing_entries: Vec<(UnsharedEntries, UnsharedWrites)>,
    /// The states among which the user must choose.
    pub recoveries_to_choose_from: Vec<Choice>,
    /// The data dirs with another history, whose writes the state has.
    pub dirs_of_other_histories: Vec<InputIndex>,
    /// Set if members hold different data after the same entries.
    pub divergence: Option<DataDivergence>,
    /// The settings in the db of the state.
    pub meta: MetaRecords,
    /// For each input that is the data dir of a stopped member: what etcd does on it.
    pub start_predictions: Vec<Option<ServerStart>>,
}

impl CheckedRecoveryDecision {
    /// Whether etcd may fail to start, or start with wrong data, on the unchanged files of `input`.
    /// Returns `false` for an etcd release that was not tested, because the prediction is then
    /// unknown for that reason alone.
    pub fn is_unsafe_to_start(&self, input: InputIndex, facts: &Facts) -> bool {
        let prediction = self.start_predictions.for_input(input).and_then(Option::as_ref);
        let is_prediction_reliable = || !facts.has(Code::UntestedRelease);
        prediction.is_some_and(|start| !start.can_start_with_correct_data())
            && is_prediction_reliable()
    }

    /// Whether the planned recovery has every write of every input, and no suspected damage. Also
    /// `true` if no recovery is planned, because there is then no loss to report.
    pub fn is_recovery_complete(&self) -> bool {
        self.recovery
            .as_ref()
            .is_none_or(|it| it.is_complete_and_intact() && !it.has_inputs_with_lost_writes())
    }
}

/// Predicts what etcd does when it starts on the data dir of a stopped member. The member's own
/// files give the prediction, and the comparison with the other inputs can downgrade it.
fn predict_start_in_cluster(
    inputs: &RecoveryInputs<'_>,
    decision: &RecoveryDecision,
    input: InputIndex,
) -> Option<ServerStart> {
    let findings = inputs.facts.for_input(input)?.findings();
    let mut prediction = inputs
        .examined
        .for_input(input)?
        .predict_server_start(inputs.settings.release, findings)?;

    let data_groups = decision.data_groups();
    if data_groups.has_different_data() && data_groups.is_in_any_group(input) {
        let reason = "this member's data differs from that of other members";
        let is_correct_group_known = data_groups.inputs_with_correct_data().is_some();
        if !is_correct_group_known {
            prediction.mark_unsafe(StartOutcome::Unknown, reason);
        } else if data_groups.has_wrong_data(input) {
            prediction.mark_unsafe(StartOutcome::WrongData, reason);
        }
    }

    let member_log = decision.survey.standings().for_input(input);
    let has_lost_entries_or_votes = member_log.is_some_and(Standing::has_lost_raft_state);
    if has_lost_entries_or_votes || decision.dirs_of_other_histories.contains(&input) {
        let reason = "this member is missing writes found in another input";
        prediction.mark_unsafe(StartOutcome::Unknown, reason);
    } else if member_log.is_some_and(Standing::is_only_bootstrapped) {
        let reason = "this member may have lost writes that it had acknowledged";
        prediction.mark_unsafe(StartOutcome::Unknown, reason);
    }

    Some(prediction)
}

/// Turns the `decision` into the facts for the report: the recovery with its bump and its losses,
/// the alternatives, and whether each member would start.
pub(crate) fn assess_recovery_decision(
    inputs: &RecoveryInputs<'_>,
    decision: &RecoveryDecision,
) -> Result<CheckedRecoveryDecision, AgainstError> {
    let has_single_history = decision.survey.has_single_history();
    // Members of different raft histories are expected to hold different data.
    let divergence = if has_single_history { decision.divergence.clone() } else { None };
    let mut checked = CheckedRecoveryDecision {
        obstacle: find_obstacle_in_inputs(inputs, decision),
        recoveries_to_choose_from: decision.recoveries_to_choose_from.clone(),
        dirs_of_other_histories: decision.dirs_of_other_histories.clone(),
        divergence,
        ..CheckedRecoveryDecision::default()
    };

    let may_offer_salvage = checked.obstacle.is_none() && has_single_history;
    if may_offer_salvage
        && let Some(salvage) = &decision.newer_partial_state
        && let Some(state) = salvage.candidate.state_facts(inputs)
    {
        checked.newer_partial_recovery = Some(describe_recovery(inputs, salvage, state)?);
    }

    if let Some(divergence) = &checked.divergence {
        for choice in &mut checked.recoveries_to_choose_from {
            attribute_losses_to_divergence(divergence, choice.db_input, &mut choice.ledger);
        }
    }
    checked.start_predictions =
        inputs.indexes().map(|input| predict_start_in_cluster(inputs, decision, input)).collect();

    if let Some(chosen) = &decision.chosen
        && let Some(state) = chosen.candidate.state_facts(inputs)
    {
        add_chosen_recovery(&mut checked, inputs, chosen, state)?;
    } else {
        checked.missing_entries = entries_only_in_one_wal(inputs, decision)?;
    }

    Ok(checked)
}

/// Finds an obstacle that does not depend on the chosen state: an unreadable input, or a restore
/// whose backup or bump is unknown.
fn find_obstacle_in_inputs(
    inputs: &RecoveryInputs<'_>,
    decision: &RecoveryDecision,
) -> Option<RecoveryObstacle> {
    let unreadable_inputs = inputs.settings.unreadable_inputs.clone();
    if !unreadable_inputs.is_empty() {
        return Some(RecoveryObstacle::UnreadableInputs(unreadable_inputs));
    }

    decision
        .blocking_ambiguous_restore
        .map(|restore| RecoveryObstacle::AmbiguousRestore(restore.wal_input, restore.cause))
}

/// Adds the description of the `chosen` state to `checked`. The recovery itself is withheld if
/// there is an obstacle, which may also be found in the state.
fn add_chosen_recovery(
    checked: &mut CheckedRecoveryDecision,
    inputs: &RecoveryInputs<'_>,
    chosen: &RecoveryProposal,
    state: &StateFacts,
) -> Result<(), AgainstError> {
    let candidate = &chosen.candidate;
    let mut recovery = describe_recovery(inputs, chosen, state)?;
    if let Some(divergence) = &checked.divergence {
        attribute_losses_to_divergence(divergence, candidate.db_input, &mut recovery.ledger);
        recovery.left_out = recovery.ledger.iter().filter_map(LeftOut::from_ledger_line).collect();
    }

    if checked.obstacle.is_none() {
        let was_never_written_to = !state.has_stored_keys() && recovery.is_complete_and_intact();
        if candidate.facts(inputs).is_some_and(Facts::has_db_wal_conflict) {
            checked.obstacle = Some(RecoveryObstacle::DbAndWalDisagree);
        } else if was_never_written_to {
            checked.obstacle = Some(RecoveryObstacle::NoKeysWritten);
        } else {
            checked.recovery = Some(recovery);
        }
    }

    checked.restore_origin = candidate.restore_origin;
    checked.missing_entries = wal_entries_missing_from(chosen);
    if let Some(db) = candidate.opened(inputs).and_then(|opened| opened.database().ok()) {
        let (meta, _) = MetaRecords::read(&Store::new(db)).map_err(mvcc::Error::from)?;
        checked.meta = meta;
    }

    Ok(())
}

/// The entries of the inputs' own WALs that the state is proven to lack, with the keys that they
/// write.
fn wal_entries_missing_from(proposal: &RecoveryProposal) -> Vec<(UnsharedEntries, UnsharedWrites)> {
    let proposed_input = proposal.candidate.input_with_last_entry();

    let mut missing_ranges = Vec::new();
    for loss_check in &proposal.loss_report.reports {
        let is_about_input_itself = loss_check.origin == ledger::ReportedFileOrigin::InputItself;
        if !is_about_input_itself || loss_check.is_inconclusive() {
            continue;
        }
        let Some((first_index, last_index)) = loss_check.entries else {
            continue;
        };
        let Some(total_key_count) = loss_check.keys_written else { continue };

        let entry_range = UnsharedEntries::entries_missing_from(
            proposed_input,
            loss_check.input_index,
            first_index..=last_index,
        );
        let entry_count = last_index.saturating_sub(first_index).saturating_add(1);
        let sample_of_keys = loss_check.keys.iter().map(|KeyName(key)| key.clone()).collect();
        let missing_writes = UnsharedWrites {
            entries: entry_count,
            may_be_more: false,
            keys: sample_of_keys,
            count: total_key_count,
        };
        missing_ranges.push((entry_range, missing_writes));
    }

    missing_ranges
}

/// Gives the divergence as the cause of the losses from dbs that differ from the recovered one.
///
/// The ledger's reason for missing writes comes from comparing only two inputs. For diverged
/// members it wrongly suspects a restore, or takes the higher revision for the newer one. Reasons
/// that point to damage are kept.
fn attribute_losses_to_divergence(
    divergence: &DataDivergence,
    recovered_db_input: InputIndex,
    loss_checks: &mut [LedgerLine],
) {
    let possible_losses = loss_checks.iter_mut().filter(|loss_check| loss_check.is_possible_loss());

    for loss in possible_losses {
        let has_diverged = divergence
            .inputs_grouped_by_data
            .difference_between(recovered_db_input, loss.input_index)
            .is_some();
        let is_damage_a_likelier_cause = loss.cause.suggests_damage_in_recovered_data();
        if is_about_main_db(loss) && has_diverged && !is_damage_a_likelier_cause {
            loss.blame_divergence();
        }
    }
}

/// Returns each range of entries that one member's WAL has and another input lacks, with the keys
/// that these entries would change in that other input. This is for a report without a chosen
/// state.
fn entries_only_in_one_wal(
    inputs: &RecoveryInputs<'_>,
    decision: &RecoveryDecision,
) -> Result<Vec<(UnsharedEntries, UnsharedWrites)>, mvcc::Error> {
    let mut unshared_ranges = Vec::new();
    for range in decision.survey.entries_since_splits(&inputs.facts) {
        let UnsharedEntries { holding_input, lacking_input, .. } = range;
        let Some(raft_files) = inputs.opened(holding_input).and_then(Opened::raft_files) else {
            continue;
        };

        let live_keys = view_live_keys(inputs, lacking_input)?;
        let effective_writes = UnsharedWrites::from_wal_entries(
            &raft_files.log(),
            range.from..=range.to,
            live_keys.as_ref(),
        )?;
        if let Some(missing_writes) = effective_writes {
            unshared_ranges.push((range, missing_writes));
        }
    }

    Ok(unshared_ranges)
}

/// Returns the keys of `input` at its latest revision, or `None` if its db is unreadable.
fn view_live_keys<'i>(
    inputs: &RecoveryInputs<'i>,
    input: InputIndex,
) -> Result<Option<View<'i>>, mvcc::Error> {
    let has_readable_db = inputs.facts.for_input(input).is_some_and(|facts| facts.state.is_some());
    if !has_readable_db {
        return Ok(None);
    }

    let Some(opened) = inputs.opened(input) else { return Ok(None) };
    let Some(key_space) = open_key_space(opened)? else { return Ok(None) };
    View::latest(&key_space, inputs.progress).map(Some)
}

/// Describes `proposal` for the user: what it is made of, what it lacks, and how to restore it.
fn describe_recovery(
    inputs: &RecoveryInputs<'_>,
    proposal: &RecoveryProposal,
    state: &StateFacts,
) -> Result<Recovery, AgainstError> {
    let RecoveryProposal { candidate, loss_report: ledger, .. } = proposal;
    let join_report = candidate.merged_copies_report.clone().unwrap_or_default();
    let repaired_or_avoided_damage =
        [candidate.repaired_damage.as_slice(), &inputs.lost_write_findings].concat();
    let mut remaining_damage = candidate.remaining_damage.clone();
    remaining_damage.extend(candidate.restore_origin.and_then(check_restore_origin));

    let mut recovery = Recovery {
        taken: join_report.contributions,
        records_from_logs: join_report.records_only_in_wal,
        holes: [join_report.missing_data, recorded_data_gaps(inputs, proposal)].concat(),
        doubtful_keys: join_report.unverified_keys,
        rule: candidate.classify_by_origin(inputs),
        base: inputs.display_path(candidate.db_input),
        logs: candidate.wal_inputs().map(|input| inputs.display_path(input)).collect(),
        entries_applied: candidate.applied_entry_count,
        revision: state.revision,
        keys: state.keys,
        restored_with_bump: candidate.restore_origin.and_then(|origin| origin.bump_if_known),
        is_restore_proven: candidate.is_restore_proven(),
        repairs: repaired_or_avoided_damage,
        unsettled: remaining_damage,
        left_out: ledger.reports.iter().filter_map(LeftOut::from_ledger_line).collect(),
        ledger: ledger.reports.clone(),
        highest_revision: ledger.highest_revision,
        bump_revision: choose_revision_bump(proposal, state.revision),
        db_bytes: state.bytes,
        quota_bytes: inputs.settings.quota_bytes.unwrap_or(DEFAULT_QUOTA),
        quota_assumed: inputs.settings.quota_bytes.is_none(),
        ..Recovery::default()
    };

    if !recovery.fits_quota()
        && let Some(opened) = candidate.opened(inputs)
    {
        recovery.db_bytes = measure_db_without_history(opened, inputs)?.unwrap_or(state.bytes);
    }

    recovery.judge(Vec::new());
    Ok(recovery)
}

/// Reports the data that the db of `proposal` is marked as lacking, because an earlier salvage or a
/// redaction wrote that db.
fn recorded_data_gaps(inputs: &RecoveryInputs<'_>, proposal: &RecoveryProposal) -> Vec<Finding> {
    let candidate = &proposal.candidate;
    let Some(opened) = inputs.opened(candidate.db_input) else { return Vec::new() };
    let path = inputs.display_path(candidate.db_input);

    // A join reports its own holes, and a cluster that was restored from the db has accepted them.
    let are_gaps_settled =
        candidate.merged_copies_report.is_some() || candidate.restore_origin.is_some();
    let gaps = opened.salvage_record().filter(|_| !are_gaps_settled);
    let redaction = opened.is_redacted().then(|| redacted::finding(Severity::Damage, &path));
    gaps.map(|record| record.finding(Severity::Damage, &path))
        .into_iter()
        .chain(redaction)
        .collect()
}

/// Chooses a bump that raises `recovered_revision` above the highest revision of any input. It is
/// much larger if that revision is unknown.
fn choose_revision_bump(proposal: &RecoveryProposal, recovered_revision: i64) -> u64 {
    let mut gap_to_highest_revision =
        proposal.loss_report.highest_revision.abs_diff(recovered_revision);
    let is_earlier_bump_unknown =
        proposal.candidate.restore_origin.is_some_and(|origin| origin.bump_if_known.is_none());
    if proposal.loss_report.is_highest_served_revision_unknown || is_earlier_bump_unknown {
        gap_to_highest_revision += ALLOWANCE_FOR_UNKNOWN_BUMP;
    }

    bump_past(gap_to_highest_revision)
}

/// Returns a finding if the WAL of a restored cluster seems to have been replayed on the wrong
/// backup, or with the wrong `--bump-revision`. The user may have specified both.
fn check_restore_origin(origin: InferredRestore) -> Option<Finding> {
    if let Some(bump) = origin.bump_shown_by_wal {
        let message = format!(
            "the transaction conditions in the WAL suggest a revision bump of {bump} instead of \
             the specified value, so some replayed transactions may have taken the wrong branch"
        );
        return Some(Finding::damage(Code::RestoreUnknown, Place::File, message));
    }

    let InferredRestore {
        unexplained_revision_count: mismatches,
        explained_revision_count: matches,
        ..
    } = origin;
    if mismatches < MIN_SUSPICIOUS_MISMATCHES || mismatches <= matches {
        return None;
    }

    let message = format!(
        "{mismatches} of the revisions in the WAL's transaction conditions do not match the backup \
         ({matches} match). If the cluster was restored from a different backup, the writes made \
         by these transactions are lost"
    );
    Some(Finding::damage(Code::RestoreUnknown, Place::File, message))
}

/// Measures the bytes that the db of `opened` would take if it were rewritten with only its live
/// keys, without their history. This shows whether an oversized db can fit etcd's quota. Returns
/// `None` if it cannot be opened or rewritten.
fn measure_db_without_history(
    opened: &Opened,
    inputs: &RecoveryInputs<'_>,
) -> Result<Option<u64>, mvcc::Error> {
    let Ok(db) = opened.database() else { return Ok(None) };
    let Some(key_space) = open_key_space(opened)? else { return Ok(None) };

    let all_keys = mvcc::Part::all_keys_at_newest_revision();
    let live_records =
        Cut::keeping_live_records(&Store::new(db), &key_space, &all_keys, inputs.progress)?;
    let measurement = Rewrite::with_cut(db, live_records).and_then(|rewrite| {
        // Count the freelist and the tight packing of a db that is written for a server.
        rewrite.optimized_for_etcd_startup().measure(inputs.progress)
    });
    inputs.progress.go_on()?;

    Ok(measurement.ok().map(|rewritten| rewritten.size_bytes))
}
