//! Arguments of `bench`.

use std::path::PathBuf;

use clap::Args;
use etcdsnap_benches::compare::Synthetic;

/// Arguments of `bench`.
#[derive(Debug, Args)]
pub struct Bench {
    /// The snapshot, db file or data dir to measure on. Without it, bench creates a synthetic snapshot.
    ///
    /// The snapshot may be compressed or encrypted.
    #[arg(conflicts_with_all = ["size", "keys", "value_size", "seed", "make"])]
    pub path: Option<PathBuf>,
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
    #[arg(long, value_name = "FILE")]
    pub make: Option<PathBuf>,
    /// Check whether the synthetic snapshot can be written, without writing it.
    #[arg(long, requires = "make")]
    pub dry_run: bool,
    /// Number of times to run each job.
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..))]
    pub rounds: u8,
    /// Run only these jobs, separated by commas.
    #[arg(long, value_delimiter = ',', value_name = "JOB")]
    pub job: Vec<String>,
    /// Working directory, which needs two to five times the size of the file. [default: the temporary directory]
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    /// Also measure each job with its input evicted from the page cache.
    #[arg(long)]
    pub cold: bool,
    /// Also measure each job with 1, 2, 4, 8 and 16 threads, up to the number of CPU cores.
    #[arg(long)]
    pub scaling: bool,
    /// Directories that each contain one release of etcd and its tools, separated by commas. [default: PATH]
    #[arg(long, value_delimiter = ',', value_name = "DIR")]
    pub etcd: Vec<PathBuf>,
    /// Only compare two results of `bench -w json`. The exit code is 1 if B is slower by more than the noise.
    #[arg(long, num_args = 2, action = clap::ArgAction::Set, value_names = ["A", "B"], conflicts_with_all = ["path", "size", "make", "rounds", "job", "cold", "scaling", "etcd"])]
    pub compare: Vec<PathBuf>,
}
