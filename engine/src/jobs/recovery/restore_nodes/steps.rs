//! Lists the steps that remain for the user when data dirs of nodes are restored.

use std::path::Path;

use serde::Serialize;

use super::{Node, Nodes, Site, swap::Swaps};
use crate::base::{ids::ClusterId, shell, staging::parent};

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
pub(super) struct Made<'p> {
    pub(super) root: &'p Path,
    /// The same for separate WAL dirs.
    pub(super) wal_root: Option<&'p Path>,
}

/// Returns the steps up to the start of etcd. `made` is `None` if the data dirs are created on their nodes.
pub(super) fn steps(nodes: &[Node], made: Option<&Made<'_>>, site: &Site<'_>) -> Vec<Step> {
    let mut steps = each(nodes, |node| {
        let (what, commands) = node.control.stop();
        let why = format!(
            "{what}. Do so on every node of the old cluster before you go on: none may start again on its old data."
        );
        Some((why, commands))
    });
    steps.extend(made.map(|made| Step {
        why: "Copy the new data dirs to their nodes.".to_owned(),
        commands: nodes.iter().flat_map(|node| copied(node, made)).collect(),
        on: Vec::new(),
    }));
    let busy = match site.is_node {
        true => "",
        false => {
            " If mv finds a mount point busy, restore on that node instead, with the same members and token."
        }
    };
    steps.extend(each(nodes, |node| {
        let why = format!(
            "move the old data aside, and the new data to {}. Nothing moves unless etcd is stopped, and you can repeat each line.{busy}",
            node.old_data_dir.display()
        );
        Some((why, swaps(node, site).forward)).filter(|(_, commands)| !commands.is_empty())
    }));
    steps.extend(each(nodes, settings));
    steps.extend(each(nodes, |node| {
        let why = "start etcd with the node's own settings. If you gave a changed copy of them, put that in their place first.";
        let start = format!("{} && sync && {}", swaps(node, site).is_new, node.control.start());
        Some((why.to_owned(), vec![start]))
    }));
    steps
}

/// Returns the last steps, which ask each member for its cluster id and its revision. The read needs a majority.
pub(super) fn checks(nodes: &Nodes, cluster: ClusterId, revision: Option<i64>) -> Vec<Step> {
    let at = revision.map(|it| format!(" at revision {it} or later")).unwrap_or_default();
    let others = match nodes.left_out.as_slice() {
        [] if nodes.initial_cluster.contains(',') => String::new(),
        // The manifest of a cluster's first node does not list members that joined later.
        [] => " If the old cluster had other members, add them".to_owned(),
        others => format!(" Then add {}", others.join(" and ")),
    };
    let how = if others.is_empty() {
        ""
    } else {
        " one at a time, with `etcdctl member add` and without a data dir."
    };
    // awk would round the id as a number.
    let judge = format!(
        r#"awk '/^"ClusterID" : {}$/ {{id = 1}} /^"Revision"/ {{ok = id && $3 >= {}}} END {{print (ok ? "restored" : "NOT RESTORED"); exit !ok}}'"#,
        cluster.0,
        revision.unwrap_or_default()
    );
    each(&nodes.nodes, |node| {
        let mut command = format!("{} get health --keys-only -w fields | {judge}", node.etcdctl);
        let mut why = format!(
            "once a majority runs, check that etcd serves cluster {cluster}{at}. Give etcdctl a user or other certificates if it needs them."
        );
        if let Some(start) = node.control.start_api_server() {
            command += &format!(" && {start}");
            why += " Only then does the API server start.";
        }
        Some((format!("{why}{others}{how}"), vec![command]))
    })
}

/// Returns the steps that bring the old data back. They keep the new data too.
pub(super) fn back(nodes: &[Node], site: &Site<'_>) -> Vec<Step> {
    each(nodes, |node| {
        let Swaps { back: mut commands, is_old, .. } = swaps(node, site);
        if commands.is_empty() {
            return None;
        }
        let start =
            [is_old, node.control.start()].into_iter().chain(node.control.start_api_server());
        commands.push(start.collect::<Vec<_>>().join(" && "));
        let why = "after you have stopped every node as in step 1, move the new data aside, and start etcd on the old data.";
        Some((why.to_owned(), commands))
    })
}

fn swaps(node: &Node, site: &Site<'_>) -> Swaps {
    Swaps::of(node, site, &node.control.is_held())
}

/// What must change in the settings of a node. With a data dir, etcd ignores the members that they list.
fn settings(node: &Node) -> Option<(String, Vec<String>)> {
    let (mut what, mut commands) = (Vec::new(), Vec::new());
    if let Some(installed) = node.installed.as_ref().filter(|_| node.needs_copy) {
        what.push("install the changed copy, because the settings name no data dir (the old file gets a number)".to_owned());
        let copy = shell::quote(on_node(node, node.suffix()));
        commands.push(format!("cp -p --backup=numbered {copy} {}", shell::quote(installed)));
    }
    let changes: Vec<String> =
        node.overruled.iter().map(|it| format!("{} to {}", it.what, it.after)).collect();
    if !changes.is_empty() {
        what.push(format!(
            "set {} in the settings and in whatever writes them, with the addresses to listen on and the certificates that go with it",
            changes.join(" and ")
        ));
    }
    (!what.is_empty()).then(|| (what.join(", and ") + ".", commands))
}

/// Makes the step of each node from its words and commands. Nodes share equal steps.
fn each(nodes: &[Node], step: impl Fn(&Node) -> Option<(String, Vec<String>)>) -> Vec<Step> {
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
fn on_node(node: &Node, suffix: &str) -> String {
    format!("{}{suffix}", node.data_dir.display())
}

/// Returns the commands that copy a node's files to it.
fn copied(node: &Node, made: &Made<'_>) -> Vec<String> {
    let host = if node.host.contains(':') { format!("[{}]", node.host) } else { node.host.clone() };
    let there = |path: String| format!("{host}:{path}");
    let mut commands = Vec::new();
    let wal = node.wal_dir.as_ref().zip(node.old_wal_dir.as_ref());
    for (new, old) in wal.into_iter().chain([(&node.data_dir, &node.old_data_dir)]) {
        if parent(new) != parent(old) {
            // The shell on the node reads the words again.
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
        let (from, to) = (shell::operand(&from), there(to));
        commands.push(shell::line(["rsync".as_ref(), "-aS".as_ref(), &*from, to.as_ref()]));
    };
    let mut copy_directory = |root: &Path, to: &Path| {
        copy(format!("{}/", root.join(&node.name).display()), format!("{}/", to.display()));
    };
    if let (Some(wal_root), Some(wal_dir)) = (made.wal_root, &node.wal_dir) {
        copy_directory(wal_root, wal_dir);
    }
    copy_directory(made.root, &node.data_dir);
    node.files()
        .for_each(|(path, file)| copy(path.display().to_string(), on_node(node, &file.suffix)));
    commands
}
