//! The steps if no input was chosen for recovery.

use std::path::{Path, PathBuf};

use super::{
    context::{AdviceContext, has_recoverable_db},
    step::{Step, step, step_with_loss_warning},
    step_list::StepList,
    task::Task,
};
use crate::{
    base::finding::Code,
    recovery::{
        diagnose::{
            Verdict, Way,
            cluster::{
                choice::{best_state::Choice, final_checks::CheckedRecoveryDecision},
                comparison::facts::{Facts, LogFacts},
            },
        },
        input_index::{InputIndex, PerInput},
    },
};

/// Adds the steps for the case that no input was chosen. With several candidate states, the user
/// compares them and picks one. Otherwise the steps save what is left of each input.
pub(super) fn add_undecided_steps(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
    next: &mut StepList,
) {
    if let [first, second, ..] = decision.recoveries_to_choose_from.as_slice() {
        next.steps.extend(compare_choices_step(context, first, second));
        next.add_with_headline(
            "see where the inputs differ",
            check_each_choice_steps(context, decision),
        );
        return;
    }

    let steps = &mut next.steps;
    for (input_number, input) in (1..).zip(context.facts) {
        add_received_db_steps(context, input_number, input, steps);
        add_post_restore_step(context, input_number, input, steps);

        // An intact path needs no salvage, and salvage cannot read big-endian files.
        let has_unconditional_step = steps.iter().any(|step| step.only_if.is_none());
        let has_loss_without_remedy =
            input.verdict() == Some(Verdict::RecoverableWithLoss) && !has_unconditional_step;
        let needs_salvage =
            input.verdict() == Some(Verdict::SalvageOnly) || has_loss_without_remedy;
        let can_salvage_read_it = !input.has(Code::BigEndian);
        let is_salvage_already_offered = decision.newer_partial_recovery.is_some();
        if needs_salvage && can_salvage_read_it && !is_salvage_already_offered {
            steps.push(list_readable_data_step(context, input));
        }
    }
    next.set_headline_if_unset(["find an intact backup, or save the data that is still readable"]);
}

/// Returns the step that compares the dbs on which two choices are based. Returns `None` if either
/// is unusable, or if both are the same.
fn compare_choices_step(
    context: &AdviceContext<'_>,
    first: &Choice,
    second: &Choice,
) -> Option<Step> {
    let usable_db_path = |choice: &Choice| {
        let db_input = context.facts.for_input(choice.db_input)?;
        has_recoverable_db(db_input).then(|| db_input.path.clone())
    };
    let first_path = usable_db_path(first)?;
    let second_path = usable_db_path(second)?;
    if first_path == second_path {
        return None;
    }

    let have_timelines_diverged =
        first.ledger.iter().chain(&second.ledger).any(|report| report.has_diverged());
    let why = if have_timelines_diverged {
        "compare the inputs to see what each one contains. Their timelines have diverged"
    } else {
        "compare the inputs to see which is correct. One of them may be damaged"
    };
    Some(step(why, context.command_line(&Task::Diff(first_path, second_path))))
}

/// Adds the steps that save and check a db that the member of `data_dir` received from its leader,
/// if there is one to recover from. `input_number` makes the output file name unique.
fn add_received_db_steps(
    context: &AdviceContext<'_>,
    input_number: usize,
    data_dir: &Facts,
    steps: &mut Vec<Step>,
) {
    let received_db = data_dir.recovery_methods().iter().find_map(|method| match method {
        Way::Received(path) => Some(path),
        _ => None,
    });
    let Some(received_db) = received_db else { return };

    let output = PathBuf::from(format!("received-{input_number}.db"));
    let save = Task::Save {
        input: received_db.clone(),
        is_file: true,
        wal_dir: None,
        way: Way::Plain,
        output: output.clone(),
    };
    let why_save = "save the db that this member received from the leader, unless another member \
        has the same data. If the cluster is still running, just start the member instead";
    steps.push(step(why_save, context.command_line(&save)));

    let why_check = "check the saved db. This command prints restore instructions";
    steps.push(step(why_check, context.command_line(&Task::diagnose_alone(output))));
}

/// Returns the step that lists what a salvage of `input` would save, without writing anything.
fn list_readable_data_step(context: &AdviceContext<'_>, input: &Facts) -> Step {
    let dry_run = Task::SurveySalvage {
        input: input.path.clone(),
        wal_dir: input.given_wal_dir.clone(),
        output: salvage_output_name(&input.path),
    };
    let why = "list what can still be read from these files. If you have intact backups, restore \
        the newest one instead";
    step(why, context.command_line(&dry_run))
}

/// Returns a `doctor` step for each state that the user can choose to recover, limited to the
/// inputs of that state. A state that uses all inputs gets no step, because that check would repeat
/// this answer.
pub(super) fn check_each_choice_steps(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
) -> Vec<Step> {
    let mut steps = Vec::new();
    for choice in &decision.recoveries_to_choose_from {
        let omits_an_input = choice.inputs_for_recover_command.len() < context.facts.len();
        if omits_an_input {
            let why = format!(
                "check {} alone if you want to continue with that data. Keep copies of the other \
                 inputs",
                choice.in_words()
            );
            steps.push(step_with_loss_warning(
                why,
                context.command_line(&doctor_task_limited_to(
                    context,
                    &choice.inputs_for_recover_command,
                )),
            ));
        }
    }
    steps
}

/// Returns the `doctor` task for the `selected` inputs. A data dir that contains another input is
/// replaced by its `member` directory, so that the other input is not found again.
fn doctor_task_limited_to(context: &AdviceContext<'_>, selected: &[InputIndex]) -> Task {
    let contains_rejected_input = |dir: &Path| {
        context
            .facts
            .with_input_indexes()
            .any(|(index, input)| !selected.contains(&index) && input.path.starts_with(dir))
    };

    let mut paths = Vec::new();
    let mut wal_dirs = Vec::new();
    for input in selected.iter().filter_map(|index| context.facts.for_input(*index)) {
        let member_dir = input.path.join("member");
        // A rejected input may lie in a chosen data dir, beside `member`.
        let is_data_dir_with_rejected_input =
            member_dir.is_dir() && contains_rejected_input(&input.path);
        if is_data_dir_with_rejected_input {
            paths.push(member_dir);
        } else {
            paths.push(input.path.clone());
        }
        wal_dirs.extend(input.given_wal_dir.clone());
    }
    Task::Doctor { paths, wal_dirs }
}

/// Adds the step that saves the writes made since a restore, if only the WAL of the restored
/// `member` is left. A restore puts the older keys only into the db, so the WAL cannot supply them.
/// `input_number` makes the output file name unique.
fn add_post_restore_step(
    context: &AdviceContext<'_>,
    input_number: usize,
    member: &Facts,
    steps: &mut Vec<Step>,
) {
    let has_lost_restored_db = member.has(Code::RestoredLog);
    if !has_lost_restored_db || !member.recovery_methods().contains(&Way::FromWal) {
        return;
    }

    let output = PathBuf::from(format!("written-since-restore-{input_number}.db"));
    let save = Task::save_data_dir(member, Way::FromWal, output);
    let warning = member.log.as_ref().map(LogFacts::dependent_writes_warning).unwrap_or_default();
    let why = format!(
        "save the writes made to {} since the restore. The result omits older keys, which exist \
         only in the original backup. To recover those keys too, specify that backup as an \
         additional input{warning}",
        member.path.display()
    );
    steps.push(step_with_loss_warning(why, context.command_line(&save)));
}

/// Returns the name for the salvaged copy of `input`. `salvage` refuses a name that implies
/// compression or encryption, so a file keeps its extension only if that is `.db`.
fn salvage_output_name(input: &Path) -> PathBuf {
    let name = input.file_name().map_or("member".into(), |name| name.to_string_lossy());
    let has_other_extension = || !input.is_dir() && !name.ends_with(".db");
    match name.split_once('.') {
        Some((stem, _extensions)) if has_other_extension() => format!("salvaged-{stem}.db").into(),
        _ => format!("salvaged-{name}").into(),
    }
}
