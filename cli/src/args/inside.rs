//! Arguments of the commands that show contents: keys, changes, pages.

use std::{ffi::OsString, path::PathBuf};

use clap::{Args, ValueEnum};

use super::{At, File, Input, Period, ReadingWhole, Sides, When};

/// A prefix of keys, with or without the flag that other commands have for it.
#[derive(Debug, Args)]
pub struct Prefix {
    /// Include only keys with this prefix.
    #[arg(default_value = "", hide_default_value = true)]
    prefix: OsString,
    /// The same as the PREFIX argument. As in etcdctl, you can also write this flag after that argument, without a value.
    #[arg(long = "prefix", value_name = "PREFIX", num_args = 0..=1, default_missing_value = "")]
    flag: Option<OsString>,
}

impl Prefix {
    /// Returns the prefix, which is empty for all keys. Fails if both the argument and the flag give
    /// one.
    pub fn bytes(&self) -> anyhow::Result<Vec<u8>> {
        let flag = self.flag.as_ref().filter(|flag| !flag.is_empty());
        anyhow::ensure!(
            flag.is_none() || self.prefix.is_empty(),
            "two prefixes were specified: pass only one, either as an argument or with --prefix"
        );
        Ok(flag.unwrap_or(&self.prefix).as_encoded_bytes().to_vec())
    }
}

/// Arguments of `keys`.
#[derive(Debug, Args)]
pub struct Keys {
    /// The input.
    #[command(flatten)]
    pub input: Input,
    /// Which keys.
    #[command(flatten)]
    pub prefix: Prefix,
    /// How to print them.
    #[command(flatten)]
    pub showing: Showing,
    /// Which of them to print.
    #[command(flatten)]
    pub choosing: Choosing,
    /// Whether to read a damaged input.
    #[command(flatten)]
    pub salvaging: super::Salvaging,
}

/// Arguments of `get`.
#[derive(Debug, Args)]
pub struct Get {
    /// The input.
    #[command(flatten)]
    pub input: Input,
    /// The key, such as /app/config.
    pub key: OsString,
    /// Read all keys that begin with KEY.
    #[arg(long)]
    pub prefix: bool,
    /// Read the key from the WAL if the requested revision or time has been compacted.
    #[arg(long, conflicts_with = "prefix")]
    pub past: bool,
    /// Print only values.
    #[arg(long, conflicts_with_all = ["keys_only", "count_only"])]
    pub print_value_only: bool,
    /// How to print them.
    #[command(flatten)]
    pub showing: Showing,
    /// Which of them to print.
    #[command(flatten)]
    pub choosing: Choosing,
    /// Whether to read a damaged input.
    #[command(flatten)]
    pub salvaging: super::Salvaging,
}

/// How to print keys.
#[derive(Debug, Args)]
pub struct Showing {
    /// Read the keys as they were at this revision. 0 means the latest.
    #[arg(long, default_value_t = 0, value_name = "N")]
    pub rev: i64,
    /// Selects the revision by time.
    #[command(flatten)]
    pub at: At,
    /// Print keys and values in hex, like etcdctl.
    #[arg(long)]
    pub hex: bool,
}

/// Selects keys, with etcdctl's names.
#[derive(Clone, Copy, Debug, Args)]
pub struct Choosing {
    /// Show at most this many keys. 0 means all.
    #[arg(long, default_value_t = 0, value_name = "N")]
    pub limit: u64,
    /// Show only the keys, without values, also in JSON.
    #[arg(long)]
    pub keys_only: bool,
    /// Show only the number of keys.
    #[arg(long, conflicts_with = "keys_only")]
    pub count_only: bool,
}

/// Arguments of `hashkv`.
#[derive(Debug, Args)]
pub struct HashKv {
    /// The input.
    #[command(flatten)]
    pub input: Input,
    /// Compute the hash at this revision. 0 means the latest.
    #[arg(long, default_value_t = 0, value_name = "N")]
    pub rev: i64,
    /// Selects the revision by time.
    #[command(flatten)]
    pub at: At,
}

/// Arguments of `history`.
#[derive(Debug, Args)]
pub struct History {
    /// The input.
    #[command(flatten)]
    pub input: Input,
    /// The key, such as /app/config.
    pub key: OsString,
    /// Show all keys that begin with KEY.
    ///
    /// For a single input, this prints the same as `log`.
    #[arg(long)]
    pub prefix: bool,
    /// Also list compacted changes that are still in the WAL.
    ///
    /// For a directory of backups, also read the old revisions in each backup.
    #[arg(long)]
    pub past: bool,
    /// Show the history up to this revision. 0 means the latest.
    #[arg(long, default_value_t = 0, value_name = "N")]
    pub rev: i64,
    /// Selects the revision by time.
    #[command(flatten)]
    pub at: At,
    /// How to print changes.
    #[command(flatten)]
    pub values: Values,
    /// Selects changes by their time.
    #[command(flatten)]
    pub period: Period,
    /// Whether to read a damaged input.
    #[command(flatten)]
    pub salvaging: super::Salvaging,
}

/// Arguments of `log`.
#[derive(Debug, Args)]
pub struct Log {
    /// A data dir, member dir, db file, snapshot or continuous archive.
    pub path: PathBuf,
    /// Selects the state to read.
    #[command(flatten)]
    pub reading: ReadingWhole,
    /// Whether to check a snapshot's checksum.
    #[command(flatten)]
    pub hashing: super::Hashing,
    /// Which keys.
    #[command(flatten)]
    pub prefix: Prefix,
    /// Also list compacted changes that are still in the WAL.
    #[arg(long)]
    pub past: bool,
    /// List only the last N changes.
    #[arg(long, value_name = "N")]
    pub tail: Option<usize>,
    /// First revision to list.
    #[arg(long, value_name = "REV", value_parser = clap::value_parser!(i64).range(1..))]
    pub from: Option<i64>,
    /// Last revision to list.
    ///
    /// In `history` and most other commands, --to is a raft index instead.
    #[arg(long, value_name = "REV", conflicts_with_all = ["rev", "at", "before", "until"], value_parser = clap::value_parser!(i64).range(1..))]
    pub to: Option<i64>,
    /// Selects the moment to read.
    #[command(flatten)]
    pub when: When,
    /// Print one event per line, in the format of another program. Values are only included with --values, and those of Secrets never are.
    #[arg(short, long, value_enum, value_name = "PROGRAM")]
    pub output: Option<Events>,
    /// How to print changes.
    #[command(flatten)]
    pub values: Values,
    /// Selects changes by their time.
    #[command(flatten)]
    pub period: Period,
    /// Whether to read a damaged input.
    #[command(flatten)]
    pub salvaging: super::Salvaging,
}

/// Arguments of `diff`.
#[derive(Debug, Args)]
pub struct Diff {
    /// The two states.
    #[command(flatten)]
    pub sides: Sides,
    /// Include only keys with this prefix.
    #[arg(long, default_value = "", hide_default_value = true, value_name = "PREFIX")]
    pub prefix: OsString,
    /// Show the values of both inputs.
    #[arg(long)]
    pub values: bool,
    /// Print keys and values in hex, like etcdctl.
    #[arg(long)]
    pub hex: bool,
}

/// Programs for which events can be printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Events {
    /// Timesketch: JSON lines with message, datetime and timestamp_desc.
    Timesketch,
}

/// How to print changes.
#[derive(Clone, Copy, Debug, Args)]
pub struct Values {
    /// Show values too, including those of Kubernetes Secrets. By default, JSON includes all values except those of Secrets.
    #[arg(long, conflicts_with = "no_values")]
    pub values: bool,
    /// Omit values from JSON.
    #[arg(long)]
    pub no_values: bool,
    /// Print keys and values in hex, like etcdctl.
    #[arg(long)]
    pub hex: bool,
}

/// Arguments of `top`.
#[derive(Debug, Args)]
pub struct Top {
    /// The input.
    #[command(flatten)]
    pub input: Input,
    /// How many parts of a key form a prefix.
    #[arg(long, default_value_t = 2, value_name = "N")]
    pub depth: usize,
    /// Include only keys with this prefix. --depth then counts from the end of the prefix.
    #[arg(long, default_value = "", hide_default_value = true, value_name = "PREFIX")]
    pub prefix: OsString,
    /// Separator between the parts of a key.
    #[arg(long, default_value = "/", value_name = "TEXT")]
    pub separator: OsString,
    /// Number of prefixes, values and keys to list.
    #[arg(long, default_value_t = 20, value_name = "N", value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(0..=100_000))]
    pub limit: usize,
    /// Read the keys as they were at this revision. 0 means the latest.
    #[arg(long, default_value_t = 0, value_name = "N")]
    pub rev: i64,
    /// Selects the revision by time.
    #[command(flatten)]
    pub at: At,
    /// Predict how much space a compaction to this revision would free. [default: the latest]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(1..))]
    pub compaction: Option<i64>,
    /// Print keys in hex, like etcdctl.
    #[arg(long)]
    pub hex: bool,
    /// Whether to read a damaged input.
    #[command(flatten)]
    pub salvaging: super::Salvaging,
}

/// Arguments of `page`.
#[derive(Debug, Args)]
pub struct Page {
    /// The file.
    #[command(flatten)]
    pub file: File,
    /// The page number.
    pub id: u64,
    /// Whether to check a snapshot's checksum.
    #[command(flatten)]
    pub hashing: super::Hashing,
    /// Print keys and values in hex, like etcdctl.
    #[arg(long)]
    pub hex: bool,
}

/// Arguments of `carve`.
#[derive(Debug, Args)]
pub struct Carve {
    /// A data dir, member dir, db file or snapshot, which may be damaged.
    pub path: PathBuf,
    /// Which keys.
    #[command(flatten)]
    pub prefix: Prefix,
    /// Stop after this many records.
    #[arg(long, value_name = "N")]
    pub limit: Option<u64>,
    /// Include the values of Kubernetes Secrets in the output of `-w json`.
    #[arg(long, conflicts_with = "no_values")]
    pub show_secrets: bool,
    /// Show the length of each value instead of the value.
    #[arg(long)]
    pub no_values: bool,
    /// Whether to check a snapshot's checksum.
    #[command(flatten)]
    pub hashing: super::Hashing,
}
