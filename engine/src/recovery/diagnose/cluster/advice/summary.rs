//! The verdict on all inputs, and the one sentence that explains it.

use super::{
    cluster_id_mismatch::voters_with_other_cluster_id,
    context::{AdviceContext, ComparedInput, has_recoverable_db, needs_other_etcd_version},
    loss_findings::has_proven_loss,
    split_member_steps::summarize_split_members,
    start_steps::possible_loss_caveat,
    words::append_sentence,
};
use crate::{
    base::{
        finding::{Code, comma_list_up_to, counted},
        ids::MemberId,
    },
    recovery::{
        diagnose::{
            ServerStart, StartOutcome, Verdict,
            cluster::{
                choice::{
                    best_state::Recovery,
                    final_checks::{CheckedRecoveryDecision, RecoveryObstacle},
                },
                comparison::{
                    facts::Facts,
                    survey::{Kinship, Quorum},
                },
            },
        },
        input_index::PerInput,
        ledger::ReportedFileOrigin,
    },
};

/// Returns the verdict on all inputs together. Verdicts are ordered from best to worst.
pub(super) fn overall_verdict(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
) -> Verdict {
    let Some(chosen_verdict) = context.recovery_source().and_then(Facts::verdict) else {
        let mildest_verdict = context.facts.iter().filter_map(Facts::verdict).min();
        // If there are intact paths, choosing one of them would lose the data of the others.
        return mildest_verdict.unwrap_or(Verdict::SalvageOnly).max(Verdict::RecoverableWithLoss);
    };

    let is_source_only_bootstrapped = context
        .source
        .and_then(|source| context.input_at(source))
        .is_some_and(|source| source.standing.is_only_bootstrapped());
    if is_source_only_bootstrapped && context.facts.iter().all(has_only_bootstrap_or_nothing) {
        Verdict::Empty
    } else if !decision.is_recovery_complete() {
        chosen_verdict.max(Verdict::RecoverableWithLoss)
    } else if needs_action_before_start(context, decision) {
        chosen_verdict.max(Verdict::Recoverable)
    } else {
        chosen_verdict
    }
}

fn has_only_bootstrap_or_nothing(input: &Facts) -> bool {
    input.has_only_bootstrap_entries() || input.is_wiped()
}

/// Whether the user must act before the cluster can run, even if the chosen data is complete. The
/// verdict is then `Recoverable` at best.
fn needs_action_before_start(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
) -> bool {
    let has_unreadable_input =
        matches!(decision.obstacle, Some(RecoveryObstacle::UnreadableInputs(_)));
    let is_chosen_unsafe = context.source.is_some_and(|recovery_source| {
        let facts = context.facts.for_input(recovery_source);
        facts.is_some_and(|facts| decision.is_unsafe_to_start(recovery_source, facts))
    });
    let has_dir_on_other_timeline = !decision.dirs_of_other_histories.is_empty();

    let is_only_voter_unusable = context.has_single_voter() && !context.has_intact_quorum();
    let is_one_member_checked_alone = context.facts.len() <= 1;
    let has_too_few_voters =
        is_only_voter_unusable || (!is_one_member_checked_alone && lacks_majority(context));

    context.is_election_blocked()
        || is_chosen_unsafe
        || has_unreadable_input
        || context.wiped_voter_count() > 0
        || context.has_finding(Code::DbLocked)
        || context.facts.iter().any(needs_other_etcd_version)
        || has_dir_on_other_timeline
        || (has_too_few_voters && !context.has_running_member())
}

/// Returns whether the cluster has several voters, and the intact ones among the inputs cannot
/// elect a leader. Returns `false` if the membership is unknown.
fn lacks_majority(context: &AdviceContext<'_>) -> bool {
    context.quorum().is_some_and(|quorum| !quorum.majority && quorum.conf.voters.len() > 1)
}

/// Returns the text after the verdict, in up to three sentences: the most important fact about the
/// data, any hindrance such as a lock or an alarm, and whether enough voters can start.
pub(super) fn summarize_diagnosis(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
) -> String {
    if let Some(summary) = summarize_split_members(context).filter(|_| decision.obstacle.is_none())
    {
        return summary;
    }

    let is_running = context.has_running_member();
    if decision.obstacle.is_none() && decision.recovery.is_none() && !is_running {
        return explain_no_choice(context).to_owned();
    }

    let mut sentences = Vec::from_iter(wiped_voters_sentence(context));
    sentences.extend(bootstrapped_voters_sentence(context));
    sentences.extend(data_sentence(context, decision));
    sentences.extend(members_down_sentence(context));
    sentences.extend(hindrance_sentence(context, decision).map(str::to_owned));
    let is_quorum_in_question = || !is_running || lacks_majority(context);
    if let Some(quorum) = quorum_with_known_voters(context)
        && is_quorum_in_question()
    {
        sentences.push(quorum_sentence(context, decision, quorum));
    }
    sentences.extend(learner_limit_sentence(decision));

    sentences
        .into_iter()
        .reduce(|text, sentence| append_sentence(&text, &sentence))
        .unwrap_or_default()
}

fn quorum_with_known_voters<'g>(context: &AdviceContext<'g>) -> Option<&'g Quorum> {
    context.quorum().filter(|quorum| !quorum.conf.voters.is_empty())
}

fn wiped_voters_sentence(context: &AdviceContext<'_>) -> Option<String> {
    let count = context.wiped_voter_count() as u64;
    (count > 0).then(|| {
        counted(count, "voting member has lost its data", "voting members have lost their data")
    })
}

fn bootstrapped_voters_sentence(context: &AdviceContext<'_>) -> Option<String> {
    let count = context.inputs().filter(|it| it.standing.is_only_bootstrapped()).count() as u64;
    let voters = counted(count, "voting member was", "voting members were");
    (count > 0).then(|| format!("{voters} started on an empty data dir"))
}

/// Names the members that are down although others are running.
fn members_down_sentence(context: &AdviceContext<'_>) -> Option<String> {
    let dirs = context.dirs_of_members_down();
    (!dirs.is_empty()).then(|| format!("etcd is not running on {}", context.path_list(&dirs)))
}

/// Returns the most important fact about the data: an unreadable input, running members, another
/// obstacle to a recovery, or what the recovery achieves.
fn data_sentence(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
) -> Option<String> {
    let running_count = context.facts.iter().filter(|input| input.running).count() as u64;
    let sentence = match &decision.obstacle {
        Some(RecoveryObstacle::UnreadableInputs(inputs))
            if context.have_all_kept_changing(inputs) =>
        {
            format!(
                "the files of {} kept changing, and were not checked",
                context.path_list(inputs)
            )
        }
        Some(RecoveryObstacle::UnreadableInputs(inputs)) => {
            format!("{} cannot be read", context.path_list(inputs))
        }
        _ if running_count > 0 => {
            counted(running_count, "member is running", "members are running")
        }
        Some(RecoveryObstacle::AmbiguousRestore(..)) => {
            "cannot determine from the WAL which backup the cluster was restored from".to_owned()
        }
        Some(RecoveryObstacle::DbAndWalDisagree) => {
            "the db and the WAL contain different data".to_owned()
        }
        Some(RecoveryObstacle::NoKeysWritten) => "the db contains no keys".to_owned(),
        None => recovery_sentence(context, decision, decision.recovery.as_ref()?)?,
    };
    Some(sentence)
}

/// Says what `recovery` loses, or else what it repairs. Returns `None` if it does neither, and the
/// sentence about the quorum is enough.
fn recovery_sentence(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
    recovery: &Recovery,
) -> Option<String> {
    const MAX_LISTED_PATHS: usize = 2;

    let Recovery { base: source_path, unsettled: unverified_values, .. } = recovery;
    let does_quorum_sentence_follow = quorum_with_known_voters(context).is_some();
    let sentence = if has_proven_loss(recovery) {
        match adjacent_file_with_loss(recovery) {
            Some(path) => format!("the recovered data is missing writes that are in {path}"),
            None => "some writes cannot be recovered".to_owned(),
        }
    } else if !unverified_values.is_empty() {
        "some values could not be verified".to_owned()
    } else if !recovery.is_complete_and_intact() {
        let possible_losses = recovery.ledger.iter().filter(|report| report.is_possible_loss());
        let mut paths = Vec::from_iter(possible_losses.map(|report| &report.path));
        paths.dedup();
        format!(
            "the recovered data may not include every write from {}",
            comma_list_up_to(paths, MAX_LISTED_PATHS)
        )
    } else if overall_verdict(context, decision) == Verdict::RecoverableWithLoss {
        "later writes may be missing from all of these files".to_owned()
    } else if recovery.is_joined() {
        "the data can be recovered by combining the damaged files".to_owned()
    } else if moving_files_repairs_all(context, decision) {
        "no data is lost".to_owned()
    } else if !recovery.repairs.is_empty() {
        "the db can be repaired".to_owned()
    } else if !does_quorum_sentence_follow {
        format!("{source_path} can be restored")
    } else {
        return None;
    };
    Some(sentence)
}

/// Names the most important lock, refusal, removal or alarm that any input has a finding about.
fn hindrance_sentence(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
) -> Option<&'static str> {
    let has_wrong_member_list = decision
        .start_predictions
        .iter()
        .flatten()
        .any(|prediction| prediction.has_wrong_member_list);
    let refusal = if has_wrong_member_list {
        "the member list in the db is wrong"
    } else {
        "the files are not compatible with this etcd release"
    };

    let sentence_by_code = [
        (Code::DbLocked, "another process has locked the db"),
        (Code::RefusingRelease, refusal),
        (Code::Removed, "a member was removed"),
        (Code::Corrupt, "the CORRUPT alarm is active"),
        (Code::Nospace, "the NOSPACE alarm is active"),
    ];
    sentence_by_code
        .into_iter()
        .find_map(|(code, sentence)| context.has_finding(code).then_some(sentence))
}

/// Returns the explanation for the first member that starts only if etcd allows more learners.
fn learner_limit_sentence(decision: &CheckedRecoveryDecision) -> Option<String> {
    let predictions = decision.start_predictions.iter().flatten();
    predictions
        .filter(|prediction| prediction.max_learners.is_some())
        .find_map(|prediction| prediction.why.clone())
}

/// Says whether the voters among the inputs can start and form a quorum, and if not, why.
fn quorum_sentence(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
    quorum: &Quorum,
) -> String {
    let voters = quorum.conf.voters.len();
    let voters_among_inputs = quorum.here.len();
    let intact = quorum.intact.len();

    if voters == 1 {
        if !quorum.majority && voters_among_inputs == 0 {
            return format!(
                "the data dir of {} is not among the inputs",
                only_voter_phrase(quorum)
            );
        }
        return describe_only_voter(context, decision, quorum);
    }

    if quorum.majority {
        let damaged = context.count_damaged_members(&quorum.intact);
        if context.must_move_damaged_files(&quorum.intact) {
            format!("{intact} of {voters} voters can start after the damaged files are moved away")
        } else if damaged > 0 {
            format!(
                "{intact} of {voters} voters have all their data, including {damaged} with \
                 damaged files"
            )
        } else {
            format!("{intact} of {voters} voters are intact")
        }
    } else if !voters_with_other_cluster_id(context).is_empty() {
        "the members have different cluster ids".to_owned()
    } else if voters_among_inputs >= quorum.conf.majority() {
        format!("too few voters have usable files to form a quorum ({intact} of {voters} voters)")
    } else {
        format!("these files are not enough to form a quorum ({intact} of {voters} voters)")
    }
}

/// Whether the summary may say that no data is lost: the cluster has one voter, and it gets all its
/// data back once its damaged files are moved away. Nothing may hint at further writes, such as a
/// newly created WAL, or leftover files with data that the member lacks (`strays`).
fn moving_files_repairs_all(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
) -> bool {
    let needs_files_moved = |quorum: &Quorum| context.must_move_damaged_files(&quorum.intact);
    let hints_at_more_writes = |input: &Facts| {
        let has_leftovers_with_unique_data = !input.strays.is_empty();
        let has_lost_earlier_wal = input.has(Code::NewWal);
        has_lost_earlier_wal || has_leftovers_with_unique_data
    };
    context.has_single_voter()
        && context.has_intact_quorum()
        && context.quorum().is_some_and(needs_files_moved)
        && context.recovery_source().is_some_and(Facts::is_data_dir)
        && decision.divergence.is_none()
        && !context.facts.iter().any(hints_at_more_writes)
        && possible_loss_caveat(context, decision).is_none()
}

/// Returns how a message refers to a cluster's single voter, which is not its only member if there
/// are learners.
fn only_voter_phrase(quorum: &Quorum) -> &'static str {
    if quorum.conf.learners.is_empty() { "the only member" } else { "the only voting member" }
}

/// Predicts what happens if etcd is started on the unchanged data dir of a cluster's only voter.
fn describe_only_voter(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
    quorum: &Quorum,
) -> String {
    let voters_among_inputs = &quorum.here;
    let data_dir = most_trusted_dir_of(context, voters_among_inputs);
    let prediction =
        data_dir.and_then(|dir| decision.start_predictions.for_input(dir.index)?.as_ref());
    let is_release_untested = data_dir.is_some_and(|dir| dir.facts.has(Code::UntestedRelease));
    let is_voter_intact = context.has_intact_quorum();
    let must_move_files = is_voter_intact && context.must_move_damaged_files(&quorum.intact);

    let may_start_with_right_flags =
        prediction.is_none_or(ServerStart::can_start_with_correct_data);
    let member = only_voter_phrase(quorum);
    match (prediction.map(|prediction| prediction.outcome), prediction) {
        (Some(StartOutcome::Fails), _) if must_move_files => {
            "etcd will not start until the damaged files are moved away".to_owned()
        }
        _ if must_move_files => "move the damaged files away before you start etcd".to_owned(),
        (Some(StartOutcome::Fails), _) => format!("{member} cannot start"),
        (Some(StartOutcome::WrongData), _) => format!("{member} would serve wrong data"),
        (Some(StartOutcome::Unsupported), _) => {
            "using that etcd release would be an unsupported downgrade".to_owned()
        }
        (Some(StartOutcome::Starts), _) if is_voter_intact => format!("{member} can start"),
        _ if is_voter_intact && may_start_with_right_flags => {
            format!("{member} has all its data")
        }
        (_, Some(prediction)) if is_release_untested && is_voter_intact => format!(
            "no damage was found, but etcdsnap has not been tested with etcd {}",
            prediction.version
        ),
        (_, Some(ServerStart { why: Some(why), .. })) => {
            format!("cannot determine whether {member} will start with the correct data: {why}")
        }
        _ => "do not start etcd with these files".to_owned(),
    }
}

/// Returns a data dir of one of `members`, preferably one with a trusted WAL.
fn most_trusted_dir_of<'g>(
    context: &AdviceContext<'g>,
    members: &[MemberId],
) -> Option<ComparedInput<'g>> {
    let trusted_dir = context.trusted_dirs_of(members).first().copied();
    trusted_dir.or_else(|| {
        context.inputs().find(|input| input.facts.is_data_dir() && input.belongs_to_one_of(members))
    })
}

/// Returns a path for the summary to name, if all writes known to be missing from the recovery are
/// in files found next to the inputs: leftovers in a data dir, or other backups in a folder.
/// Returns `None` if there is no such loss, or any other loss too.
fn adjacent_file_with_loss(recovery: &Recovery) -> Option<&str> {
    let losses = || recovery.ledger.iter().filter(|report| report.is_proven_loss());
    let parts_without_intact_copy = &recovery.holes;
    let are_all_losses_in_unused_files = parts_without_intact_copy.is_empty()
        && losses().all(|report| {
            matches!(
                report.origin,
                ReportedFileOrigin::UnusedFileInDataDir
                    | ReportedFileOrigin::UnchosenFileInBackupFolder
            )
        });
    let first_loss = losses().next()?;
    are_all_losses_in_unused_files.then_some(first_loss.path.as_str())
}

/// Returns the summary that explains why no input was chosen for recovery.
fn explain_no_choice(context: &AdviceContext<'_>) -> &'static str {
    let has_usable_data = context.facts.iter().any(has_recoverable_db);
    match context.survey.kinship() {
        Kinship::Clusters(_) => "these members belong to different clusters",
        Kinship::Histories { .. } => "the timelines of these members have diverged",
        Kinship::One if has_usable_data => {
            "the inputs differ, and etcdsnap cannot determine which is correct"
        }
        Kinship::One if context.facts.iter().all(Facts::never_stored_data) => {
            match context.facts.iter().any(|input| input.has(Code::WalMissing)) {
                true => "no db has a record, and a WAL is missing",
                false => "nothing was ever stored here",
            }
        }
        Kinship::One => "none of the inputs contains intact data",
    }
}
