//! Decides who the members of a new cluster are, and says what differs from the stored list.
//!
//! A db's list of members is not reliable: etcd 3.5 lost promotions and names, and a restore by 3.4 keeps the old members beside
//! the new ones. So raft's configuration wins over that list, and a node's own settings win over both. Start at [`decide`]. This
//! module reads no files.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    base::collections::{CollectTree, StableSort, set_of},
    base::ids::MemberId,
    keyspace::schema::{MetaRecords, members::Member},
};

/// Maximum length of a file name in bytes. Each member's name becomes that of a directory.
const LONGEST_NAME: usize = 255;

/// What the inputs say about the old cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct OldMembership {
    pub members: Vec<Member>,
    /// The voters of raft's configuration, if a current one is known.
    pub voters: Option<Vec<u64>>,
    /// The members that have run, as their data dirs or their entries in a log show.
    pub members_known_to_have_run: BTreeSet<MemberId>,
    /// The members whose start a log would show, because it has all entries since they were added.
    pub members_whose_start_would_be_in_wal: BTreeSet<MemberId>,
}

/// The name and the peer URLs that a user gives a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Address {
    pub name: String,
    pub urls: Vec<String>,
}

/// What the settings of one node say.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Settings {
    pub own: Address,
    /// The other members in its initial cluster.
    pub others: Vec<Address>,
    /// Whether a tool wrote that list once, when the node joined. It then differs from node to node.
    pub is_from_joining: bool,
}

/// The members of the new cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct NewMembership {
    /// Each has its old id, and a name of its own.
    pub members: Vec<Member>,
    /// The stored members that it lacks, each with the reason.
    pub dropped: Vec<(Member, &'static str)>,
    /// A sentence for each stored member that gets other URLs.
    pub moved: Vec<String>,
}

/// Decides the members. Only `settings` can cause an error, which says why they do not show one cluster.
pub(crate) fn decide(
    stored: &OldMembership,
    settings: Option<&Settings>,
) -> Result<NewMembership, String> {
    let (mut decided, mut taken) = (NewMembership::default(), BTreeSet::new());
    let keeps_starts = stored.members.iter().any(|one| !one.client_urls.is_empty());
    let voters: Option<BTreeSet<u64>> =
        stored.voters.as_ref().map(|voters| voters.iter().copied().collect_set());
    for one in stored.members.iter().filter(|one| !one.peer_urls.is_empty()) {
        let votes = voters.as_ref().map_or(!one.is_learner, |all| all.contains(&one.id.0));
        // Only a learner that runs can be promoted.
        let has_run = one.is_learner
            || !one.name.is_empty()
            || !one.client_urls.is_empty()
            || stored.members_known_to_have_run.contains(&one.id);
        let reason = if !votes && one.is_learner {
            "it is a learner"
        } else if !votes {
            "raft does not count this member as a voter"
        } else if !has_run
            && (keeps_starts || stored.members_whose_start_would_be_in_wal.contains(&one.id))
        {
            "the member was added, but no input shows that it ever started"
        } else if one.peer_urls.iter().any(|url| taken.contains(url)) {
            "the member's address is listed twice, which can happen after a restore by etcd 3.4"
        } else {
            taken.extend(&one.peer_urls);
            decided.members.push(Member { is_learner: false, ..one.clone() });
            continue;
        };
        decided.dropped.push((one.clone(), reason));
    }
    let (mut names, _) =
        assign_unique_names(&decided.members.iter().map(|it| (it.id, it.clone())).collect_map());
    for member in &mut decided.members {
        member.name = names.remove(&member.id).unwrap_or_default();
    }
    settings.map_or(Ok(()), |settings| decided.follow(settings))?;
    Ok(decided)
}

impl OldMembership {
    /// What a db says without a log.
    pub fn of_db(members: Vec<Member>, meta: &MetaRecords) -> Self {
        let ids: BTreeSet<u64> = members.iter().map(|one| one.id.0).collect_set();
        // A restore leaves the configuration of the old cluster in the db. From 3.6 on, a server has exactly the db's members.
        let current = meta.conf_state.as_ref().filter(|conf| {
            let is_complete = conf.voters.len() + conf.learners.len() == ids.len();
            !conf.voters.is_empty()
                && conf.voters.iter().all(|id| ids.contains(id))
                && (is_complete || meta.storage_version.is_none())
        });
        Self { members, voters: current.map(|conf| conf.voters.clone()), ..Self::default() }
    }

    /// The members if no settings are given.
    pub fn default_new_membership(&self) -> NewMembership {
        decide(self, None).unwrap_or_default()
    }
}

impl NewMembership {
    /// The members as `name=url,…`, sorted by name.
    pub fn initial_cluster(&self) -> String {
        let mut members: Vec<&Member> = self.members.iter().collect();
        members.stable_sort_by_key(|one| &one.name);
        let pairs = members
            .into_iter()
            .flat_map(|one| one.peer_urls.iter().map(|url| format!("{}={url}", one.name)));
        pairs.collect::<Vec<_>>().join(",")
    }

    /// A sentence for each member that was dropped or moved.
    pub fn changes(&self) -> Vec<String> {
        let dropped = self.dropped.iter().map(|(one, reason)| {
            let known = [one.name.escape_debug().to_string(), one.peer_urls.join(" ")].join(" ");
            format!("member {} ({}) is left out: {reason}", one.id, known.trim())
        });
        dropped.chain(self.moved.iter().cloned()).collect()
    }

    /// The index of the member with this name, or else with these URLs.
    fn find(&self, address: &Address) -> Option<usize> {
        let by_name = self.members.iter().position(|one| one.name == address.name);
        by_name.or_else(|| self.members.iter().position(|one| address.has_urls_of(one)))
    }

    /// Takes names and URLs from `settings`. They add no member, because such a list may still have one that was removed.
    fn follow(&mut self, settings: &Settings) -> Result<(), String> {
        let Settings { own, others, is_from_joining } = settings;
        let mut places: BTreeMap<usize, &Address> =
            others.iter().filter_map(|other| Some((self.find(other)?, other))).collect_map();
        let Some(place) = self.find(own) else { return self.replace(settings, places.is_empty()) };
        places.insert(place, own);
        let stays = self.members.get(place).is_some_and(|one| own.has_urls_of(one));
        let has_others = self.members.len() > 1;
        for (place, address) in places {
            let Some(member) = self.members.get_mut(place) else { continue };
            if has_others && !address.has_urls_of(member) {
                let (old, new) = (member.peer_urls.join(" "), address.urls.join(" "));
                let name = &address.name;
                if stays && *is_from_joining {
                    return Err(format!(
                        "the address of {name} is {old} in the data, but {new} in the manifest. The manifest may still list the address from when this node joined. Specify the manifests of all nodes, or list all members of the new cluster"
                    ));
                }
                self.moved.push(format!(
                    "the address of {name} changes from {old} to {new}: use the new address on every node, and check that all nodes print the same cluster id"
                ));
            }
            (member.name, member.peer_urls) = (address.name.clone(), address.urls.clone());
        }
        Ok(())
    }

    /// For a node that is no stored voter: its settings must describe a wholly different cluster, which is not smaller.
    fn replace(&mut self, settings: &Settings, is_different: bool) -> Result<(), String> {
        let own = &settings.own;
        let others = settings.others.iter().filter(|_| !settings.is_from_joining);
        let all: Vec<&Address> = others.chain([own]).collect();
        let was_dropped = self.dropped.iter().any(|(one, _)| own.has_urls_of(one));
        if !is_different || was_dropped || all.len() < self.members.len() {
            let names: Vec<&str> = self.members.iter().map(|one| one.name.as_str()).collect();
            return Err(format!(
                "{:?} was not a voting member of the old cluster: choose one of its voters ({}), or specify all members of the new \
                 cluster",
                own.name,
                names.join(", ")
            ));
        }
        let new = all.iter().map(|one| Member {
            id: MemberId(0),
            name: one.name.clone(),
            peer_urls: one.urls.clone(),
            is_learner: false,
            client_urls: Vec::new(),
        });
        let old = std::mem::replace(&mut self.members, new.collect());
        if all.len() > 1 {
            self.dropped
                .extend(old.into_iter().map(|one| (one, "the settings list other members")));
        }
        Ok(())
    }
}

impl Address {
    fn has_urls_of(&self, member: &Member) -> bool {
        set_of(&self.urls) == set_of(&member.peer_urls)
    }
}

/// Whether a member with this name can be written in an initial cluster, and as the name of a directory.
pub(crate) fn is_usable(name: &str) -> bool {
    name.len() <= LONGEST_NAME && !name.contains([',', '=', '/']) && !matches!(name, "." | "..")
}

/// The name in commands for a member without a name.
pub(crate) fn unnamed(id: MemberId) -> String {
    format!("member-{id}")
}

/// How messages show a member without a name. A member gets its name when it first starts.
pub(crate) fn by_peer_url(member: &Member) -> String {
    match member.peer_urls.first() {
        Some(url) => format!("member {} ({})", member.id, url.escape_debug()),
        None => format!("member {}", member.id),
    }
}

fn numbered(name: &str, number: usize) -> String {
    format!("{name}-{number}")
}

/// A different name for each member, and the names that several of them have. The first member with a name keeps it.
pub(crate) fn assign_unique_names(
    members: &BTreeMap<MemberId, Member>,
) -> (BTreeMap<MemberId, String>, BTreeSet<String>) {
    let mut holders: BTreeMap<&str, usize> = BTreeMap::new();
    for member in members.values().filter(|member| !member.name.is_empty()) {
        *holders.entry(&member.name).or_default() += 1;
    }
    let (mut names, mut last) = (BTreeMap::new(), BTreeMap::new());
    for member in members.values() {
        let number: &mut usize = last.entry(member.name.as_str()).or_default();
        *number += 1;
        while *number > 1 && holders.contains_key(numbered(&member.name, *number).as_str()) {
            *number += 1;
        }
        let name = match *number {
            _ if member.name.is_empty() => unnamed(member.id),
            1 => member.name.clone(),
            number => Some(numbered(&member.name, number))
                .filter(|name| is_usable(name))
                .unwrap_or_else(|| unnamed(member.id)),
        };
        names.insert(member.id, name);
    }
    let shared = holders.into_iter().filter(|(_, count)| *count > 1);
    (names, shared.map(|(name, _)| name.to_owned()).collect_set())
}
