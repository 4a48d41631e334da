//! Chooses the copies of the buckets other than `key`. Each group of them can come from another raft index.

use std::{cmp::Reverse, collections::BTreeMap};

use prost::Message as _;

use super::{chain::Chain, family::Family};
use crate::{
    base::collections::{SharedSort, set_of},
    forensics::salvage::{Commit, Table},
    formats::pb::{authpb::User, entry::Decoded, leasepb::Lease},
    keyspace::rewrite::Records,
    keyspace::schema::{auth, bucket},
};

/// Buckets that change together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Group {
    Leases,
    Users,
    Members,
}

impl Group {
    pub const ALL: [Self; 3] = [Self::Leases, Self::Users, Self::Members];

    pub fn name(self) -> &'static str {
        match self {
            Self::Leases => "leases",
            Self::Users => "users",
            Self::Members => "members",
        }
    }

    fn buckets(self) -> &'static [&'static str] {
        match self {
            // An alarm refuses a grant.
            Self::Leases => &[bucket::ALARM, bucket::LEASE],
            Self::Users => &[bucket::AUTH, bucket::AUTH_ROLES, bucket::AUTH_USERS],
            Self::Members => {
                &[bucket::CLUSTER, bucket::MEMBERS, bucket::MEMBERS_REMOVED, bucket::META]
            }
        }
    }

    /// The group that `entry` can change, or `None` if it is only about keys.
    pub fn of(entry: &Decoded) -> Option<Self> {
        let Decoded::Request(it) = entry else { return Some(Self::Members) };
        let on_keys =
            it.put.is_some() || it.delete_range.is_some() || it.txn.is_some() || it.range.is_some();
        let on_leases =
            it.lease_grant.is_some() || it.lease_revoke.is_some() || it.lease_checkpoint.is_some();
        let on_cluster = it.cluster_version_set.is_some()
            || it.cluster_member_attr_set.is_some()
            || it.downgrade_info_set.is_some();
        match () {
            () if on_keys => None,
            () if on_leases || it.alarm.is_some() => Some(Self::Leases),
            () if on_cluster || it.compaction.is_some() => Some(Self::Members),
            () => Some(Self::Users),
        }
    }
}

/// The buckets of a group after the entry `index`.
pub(super) struct Chosen {
    pub group: Group,
    pub index: u64,
    pub buckets: BTreeMap<Vec<u8>, Records>,
    /// The copies that gave them.
    pub copies: u64,
    pub is_whole: bool,
    pub is_disputed: bool,
}

/// The commits of a family, each with the bit of its copy.
pub(super) struct Commits<'f, 'a> {
    family: &'f Family<'a>,
    pub all: Vec<(u64, &'a Commit)>,
    pub began_empty: bool,
}

impl<'f, 'a> Commits<'f, 'a> {
    pub fn of(family: &'f Family<'a>, chain: &Chain<'a>) -> Self {
        let is_logged = |commit: &Commit| {
            let near = chain.between(commit.index - 1, commit.index.saturating_add(1));
            near.first().is_some_and(|entry| commit.term.is_none_or(|term| term == entry.term))
        };
        let all =
            family.tied().flat_map(|(bit, copy)| copy.db.commits.iter().map(move |it| (bit, it)));
        // Without a restore, every root belongs to this history.
        let began_empty = family.tied().any(|(_, copy)| copy.began_empty);
        let all =
            all.filter(|(_, commit)| !commit.is_free || began_empty || is_logged(commit)).collect();
        Self { family, all, began_empty }
    }

    /// The newest intact copy of `group` up to the entry `to`, or else what is left of the newest.
    pub fn choose(&self, group: Group, to: u64, chain: &Chain<'_>) -> Chosen {
        let indexes = set_of(self.all.iter().map(|(_, it)| it.index).filter(|it| *it <= to));
        let newest = indexes.last().copied().unwrap_or_default();
        let mut found = Vec::new();
        for index in indexes.into_iter().rev().chain([0]) {
            let chosen = self.at(group, index);
            if chosen.is_whole && !chosen.is_disputed && chain.reach(index) >= newest {
                return chosen;
            }
            found.push(chosen);
        }
        let best =
            found.into_iter().find(|it| it.is_whole && (it.index > 0 || chain.reach(0) >= newest));
        best.unwrap_or_else(|| self.at(group, newest))
    }

    fn at(&self, group: Group, index: u64) -> Chosen {
        let mut chosen = Chosen {
            group,
            index,
            buckets: BTreeMap::new(),
            copies: 0,
            is_whole: true,
            is_disputed: false,
        };
        let commits = Vec::from_iter(self.all.iter().filter(|(_, it)| it.index == index));
        // etcd 3.4 changes its leases without a new index.
        let may_lag = group == Group::Leases && commits.iter().all(|(_, it)| it.term.is_none());
        for name in group.buckets() {
            let tables =
                commits.iter().filter_map(|(bit, commit)| Some((*bit, commit.table(name)?)));
            let records = self.decide(name, &Vec::from_iter(tables), may_lag, &mut chosen);
            chosen.buckets.insert(name.as_bytes().to_vec(), records);
        }
        if group == Group::Members {
            // The buckets of a later release or another program.
            let tables = commits.iter().take(1).flat_map(|(_, commit)| &commit.tables);
            for (name, table) in
                tables.filter(|(name, _)| bucket::ALL.iter().all(|it| it.as_bytes() != *name))
            {
                chosen.is_whole &= table.gaps.is_empty();
                chosen.buckets.insert(name.clone(), table.records.clone());
            }
        }
        if index == 0 {
            chosen.is_whole = self.began_empty;
            let first = (auth::REVISION.into(), 1_u64.to_be_bytes().into());
            chosen.buckets.entry(bucket::AUTH.into()).and_modify(|records| records.extend([first]));
        }
        chosen
    }

    fn decide(
        &self,
        name: &str,
        tables: &[(u64, &Table)],
        may_lag: bool,
        chosen: &mut Chosen,
    ) -> Records {
        let mut variants: Vec<(u64, &Records)> = Vec::new();
        for (bit, table) in tables.iter().filter(|(_, table)| table.gaps.is_empty()) {
            // The older commit of a file has no vote of its own.
            let is_new = variants.iter().all(|(copies, _)| copies & bit == 0);
            match variants.iter_mut().find(|(_, known)| agree(name, known, &table.records, may_lag))
            {
                Some((copies, _)) => *copies |= bit,
                None => variants.extend(is_new.then_some((*bit, &table.records))),
            }
        }
        variants.retain(|(copies, _)| !self.family.is_discredited(*copies));
        variants.shared_sort_by_key(|(copies, _)| Reverse(self.family.votes(*copies)));
        if let [(copies, records), others @ ..] = variants.as_slice() {
            let is_rival = |(other, _): &(u64, _)| {
                self.family.votes(*other).max(1) >= self.family.votes(*copies)
            };
            // Releases store members differently, and a new cluster gets its own.
            chosen.is_disputed |= chosen.group != Group::Members && others.iter().any(is_rival);
            chosen.copies |= 1 << copies.trailing_zeros();
            return (*records).clone();
        }
        // If ranges overlap, the start of one lies in all of them.
        let credible =
            Vec::from_iter(tables.iter().filter(|(bit, _)| !self.family.is_discredited(*bit)));
        let lacks = |table: &Table, key: &Vec<u8>| {
            table.gaps.iter().any(|(from, to)| from <= key && to.as_ref().is_none_or(|to| key < to))
        };
        let mut starts = credible.iter().flat_map(|(_, table)| &table.gaps).map(|(from, _)| from);
        chosen.is_whole &= !credible.is_empty()
            && !starts.any(|key| credible.iter().all(|(_, it)| lacks(it, key)));
        let mut joined = Records::new();
        for (bit, table) in if chosen.is_whole { credible } else { tables.iter().collect() } {
            chosen.copies |= bit;
            for (key, value) in
                table.records.iter().filter(|(key, _)| !(chosen.is_whole && lacks(table, key)))
            {
                let known = joined.entry(key.clone()).or_insert_with(|| value.clone());
                chosen.is_disputed |= !is_same(name, known, value);
            }
        }
        joined
    }
}

fn agree(name: &str, one: &Records, other: &Records, may_lag: bool) -> bool {
    (may_lag || one.keys().eq(other.keys()))
        && one.iter().all(|(key, own)| other.get(key).is_none_or(|their| is_same(name, own, their)))
}

/// A flag of its server decides whether a member stores the remaining time of a lease, and each member of 3.4 salts a password itself.
fn is_same(name: &str, one: &[u8], other: &[u8]) -> bool {
    let lease = |bytes: &[u8]| Lease::decode(bytes).map(|it| it.ttl);
    let user = |bytes: &[u8]| User::decode(bytes).map(|it| User { password: Vec::new(), ..it });
    let is_salt = || one.iter().zip(other).filter(|(one, other)| one != other).count() > 1;
    one == other
        || (name == bucket::LEASE && lease(one) == lease(other))
        || (name == bucket::AUTH_USERS && user(one) == user(other) && is_salt())
}
