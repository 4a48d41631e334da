//! Whether the last journal still counts, and which request resumes it.

use etcdsnap_engine::{
    jobs::node::{Goal, Phase},
    time::Time,
};

use super::types::{PlanRefusal, RefusalKind};
use crate::{
    node::{Journal, NodeRequest, Observation, Verb},
    request::Request,
};

/// After so long, a repeated command means a new restore, and not the missing answer of the old
/// one.
const RESUME_WINDOW_SECONDS: i64 = 24 * 3600;

#[derive(Clone, Copy)]
pub enum JournalStatus<'o> {
    /// There is no journal, or it has finished.
    NothingPending,
    Unfinished(&'o Journal),
    /// The admin has gone on without it.
    Abandoned {
        journal: &'o Journal,
        reason: &'static str,
    },
}

impl<'o> JournalStatus<'o> {
    pub fn of(node: &'o Observation) -> Self {
        let Some(journal) = &node.last_swap else { return Self::NothingPending };
        if journal.phase == Phase::Finished {
            return Self::NothingPending;
        }

        match reason_to_abandon(node, journal) {
            Some(reason) => Self::Abandoned { journal, reason },
            None => Self::Unfinished(journal),
        }
    }

    /// Refuses all other work but a stop while the data is half swapped.
    pub(super) fn journal_to_resume(
        self,
        node: &'o Observation,
        request: &NodeRequest,
    ) -> Result<Option<&'o Journal>, PlanRefusal> {
        let Self::Unfinished(journal) = self else {
            let swap_to_report_again = node
                .last_swap
                .as_ref()
                .filter(|journal| repeats_successful_start_from_dir(node, request, journal));
            return Ok(swap_to_report_again);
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
            return Err(refusal.suggest(command_to_finish(node, journal, request)));
        }
        Ok(None)
    }
}

fn is_same_command_and_input(node: &Observation, request: &NodeRequest, journal: &Journal) -> bool {
    // Release 0.1.5 stored this flag, which means nothing.
    let recorded_words = journal.request.iter().filter(|word| *word != "--rev=0");
    recorded_words.eq(&request.command_line.identity())
        && !node.unfinished_swap.has_input_file_changed
}

/// People repeat a printed step, also one that has finished.
fn repeats_successful_start_from_dir(
    node: &Observation,
    request: &NodeRequest,
    journal: &Journal,
) -> bool {
    let has_succeeded = journal.phase == Phase::Finished && !journal.was_abandoned();
    let reuses_dir_for_old_data = request.dir_for_old_data.is_some();
    let was_source_already_moved = !node.inputs.source_has_member_dir;

    request.verb == Verb::StartFrom
        && is_same_command_and_input(node, request, journal)
        && has_succeeded
        && node.data.has_log
        && (reuses_dir_for_old_data || was_source_already_moved)
}

fn request_resumes_journal(node: &Observation, request: &NodeRequest, journal: &Journal) -> bool {
    let is_repeated = is_same_command_and_input(node, request, journal);
    let is_start = request.verb == Verb::Start;

    if journal.phase == Phase::Planned {
        return is_repeated && should_reuse_staged_data(node, request, journal);
    }

    let is_new_data_installed = journal.phase == Phase::Exchanged;
    if is_new_data_installed {
        return is_repeated || (is_start && !has_reached_goal(node, journal));
    }

    let cannot_repeat_original_command = node.unfinished_swap.has_input_file_changed;
    is_repeated || (is_start && cannot_repeat_original_command)
}

/// The input may be gone after a power cut. What depends on the node's own data is decided again.
fn should_reuse_staged_data(node: &Observation, request: &NodeRequest, journal: &Journal) -> bool {
    let restores_backup = request.verb == Verb::Restore && !node.inputs.includes_own_data_dir;
    let is_staged = journal.new_cluster_id.is_some()
        && node.unfinished_swap.staged_cluster_id == journal.new_cluster_id;
    let is_etcd_down = node.local_etcd.status().is_none();
    let has_unreadable_input = node.inputs.fingerprints.contains(&None);

    restores_backup && is_staged && (is_etcd_down || has_unreadable_input)
}

/// The command never takes a node that serves back to a backup, and never reads another input.
pub(super) fn command_to_finish(
    node: &Observation,
    journal: &Journal,
    request: &NodeRequest,
) -> Request {
    let still_serves_old_data = journal.phase == Phase::Planned
        && journal.goal == Goal::NewCluster
        && node.local_etcd.status_if_serving().is_some();
    let is_unsafe_to_repeat = node.unfinished_swap.has_input_file_changed || still_serves_old_data;

    if is_unsafe_to_repeat {
        request.with_command("node start")
    } else {
        request.command_line.command_to_resume(journal)
    }
}

/// Whether the node has all that the swap can give it, so that only the command's answer is
/// missing.
pub(super) fn has_reached_goal(node: &Observation, journal: &Journal) -> bool {
    journal.phase == Phase::Exchanged
        && !node.is_kept_stopped
        && !node.has_components_awaiting_start
        && !node.local_etcd.is_learner()
        && node
            .local_etcd
            .status_if_serving()
            .is_some_and(|local| Some(local.cluster) == journal.new_cluster_id)
}

fn reason_to_abandon(node: &Observation, journal: &Journal) -> Option<&'static str> {
    if journal.phase == Phase::Planned {
        let was_started = !node.is_kept_stopped;
        return was_started.then_some("the node was started before the command finished");
    }
    if journal.is_data_half_swapped() {
        return was_old_data_moved_back(node, journal).then_some("the old data was moved back");
    }
    if node.data.cluster != journal.new_cluster_id || !node.data.has_log {
        return Some("its data is gone");
    }

    let is_rejoin = journal.goal == Goal::Rejoin;
    let is_still_member = node.serving_peer_statuses().any(|cluster| node.is_member_of(cluster));
    if is_rejoin && node.has_serving_peer() && !is_still_member {
        return Some("its member was removed");
    }
    let may_still_be_receiving_data = is_rejoin && !is_listed_as_voter_by_peer(node);
    if node.file_damage().is_some() && !may_still_be_receiving_data {
        return Some("its data has since been damaged");
    }

    let has_expired = Time::parse(&journal.began)
        .is_some_and(|began| node.now - began.seconds() > RESUME_WINDOW_SECONDS);
    if has_expired && has_reached_goal(node, journal) {
        return Some("the node has served requests since then");
    }
    None
}

fn was_old_data_moved_back(node: &Observation, journal: &Journal) -> bool {
    let Some(local) = node.local_etcd.status_if_serving() else { return false };
    let data = &node.data;
    let serves_data_dir =
        !node.is_kept_stopped && data.has_db && data.has_log && data.cluster == Some(local.cluster);
    let is_new_data = data.cluster == journal.new_cluster_id;

    // On what a move has left, etcd may have bootstrapped an empty cluster.
    let has_reached_old_revision =
        journal.highest_old_revision > 1 && local.revision >= journal.highest_old_revision;
    let has_all_old_writes =
        !node.unfinished_swap.is_old_data_still_moved_away || has_reached_old_revision;

    serves_data_dir && has_all_old_writes && !is_new_data
}

fn is_listed_as_voter_by_peer(node: &Observation) -> bool {
    let mut voters = node.serving_peer_statuses().filter_map(|status| status.voters()).flatten();
    voters.any(|voter| Some(voter.id) == node.data.member)
}
