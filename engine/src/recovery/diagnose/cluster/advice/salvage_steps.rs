//! The last resort: steps that recover incomplete data.

use super::{
    context::AdviceContext,
    new_cluster_steps::{key_count_clause, quorum_lost_clause},
    recover_command::{MIN_REVISION_BUMP, RestoredWithBumpFlag, recover_task},
    step::{Step, step, step_with_loss_warning, with_condition},
};
use crate::{
    base::finding::{Code, counted},
    recovery::diagnose::Verdict,
    recovery::diagnose::cluster::{
        choice::final_checks::CheckedRecoveryDecision, comparison::given::RecoverySettings,
    },
};

const IF_NO_OTHER_COPY: &str =
    "only if no other member or backup is available as an additional input";

/// Returns the last-resort step that recovers the newest data although parts of it are missing, or
/// `None` if there is nothing to salvage. Its condition tells the user when to prefer it to a
/// consistent recovery or another copy.
pub(super) fn salvage_step(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
    user_options: &RecoverySettings,
) -> Option<Step> {
    let Some(salvage) = &decision.newer_partial_recovery else {
        return salvage_db_without_wal_step(context, user_options);
    };

    let unverified = match salvage.doubtful_keys.len() {
        0 => String::new(),
        count => {
            format!(" ({})", counted(count as u64, "key is unverified", "keys are unverified"))
        }
    };
    let why = format!(
        "salvage the data at revision {}{}{unverified}. The data is incomplete (see the warnings) \
         and may not match any past state of the cluster",
        salvage.revision,
        key_count_clause(salvage),
    );
    let output_name = format!("salvaged-{}", salvage.revision);
    let command = salvage_command(context, user_options, &output_name, salvage.bump_revision);

    let only_if = if decision.recovery.is_some() {
        "only if you need newer data than the recovery above provides, even if that data is \
         inconsistent"
    } else {
        IF_NO_OTHER_COPY
    };
    let mut step = step_with_loss_warning(why, command);
    step.writes_salvage = true;
    Some(with_condition(step, &format!("{only_if}{}", quorum_lost_clause(context))))
}

/// Returns the salvage step if the only input is a data dir whose db opens but is damaged,
/// and which has no WAL to identify its member. Otherwise returns `None`. Such a db is only
/// pieced together on request, so the step cannot name a revision.
fn salvage_db_without_wal_step(
    context: &AdviceContext<'_>,
    user_options: &RecoverySettings,
) -> Option<Step> {
    let [input] = context.facts else { return None };
    let has_no_wal_to_identify_member = input.is_data_dir() && input.member.is_none();
    let cannot_open_db = [Code::DbMissing, Code::DbBlank, Code::DbUnreadable, Code::BigEndian]
        .map(|code| input.has(code));
    let has_readable_pages =
        input.verdict() == Some(Verdict::SalvageOnly) && !cannot_open_db.contains(&true);
    if !(has_no_wal_to_identify_member && has_readable_pages) {
        return None;
    }

    let why = "salvage the readable data for a new cluster. Unlike `salvage`, this command keeps \
        the member list and bumps the revision";
    let command = salvage_command(context, user_options, "salvaged", MIN_REVISION_BUMP);
    Some(with_condition(step(why, command), IF_NO_OTHER_COPY))
}

/// Returns the `recover` command line that writes the newest data although parts of it are missing.
fn salvage_command(
    context: &AdviceContext<'_>,
    user_options: &RecoverySettings,
    output_name: &str,
    new_cluster_bump: u64,
) -> String {
    let with_salvage = RecoverySettings { prefers_salvage: true, ..user_options.clone() };
    let task = recover_task(
        context,
        &with_salvage,
        RestoredWithBumpFlag::AsUserTypedIt,
        output_name,
        new_cluster_bump,
    );
    context.command_line(&task)
}
