//! Arguments of the commands that work on this node's own etcd.

use std::path::PathBuf;

use clap::{Args, Subcommand};

/// The heading of the flags that belong to `--apply`.
const HEADING: &str = "On this node";

const START_HELP: &str = "The command refuses to start etcd if the node has no data, if the rest of the cluster has moved on without this node, or if the data dir is an outdated copy. If you replace the data dir with --from, the old data is not deleted. If the command is interrupted, run it again to finish.

Example:
  etcdsnap node start
  etcdsnap node start --from /var/lib/etcd-restored";

const REJOIN_HELP: &str = "The command removes this node's old member from the cluster, moves the old data out of the way, adds the node as a learner, and promotes the learner. It contacts the members listed in the node's data and configuration, or those in --endpoints. Certificates are taken from the node's configuration or the \
connection flags.

Example:
  etcdsnap node rejoin
  etcdsnap node rejoin --endpoints https://10.0.0.11:2379";

/// The commands below `node`.
#[derive(Debug, Subcommand)]
pub enum Node {
    /// Stop this node's etcd and control plane, even across a reboot.
    ///
    /// Workloads keep running.
    #[command(after_help = "Example:\n  etcdsnap node stop")]
    Stop(Stop),
    /// Start this node's etcd, check it, and then start the control plane.
    #[command(after_help = START_HELP)]
    Start(Start),
    /// Make this node a member of its running cluster again.
    #[command(after_help = REJOIN_HELP)]
    Rejoin(Rejoin),
}

/// Arguments of every `node` command.
#[derive(Debug, Args)]
pub struct OnNode {
    /// The static pod manifest, systemd unit, env file or configuration file of etcd. [default: that of the only etcd on this node]
    #[arg(long, value_name = "FILE")]
    pub manifest: Option<PathBuf>,
    /// The systemd unit that runs etcd.
    #[arg(long, value_name = "NAME")]
    pub unit: Option<String>,
    /// Carry out the plan without asking for confirmation.
    #[arg(short, long)]
    pub yes: bool,
    /// Show the plan, without changing anything.
    #[arg(long)]
    pub dry_run: bool,
}

/// Arguments of `node stop`.
#[derive(Debug, Args)]
pub struct Stop {
    /// The node.
    #[command(flatten)]
    pub on: OnNode,
    /// Stop etcd even if that destroys the only copy of its data.
    #[arg(long)]
    pub accept_loss: bool,
}

/// Arguments of `node start`.
#[derive(Debug, Args)]
pub struct Start {
    /// The node.
    #[command(flatten)]
    pub on: OnNode,
    /// Move the node's old data away, and put this data dir in its place before starting.
    #[arg(long, value_name = "DIR")]
    pub from: Option<PathBuf>,
    /// The WAL directory that belongs to --from, if it is separate.
    #[arg(long, value_name = "DIR", requires = "from")]
    pub from_wal: Option<PathBuf>,
    /// Where to move the old data. This must be on the same disk as the data dir. [default: DATA-DIR/etcdsnap-old-TIME]
    #[arg(long, value_name = "DIR", requires = "from")]
    pub aside: Option<PathBuf>,
    /// Start even if another data dir of this member contains later writes.
    #[arg(long)]
    pub accept_loss: bool,
}

/// Arguments of `node rejoin`.
#[derive(Debug, Args)]
pub struct Rejoin {
    /// The node.
    #[command(flatten)]
    pub on: OnNode,
    /// Continue even if a data dir on this node contains writes that the cluster does not have.
    #[arg(long)]
    pub accept_loss: bool,
    /// Also remove this unreachable member, by name or ID, if its machine is permanently gone. Can be repeated.
    #[arg(long, value_name = "MEMBER")]
    pub replace: Vec<String>,
}

/// The flags with which `restore` and `recover` do the whole job.
#[derive(Debug, Args)]
pub struct Apply {
    /// Stop this node's etcd, move its data away, and start it on the new data as a one-member cluster.
    #[arg(long, help_heading = HEADING, conflicts_with_all = [
        "data_dir", "all_members", "plan_from", "name", "initial_cluster", "initial_cluster_token", "initial_advertise_peer_urls",
    ])]
    pub apply: bool,
    /// Carry out the plan without asking for confirmation. This does not accept any data loss.
    #[arg(short, long, help_heading = HEADING, requires = "apply")]
    pub yes: bool,
    /// Confirm that all other members are stopped or permanently gone, and accept that they may have later writes.
    #[arg(long, help_heading = HEADING, requires = "apply")]
    pub others_stopped: bool,
    /// Accept the data loss and the possible data loss that the plan lists.
    #[arg(long, help_heading = HEADING, requires = "apply")]
    pub accept_loss: bool,
    /// The systemd unit that runs etcd, if the node has several or --manifest does not show it.
    #[arg(long, value_name = "NAME", help_heading = HEADING, requires = "apply")]
    pub unit: Option<String>,
}

/// The flags with which `restore --apply` turns a blank machine into the node of a backup.
#[derive(Debug, Args)]
pub struct Machine {
    /// Also restore the certificates and configuration that `save --node-files` saved. This turns a blank machine into that node.
    #[arg(long, help_heading = HEADING, requires = "apply", conflicts_with_all = ["manifest", "unit", "data_dir", "all_members", "plan_from", "name", "wal_dir", "initial_cluster", "initial_cluster_token", "initial_advertise_peer_urls"])]
    pub node_files: bool,
    /// Refuse the certificate and configuration bundle unless it has this SHA-256 checksum, which `save` printed.
    #[arg(long, value_name = "HEX", help_heading = HEADING, requires = "node_files", value_parser = parse_sha256)]
    pub node_files_sha256: Option<String>,
    /// Allow the bundle to write files at or below this path, in addition to /etc/kubernetes and /var/lib/kubelet. Can be repeated.
    #[arg(long, value_name = "PATH", help_heading = HEADING, requires = "node_files")]
    pub allow_path: Vec<PathBuf>,
    /// Restore only the certificates and configuration, and keep the kubelet stopped, so that kubeadm can renew or change them.
    #[arg(long, help_heading = HEADING, requires = "node_files", conflicts_with_all = ["manifest", "unit"])]
    pub files_only: bool,
}

fn parse_sha256(text: &str) -> Result<String, &'static str> {
    let is_digest = text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_digest.then(|| text.to_owned()).ok_or("expected 64 hex digits")
}
