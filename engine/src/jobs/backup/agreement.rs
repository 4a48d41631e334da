//! Tells a running member that has diverged from one that lags, by the answers to `Status`. The
//! caller asks the members.
//!
//! A raft entry makes at most one revision, so members at the same applied index have the same
//! revision. Different values at the same revision do not show here.

use serde::{Deserialize, Serialize};

use crate::{
    base::finding::{Code, Finding, Place},
    base::ids::MemberId,
    formats::pb::rpcpb::StatusResponse,
};

/// The revision of a running member, and the raft indexes between which it had that revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Reading {
    /// The member that answered.
    pub member_id: MemberId,
    is_learner: bool,
    /// Its revision.
    pub revision: i64,
    /// It had applied at least the entries up to this index.
    applied_index: u64,
    /// It had applied no entry after this index.
    committed_index: u64,
}

impl Reading {
    /// Combines three consecutive answers of one member. A single one is not enough, because a
    /// server reads its revision and its indexes at different times.
    pub fn new([before, during, after]: [&StatusResponse; 3]) -> Self {
        let header = during.header.unwrap_or_default();
        Self {
            member_id: MemberId(header.member_id),
            is_learner: during.is_learner,
            revision: header.revision,
            applied_index: before.raft_applied_index,
            committed_index: after.raft_index.max(after.raft_applied_index),
        }
    }

    /// Returns whether the two revisions differ by more than the raft entries between the readings
    /// can have created.
    pub fn contradicts(&self, other: &Self) -> bool {
        let (high, low) =
            if self.revision > other.revision { (self, other) } else { (other, self) };
        high.revision.abs_diff(low.revision)
            > high.committed_index.saturating_sub(low.applied_index)
    }
}

/// The members that have diverged from the one that sends a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Disagreement {
    /// The reading of the sender.
    own: Reading,
    differing: Vec<Reading>,
    quorum_side: QuorumSide,
}

/// The side that has a quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum QuorumSide {
    Sender,
    Others,
    Unknown,
}

impl Disagreement {
    /// Finds the members that contradict `sender` in both `rounds`. A round has a reading of each
    /// member that answered, and the cluster has `voters` voting members.
    pub fn find(sender: MemberId, voters: usize, rounds: [&[Reading]; 2]) -> Option<Self> {
        let [first, second] = rounds;
        let reading_of =
            |round: &[Reading], id| round.iter().find(|reading| reading.member_id == id).copied();
        let (own_before, own) = (reading_of(first, sender)?, reading_of(second, sender)?);
        let (differing, rest): (Vec<Reading>, Vec<Reading>) = second.iter().partition(|other| {
            own.contradicts(other)
                && reading_of(first, other.member_id)
                    .is_some_and(|before| own_before.contradicts(&before))
        });
        if differing.is_empty() {
            return None;
        }

        // A member that lags far behind contradicts no one, and counts for neither side.
        let is_with_sender = |reading: &&Reading| {
            !reading.contradicts(&own) && differing.iter().all(|other| reading.contradicts(other))
        };
        let has_quorum = |side: Vec<&Reading>| {
            side.iter().filter(|reading| !reading.is_learner).count() > voters / 2
                && side.iter().all(|reading| side.iter().all(|other| !reading.contradicts(other)))
        };
        let agreeing_with = |reading: &Reading| {
            differing.iter().filter(|other| !reading.contradicts(other)).collect()
        };
        let quorum_side = if has_quorum(rest.iter().filter(is_with_sender).collect()) {
            QuorumSide::Sender
        } else if differing.iter().any(|reading| has_quorum(agreeing_with(reading))) {
            QuorumSide::Others
        } else {
            QuorumSide::Unknown
        };
        Some(Self { own, differing, quorum_side })
    }

    /// Returns whether a quorum agrees on a revision that contradicts the sender's.
    pub fn is_outvoted(&self) -> bool {
        self.quorum_side == QuorumSide::Others
    }

    /// Returns whether a quorum agrees with the sender.
    pub fn has_quorum(&self) -> bool {
        self.quorum_side == QuorumSide::Sender
    }

    /// Returns whether the member `id` has diverged from the sender.
    pub fn includes(&self, id: MemberId) -> bool {
        self.differing.iter().any(|other| other.member_id == id)
    }

    /// Returns the warning that gives the revision of each side, and says which side has a quorum.
    pub(super) fn finding(&self) -> Finding {
        let position = |reading: &Reading| {
            let Reading { member_id, revision, applied_index, .. } = reading;
            format!(
                "member {member_id} reports revision {revision} at applied index {applied_index}"
            )
        };
        let others = Vec::from_iter(self.differing.iter().map(position)).join(", and ");
        let (id, own) = (self.own.member_id, position(&self.own));
        let verdict = match self.quorum_side {
            QuorumSide::Others => {
                format!(
                    "member {id} has diverged from a quorum of members, so its snapshot contains incorrect data"
                )
            }
            QuorumSide::Sender => {
                format!("another member has diverged, but a quorum agrees with member {id}")
            }
            QuorumSide::Unknown => format!(
                "member {id} has diverged from another member, and there is no quorum to confirm whether the snapshot is correct"
            ),
        };
        Finding::warning(
            Code::SenderDiverged,
            Place::File,
            format!("{verdict} ({own}, but {others})"),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Finds the disagreement of the first member, from the applied index and the revision of each.
    fn found(voters: usize, first: &[(u64, i64)], second: &[(u64, i64)]) -> Option<QuorumSide> {
        let round = |members: &[(u64, i64)]| {
            let reading = |(id, (index, revision)): (u64, &(u64, i64))| Reading {
                member_id: MemberId(id),
                is_learner: false,
                revision: *revision,
                applied_index: *index,
                committed_index: *index,
            };
            Vec::from_iter((1..).zip(members).map(reading))
        };
        Disagreement::find(MemberId(1), voters, [&round(first), &round(second)])
            .map(|it| it.quorum_side)
    }

    #[test]
    fn only_a_quorum_shows_which_member_is_right() {
        let twice = |voters, members: &[(u64, i64)]| found(voters, members, members);
        assert_eq!(twice(3, &[(70, 28), (70, 65), (70, 65)]), Some(QuorumSide::Others));
        assert_eq!(twice(3, &[(70, 68), (70, 65), (72, 67)]), Some(QuorumSide::Others));
        assert_eq!(twice(3, &[(70, 65), (70, 28), (70, 65)]), Some(QuorumSide::Sender));
        assert_eq!(twice(3, &[(70, 65), (70, 28)]), Some(QuorumSide::Unknown));
        assert_eq!(twice(5, &[(70, 28), (70, 65), (70, 65)]), Some(QuorumSide::Unknown));
        assert_eq!(twice(3, &[(70, 65), (70, 60), (20, 15)]), Some(QuorumSide::Unknown));
    }

    #[test]
    fn lag_and_a_single_reading_are_no_divergence() {
        let lagging = [(33, 28), (70, 65), (70, 65)];
        assert_eq!(found(3, &lagging, &lagging), None);
        let (odd, equal) = ([(70, 64), (70, 65)], [(70, 65), (70, 65)]);
        assert_eq!(found(2, &odd, &equal), None);
        assert_eq!(found(2, &equal, &odd), None);
    }
}
