//! Whether the last journal still counts, and which request goes on with it.

use etcdsnap_engine::{
    jobs::node::{Goal, Phase},
    time::Time,
};

use super::{Guard, Refusal};
use crate::{
    node::{Journal, NodeRequest, Observation, requests::Verb},
    request::Request,
};

/// After so long, a repeated command means a new restore, and not the missing answer of the old one.
const ANSWERED_SECONDS: i64 = 24 * 3600;

#[derive(Clone, Copy)]
pub enum Standing<'o> {
    /// There is no journal, or it has finished.
    None,
    Open(&'o Journal),
    /// The admin has gone on without it.
    Ended(&'o Journal, &'static str),
}

impl<'o> Standing<'o> {
    pub fn of(seen: &'o Observation) -> Self {
        match seen.journal.as_ref().filter(|it| it.phase != Phase::Finished) {
            Some(last) => {
                why_ended(seen, last).map_or(Self::Open(last), |why| Self::Ended(last, why))
            }
            None => Self::None,
        }
    }

    /// The journal that `request` goes on with. Refuses all other work but a stop while the data is half exchanged.
    pub(super) fn resumed_by(
        self,
        seen: &'o Observation,
        request: &NodeRequest,
    ) -> Result<Option<&'o Journal>, Refusal> {
        let (verb, has_other_input) = (request.verb, seen.leftovers.has_other_input);
        let is_same = |last: &Journal| {
            // Release 0.1.5 stored this flag, which means nothing.
            let words = last.request.iter().filter(|word| *word != "--rev=0");
            words.eq(&request.line.identity()) && !has_other_input
        };
        let Self::Open(last) = self else {
            // People repeat a printed step, also one that has finished.
            let is_done = |last: &&Journal| {
                verb == Verb::StartFrom
                    && is_same(last)
                    && last.phase == Phase::Finished
                    && last.ended.is_none()
                    && seen.data.has_log
                    && (request.aside.is_some() || !seen.inputs.has_member)
            };
            return Ok(seen.journal.as_ref().filter(is_done));
        };
        let resumes = match last.phase {
            // The input may be gone after a power cut. What depends on the node's own data is decided again.
            Phase::Planned => {
                is_same(last)
                    && verb == Verb::Restore
                    && !seen.inputs.has_own
                    && last.cluster_id.is_some()
                    && seen.leftovers.staged == last.cluster_id
                    && (seen.local.status().is_none() || seen.inputs.contents.contains(&None))
            }
            Phase::Exchanged => {
                is_same(last) || (verb == Verb::Start && !lacks_only_answer(seen, last))
            }
            _ => is_same(last) || (verb == Verb::Start && has_other_input),
        };
        if !resumes && last.is_half_moved() && !matches!(verb, Verb::Stop | Verb::Doctor) {
            let message = format!(
                "the command started at {} was interrupted while replacing this node's data: finish that command first",
                last.began
            );
            return Err(
                Refusal::new(Guard::HalfMoved, message).then(continuation(seen, last, request))
            );
        }
        Ok(resumes.then_some(last))
    }
}

/// The command that finishes an open journal. It never takes a node that serves back to a backup, or reads another input.
pub(super) fn continuation(seen: &Observation, last: &Journal, request: &NodeRequest) -> Request {
    let still_serves = last.phase == Phase::Planned
        && last.goal == Goal::NewCluster
        && seen.local.with_leader().is_some();
    if seen.leftovers.has_other_input || still_serves {
        request.sibling("node start")
    } else {
        request.line.resuming(last)
    }
}

/// Whether the node has all that the exchange can give it.
pub(super) fn lacks_only_answer(seen: &Observation, last: &Journal) -> bool {
    last.phase == Phase::Exchanged
        && !seen.is_held
        && !seen.has_waiting_clients
        && !seen.local.is_learner()
        && seen.local.with_leader().is_some_and(|it| Some(it.cluster) == last.cluster_id)
}

fn why_ended(seen: &Observation, last: &Journal) -> Option<&'static str> {
    let data = &seen.data;
    if last.phase == Phase::Planned {
        return (!seen.is_held).then_some("the node was started before the command finished");
    }
    if last.is_half_moved() {
        // On what a move has left, etcd may have founded an empty cluster.
        let local = seen.local.with_leader().filter(|it| {
            !seen.is_held && data.has_db && data.has_log && data.cluster == Some(it.cluster)
        })?;
        let has_all =
            !seen.leftovers.has_set_aside || (2..=local.revision).contains(&last.highest_revision);
        return (has_all && data.cluster != last.cluster_id)
            .then_some("the old data was moved back");
    }
    let has_leader = seen.members_with_leader().next().is_some();
    let is_listed =
        seen.members_with_leader().any(|(_, it)| it.has_member(data.cluster, data.member));
    let votes = seen
        .members_with_leader()
        .filter_map(|(_, it)| it.voters())
        .flatten()
        .any(|it| Some(it.id) == data.member);
    let is_old =
        Time::parse(&last.began).is_some_and(|began| seen.now - began.seconds() > ANSWERED_SECONDS);
    if data.cluster != last.cluster_id || !data.has_log {
        Some("its data is gone")
    } else if last.goal == Goal::Rejoin && has_leader && !is_listed {
        Some("its member was removed")
    } else if seen.damage().is_some() && (last.goal != Goal::Rejoin || votes) {
        Some("its data has since been damaged")
    } else {
        (is_old && lacks_only_answer(seen, last))
            .then_some("the node has served requests since then")
    }
}
