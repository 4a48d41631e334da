//! Tells a copy of a cluster from its successor. Both have its data and its archiver, but beside a copy, the original goes on.

use super::{Incident, claim, refused, shared::Archiver};
use crate::{
    base::{ids::ClusterId, time::Time},
    error::Error,
    input::continuous::WalArchiverRun,
    jobs::reading::input::archive_error_at,
};

/// So many new moments show a live cluster, whatever the clocks say. The writer of a dead one only stores its rest.
const ADVANCES: u32 = 3;

/// The other cluster with which the archive ends.
pub(super) struct Rival {
    cluster: ClusterId,
    /// The last moment at which it is known to have had a quorum.
    current: Time,
    advances: u32,
    /// When this archiver first saw it; `None` if the archive was ahead of this clock.
    since: Option<Time>,
}

/// Looks at the end of the archive, and refuses the cluster `own` once another one has gone on beside it.
pub(super) fn watch(
    archiver: &Archiver<'_>,
    own: ClusterId,
    runs: &[WalArchiverRun],
    rival: &mut Option<Rival>,
) -> Result<(), Error> {
    let (dest, is_accepted) = (&archiver.dest, archiver.options.accepted_cluster == Some(own));
    let Some(run) = runs.last().filter(|run| run.cluster != own && !is_accepted) else {
        *rival = None;
        return Ok(());
    };
    // A refused archiver is started again, perhaps just while the lock is free. Earlier releases ignore a name like the lock's.
    let note = dest.path.join(format!("{}-refused-{own}", claim::NAME));
    let is_new = runs.iter().all(|run| run.cluster != own);
    if !is_new || dest.unpacking.file_metadata(&note).map_err(archive_error_at(&note))?.is_none() {
        if !goes_on(archiver, run, rival)? {
            return Ok(());
        } else if is_new {
            // The refusal matters more than its note.
            let _ = dest.put_unlocked(&note, &mut format!("{}\n", run.cluster).as_bytes());
        }
    }
    let text = format!(
        "another cluster continued to write to the continuous archive while cluster {own} was running, so the newest archived data is from cluster {}",
        run.cluster
    );
    archiver.report(Incident::OtherCluster { cluster: own }, &text);
    Err(refused(
        &dest.path,
        "two clusters use this continuous archive, as can happen after a test restore: stop the cloned cluster's archiver, or change its destination",
    ))
}

fn goes_on(
    archiver: &Archiver<'_>,
    run: &WalArchiverRun,
    rival: &mut Option<Rival>,
) -> Result<bool, Error> {
    let (dest, cluster) = (&archiver.dest, run.cluster);
    let last = run
        .last_log_file(&dest.contents(run)?, dest.unpacking)
        .map_err(archive_error_at(&run.path))?;
    let (current, now) = (
        last.map_or(run.started, |piece| piece.end.earliest_time_of_next_commit),
        archiver.now().wall,
    );
    rival.take_if(|it| it.cluster != cluster);
    let since = (current <= now).then_some(now);
    let seen = rival.get_or_insert(Rival { cluster, current, advances: 0, since });
    if current > seen.current {
        (seen.current, seen.advances) = (current, seen.advances + 1);
    }
    Ok(seen.advances >= ADVANCES
        || seen.since.is_some_and(|since| since < current && current <= now))
}
