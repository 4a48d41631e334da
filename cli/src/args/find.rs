//! Arguments of `find`.

use std::{ffi::OsString, path::PathBuf};

use clap::Args;

use super::{Period, Reading, When};

pub const FIND_HELP: &str = "The command searches inside Kubernetes objects, JSON, base64, gzip, Helm releases and the names in certificates. It prints the key, the field and \
the matching line. For a directory of backups, it shows the backups in which a match appeared, changed and was last seen.

As in grep, the exit code is 0 if there is a match, and 1 if there is none. The exit code is 2 if the command failed, or if there is no match and some of the data could not be searched.

Example:
  etcdsnap find /backups -i 'old-registry' -n shop
  etcdsnap find /var/lib/etcd -F hunter2 --past
  etcdsnap find backup.db -F 10.0.0.5 \\
    --encryption-config /etc/kubernetes/enc.yaml";

/// Arguments of `find`.
#[derive(Debug, Args)]
#[command(mut_arg("since", |since| since.help("In a directory of backups, search only backups taken since this time, such as 7d")))]
pub struct Find {
    /// A data dir, member dir, db file, snapshot, continuous archive, or directory of backups.
    pub path: PathBuf,
    /// A regular expression, or several on separate lines. If it begins with a dash, put -- before it.
    pub pattern: String,
    /// Treat PATTERN as plain text.
    #[arg(short = 'F', long)]
    pub fixed_strings: bool,
    /// Accepted as in grep; patterns always have the extended syntax.
    #[arg(short = 'E', long, hide = true, conflicts_with = "fixed_strings")]
    pub extended_regexp: bool,
    /// Ignore upper and lower case.
    #[arg(short, long)]
    pub ignore_case: bool,
    /// Print only the keys that have a match.
    #[arg(short = 'l', long, alias = "files-with-matches")]
    pub keys_only: bool,
    /// Also search old revisions, the WAL, free pages and all other bytes of the files.
    #[arg(long)]
    pub past: bool,
    /// Include only keys with this prefix.
    #[arg(long, default_value = "", hide_default_value = true, value_name = "PREFIX")]
    pub prefix: OsString,
    /// Search only this Kubernetes namespace and the objects in it.
    #[arg(short, long, value_name = "NS", conflicts_with = "all_namespaces")]
    pub namespace: Option<String>,
    /// Include all namespaces, which is the default.
    #[arg(short = 'A', long)]
    pub all_namespaces: bool,
    /// Decrypt objects with this encryption configuration of the API server.
    #[arg(long, value_name = "FILE")]
    pub encryption_config: Option<PathBuf>,
    /// Show the matching text of Secrets.
    #[arg(long)]
    pub show_secrets: bool,
    /// Selects the moment to read.
    #[command(flatten)]
    pub when: When,
    /// Selects backups by their time.
    #[command(flatten)]
    pub period: Period,
    /// Selects the state to read.
    #[command(flatten)]
    pub reading: Reading,
    /// Whether to check a snapshot's checksum.
    #[command(flatten)]
    pub hashing: super::Hashing,
    /// Whether to read a damaged input.
    #[command(flatten)]
    pub salvaging: super::Salvaging,
}
