//! Lists the steps that remain for the user when data dirs of nodes are restored.
//!
//! They are the `node` commands, which execute the same actions as `--apply`.

use std::path::{Path, PathBuf};

use serde::Serialize;

use super::{Node, Site, aside_path};
use crate::base::{shell, staging::parent};

/// A step for the user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Step {
    /// What to do, and where.
    pub why: String,
    /// Shell commands.
    pub commands: Vec<String>,
    /// The members on whose nodes the commands run; empty for the machine of the restore.
    pub on: Vec<String>,
}

/// Directories that contain the restored data dirs, each under the name of its node.
pub(super) struct OutputRoots<'p> {
    pub(super) root: &'p Path,
    /// The same for separate WAL dirs.
    pub(super) wal_root: Option<&'p Path>,
}

/// Returns the steps up to the start of etcd. `roots` is `None` if the data dirs are created on
/// their nodes.
pub(super) fn steps_until_start(
    nodes: &[Node],
    roots: Option<&OutputRoots<'_>>,
    is_alone: bool,
    site: &Site<'_>,
) -> Vec<Step> {
    let waits_for_others = roots.is_none() && !is_alone;
    // A copy can fail, so etcd keeps running until every node has its new data.
    let mut steps = Vec::from_iter(roots.map(|roots| Step {
        why: "Copy the new data dirs to their nodes.".to_owned(),
        commands: nodes.iter().flat_map(|node| copy_commands(node, roots)).collect(),
        on: Vec::new(),
    }));

    let when =
        if waits_for_others { ", but only after every node has its new data dir" } else { "" };
    steps.extend(steps_per_node(nodes, |node| stop_step(node, when)));
    steps.extend(steps_per_node(nodes, settings_step));
    steps.extend(steps_per_node(nodes, |node| {
        let Some(old) = old_data_path(node, site) else {
            return Some(("start etcd, check its health, and start its clients.".to_owned(), vec![start_command(node, &[])]));
        };
        let mut flags = vec![("--from", node.data_dir.as_path())];
        flags.extend(node.wal_dir.as_deref().map(|wal_dir| ("--from-wal", wal_dir)));
        flags.push(("--aside", &old));
        let why = format!(
            "move the old data away, start etcd with the new data in {}, check etcd, and start its clients. Repeat this step if interrupted.",
            node.old_data_dir.display()
        );
        Some((why, vec![start_command(node, &flags)]))
    }));
    steps
}

/// Returns the steps after the start. A step for other nodes has its command in the text, because
/// [`Step::on`] can only name the new members.
pub(super) fn steps_after_start(
    nodes: &[Node],
    left_out: &[String],
    is_alone: bool,
    is_bumped: bool,
) -> Vec<Step> {
    let others = match left_out {
        // The manifest of a cluster's first node does not list members that joined later.
        [] => is_alone.then(|| {
            "If the old cluster had other members, run `etcdsnap node rejoin` on each of them."
                .to_owned()
        }),
        others => {
            Some(format!("Run `etcdsnap node rejoin` on {}, one at a time.", others.join(" and ")))
        }
    };
    let others = others.map(|why| Step { why, ..Step::default() });
    (!is_bumped).then(|| restart_clients_step(nodes)).into_iter().chain(others).collect()
}

/// Returns the steps that bring the old data back. They keep the new data too.
pub(super) fn rollback_steps(nodes: &[Node], site: &Site<'_>) -> Vec<Step> {
    let starts = steps_per_node(nodes, |node| {
        let (old, undone) =
            (old_data_path(node, site)?, aside_path(&node.old_data_dir, "undone", &site.stamp));
        let why = "move the new data away and start etcd with the old data.".to_owned();
        Some((why, vec![start_command(node, &[("--from", &old), ("--aside", &undone)])]))
    });
    if starts.is_empty() {
        return starts;
    }
    [steps_per_node(nodes, |node| stop_step(node, "")), starts, vec![restart_clients_step(nodes)]]
        .concat()
}

/// Returns the text and the command that stop etcd on `node`. `when` is a condition to add to the
/// text.
fn stop_step(node: &Node, when: &str) -> Option<(String, Vec<String>)> {
    let preamble = match node.is_unit_unknown {
        true => {
            "set UNIT to the name of the etcd unit, which could not be determined from the files. Then "
        }
        false => "",
    };
    let why = format!(
        "{preamble}stop etcd and its clients{when}. Do so on every node of the cluster before you continue."
    );
    Some((why, vec![format!("etcdsnap node stop --yes {}", node.selector)]))
}

/// Returns the `node start` command for `node`, with further `flags` that each take a path.
fn start_command(node: &Node, flags: &[(&str, &Path)]) -> String {
    let flags = flags.iter().map(|(flag, path)| format!(" {flag} {}", shell::quote(path)));
    format!("etcdsnap node start --yes {}{}", node.selector, String::from_iter(flags))
}

/// Returns where the old data is moved, or `None` if the restore writes straight to its place.
fn old_data_path(node: &Node, site: &Site<'_>) -> Option<PathBuf> {
    let moves = node.data_dir != node.old_data_dir || node.wal_dir != node.old_wal_dir;
    moves.then(|| aside_path(&node.old_data_dir, "old", &site.stamp))
}

/// Returns the step that restarts etcd's clients after the revision has gone back. A client that
/// has seen a higher revision waits for it, and misses every change until then.
pub(super) fn restart_clients_step(nodes: &[Node]) -> Step {
    let on = nodes.iter().map(|node| node.name.clone()).collect();
    if nodes.iter().any(|node| node.installed.is_some()) {
        let why = "Restart every client that watches keys, because the revision goes backwards. In Kubernetes, this means all API servers, \
         controllers and kubelets.";
        return Step { why: why.to_owned(), commands: Vec::new(), on };
    }
    let why = "Restart the kubelet on every node, including the workers, because the revision goes backwards. Restart other controllers as well.";
    Step { why: why.to_owned(), commands: vec!["systemctl restart kubelet".to_owned()], on }
}

/// Returns the text and the commands that change the settings of `node`, if any must change. The
/// members that they list need not, because etcd ignores them once it has a data dir.
fn settings_step(node: &Node) -> Option<(String, Vec<String>)> {
    let (mut tasks, mut commands) = (Vec::new(), Vec::new());
    if let Some(installed) = node.installed.as_ref().filter(|_| node.needs_copy) {
        tasks.push("install the modified copy of the settings, because the current settings do not specify a data dir (the old file is kept as a numbered backup)".to_owned());
        let copy = shell::quote(path_on_node(node, node.suffix()));
        commands.push(format!("cp -p --backup=numbered {copy} {}", shell::quote(installed)));
    }
    let changes: Vec<String> =
        node.overruled.iter().map(|it| format!("{} to {}", it.what, it.after)).collect();
    if !changes.is_empty() {
        tasks.push(format!(
            "set {} in the settings and in any tool that generates them, together with the matching listen addresses and certificates",
            changes.join(" and ")
        ));
    }
    (!tasks.is_empty()).then(|| (tasks.join(", and ") + ".", commands))
}

/// Builds a step for each node from the text and the commands that `step` returns. Nodes with equal
/// steps share one.
fn steps_per_node(
    nodes: &[Node],
    step: impl Fn(&Node) -> Option<(String, Vec<String>)>,
) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for node in nodes {
        let Some((why, commands)) = step(node) else { continue };
        match steps.iter_mut().find(|same| same.why == why && same.commands == commands) {
            Some(same) => same.on.push(node.name.clone()),
            None => steps.push(Step { why, commands, on: vec![node.name.clone()] }),
        }
    }
    for step in &mut steps {
        step.why = format!("On {}: {}", step.on.join(", "), step.why);
    }
    steps
}

/// Returns the path of a copy on its node, next to the data dir.
fn path_on_node(node: &Node, suffix: &str) -> String {
    format!("{}{suffix}", node.data_dir.display())
}

/// Returns the commands that copy a node's files to it.
fn copy_commands(node: &Node, roots: &OutputRoots<'_>) -> Vec<String> {
    let host = if node.host.contains(':') { format!("[{}]", node.host) } else { node.host.clone() };
    let remote_path = |path: String| format!("{host}:{path}");
    let mut commands = Vec::new();
    let wal = node.wal_dir.as_ref().zip(node.old_wal_dir.as_ref());
    for (new, old) in wal.into_iter().chain([(&node.data_dir, &node.old_data_dir)]) {
        if parent(new) != parent(old) {
            // The path is quoted twice, because the shell on the node parses the command again.
            commands.push(shell::line([
                "ssh",
                &node.host,
                "mkdir",
                "-p",
                &shell::quote(parent(new)),
            ]));
        }
    }

    let mut copy = |from: String, to: String| {
        let (from, to) = (shell::operand(&from), remote_path(to));
        commands.push(shell::line(["rsync".as_ref(), "-aS".as_ref(), &*from, to.as_ref()]));
    };
    let mut copy_directory = |root: &Path, to: &Path| {
        copy(format!("{}/", root.join(&node.name).display()), format!("{}/", to.display()));
    };
    if let (Some(wal_root), Some(wal_dir)) = (roots.wal_root, &node.wal_dir) {
        copy_directory(wal_root, wal_dir);
    }
    copy_directory(roots.root, &node.data_dir);
    if node.needs_copy {
        for (path, file) in node.files() {
            copy(path.display().to_string(), path_on_node(node, &file.suffix));
        }
    }
    commands
}
