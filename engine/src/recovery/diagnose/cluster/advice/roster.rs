//! Names and URLs of members, for command lines.

use std::collections::{BTreeMap, BTreeSet};

use super::context::{AdviceContext, member_ids};
use crate::{
    base::{finding::joined_with_and, ids::MemberId},
    keyspace::schema::members::Member,
    recovery::{
        diagnose::cluster::{
            choice::final_checks::CheckedRecoveryDecision, comparison::facts::LogFacts,
        },
        start_command::Node,
        voters::{OldMembership, assign_unique_names, by_peer_url, is_usable, unnamed},
    },
};

/// Maximum length of a URL that is printed, in bytes. A host name has at most 253 bytes, the path
/// of a socket 107.
const MAX_URL_BYTES: usize = 1024;
/// Maximum length of a word on a Linux command line, in bytes.
const MAX_ARGUMENT_BYTES: usize = (128 << 10) - 1;
/// Maximum number of members for which commands are printed. etcd's documentation recommends at
/// most 7.
const MAX_MEMBERS: usize = 64;

/// Names and URLs of all members, from any path that contains them.
pub(crate) struct MemberRoster {
    members: BTreeMap<MemberId, Member>,
    /// A different name for each member. etcd lets several members have the same name, but
    /// `--initial-cluster` would make them one member with several URLs.
    names: BTreeMap<MemberId, String>,
    /// Names that several members have.
    duplicate_names: BTreeSet<String>,
}

/// The members of a recovered cluster.
pub(crate) struct NewClusterMembers {
    pub roster: MemberRoster,
    pub voters: Vec<MemberId>,
}

impl MemberRoster {
    /// Collects the names and URLs of all members that the inputs' dbs list.
    pub(crate) fn new(context: &AdviceContext<'_>) -> Self {
        Self::with_wal_members(context, &[])
    }

    /// Collects the names and URLs of all members for use in command lines. The chosen input takes
    /// precedence, other inputs fill in what it lacks, and `members_named_in_wals` adds members
    /// that only a WAL names. Names and URLs that cannot be used in a command are dropped.
    pub(super) fn with_wal_members(
        context: &AdviceContext<'_>,
        members_named_in_wals: &[Member],
    ) -> Self {
        let mut members = merge_members_of_dbs(context);
        for member in members_named_in_wals {
            members.entry(member.id).or_insert_with(|| member.clone());
        }

        members.values_mut().for_each(drop_unusable_name_and_urls);
        drop_oversized_url_lists(&mut members);

        let (names, duplicate_names) =
            assign_unique_names(&without_superseded_members(context, &members));
        Self { members, names, duplicate_names }
    }

    /// Returns the member `id`, or `None` if it is unknown or has no peer URL, without which no
    /// command can add or start it.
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

    /// Returns the nodes of the members `ids`, without those whose peer URLs are unknown.
    pub(super) fn nodes_of(&self, ids: &[MemberId]) -> Vec<Node> {
        ids.iter().filter_map(|id| self.member(*id)).map(|member| self.node(member)).collect()
    }

    pub(super) fn names_of(&self, ids: &[MemberId]) -> Vec<String> {
        ids.iter().map(|id| self.name(*id)).collect()
    }

    pub(super) fn display_name_list(&self, ids: &[MemberId]) -> String {
        joined_with_and(&Vec::from_iter(ids.iter().map(|id| self.display_name(*id))))
    }

    /// All members, with their names in the new cluster.
    pub(crate) fn members_with_unique_names(&self) -> impl Iterator<Item = Member> {
        self.members.values().map(|member| Member { name: self.name(member.id), ..member.clone() })
    }

    /// Returns the unique name of the member `id` for `--name` and `--initial-cluster`. If it has
    /// none, one is derived from the id.
    pub(crate) fn name(&self, id: MemberId) -> String {
        self.names.get(&id).cloned().unwrap_or_else(|| unnamed(id))
    }

    /// Returns how messages refer to the member `id`: by its name, with a peer URL added if several
    /// members share that name. A member without a name is identified by its peer URL, and an
    /// unknown one by its id.
    pub(super) fn display_name(&self, id: MemberId) -> String {
        match self.members.get(&id) {
            Some(member) if self.duplicate_names.contains(&member.name) => {
                format!("{} ({})", member.name, member.peer_urls.first().unwrap_or(&id.to_string()))
            }
            Some(member) if !member.name.is_empty() => member.name.clone(),
            Some(member) => by_peer_url(member),
            None => format!("member {id}"),
        }
    }

    /// Collects the evidence from which the members of a new cluster are decided: the old members,
    /// which of them vote, and which are known to have run.
    pub(crate) fn collect_old_membership(
        &self,
        context: &AdviceContext<'_>,
        decision: &CheckedRecoveryDecision,
    ) -> OldMembership {
        let voters_in_wal = self.reliable_wal_voters(context, decision);
        let db_members = context
            .recovery_source_state()
            .into_iter()
            .flat_map(|state| &state.members)
            .map(|member| member.id);
        let only_in_db = db_members.filter(|id| !voters_in_wal.contains(id));
        let ids = voters_in_wal.iter().copied().chain(only_in_db);
        let members = ids.filter_map(|id| self.member(id).cloned()).collect();

        let mut old_membership = OldMembership::of_db(members, &decision.meta);
        if !voters_in_wal.is_empty() {
            old_membership.voters = Some(voters_in_wal.iter().map(|id| id.0).collect());
        }

        let known_to_have_run = &mut old_membership.members_known_to_have_run;
        known_to_have_run.extend(context.facts.iter().filter_map(|input| input.member));
        for wal in context.facts.iter().filter_map(|input| input.log.as_ref()) {
            let proposers = voters_in_wal.iter().filter(|id| has_proposed_entry(wal, **id));
            old_membership.members_known_to_have_run.extend(proposers);
            // A starting member proposes its name and URLs, after the entry that added it.
            old_membership.members_covered_by_wal.extend(last_added_voters(wal));
        }
        old_membership
    }

    /// Returns the voters that the newest WAL shows and whose peer URLs are known, sorted by name.
    /// The list is empty if no WAL shows them, or if the member list in the db is the better
    /// source.
    fn reliable_wal_voters(
        &self,
        context: &AdviceContext<'_>,
        decision: &CheckedRecoveryDecision,
    ) -> Vec<MemberId> {
        let Some(quorum) = context.quorum() else { return Vec::new() };

        // Each damaged WAL shows the voters only up to its first gap, but a joined db without holes
        // is complete.
        let is_joined_without_holes = decision
            .recovery
            .as_ref()
            .is_some_and(|recovery| recovery.is_joined() && recovery.holes.is_empty());
        if is_joined_without_holes {
            return Vec::new();
        }

        self.sorted_by_name(member_ids(&quorum.conf.voters).filter(|id| self.member(*id).is_some()))
    }

    /// Decides which members a recovered cluster has. Returns the names and URLs to use in its
    /// commands, and the ids of those members.
    pub(crate) fn decide_new_cluster_members(
        context: &AdviceContext<'_>,
        decision: &CheckedRecoveryDecision,
    ) -> NewClusterMembers {
        let mut roster = Self::new(context);
        let new_membership =
            roster.collect_old_membership(context, decision).default_new_membership();
        let voters: Vec<MemberId> = new_membership.members.iter().map(|member| member.id).collect();

        // A former member must not take the name of its successor.
        let is_name_of_voter =
            |name: &str| new_membership.members.iter().any(|member| member.name == name);
        roster.members.retain(|id, member| {
            let is_superseded = !voters.contains(id) && is_name_of_voter(&member.name);
            !is_superseded
        });
        (roster.names, roster.duplicate_names) = assign_unique_names(&roster.members);
        NewClusterMembers { roster, voters }
    }

    pub(super) fn sorted_by_name(&self, ids: impl IntoIterator<Item = MemberId>) -> Vec<MemberId> {
        let mut ids: Vec<MemberId> = ids.into_iter().collect();
        ids.sort_by_key(|id| (self.display_name(*id), *id));
        ids
    }

    /// Returns the value of `--initial-cluster` for the members `ids`. Members without a known peer
    /// URL are skipped. If none remains, returns etcd's default.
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

/// Merges the member lists of all dbs. The recovery source comes first, and each later db only adds
/// members and fills in empty names and URLs.
fn merge_members_of_dbs(context: &AdviceContext<'_>) -> BTreeMap<MemberId, Member> {
    let mut members: BTreeMap<MemberId, Member> = BTreeMap::new();
    let recovery_source = context.recovery_source().into_iter();
    for state in recovery_source.chain(context.facts).filter_map(|input| input.state.as_ref()) {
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
    members
}

fn drop_unusable_name_and_urls(member: &mut Member) {
    if !is_usable(&member.name) {
        member.name.clear();
    }
    member.peer_urls.retain(|url| url.len() <= MAX_URL_BYTES);
    member.client_urls.retain(|url| url.len() <= MAX_URL_BYTES);
}

/// Clears the URL lists that do not fit into one command-line argument, and all peer URLs if there
/// are too many members. Each member's command line contains all members, and a command that is too
/// long cannot be run and would only use memory.
fn drop_oversized_url_lists(members: &mut BTreeMap<MemberId, Member>) {
    let initial_cluster_length =
        |member: &Member| joined_length(&member.peer_urls, member.name.len() + "=".len());
    let has_too_many_members = members.len() > MAX_MEMBERS;
    let does_initial_cluster_fit = !has_too_many_members
        && members.values().map(initial_cluster_length).sum::<usize>() <= MAX_ARGUMENT_BYTES;
    for member in members.values_mut() {
        if !does_initial_cluster_fit {
            member.peer_urls.clear();
        }
        let no_prefix = 0;
        if joined_length(&member.client_urls, no_prefix) > MAX_ARGUMENT_BYTES {
            member.client_urls.clear();
        }
    }
}

/// Whether `wal` has a request that `member` proposed. etcd begins each request id with the low 16
/// bits of the proposer's member id.
fn has_proposed_entry(wal: &LogFacts, member: MemberId) -> bool {
    let request_id_prefix = member.0 as u16;
    wal.proposers.contains_key(&request_id_prefix)
}

/// Returns the voters that were neither voters nor learners before the last membership change in
/// `wal`.
fn last_added_voters(wal: &LogFacts) -> Vec<MemberId> {
    let Some(change) = wal.last_membership_change.as_ref() else { return Vec::new() };
    let was_member_before = |id: &MemberId| {
        change.before.voters.contains(&id.0) || change.before.learners.contains(&id.0)
    };
    member_ids(&wal.conf.voters).filter(|id| !was_member_before(id)).collect()
}

/// Returns `members` without the former members whose name a current member has. An old backup
/// still lists them, and they would make the name of their successor look ambiguous.
fn without_superseded_members(
    context: &AdviceContext<'_>,
    members: &BTreeMap<MemberId, Member>,
) -> BTreeMap<MemberId, Member> {
    let membership = context.membership();
    let current_ids = BTreeSet::from_iter(
        membership.voters.iter().chain(&membership.learners).map(|id| MemberId(*id)),
    );
    let current_names =
        BTreeSet::from_iter(current_ids.iter().filter_map(|id| Some(&members.get(id)?.name)));

    let kept = members
        .values()
        .filter(|member| current_ids.contains(&member.id) || !current_names.contains(&member.name));
    kept.map(|member| (member.id, member.clone())).collect()
}

/// Returns the length in bytes of `urls` as one argument, in which each has a prefix of
/// `prefix_length` bytes and a trailing comma.
fn joined_length(urls: &[String], prefix_length: usize) -> usize {
    urls.iter().map(|url| url.len() + prefix_length + ",".len()).sum()
}
