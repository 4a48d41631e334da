//! Distinguishes a copy of a cluster from its successor. Both have the original's data and
//! archiver, but only beside a copy does the original keep writing to the archive.

use super::{Incident, claim, refusal, shared::Archiver};
use crate::{
    base::{ids::ClusterId, time::Time},
    error::Error,
    input::continuous::WalArchiverRun,
    jobs::reading::input::archive_error_at,
};

/// If the end of another cluster's archive advances this often, that cluster is alive, whatever the
/// clocks say. The archiver of a dead one only stores its remaining entries.
const MIN_ADVANCES: u32 = 3;

/// The other cluster with which the archive ends.
pub(super) struct Rival {
    cluster: ClusterId,
    /// The last moment at which it is known to have had a quorum.
    current: Time,
    /// How often `current` was seen to advance.
    advances: u32,
    /// When this archiver first saw it; `None` if the archive was ahead of this clock.
    since: Option<Time>,
}

/// Looks at the end of the archive, and refuses the cluster `own` once another cluster has been
/// seen to write while `own` is running.
pub(super) fn require_no_rival(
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

    // The refusal is recorded in a file, because the archiver may be started again just while the
    // lock is free. Earlier releases ignore a file whose name begins like the lock's.
    let note = dest.path.join(format!("{}-refused-{own}", claim::NAME));
    let is_new = runs.iter().all(|run| run.cluster != own);
    if !is_new || dest.unpacking.file_metadata(&note).map_err(archive_error_at(&note))?.is_none() {
        if !is_still_writing(archiver, run, rival)? {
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
    Err(refusal(
        &dest.path,
        "two clusters use this continuous archive, as can happen after a test restore: stop the cloned cluster's archiver, or change its destination",
    ))
}

/// Updates `rival` from the end of `run`. Returns whether that end has advanced [`MIN_ADVANCES`]
/// times, or lies between now and the time when this archiver first saw it.
fn is_still_writing(
    archiver: &Archiver<'_>,
    run: &WalArchiverRun,
    rival: &mut Option<Rival>,
) -> Result<bool, Error> {
    let (dest, cluster) = (&archiver.dest, run.cluster);
    let last = run
        .last_log_file(&dest.contents(run)?, dest.unpacking)
        .map_err(archive_error_at(&run.path))?;
    let (current, now) =
        (last.map_or(run.started, |piece| piece.end.next_commit_not_before), archiver.now().wall);

    rival.take_if(|it| it.cluster != cluster);
    let since = (current <= now).then_some(now);
    let seen = rival.get_or_insert(Rival { cluster, current, advances: 0, since });
    if current > seen.current {
        (seen.current, seen.advances) = (current, seen.advances + 1);
    }
    Ok(seen.advances >= MIN_ADVANCES
        || seen.since.is_some_and(|since| since < current && current <= now))
}
