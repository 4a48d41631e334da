//! How far a file may expand. Without a bound, a small file could fill the disk.

use super::Error;
use crate::{base::raw::Raw, formats::bolt::meta};

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;

/// The bounds for one stored file.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    pub stored_bytes: u64,
    /// The caller's limit, which replaces all others.
    pub given_bytes: Option<u64>,
}

impl Bounds {
    /// For our own compressed snapshot, which has no highest size. A fixed ratio would refuse large backups of uniform values.
    /// So the ratio grows with the file, and reaches the highest that zstd has, 32,768, at 256 KiB.
    pub fn of_container(self) -> u64 {
        // bbolt grows its file by 16 MiB, so even an empty db can end with that many zeros.
        self.given_bytes.unwrap_or((32 * MIB).max(self.stored_bytes.saturating_pow(2) / 8))
    }

    /// For a tar or zip archive. Even a new data dir has 144 MB, most of them zeros.
    pub fn of_archive(self) -> u64 {
        let by_ratio = self.stored_bytes.saturating_mul(1000).clamp(GIB, 64 * GIB);
        self.given_bytes.unwrap_or(by_ratio.max(self.stored_bytes))
    }

    /// For a single file that another program has compressed.
    pub fn of_stream(self) -> u64 {
        self.of_container().min(self.of_archive())
    }

    /// For a JSON dump, which needs about four times its length in memory.
    pub fn of_json(self) -> u64 {
        self.given_bytes.unwrap_or(256 * MIB)
    }

    /// Refuses `plain_bytes` if they are more than `most_bytes`.
    pub fn require(self, plain_bytes: u64, most_bytes: u64) -> Result<(), Error> {
        let bomb = Error::Bomb { stored_bytes: self.stored_bytes, most_bytes };
        if plain_bytes > most_bytes { Err(bomb) } else { Ok(()) }
    }

    /// Refuses a file that goes on long after the database that its meta pages describe. bbolt allocates 16 MiB ahead, and a
    /// crash can leave the pages of an unfinished commit.
    pub fn require_near(self, db_bytes: Option<u64>, plain_bytes: u64) -> Result<(), Error> {
        match db_bytes.filter(|_| self.given_bytes.is_none()) {
            Some(db_bytes) if plain_bytes > db_bytes.saturating_add(db_bytes / 4 + 128 * MIB) => {
                Err(Error::Endless { db_bytes, plain_bytes })
            }
            _ => Ok(()),
        }
    }
}

/// The size of the database that begins with `head`, if it has a valid meta page.
pub(super) fn db_bytes(head: &[u8]) -> Option<u64> {
    Some(meta::choose(Raw::new(head)).ok()?.active.size_bytes())
}
