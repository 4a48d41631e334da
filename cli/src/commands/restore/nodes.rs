//! `restore --manifest` and `restore --plan-from`: restores data dirs for nodes, from their manifests.

use anyhow::Result;
use etcdsnap_engine::{
    jobs::{
        restore,
        restore_nodes::{self, Given, Node, Nodes, Options, Step},
    },
    manifest::Change,
    staging::Owner,
};
use serde::Serialize;

use super::{Context, answer, list_orphans, summary, unraised, warn_of_missing_checksum};
use crate::{
    args::{self, Format},
    exit::Answer,
    output::{self, escape, wrapped},
    suggest,
};

/// Path of a static pod's manifest on a kubeadm node.
const MANIFEST: &str = "/etc/kubernetes/manifests/etcd.yaml";

/// Restores the data dirs of nodes, and prints the remaining steps. For several nodes without a common directory for
/// their data dirs, only prints the command that restores each of them.
pub fn run(context: &Context, args: &args::Restore, restore: restore::Options) -> Result<Answer> {
    let mut options = Options::default();
    options.restore = restore;
    options.manifests = args.manifest.iter().chain(&args.plan_from).cloned().collect();
    options.given = given(args);
    if let Some(root) = &args.all_members {
        options.root = Some(root.clone());
        options.wal_root.clone_from(&args.wal_dir);
    }
    let nodes = restore_nodes::nodes(&options)?;
    if args.manifest.is_none() && args.all_members.is_none() {
        let command = on_node(args, &nodes);
        return Ok(Answer::sound(match context.global.format {
            Format::Json => output::json(&Planned { nodes: &nodes, command: &command })?,
            _ => planned(
                &nodes,
                ("Restore the same snapshot", &command),
                &unraised(args.bump_revision == 0),
            ),
        }));
    }
    options.restore.plan.owner = args.owner.or_else(|| owner(context, &nodes));
    let done =
        restore_nodes::restore(&args.path, &options, &context.ui).inspect_err(list_orphans)?;
    warn_of_missing_checksum(context, &done.restored);
    let next = left_to_do(&done.nodes, &unraised(args.bump_revision == 0));
    answer(context, &done.restored, &done, summary(&done.restored, next))
}

/// The user that all units name, if this user may give files to it.
pub fn owner(context: &Context, nodes: &Nodes) -> Option<Owner> {
    let user = nodes.nodes.first()?.user.as_ref().filter(|_| nix::unistd::geteuid().is_root())?;
    let found = match nodes.nodes.iter().all(|node| node.user.as_ref() == Some(user)) {
        true => args::owner(user),
        false => Err("the systemd units run etcd as different users".to_owned()),
    };
    found
        .inspect_err(|why| {
            context.warn(&format!(
                "warning: {why}, so the files will not be owned by the unit's user; set the owner with --owner"
            ))
        })
        .ok()
}

/// The path that a node's manifest has on that node when its data dir is restored.
pub fn manifest(nodes: &Nodes) -> String {
    let given = nodes.nodes.first().map(|node| node.manifest.display().to_string());
    // The unit of a package has no file in /etc.
    if let Some((_, unit)) = given.unwrap_or_default().rsplit_once("lib/systemd/system/") {
        return format!("/lib/systemd/system/{unit}");
    }
    let installed = nodes.nodes.first().and_then(|node| node.installed.as_ref());
    installed.map_or(MANIFEST.to_owned(), |path| path.display().to_string())
}

/// Describes the new manifests, and lists the remaining steps.
pub fn left_to_do(nodes: &Nodes, warning: &str) -> String {
    let notes = nodes.nodes.iter().map(notes).collect::<String>();
    let copy = output::finding_line(
        "",
        "warning: follow the steps below instead of installing a new manifest. A new manifest only works until `kubeadm upgrade` or your configuration management reverts the data dir path, or a systemd drop-in overrides the path. etcd would then serve the old data again",
    );
    let back = if nodes.back.is_empty() { "" } else { "Only if you need to undo the restore:\n" };
    format!(
        "{notes}{copy}{warning}What is left to do:\n{}{back}{}",
        steps(&nodes.next),
        steps(&nodes.back)
    )
}

/// The plan for restoring a cluster node by node.
#[derive(Serialize)]
pub struct Planned<'n> {
    /// The nodes.
    #[serde(flatten)]
    pub nodes: &'n Nodes,
    /// The command that restores a node when it runs there.
    pub command: &'n str,
}

fn given(args: &args::Restore) -> Given {
    let membership = &args.membership;
    let mut given = Given::default();
    given.name.clone_from(&membership.name);
    given.initial_advertise_peer_urls.clone_from(&membership.initial_advertise_peer_urls);
    given.initial_cluster.clone_from(&membership.initial_cluster);
    given.initial_cluster_token.clone_from(&membership.initial_cluster_token);
    if args.all_members.is_none() {
        given.data_dir.clone_from(&args.data_dir);
        given.wal_dir.clone_from(&args.wal_dir);
    }
    given
}

/// Returns this command line, changed so that it restores one of `nodes` when it runs there.
fn on_node(args: &args::Restore, nodes: &Nodes) -> String {
    let manifest = manifest(nodes);
    let mut flags = vec![("--manifest", &manifest), ("--initial-cluster", &nodes.initial_cluster)];
    if args.membership.initial_cluster_token.is_none() {
        flags.push(("--initial-cluster-token", &nodes.initial_cluster_token));
    }
    suggest::on_node(&flags)
}

/// Lists the steps, with the `command` that does `what` on each node.
pub fn planned(nodes: &Nodes, (what, command): (&str, &str), warning: &str) -> String {
    // Only the node knows its mount points and drop-ins, so the steps after the stop come from there.
    let (mut next, mut stopped) = (nodes.next.clone(), 0);
    next.retain(|step| {
        stopped += step.on.len();
        stopped <= nodes.nodes.len()
    });
    let names: Vec<&str> = nodes.nodes.iter().map(|node| node.name.as_str()).collect();
    let mut step = Step::default();
    step.why = format!(
        "{what} on each of these nodes: {}. Then follow the steps printed on each node.",
        names.join(", ")
    );
    step.commands = vec![command.to_owned()];
    next.push(step);
    let cluster = wrapped("new cluster: ", &escape(&nodes.initial_cluster));
    let notes = nodes.nodes.iter().map(notes).collect::<String>();
    format!("{cluster}{notes}{warning}What to do:\n{}", steps(&next))
}

/// Describes the changes in a node's manifest, and warns about possible problems.
fn notes(node: &Node) -> String {
    let manifest = format!("new manifest of {}: ", escape(&node.name));
    let mut text = wrapped(&manifest, &escape(&node.new_manifest.display().to_string()));
    for Change { what, before, after } in &node.changes {
        let before = before.as_deref().unwrap_or("not set");
        text += &wrapped("  ", &escape(&format!("{what}: {before} -> {after}")));
    }
    for Change { what, before, after } in &node.overruled {
        let before = before.as_deref().unwrap_or_default();
        let line = format!(
            "the restore uses {after} for {what} as requested, but the old and new manifests still specify {before}. Check the addresses and certificates in the manifest"
        );
        text += &output::finding_line("", &format!("warning: {}", escape(&line)));
    }
    for warning in &node.warnings {
        text += &output::finding_line("", &format!("warning: {}", escape(warning)));
    }
    if node.leaves_mount {
        let old = escape(&node.old_data_dir.display().to_string());
        let line = format!(
            "{old} is on a separate disk, and the steps below copy the new data dir to that disk. Make sure that the disk has room for both the old and the new data"
        );
        text += &output::finding_line("", &format!("warning: {line}"));
    }
    text
}

fn steps(steps: &[Step]) -> String {
    let mut text = String::new();
    for (number, Step { why, commands, .. }) in (1..).zip(steps) {
        text += &wrapped(&format!("  {number}. "), &escape(why));
        commands.iter().for_each(|command| text += &output::command_line("       ", command));
    }
    text
}
