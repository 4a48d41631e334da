//! Recognises the backup from which this node restored its present cluster.
//!
//! The log of a restored cluster names neither its backup nor its bump. The journal of `restore --apply` has both.

use anyhow::Result;
use etcdsnap_engine::{internal::node::content_of, jobs::recover::Found};

use crate::node::{Host, Journal};

/// The input that a restore began the node's log with.
pub(super) struct RestoreSource {
    pub path: String,
    pub bump: u64,
}

/// Looks among the inputs of `found`, unless its state has all their writes anyway.
pub(super) fn find(host: &Host<'_>, found: &Found) -> Result<Option<RestoreSource>> {
    let is_complete = found
        .answer
        .recovery
        .as_ref()
        .is_some_and(|it| !it.ledger.iter().any(|it| it.is_possible_loss()));
    if is_complete {
        return Ok(None);
    }
    let Some(journal) = Journal::read(&host.node)? else { return Ok(None) };
    let ([verb, _path, flags @ ..], [Some(content)]) =
        (journal.request.as_slice(), journal.contents.as_slice())
    else {
        return Ok(None);
    };
    // With any other flag, the cluster began with a part of the backup, or with a changed one.
    let is_whole = flags.iter().all(|flag| {
        matches!(
            flag.split('=').next(),
            Some("--apply" | "--node-files" | "--bump-revision" | "--skip-hash-check")
        )
    });
    let is_present =
        journal.new_cluster_id.is_some() && journal.new_cluster_id == host.data()?.cluster;
    if verb != "restore" || !is_whole || !is_present {
        return Ok(None);
    }
    let backup = found.answer.members.iter().find(|input| {
        input.last_index.is_none()
            && content_of(input.path.as_ref(), &host.context.unpacking).as_ref() == Some(content)
    });
    Ok(backup.and_then(|backup| {
        let bump = u64::try_from(journal.new_revision - backup.revision?).ok()?;
        Some(RestoreSource { path: backup.path.clone(), bump })
    }))
}
