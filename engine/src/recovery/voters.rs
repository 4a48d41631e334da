//! Decides who the members of a new cluster are, and says what differs from the stored list.
//!
//! A db's list of members is not reliable: etcd 3.5 lost promotions and names, and a restore by 3.4
//! keeps the old members beside the new ones. So raft's configuration wins over that list, and a
//! node's own settings win over both. Start at [`decide`]. This module reads no files.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    base::ids::MemberId,
    keyspace::schema::{MetaRecords, members::Member},
};

/// Maximum length of a file name in bytes. Each member's name becomes that of a directory.
const MAX_NAME_BYTES: usize = 255;

/// What the inputs say about the old cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct OldMembership {
    pub members: Vec<Member>,
    /// The voters of raft's configuration, if a current one is known.
    pub voters: Option<Vec<u64>>,
    /// The members that have run, as their data dirs or their entries in a log show.
    pub members_known_to_have_run: BTreeSet<MemberId>,
    /// The members whose start a log would show, because it has all entries since they were added.
    pub members_covered_by_wal: BTreeSet<MemberId>,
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
    /// The name and the peer URLs of the node itself.
    pub own: Address,
    /// The other members in its initial cluster.
    pub others: Vec<Address>,
    /// Whether a tool wrote that list once, when the node joined. It then differs from node to
    /// node.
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

/// Decides the members of the new cluster: the old voters, except those that are shown to have
/// never started or whose peer URL is listed twice. Names and URLs from `settings` take precedence.
///
/// Only `settings` can cause an error, which says why they do not show one cluster.
pub(crate) fn decide(
    stored: &OldMembership,
    settings: Option<&Settings>,
) -> Result<NewMembership, String> {
    let (mut membership, mut used_urls) = (NewMembership::default(), BTreeSet::new());
    // A member publishes its client URLs when it starts.
    let db_records_starts = stored.members.iter().any(|member| !member.client_urls.is_empty());
    let voters: Option<BTreeSet<u64>> =
        stored.voters.as_ref().map(|voters| voters.iter().copied().collect::<BTreeSet<_>>());

    for member in stored.members.iter().filter(|member| !member.peer_urls.is_empty()) {
        let is_voter =
            voters.as_ref().map_or(!member.is_learner, |voters| voters.contains(&member.id.0));
        // Only a learner that runs can be promoted.
        let has_run = member.is_learner
            || !member.name.is_empty()
            || !member.client_urls.is_empty()
            || stored.members_known_to_have_run.contains(&member.id);
        let reason = if !is_voter && member.is_learner {
            "it is a learner"
        } else if !is_voter {
            "raft does not count this member as a voter"
        } else if !has_run
            && (db_records_starts || stored.members_covered_by_wal.contains(&member.id))
        {
            "the member was added, but no input shows that it ever started"
        } else if member.peer_urls.iter().any(|url| used_urls.contains(url)) {
            "the member's address is listed twice, which can happen after a restore by etcd 3.4"
        } else {
            used_urls.extend(&member.peer_urls);
            membership.members.push(Member { is_learner: false, ..member.clone() });
            continue;
        };
        membership.dropped.push((member.clone(), reason));
    }

    let (mut names, _) = assign_unique_names(
        &membership.members.iter().map(|it| (it.id, it.clone())).collect::<BTreeMap<_, _>>(),
    );
    for member in &mut membership.members {
        member.name = names.remove(&member.id).unwrap_or_default();
    }
    settings.map_or(Ok(()), |settings| membership.apply_settings(settings))?;
    Ok(membership)
}

impl OldMembership {
    /// Collects what a db says without a log. Its stored raft configuration is only used if it fits
    /// the `members`.
    pub fn of_db(members: Vec<Member>, meta: &MetaRecords) -> Self {
        let ids: BTreeSet<u64> = members.iter().map(|member| member.id.0).collect();
        // A restore leaves the configuration of the old cluster in the db. From 3.6 on, a server
        // has exactly the db's members.
        let current_conf = meta.conf_state.as_ref().filter(|conf| {
            let is_complete = conf.voters.len() + conf.learners.len() == ids.len();
            !conf.voters.is_empty()
                && conf.voters.iter().all(|id| ids.contains(id))
                && (is_complete || meta.storage_version.is_none())
        });
        Self { members, voters: current_conf.map(|conf| conf.voters.clone()), ..Self::default() }
    }

    /// Decides the members of the new cluster without the settings of any node.
    pub fn default_new_membership(&self) -> NewMembership {
        decide(self, None).unwrap_or_default()
    }
}

impl NewMembership {
    /// Formats the members as `name=url,…`, sorted by name.
    pub fn initial_cluster(&self) -> String {
        let mut members: Vec<&Member> = self.members.iter().collect();
        members.sort_by_key(|member| &member.name);
        let pairs = members
            .into_iter()
            .flat_map(|member| member.peer_urls.iter().map(|url| format!("{}={url}", member.name)));
        pairs.collect::<Vec<_>>().join(",")
    }

    /// Returns a sentence for each member that was dropped or moved.
    pub fn changes(&self) -> Vec<String> {
        let dropped = self.dropped.iter().map(|(member, reason)| {
            let name_and_urls =
                [member.name.escape_debug().to_string(), member.peer_urls.join(" ")].join(" ");
            format!("member {} ({}) is left out: {reason}", member.id, name_and_urls.trim())
        });
        dropped.chain(self.moved.iter().cloned()).collect()
    }

    /// The index of the member with this name, or else with these URLs.
    fn find(&self, address: &Address) -> Option<usize> {
        let by_name = self.members.iter().position(|member| member.name == address.name);
        by_name.or_else(|| self.members.iter().position(|member| address.has_urls_of(member)))
    }

    /// Gives the members the names and URLs from `settings`. They add no member, because such a
    /// list may still have one that was removed. Fails if an address may be outdated because the
    /// list is from when the node joined.
    fn apply_settings(&mut self, settings: &Settings) -> Result<(), String> {
        let Settings { own, others, is_from_joining } = settings;
        let mut addresses: BTreeMap<usize, &Address> =
            others.iter().filter_map(|other| Some((self.find(other)?, other))).collect();
        let Some(index) = self.find(own) else {
            return self.replace_members(settings, addresses.is_empty());
        };
        addresses.insert(index, own);

        let keeps_own_urls = self.members.get(index).is_some_and(|member| own.has_urls_of(member));
        let has_others = self.members.len() > 1;
        for (index, address) in addresses {
            let Some(member) = self.members.get_mut(index) else { continue };
            if has_others && !address.has_urls_of(member) {
                let (old, new) = (member.peer_urls.join(" "), address.urls.join(" "));
                let name = &address.name;
                if keeps_own_urls && *is_from_joining {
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

    /// Replaces all members by those in `settings`, for a node that is no stored voter. Fails
    /// unless they describe a wholly different cluster that is not smaller. `is_different` says
    /// that none of the other members in `settings` is a stored voter.
    fn replace_members(&mut self, settings: &Settings, is_different: bool) -> Result<(), String> {
        let own = &settings.own;
        let others = settings.others.iter().filter(|_| !settings.is_from_joining);
        let addresses: Vec<&Address> = others.chain([own]).collect();
        let was_dropped = self.dropped.iter().any(|(member, _)| own.has_urls_of(member));
        if !is_different || was_dropped || addresses.len() < self.members.len() {
            let names: Vec<&str> = self.members.iter().map(|member| member.name.as_str()).collect();
            return Err(format!(
                "{:?} was not a voting member of the old cluster: choose one of its voters ({}), or specify all members of the new \
                 cluster",
                own.name,
                names.join(", ")
            ));
        }

        let new = addresses.iter().map(|address| Member {
            id: MemberId(0),
            name: address.name.clone(),
            peer_urls: address.urls.clone(),
            is_learner: false,
            client_urls: Vec::new(),
        });
        let old = std::mem::replace(&mut self.members, new.collect());
        if addresses.len() > 1 {
            self.dropped
                .extend(old.into_iter().map(|member| (member, "the settings list other members")));
        }
        Ok(())
    }
}

impl Address {
    fn has_urls_of(&self, member: &Member) -> bool {
        BTreeSet::from_iter(&self.urls) == BTreeSet::from_iter(&member.peer_urls)
    }
}

/// Whether a member with this name can be written in an initial cluster, and as the name of a
/// directory.
pub(crate) fn is_usable(name: &str) -> bool {
    name.len() <= MAX_NAME_BYTES && !name.contains([',', '=', '/']) && !matches!(name, "." | "..")
}

/// Returns the name that commands use for a member without one.
pub(crate) fn unnamed(id: MemberId) -> String {
    format!("member-{id}")
}

/// Describes a member without a name by its id and its first peer URL, for messages. A member gets
/// its name when it first starts.
pub(crate) fn by_peer_url(member: &Member) -> String {
    match member.peer_urls.first() {
        Some(url) => format!("member {} ({})", member.id, url.escape_debug()),
        None => format!("member {}", member.id),
    }
}

fn numbered(name: &str, number: usize) -> String {
    format!("{name}-{number}")
}

/// Gives each member a different name. Also returns the names that several members had. The first
/// member with a name keeps it, and the others get a suffix such as `-2` that no member has.
pub(crate) fn assign_unique_names(
    members: &BTreeMap<MemberId, Member>,
) -> (BTreeMap<MemberId, String>, BTreeSet<String>) {
    let mut name_counts: BTreeMap<&str, usize> = BTreeMap::new();
    for member in members.values().filter(|member| !member.name.is_empty()) {
        *name_counts.entry(&member.name).or_default() += 1;
    }

    let (mut names, mut last_numbers) = (BTreeMap::new(), BTreeMap::new());
    for member in members.values() {
        let number: &mut usize = last_numbers.entry(member.name.as_str()).or_default();
        *number += 1;
        while *number > 1 && name_counts.contains_key(numbered(&member.name, *number).as_str()) {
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

    let shared = name_counts.into_iter().filter(|(_, count)| *count > 1);
    (names, shared.map(|(name, _)| name.to_owned()).collect::<BTreeSet<_>>())
}
