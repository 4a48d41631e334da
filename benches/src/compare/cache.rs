//! Loads a file into the page cache, or evicts it. Other files stay as they are, so this needs no privileges.

use std::{fs::File, io, os::unix::fs::FileExt as _, path::Path};

use anyhow::{Context as _, Result, bail};
use procfs::{FromRead as _, process::Io};
use rustix::fs::{Advice, SeekFrom, fadvise, seek};
use serde::{Deserialize, Serialize};

/// The number of pages that prove an eviction.
const SAMPLES: u64 = 256;
/// The least distance between them. Filesystems that compress read up to half of this at once.
const MIN_STEP_BYTES: u64 = 256 << 10;
/// The kernel skips pages that are busy at the moment.
const ATTEMPTS: usize = 3;

/// Where the input is when a run starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Cache {
    /// In the page cache.
    #[default]
    Warm,
    /// Only on the disk.
    Cold,
}

impl Cache {
    /// Brings the file at `path` into this state.
    pub(super) fn prepare(self, path: &Path) -> Result<()> {
        let at = || path.display().to_string();
        let mut file = File::open(path).with_context(at)?;
        match self {
            Self::Warm => io::copy(&mut file, &mut io::sink()).map(drop).with_context(at),
            Self::Cold => evict(&file).with_context(at),
        }
    }
}

/// The kernel reports success even if it evicts nothing, so this checks the result. The file must be synced.
fn evict(file: &File) -> Result<()> {
    let forget = || fadvise(file, 0, None, Advice::DontNeed);
    // Without this, one sample would load the next.
    fadvise(file, 0, None, Advice::Random)?;
    for _ in 0..ATTEMPTS {
        forget()?;
        if samples_come_from_disk(file)? {
            // The samples are in the cache now.
            return Ok(forget()?);
        }
    }
    bail!(
        "the file stays in memory; a cold run needs a local disk, and no program may map the file"
    )
}

/// Reads pages across the file. `mincore` would need unsafe code, and does not tell the truth about other users' files.
fn samples_come_from_disk(file: &File) -> Result<bool> {
    let step = (file.metadata()?.len() / SAMPLES).max(MIN_STEP_BYTES);
    let mut next = 0;
    // Holes are never read from the disk. The search fails after the last data.
    while let Ok(offset) = seek(file, SeekFrom::Data(next)) {
        let before = bytes_from_disk()?;
        file.read_exact_at(&mut [0], offset)?;
        if bytes_from_disk()? == before {
            return Ok(false);
        }
        next = offset + step;
    }
    Ok(next > 0)
}

/// Returns how many bytes this thread has read from disks.
fn bytes_from_disk() -> Result<u64> {
    let counters = Io::from_file("/proc/thread-self/io").ok();
    counters
        .map(|counters| counters.read_bytes)
        .context("this kernel does not count reads from the disk, so a cold run cannot be verified")
}
