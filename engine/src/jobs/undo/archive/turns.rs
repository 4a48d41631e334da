//! Becomes the writer, and stops being it. A *turn* lasts as long as the lock, and begins with a fresh look at the archive.

use std::{io, time::Duration};

use super::{
    Incident, Removal, kin,
    plan::lock::{EXPIRY, PATIENCE, Seen, lets_go},
    refused,
    rival::{self, Rival},
    shared::{Archiver, Role, Trouble},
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
const LOOK: Duration = Duration::from_secs(5);

/// An archiver without the lock.
pub(super) struct Candidate {
    taking: Trouble,
    next_look: Duration,
    /// The cluster that may wait for the lock, and the one that was compared with the archive.
    checked: Option<ClusterId>,
    compared: Option<ClusterId>,
    rival: Option<Rival>,
    has_had_turn: bool,
    has_stored: bool,
}

impl Candidate {
    pub fn new() -> Self {
        Self {
            taking: Trouble::new("taking the lock"),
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
        // At the start, the member may be dead with entries that the archive lacks.
        let is_start = !standby && !self.has_had_turn;
        if now < self.next_look || !(is_start || archiver.shared().current.is_some()) {
            return Ok(None);
        }
        self.next_look = now + if standby && archiver.dest.is_store() { LOOK } else { 2 * TICK };
        let attempt = self.attempt(archiver);
        if !matches!(attempt, Ok(Some(_))) {
            archiver.dest.lock.release();
        }
        match attempt {
            Err(error) if is_start || matches!(error.cause(), Cause::Option(_)) => Err(error),
            Err(error) => {
                archiver.shared().role = Role::Waiting;
                self.next_look = now + LOOK;
                Ok(self.taking.check(archiver, Err(error)))
            }
            attempt => Ok(self.taking.check(archiver, attempt).flatten()),
        }
    }

    fn attempt(&mut self, archiver: &Archiver<'_>) -> Result<Option<Shipper>, Error> {
        let (dest, wal_dir) = (&archiver.dest, archiver.wal_dir);
        let owner =
            raft_identity(wal_dir).ok_or_else(|| Error::new(Cause::NoSegments).at(wal_dir))?;
        // This comes before the lock, so that a stranger never keeps the right archiver out.
        if self.checked != Some(owner.cluster) || self.rival.is_some() {
            let runs = self.runs(archiver)?;
            rival::watch(archiver, owner.cluster, &runs, &mut self.rival)?;
            if !self.knows(owner.cluster, &runs) {
                if archiver.shared().current.is_none() {
                    return Ok(None);
                }
                kin::admit(archiver, owner, &runs)?;
                self.compared = Some(owner.cluster);
            }
            self.checked = Some(owner.cluster);
        }
        match dest.take()? {
            Seen::Free => self.checked = None,
            seen => return wait(archiver, seen).map(|()| None),
        }
        let runs = self.runs(archiver)?;
        rival::watch(archiver, owner.cluster, &runs, &mut self.rival)?;
        self.knows(owner.cluster, &runs).then(|| begin(archiver, owner.cluster, &runs)).transpose()
    }

    fn knows(&self, cluster: ClusterId, runs: &[WalArchiverRun]) -> bool {
        runs.is_empty()
            || self.compared == Some(cluster)
            || runs.iter().any(|run| run.cluster == cluster)
    }

    fn runs(&self, archiver: &Archiver<'_>) -> Result<Vec<WalArchiverRun>, Error> {
        let runs = archiver.dest.runs()?;
        // Below an empty mount point, a new archive would fill the wrong disk.
        if runs.is_empty() && self.has_stored {
            let why = "the continuous archive is gone: remount it, or restart the archiver to create a new archive";
            return Err(archive_error_at(&archiver.dest.path)(io::Error::other(why)));
        }
        Ok(runs)
    }

    /// Takes over when all the work of a turn has ended.
    pub fn resume(&mut self, archiver: &Archiver<'_>) {
        let mut shared = archiver.shared();
        (shared.role, self.has_had_turn) = (Role::Waiting, true);
        self.rival = None;
        self.has_stored |= shared.turn.stored.is_some();
        if shared.turn.unfollowed.is_some() && archiver.options.standby {
            // Its member is current, so it would be back before any other standby.
            self.next_look = archiver.now().running + 2 * LOOK;
        }
    }
}

fn wait(archiver: &Archiver<'_>, seen: Seen) -> Result<(), Error> {
    let is_news = std::mem::replace(&mut archiver.shared().role, Role::Standby) != Role::Standby;
    match (archiver.options.standby, seen) {
        (false, Seen::Held) => {
            let why = "another archiver is writing to this destination: stop that archiver, choose another destination, or run in standby mode";
            return Err(refused(&archiver.dest.path, why));
        }
        _ if !is_news => {}
        (true, _) => {
            archiver.report(Incident::StandingBy, "standing by: another archiver holds the lock")
        }
        (false, _) => archiver.note(&format!(
            "waiting {EXPIRY:?} to see whether the previous archiver is still running"
        )),
    }
    Ok(())
}

fn begin(
    archiver: &Archiver<'_>,
    cluster: ClusterId,
    runs: &[WalArchiverRun],
) -> Result<Shipper, Error> {
    let (dest, mut stored) = (&archiver.dest, None);
    for run in runs.iter().rev() {
        for (folder, files) in dest.unfinished(run) {
            // Readers ignore what stays.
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
            return Err(refused(&dest.path, why));
        }
        break;
    }
    archiver.report(Incident::Writing, &format!("writing to {}", dest.path.display()));
    Ok(Shipper::begin(archiver, cluster, stored, runs))
}

/// Ends the turn if the lock is lost, or if another archiver could do better. Returns whether the turn is ending.
pub(super) fn is_over(archiver: &Archiver<'_>) -> bool {
    let (now, is_held) = (archiver.now().running, archiver.dest.lock.is_held());
    let mut shared = archiver.shared();
    let failing = [shared.unproven, shared.turn.unfollowed.filter(|_| archiver.options.standby)];
    let (incident, text) = match shared.role {
        Role::Writer if !is_held => (
            Incident::LockLost,
            "the archiver lost its lock: the lock was removed or taken over, or the destination is now a different directory. Checking the continuous archive again".to_owned(),
        ),
        Role::Writer if lets_go(shared.turn.began, failing.into_iter().flatten().min(), now) => (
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
