//! Arguments of `find`.

use std::{ffi::OsString, path::PathBuf};

use clap::Args;

use super::{Period, Reading, When};

pub const FIND_HELP: &str = "Find looks into Kubernetes objects, JSON, base64, gzip, Helm releases and the names in certificates. It prints the key, the field and \
the matching line. For a folder of backups, it shows in which one a match appeared, changed and was last seen.

Exit codes, as in grep: 0 a match; 1 no match; 2 failed, or no match while something could not be opened.

Example:
  etcdsnap find backup.db -F 10.0.0.5 --encryption-config /etc/kubernetes/enc.yaml
  etcdsnap find /var/lib/etcd -F hunter2 --past
  etcdsnap find /backups -i 'old-registry' -n shop";

/// Arguments of `find`.
#[derive(Debug, Args)]
#[command(mut_arg("since", |since| since.help("For a folder: only the backups from this time on, such as -7d")))]
pub struct Find {
    /// A data dir, a member dir, a db file, a snapshot, a continuous archive, or a folder of backups.
    pub path: PathBuf,
    /// A regular expression, or one on each line. Put -- before one that begins with a dash.
    pub pattern: String,
    /// PATTERN is plain text.
    #[arg(short = 'F', long)]
    pub fixed_strings: bool,
    /// Accepted as in grep; patterns always have the extended syntax.
    #[arg(short = 'E', long, hide = true, conflicts_with = "fixed_strings")]
    pub extended_regexp: bool,
    /// Ignore the case of letters.
    #[arg(short, long)]
    pub ignore_case: bool,
    /// Print only the keys that have a match.
    #[arg(short = 'l', long, alias = "files-with-matches")]
    pub keys_only: bool,
    /// Also search old revisions, the WAL, free pages and all other bytes of the files.
    #[arg(long)]
    pub past: bool,
    /// Only keys with this prefix.
    #[arg(long, default_value = "", hide_default_value = true, value_name = "PREFIX")]
    pub prefix: OsString,
    /// Only this Kubernetes namespace and the objects in it.
    #[arg(short, long, value_name = "NS", conflicts_with = "all_namespaces")]
    pub namespace: Option<String>,
    /// All namespaces; this is the default.
    #[arg(short = 'A', long)]
    pub all_namespaces: bool,
    /// The API server's encryption configuration, to decrypt objects.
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
    /// Whether to read a damaged input.
    #[command(flatten)]
    pub salvaging: super::Salvaging,
}
