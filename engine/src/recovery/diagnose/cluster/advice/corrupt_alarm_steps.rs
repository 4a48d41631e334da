//! The steps that disarm the CORRUPT alarm. The alarm stays active after the member that caused it
//! is gone, and only a comparison of all voters shows which member that is.

use std::path::PathBuf;

use super::{
    context::AdviceContext,
    etcdctl::{EtcdctlCommands, with_retries},
    step::{Step, step, with_condition},
    task::Task,
};
use crate::base::finding::Code;

/// Returns whether the CORRUPT alarm is active in the data chosen for recovery. Other inputs are
/// ignored, because a lagging member may not have seen the alarm being disarmed.
pub(super) fn is_corrupt_alarm_active(context: &AdviceContext<'_>) -> bool {
    context.recovery_source().is_some_and(|recovery_source| recovery_source.has(Code::Corrupt))
}

/// Returns the step that repeats the diagnosis with the data dirs of all voters, to find the member
/// that caused a CORRUPT alarm. The command has placeholders for the missing dirs. Returns `None`
/// if there is no such alarm or no voter is missing.
pub(super) fn find_corrupt_member_step(context: &AdviceContext<'_>) -> Option<Step> {
    let absent_voter_count = context.absent_voters().len();
    if !is_corrupt_alarm_active(context) || absent_voter_count == 0 {
        return None;
    }

    let placeholders = |dir_kind: &'static str| {
        (1..=absent_voter_count)
            .map(move |number| PathBuf::from(format!("/path/to/other-{dir_kind}-{number}")))
    };
    let mut paths = context.input_paths();
    paths.extend(placeholders("member"));
    let mut wal_dirs = context.given_wal_dirs();
    let needs_wal_dir_per_member = !wal_dirs.is_empty();
    if needs_wal_dir_per_member {
        wal_dirs.extend(placeholders("wal"));
    }

    let why = "compare the data dirs of all voters, using copies from the other nodes. The \
        CORRUPT alarm may not identify the corrupt member";
    Some(step(why, context.command_line(&Task::Doctor { paths, wal_dirs })))
}

/// Returns the step that disarms the CORRUPT alarm after the corrupt members are replaced. A voter
/// whose data dir was not examined may be corrupt too, so the step then requires that it was
/// replaced as well.
pub(super) fn disarm_corrupt_alarm_step(
    context: &AdviceContext<'_>,
    etcdctl: &EtcdctlCommands,
) -> Step {
    let why = format!(
        "disarm the CORRUPT alarm once all members are running. Until it is disarmed, the cluster \
         refuses reads and writes{}",
        etcdctl.password_hint()
    );
    let disarm = step(why, with_retries(&etcdctl.line(&["alarm", "disarm"])));
    if context.absent_voters().is_empty() {
        return disarm;
    }
    with_condition(
        disarm,
        "only if you have replaced each voter whose data dir is not among the inputs",
    )
}
