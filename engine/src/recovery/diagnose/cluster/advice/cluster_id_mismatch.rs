//! Finds the nodes that were set up for one cluster, but with different tokens or lists of members.
//! Each then has its own cluster id, and refuses the others.

use super::context::{AdviceContext, member_ids};
use crate::{
    base::{
        finding::{Code, Finding, Place},
        ids::MemberId,
    },
    recovery::diagnose::cluster::comparison::facts::Facts,
};

/// Returns whether the complete WAL of `input` shows that its member never heard from a leader.
/// Term 1 has only the bootstrap entries, and an elected leader at once appends an entry with a
/// higher term.
fn never_had_leader(input: &Facts) -> bool {
    const BOOTSTRAP_TERM: u64 = 1;

    input.log.as_ref().is_some_and(|log| {
        let is_complete_since_first_start = log.is_intact && log.has_all_records;
        is_complete_since_first_start && log.last().term == BOOTSTRAP_TERM
    })
}

/// Returns the peer URLs that `input` lists for the member `id`, or `None` if its db is unreadable
/// or does not list that member.
pub(super) fn peer_urls(input: &Facts, id: MemberId) -> Option<&[String]> {
    Some(&input.state.as_ref()?.members.iter().find(|member| member.id == id)?.peer_urls)
}

/// Finds the data dir of a node that should be the voter `id`, but was set up with another cluster
/// id. It is recognized by that voter's peer URL. Returns `None` if there is none, or if the
/// voter's own dir is an input. A dir that ever had a leader is ignored, because it may just be a
/// copy from before a restore.
pub(super) fn dir_with_other_cluster_id<'g>(
    context: &AdviceContext<'g>,
    id: MemberId,
) -> Option<&'g Facts> {
    let recovery_source = context.recovery_source()?;
    if context.has_input_of(id) || recovery_source.cluster.is_none() {
        return None;
    }

    let voter_urls = peer_urls(recovery_source, id)?;
    context.facts.iter().find(|input| {
        let input_urls =
            input.member.and_then(|member| peer_urls(input, member)).unwrap_or_default();
        let shares_peer_url = input_urls.iter().any(|url| voter_urls.contains(url));
        input.cluster != recovery_source.cluster && never_had_leader(input) && shares_peer_url
    })
}

/// Returns the voters that cannot be running, because their nodes were set up with another cluster
/// id than the chosen member. The list is empty unless the chosen member's WAL shows that it never
/// had a leader.
pub(super) fn voters_with_other_cluster_id(context: &AdviceContext<'_>) -> Vec<MemberId> {
    let cluster_never_formed = context.recovery_source().is_some_and(never_had_leader);
    if !cluster_never_formed {
        return Vec::new();
    }
    member_ids(&context.membership().voters)
        .filter(|id| dir_with_other_cluster_id(context, *id).is_some())
        .collect()
}

/// Returns a finding that lists each input's cluster id if some voter's node was set up with
/// another cluster id than the chosen member, and otherwise `None`.
pub(super) fn cluster_id_mismatch_finding(context: &AdviceContext<'_>) -> Option<Finding> {
    let has_mismatch = member_ids(&context.membership().voters)
        .any(|id| dir_with_other_cluster_id(context, id).is_some());
    if !has_mismatch {
        return None;
    }

    let describe_cluster_id =
        |input: &Facts| Some(format!("{} has {}", input.path.display(), input.cluster?));
    let descriptions: Vec<String> = context.facts.iter().filter_map(describe_cluster_id).collect();
    let message = format!(
        "the cluster ids differ, which happens after restores with different tokens or member \
         lists: {}",
        descriptions.join(", ")
    );
    Some(Finding::damage(Code::SeveralClusters, Place::File, message))
}
