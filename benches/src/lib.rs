//! Benchmarks of etcdsnap.
//!
//! [`compare`] compares the program with etcd's own tools; `etcdsnap bench` is its front end. The functions here
//! create workloads for the engine's benchmarks: databases from its module `synthetic` with a fixed seed.

use std::{
    fs::File,
    io::{self, Cursor},
    path::Path,
};

use etcdsnap_engine::{bolt::write::WriteError, internal::synthetic::Workload, progress::Silent};
use tempfile::TempDir;

pub mod compare;
mod entries;
pub mod etcd;

pub use entries::log;

/// Creates the database of `workload` in memory.
///
/// # Errors
/// If the workload has sizes that bbolt does not support.
pub fn built(workload: &Workload) -> Result<Vec<u8>, WriteError> {
    Ok(workload.write(Cursor::new(Vec::new()), &Silent)?.0.into_inner())
}

/// Unpacks a member of `testdata` to a temporary directory. The member is in its subdirectory `data`.
///
/// # Errors
/// If there is no such member, or the directory cannot be written.
pub fn unpacked(member: &str) -> io::Result<TempDir> {
    let members = Path::new(env!("CARGO_MANIFEST_DIR")).join("../testdata/members");
    let packed = zstd::Decoder::new(File::open(members.join(format!("{member}.tar.zst")))?)?;
    let dir = tempfile::tempdir()?;
    tar::Archive::new(packed).unpack(dir.path())?;
    Ok(dir)
}

/// xorshift64*, which spreads keys well enough and is the same on every machine.
#[derive(Debug)]
pub struct Random(u64);

impl Random {
    /// Creates a source of random numbers. Equal seeds give equal numbers.
    pub fn new(seed: u64) -> Self {
        Self(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    /// Returns the next number.
    #[expect(clippy::should_implement_trait, reason = "it never ends, and nobody iterates over it")]
    pub fn next(&mut self) -> u64 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        self.0.wrapping_mul(0x2545_f491_4f6c_dd1d)
    }
}
