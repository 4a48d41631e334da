//! Names and URLs of members, for command lines.

use std::collections::{BTreeMap, BTreeSet};

use super::context::Gathered;
use crate::{
    base::collections::{CollectTree, SharedSort, set_of},
    base::ids::MemberId,
    keyspace::schema::members::Member,
    recovery::diagnose::cluster::choice::final_checks::Checked,
    recovery::start_command::Node,
    recovery::voters::{Stored, by_peer_url, distinct, is_usable, unnamed},
};

/// Maximum length of a URL that is printed, in bytes. A host name has at most 253 bytes, the path of a socket 107.
const LONGEST_URL: usize = 1024;
/// Maximum length of a word on a Linux command line, in bytes.
const LONGEST_WORD: usize = (128 << 10) - 1;
/// Maximum number of members for which commands are printed. etcd's documentation recommends at most 7.
const MOST_MEMBERS: usize = 64;

/// Names and URLs of all members, from any path that contains them.
pub(crate) struct Roster {
    members: BTreeMap<MemberId, Member>,
    /// A different name for each member. etcd lets several members have the same name, but `--initial-cluster` would make
    /// them one member with several URLs.
    names: BTreeMap<MemberId, String>,
    /// Names that several members have.
    shared: BTreeSet<String>,
}

impl Roster {
    /// Collects the names and URLs of all members that the inputs' dbs list.
    pub(crate) fn new(gathered: &Gathered<'_>) -> Self {
        Self::with(gathered, &[])
    }

    /// Collects the names and URLs of all members for use in command lines. The chosen input takes precedence, other inputs
    /// fill in what it lacks, and `logged` adds members that only a WAL names. Names and URLs that cannot be used in a
    /// command are dropped.
    pub(super) fn with(gathered: &Gathered<'_>, logged: &[Member]) -> Self {
        let mut members: BTreeMap<MemberId, Member> = BTreeMap::new();
        let chosen = gathered.chosen().into_iter();
        for state in chosen.chain(gathered.facts).filter_map(|one| one.state.as_ref()) {
            for member in &state.members {
                let merged_member = members.entry(member.id).or_insert_with(|| member.clone());
                // A db only contains a member's name and client URLs after the member has started.
                if merged_member.name.is_empty() {
                    merged_member.name.clone_from(&member.name);
                }
                if merged_member.client_urls.is_empty() {
                    merged_member.client_urls.clone_from(&member.client_urls);
                }
                if merged_member.peer_urls.is_empty() {
                    merged_member.peer_urls.clone_from(&member.peer_urls);
                }
            }
        }
        for member in logged {
            members.entry(member.id).or_insert_with(|| member.clone());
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
        let initial_cluster_length =
            |member: &Member| joined_length(&member.peer_urls, member.name.len() + 1);
        let has_too_many_members = members.len() > MOST_MEMBERS;
        let has_room = !has_too_many_members
            && members.values().map(initial_cluster_length).sum::<usize>() <= LONGEST_WORD;
        for member in members.values_mut() {
            if !has_room {
                member.peer_urls.clear();
            }
            if joined_length(&member.client_urls, 0) > LONGEST_WORD {
                member.client_urls.clear();
            }
        }
        let (names, shared) = distinct(&without_replaced(gathered, &members));
        Self { members, names, shared }
    }

    /// Returns the member `id`, or `None` if it is unknown or has no peer URL, without which no command can add or start
    /// it.
    pub(super) fn member(&self, id: MemberId) -> Option<&Member> {
        self.members.get(&id).filter(|member| !member.peer_urls.is_empty())
    }

    /// The client URLs of each of these members, as far as they are known.
    pub(super) fn client_urls(&self, ids: &[MemberId]) -> Vec<Vec<String>> {
        let members = ids.iter().filter_map(|id| self.member(*id));
        members.map(|member| member.client_urls.clone()).filter(|urls| !urls.is_empty()).collect()
    }

    /// Returns the id, unique name and peer URLs with which `member` is started.
    pub(super) fn node(&self, member: &Member) -> Node {
        Node { id: member.id, name: self.name(member.id), peer_urls: member.peer_urls.clone() }
    }

    /// All members, with their names in the new cluster.
    pub(crate) fn known(&self) -> impl Iterator<Item = Member> {
        self.members.values().map(|one| Member { name: self.name(one.id), ..one.clone() })
    }

    /// Returns the unique name of the member `id` for `--name` and `--initial-cluster`. If it has none, one is derived from
    /// the id.
    pub(crate) fn name(&self, id: MemberId) -> String {
        self.names.get(&id).cloned().unwrap_or_else(|| unnamed(id))
    }

    /// Returns how messages refer to the member `id`: by its name, with a peer URL added if several members share that
    /// name. A member without a name is identified by its peer URL, and an unknown one by its id.
    pub(super) fn display_name(&self, id: MemberId) -> String {
        match self.members.get(&id) {
            Some(member) if self.shared.contains(&member.name) => {
                format!("{} ({})", member.name, member.peer_urls.first().unwrap_or(&id.to_string()))
            }
            Some(member) if !member.name.is_empty() => member.name.clone(),
            Some(member) => by_peer_url(member),
            None => format!("member {id}"),
        }
    }

    /// Collects the evidence from which the members of a new cluster are decided: the old members, which of them vote,
    /// which are known to have run (`heard`), and which were added within a WAL, so that it would show their start
    /// (`watched`). The raft log determines the voters, unless the data was completely reassembled from damaged copies.
    pub(crate) fn stored(&self, gathered: &Gathered<'_>, checked: &Checked) -> Stored {
        // Each damaged log shows the voters only up to its first hole.
        let is_joined =
            checked.recovery.as_ref().is_some_and(|it| it.is_joined() && it.holes.is_empty());
        let conf =
            gathered.survey.quorum.as_ref().filter(|_| !is_joined).map(|quorum| &quorum.conf);
        let raft_voters = conf.iter().flat_map(|conf| &conf.voters).map(|id| MemberId(*id));
        let raft_voters = self.sorted(raft_voters.filter(|id| self.member(*id).is_some()));
        let state = gathered.chosen().and_then(|one| one.state.as_ref());
        let db_members = state.iter().flat_map(|state| &state.members).map(|member| member.id);
        let ids =
            raft_voters.iter().copied().chain(db_members.filter(|id| !raft_voters.contains(id)));
        let members = ids.filter_map(|id| self.member(id).cloned()).collect();
        let mut stored = Stored::of_db(members, &checked.meta);
        if !raft_voters.is_empty() {
            stored.voters = Some(raft_voters.iter().map(|id| id.0).collect());
        }
        stored.heard.extend(gathered.facts.iter().filter_map(|one| one.member));
        for log in gathered.facts.iter().filter_map(|one| one.log.as_ref()) {
            let proposed = |id: &&MemberId| log.proposers.contains_key(&(id.0 as u16));
            stored.heard.extend(raft_voters.iter().filter(proposed));
            let Some(before) = log.change.as_ref().map(|change| &change.before) else { continue };
            let is_added = |id: &&u64| !before.voters.contains(id) && !before.learners.contains(id);
            stored.watched.extend(log.conf.voters.iter().filter(is_added).map(|id| MemberId(*id)));
        }
        stored
    }

    /// Decides which members a recovered cluster has. Returns the names and URLs to use in its commands, and the ids of
    /// those members.
    pub(crate) fn of_new_cluster(
        gathered: &Gathered<'_>,
        checked: &Checked,
    ) -> (Self, Vec<MemberId>) {
        let mut roster = Self::new(gathered);
        let decided = roster.stored(gathered, checked).decided();
        let ids: Vec<MemberId> = decided.members.iter().map(|member| member.id).collect();
        // A former member must not take the name of its successor.
        let is_taken = |name: &str| decided.members.iter().any(|member| member.name == name);
        roster.members.retain(|id, member| ids.contains(id) || !is_taken(&member.name));
        (roster.names, roster.shared) = distinct(&roster.members);
        (roster, ids)
    }

    /// Sorts ids by the displayed name.
    pub(super) fn sorted(&self, ids: impl IntoIterator<Item = MemberId>) -> Vec<MemberId> {
        let mut ids: Vec<MemberId> = ids.into_iter().collect();
        ids.shared_sort_by_key(|id| (self.display_name(*id), *id));
        ids
    }

    /// Returns the value of `--initial-cluster` for the members `ids`. Members without a known peer URL are skipped. If
    /// none remains, returns etcd's default.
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

/// Returns `members` without the former members whose name a current member has. An old backup still lists them, and they
/// would make the name of their successor look ambiguous.
fn without_replaced(
    gathered: &Gathered<'_>,
    members: &BTreeMap<MemberId, Member>,
) -> BTreeMap<MemberId, Member> {
    let conf = gathered.conf();
    let current_ids = set_of(conf.voters.iter().chain(&conf.learners).map(|id| MemberId(*id)));
    let current_names = set_of(current_ids.iter().filter_map(|id| Some(&members.get(id)?.name)));
    let kept = members
        .values()
        .filter(|member| current_ids.contains(&member.id) || !current_names.contains(&member.name));
    kept.map(|member| (member.id, member.clone())).collect_map()
}

/// Returns the length in bytes of `urls` as one argument, in which each has a prefix of `prefix_length` bytes and a
/// trailing comma.
fn joined_length(urls: &[String], prefix_length: usize) -> usize {
    urls.iter().map(|url| url.len() + prefix_length + 1).sum()
}
