//! Summarises the next data of a node, and finds the objects that vanish or return when it replaces
//! the present data.

use std::collections::BTreeMap;

use serde::Serialize;

use super::{Node, unasked::is_routine};
use crate::{
    base::{progress::Progress, time::Time},
    error::Error,
    input::member::Options,
    jobs::Input,
    keyspace::mvcc::{Change, Diff, KeySpace, Side, View},
    keyspace::schema::Store,
    kubernetes::kube::{Object, ObjectKey},
};

/// A summary of a set of Kubernetes objects and other keys.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Objects {
    /// Their number for each resource. Other keys count as `keys`, and heartbeats and events not at
    /// all.
    pub counts: BTreeMap<String, u64>,
    /// The names of the Nodes.
    pub nodes: Vec<String>,
    /// The names of the PersistentVolumes.
    pub volumes: Vec<String>,
}

/// How the next data differs from the present one.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct GoingBack {
    /// What only the present data has.
    pub vanishing: Objects,
    /// What only the next data has.
    pub returning: Objects,
    /// What both have, but in different versions.
    pub changing: Objects,
}

impl Objects {
    /// Counts `key`, which names an object if it lies below `prefix`.
    pub fn add(&mut self, prefix: &str, key: &[u8]) {
        let object = ObjectKey::parse(prefix, key);
        if is_routine(prefix, key) || object.is_some_and(|it| it.is_internal()) {
            return;
        }
        *self.counts.entry(object.map_or("keys", |it| it.resource).to_owned()).or_default() += 1;
        match object.map(|it| (it.group, it.resource, it.name)) {
            Some(("", "nodes", name)) => self.nodes.push(name.to_owned()),
            Some(("", "persistentvolumes", name)) => self.volumes.push(name.to_owned()),
            _ => {}
        }
    }
}

impl Node {
    /// Summarises the namespaces, Nodes and volumes in `view`. Kubernetes stores Nodes under the
    /// name `minions`.
    pub(super) fn landmarks(&self, view: &View<'_>) -> Objects {
        let mut objects = Objects::default();
        for resource in ["namespaces", "minions", "persistentvolumes"] {
            view.keys(format!("{}/{resource}/", self.prefix()).as_bytes())
                .iter()
                .for_each(|key| objects.add(self.prefix(), key));
        }
        objects
    }

    /// Returns when the control plane last renewed a Lease in `view`. It does that every few
    /// seconds, so this dates the state.
    pub(super) fn last_heartbeat(&self, input: &Input, view: &View<'_>) -> Option<Time> {
        let leases = view.prefix(format!("{}/leases/kube-system/", self.prefix()).as_bytes());
        let (_, last) = leases.flatten().max_by_key(|(_, record)| record.kv.mod_revision)?;
        let lease = Object::decode(&input.values().get(last.kv.value).ok()?).ok()?;
        Time::parse(lease.json()["spec"]["renewTime"].as_str()?)
    }

    /// Compares the node's data with `input` at `revision`. Returns `None` if that data is damaged,
    /// or etcd changes it too fast.
    pub(super) fn going_back(
        &self,
        input: &Input,
        revision: Option<i64>,
        reading: &Options,
        progress: &dyn Progress,
    ) -> Option<GoingBack> {
        self.query_store(reading, progress, |store, _| {
            let (present, next) =
                (KeySpace::open(store)?, KeySpace::open(&Store::new(input.db()?))?);
            let diff = Diff::between(
                Side { space: &present, revision: None },
                Side { space: &next, revision },
                b"",
                progress,
            )?;

            let mut changes = GoingBack::default();
            for difference in diff.differences() {
                let difference = difference?;
                let [old_revision, new_revision] = [difference.before, difference.after]
                    .map(|record| record.map(|it| it.kv.mod_revision));
                let objects = match difference.change {
                    Change::Added => &mut changes.returning,
                    Change::Removed => &mut changes.vanishing,
                    // The outline of a compressed snapshot has no values to compare.
                    Change::Changed if old_revision == new_revision => continue,
                    Change::Changed => &mut changes.changing,
                };
                objects.add(self.prefix(), difference.key);
            }
            Ok::<_, Error>(changes)
        })
    }
}
