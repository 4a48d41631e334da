//! Describes the machine on which the benchmark runs.

use std::{fs, os::unix::fs::MetadataExt as _, path::Path};

use etcdsnap_engine::internal::proc;
use procfs::{CpuInfo, Current as _, Meminfo};
use serde::Serialize;

use super::peers::{Peers, first_line};

/// Facts that are needed to interpret the results.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Machine {
    /// Model of the processor.
    pub cpu: String,
    /// Architecture of the processor.
    pub arch: &'static str,
    /// Number of usable cores.
    pub cores: usize,
    /// Total memory, or `None` if the kernel does not tell.
    pub memory_bytes: Option<u64>,
    /// Kernel release.
    pub kernel: String,
    /// Type of the working directory's filesystem, with the kernel's name.
    pub filesystem: String,
    /// Model of the working directory's disk, or else the kernel's name for it; `None` if it has no block device.
    pub disk: Option<String>,
    /// Load averages of 1, 5 and 15 minutes, before the first run.
    pub load_average: Vec<f64>,
    /// Version of etcdsnap.
    pub version: &'static str,
    /// The first line that etcdsnap prints as its version.
    pub program: String,
    /// Whether etcdsnap is a debug build, which is much slower.
    pub debug_build: bool,
    /// The first line that each program prints as its version.
    pub peers: Vec<String>,
}

impl Machine {
    /// Describes this machine. `directory` is the working directory, and `peers` are the other programs.
    pub(super) fn here(directory: &Path, program: &Path, peers: &Peers) -> Self {
        let cpu = CpuInfo::current().ok().and_then(|info| info.model_name(0).map(str::to_owned));
        Self {
            cpu: cpu.unwrap_or_default(),
            arch: std::env::consts::ARCH,
            cores: std::thread::available_parallelism().map_or(1, usize::from),
            memory_bytes: Meminfo::current().ok().map(|info| info.mem_total),
            kernel: rustix::system::uname().release().to_string_lossy().into_owned(),
            filesystem: filesystem(directory).unwrap_or_default(),
            disk: disk(directory),
            load_average: load_average(),
            version: env!("CARGO_PKG_VERSION"),
            program: first_line(program, "--version"),
            debug_build: cfg!(debug_assertions),
            peers: peers
                .all()
                .map(|peer| peer.banner.clone())
                .filter(|line| !line.is_empty())
                .collect(),
        }
    }
}

/// Load averages of 1, 5 and 15 minutes.
pub fn load_average() -> Vec<f64> {
    // `procfs` has them as `f32`, which would add digits to the JSON.
    let text = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    text.split_whitespace().take(3).filter_map(|load| load.parse().ok()).collect()
}

/// Returns the type of the filesystem that contains `directory`: that of the longest mount point above it.
fn filesystem(directory: &Path) -> Option<String> {
    let directory = directory.canonicalize().ok()?;
    let containing =
        proc::mounts().into_iter().filter(|mount| directory.starts_with(&mount.mount_point));
    containing.max_by_key(|mount| mount.mount_point.as_os_str().len()).map(|mount| mount.fs_type)
}

/// Returns the model or the name of the disk that contains `directory`.
fn disk(directory: &Path) -> Option<String> {
    let device = fs::metadata(directory).ok()?.dev();
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let device = fs::canonicalize(format!("/sys/dev/block/{major}:{minor}")).ok()?;
    // The directory of a partition is in that of its disk.
    let model = |dir: &Path| Some(fs::read_to_string(dir.join("device/model")).ok()?.trim().into());
    let name = || Some(device.file_name()?.to_string_lossy().into_owned());
    device.ancestors().take(2).find_map(model).or_else(name)
}
