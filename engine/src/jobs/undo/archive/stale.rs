//! Notices that the member writes another WAL than the one that this process sees.
//!
//! A mount keeps showing a directory that was renamed or removed, and only a new process gets a new
//! mount. The ids alone do not tell, because a restore can repeat them. This does not depend on the
//! lock or the store, so it covers a standby too.

use std::{io, path::Path, time::Duration};

use super::{refusal, shared::Archiver, watch::AppliedEntry};
use crate::{
    error::Error,
    input::continuous::Tail,
    input::datadir::{RaftIdentity, raft_identity},
};

/// How long the WAL may differ from a member that is current.
const MAX_DIFFERENCE_TIME: Duration = Duration::from_secs(10);

/// The last committed entry of the WAL, or a snapshot from the leader.
#[derive(Clone, Copy, PartialEq, Eq)]
struct LastEntry {
    index: u64,
    term: u64,
    is_snapshot: bool,
}

impl LastEntry {
    /// Returns whether a member that reports `applied` can have a WAL with this end.
    fn matches(self, applied: &AppliedEntry) -> bool {
        // Until its next entry, a member may report neither the snapshot that it has started on,
        // nor one from the leader.
        applied.term == 0
            || (self.is_snapshot && applied.index <= self.index)
            || (self.index, self.term) == (applied.index, applied.term)
    }
}

/// How the WAL differs from the member.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Difference {
    /// The WAL does not exist.
    Gone,
    /// The WAL belongs to this other member.
    Owner(RaftIdentity),
    /// The WAL ends at another entry. That is usual for a busy member, but then the end differs at
    /// each look.
    End(LastEntry),
}

impl Difference {
    fn describe(self, applied: &AppliedEntry) -> String {
        let name = |id: RaftIdentity| format!("member {} of cluster {}", id.member, id.cluster);
        match self {
            Self::Gone => "the WAL no longer exists, but the member is running".to_owned(),
            Self::Owner(owner) => format!(
                "the WAL belongs to {}, but the endpoint is {}",
                name(owner),
                name(applied.identity)
            ),
            Self::End(LastEntry { index, term, .. }) => format!(
                "the WAL ends or is damaged after entry {index} of term {term}, but the member is at entry {} of term {}",
                applied.index, applied.term
            ),
        }
    }
}

/// Compares the end of the WAL with the member's answers.
#[derive(Default)]
pub(super) struct StaleWalDetector {
    /// The reader of the WAL, and the last entry that it has returned.
    tail: Option<(Tail, Option<LastEntry>)>,
    /// The same difference has shown at every look since this running time.
    difference: Option<(Difference, Duration)>,
}

impl StaleWalDetector {
    /// Compares the WAL with the member once. Fails, and so ends the archiver, if the same
    /// difference has lasted for [`MAX_DIFFERENCE_TIME`].
    pub fn step(&mut self, archiver: &Archiver<'_>) -> Result<(), Error> {
        // A member that is down, starting or cut off proves nothing, and neither does a read that
        // fails.
        let before = self.difference.take();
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
        self.difference = Some((difference, since));
        if asked.saturating_sub(since) < MAX_DIFFERENCE_TIME {
            return Ok(());
        }
        let why = format!(
            "this is no longer the member's WAL: {}. Restart the archiver on the member's current directory (in a container, restarting remounts the directory)",
            difference.describe(&applied)
        );
        Err(refusal(archiver.wal_dir, why))
    }

    /// Reads the WAL to its end, and returns how it differs from what the member has `applied`.
    fn compare(&mut self, dir: &Path, applied: &AppliedEntry) -> io::Result<Option<Difference>> {
        if let Some(owner) = raft_identity(dir).filter(|owner| *owner != applied.identity) {
            return Ok(Some(Difference::Owner(owner)));
        }
        let (tail, last) = match self.tail.take().filter(|(tail, _)| tail.is_still_valid()) {
            Some(kept) => self.tail.insert(kept),
            None => self.tail.insert((Tail::before(u64::MAX, dir)?, None)),
        };
        // An abandoned WAL may go beyond the member's index, and that of an idle member does not
        // commit its last entries.
        for limit in [None, Some((applied.index, applied.term))] {
            while let Some(entry) = tail.next_committed(limit)? {
                *last = Some(LastEntry {
                    index: entry.index,
                    term: entry.term,
                    is_snapshot: entry.is_snapshot,
                });
            }
        }
        Ok(last.filter(|last| !last.matches(applied)).map(Difference::End))
    }
}
