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

/// Whether the cluster of this dir never had a leader. A leader appends an entry at once, and term 1 has none.
fn never_led(one: &Facts) -> bool {
    one.log.as_ref().is_some_and(|log| log.whole && log.from_start && log.last().term == 1)
}

fn peer_urls(one: &Facts, id: MemberId) -> Option<&[String]> {
    Some(&one.state.as_ref()?.members.iter().find(|member| member.id == id)?.peer_urls)
}

/// The dir of another cluster that has the address of the absent voter `id`. A cluster that has run proves nothing: its dir may be
/// a copy from before a restore.
pub(super) fn in_place_of<'g>(gathered: &Gathered<'g>, id: MemberId) -> Option<&'g Facts> {
    let is_absent = gathered.facts.iter().all(|one| one.member != Some(id));
    let chosen = gathered.chosen().filter(|chosen| is_absent && chosen.cluster.is_some())?;
    let urls = peer_urls(chosen, id)?;
    gathered.facts.iter().find(|one| {
        let own = one.member.and_then(|own| peer_urls(one, own)).unwrap_or_default();
        one.cluster != chosen.cluster && never_led(one) && own.iter().any(|url| urls.contains(url))
    })
}

/// The voters that cannot be running: their nodes have other cluster ids, and the chosen member has never reached them.
pub(super) fn displaced(gathered: &Gathered<'_>) -> Vec<MemberId> {
    let never_formed = gathered.chosen().is_some_and(never_led);
    let voters = gathered.conf().voters.into_iter().map(MemberId);
    voters.filter(|id| never_formed && in_place_of(gathered, *id).is_some()).collect()
}

/// Names the cluster ids, if the nodes of the voters differ in them.
pub(super) fn mismatch(gathered: &Gathered<'_>) -> Option<Finding> {
    gathered.conf().voters.into_iter().find_map(|id| in_place_of(gathered, MemberId(id)))?;
    let has = |one: &Facts| Some(format!("{} has {}", one.path.display(), one.cluster?));
    let message = format!(
        "the cluster ids differ, which happens after restores with different tokens or member lists: {}",
        Vec::from_iter(gathered.facts.iter().filter_map(has)).join(", ")
    );
    Some(Finding::damage(Code::SeveralClusters, Place::File, message))
}
