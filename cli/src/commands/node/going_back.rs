//! Says in a few lines what an earlier state means for the cluster.

use std::time::Duration;

use etcdsnap_engine::{
    finding::counted,
    internal::node::{NewerWrites, Objects, Staged},
    time::Time,
};

use crate::{
    node::{Console, Host, Observation, PlanExecutor},
    output::visible,
};

const NAMED: usize = 5;

/// Also gives `run` what its answer needs.
pub(super) fn show(
    host: &Host<'_>,
    console: Console<'_>,
    seen: &Observation,
    next: &Staged,
    executor: &mut PlanExecutor<'_>,
) {
    let ago = |seconds: i64| {
        let age = (seen.now - seconds).max(0).unsigned_abs();
        let age = humantime::format_duration(Duration::from_secs(if age < 3600 {
            age
        } else {
            age / 60 * 60
        }));
        format!("{}, {age} ago", Time::from_seconds(seconds))
    };
    console.say(
        "goes back to: ",
        &match (next.time, seen.inputs.newest_write_time) {
            // The control plane may have been down before the backup.
            (Some(time), Some(modified)) if modified - time.seconds() > 60 => format!(
                "{} or later; the input was last written at {}",
                ago(time.seconds()),
                ago(modified)
            ),
            (Some(time), _) => ago(time.seconds()),
            (None, Some(modified)) => {
                format!("an unknown time; the input was last written at {}", ago(modified))
            }
            (None, None) => "an unknown time".to_owned(),
        },
    );
    executor.going_back = next.going_back.clone().filter(|_| !seen.has_lost_data());
    let listed = || {
        host.local_member()
            .ok()
            .filter(|_| !seen.has_lost_data())?
            .landmarks(host.node.prefix())
            .ok()
    };
    let sides = match &executor.going_back {
        Some(found) => {
            for (lead, objects) in [("objects that vanish: ", &found.vanishing), ("objects that return: ", &found.returning), ("objects that revert: ", &found.changing)] {
                let mut counts = Vec::from_iter(&objects.counts);
                // Controllers make these again.
                counts.sort_by_key(|(kind, count)| (matches!(kind.as_str(), "pods" | "replicasets" | "endpoints" | "endpointslices"), std::cmp::Reverse(**count)));
                say_some(console, lead, &Vec::from_iter(counts.iter().map(|(kind, count)| format!("{kind} {count}"))), 2 * NAMED);
            }
            Some((found.vanishing.clone(), found.returning.clone()))
        }
        None => listed().map(|present| {
            console.say("not counted: ", "objects other than Nodes and volumes, because etcd is still modifying its data. To see which objects will change, take a new backup and compare the two backups with `etcdsnap kube diff`");
            (only(&present, &next.landmarks), only(&next.landmarks, &present))
        }),
    };
    if let Some((vanishing, returning)) = sides {
        say_some(console, "Nodes that vanish: ", &vanishing.nodes, NAMED);
        say_some(console, "Nodes that return: ", &returning.nodes, NAMED);
        say_some(console, "volumes that vanish: ", &vanishing.volumes, NAMED);
        say_some(console, "volumes that return: ", &returning.volumes, NAMED);
        executor
            .plan
            .data_dir_swap
            .iter_mut()
            .for_each(|journal| journal.vanishing_nodes.clone_from(&vanishing.nodes));
    } else {
        say_some(
            console,
            "afterwards, restart the kubelet on every node except these: ",
            &next.landmarks.nodes,
            4 * NAMED,
        );
    }
    if seen.data.has_db || seen.data.has_log {
        executor.newer_writes =
            host.node.newer_writes(next.revision, &host.reading, &host.context.ui);
        console.say(
            "moves away: ",
            &set_aside(executor.newer_writes.as_ref(), seen.revision(), next.revision),
        );
    }
}

fn only(one: &Objects, other: &Objects) -> Objects {
    let mut only = one.clone();
    only.nodes.retain(|name| !other.nodes.contains(name));
    only.volumes.retain(|name| !other.volumes.contains(name));
    only
}

fn say_some(console: Console<'_>, lead: &str, all: &[String], most: usize) {
    let (named, more) = all.split_at(most.min(all.len()));
    if !named.is_empty() {
        console.say(
            lead,
            &(named.join(", ")
                + &if more.is_empty() {
                    String::new()
                } else {
                    format!(" and {} more", more.len())
                }),
        );
    }
}

fn set_aside(newer: Option<&NewerWrites>, own: Option<i64>, next: i64) -> String {
    match (newer, own) {
        (Some(newer), _) if newer.writes == 0 => format!(
            "this node's data at revision {}, with no writes found after revision {next}",
            newer.revision
        ),
        (Some(newer), _) => format!(
            "this node's data at revision {}, with at least {} to {}: {}{}",
            newer.revision,
            counted(newer.writes, "newer write", "newer writes"),
            counted(newer.keys_written, "key", "keys"),
            Vec::from_iter(newer.keys.iter().take(NAMED).map(|key| visible(&key.0))).join(" "),
            if newer.keys.len() > NAMED { " …" } else { "" }
        ),
        (None, Some(own)) => format!(
            "this node's data at revision {own} or later. The newer writes could not be counted"
        ),
        (None, None) => {
            "this node's damaged data. `recover --apply` may be able to recover the writes made after the backup"
                .to_owned()
        }
    }
}
