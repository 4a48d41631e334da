//! The members that a db lists, as an obstacle to a start. Up to 3.5, a server takes the members from the snapfile and the log.
//! Later releases take them from the db, which a restore by 3.4 leaves as it was in the old cluster.

use super::{Line, ReadSnapfile, boot::Chosen, membership::proven};
use crate::{
    base::collections::StableSort,
    base::ids::MemberId,
    formats::wal::Log,
    keyspace::schema::{
        Store,
        members::{self, Member},
        servers::{Obstacle, Server},
    },
};

/// The members in a db file, before any entry is applied to it.
#[derive(Clone, Debug)]
pub(crate) struct DbMembers {
    current: Vec<Member>,
    removed: Vec<MemberId>,
}

impl DbMembers {
    /// `None` if a page is damaged.
    pub fn read(store: &Store<'_>) -> Option<Self> {
        let (current, removed) = (members::members(store).ok()?, members::removed(store).ok()?);
        let (mut current, mut removed) = (current.records, removed.records);
        current.stable_sort_by_key(|member| member.id);
        removed.sort_unstable();
        Some(Self { current, removed })
    }

    pub fn learners(&self) -> usize {
        self.current.iter().filter(|member| member.is_learner).count()
    }

    /// The releases that do not start with these members. `contained` is the db's last entry.
    pub fn startup_obstacles(
        &self,
        log: &Log<'_>,
        snapfiles: &[ReadSnapfile],
        contained: u64,
    ) -> Vec<(Server, Obstacle)> {
        let Some(real) = proven(log, snapfiles, contained) else { return Vec::new() };
        let is_unlisted = |one: &&Member| {
            find(&self.current, one.id).is_none() && self.removed.binary_search(&one.id).is_err()
        };
        if let Some(one) = real.iter().find(is_unlisted) {
            return [Server::V3_6, Server::V3_7]
                .map(|server| (server, Obstacle::UnlistedMember(one.id.0)))
                .into();
        }
        let mut found = Vec::new();
        let start = |line| Chosen::of(log, line, snapfiles).index;
        let promoted = || self.current.iter().filter(|one| one.is_learner && votes(&real, one.id));
        if let Some(first) = promoted().next() {
            found.push((Server::V3_7, Obstacle::LostPromotion(first.id.0)));
            // 3.6 repairs the promotions that its snapfile has.
            let in_snapfile = proven(log, snapfiles, start(Line::V3_6)).unwrap_or_default();
            let lost = promoted().find(|one| !votes(&in_snapfile, one.id));
            found.extend(lost.map(|one| (Server::V3_6, Obstacle::LostPromotion(one.id.0))));
        }
        let voters = || self.current.iter().filter(|one| !one.is_learner);
        let former = voters().filter(|one| find(&real, one.id).is_none()).count();
        // Without a raft snapshot, 3.7 learns the voters from the log.
        if former > 0 && former >= voters().count().div_ceil(2) && start(Line::V3_7) > 0 {
            found.push((Server::V3_7, Obstacle::FormerVoters));
        }
        found
    }
}

fn find(sorted: &[Member], id: MemberId) -> Option<&Member> {
    sorted.get(sorted.binary_search_by_key(&id, |member| member.id).ok()?)
}

fn votes(sorted: &[Member], id: MemberId) -> bool {
    find(sorted, id).is_some_and(|member| !member.is_learner)
}
