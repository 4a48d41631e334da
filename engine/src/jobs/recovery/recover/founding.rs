//! Derives the token, and thus the id, of a recovered cluster from its state. The id can later
//! prove which state the cluster began with.

use std::collections::BTreeSet;

use crate::{
    base::{
        ids::{ClusterId, StableHasher},
        progress::Progress,
    },
    error::Error,
    input::member::Opened,
    input::timelines::Mark,
    keyspace::{
        mvcc::REVISION_BUMP_UNIT,
        schema::{MetaRecords, Store},
    },
    recovery::diagnose::{
        cluster::{Examined, RecoveryOutcome},
        fingerprint,
    },
    recovery::restore::{Contents, InitialCluster},
    recovery::voters::OldMembership,
};

/// Computes the token of a cluster of `members` that follows the `old` one. `state_hash` is the
/// fingerprint of the recovered data.
///
/// Every release must compute the same token, or it does not recognise the clusters that earlier
/// ones have recovered.
pub(super) fn token(
    (old, stored): (Option<ClusterId>, &OldMembership),
    members: &str,
    (state_hash, bump): (u64, u64),
    contents: &Contents,
) -> String {
    // A node may know a name that the data and the other nodes lack. All must still get one token.
    let stored = stored.default_new_membership().members;
    let with_stored_name = |pair: &str| {
        let url = pair.split_once('=').unwrap_or_default().1;
        let known = stored.iter().find(|member| member.peer_urls.iter().any(|own| own == url));
        known.map_or_else(|| pair.to_owned(), |member| format!("{}={url}", member.name))
    };
    let mut members: Vec<String> = members.split(',').map(with_stored_name).collect();
    members.sort_unstable();

    let mut hasher = StableHasher::default();
    hasher.optional(old.map(|id| id.0.to_le_bytes()));
    hasher.length(members.len());
    for member in &members {
        hasher.text(member);
    }
    hasher.number(state_hash);
    hasher.number(bump);
    contents.hash_changes(&mut hasher);
    format!("recovered-{:016x}", hasher.finish())
}

/// The evidence, from its id, that a cluster was recovered from a certain state.
#[derive(Clone, Copy)]
pub(in crate::jobs::recovery) struct Proof {
    /// The bump, if the id shows that too.
    pub bump: Option<u64>,
}

/// Checks whether the cluster of `member` was created by a recovery of all of `state`. Its id must
/// either have the [`Mark`] of that state, or result from the state's [`token`] with one of the
/// likely bumps.
pub(in crate::jobs::recovery) fn prove_origin(
    member: &Examined,
    (state, recovered): (&Opened, &RecoveryOutcome),
    progress: &dyn Progress,
) -> Result<Option<Proof>, Error> {
    let (Some(id), Some(recovery)) = (member.facts.cluster, &recovered.answer.recovery) else {
        return Ok(None);
    };
    let store = Store::new(state.database()?);
    if has_mark(id, recovered.cluster, &store)? {
        return Ok(Some(Proof { bump: None }));
    }

    let state_hash = fingerprint(&store, progress)?;
    let logged = member.members_in_wal();
    let pairs = logged
        .iter()
        .flat_map(|peer| peer.peer_urls.iter().map(|url| format!("{}={url}", peer.name)));
    let logged = Vec::from_iter(BTreeSet::from_iter(pairs)).join(",");
    let gives_id = |members: &str, bump: u64| {
        let token = token(
            (recovered.cluster, &recovered.voter_evidence),
            members,
            (state_hash, bump),
            &Contents::default(),
        );
        InitialCluster::parse(members).and_then(|it| it.cluster(&token)).is_ok_and(|it| it.id == id)
    };
    // The bump may have been lower then, because a backup that was damaged since raises it.
    let bump = [recovery.bump_revision, REVISION_BUMP_UNIT, 0]
        .into_iter()
        .find(|bump| gives_id(&recovery.initial_cluster, *bump) || gives_id(&logged, *bump));
    Ok(bump.map(|bump| Proof { bump: Some(bump) }))
}

/// Whether `id` says that a node recovered the `old` cluster up to the last entry of `store`.
fn has_mark(id: ClusterId, old: Option<ClusterId>, store: &Store<'_>) -> Result<bool, Error> {
    let last = MetaRecords::read(store)?.0.consistent_index.unwrap_or_default();
    let mark = Mark::of(id, old, (0, last), std::time::SystemTime::now().into());
    Ok(matches!(mark, Some(Mark::Recovered { index, .. }) if index == last))
}
