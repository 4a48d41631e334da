//! Names and URLs of members, for command lines.

use std::collections::{BTreeMap, BTreeSet};

use super::{facts::Conf, gathered::Gathered};
use crate::{
    base::ids::MemberId, keyspace::schema::members::Member, recovery::start_command::Node,
};

/// Maximum length of a file name in bytes. `restore --all-members` creates a directory for each member's name.
const LONGEST_NAME: usize = 255;
/// Maximum length of a URL that is printed, in bytes. A host name has at most 253 bytes, the path of a socket 107.
const LONGEST_URL: usize = 1024;
/// Maximum length of a word on a Linux command line, in bytes.
const LONGEST_WORD: usize = (128 << 10) - 1;
/// Maximum number of members for which commands are printed. etcd's documentation recommends at most 7.
const MOST_MEMBERS: usize = 64;

/// Names and URLs of all members, from any path that contains them.
pub(super) struct Roster {
    members: BTreeMap<MemberId, Member>,
    /// A different name for each member. etcd lets several members have the same name, but `--initial-cluster` would make
    /// them one member with several URLs.
    names: BTreeMap<MemberId, String>,
    /// Names that several members have.
    shared: BTreeSet<String>,
}

impl Roster {
    pub(super) fn new(gathered: &Gathered<'_>) -> Self {
        let mut members: BTreeMap<MemberId, Member> = BTreeMap::new();
        let chosen = gathered.chosen().into_iter();
        for state in chosen.chain(gathered.facts).filter_map(|one| one.state.as_ref()) {
            for member in &state.members {
                let known = members.entry(member.id).or_insert_with(|| member.clone());
                // A db only contains a member's name and client URLs after the member has started.
                if known.name.is_empty() {
                    known.name.clone_from(&member.name);
                }
                if known.client_urls.is_empty() {
                    known.client_urls.clone_from(&member.client_urls);
                }
                if known.peer_urls.is_empty() {
                    known.peer_urls.clone_from(&member.peer_urls);
                }
            }
        }
        for member in members.values_mut() {
            if !is_usable(&member.name) {
                member.name.clear();
            }
            member.peer_urls.retain(|url| url.len() <= LONGEST_URL);
            member.client_urls.retain(|url| url.len() <= LONGEST_URL);
        }
        // Each member's command line contains all members. Limit the total length, because a command that is too long
        // cannot be run and would only use memory.
        let pairs = |member: &Member| joined(&member.peer_urls, member.name.len() + 1);
        let many = members.len() > MOST_MEMBERS;
        let has_room = !many && members.values().map(pairs).sum::<usize>() <= LONGEST_WORD;
        for member in members.values_mut() {
            if !has_room {
                member.peer_urls.clear();
            }
            if joined(&member.client_urls, 0) > LONGEST_WORD {
                member.client_urls.clear();
            }
        }
        let (names, shared) = distinct(&members);
        Self { members, names, shared }
    }

    pub(super) fn member(&self, id: MemberId) -> Option<&Member> {
        self.members.get(&id).filter(|member| !member.peer_urls.is_empty())
    }

    /// How to start this member, with its name in the new cluster.
    pub(super) fn node(&self, member: &Member) -> Node {
        Node { id: member.id, name: self.name(member.id), peer_urls: member.peer_urls.clone() }
    }

    /// All members, with their names in the new cluster.
    pub(super) fn known(&self) -> impl Iterator<Item = Member> {
        self.members.values().map(|one| Member { name: self.name(one.id), ..one.clone() })
    }

    pub(super) fn name(&self, id: MemberId) -> String {
        self.names.get(&id).cloned().unwrap_or_else(|| unnamed(id))
    }

    pub(super) fn display_name(&self, id: MemberId) -> String {
        match self.members.get(&id) {
            Some(member) if self.shared.contains(&member.name) => {
                format!("{} ({})", member.name, member.peer_urls.first().unwrap_or(&id.to_string()))
            }
            Some(member) if !member.name.is_empty() => member.name.clone(),
            _ => format!("member {id}"),
        }
    }

    /// The members of the new cluster: all voters of the old one that have a URL.
    pub(super) fn voters(&self, gathered: &Gathered<'_>) -> Vec<MemberId> {
        let conf = gathered.survey.quorum.as_ref().map(|quorum| &quorum.conf);
        let known = |id: &MemberId| self.member(*id).is_some();
        let by_raft: Vec<MemberId> = conf
            .map(|conf: &Conf| conf.voters.iter().map(|id| MemberId(*id)).filter(known).collect())
            .unwrap_or_default();
        if !by_raft.is_empty() {
            return self.sorted(by_raft);
        }
        let listed = gathered.chosen().and_then(|one| one.state.as_ref());
        let listed = listed.map(|state| state.members.as_slice()).unwrap_or_default();
        listed
            .iter()
            .filter(|member| !member.is_learner)
            .map(|member| member.id)
            .filter(known)
            .collect()
    }

    /// Sorts ids by the displayed name.
    pub(super) fn sorted(&self, ids: impl IntoIterator<Item = MemberId>) -> Vec<MemberId> {
        let mut ids: Vec<MemberId> = ids.into_iter().collect();
        ids.sort_by_key(|id| (self.display_name(*id), *id));
        ids
    }

    pub(super) fn initial_cluster(&self, ids: &[MemberId]) -> String {
        let mut pairs: Vec<String> = Vec::new();
        for id in ids {
            let Some(member) = self.member(*id) else { continue };
            let name = self.name(*id);
            pairs.extend(member.peer_urls.iter().map(|url| format!("{name}={url}")));
        }
        if pairs.is_empty() { "default=http://localhost:2380".to_owned() } else { pairs.join(",") }
    }
}

/// Whether a member with this name can be written in `--initial-cluster`, and as the name of a directory.
fn is_usable(name: &str) -> bool {
    name.len() <= LONGEST_NAME && !name.contains([',', '=', '/']) && !matches!(name, "." | "..")
}

/// The name in commands for a member without a name.
fn unnamed(id: MemberId) -> String {
    format!("member-{id}")
}

fn numbered(name: &str, number: usize) -> String {
    format!("{name}-{number}")
}

/// A different name for each member, and the names that several of them have. The first member with a name keeps it.
fn distinct(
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
    (names, shared.map(|(name, _)| name.to_owned()).collect())
}

/// Length of all `urls` in one word, in bytes. Each has `more` additional bytes before it and a comma after it.
fn joined(urls: &[String], more: usize) -> usize {
    urls.iter().map(|url| url.len() + more + 1).sum()
}
