//! Arguments of `recover`.

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use etcdsnap_engine::staging::Owner;

use super::{Apply, Evidence, Packing, RestoreContents, owner::owner};

/// The flags that only make sense for data dirs.
const OF_DATA_DIRS: [&str; 18] = [
    "apply",
    "data_dir",
    "all_members",
    "manifest",
    "plan_from",
    "name",
    "initial_cluster",
    "initial_cluster_token",
    "initial_advertise_peer_urls",
    "new_wal_dir",
    "owner",
    "orphan_leases",
    "keep_prefix",
    "drop_prefix",
    "clear_alarms",
    "cancel_downgrade",
    "disable_auth",
    "for_etcd",
];

/// Arguments of `recover`: those of `doctor`, and those of `restore` as overrides.
#[derive(Debug, Args)]
#[command(
    group(ArgGroup::new("target").required(true).multiple(true).args(["apply", "all_members", "data_dir", "output", "manifest", "plan_from"])),
    group(ArgGroup::new("packed").multiple(true).args(["compress", "encrypt", "passphrase"]).conflicts_with_all(["apply", "all_members", "data_dir", "manifest", "plan_from"])),
    mut_arg("paths", |paths| paths.required_unless_present("apply"))
)]
pub struct Recover {
    /// The inputs.
    #[command(flatten)]
    pub evidence: Evidence,
    /// Create a data dir for every member, as ROOT/NAME.
    ///
    /// ROOT must be new or empty.
    #[arg(long, value_name = "ROOT", conflicts_with_all = ["data_dir", "name", "initial_advertise_peer_urls"])]
    pub all_members: Option<PathBuf>,
    /// Create the data dir of one member. DIR must be new or empty.
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Write a snapshot instead of data dirs.
    ///
    /// The snapshot keeps the history, and its revision is only bumped if you pass --bump-revision.
    #[arg(long, value_name = "FILE", conflicts_with_all = OF_DATA_DIRS)]
    pub output: Option<PathBuf>,
    /// Take this node's settings from its static pod manifest.
    ///
    /// The file can also be a systemd unit, an env file or an etcd configuration file. The command creates the new data dir next to the old one, and prints the steps to swap them.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["all_members", "plan_from"])]
    pub manifest: Option<PathBuf>,
    /// Recover for several nodes, given the manifest of each. With --all-members, this creates all data dirs. Otherwise, it prints the command for each node.
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with_all = ["data_dir", "name", "initial_advertise_peer_urls", "initial_cluster"])]
    pub plan_from: Vec<PathBuf>,
    /// If the same part is missing from all copies, write the newest data with its gaps instead of older, consistent data.
    #[arg(long)]
    pub salvage: bool,
    /// The member to create the data dir for. [default: the one with the newest WAL]
    #[arg(long)]
    pub name: Option<String>,
    /// All members of the new cluster, as NAME=PEER-URL,… [default: the old voting members]
    #[arg(long, value_name = "MEMBERS")]
    pub initial_cluster: Option<String>,
    /// The token of the new cluster. [default: a hash of the old cluster ID, the members and the recovered data]
    #[arg(long, value_name = "TOKEN")]
    pub initial_cluster_token: Option<String>,
    /// Peer URLs of this member, separated by commas. [default: its old ones]
    #[arg(long, value_name = "URLS")]
    pub initial_advertise_peer_urls: Option<String>,
    /// The directory to write the new WAL to. With --all-members, each WAL goes to DIR/NAME. [default: DATA-DIR/member/wal]
    #[arg(long, value_name = "DIR", conflicts_with = "apply", help_heading = super::reading::WAL)]
    pub new_wal_dir: Option<PathBuf>,
    /// Bump the revision by N. 0 keeps the revision and the history. [default: enough to exceed every revision seen in the inputs]
    #[arg(long, value_name = "N")]
    pub bump_revision: Option<u64>,
    /// Accepted as in restore; a raised revision is always marked as compacted.
    #[arg(long, hide = true, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = ["true"])]
    pub mark_compacted: Option<String>,
    /// Which parts of the state to write.
    #[command(flatten)]
    pub parts: RestoreContents,
    /// The owner of the created files, by name or number. `USER:` means the user's login group.
    #[arg(long, value_name = "USER:GROUP", value_parser = owner)]
    pub owner: Option<Owner>,
    /// How to pack the snapshot.
    #[command(flatten)]
    pub packing: Packing,
    /// Check everything and show what would be written, without writing it.
    #[arg(long)]
    pub dry_run: bool,
    /// Whether to do the whole job on this node.
    #[command(flatten)]
    pub applying: Apply,
}
