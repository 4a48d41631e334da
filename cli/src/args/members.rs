//! Arguments of the commands that write data dirs.

use std::{ffi::OsString, path::PathBuf};

use clap::{Args, FromArgMatches as _, ValueEnum};
use etcdsnap_engine::{jobs::doctor::Line, staging::Owner};

use super::{Apply, At, Machine, Reading, Until, Which, owner::owner};

/// Arguments of `restore`: etcdutl's and additional ones.
#[derive(Debug, Args)]
pub struct Restore {
    /// A snapshot, a continuous archive, or the data dir or db file of a stopped or crashed member.
    pub path: PathBuf,
    /// The data dir to create, which must be new or empty. [default: NAME.etcd]
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Create a data dir for every member, as ROOT/NAME.
    ///
    /// ROOT must be new or empty.
    #[arg(long, value_name = "ROOT", conflicts_with_all = ["data_dir", "name", "initial_advertise_peer_urls"])]
    pub all_members: Option<PathBuf>,
    /// Take the member's name, URLs and directories from this static pod manifest.
    ///
    /// The file can also be a systemd unit, an env file or an etcd configuration file. The command creates the new data dir next to the old one, and prints the steps to swap them.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["all_members", "plan_from"])]
    pub manifest: Option<PathBuf>,
    /// Restore for several nodes, given the manifest of each. With --all-members, this creates all data dirs. Otherwise, it prints the command for each node.
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with_all = ["data_dir", "name", "initial_advertise_peer_urls", "initial_cluster"])]
    pub plan_from: Vec<PathBuf>,
    /// The members of the new cluster.
    #[command(flatten)]
    pub membership: Membership,
    /// The directory to write the new WAL to. With --all-members, each WAL goes to DIR/NAME. In `recover` and other commands, --wal-dir is a WAL to read. Here, that is --source-wal-dir. [default: DATA-DIR/member/wal]
    #[arg(long, value_name = "DIR", conflicts_with = "apply", help_heading = super::reading::WAL)]
    pub wal_dir: Option<PathBuf>,
    /// Which parts of the input to restore.
    #[command(flatten)]
    pub parts: RestoreContents,
    /// The owner of the created files, by name or number. `USER:` means the user's login group.
    #[arg(long, value_name = "USER:GROUP", value_parser = owner)]
    pub owner: Option<Owner>,
    /// Verify the input and show what would be written, without writing it.
    #[arg(long)]
    pub dry_run: bool,
    /// Accept a snapshot whose SHA-256 checksum is missing or wrong. Its structure is still verified.
    #[arg(long, num_args = 0..=1, require_equals = true, default_value = "false", default_missing_value = "true",
        action = clap::ArgAction::Set, value_name = "BOOL", hide_default_value = true, hide_possible_values = true)]
    pub skip_hash_check: bool,
    /// Bump the revision by N, so that clients never see a revision twice. 0 keeps the revision and the history. [default: 1000000000, or more after an earlier restore]
    #[arg(long, value_name = "N")]
    pub bump_revision: Option<u64>,
    /// Accepted as in etcdutl. A bumped revision is always marked as compacted.
    #[arg(long, num_args = 0..=1, require_equals = true, default_value = "false", default_missing_value = "true",
        action = clap::ArgAction::Set, value_name = "BOOL", hide_default_value = true, hide_possible_values = true)]
    pub mark_compacted: bool,
    /// Accepted for compatibility; has no effect.
    #[arg(long, value_name = "BYTES", hide = true)]
    pub initial_memory_map_size: Option<u64>,
    /// Restore only the db file, without the WAL entries that it does not contain yet.
    #[arg(long, help_heading = super::reading::WAL)]
    pub no_wal: bool,
    /// The WAL directory to read, if it is outside the member dir of the input.
    #[arg(long, value_name = "DIR", conflicts_with = "no_wal", help_heading = super::reading::WAL)]
    pub source_wal_dir: Option<PathBuf>,
    /// Which entries of the source's WAL to apply.
    #[command(flatten)]
    pub until: Until,
    /// Whether to do the whole job on this node.
    #[command(flatten)]
    pub applying: Apply,
    /// Whether this machine also gets the files of the node.
    #[command(flatten)]
    pub machine: Machine,
}

/// Selects the parts of a state that go into new data dirs.
#[derive(Debug, Args)]
pub struct RestoreContents {
    /// Restore the keys as they were at this revision.
    ///
    /// 0 means the latest. Leases, users and alarms are not rolled back, unless the input is a continuous archive.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(0..))]
    pub rev: Option<i64>,
    /// Selects the revision by time.
    #[command(flatten)]
    pub at: At,
    /// What to do with keys whose lease no longer exists, which is common at older revisions. [default with --rev: refuse to restore them]
    #[arg(long, value_enum, value_name = "WHAT")]
    pub orphan_leases: Option<OrphanLeases>,
    /// Restore only keys with this prefix. Can be repeated.
    #[arg(long, value_name = "PREFIX")]
    pub keep_prefix: Vec<OsString>,
    /// Omit keys with this prefix. Can be repeated, and overrides --keep-prefix.
    #[arg(long, value_name = "PREFIX")]
    pub drop_prefix: Vec<OsString>,
    /// With a bumped revision, also write the compacted history, as etcdutl does. etcd then starts more slowly, and deletes that history.
    #[arg(long, conflicts_with_all = ["keep_prefix", "drop_prefix"])]
    pub keep_history: bool,
    /// Omit free pages. Keys and history stay the same.
    #[arg(long)]
    pub compact: bool,
    /// Omit alarms, which would block writes in the new cluster.
    #[arg(long)]
    pub clear_alarms: bool,
    /// Cancel a downgrade in progress, which would otherwise continue in the new cluster.
    #[arg(long)]
    pub cancel_downgrade: bool,
    /// Turn authentication off, for example if the root password is lost. Users and roles are kept.
    #[arg(long)]
    pub disable_auth: bool,
    /// Accept a copy that `redact` wrote, although its values are not the real ones.
    #[arg(long)]
    pub allow_redacted: bool,
    /// Write the data for this earlier etcd release, such as 3.6, after a failed upgrade. Data that this release cannot use is refused.
    #[arg(long, value_name = "VERSION")]
    pub for_etcd: Option<Line>,
}

/// Arguments of `salvage`.
#[derive(Debug, Args)]
pub struct Salvage {
    /// The damaged data dir, member dir, db file or snapshot.
    pub path: PathBuf,
    /// The data dir to create, which must be new or empty. If the name ends in .db, a db file is created instead.
    #[arg(long, value_name = "DIR")]
    pub output: PathBuf,
    /// Create a data dir for every member, as DIR/NAME.
    #[arg(long, conflicts_with_all = ["name", "initial_advertise_peer_urls"])]
    pub all_members: bool,
    /// The members of the new cluster.
    #[command(flatten)]
    pub membership: Membership,
    /// The directory to write the new WAL to. With --all-members, each WAL goes to DIR/NAME. In `recover` and other commands, --wal-dir is a WAL to read. Here, that is --source-wal-dir. [default: OUTPUT/member/wal]
    #[arg(long, value_name = "DIR", help_heading = super::reading::WAL)]
    pub wal_dir: Option<PathBuf>,
    /// Also use superseded and compacted records from free pages, if no newer record of the key is found. This can bring deleted keys back.
    #[arg(long)]
    pub include_freed: bool,
    /// Omit alarms, which would block writes in the new cluster.
    #[arg(long)]
    pub clear_alarms: bool,
    /// Cancel a downgrade in progress, which would otherwise continue in the new cluster.
    #[arg(long)]
    pub cancel_downgrade: bool,
    /// Turn authentication off, for example if the root password is lost. Users and roles are kept.
    #[arg(long)]
    pub disable_auth: bool,
    /// Write the data for this earlier etcd release, such as 3.6, after a failed upgrade. Data that this release cannot use is refused.
    #[arg(long, value_name = "VERSION")]
    pub for_etcd: Option<Line>,
    /// Bump the revision by N, so that clients never see the same revision twice. 0 keeps the revision and the history. [default: 1000000000]
    #[arg(long, value_name = "N")]
    pub bump_revision: Option<u64>,
    /// Accepted as in restore. A bumped revision is always marked as compacted.
    #[arg(long)]
    pub mark_compacted: bool,
    /// The owner of the created files, by name or number. `USER:` means the user's login group.
    #[arg(long, value_name = "USER:GROUP", value_parser = owner)]
    pub owner: Option<Owner>,
    /// Show what can be recovered and what would be written. This writes only an unnamed temporary file.
    #[arg(long)]
    pub dry_run: bool,
    /// Do not apply the WAL, even if it continues the db.
    #[arg(long, help_heading = super::reading::WAL)]
    pub no_wal: bool,
    /// The WAL directory to read, if it is outside the member dir of the damaged member.
    #[arg(long, value_name = "DIR", conflicts_with = "no_wal", help_heading = super::reading::WAL)]
    pub source_wal_dir: Option<PathBuf>,
    /// Which WAL entries to apply.
    #[command(flatten)]
    pub which: Which,
}

/// Arguments of `repair-membership`.
#[derive(Debug, Args)]
pub struct RepairMembership {
    /// The data dir or member dir of a stopped member.
    pub path: PathBuf,
    /// The data dir to create, which must not exist.
    pub out: PathBuf,
    /// Show what is wrong, without writing anything.
    #[arg(long)]
    pub dry_run: bool,
    /// The location of the WAL.
    #[command(flatten)]
    pub reading: Reading,
}

/// The members of the new cluster.
#[derive(Debug, Args)]
pub struct Membership {
    /// Name of this member. [default: default]
    #[arg(long)]
    pub name: Option<String>,
    /// All members of the new cluster, as NAME=PEER-URL,…
    ///
    /// [default: default=http://localhost:2380]
    #[arg(long, value_name = "MEMBERS")]
    pub initial_cluster: Option<String>,
    /// The token of the new cluster, on which its IDs depend. [default: derived from the restored data, so that no old member can join]
    #[arg(long, value_name = "TOKEN")]
    pub initial_cluster_token: Option<String>,
    /// Peer URLs of this member, separated by commas. [default: http://localhost:2380]
    #[arg(long, value_name = "URLS")]
    pub initial_advertise_peer_urls: Option<String>,
}

/// The values with their defaults.
impl Membership {
    /// Name of this member.
    pub fn name(&self) -> &str {
        self.name.as_deref().unwrap_or("default")
    }

    /// All members as NAME=PEER-URL.
    pub fn initial_cluster(&self) -> &str {
        self.initial_cluster.as_deref().unwrap_or("default=http://localhost:2380")
    }

    /// Token of the new cluster. The engine derives one if it is empty.
    pub fn initial_cluster_token(&self) -> &str {
        self.initial_cluster_token.as_deref().unwrap_or_default()
    }

    /// Peer URLs of this member.
    pub fn initial_advertise_peer_urls(&self) -> &str {
        self.initial_advertise_peer_urls.as_deref().unwrap_or("http://localhost:2380")
    }
}

/// What to do with keys whose lease no longer exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OrphanLeases {
    /// Keep them unchanged. etcd logs an error for each, and the keys never expire.
    Keep,
    /// Omit them.
    DropKeys,
    /// Detach them from the lease.
    Detach,
}

impl Restore {
    /// Returns which state of a data dir to restore.
    pub fn reading(&self) -> Reading {
        Reading {
            no_wal: self.no_wal,
            wal_dir: self.source_wal_dir.clone(),
            until: self.until,
            any_program: false,
        }
    }

    /// Creates the arguments to restore `path` to `data_dir`, with defaults for everything else.
    pub fn to(path: PathBuf, data_dir: PathBuf) -> Self {
        let words = ["restore".into(), path.into_os_string(), "--data-dir".into(), data_dir.into()];
        let matches = Self::augment_args(clap::Command::new("restore")).get_matches_from(words);
        Self::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())
    }
}
