//! Tells the user what the cluster loses and regains if it is rolled back to an earlier state.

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

/// The number of items that a line usually names.
const MAX_NAMED: usize = 5;

/// Prints the time to which the cluster goes back, the objects that change, and the newer writes
/// that are moved away. It also stores them in `executor`, which reports them in its answer.
pub(super) fn show(
    host: &Host<'_>,
    console: Console<'_>,
    observation: &Observation,
    next: &Staged,
    executor: &mut PlanExecutor<'_>,
) {
    let time_and_age = |seconds: i64| {
        let age = (observation.now - seconds).max(0).unsigned_abs();
        let age = humantime::format_duration(Duration::from_secs(if age < 3600 {
            age
        } else {
            age / 60 * 60
        }));
        format!("{}, {age} ago", Time::from_seconds(seconds))
    };
    console.say(
        "goes back to: ",
        &match (next.time, observation.inputs.newest_write_time) {
            // The control plane may have been down before the backup.
            (Some(time), Some(modified)) if modified - time.seconds() > 60 => format!(
                "{} or later; the input was last written at {}",
                time_and_age(time.seconds()),
                time_and_age(modified)
            ),
            (Some(time), _) => time_and_age(time.seconds()),
            (None, Some(modified)) => {
                format!("an unknown time; the input was last written at {}", time_and_age(modified))
            }
            (None, None) => "an unknown time".to_owned(),
        },
    );

    executor.going_back = next.going_back.clone().filter(|_| !observation.has_lost_data());
    let query_current_objects = || {
        host.local_member()
            .ok()
            .filter(|_| !observation.has_lost_data())?
            .landmarks(host.node.prefix())
            .ok()
    };
    let differences = match &executor.going_back {
        Some(changes) => {
            for (label, objects) in [("objects that vanish: ", &changes.vanishing), ("objects that return: ", &changes.returning), ("objects that revert: ", &changes.changing)] {
                let mut counts = Vec::from_iter(&objects.counts);
                // The resources that controllers recreate come last.
                counts.sort_by_key(|(kind, count)| (matches!(kind.as_str(), "pods" | "replicasets" | "endpoints" | "endpointslices"), std::cmp::Reverse(**count)));
                say_list(console, label, &Vec::from_iter(counts.iter().map(|(kind, count)| format!("{kind} {count}"))), 2 * MAX_NAMED);
            }
            Some((changes.vanishing.clone(), changes.returning.clone()))
        }
        None => query_current_objects().map(|current| {
            console.say("not counted: ", "objects other than Nodes and volumes, because etcd is still modifying its data. To see which objects will change, take a new backup and compare the two backups with `etcdsnap kube diff`");
            (difference(&current, &next.landmarks), difference(&next.landmarks, &current))
        }),
    };

    if let Some((vanishing, returning)) = differences {
        say_list(console, "Nodes that vanish: ", &vanishing.nodes, MAX_NAMED);
        say_list(console, "Nodes that return: ", &returning.nodes, MAX_NAMED);
        say_list(console, "volumes that vanish: ", &vanishing.volumes, MAX_NAMED);
        say_list(console, "volumes that return: ", &returning.volumes, MAX_NAMED);
        executor
            .plan
            .data_dir_swap
            .iter_mut()
            .for_each(|journal| journal.vanishing_nodes.clone_from(&vanishing.nodes));
    } else {
        say_list(
            console,
            "afterwards, restart the kubelet on every node except these: ",
            &next.landmarks.nodes,
            4 * MAX_NAMED,
        );
    }

    if observation.data.has_db || observation.data.has_log {
        executor.newer_writes =
            host.node.newer_writes(next.revision, &host.reading, &host.context.ui);
        console.say(
            "moves away: ",
            &describe_old_data(
                executor.newer_writes.as_ref(),
                observation.revision(),
                next.revision,
            ),
        );
    }
}

/// Returns `objects` without the Nodes and volumes that `other` also has.
fn difference(objects: &Objects, other: &Objects) -> Objects {
    let mut remaining = objects.clone();
    remaining.nodes.retain(|name| !other.nodes.contains(name));
    remaining.volumes.retain(|name| !other.volumes.contains(name));
    remaining
}

/// Prints the first `limit` items and counts the others. Prints nothing if there are no items.
fn say_list(console: Console<'_>, label: &str, items: &[String], limit: usize) {
    let (named, more) = items.split_at(limit.min(items.len()));
    if !named.is_empty() {
        console.say(
            label,
            &(named.join(", ")
                + &if more.is_empty() {
                    String::new()
                } else {
                    format!(" and {} more", more.len())
                }),
        );
    }
}

/// Describes the data that the restore moves away, and its writes after `new_revision`.
fn describe_old_data(
    newer: Option<&NewerWrites>,
    old_revision: Option<i64>,
    new_revision: i64,
) -> String {
    match (newer, old_revision) {
        (Some(newer), _) if newer.writes == 0 => format!(
            "this node's data at revision {}, with no writes found after revision {new_revision}",
            newer.revision
        ),
        (Some(newer), _) => format!(
            "this node's data at revision {}, with at least {} to {}: {}{}",
            newer.revision,
            counted(newer.writes, "newer write", "newer writes"),
            counted(newer.keys_written, "key", "keys"),
            Vec::from_iter(newer.keys.iter().take(MAX_NAMED).map(|key| visible(&key.0))).join(" "),
            if newer.keys.len() > MAX_NAMED { " …" } else { "" }
        ),
        (None, Some(old_revision)) => format!(
            "this node's data at revision {old_revision} or later. The newer writes could not be counted"
        ),
        (None, None) => {
            "this node's damaged data. `recover --apply` may be able to recover the writes made after the backup"
                .to_owned()
        }
    }
}
