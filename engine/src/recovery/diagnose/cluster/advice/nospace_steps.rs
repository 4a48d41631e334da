//! The steps that make a started cluster accept writes again after it ran out of space.

use super::{
    context::{AdviceContext, is_startable},
    corrupt_alarm_steps::is_corrupt_alarm_active,
    etcdctl::{EtcdctlCommands, with_retries},
    node_commands::ClusterNodes,
    step::{Step, step},
};
use crate::recovery::diagnose::cluster::choice::final_checks::CheckedRecoveryDecision;

/// A compaction and a defragmentation of a full db take longer than etcdctl usually waits.
const LONG_TIMEOUT_FLAG: &str = "--command-timeout=10m";

/// Adds the steps that compact, defragment and disarm the NOSPACE alarm, if that is active in the
/// data chosen for recovery. `urls_by_voter` has the client URLs of those running by then.
pub(super) fn add_clear_nospace_steps(
    nodes: &ClusterNodes<'_>,
    urls_by_voter: &[Vec<String>],
    steps: &mut Vec<Step>,
) {
    let context = nodes.context;
    let state = context.recovery_source_state();
    let Some(state) = state.filter(|state| state.nospace) else { return };

    // Each member must be defragmented once.
    let one_url_per_voter: Vec<String> =
        urls_by_voter.iter().filter_map(|urls| urls.first().cloned()).collect();
    let all_members = EtcdctlCommands::new(nodes, &one_url_per_voter);
    let are_all_members_running =
        context.facts.iter().all(|input| input.running || input.is_backup_file);
    let timing = if are_all_members_running { "" } else { " once the members are running" };
    let mut note_for_first_step = format!(
        "{timing}. The NOSPACE alarm is active, so the cluster rejects writes until you disarm \
         the alarm{}",
        all_members.password_hint()
    );

    // A server refuses to compact the same revision twice.
    let has_uncompacted_revisions = state.compact_revision < state.revision;
    if has_uncompacted_revisions {
        let first_url = one_url_per_voter.get(..1).unwrap_or_default();
        let first_member = EtcdctlCommands::new(nodes, first_url);
        let status = first_member.line(&["endpoint", "status", "--write-out=json"]);
        let print_revision =
            format!("{status} | grep -o '\"revision\":[0-9]*' | grep -o '[0-9]*$'");
        let compact = first_member.line(&[LONG_TIMEOUT_FLAG, "compact", "--physical"]);
        steps.push(step(
            format!("compact the history up to the current revision{note_for_first_step}"),
            with_retries(&format!("{compact} $({print_revision})")),
        ));
        note_for_first_step.clear();
    }

    steps.push(step(
        format!(
            "defragment each member to free the space{note_for_first_step}. A member does not \
             answer requests during defragmentation"
        ),
        with_retries(&all_members.line(&[LONG_TIMEOUT_FLAG, "defrag"])),
    ));
    steps.push(step(
        "disarm the alarm. If the alarm recurs, the data itself is too large and members need a \
         larger --quota-backend-bytes",
        with_retries(&all_members.line(&["alarm", "disarm"])),
    ));
}

/// Returns whether the steps that clear a NOSPACE alarm (compact, defragment, disarm) belong before
/// the recovery steps. It does not test whether that alarm is active.
///
/// Those steps need a running member. They must wait if members have diverged, since compaction
/// discards the revisions to compare, or if a CORRUPT alarm is active, since etcd then refuses to
/// compact. They also wait if a later step starts stopped members, because each of those must be
/// defragmented too.
pub(super) fn should_clear_nospace_first(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
) -> bool {
    let will_start_members = context.has_intact_quorum()
        && context.facts.iter().any(|input| is_startable(input) && !input.running);
    let needs_history_for_comparison = decision.divergence.is_some();
    let etcd_refuses_compaction = is_corrupt_alarm_active(context);

    context.has_running_member()
        && !needs_history_for_comparison
        && !etcd_refuses_compaction
        && !will_start_members
}
