//! Arguments of the commands that write a snapshot or a db.

use std::path::{Path, PathBuf};

use clap::Args;

use super::{Connection, Keep, Reading, When};

/// Arguments of `save`.
#[derive(Debug, Default, Args)]
pub struct Save {
    /// The data dir, member dir or db file of a stopped or crashed member, or a snapshot.
    #[arg(value_name = "PATH")]
    pub first: PathBuf,
    /// The snapshot to write, a directory (DIR/), or `-` for standard output.
    ///
    /// In a directory, the snapshot is compressed, and named after its time, cluster and revision.
    #[arg(value_name = "OUT")]
    pub second: Option<PathBuf>,
    /// With --endpoints, copy the running member's db directly from this data dir, which is faster. Otherwise, the same as PATH.
    ///
    /// etcd counts a direct copy as a failed request. Two within a few minutes can fire its alert on failed gRPC requests.
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Save the running member that the ETCDCTL_* variables name, even with --data-dir. Any connection flag implies this.
    #[arg(long)]
    pub live: bool,
    /// Omit free pages and the deleted data in them. Keys and history stay the same.
    #[arg(long)]
    pub compact: bool,
    /// Compression and encryption.
    #[command(flatten)]
    pub packing: Packing,
    /// Also save the certificates and configuration of this kubeadm node, in a tar file next to OUT. This needs --encrypt or --passphrase. In a container, ROOT is where the node's / is mounted.
    #[arg(long, value_name = "ROOT", num_args = 0..=1, require_equals = true, default_missing_value = "/")]
    pub node_files: Option<PathBuf>,
    /// Prunes DIR/ afterwards.
    #[command(flatten)]
    pub keep: Box<Keep>,
    /// If you pass several --endpoints, take the snapshot from the healthiest member.
    #[arg(long, conflicts_with = "second")]
    pub any: bool,
    /// Write the result to this file for the Prometheus textfile collector, even after a failure.
    #[arg(long, value_name = "FILE")]
    pub metrics: Option<PathBuf>,
    /// Add this label to the metrics, so that several backups on one node have their own series. Can be repeated.
    #[arg(long, value_name = "NAME=VALUE", requires = "metrics", value_parser = parse_label)]
    pub metrics_label: Vec<(String, String)>,
    /// Read the whole output back from disk and compare it. By default, only the meta pages and the end are read back, unless an existing file is replaced.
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
    /// Returns the path to save, or `None` if only the output is given, or if `--data-dir` belongs
    /// to a running member. The ETCDCTL_* variables alone do not decide that, because they are also
    /// set on a node whose member has crashed.
    ///
    /// # Errors
    /// If PATH is given together with `--data-dir` or `--live`.
    pub fn source(&self, connection: Option<&Connection>) -> anyhow::Result<Option<&Path>> {
        let has_flags = connection.is_some_and(|it| !it.given.is_empty() && it.has_endpoint());
        match (&self.data_dir, &self.second) {
            (Some(_), None) if self.live || self.any || has_flags => Ok(None),
            (Some(data_dir), None) => Ok(Some(data_dir)),
            // These errors omit PATH, because it may be a password that was meant for --user.
            (None, Some(_)) if self.live => Err(anyhow::anyhow!(
                "--live takes no input path. To copy the db of a running member directly, pass its data dir with --data-dir"
            )),
            (None, Some(_)) => Ok(Some(&self.first)),
            (Some(_), Some(_)) => {
                Err(anyhow::anyhow!("pass either --data-dir or an input path, not both"))
            }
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
    /// Compress with zstd, at a level from 1 to 22. A file name that ends in .zst implies this. [default level: 1]
    #[arg(long, value_name = "LEVEL", require_equals = true, value_parser = clap::value_parser!(i32).range(1..=22))]
    pub compress: Option<Option<i32>>,
    /// Compress, and encrypt with age for this public key or file of public keys. Can be repeated.
    #[arg(long, value_name = "RECIPIENT")]
    pub encrypt: Vec<String>,
    /// Compress, and encrypt with a passphrase from the terminal or from ETCDSNAP_PASSPHRASE.
    #[arg(long, conflicts_with = "encrypt")]
    pub passphrase: bool,
    /// The creation time in the metadata, in seconds since 1970. With it, the same input gives the same output.
    #[arg(long, env = "SOURCE_DATE_EPOCH", hide = true)]
    pub created: Option<u32>,
}

/// Arguments of `convert`.
#[derive(Debug, Args)]
pub struct Convert {
    /// A snapshot, which may be compressed, encrypted, or inside a tar or zip file. `-` is standard input.
    pub path: PathBuf,
    /// The file to write, or `-` for standard output.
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
    /// A data dir, member dir, db file or snapshot.
    pub path: PathBuf,
    /// The file to write. For a snapshot, `-` is standard output. Never replace a member's db with this file: use `defrag` for that.
    pub out: PathBuf,
    /// Also compact the history up to this revision, as etcd does. By default, the keys and the history stay the same.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(1..))]
    pub compaction: Option<i64>,
    /// Read the whole output back from disk and compare it. By default, only the meta pages and the end are read back, unless an existing file is replaced.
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
    /// A data dir, member dir, db file or snapshot. The WAL of a data dir is not copied.
    pub path: PathBuf,
    /// The file to write the copy to.
    pub out: PathBuf,
    /// Keep the keys, and the names of users and roles. They may contain secrets or personal data.
    #[arg(long)]
    pub keep_keys: bool,
    /// Replace the keys, which is the default.
    #[arg(long, hide = true, conflicts_with = "keep_keys")]
    redact_keys: bool,
    /// A secret seed for replacing the keys. The same seed gives the same keys in several files. [default: random]
    #[arg(long, value_name = "TEXT", conflicts_with = "keep_keys")]
    pub seed: Option<String>,
    /// Verify the input and show what would be written, without writing it.
    #[arg(long)]
    pub dry_run: bool,
}

/// Parses the `NAME=VALUE` of a Prometheus label.
pub(super) fn parse_label(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) =
        text.split_once('=').ok_or("expected NAME=VALUE, such as cluster=events")?;
    Ok((name.to_owned(), value.to_owned()))
}
