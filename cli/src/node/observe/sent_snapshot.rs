//! Checks that a cluster can send its data to a new member, before a rejoin removes the old one.
//!
//! An affected release can panic at a request for the snapshot of a deleted db, and then loses that
//! db. So the request is only sent if a rejoin is about to cause the same one, or if this node's own
//! files are gone for good.

use std::{fs::File, io::Write as _, os::fd::AsRawFd as _, path::PathBuf, slice};

use anyhow::{Context as _, Result};
use etcdsnap_engine::{
    ErrorKind,
    finding::{Place, Severity},
    internal::node::revision_in,
    jobs::verify::{Options, verify},
    progress::Progress as _,
};

use crate::{
    live::ServerKind,
    node::{
        Host,
        observation::{MemberStatus, Observation, Peer, Probed},
        requests::Verb,
    },
};

/// `doctor` leaves the check of a larger db to the rejoin itself.
const MAX_DOCTOR_DB_BYTES: u64 = 256 << 20;

/// Sets [`Peer::snapshot_fault`] for the leader of `cluster`. If this node is the leader, any other
/// voter may succeed it.
pub(super) fn add_faults(host: &Host<'_>, observation: &mut Observation, cluster: &MemberStatus) {
    let is_doctor = host.request.verb == Verb::Doctor;
    let has_wal = observation.data.has_log && observation.data.has_wal_start;
    let has_lost_all_files = observation.has_deleted_db_open() && !has_wal;
    if is_doctor && !has_lost_all_files {
        return;
    }

    let status_of = |peer: &Peer| {
        let status = peer.reply.status_if_serving().filter(|_| !peer.reply.is_learner())?;
        status.is_reached_through(cluster).then(|| status.clone())
    };
    let is_leader = |status: &MemberStatus| status.details.iter().any(|it| it.is_leader);
    let is_leader_known = observation.peers.iter().filter_map(status_of).any(|it| is_leader(&it));

    for peer in &mut observation.peers {
        if let Some(status) = status_of(peer)
            && (is_leader(&status) || !is_leader_known)
            && status.sends_snapshot_by_path()
            && status.permission_error.is_none()
        {
            let is_large = status.details.iter().any(|it| it.db_bytes > MAX_DOCTOR_DB_BYTES);
            if is_doctor && is_large {
                continue;
            }
            peer.snapshot_fault = match find_fault(host, &status) {
                Ok(fault) => Probed::Known(fault),
                // The rejoin that `doctor` advises repeats the check, and refuses if it fails.
                Err(_) if is_doctor => Probed::Skipped,
                Err(error) => Probed::Unknown(format!("{error:#}")),
            };
        }
    }
}

/// Receives a snapshot into a file without a name, and returns what is wrong with it.
fn find_fault(host: &Host<'_>, member: &MemberStatus) -> Result<Option<String>> {
    let db_bytes = member.details.as_ref().context("its status is unknown")?.db_bytes;
    host.node.require_space(Some(db_bytes))?;
    let directory = host.node.data_dir.ancestors().find(|it| it.is_dir());
    let directory = directory.context("the data dir has no parent directory")?;
    let mut file = tempfile::tempfile_in(directory)
        .with_context(|| format!("cannot create a file in {}", directory.display()))?;

    let sender = host.member(slice::from_ref(&member.url), ServerKind::Named).ok();
    let sender = sender.with_context(|| format!("{} no longer answers", member.url))?;
    let mut has_failed_here = false;
    let received = sender.remote.snapshot(|part| {
        has_failed_here = true;
        host.context.ui.go_on()?;
        file.write_all(part)?;
        has_failed_here = false;
        Ok(())
    });
    match received {
        Ok(()) => describe_fault(host, &file, member.revision),
        Err(error) if has_failed_here => Err(error),
        Err(_) => Ok(Some("its snapshot breaks off".to_owned())),
    }
}

/// Looks only for what another file in the place of the db causes. Damaged records are the same on
/// all members, so they are no reason to keep a node out of its cluster.
fn describe_fault(
    host: &Host<'_>,
    snapshot: &File,
    served_revision: i64,
) -> Result<Option<String>> {
    let path = PathBuf::from(format!("/proc/self/fd/{}", snapshot.as_raw_fd()));
    let mut options = Options::default();
    options.reading.access = host.reading.access;

    let Some(revision) = revision_in(&path, &options.reading) else {
        return Ok(Some("its snapshot is empty or unreadable".to_owned()));
    };
    if revision < served_revision {
        return Ok(Some(format!(
            "its snapshot has revision {revision}, although it serves revision {served_revision}"
        )));
    }
    let has_damaged_pages = match verify(&path, &options, &host.context.ui) {
        Ok(verified) => verified.answer.findings.iter().any(|finding| {
            finding.severity == Severity::Damage
                && !matches!(finding.place, Place::Record { .. } | Place::Revision { .. })
        }),
        Err(error) if error.kind() == ErrorKind::Damage => true,
        Err(error) => return Err(error.into()),
    };
    Ok(has_damaged_pages.then(|| "its snapshot has damaged pages".to_owned()))
}
