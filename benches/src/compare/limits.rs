//! Measures the theoretical limits of the machine.

use std::{
    fs::{File, OpenOptions},
    io::{self, Read as _, Write as _},
    os::unix::fs::{FileExt as _, OpenOptionsExt as _},
    path::Path,
    time::Instant,
};

use etcdsnap_engine::{
    progress::Progress,
    source::{Access, FaultGuard, Source},
};

use super::{hashes::Hashes, jobs::Input, measured::Measured, peers::Peers};

/// Number of bytes to process at a time.
const STEP: usize = 4 << 20;

/// Measurements of the machine, taken in the same rounds as the jobs.
#[derive(Debug)]
pub struct Limits {
    sha256: Hashes,
    write: Measured,
    read: Measured,
}

impl Limits {
    pub fn new(peers: &Peers) -> Self {
        Self { sha256: Hashes::new(peers), write: Measured::default(), read: Measured::default() }
    }

    /// Measures the limit for the job `name`.
    ///
    /// # Errors
    /// If the input cannot be read or its copy cannot be written.
    pub fn measure(
        &mut self,
        name: &str,
        input: Input<'_>,
        work: &Path,
        progress: &dyn Progress,
    ) -> anyhow::Result<()> {
        match name {
            "verify" => self.sha256.measure(input.given, progress)?,
            "restore" => {
                self.sha256.measure(input.given, progress)?;
                self.write.seconds.push(write(input.given, &work.join("limit.db"))?);
            }
            "top" | "carve" | "kube-get" => self.read.seconds.push(read(&[input.given])?),
            "diff" => self.read.seconds.push(read(&[input.given, input.db])?),
            _ => {}
        }
        Ok(())
    }

    /// Returns the limit for the job `name`, or a comparable value, with its median in seconds. Returns `None` if
    /// nothing was measured.
    pub fn of(&self, name: &str) -> Option<(&'static str, f64)> {
        let write = || Some(("synced write alone", self.write.median()?));
        match name {
            "verify" => self.sha256.fastest(),
            // The slower of both is the limit.
            "restore" => {
                self.sha256.fastest().into_iter().chain(write()).max_by(|a, b| a.1.total_cmp(&b.1))
            }
            "top" | "carve" | "diff" | "kube-get" => {
                Some(("reading alone, as cat", self.read.median()?))
            }
            _ => None,
        }
    }
}

/// Measures how long `cat` would take to read `files`, which must be in the page cache.
///
/// # Errors
/// If a file cannot be read.
fn read(files: &[&Path]) -> io::Result<f64> {
    /// The buffer size of `cat`.
    const STEP: usize = 128 << 10;
    let start = Instant::now();
    let mut buffer = vec![0; STEP];
    for file in files {
        let mut file = File::open(file)?;
        while file.read(&mut buffer)? > 0 {}
    }
    Ok(start.elapsed().as_secs_f64())
}

/// Measures how long it takes to write and sync a copy of `input`, through the page cache or with direct I/O, whichever
/// is faster.
///
/// # Errors
/// If the file cannot be read or written.
fn write(input: &Path, target: &Path) -> anyhow::Result<f64> {
    let source = Source::open(input, Access::Map(FaultGuard::install()?))?;
    let mut best = f64::INFINITY;
    for past in [false, true] {
        rustix::fs::sync();
        let start = Instant::now();
        let written =
            if past { direct(source.bytes(), target) } else { cached(source.bytes(), target) };
        let seconds = start.elapsed().as_secs_f64();
        std::fs::remove_file(target)?;
        match written {
            Ok(()) => best = best.min(seconds),
            Err(_) if past => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(best)
}

fn cached(bytes: &[u8], target: &Path) -> io::Result<()> {
    let mut file = File::create(target)?;
    for step in bytes.chunks(STEP) {
        file.write_all(step)?;
    }
    file.sync_all()
}

fn direct(bytes: &[u8], target: &Path) -> io::Result<()> {
    let flags = rustix::fs::OFlags::DIRECT.bits().cast_signed();
    let file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .custom_flags(flags)
        .open(target)?;
    // Direct I/O needs aligned memory.
    let mut buffer = vec![0_u8; STEP + 4096];
    let start = buffer.as_ptr().align_offset(4096);
    let aligned = buffer.get_mut(start..start + STEP).unwrap_or_default();
    let mut offset = 0;
    for step in bytes.chunks(STEP) {
        let (part, rest) = aligned.split_at_mut(step.len());
        part.copy_from_slice(step);
        rest.fill(0);
        file.write_all_at(aligned, offset)?;
        offset += step.len() as u64;
    }
    file.set_len(bytes.len() as u64)?;
    file.sync_all()
}
