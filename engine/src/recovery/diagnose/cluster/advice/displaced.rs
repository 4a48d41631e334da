//! Finds the nodes that were set up for one cluster, but with different tokens or lists of members. Each then has its own cluster
//! id, and refuses the others.

use super::context::Gathered;
use crate::{
    base::{
        finding::{Code, Finding, Place},
        ids::MemberId,
    },
    recovery::diagnose::cluster::comparison::facts::Facts,
};

/// Returns whether the complete WAL of `input` shows that its member never heard from a leader. Term 1 has only the
/// bootstrap entries, and an elected leader at once appends an entry with a higher term.
fn never_had_leader(input: &Facts) -> bool {
    input.log.as_ref().is_some_and(|log| log.whole && log.from_start && log.last().term == 1)
}

/// Returns the peer URLs that `input` lists for the member `id`, or `None` if its db is unreadable or does not list that
/// member.
fn peer_urls(input: &Facts, id: MemberId) -> Option<&[String]> {
    Some(&input.state.as_ref()?.members.iter().find(|member| member.id == id)?.peer_urls)
}

/// Finds the data dir of a node that should be the voter `id`, but was set up with another cluster id. It is recognized by
/// that voter's peer URL. Returns `None` if there is none, or if the voter's own dir is an input. A dir that ever had a
/// leader is ignored, because it may just be a copy from before a restore.
pub(super) fn in_place_of<'g>(gathered: &Gathered<'g>, id: MemberId) -> Option<&'g Facts> {
    let is_absent = gathered.facts.iter().all(|input| input.member != Some(id));
    let chosen = gathered.chosen().filter(|chosen| is_absent && chosen.cluster.is_some())?;
    let urls = peer_urls(chosen, id)?;
    gathered.facts.iter().find(|input| {
        let own = input.member.and_then(|own| peer_urls(input, own)).unwrap_or_default();
        input.cluster != chosen.cluster
            && never_had_leader(input)
            && own.iter().any(|url| urls.contains(url))
    })
}

/// Returns the voters that cannot be running, because their nodes were set up with another cluster id than the chosen
/// member. The list is empty unless the chosen member's WAL shows that it never had a leader.
pub(super) fn displaced(gathered: &Gathered<'_>) -> Vec<MemberId> {
    let never_formed = gathered.chosen().is_some_and(never_had_leader);
    let voters = gathered.conf().voters.into_iter().map(MemberId);
    voters.filter(|id| never_formed && in_place_of(gathered, *id).is_some()).collect()
}

/// Returns a finding that lists each input's cluster id if some voter's node was set up with another cluster id than the
/// chosen member, and otherwise `None`.
pub(super) fn mismatch(gathered: &Gathered<'_>) -> Option<Finding> {
    gathered.conf().voters.into_iter().find_map(|id| in_place_of(gathered, MemberId(id)))?;
    let describe_cluster_id =
        |input: &Facts| Some(format!("{} has {}", input.path.display(), input.cluster?));
    let message = format!(
        "the cluster ids differ, which happens after restores with different tokens or member lists: {}",
        Vec::from_iter(gathered.facts.iter().filter_map(describe_cluster_id)).join(", ")
    );
    Some(Finding::damage(Code::SeveralClusters, Place::File, message))
}
