//! Arguments of the commands that write data dirs.

use std::{ffi::OsString, path::PathBuf};

use clap::{Args, FromArgMatches as _, ValueEnum};
use etcdsnap_engine::{restore::ReleaseLine, staging::Owner};

use super::{Apply, At, Machine, Reading, Until, Which, owner::owner};

/// Arguments of `restore`: etcdutl's and additional ones.
#[derive(Debug, Args)]
pub struct Restore {
    /// A snapshot, a continuous archive, or the data dir or db file of a stopped or crashed member.
    pub path: PathBuf,
    /// Data dir to create; it must not exist or must be empty. [default: NAME.etcd]
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Create a data dir for every member, as ROOT/NAME. ROOT must not exist or must be empty.
    #[arg(long, value_name = "ROOT", conflicts_with_all = ["data_dir", "name", "initial_advertise_peer_urls"])]
    pub all_members: Option<PathBuf>,
    /// Restore for this node: takes the name, URLs and directories from its static pod, systemd unit, env file or etcd configuration, creates the data dir beside the old one, and prints the steps that put it in its place.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["all_members", "plan_from"])]
    pub manifest: Option<PathBuf>,
    /// Restore for several nodes, with the manifest of each. Creates all data dirs with --all-members, or else prints the command for each node.
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with_all = ["data_dir", "name", "initial_advertise_peer_urls", "initial_cluster"])]
    pub plan_from: Vec<PathBuf>,
    /// The members of the new cluster.
    #[command(flatten)]
    pub membership: Membership,
    /// Directory to write the WAL to; with --all-members, DIR/NAME. [default: DATA-DIR/member/wal]
    #[arg(long, value_name = "DIR", conflicts_with = "apply", help_heading = super::reading::WAL)]
    pub wal_dir: Option<PathBuf>,
    /// Which parts of the input to restore.
    #[command(flatten)]
    pub parts: Parts,
    /// Owner of the created files, by name or number. `USER:` uses the login group of the user.
    #[arg(long, value_name = "USER:GROUP", value_parser = owner)]
    pub owner: Option<Owner>,
    /// Verify the input and show what would be written, without writing it.
    #[arg(long)]
    pub dry_run: bool,
    /// Do not require a valid digest. The structure is still verified.
    #[arg(long, num_args = 0..=1, require_equals = true, default_value = "false", default_missing_value = "true",
        action = clap::ArgAction::Set, value_name = "BOOL", hide_default_value = true, hide_possible_values = true)]
    pub skip_hash_check: bool,
    /// Raise the revision by this much, so that clients never see a revision twice.
    #[arg(long, default_value_t = 0, value_name = "N")]
    pub bump_revision: u64,
    /// Mark the raised revision as compacted, so that watches end instead of missing events, and omit the history. Required with --bump-revision.
    #[arg(long, num_args = 0..=1, require_equals = true, default_value = "false", default_missing_value = "true",
        action = clap::ArgAction::Set, value_name = "BOOL", hide_default_value = true, hide_possible_values = true)]
    pub mark_compacted: bool,
    /// Accepted for compatibility; has no effect.
    #[arg(long, value_name = "BYTES", hide = true)]
    pub initial_memory_map_size: Option<u64>,
    /// Restore only the db file, without the WAL entries that it does not contain yet.
    #[arg(long, help_heading = super::reading::WAL)]
    pub no_wal: bool,
    /// WAL directory of the source data dir, if it is outside the member dir.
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
pub struct Parts {
    /// Restore the key space at this revision; 0 is the latest. Leases, users and alarms stay as they are, except in a continuous archive.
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
    /// With a raised revision, write the compacted history too, as etcdutl does. etcd then starts more slowly, and deletes it.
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
    /// Turn authentication off, as when the password of root is lost. Users and roles stay.
    #[arg(long)]
    pub disable_auth: bool,
    /// Write the data for this earlier release of etcd, such as 3.6, after a failed upgrade. Refuses data that it cannot use.
    #[arg(long, value_name = "VERSION")]
    pub for_etcd: Option<ReleaseLine>,
}

/// Arguments of `salvage`.
#[derive(Debug, Args)]
pub struct Salvage {
    /// The damaged data dir, member dir, db file or snapshot.
    pub path: PathBuf,
    /// Data dir to create; it must not exist or must be empty. A name that ends in .db creates a db file instead.
    #[arg(long, value_name = "DIR")]
    pub output: PathBuf,
    /// Create a data dir for every member, as DIR/NAME.
    #[arg(long, conflicts_with_all = ["name", "initial_advertise_peer_urls"])]
    pub all_members: bool,
    /// The members of the new cluster.
    #[command(flatten)]
    pub membership: Membership,
    /// Directory to write the WAL to; with --all-members, DIR/NAME. [default: OUTPUT/member/wal]
    #[arg(long, value_name = "DIR", help_heading = super::reading::WAL)]
    pub wal_dir: Option<PathBuf>,
    /// Also use superseded and compacted records on free pages if no newer record of the key is found. Deleted keys can return.
    #[arg(long)]
    pub include_freed: bool,
    /// Omit alarms, which would block writes in the new cluster.
    #[arg(long)]
    pub clear_alarms: bool,
    /// Cancel a downgrade in progress, which would otherwise continue in the new cluster.
    #[arg(long)]
    pub cancel_downgrade: bool,
    /// Turn authentication off, as when the password of root is lost. Users and roles stay.
    #[arg(long)]
    pub disable_auth: bool,
    /// Write the data for this earlier release of etcd, such as 3.6, after a failed upgrade. Refuses data that it cannot use.
    #[arg(long, value_name = "VERSION")]
    pub for_etcd: Option<ReleaseLine>,
    /// Raise the revision by this much, so that clients never see a revision twice.
    #[arg(long, default_value_t = 0, value_name = "N")]
    pub bump_revision: u64,
    /// Mark the raised revision as compacted. Required with --bump-revision.
    #[arg(long)]
    pub mark_compacted: bool,
    /// Owner of the created files, by name or number. `USER:` uses the login group of the user.
    #[arg(long, value_name = "USER:GROUP", value_parser = owner)]
    pub owner: Option<Owner>,
    /// Show what can be recovered and what would be written. Writes only an unnamed temporary file.
    #[arg(long)]
    pub dry_run: bool,
    /// Do not apply the WAL, even if it continues the db.
    #[arg(long, help_heading = super::reading::WAL)]
    pub no_wal: bool,
    /// WAL directory of the damaged member, if it is outside the member dir.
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
    /// Data dir to create. It must not exist.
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
    /// All members of the new cluster as NAME=PEER-URL, separated by commas. [default: default=http://localhost:2380]
    #[arg(long)]
    pub initial_cluster: Option<String>,
    /// Token of the new cluster. A new token keeps members of the old cluster out. [default: etcd-cluster]
    #[arg(long)]
    pub initial_cluster_token: Option<String>,
    /// Peer URLs of this member, separated by commas. [default: http://localhost:2380]
    #[arg(long)]
    pub initial_advertise_peer_urls: Option<String>,
}

/// The values with etcdutl's defaults.
impl Membership {
    /// Name of this member.
    pub fn name(&self) -> &str {
        self.name.as_deref().unwrap_or("default")
    }

    /// All members as NAME=PEER-URL.
    pub fn initial_cluster(&self) -> &str {
        self.initial_cluster.as_deref().unwrap_or("default=http://localhost:2380")
    }

    /// Token of the new cluster.
    pub fn initial_cluster_token(&self) -> &str {
        self.initial_cluster_token.as_deref().unwrap_or("etcd-cluster")
    }

    /// Peer URLs of this member.
    pub fn initial_advertise_peer_urls(&self) -> &str {
        self.initial_advertise_peer_urls.as_deref().unwrap_or("http://localhost:2380")
    }
}

/// What to do with keys whose lease no longer exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OrphanLeases {
    /// Keep them unchanged. Servers log an error for each, and the keys never expire.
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
