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
        let Some(journal) = &node.journal else { return Self::NothingPending };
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
            let last_journal = node.journal.as_ref();
            return Ok(
                last_journal.filter(|journal| repeats_finished_start(node, request, journal))
            );
        };
        if request_resumes_journal(node, request, journal) {
            return Ok(Some(journal));
        }

        if journal.is_half_moved() && !matches!(request.verb, Verb::Stop | Verb::Doctor) {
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
    recorded_words.eq(&request.line.identity()) && !node.leftovers.has_other_input
}

/// People repeat a printed step, also one that has finished.
fn repeats_finished_start(node: &Observation, request: &NodeRequest, journal: &Journal) -> bool {
    let has_succeeded = journal.phase == Phase::Finished && journal.ended.is_none();
    let names_dir_for_old_data = request.aside.is_some();
    let is_source_gone = !node.inputs.has_member;

    request.verb == Verb::StartFrom
        && is_same_command_and_input(node, request, journal)
        && has_succeeded
        && node.data.has_log
        && (names_dir_for_old_data || is_source_gone)
}

fn request_resumes_journal(node: &Observation, request: &NodeRequest, journal: &Journal) -> bool {
    let is_repeated = is_same_command_and_input(node, request, journal);
    let is_start = request.verb == Verb::Start;

    match journal.phase {
        Phase::Planned => is_repeated && should_reuse_staged_data(node, request, journal),
        Phase::Exchanged => is_repeated || (is_start && !has_reached_goal(node, journal)),
        _ => is_repeated || (is_start && node.leftovers.has_other_input),
    }
}

/// The input may be gone after a power cut. What depends on the node's own data is decided again.
fn should_reuse_staged_data(node: &Observation, request: &NodeRequest, journal: &Journal) -> bool {
    let restores_backup = request.verb == Verb::Restore && !node.inputs.has_own;
    let is_staged = journal.cluster_id.is_some() && node.leftovers.staged == journal.cluster_id;
    let is_etcd_down = node.local.status().is_none();
    let has_unreadable_input = node.inputs.contents.contains(&None);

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
        && node.local.with_leader().is_some();
    let has_input_changed = node.leftovers.has_other_input;

    if has_input_changed || still_serves_old_data {
        request.with_command("node start")
    } else {
        request.line.resuming(journal)
    }
}

/// Whether the node has all that the swap can give it, so that only the command's answer is
/// missing.
pub(super) fn has_reached_goal(node: &Observation, journal: &Journal) -> bool {
    journal.phase == Phase::Exchanged
        && !node.is_kept_stopped()
        && !node.has_waiting_clients
        && !node.local.is_learner()
        && node.local.with_leader().is_some_and(|local| Some(local.cluster) == journal.cluster_id)
}

fn reason_to_abandon(node: &Observation, journal: &Journal) -> Option<&'static str> {
    if journal.phase == Phase::Planned {
        let was_started = !node.is_kept_stopped();
        return was_started.then_some("the node was started before the command finished");
    }
    if journal.is_half_moved() {
        return was_old_data_moved_back(node, journal).then_some("the old data was moved back");
    }
    if node.data.cluster != journal.cluster_id || !node.data.has_log {
        return Some("its data is gone");
    }

    let is_rejoin = journal.goal == Goal::Rejoin;
    let is_still_member = node.serving_peer_statuses().any(|cluster| node.is_member_of(cluster));
    if is_rejoin && node.has_serving_peer() && !is_still_member {
        return Some("its member was removed");
    }
    if node.file_damage().is_some() && (!is_rejoin || is_listed_as_voter_by_peer(node)) {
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
    let Some(local) = node.local.with_leader() else { return false };
    let data = &node.data;
    let serves_data_dir = !node.is_kept_stopped()
        && data.has_db
        && data.has_log
        && data.cluster == Some(local.cluster);
    let is_new_data = data.cluster == journal.cluster_id;

    // On what a move has left, etcd may have bootstrapped an empty cluster.
    let has_reached_old_revision =
        journal.highest_revision > 1 && local.revision >= journal.highest_revision;
    let has_all_old_writes = !node.leftovers.has_set_aside || has_reached_old_revision;

    serves_data_dir && has_all_old_writes && !is_new_data
}

fn is_listed_as_voter_by_peer(node: &Observation) -> bool {
    let mut voters = node.serving_peer_statuses().filter_map(|status| status.voters()).flatten();
    voters.any(|voter| Some(voter.id) == node.data.member)
}
