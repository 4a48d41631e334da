//! Lists the steps that remain for the user when data dirs of nodes are restored.

use std::path::Path;

use serde::Serialize;

use super::Node;
use crate::base::{shell, staging::parent};

/// A step for the user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Step {
    /// What to do, and where.
    pub why: String,
    /// Shell commands.
    pub commands: Vec<String>,
}

/// Directory from which the kubelet reads static-pod manifests, and the one for manifests of stopped pods.
const ACTIVE: &str = "/etc/kubernetes/manifests";
const ASIDE: &str = "/root/manifests";

/// Directories that contain the restored data dirs, each under the name of its node.
pub(super) struct Made<'p> {
    pub(super) root: &'p Path,
    /// The same for separate WAL dirs.
    pub(super) wal_root: Option<&'p Path>,
}

/// Returns the steps for `nodes`. `made` is `None` if the data dirs are already in place. `others` are members of the
/// old cluster that the new one does not have, and `size` is the number of its own.
pub(super) fn steps(
    nodes: &[Node],
    made: Option<&Made<'_>>,
    others: &[String],
    size: usize,
) -> Vec<Step> {
    let step = |why: &str, commands: Vec<String>| Step { why: why.to_owned(), commands };
    let unit = nodes.first().and_then(|node| node.unit.as_deref());
    let mut steps = vec![if let Some(unit) = unit {
        step(
            "On every node, stop etcd and its clients. No member of the old cluster may start again on its old data.",
            vec![shell::line(["systemctl", "stop", unit])],
        )
    } else {
        step(
            "On every control plane node, stop etcd and the API server. No member of the old cluster may start again on its old data.",
            vec![
                format!("mkdir -p {ASIDE}"),
                format!("mv {ACTIVE}/kube-apiserver.yaml {ACTIVE}/etcd.yaml {ASIDE}/"),
                "crictl ps | grep -E 'etcd|kube-apiserver'      # wait until this prints nothing"
                    .to_owned(),
            ],
        )
    }];
    if let Some(made) = made {
        let commands = nodes.iter().flat_map(|node| copied(node, made)).collect();
        steps.push(step("Copy the data dirs and the new manifests to their nodes.", commands));
    }
    let start = |node: &Node| {
        let manifest = shell::quote(on_node(node, node.suffix()));
        let Some((installed, unit)) = node.installed.as_ref().zip(node.unit.as_deref()) else {
            return vec![format!("cp -p {manifest} {ACTIVE}/etcd.yaml")];
        };
        // The unit has `Type=notify`, and etcd is only ready once a majority runs.
        let start = shell::line(["systemctl", "start", "--no-block", unit]);
        vec![
            format!("cp -p -b {manifest} {}", shell::quote(installed)),
            "systemctl daemon-reload".to_owned(),
            start,
        ]
    };
    let first = nodes.first().map(start).unwrap_or_default();
    if nodes.iter().all(|node| start(node) == first) {
        let place = match nodes {
            [one] => format!("On {}", one.name),
            _ => "On each of these nodes".to_owned(),
        };
        steps.push(step(&format!("{place}, start etcd with the new manifest."), first));
    } else {
        steps.extend(nodes.iter().map(|node| {
            let why = format!("On {}, start etcd with the new manifest.", node.name);
            step(&why, start(node))
        }));
    }
    let mut why = "Wait until every member is healthy.".to_owned();
    let others = match others {
        // The manifest of a cluster's first node does not list members that joined later.
        [] if size == 1 => Some("If the old cluster had other members, add them".to_owned()),
        [] => None,
        others => Some(format!("Then add {}", others.join(" and "))),
    };
    if let Some(others) = others {
        why +=
            &format!(" {others} one at a time, with `etcdctl member add` and without a data dir.");
    }
    steps.push(step(&why, vec!["etcdctl endpoint health --cluster".to_owned()]));
    if unit.is_some() {
        return steps;
    }
    let back = format!("mv {ASIDE}/kube-apiserver.yaml {ACTIVE}/");
    steps.push(step("On each node whose etcd is healthy, start the API server.", vec![back]));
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
    if parent(&node.data_dir) != parent(&node.old_data_dir) {
        let directory = parent(&node.data_dir).display().to_string();
        commands.push(shell::line(["ssh", &node.host, "mkdir", "-p", &directory]));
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
