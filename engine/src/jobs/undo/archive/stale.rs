//! Notices that the member writes another WAL than the one that this process sees.
//!
//! A mount keeps showing a directory that was renamed or removed, and only a new process gets a new mount. The ids alone do not
//! tell, because a restore can repeat them. This does not depend on the lock or the store, so it covers a standby too.

use std::{io, path::Path, time::Duration};

use super::{refused, shared::Archiver, watch::Applied};
use crate::{
    error::Error,
    input::continuous::Tail,
    input::datadir::{RaftIdentity, raft_identity},
};

/// How long the WAL may differ from a member that is current.
const PATIENCE: Duration = Duration::from_secs(10);

/// The last committed entry of the WAL, or a snapshot from the leader.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Last {
    index: u64,
    term: u64,
    is_snapshot: bool,
}

impl Last {
    fn fits(self, applied: &Applied) -> bool {
        // Until its next entry, a member may report neither the snapshot that it has started on, nor one from the leader.
        applied.term == 0
            || (self.is_snapshot && applied.index <= self.index)
            || (self.index, self.term) == (applied.index, applied.term)
    }
}

/// How the WAL differs from the member.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Difference {
    Gone,
    Owner(RaftIdentity),
    /// A busy member differs like this at most looks, but each time with another end.
    End(Last),
}

impl Difference {
    fn describe(self, applied: &Applied) -> String {
        let name = |one: RaftIdentity| format!("member {} of cluster {}", one.member, one.cluster);
        match self {
            Self::Gone => "the WAL no longer exists, but the member is running".to_owned(),
            Self::Owner(owner) => format!(
                "the WAL belongs to {}, but the endpoint is {}",
                name(owner),
                name(applied.identity)
            ),
            Self::End(Last { index, term, .. }) => format!(
                "the WAL ends or is damaged after entry {index} of term {term}, but the member is at entry {} of term {}",
                applied.index, applied.term
            ),
        }
    }
}

/// Compares the end of the WAL with the member's answers.
#[derive(Default)]
pub(super) struct Lookout {
    read: Option<(Tail, Option<Last>)>,
    /// The same difference has shown at every look since this running time.
    differs: Option<(Difference, Duration)>,
}

impl Lookout {
    /// Looks once. An error ends the archiver.
    pub fn step(&mut self, archiver: &Archiver<'_>) -> Result<(), Error> {
        // A member that is down, starting or cut off proves nothing, and neither does a read that fails.
        let before = self.differs.take();
        let Some((asked, applied)) = archiver.shared().current else { return Ok(()) };
        let difference = match self.compare(archiver.wal_dir, &applied).map_err(|it| it.kind()) {
            Ok(Some(difference)) => difference,
            Err(io::ErrorKind::NotFound | io::ErrorKind::StaleNetworkFileHandle) => {
                Difference::Gone
            }
            Ok(None) | Err(_) => return Ok(()),
        };
        let since = match before {
            Some((same, since)) if same == difference => since,
            _ => archiver.now().running,
        };
        self.differs = Some((difference, since));
        if asked.saturating_sub(since) < PATIENCE {
            return Ok(());
        }
        let why = format!(
            "this is no longer the member's WAL: {}. Restart the archiver on the member's current directory (in a container, restarting remounts the directory)",
            difference.describe(&applied)
        );
        Err(refused(archiver.wal_dir, why))
    }

    fn compare(&mut self, dir: &Path, applied: &Applied) -> io::Result<Option<Difference>> {
        if let Some(owner) = raft_identity(dir).filter(|owner| *owner != applied.identity) {
            return Ok(Some(Difference::Owner(owner)));
        }
        let (tail, last) = match self.read.take().filter(|(tail, _)| tail.holds()) {
            Some(kept) => self.read.insert(kept),
            None => self.read.insert((Tail::before(u64::MAX, dir)?, None)),
        };
        // An abandoned WAL may go beyond the member's index, and that of an idle member does not commit its last entries.
        for limit in [None, Some((applied.index, applied.term))] {
            while let Some(one) = tail.next_committed(limit)? {
                *last =
                    Some(Last { index: one.index, term: one.term, is_snapshot: one.is_snapshot });
            }
        }
        Ok(last.filter(|last| !last.fits(applied)).map(Difference::End))
    }
}
