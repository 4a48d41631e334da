//! `restore --manifest` and `restore --plan-from`: restores data dirs for nodes, from their
//! manifests.

use std::time::Instant;

use anyhow::Result;
use etcdsnap_engine::{
    jobs::{
        restore,
        restore_nodes::{self, Given, Node, Nodes, Options, RestoredNodes, Step, VerifiedPlan},
    },
    manifest::Change,
    staging::Owner,
};
use serde::{Serialize, Serializer};

use super::report::{print_orphaned_keys, render_answer, summarize_restore};
use crate::{
    args::{self, Format},
    context::Context,
    exit::Answer,
    output::{self, escape, wrapped},
    suggest,
};

const KUBEADM_MANIFEST_PATH: &str = "/etc/kubernetes/manifests/etcd.yaml";

/// The plan for restoring a cluster node by node.
pub struct PerNodePlan<'n> {
    pub nodes: &'n Nodes,
    /// The command that restores a node when it runs there.
    pub command: &'n str,
}

impl Serialize for PerNodePlan<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Json<'n> {
            #[serde(flatten)]
            nodes: Nodes,
            command: &'n str,
        }

        let mut nodes = self.nodes.clone();
        nodes.next.insert(0, self.first_step("Create the new data dir"));
        Json { nodes, command: self.command }.serialize(serializer)
    }
}

/// Restores the data dirs of nodes, and prints the remaining steps. For several nodes without a
/// common directory for their data dirs, verifies the input and prints the command that restores
/// each of them.
pub fn restore_from_manifests(
    context: &Context,
    args: &args::Restore,
    restore_options: restore::Options,
) -> Result<Answer> {
    let mut options = Options::default();
    options.restore = restore_options;
    options.manifests = args.manifest.iter().chain(&args.plan_from).cloned().collect();
    options.given = overrides_from_args(args);
    if let Some(root) = &args.all_members {
        options.root = Some(root.clone());
        options.wal_root.clone_from(&args.wal_dir);
    }

    let only_prints_plan = args.manifest.is_none() && args.all_members.is_none();
    if only_prints_plan {
        return print_plan(context, args, &options);
    }

    let cluster = restore_nodes::nodes(&options)?;
    options.restore.plan.owner = args.owner.or_else(|| owner_from_systemd_units(context, &cluster));
    let started = Instant::now();
    let result = restore_nodes::restore(&args.path, &options, &context.ui)
        .inspect_err(print_orphaned_keys)?;

    let next_steps = render_remaining_steps(&result);
    let summary = summarize_restore(&result.restored, started, next_steps);
    render_answer(context, &result.restored, &result, summary)
}

/// Verifies the input, and returns the steps that restore it on each node. Nothing is written.
fn print_plan(context: &Context, args: &args::Restore, options: &Options) -> Result<Answer> {
    let VerifiedPlan { restored, nodes, .. } =
        restore_nodes::plan(&args.path, options, &context.ui).inspect_err(print_orphaned_keys)?;
    context.print_wal_replay_notes(&restored.state);

    let command = command_for_each_node(&nodes, options.restore.plan.contents.revision);
    let plan = PerNodePlan { nodes: &nodes, command: &command };
    Ok(Answer::success(match context.global.format {
        Format::Json => output::json(&plan)?,
        _ => {
            output::fact_lines(&[("verified", restored.verified)])
                + &plan.render("Restore the same snapshot")
        }
    }))
}

/// Returns the user that the systemd units run etcd as, who must own the new data dirs. Returns
/// `None` unless this process runs as root, and warns if that user is unknown or the units
/// disagree.
pub fn owner_from_systemd_units(context: &Context, cluster: &Nodes) -> Option<Owner> {
    let user = cluster.nodes.first()?.user.as_ref()?;
    let may_change_owner = nix::unistd::geteuid().is_root();
    if !may_change_owner {
        return None;
    }

    let owner = if cluster.nodes.iter().all(|node| node.user.as_ref() == Some(user)) {
        args::owner(user)
    } else {
        Err("the systemd units run etcd as different users".to_owned())
    };
    if let Err(error) = &owner {
        let warning = format!(
            "warning: {error}, so the files will not be owned by the unit's user; set the owner with --owner"
        );
        context.warn(&warning);
    }
    owner.ok()
}

/// Returns the path that the first node's manifest or systemd unit has on the node itself, where
/// the file that was read may be a copy. The default is kubeadm's path.
pub fn manifest_path_on_node(cluster: &Nodes) -> String {
    let Some(Node { manifest: local_copy, installed: installed_path, .. }) = cluster.nodes.first()
    else {
        return KUBEADM_MANIFEST_PATH.to_owned();
    };

    // The unit of a package has no file in /etc.
    let local_path = local_copy.display().to_string();
    if let Some((_, packaged_unit_name)) = local_path.rsplit_once("lib/systemd/system/") {
        return format!("/lib/systemd/system/{packaged_unit_name}");
    }

    match installed_path {
        Some(path) => path.display().to_string(),
        None => KUBEADM_MANIFEST_PATH.to_owned(),
    }
}

/// Formats the steps that switch the nodes to the new data dirs, and those that undo the restore.
pub fn render_remaining_steps(result: &RestoredNodes) -> String {
    let cluster = &result.nodes;
    let mut text = String::new();
    if result.restored.dry_run {
        let paths = cluster.nodes.iter().flat_map(Node::new_files);
        let paths = Vec::from_iter(paths.map(|path| escape(&path.display().to_string())));
        text += &wrapped("would also write: ", &paths.join(", "));
    }

    text += &render_manifests(cluster);
    text += "What is left to do:\n";
    text += &render_numbered_steps(&cluster.next);

    let undo_steps = &cluster.back;
    if !undo_steps.is_empty() {
        text += "Only if you need to undo the restore:\n";
        text += &render_numbered_steps(undo_steps);
    }
    text
}

/// Returns the flags that take precedence over the settings in the manifests.
fn overrides_from_args(args: &args::Restore) -> Given {
    let membership = &args.membership;
    let mut overrides = Given::default();
    overrides.name.clone_from(&membership.name);
    overrides.initial_advertise_peer_urls.clone_from(&membership.initial_advertise_peer_urls);
    overrides.initial_cluster.clone_from(&membership.initial_cluster);
    overrides.initial_cluster_token.clone_from(&membership.initial_cluster_token);

    let restores_single_member = args.all_members.is_none();
    if restores_single_member {
        overrides.data_dir.clone_from(&args.data_dir);
        overrides.wal_dir.clone_from(&args.wal_dir);
    }
    overrides
}

/// Returns this command line, changed so that it restores the node on which it runs.
fn command_for_each_node(cluster: &Nodes, revision: Option<i64>) -> String {
    let manifest = manifest_path_on_node(cluster);
    let mut flags =
        vec![("--manifest", &manifest), ("--initial-cluster", &cluster.initial_cluster)];
    // A relative or local time would select another revision on each node.
    let revision = revision.map(|revision| revision.to_string());
    flags.extend(revision.iter().map(|revision| ("--rev", revision)));
    suggest::with_node_flags(&flags)
}

impl PerNodePlan<'_> {
    /// Returns the step that writes the new data dirs while etcd is still running.
    fn first_step(&self, instruction: &str) -> Step {
        let mut step = Step::default();
        step.on = self.nodes.nodes.iter().map(|node| node.name.clone()).collect();
        step.why = format!(
            "{instruction} on each of these nodes: {}. This does not affect a running etcd.",
            step.on.join(", ")
        );
        step.commands = vec![self.command.to_owned()];
        step
    }

    /// Formats the plan. `instruction` is the beginning of the sentence of its first step.
    pub fn render(&self, instruction: &str) -> String {
        let cluster = self.nodes;
        // Only the node knows its mount points and drop-ins, so the later steps come from there.
        let mut last_step = Step::default();
        "On each node, follow the remaining steps that step 1 printed there."
            .clone_into(&mut last_step.why);
        let steps =
            [vec![self.first_step(instruction)], stop_steps(cluster), vec![last_step]].concat();

        let heading = wrapped("new cluster: ", &escape(&cluster.initial_cluster));
        let manifests = render_manifests(cluster);
        format!("{heading}{manifests}What to do:\n{}", render_numbered_steps(&steps))
    }
}

/// Returns the steps that stop etcd on all nodes. A step has no kind to filter by, but the list
/// begins with steps that stop each node exactly once.
fn stop_steps(cluster: &Nodes) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut running_node_count = cluster.nodes.len();
    for step @ Step { on: target_nodes, .. } in &cluster.next {
        let is_past_last_stop = target_nodes.len() > running_node_count;
        if is_past_last_stop {
            break;
        }
        running_node_count -= target_nodes.len();
        steps.push(step.clone());
    }
    steps
}

/// Formats the warnings about each node's manifest. A new manifest that no step installs is only
/// shown with `--verbose`.
fn render_manifests(cluster: &Nodes) -> String {
    let mut text = String::new();
    for node in &cluster.nodes {
        if node.needs_copy || output::is_verbose() {
            text += &render_manifest_changes(node);
        }

        let name = if cluster.nodes.len() > 1 {
            format!("{}: ", escape(&node.name))
        } else {
            String::new()
        };
        for warning in manifest_warnings(node) {
            text += &output::finding_line(&format!("warning: {name}{warning}"));
        }
    }

    let shows_unused_manifest =
        output::is_verbose() && cluster.nodes.iter().any(|node| !node.needs_copy);
    if shows_unused_manifest {
        text += &output::finding_line(
            "warning: install a new manifest only if a step says so. A new manifest only works until `kubeadm upgrade` or your configuration management reverts the data dir path, or a systemd drop-in overrides the path. etcd would then serve the old data again",
        );
    }
    text
}

fn render_manifest_changes(node: &Node) -> String {
    let label = format!("new manifest of {}: ", escape(&node.name));
    let mut text = wrapped(&label, &escape(&node.new_manifest.display().to_string()));
    for Change { what: setting, before, after } in &node.changes {
        let before = before.as_deref().unwrap_or("not set");
        text += &wrapped("  ", &escape(&format!("{setting}: {before} -> {after}")));
    }
    text
}

/// Returns the warnings about a node: settings that a flag overrides, problems in its manifest, and
/// a data dir that is on a separate disk.
fn manifest_warnings(node: &Node) -> Vec<String> {
    let mut warnings = Vec::new();
    for Change { what: setting, before, after: requested_value } in &node.overruled {
        let manifest_value = before.as_deref().unwrap_or_default();
        let warning = format!(
            "the restore uses {requested_value} for {setting} as requested, but the manifest still specifies {manifest_value}. Check the addresses and certificates in the manifest"
        );
        warnings.push(escape(&warning));
    }
    warnings.extend(node.warnings.iter().map(|warning| escape(warning)));

    if node.leaves_mount {
        let old_data_dir = escape(&node.old_data_dir.display().to_string());
        let warning = format!(
            "{old_data_dir} is on a separate disk, and the steps below copy the new data dir to that disk. Make sure that the disk has room for both the old and the new data"
        );
        warnings.push(warning);
    }
    warnings
}

fn render_numbered_steps(steps: &[Step]) -> String {
    let mut text = String::new();
    for (number, step) in (1..).zip(steps) {
        text += &wrapped(&format!("  {number}. "), &escape(&step.why));
        for command in &step.commands {
            text += &output::command_line("       ", command);
        }
    }
    text
}
