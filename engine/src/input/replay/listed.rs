//! Checks whether the members that a db lists prevent a server from starting.
//!
//! Up to 3.5, a server takes the members from the snapfile and the log. Later releases take them
//! from the db, in which a restore by 3.4 leaves the members of the old cluster.

use super::{ReadSnapfile, boot::StartSnapshot, membership::proven};
use crate::{
    base::ids::MemberId,
    formats::wal::Log,
    keyspace::schema::{
        Store,
        members::{self, Member},
        servers::{Line, Obstacle},
    },
};

/// The members in a db file, before any entry is applied to it.
#[derive(Clone, Debug)]
pub(crate) struct DbMembers {
    current: Vec<Member>,
    removed: Vec<MemberId>,
}

impl DbMembers {
    /// Reads the members and sorts them by id. Returns `None` if a page is damaged.
    pub fn read(store: &Store<'_>) -> Option<Self> {
        let (current, removed) = (members::members(store).ok()?, members::removed(store).ok()?);
        let (mut current, mut removed) = (current.records, removed.records);
        current.sort_by_key(|member| member.id);
        removed.sort_unstable();
        Some(Self { current, removed })
    }

    pub fn learners(&self) -> usize {
        self.current.iter().filter(|member| member.is_learner).count()
    }

    /// Lists the releases that do not start because these members differ from those that the raft
    /// log proves. `db_index` is the index of the last entry in the db.
    pub fn startup_obstacles(
        &self,
        log: &Log<'_>,
        snapfiles: &[ReadSnapfile],
        db_index: u64,
    ) -> Vec<(Line, Obstacle)> {
        let Some(raft_members) = proven(log, snapfiles, db_index) else { return Vec::new() };

        let is_unlisted = |member: &&Member| {
            find(&self.current, member.id).is_none()
                && self.removed.binary_search(&member.id).is_err()
        };
        if let Some(member) = raft_members.iter().find(is_unlisted) {
            return [Line::V3_6, Line::V3_7]
                .map(|server| (server, Obstacle::UnlistedMember(member.id.0)))
                .into();
        }

        let mut obstacles = Vec::new();
        let snapshot_index = |line| StartSnapshot::choose(log, line, snapfiles).index;
        let promoted = || {
            self.current
                .iter()
                .filter(|member| member.is_learner && is_voter(&raft_members, member.id))
        };
        if let Some(first) = promoted().next() {
            obstacles.push((Line::V3_7, Obstacle::LostPromotion(first.id.0)));
            // 3.6 repairs the promotions that its snapfile has.
            let in_snapfile =
                proven(log, snapfiles, snapshot_index(Line::V3_6)).unwrap_or_default();
            let lost = promoted().find(|member| !is_voter(&in_snapfile, member.id));
            obstacles.extend(lost.map(|member| (Line::V3_6, Obstacle::LostPromotion(member.id.0))));
        }

        let voters = || self.current.iter().filter(|member| !member.is_learner);
        let former_voters =
            voters().filter(|member| find(&raft_members, member.id).is_none()).count();
        // Without a raft snapshot, 3.7 learns the voters from the log.
        if former_voters > 0
            && former_voters >= voters().count().div_ceil(2)
            && snapshot_index(Line::V3_7) > 0
        {
            obstacles.push((Line::V3_7, Obstacle::FormerVoters));
        }
        obstacles
    }
}

fn find(sorted: &[Member], id: MemberId) -> Option<&Member> {
    sorted.get(sorted.binary_search_by_key(&id, |member| member.id).ok()?)
}

fn is_voter(sorted: &[Member], id: MemberId) -> bool {
    find(sorted, id).is_some_and(|member| !member.is_learner)
}
