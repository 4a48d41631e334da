//! Arguments of `bench`.

use std::path::PathBuf;

use clap::Args;
use etcdsnap_benches::compare::Synthetic;

use super::Connection;

/// The arguments that choose another subject than a running member, or that need a file.
const NOT_LIVE: [&str; 9] =
    ["path", "size", "keys", "value_size", "seed", "make", "compare", "cold", "scale"];
/// The options of `save`.
const SAVE_OPTIONS: [&str; 6] =
    ["destination", "compress", "encrypt", "passphrase", "compact", "read_back"];

/// Arguments of `bench`.
#[derive(Debug, Args)]
pub struct Bench {
    /// The snapshot, db file or data dir to measure on. Without it, bench creates a synthetic snapshot.
    ///
    /// The snapshot may be compressed or encrypted, and it may be in a bucket.
    #[arg(conflicts_with_all = ["size", "keys", "value_size", "seed", "make"])]
    pub path: Option<PathBuf>,
    /// Measure a db that is N times as large as PATH, by copying its records under new keys.
    ///
    /// Pass several factors, separated by commas, to see how the time grows.
    #[arg(long, value_delimiter = ',', value_name = "N", requires = "path", conflicts_with_all = ["size", "make", "compare"], value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub scale: Vec<u16>,
    /// Approximate size of the synthetic snapshot. [default: 2GiB]
    ///
    /// Pass several sizes, separated by commas, to see how the time grows.
    #[arg(long, value_delimiter = ',', value_name = "SIZE", value_parser = Synthetic::parse_size)]
    pub size: Vec<u64>,
    /// Number of distinct keys in the synthetic snapshot. [default: derived from the size]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=500_000_000))]
    pub keys: Option<u64>,
    /// Minimum and maximum length of the synthetic values, in bytes.
    #[arg(long, value_name = "A-B", default_value = "100-3000", value_parser = Synthetic::parse_value_bytes)]
    pub value_size: (u64, u64),
    /// Random seed. The same seed and sizes produce the same snapshot.
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub seed: u64,
    /// Only write the synthetic snapshot to this file, and measure nothing.
    #[arg(long, value_name = "FILE", conflicts_with_all = SAVE_OPTIONS)]
    pub make: Option<PathBuf>,
    /// With --make, check whether the snapshot can be written, without writing it.
    #[arg(long, requires = "make")]
    pub dry_run: bool,
    /// Number of times to run each job.
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..))]
    pub rounds: u8,
    /// Run these jobs, separated by commas. [default: verify, restore, first-write, save-live]
    #[arg(long, value_delimiter = ',', value_name = "JOB")]
    pub job: Vec<String>,
    /// Directory for the files of the benchmark, which needs two to five times the size of the file. [default: the temporary directory]
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    /// Also measure each job with its input evicted from the page cache.
    #[arg(long)]
    pub cold: bool,
    /// Also measure each job with 1, 2, 4, 8 and 16 threads, up to the number of CPU cores.
    #[arg(long)]
    pub scaling: bool,
    /// Directories that each contain one release of etcd and its tools, separated by commas. [default: the directories in $PATH]
    #[arg(long, value_delimiter = ',', value_name = "DIR")]
    pub etcd: Vec<PathBuf>,
    /// Save to this directory, file or bucket, as the OUT of `save`. [default: --dir]
    ///
    /// Each snapshot gets a new hidden name there, and is removed afterwards. Existing backups are never touched.
    #[arg(long, value_name = "OUT")]
    pub destination: Option<PathBuf>,
    /// Compress the saved snapshots with zstd. With several levels, separated by commas, compare their sizes and times.
    #[arg(long, value_name = "LEVEL", num_args = 0..=1, require_equals = true, value_delimiter = ',', value_parser = clap::value_parser!(i32).range(1..=22))]
    pub compress: Option<Vec<i32>>,
    /// Compress the saved snapshots, and encrypt them with age for this public key or file of public keys. Can be repeated.
    #[arg(long, value_name = "RECIPIENT")]
    pub encrypt: Vec<String>,
    /// Compress the saved snapshots, and encrypt them with a passphrase from the terminal or from ETCDSNAP_PASSPHRASE.
    #[arg(long, conflicts_with = "encrypt")]
    pub passphrase: bool,
    /// The commands that are measured read the variable themselves.
    #[arg(long, env = "SOURCE_DATE_EPOCH", hide = true)]
    pub created: Option<u32>,
    /// Omit free pages from the saved snapshots.
    #[arg(long)]
    pub compact: bool,
    /// Read each saved snapshot back from disk and compare it.
    #[arg(long)]
    pub read_back: bool,
    /// Measure the backup of the running member that the ETCDCTL_* variables name. Any connection flag implies this.
    #[arg(long, conflicts_with_all = NOT_LIVE)]
    pub live: bool,
    /// If you pass several --endpoints, measure the healthiest member.
    #[arg(long, conflicts_with_all = NOT_LIVE)]
    pub any: bool,
    /// The data dir of the running member, to measure a direct copy of its db and the CPU time of etcd.
    ///
    /// etcd counts each direct copy as a failed request, so the benchmark can fire its alert on failed gRPC requests.
    #[arg(long, value_name = "DIR", conflicts_with_all = NOT_LIVE)]
    pub data_dir: Option<PathBuf>,
    /// Only compare two results of `bench -w json`. The exit code is 1 if B is slower, and 2 if it may be slower.
    #[arg(long, num_args = 2, action = clap::ArgAction::Set, value_names = ["A", "B"], conflicts_with_all = ["path", "size", "make", "rounds", "job", "cold", "scaling", "etcd"], conflicts_with_all = SAVE_OPTIONS)]
    pub compare: Vec<PathBuf>,
}

impl Bench {
    /// Whether to measure a running member. The ETCDCTL_* variables alone are not enough, so that they
    /// cannot put load on a cluster by accident.
    pub fn is_live(&self, connection: &Connection) -> bool {
        self.live || self.any || self.data_dir.is_some() || !connection.given.is_empty()
    }

    /// Whether an argument requires a file, which rules out measuring a running member.
    pub(super) fn needs_file(&self) -> bool {
        let is_synthetic = !self.size.is_empty() || self.keys.is_some() || self.make.is_some();
        self.path.is_some() || is_synthetic || !self.compare.is_empty() || self.cold
    }
}
