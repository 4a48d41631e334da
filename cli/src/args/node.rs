//! Arguments of the commands that work on this node's own etcd.

use std::path::PathBuf;

use clap::{Args, Subcommand};

const HEADING: &str = "On this node";

const START_HELP: &str = "Start refuses a node without data, one whose cluster has gone on without it, and an outdated copy of a data dir. With --from, it deletes nothing, and the \
same command finishes after an interruption.

Example:
  etcdsnap node start
  etcdsnap node start --from /var/lib/etcd-restored";

const REJOIN_HELP: &str = "Rejoin removes this node's old member, sets its data aside, joins as a learner, and promotes it. It asks the members that \
the node's data and settings list, or those of --endpoints. It takes the certificates from the settings, or from the flags of save: --cacert, --cert, \
--key, --user.

Example:
  etcdsnap node rejoin
  etcdsnap node rejoin --endpoints https://10.0.0.11:2379";

/// The commands below `node`.
#[derive(Debug, Subcommand)]
pub enum Node {
    /// Stop this node's etcd and its control plane, also across a reboot. Workloads keep running.
    #[command(after_help = "Example:\n  etcdsnap node stop")]
    Stop(OnNode),
    /// Start this node's etcd, check it, and then start the control plane.
    #[command(after_help = START_HELP)]
    Start(Start),
    /// Make this node a member of a running cluster again.
    #[command(after_help = REJOIN_HELP)]
    Rejoin(Rejoin),
}

/// Arguments of every `node` command.
#[derive(Debug, Args)]
pub struct OnNode {
    /// The static pod, systemd unit, env file or configuration of etcd. [default: that of the only etcd on this node]
    #[arg(long, value_name = "FILE")]
    pub manifest: Option<PathBuf>,
    /// The systemd unit that runs etcd.
    #[arg(long, value_name = "NAME")]
    pub unit: Option<String>,
    /// Agree to the plan without a question.
    #[arg(short, long)]
    pub yes: bool,
    /// Show the plan, without changing anything.
    #[arg(long)]
    pub dry_run: bool,
}

/// Arguments of `node start`.
#[derive(Debug, Args)]
pub struct Start {
    /// The node.
    #[command(flatten)]
    pub on: OnNode,
    /// First set the node's data aside, and move this data dir into its place.
    #[arg(long, value_name = "DIR")]
    pub from: Option<PathBuf>,
    /// The WAL dir that belongs to --from, if it is separate.
    #[arg(long, value_name = "DIR", requires = "from")]
    pub from_wal: Option<PathBuf>,
    /// Where the old data goes, on the disk of the data dir. [default: DATA-DIR/etcdsnap-old-TIME]
    #[arg(long, value_name = "DIR", requires = "from")]
    pub aside: Option<PathBuf>,
    /// Start although another data dir of this member has later writes.
    #[arg(long)]
    pub accept_loss: bool,
}

/// Arguments of `node rejoin`.
#[derive(Debug, Args)]
pub struct Rejoin {
    /// The node.
    #[command(flatten)]
    pub on: OnNode,
    /// Go on although a data dir on this node has writes that the cluster lacks.
    #[arg(long)]
    pub accept_loss: bool,
    /// Also remove this silent member, by name or id, whose machine is gone for good. Can be repeated.
    #[arg(long, value_name = "MEMBER")]
    pub replace: Vec<String>,
}

/// The flags with which `restore` and `recover` do the whole job.
#[derive(Debug, Args)]
pub struct Apply {
    /// Do the whole job: stop this node's etcd, set its data aside, and start it on the new data, as a cluster of its own.
    #[arg(long, help_heading = HEADING, conflicts_with_all = [
        "data_dir", "all_members", "plan_from", "name", "initial_cluster", "initial_cluster_token", "initial_advertise_peer_urls",
    ])]
    pub apply: bool,
    /// Agree to the plan without a question. This accepts no loss.
    #[arg(short, long, help_heading = HEADING, requires = "apply")]
    pub yes: bool,
    /// Confirm that all other members are stopped or gone for good, and accept that they may hold more.
    #[arg(long, help_heading = HEADING, requires = "apply")]
    pub others_stopped: bool,
    /// Accept the losses and doubts that the plan names.
    #[arg(long, help_heading = HEADING, requires = "apply")]
    pub accept_loss: bool,
    /// The systemd unit that runs etcd, if the node has several or --manifest does not show it.
    #[arg(long, value_name = "NAME", help_heading = HEADING, requires = "apply")]
    pub unit: Option<String>,
}

/// The flags with which `restore --apply` turns a blank machine into the node of a backup.
#[derive(Debug, Args)]
pub struct Machine {
    /// Also write the PKI, manifests and settings that `save --node-files` kept, which makes a blank machine that node.
    #[arg(long, help_heading = HEADING, requires = "apply", conflicts_with_all = ["manifest", "unit", "data_dir", "all_members", "plan_from", "name", "wal_dir", "initial_cluster", "initial_cluster_token", "initial_advertise_peer_urls"])]
    pub node_files: bool,
    /// Refuse the node files unless they have this digest, which `save` printed.
    #[arg(long, value_name = "HEX", help_heading = HEADING, requires = "node_files", value_parser = sha256)]
    pub node_files_sha256: Option<String>,
    /// Let the node files write at or below this path, besides /etc/kubernetes and /var/lib/kubelet. Can be repeated.
    #[arg(long, value_name = "PATH", help_heading = HEADING, requires = "node_files")]
    pub allow_path: Vec<PathBuf>,
    /// Write only the node files, and keep the kubelet stopped, so that kubeadm can renew or change them.
    #[arg(long, help_heading = HEADING, requires = "node_files", conflicts_with_all = ["manifest", "unit"])]
    pub files_only: bool,
}

fn sha256(text: &str) -> Result<String, &'static str> {
    let is_digest = text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_digest.then(|| text.to_owned()).ok_or("expected 64 hex digits")
}
