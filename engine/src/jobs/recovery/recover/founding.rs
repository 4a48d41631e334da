//! The id of a recovered cluster depends on its state. So it can later prove which state that was.

use crate::{
    base::collections::set_of,
    base::{
        ids::{ClusterId, StableHasher},
        progress::Progress,
    },
    error::Error,
    input::member::Opened,
    jobs::recovery::mark::Mark,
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

/// The token for `members` that follow the `old` cluster. `state` is a fingerprint.
///
/// Every release must compute the same token, or it does not recognise the clusters that earlier ones have recovered.
pub(super) fn token(
    (old, stored): (Option<ClusterId>, &OldMembership),
    members: &str,
    (state, bump): (u64, u64),
    contents: &Contents,
) -> String {
    // A node may know a name that the data and the other nodes lack. All must still get one token.
    let stored = stored.default_new_membership().members;
    let as_stored = |pair: &str| {
        let url = pair.split_once('=').unwrap_or_default().1;
        let known = stored.iter().find(|one| one.peer_urls.iter().any(|own| own == url));
        known.map_or_else(|| pair.to_owned(), |one| format!("{}={url}", one.name))
    };
    let mut members: Vec<String> = members.split(',').map(as_stored).collect();
    members.sort_unstable();
    let mut hasher = StableHasher::default();
    hasher.optional(old.map(|id| id.0.to_le_bytes()));
    hasher.length(members.len());
    for member in &members {
        hasher.text(member);
    }
    hasher.number(state);
    hasher.number(bump);
    contents.hash_changes(&mut hasher);
    format!("recovered-{:016x}", hasher.finish())
}

/// A cluster id has shown its state.
#[derive(Clone, Copy)]
pub(in crate::jobs::recovery) struct Proof {
    /// The bump, if the id shows that too.
    pub bump: Option<u64>,
}

/// Whether a recovery of all of `state` has founded the cluster of `member`.
pub(in crate::jobs::recovery) fn proof(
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
    let state = fingerprint(&store, progress)?;
    let logged = member.members_in_wal_if_own_name_is_unknown();
    let pairs =
        logged.iter().flat_map(|one| one.peer_urls.iter().map(|url| format!("{}={url}", one.name)));
    let logged = Vec::from_iter(set_of(pairs)).join(",");
    let gives_id = |members: &str, bump: u64| {
        let token = token(
            (recovered.cluster, &recovered.voter_evidence),
            members,
            (state, bump),
            &Contents::default(),
        );
        InitialCluster::parse(members).and_then(|it| it.cluster(&token)).is_ok_and(|it| it.id == id)
    };
    // A backup that was damaged since raises today's bump.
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
