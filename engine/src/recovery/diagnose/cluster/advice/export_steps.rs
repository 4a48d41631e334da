//! The steps that save data which a recovery cannot put into a new cluster.

use std::path::PathBuf;

use super::{
    context::AdviceContext,
    recover_command::recovery_output_name,
    step::{Step, step},
    task::Task,
};
use crate::{
    base::finding::Code,
    recovery::diagnose::{Way, cluster::comparison::facts::Facts},
};

/// Adds the step that exports the v2 API keys of `recovery_source` to a JSON file, if it has any.
pub(super) fn add_v2_export_step(
    context: &AdviceContext<'_>,
    recovery_source: &Facts,
    steps: &mut Vec<Step>,
) {
    if recovery_source.has(Code::V2Data) {
        let output = format!("{}-v2.json", recovery_output_name(context, recovery_source)).into();
        let export = Task::ExportV2 {
            input: recovery_source.path.clone(),
            wal_dir: recovery_source.given_wal_dir.clone(),
            output,
        };
        let why = "export the v2 API keys to a file before you remove the old data dir. These \
            keys are not copied to a new cluster";
        steps.push(step(why, context.command_line(&export)));
    }
}

/// Adds the steps for a member whose db and WAL contain different data: save a snapshot by each
/// recovery method, and then diagnose each snapshot. The user must decide which is correct.
pub(super) fn add_db_wal_conflict_steps(
    context: &AdviceContext<'_>,
    recovery_source: &Facts,
    steps: &mut Vec<Step>,
) {
    let output_name = recovery_output_name(context, recovery_source);
    let mut outputs = Vec::new();
    for (number, method) in (1..).zip(recovery_source.recovery_methods()) {
        let requires_db_to_match_wal = *method == Way::Plain;
        let method = if requires_db_to_match_wal { &Way::NoWal } else { method };
        let output = PathBuf::from(format!("{output_name}-{number}.db"));
        let wal_since_restore = recovery_source.log.as_ref().filter(|log| log.restored.is_some());
        let why = match (method, wal_since_restore) {
            (Way::FromWal, Some(log)) => {
                let warning = log.dependent_writes_warning();
                format!(
                    "save the post-restore writes, which exist only in the \
                     WAL{warning}"
                )
            }
            (method, _) => format!("save {}", describe_saved_data(method)),
        };
        let save = Task::save_data_dir(recovery_source, method.clone(), output.clone());
        steps.push(step(why, context.command_line(&save)));
        outputs.push(output);
    }

    for output in outputs {
        let why = format!(
            "check {} if it contains the correct data. This command prints recovery instructions",
            output.display()
        );
        steps.push(step(why, context.command_line(&Task::diagnose_alone(output))));
    }
}

/// Names the data that `recovery_method` saves, in words that follow "save".
fn describe_saved_data(recovery_method: &Way) -> &'static str {
    match recovery_method {
        Way::Plain | Way::Received(_) => "the data of the db",
        Way::NoWal => "the data in the db alone",
        Way::FromWal => "the data of the WAL alone",
        Way::LogOf { .. } => "the result of applying the WAL to the db",
        Way::To(_) => "the data up to the last intact WAL entry",
    }
}
