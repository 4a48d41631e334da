//! Arguments of the commands that diagnose an input, and of `explain`.

use std::{path::PathBuf, time::Duration};

use clap::Args;
use etcdsnap_engine::{jobs::doctor::Release, shelf::Shard};

use super::{
    Inputs,
    code::{Question, QuestionParser},
};

/// Arguments of `verify`.
#[derive(Debug, Default, Args)]
pub struct Verify {
    /// What to verify.
    #[command(flatten)]
    pub inputs: Inputs,
    /// Show the comparison with the WAL even if the input has no WAL. Verify always compares the db of a data dir with its WAL.
    #[arg(long, conflicts_with_all = ["no_wal", "from_wal"])]
    pub against_wal: bool,
    /// Treat a backup as damaged if it has no certificate and configuration bundle. Verify always checks a bundle that exists.
    #[arg(long)]
    pub node_files: bool,
    /// Check only this share of the chunks of each compressed snapshot, such as 5%.
    #[arg(long, value_name = "PERCENT", value_parser = parse_percentage)]
    pub subset: Option<f64>,
    /// Stop checking the chunks of compressed snapshots after this time, such as 10m.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    pub max_duration: Option<Duration>,
    /// Record in this file what was verified, and continue where the last run stopped.
    #[arg(long, value_name = "FILE")]
    pub state: Option<PathBuf>,
    /// Exit with 1 if the newest intact backup of a backup series is older than this, such as 26h.
    ///
    /// For a continuous archive, its newest point in time counts.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    pub max_age: Option<Duration>,
    /// Run a test restore with this etcd binary.
    ///
    /// The test restores the newest intact backup of each backup series to a temporary directory, starts etcd on it, and writes a key.
    #[arg(long, value_name = "ETCD")]
    pub rehearse: Option<PathBuf>,
    /// Divide the backup series into N groups, and verify only group I, counted from 0.
    #[arg(long, value_name = "I/N")]
    pub shard: Option<Shard>,
    /// Write the result to this file for the Prometheus textfile collector, even after a failure.
    #[arg(long, value_name = "FILE")]
    pub metrics: Option<PathBuf>,
    /// Add this label to the metrics. Can be repeated.
    #[arg(long, value_name = "NAME=VALUE", requires = "metrics", value_parser = super::snapshots::parse_label)]
    pub metrics_label: Vec<(String, String)>,
}

/// Parses a percentage above 0% and up to 100% as a fraction of 1.
fn parse_percentage(text: &str) -> Result<f64, &'static str> {
    let share = text.strip_suffix('%').and_then(|number| Some(number.parse::<f64>().ok()? / 100.0));
    share.filter(|share| *share > 0.0 && *share <= 1.0).ok_or("expected a percentage, such as 5%")
}

/// Arguments of `doctor`.
#[derive(Debug, Default, Args)]
pub struct Doctor {
    /// The inputs.
    #[command(flatten)]
    pub evidence: Evidence,
    /// The etcd release that you want to start on the data dirs, such as 3.6.
    ///
    /// [default: the release in the manifest, or the one that wrote the data dirs]
    #[arg(long, value_name = "VERSION", value_parser = parse_release)]
    pub for_etcd: Option<Release>,
    /// The static pod manifest or systemd unit of etcd, to use in the printed steps.
    ///
    /// The image of a static pod also tells doctor the etcd release.
    #[arg(long, value_name = "FILE")]
    pub manifest: Option<PathBuf>,
    /// The systemd unit that runs etcd, if this node has several. Only valid without a path.
    #[arg(long, value_name = "NAME", conflicts_with = "paths")]
    pub unit: Option<String>,
}

fn parse_release(text: &str) -> Result<Release, &'static str> {
    Release::of_version(text)
        .ok_or("expected an etcd version from 3.4 to 3.7, such as 3.5 or 3.5.21")
}

/// Arguments of `doctor`, which `recover` has too.
#[derive(Debug, Default, Args)]
pub struct Evidence {
    /// Everything that is left of one cluster: data dirs, member dirs, backups, and directories of backups.
    #[arg(value_name = "PATH")]
    pub paths: Vec<PathBuf>,
    /// The WAL directory to read, if it is outside the member dir. For several data dirs, repeat the flag once for each, in the same order. In `restore` and `salvage`, --wal-dir is the directory to write instead.
    #[arg(long, value_name = "DIR", alias = "source-wal-dir", help_heading = super::reading::WAL)]
    pub wal_dir: Vec<PathBuf>,
    /// The --bump-revision of the restore that created these members, or 0. You only need this if their dbs are lost and their WALs do not show the bump.
    #[arg(long, value_name = "N")]
    pub restored_with_bump: Option<u64>,
    /// The quota of the servers, within which the recovered data must fit. [default: the quota in the manifest, or 2 GiB]
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(u64).range(1..))]
    pub quota_backend_bytes: Option<u64>,
}

/// Arguments of `report`.
#[derive(Debug, Args)]
#[command(mut_arg("paths", |paths| paths.help("Data dirs, member dirs, db files or snapshots")))]
pub struct Report {
    /// The inputs.
    #[command(flatten)]
    pub input: Inputs,
    /// The HTML file to write, or `-` for standard output.
    #[arg(short, long = "output", value_name = "FILE")]
    pub out: PathBuf,
    /// Decrypt Secrets with this encryption configuration of the API server, to include their certificates.
    #[arg(long, value_name = "FILE")]
    pub encryption_config: Option<PathBuf>,
    /// Read everything and show what would be written, without writing it.
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    salvaging: super::reading::AlwaysSalvaging,
}

/// Arguments of `explain`.
#[derive(Debug, Args)]
pub struct Explain {
    /// The code of a finding, a quoted error message, or a log file (`-` for standard input).
    ///
    /// The code is the word in brackets after a finding, or the field `code` in JSON. The error can come from etcd, etcdctl, etcdutl or the API server.
    #[arg(value_name = "CODE|TEXT|FILE", value_parser = QuestionParser, hide_possible_values = true)]
    pub question: Option<Question>,
    /// List the messages that explain knows.
    #[arg(long, conflicts_with = "question")]
    pub messages: bool,
}
