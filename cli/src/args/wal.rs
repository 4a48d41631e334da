//! Arguments of `wal`.

use std::{ffi::OsString, path::PathBuf};

use clap::Args;

/// Arguments of `wal`.
#[derive(Debug, Args)]
pub struct Wal {
    /// A data dir, member dir, WAL directory or WAL segment file.
    pub path: PathBuf,
    /// The WAL directory to read, if it is outside the member dir.
    #[arg(long, value_name = "DIR", help_heading = super::reading::WAL)]
    pub wal_dir: Option<PathBuf>,
    /// First raft index to list.
    #[arg(long, value_name = "INDEX")]
    pub from: Option<u64>,
    /// Last raft index to list.
    #[arg(long, value_name = "INDEX")]
    pub to: Option<u64>,
    /// List only the last N of the selected records.
    #[arg(long, value_name = "N")]
    pub tail: Option<usize>,
    /// List only these record or entry types, separated by commas. A terminal shows hard states only with `--type state` or --verbose.
    #[arg(long = "type", value_name = "TYPE", value_delimiter = ',')]
    pub types: Vec<String>,
    /// List only entries that touch a key with this prefix.
    #[arg(long, visible_alias = "prefix", value_name = "PREFIX")]
    pub key_prefix: Option<OsString>,
    /// Show passwords, password hashes and tokens instead of masking them.
    #[arg(long)]
    pub show_passwords: bool,
    /// Show the values of Kubernetes Secrets instead of their lengths.
    #[arg(long, conflicts_with = "no_values")]
    pub show_secrets: bool,
    /// Show the length of each value instead of the value.
    #[arg(long)]
    pub no_values: bool,
    #[command(flatten)]
    salvaging: super::reading::AlwaysSalvaging,
}
