//! Limits how far a file may expand. Without a limit, a small file could fill the disk.

use super::Error;
use crate::{base::raw::Raw, formats::bolt::meta};

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
/// The highest limit that applies unless the caller raises it.
const HIGHEST_BYTES: u64 = 64 * GIB;
/// How many bytes may follow the end of a db, or of a tar or zip file in a stream.
pub(super) const SLACK_BYTES: u64 = 128 * MIB;

/// The bounds for one stored file.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    pub stored_bytes: u64,
    /// The caller's limit, which replaces all others.
    pub given_bytes: Option<u64>,
}

impl Bounds {
    /// The limit for our own compressed snapshot, which has no maximum size. A fixed ratio would
    /// refuse large backups of uniform values, so the ratio grows with the file. At 256 KiB it
    /// reaches zstd's best ratio, 32,768.
    pub fn container_limit(self) -> u64 {
        // bbolt grows its file by 16 MiB, so even an empty db can end with that many zeros.
        self.given_bytes.unwrap_or((32 * MIB).max(self.stored_bytes.saturating_pow(2) / 8))
    }

    /// The limit for a tar or zip archive. It is at least 1 GiB, because even a new data dir has
    /// 144 MB, most of them zeros.
    pub fn archive_limit(self) -> u64 {
        let by_ratio = self.stored_bytes.saturating_mul(1000).clamp(GIB, HIGHEST_BYTES);
        self.given_bytes.unwrap_or(by_ratio.max(self.stored_bytes))
    }

    /// The limit for a single file that another program has compressed.
    pub fn stream_limit(self) -> u64 {
        self.container_limit().min(self.archive_limit())
    }

    /// The limit for standard input or another stream, whatever its content is.
    pub fn pipe_limit(self) -> u64 {
        self.given_bytes.unwrap_or(HIGHEST_BYTES)
    }

    /// The limit for a JSON dump, which is loaded into memory.
    pub fn json_limit(self) -> u64 {
        self.given_bytes.unwrap_or(256 * MIB)
    }

    /// Refuses `plain_bytes` if they are more than `most_bytes`.
    pub fn require_at_most(self, plain_bytes: u64, most_bytes: u64) -> Result<(), Error> {
        let bomb = Error::Bomb { stored_bytes: self.stored_bytes, most_bytes };
        if plain_bytes > most_bytes { Err(bomb) } else { Ok(()) }
    }

    /// Refuses a file that goes on long after the database that its meta pages describe.
    pub fn require_near_db_size(
        self,
        db_bytes: Option<u64>,
        plain_bytes: u64,
    ) -> Result<(), Error> {
        match db_bytes.filter(|_| self.given_bytes.is_none()) {
            Some(db_bytes) if plain_bytes > db_limit(db_bytes) => {
                Err(Error::Endless { db_bytes, plain_bytes })
            }
            _ => Ok(()),
        }
    }
}

/// The limit for a file whose meta pages describe a db of `db_bytes`. bbolt allocates 16 MiB ahead,
/// and a crash can leave the pages of an unfinished commit.
pub(super) fn db_limit(db_bytes: u64) -> u64 {
    db_bytes.saturating_add(db_bytes / 4 + SLACK_BYTES)
}

/// The size of the database that begins with `head`, if it has a valid meta page.
pub(super) fn db_bytes(head: &[u8]) -> Option<u64> {
    Some(meta::choose(Raw::new(head)).ok()?.active.size_bytes())
}
