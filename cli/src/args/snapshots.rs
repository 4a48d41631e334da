//! Arguments of the commands that write a snapshot or a db.

use std::path::{Path, PathBuf};

use clap::Args;

use super::{Keep, Reading, When};

/// Arguments of `save`.
#[derive(Debug, Default, Args)]
pub struct Save {
    /// The data dir, member dir or db file of a stopped or crashed member, or a snapshot.
    #[arg(value_name = "PATH")]
    pub first: PathBuf,
    /// File to write the snapshot to; `-` is standard output. In DIR/, it is compressed and named after its time, cluster and revision.
    #[arg(value_name = "OUT")]
    pub second: Option<PathBuf>,
    /// Same as PATH, for compatibility with etcdutl.
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Omit free pages and the deleted data in them. Keys and history stay the same.
    #[arg(long)]
    pub compact: bool,
    /// Compression and encryption.
    #[command(flatten)]
    pub packing: Packing,
    /// Also keep the PKI, manifests and settings of this kubeadm node, in a tar beside OUT. Needs --encrypt or --passphrase. In a container, ROOT is where the node's / is mounted.
    #[arg(long, value_name = "ROOT", num_args = 0..=1, require_equals = true, default_missing_value = "/")]
    pub node_files: Option<PathBuf>,
    /// Prunes DIR/ afterwards.
    #[command(flatten)]
    pub keep: Box<Keep>,
    /// Of several --endpoints, ask the healthiest member.
    #[arg(long, conflicts_with_all = ["second", "data_dir"])]
    pub any: bool,
    /// Write the result to this file for Prometheus' textfile collector, also after a failure.
    #[arg(long, value_name = "FILE")]
    pub metrics: Option<PathBuf>,
    /// Add this label to the metrics, so that several backups on one node have their own series. Can be repeated.
    #[arg(long, value_name = "NAME=VALUE", requires = "metrics", value_parser = label)]
    pub metrics_label: Vec<(String, String)>,
    /// Re-read the whole output from disk and compare it. Without this, only the meta pages and the end are re-read, unless an
    /// existing file is replaced.
    #[arg(long)]
    pub read_back: bool,
    /// Verify the input and show what would be written, without writing it.
    #[arg(long)]
    pub dry_run: bool,
    /// Selects the state to read.
    #[command(flatten)]
    pub reading: Reading,
    /// Selects the moment to read.
    #[command(flatten)]
    pub when: When,
}

impl Save {
    /// Returns the path to save, or `None` if only the output is given.
    ///
    /// # Errors
    /// If both PATH and `--data-dir` are given.
    pub fn source(&self) -> anyhow::Result<Option<&Path>> {
        match (&self.data_dir, &self.second) {
            (Some(data_dir), None) => Ok(Some(data_dir)),
            (None, Some(_)) => Ok(Some(&self.first)),
            (Some(data_dir), Some(_)) => Err(anyhow::anyhow!(
                "give either --data-dir {} or {}, not both",
                data_dir.display(),
                self.first.display()
            )),
            (None, None) => Ok(None),
        }
    }

    /// Returns the path of the snapshot.
    pub fn out(&self) -> &Path {
        self.second.as_deref().unwrap_or(&self.first)
    }
}

/// Compression and encryption of a snapshot.
#[derive(Debug, Default, Args)]
pub struct Packing {
    /// Compress with zstd, at a level from 1 to 22. A name that ends in .zst implies this. [default level: 1]
    #[arg(long, value_name = "LEVEL", require_equals = true, value_parser = clap::value_parser!(i32).range(1..=22))]
    pub compress: Option<Option<i32>>,
    /// Compress, and encrypt with age for this public key or file of public keys. Can be repeated.
    #[arg(long, value_name = "RECIPIENT")]
    pub encrypt: Vec<String>,
    /// Compress, and encrypt with a passphrase from the terminal or from ETCDSNAP_PASSPHRASE.
    #[arg(long, conflicts_with = "encrypt")]
    pub passphrase: bool,
    /// The creation time in the manifest, in seconds since 1970. With it, equal input gives equal output.
    #[arg(long, env = "SOURCE_DATE_EPOCH", hide = true)]
    pub created: Option<u32>,
}

/// Arguments of `convert`.
#[derive(Debug, Args)]
pub struct Convert {
    /// A snapshot: plain, compressed, encrypted or in an archive; `-` is standard input.
    pub path: PathBuf,
    /// File to write; `-` is standard output.
    pub out: PathBuf,
    /// Compression and encryption.
    #[command(flatten)]
    pub packing: Packing,
    /// Verify the input and show what would be written, without writing it.
    #[arg(long)]
    pub dry_run: bool,
}

/// Arguments of `compact`.
#[derive(Debug, Args)]
pub struct Compact {
    /// A data dir, a member dir, a db file or a snapshot.
    pub path: PathBuf,
    /// File to write. For a snapshot, `-` is standard output.
    pub out: PathBuf,
    /// Also compact history to this revision, as a server does. Without this, keys and history stay the same.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(1..))]
    pub compaction: Option<i64>,
    /// Re-read the whole output from disk and compare it. Without this, only the meta pages and the end are re-read, unless an
    /// existing file is replaced.
    #[arg(long)]
    pub read_back: bool,
    /// Verify the input and show what would be written, without writing it.
    #[arg(long)]
    pub dry_run: bool,
    /// Selects the state to read.
    #[command(flatten)]
    pub reading: Reading,
    /// Selects the moment to read.
    #[command(flatten)]
    pub when: When,
}

/// Arguments of `redact`.
#[derive(Debug, Args)]
pub struct Redact {
    /// A data dir, a member dir, a db file or a snapshot. The WAL of a data dir is not copied.
    pub path: PathBuf,
    /// File to write the copy to.
    pub out: PathBuf,
    /// Also replace keys, each path segment with one of the same shape.
    #[arg(long)]
    pub redact_keys: bool,
    /// Secret seed for key replacement. The same seed gives the same replacements in several files. [default: random]
    #[arg(long, value_name = "TEXT", requires = "redact_keys")]
    pub seed: Option<String>,
    /// Verify the input and show what would be written, without writing it.
    #[arg(long)]
    pub dry_run: bool,
    /// Accepted for compatibility; has no effect, because only the db file is copied.
    #[arg(long, hide = true)]
    pub no_wal: bool,
}

pub(super) fn label(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) =
        text.split_once('=').ok_or("expected NAME=VALUE, such as cluster=events")?;
    Ok((name.to_owned(), value.to_owned()))
}
