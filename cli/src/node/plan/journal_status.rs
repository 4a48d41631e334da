//! Decides whether the last journal still counts, and which request resumes it.

use etcdsnap_engine::time::Time;

use super::{
    facts::EMPTY_CLUSTER_REVISION,
    types::{PlanRefusal, RefusalKind},
};
use crate::{
    node::{Goal, Journal, NodeRequest, Observation, Verb},
    request::Request,
};

/// After this time, a repeated command asks for a new restore, and not for the missing result of
/// the old one.
const RESUME_WINDOW_SECONDS: i64 = 24 * 3600;

/// What the journal of the last swap means for the next command.
#[derive(Clone, Copy)]
pub enum JournalStatus<'o> {
    /// There is no journal, or it has finished.
    NothingPending,
    Unfinished(&'o Journal),
    /// The swap has not finished, but the node has changed so that it must not be resumed.
    Abandoned {
        journal: &'o Journal,
        reason: &'static str,
    },
}

impl<'o> JournalStatus<'o> {
    pub fn of(node: &'o Observation) -> Self {
        let Some(journal) = &node.last_data_dir_swap else { return Self::NothingPending };
        if journal.is_finished() {
            return Self::NothingPending;
        }

        match reason_to_abandon(node, journal) {
            Some(reason) => Self::Abandoned { journal, reason },
            None => Self::Unfinished(journal),
        }
    }

    /// Returns the journal that `request` resumes, if any. While the data is half swapped, it
    /// refuses every other request except a stop and `doctor`.
    pub(super) fn journal_to_resume(
        self,
        node: &'o Observation,
        request: &NodeRequest,
    ) -> Result<Option<&'o Journal>, PlanRefusal> {
        let Self::Unfinished(journal) = self else {
            // Resuming a finished swap moves no data.
            let last_journal = node.last_data_dir_swap.as_ref();
            let repeated_swap =
                last_journal.filter(|journal| is_already_installed(node, request, journal));
            return Ok(repeated_swap);
        };
        if request_resumes_journal(node, request, journal) {
            return Ok(Some(journal));
        }

        if journal.is_data_half_swapped() && !matches!(request.verb, Verb::Stop | Verb::Doctor) {
            let message = format!(
                "the command started at {} was interrupted while replacing this node's data: finish that command first",
                journal.began
            );
            let refusal = PlanRefusal::new(RefusalKind::InterruptedSwap, message);
            return Err(refusal.suggest(command_to_continue(node, journal, request)));
        }
        Ok(None)
    }
}

/// Returns whether `request` repeats the command of `journal`, with unchanged inputs.
fn is_same_request(node: &Observation, request: &NodeRequest, journal: &Journal) -> bool {
    // Release 0.1.5 stored this flag, which means nothing.
    let recorded_words = journal.request.iter().filter(|word| *word != "--rev=0");
    recorded_words.eq(&request.command_line.identity())
        && !node.unfinished_swap.has_input_file_changed
}

/// Returns whether `request` repeats a `node start --from` that has succeeded, and cannot mean a
/// new swap. People repeat a printed step, even one that has finished.
fn is_already_installed(node: &Observation, request: &NodeRequest, journal: &Journal) -> bool {
    let has_succeeded = journal.is_finished() && !journal.was_abandoned();
    let is_repeated = request.verb == Verb::StartFrom && is_same_request(node, request, journal);

    let would_overwrite_old_data = request.dir_for_old_data.is_some();
    let was_source_already_moved = !node.inputs.source_has_member_dir;
    let cannot_be_new_swap = would_overwrite_old_data || was_source_already_moved;

    is_repeated && has_succeeded && node.data.has_log && cannot_be_new_swap
}

/// Returns whether `request` continues the unfinished swap. The same command can do so. Once data
/// has moved, `node start` may also take over.
fn request_resumes_journal(node: &Observation, request: &NodeRequest, journal: &Journal) -> bool {
    let is_repeated = is_same_request(node, request, journal);
    if journal.is_old_data_untouched() {
        return is_repeated && should_reuse_staged_data(node, request, journal);
    }

    let can_node_start_take_over = if journal.is_data_half_swapped() {
        has_input_changed(node)
    } else {
        !is_fully_started(node, journal)
    };
    is_repeated || (request.verb == Verb::Start && can_node_start_take_over)
}

/// Returns whether an input has changed, so that the original command cannot be repeated.
fn has_input_changed(node: &Observation) -> bool {
    node.unfinished_swap.has_input_file_changed
}

/// Returns whether a repeated restore uses the data that it has already staged, because the input
/// may be gone after a power cut. What depends on the node's own data is decided again.
fn should_reuse_staged_data(node: &Observation, request: &NodeRequest, journal: &Journal) -> bool {
    let restores_backup = request.verb == Verb::Restore && !node.inputs.includes_own_data_dir;
    let is_staged = journal.new_cluster_id.is_some()
        && node.unfinished_swap.staged_cluster_id == journal.new_cluster_id;
    let may_have_new_writes = node.local_etcd.status().is_some();
    let can_read_backup_again = node.inputs.fingerprints.iter().all(Option::is_some);
    let should_stage_again = may_have_new_writes && can_read_backup_again;

    restores_backup && is_staged && !should_stage_again
}

/// Returns the command to suggest after an interrupted swap. That command never takes a serving
/// node back to a backup, and never reads a changed input.
pub(super) fn command_to_continue(
    node: &Observation,
    journal: &Journal,
    request: &NodeRequest,
) -> Request {
    let would_roll_back = journal.is_old_data_untouched()
        && journal.goal == Goal::NewCluster
        && node.local_etcd.status_if_serving().is_some();

    if has_input_changed(node) || would_roll_back {
        request.with_command("node start")
    } else {
        request.command_line.command_to_resume(journal)
    }
}

/// Returns whether the node runs on the new data with everything started, so that the command has
/// only failed to print its result.
pub(super) fn is_fully_started(node: &Observation, journal: &Journal) -> bool {
    journal.is_new_data_installed()
        && !journal.is_finished()
        && !node.is_kept_stopped
        && !node.has_pods_or_units_awaiting_start
        && !node.local_etcd.is_learner()
        && node
            .local_etcd
            .status_if_serving()
            .is_some_and(|local| Some(local.cluster) == journal.new_cluster_id)
}

/// Returns why the unfinished swap in `journal` must not be resumed, or `None` if it may be.
fn reason_to_abandon(node: &Observation, journal: &Journal) -> Option<&'static str> {
    if journal.is_old_data_untouched() {
        let was_stop_undone = !node.is_kept_stopped;
        return was_stop_undone.then_some("the node was started before the command finished");
    }
    if journal.is_data_half_swapped() {
        return serves_old_data_again(node, journal).then_some("the old data was moved back");
    }
    let has_new_data = node.data.cluster == journal.new_cluster_id && node.data.has_log;
    if !has_new_data {
        return Some("its data is gone");
    }

    let is_rejoin = journal.goal == Goal::Rejoin;
    let is_still_member = node.serving_peer_statuses().any(|cluster| node.is_member_of(cluster));
    if is_rejoin && node.has_serving_peer() && !is_still_member {
        return Some("its member was removed");
    }
    let may_still_be_receiving_data = is_rejoin && !is_listed_as_voter(node);
    if node.file_damage().is_some() && !may_still_be_receiving_data {
        return Some("its data has since been damaged");
    }

    let is_too_old_to_resume = Time::parse(&journal.began)
        .is_some_and(|began| node.now - began.seconds() > RESUME_WINDOW_SECONDS);
    if is_too_old_to_resume && is_fully_started(node, journal) {
        return Some("the node has served requests since then");
    }
    None
}

/// Returns whether somebody has put the old data of a half-finished swap back, and etcd serves it.
fn serves_old_data_again(node: &Observation, journal: &Journal) -> bool {
    let Some(local) = node.local_etcd.status_if_serving() else { return false };
    let data = &node.data;
    let serves_data_dir =
        !node.is_kept_stopped && data.has_db && data.has_log && data.cluster == Some(local.cluster);
    let is_new_data = data.cluster == journal.new_cluster_id;

    // While the old data is away, etcd may bootstrap an empty cluster. The revision rules that out.
    let was_moved_back = !node.unfinished_swap.is_old_data_still_moved_away;
    let old_revision = journal.highest_old_revision;
    let was_copied_back = old_revision > EMPTY_CLUSTER_REVISION && local.revision >= old_revision;

    serves_data_dir && (was_moved_back || was_copied_back) && !is_new_data
}

fn is_listed_as_voter(node: &Observation) -> bool {
    let mut voters = node.serving_peer_statuses().filter_map(|status| status.voters()).flatten();
    voters.any(|voter| Some(voter.id) == node.data.member)
}
