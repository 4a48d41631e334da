//! Becomes the writer, and stops being it. A *turn* lasts as long as the lock, and begins with a
//! fresh look at the archive.

use std::{io, time::Duration};

use super::{
    Incident, Removal, kin,
    plan::lock::{EXPIRY, LockState, PATIENCE, should_release},
    refusal,
    rival::{self, Rival},
    shared::{Archiver, FailureReporter, Role},
    ship::Shipper,
    watch::TICK,
};
use crate::{
    base::ids::ClusterId,
    error::{Cause, Error},
    input::{continuous::WalArchiverRun, datadir::raft_identity},
    jobs::reading::input::archive_error_at,
};

/// How often a standby looks at the lock of an object store.
const STANDBY_POLL: Duration = Duration::from_secs(5);

/// An archiver without the lock.
pub(super) struct Candidate {
    failures: FailureReporter,
    next_look: Duration,
    /// The cluster that has passed the checks, and may wait for the lock.
    checked: Option<ClusterId>,
    /// The cluster that is new to the archive, but was found to be related to it.
    compared: Option<ClusterId>,
    rival: Option<Rival>,
    has_had_turn: bool,
    /// Whether the archive had a piece in an earlier turn, so that it must not be empty.
    has_stored: bool,
}

impl Candidate {
    pub fn new() -> Self {
        Self {
            failures: FailureReporter::essential("taking the lock", |it| it.has_stored),
            next_look: Duration::ZERO,
            checked: None,
            compared: None,
            rival: None,
            has_had_turn: false,
            has_stored: false,
        }
    }

    /// Begins a turn if it can. An error ends the archiver.
    pub fn step(&mut self, archiver: &Archiver<'_>) -> Result<Option<Shipper>, Error> {
        let (now, standby) = (archiver.now().running, archiver.options.standby);
        // The first turn needs no current member, because the member may be dead with entries that
        // the archive lacks.
        let is_start = !standby && !self.has_had_turn;
        if now < self.next_look || !(is_start || archiver.shared().current.is_some()) {
            return Ok(None);
        }
        self.next_look =
            now + if standby && archiver.dest.is_store() { STANDBY_POLL } else { 2 * TICK };

        let attempt = self.attempt(archiver);
        if !matches!(attempt, Ok(Some(_))) {
            archiver.dest.lock.release();
        }
        match attempt {
            Err(error) if is_start || matches!(error.cause(), Cause::Option(_)) => Err(error),
            Err(error) => {
                archiver.shared().role = Role::Waiting;
                self.next_look = now + STANDBY_POLL;
                Ok(self.failures.check(archiver, Err(error)))
            }
            attempt => Ok(self.failures.check(archiver, attempt).flatten()),
        }
    }

    /// Checks that the member's cluster belongs to the archive, and tries to take the lock. Returns
    /// the shipper for the new turn, or `None` to try again later.
    fn attempt(&mut self, archiver: &Archiver<'_>) -> Result<Option<Shipper>, Error> {
        let (dest, wal_dir) = (&archiver.dest, archiver.wal_dir);
        let owner =
            raft_identity(wal_dir).ok_or_else(|| Error::new(Cause::NoSegments).at(wal_dir))?;
        // This comes before the lock, so that the archiver of an unrelated cluster never keeps the
        // right archiver out.
        if self.checked != Some(owner.cluster) || self.rival.is_some() {
            let runs = self.runs(archiver)?;
            rival::require_no_rival(archiver, owner.cluster, &runs, &mut self.rival)?;
            if !self.is_known_cluster(owner.cluster, &runs) {
                if archiver.shared().current.is_none() {
                    return Ok(None);
                }
                kin::require_related_cluster(archiver, owner, &runs)?;
                self.compared = Some(owner.cluster);
            }
            self.checked = Some(owner.cluster);
        }

        match dest.take_lock()? {
            LockState::Free => self.checked = None,
            seen => return stand_by(archiver, seen).map(|()| None),
        }

        // Check again, because another writer may have changed the archive before the lock was
        // taken.
        let runs = self.runs(archiver)?;
        rival::require_no_rival(archiver, owner.cluster, &runs, &mut self.rival)?;
        self.is_known_cluster(owner.cluster, &runs)
            .then(|| begin_turn(archiver, owner.cluster, &runs))
            .transpose()
    }

    /// Returns whether `cluster` may write to the archive without being compared with it.
    fn is_known_cluster(&self, cluster: ClusterId, runs: &[WalArchiverRun]) -> bool {
        runs.is_empty()
            || self.compared == Some(cluster)
            || runs.iter().any(|run| run.cluster == cluster)
    }

    /// Lists the runs. Fails if the archive has disappeared since an earlier turn.
    fn runs(&self, archiver: &Archiver<'_>) -> Result<Vec<WalArchiverRun>, Error> {
        let runs = archiver.dest.runs()?;
        // Below an empty mount point, a new archive would fill the wrong disk.
        if runs.is_empty() && self.has_stored {
            let why = "the continuous archive is gone: remount it, or restart the archiver to create a new archive";
            return Err(archive_error_at(&archiver.dest.path)(io::Error::other(why)));
        }
        Ok(runs)
    }

    /// Goes back to waiting for the lock, once all the work of a turn has ended.
    pub fn resume(&mut self, archiver: &Archiver<'_>) {
        let mut shared = archiver.shared();
        (shared.role, self.has_had_turn) = (Role::Waiting, true);
        self.rival = None;
        self.has_stored |= shared.turn.stored.is_some();
        if shared.turn.unfollowed_since.is_some() && archiver.options.standby {
            // Wait longer than the other standbys. This member is current, so this archiver would
            // otherwise take the lock again.
            self.next_look = archiver.now().running + 2 * STANDBY_POLL;
        }
    }
}

/// Reports once that another archiver has the lock. Without standby mode, a live writer is an
/// error.
fn stand_by(archiver: &Archiver<'_>, seen: LockState) -> Result<(), Error> {
    let is_new = std::mem::replace(&mut archiver.shared().role, Role::Standby) != Role::Standby;
    match (archiver.options.standby, seen) {
        (false, LockState::Held) => {
            let why = "another archiver is writing to this destination: stop that archiver, choose another destination, or run in standby mode";
            return Err(refusal(&archiver.dest.path, why));
        }
        _ if !is_new => {}
        (true, _) => {
            archiver.report(Incident::StandingBy, "standing by: another archiver holds the lock")
        }
        (false, _) => archiver.note(&format!(
            "waiting {EXPIRY:?} to see whether the previous archiver is still running"
        )),
    }
    Ok(())
}

/// Removes the unfinished files of earlier writers, finds the last stored piece, and begins a turn
/// after it. Refuses to continue an encrypted archive without encryption.
fn begin_turn(
    archiver: &Archiver<'_>,
    cluster: ClusterId,
    runs: &[WalArchiverRun],
) -> Result<Shipper, Error> {
    let (dest, mut stored) = (&archiver.dest, None);
    for run in runs.iter().rev() {
        for (folder, files) in dest.unfinished_files(run) {
            // A failure does no harm, because readers ignore these files.
            let _ = archiver.remove(&files, Removal::Unfinished);
            dest.remove_if_empty(&folder);
        }
        let contents = dest.contents(run)?;
        if stored.is_none() {
            let last = run
                .last_log_file(&contents, dest.unpacking)
                .map_err(archive_error_at(&run.path))?;
            stored = last.map(|piece| (run.clone(), piece.end, contents.steps.clone()));
        }
        let Some(base) = contents.base_snapshots.last().filter(|_| stored.is_some()) else {
            continue;
        };
        if base.is_encrypted && archiver.options.recipients.is_none() {
            let why = "the continuous archive is encrypted, but new files would be unencrypted: specify the archive's recipient";
            return Err(refusal(&dest.path, why));
        }
        break;
    }

    archiver.report(Incident::Writing, &format!("writing to {}", dest.path.display()));
    Ok(Shipper::begin(archiver, cluster, stored, runs))
}

/// Ends the turn if the lock is lost, or if another archiver could do better. Returns whether the
/// turn is ending.
pub(super) fn is_over(archiver: &Archiver<'_>) -> bool {
    let (now, is_held) = (archiver.now().running, archiver.dest.lock.is_held());
    let mut shared = archiver.shared();
    let failing = [
        shared.unconfirmed_since,
        shared.turn.unfollowed_since.filter(|_| archiver.options.standby),
    ];
    let (incident, text) = match shared.role {
        Role::Writer if !is_held => (
            Incident::LockLost,
            "the archiver lost its lock: the lock was removed or taken over, or the destination is now a different directory. Checking the continuous archive again".to_owned(),
        ),
        Role::Writer if should_release(shared.turn.began, failing.into_iter().flatten().min(), now) => (
            Incident::LetGo,
            format!("the archiver has been unable to follow the member for {PATIENCE:?}. Releasing the lock so that another member's archiver can take over"),
        ),
        role => return role != Role::Writer,
    };
    shared.role = Role::Leaving;
    drop(shared);
    archiver.report(incident, &text);
    true
}
