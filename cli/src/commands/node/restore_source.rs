//! Recognises the backup from which this node restored its present cluster.
//!
//! The WAL of a restored cluster records neither its backup nor its revision bump. The journal of
//! `restore --apply` has both.

use anyhow::Result;
use etcdsnap_engine::{internal::node::content_of, jobs::recover::Found};

use crate::node::{Host, Journal};

/// The backup from which the node's cluster was restored, and the revision bump of that restore.
pub(super) struct RestoreSource {
    pub path: String,
    pub bump: u64,
}

/// Looks for that backup among the inputs of `found`. Returns `None` without looking if the
/// recovered state already has the writes of all inputs.
pub(super) fn find(host: &Host<'_>, found: &Found) -> Result<Option<RestoreSource>> {
    let is_complete = found
        .answer
        .recovery
        .as_ref()
        .is_some_and(|recovery| !recovery.ledger.iter().any(|line| line.is_possible_loss()));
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
    let is_whole_backup = flags.iter().all(|flag| {
        matches!(
            flag.split('=').next(),
            Some("--apply" | "--node-files" | "--bump-revision" | "--skip-hash-check")
        )
    });
    let is_current_cluster =
        journal.new_cluster_id.is_some() && journal.new_cluster_id == host.data()?.cluster;
    if verb != "restore" || !is_whole_backup || !is_current_cluster {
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
