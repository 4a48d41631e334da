//! The checks that the members which answer are one cluster, with the same data.

use etcdsnap_engine::jobs::receive::{Disagreement, Reading};

use super::{
    advice::{Advice, Adviser, State, Step},
    health::Outcome,
    names,
};
use crate::node::observation::{MemberStatus, Peer, Sample, Source, host_of};

/// Which members have the right data.
enum Right {
    ThisMember,
    Quorum,
    Unknown,
}

const SAVE_EACH: &str = "save a snapshot of each node with `etcdsnap save`, and compare them with `etcdsnap diff`. Run `etcdsnap node stop` on every \
    node, `etcdsnap recover --apply --others-stopped` on the node whose data you keep, and `etcdsnap node rejoin` on the others";

impl Adviser<'_> {
    pub(super) fn check_member_ids(&self, local: &MemberStatus) -> Outcome {
        let is_sole = local.members.as_ref().is_some_and(|all| all.len() == 1);
        // A client URL on another host may be that of a load balancer.
        let is_own_machine = |peer: &Peer| {
            matches!(peer.source, Source::Voter | Source::Cluster)
                && (is_sole || peer.peer_urls.iter().any(|url| host_of(url) == host_of(&peer.url)))
        };
        let mut answers = vec![(&self.seen.settings.name, local)];
        for peer in &self.seen.peers {
            if let Some(status) = peer.reply.status().filter(|it| it.cluster == local.cluster)
                && (is_own_machine(peer) || status.is_twin_of(local))
            {
                answers.push((&peer.name, status));
            }
        }
        for (_, status) in &answers {
            let twins = Vec::from_iter(answers.iter().filter(|(_, it)| it.member == status.member));
            if twins.len() == 1 {
                continue;
            }
            let (nodes, id) = (names(twins.iter().map(|(name, _)| *name)), status.member);
            let (cause, task) = if is_sole {
                (
                    format!("{nodes} serve separate clusters, which all have the member id {id}"),
                    SAVE_EACH,
                )
            } else {
                (
                    format!(
                        "{nodes} report the same member id {id}, so one node has a copy of another node's data dir"
                    ),
                    "run `etcdsnap node stop` and then `etcdsnap node rejoin` on the node with the copy",
                )
            };
            return Outcome::Failed(Advice::new(
                State::Alarm,
                cause,
                Step::Person(task.to_owned()),
            ));
        }
        Outcome::Passed
    }

    pub(super) fn check_member_lists(&self, local: &MemberStatus) -> Outcome {
        let differing = self.confirmed(Sample::has_other_members);
        if !differing.is_empty() {
            let nodes = names(differing.iter().map(|sample| &sample.name));
            return Outcome::Failed(Advice::new(
                State::Alarm,
                format!(
                    "the member list on this node differs from the list on {nodes}, so these nodes do not form a single cluster"
                ),
                Step::Person(format!("run `etcdsnap doctor` on {nodes}")),
            ));
        }
        self.unless_unread(local, |sample| sample.members.is_some())
    }

    pub(super) fn check_same_data(&self, local: &MemberStatus) -> Outcome {
        let Some((differing, right)) = self.by_revisions(local).or_else(|| self.by_hashes()) else {
            return self.unless_unread(local, |sample| sample.reading.is_some());
        };
        let nodes = names(differing.iter().map(|sample| &sample.name));
        Outcome::Failed(match right {
            Right::Quorum => self.replace(
                State::Alarm,
                &format!("this member's data differs from the data on most members ({nodes}), and replication lag is not the cause"),
            ),
            Right::ThisMember => Advice::new(
                State::Alarm,
                format!("the data on {nodes} differs from the data on most members, including this one"),
                Step::Person(format!("run `etcdsnap doctor` on {nodes}")),
            ),
            Right::Unknown => Advice::new(
                State::Alarm,
                format!("this member's data differs from the data on {nodes}, and too few members agree to determine which copy is correct"),
                Step::Person(SAVE_EACH.to_owned()),
            ),
        })
    }

    /// The members that have another revision than this one at the same applied index, in both rounds.
    fn by_revisions(&self, local: &MemberStatus) -> Option<(Vec<&Sample>, Right)> {
        let [first, second] = self.seen.rounds.as_slice() else { return None };
        let readings = |round: &[Sample]| -> Vec<Reading> {
            round.iter().filter_map(|sample| sample.reading).collect()
        };
        // If the number of voters is unknown, no side has a quorum.
        let voters = self.seen.voters().unwrap_or(usize::MAX);
        let rounds = [&readings(first)[..], &readings(second)];
        let found = Disagreement::find(local.member, voters, rounds)?;
        let right = if found.is_outvoted() {
            Right::Quorum
        } else if found.has_quorum() {
            Right::ThisMember
        } else {
            Right::Unknown
        };
        Some((second.iter().filter(|sample| found.includes(sample.member)).collect(), right))
    }

    /// The members whose keys have another hash than this one's, in both rounds.
    fn by_hashes(&self) -> Option<(Vec<&Sample>, Right)> {
        let differing = self.confirmed(Sample::has_other_hash);
        let last = self.seen.rounds.last()?;
        let (own, voters) = (last.first()?, self.seen.local.status()?.voters());
        if differing.is_empty() {
            return None;
        }
        let has_quorum = |one: &Sample| {
            let Some(voters) = &voters else { return false };
            let votes = |sample: &&Sample| voters.iter().any(|voter| voter.id == sample.member);
            2 * last.iter().filter(votes).filter(|other| other.hash == one.hash).count()
                > voters.len()
        };
        let right = if has_quorum(own) {
            Right::ThisMember
        } else if differing.iter().any(|other| has_quorum(other)) {
            Right::Quorum
        } else {
            Right::Unknown
        };
        Some((differing, right))
    }

    /// The samples of the members that differ from this one in both rounds. A single difference may be lag.
    fn confirmed(&self, differs: fn(&Sample, &Sample) -> bool) -> Vec<&Sample> {
        let [first, second] = self.seen.rounds.as_slice() else { return Vec::new() };
        let differs_in = |round: &[Sample], name: &String| {
            let Some((own, others)) = round.split_first() else { return false };
            own.name == self.seen.settings.name
                && others.iter().any(|other| other.name == *name && differs(own, other))
        };
        let is_confirmed =
            |sample: &&Sample| differs_in(first, &sample.name) && differs_in(second, &sample.name);
        second.iter().skip(1).filter(is_confirmed).collect()
    }

    /// Passes if this member and every other one that runs have given the answer that `is_read` looks for.
    fn unless_unread(&self, local: &MemberStatus, is_read: fn(&Sample) -> bool) -> Outcome {
        let seen = self.seen;
        if seen.is_alone() {
            return Outcome::Passed;
        }
        let last = seen.rounds.last().map_or(&[][..], Vec::as_slice);
        let has_answered = |name: &String| last.iter().any(|it| it.name == *name && is_read(it));
        let is_stranger =
            |peer: &Peer| peer.reply.status().is_some_and(|it| it.cluster != local.cluster);
        let running = seen.peers.iter().filter(|peer| {
            peer.runs() && seen.is_listed(peer) && !is_stranger(peer) && !peer.reply.is_learner()
        });
        let unread = Vec::from_iter(running.map(|peer| &peer.name).filter(|it| !has_answered(it)));
        if !last.is_empty() && !has_answered(&seen.settings.name) {
            Outcome::NotChecked(
                "this etcd user does not have permission to run the check. Add --user root"
                    .to_owned(),
            )
        } else if !unread.is_empty() {
            Outcome::NotChecked(format!("there is no answer from {}", names(unread)))
        } else if last.len() < 2 {
            Outcome::NotChecked("no other member answers".to_owned())
        } else {
            Outcome::Passed
        }
    }
}
