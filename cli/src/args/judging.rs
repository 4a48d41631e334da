//! Arguments of the commands that diagnose an input, and of `explain`.

use std::{path::PathBuf, time::Duration};

use clap::Args;
use etcdsnap_engine::{jobs::doctor::Server, shelf::Shard};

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
    /// List the comparison with the WAL even if the input has no WAL. Verify always compares the db of a data dir with its WAL.
    #[arg(long, conflicts_with_all = ["no_wal", "from_wal"])]
    pub against_wal: bool,
    /// Count a backup without node files as damaged. Verify always checks those that are there.
    #[arg(long)]
    pub node_files: bool,
    /// Check only this share of the chunks of each compressed snapshot, such as 5%.
    #[arg(long, value_name = "PERCENT", value_parser = share)]
    pub subset: Option<f64>,
    /// Check chunks of compressed snapshots only for this long, such as 10m.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    pub max_duration: Option<Duration>,
    /// Record in this file what was verified, and continue where the last run stopped.
    #[arg(long, value_name = "FILE")]
    pub state: Option<PathBuf>,
    /// Exit with 1 if the newest intact backup of a job, or the newest point in time of an archive, is older than this, such as 26h.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    pub max_age: Option<Duration>,
    /// Restore the newest intact backup of each job to a temporary directory, start this program of etcd on it, and write a key.
    #[arg(long, value_name = "ETCD")]
    pub rehearse: Option<PathBuf>,
    /// Verify only share I of N of the jobs, counted from 0.
    #[arg(long, value_name = "I/N")]
    pub shard: Option<Shard>,
    /// Write the result to this file for Prometheus' textfile collector, also after a failure.
    #[arg(long, value_name = "FILE")]
    pub metrics: Option<PathBuf>,
    /// Add this label to the metrics. Can be repeated.
    #[arg(long, value_name = "NAME=VALUE", requires = "metrics", value_parser = super::snapshots::label)]
    pub metrics_label: Vec<(String, String)>,
}

fn share(text: &str) -> Result<f64, &'static str> {
    let share = text.strip_suffix('%').and_then(|number| Some(number.parse::<f64>().ok()? / 100.0));
    share.filter(|share| *share > 0.0 && *share <= 1.0).ok_or("expected a share such as 5%")
}

/// Arguments of `doctor`.
#[derive(Debug, Default, Args)]
pub struct Doctor {
    /// The inputs.
    #[command(flatten)]
    pub evidence: Evidence,
    /// The release of etcd that is to start on the data dirs, such as 3.6. [default: that of the manifest, or the one that wrote them]
    #[arg(long, value_name = "VERSION", value_parser = release)]
    pub for_etcd: Option<Server>,
    /// The static pod or systemd unit of etcd, for the steps. A pod's image names the release.
    #[arg(long, value_name = "FILE")]
    pub manifest: Option<PathBuf>,
    /// Without a path: the systemd unit that runs etcd, if this node has several.
    #[arg(long, value_name = "NAME", conflicts_with = "paths")]
    pub unit: Option<String>,
}

fn release(text: &str) -> Result<Server, &'static str> {
    Server::of_version(text)
        .ok_or("expected a release of etcd from 3.4 to 3.7, such as 3.5 or 3.5.21")
}

/// Arguments of `doctor`, which `recover` has too.
#[derive(Debug, Default, Args)]
pub struct Evidence {
    /// Everything that is left of one cluster: data dirs, member dirs, backups and their folders.
    #[arg(value_name = "PATH")]
    pub paths: Vec<PathBuf>,
    /// WAL directory, if it is outside the member dir. For several data dirs, repeat the option once for each, in the
    /// same order.
    #[arg(long, value_name = "DIR", alias = "source-wal-dir", help_heading = super::reading::WAL)]
    pub wal_dir: Vec<PathBuf>,
    /// The --bump-revision of the restore that created these members, or 0. Only needed if their dbs are lost, and their logs do not show it.
    #[arg(long, value_name = "N")]
    pub restored_with_bump: Option<u64>,
    /// The quota of the servers, which the state must fit. [default: that of the manifest, or 2 GiB]
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(u64).range(1..))]
    pub quota_backend_bytes: Option<u64>,
}

/// Arguments of `report`.
#[derive(Debug, Args)]
pub struct Report {
    /// The inputs.
    #[command(flatten)]
    pub input: Inputs,
    /// File to write the page to; `-` is standard output.
    #[arg(short, long = "output", value_name = "FILE")]
    pub out: PathBuf,
    /// The API server's encryption configuration, to include the certificates in encrypted Secrets.
    #[arg(long, value_name = "FILE")]
    pub encryption_config: Option<PathBuf>,
    /// Read everything and show what would be written, without writing it.
    #[arg(long)]
    pub dry_run: bool,
}

/// Arguments of `explain`.
#[derive(Debug, Args)]
pub struct Explain {
    /// Code of the finding: the word in brackets after its message, or `code` in JSON. Or an error of etcd, etcdctl, etcdutl or the API server, in quotes. Or a file with a log; `-` reads standard input.
    #[arg(value_name = "CODE|TEXT|FILE", value_parser = QuestionParser, hide_possible_values = true)]
    pub question: Option<Question>,
    /// List the messages that explain knows.
    #[arg(long, conflicts_with = "question")]
    pub messages: bool,
}
