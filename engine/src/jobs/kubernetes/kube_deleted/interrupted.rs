//! Finds the Pods and Jobs that only ended because they were deleted.
//!
//! A kubelet stops the containers of a deleted Pod and reports the phase `Succeeded` or `Failed`
//! before the key is removed. The last version alone therefore does not show whether the work had
//! finished.

use std::collections::{HashMap, HashSet};

use super::show::{Item, Presenter, decode_item};
use crate::{error::Error, input::wal_changes::EffectOnKeys, kubernetes::kube::Object};

impl Presenter<'_, '_> {
    /// Returns the uids of the `chosen` objects that look finished, but were still running when
    /// their deletion began.
    pub(super) fn interrupted_uids(
        &self,
        chosen: &[Item<'_, '_>],
    ) -> Result<HashSet<String>, Error> {
        let (mut keys, mut was_running) = (HashSet::new(), HashMap::new());
        for item in chosen.iter().filter(|item| matches!(item.key.resource, "pods" | "jobs")) {
            let last = decode_item(self.search, item, None).and_then(Result::ok);
            if let Some(last) = last.filter(|it| it.is_finished() && is_being_deleted(it)) {
                keys.insert(item.etcd_key);
                // If no earlier version is left, the restart policy decides: with `Always`, a Pod
                // never finishes by itself.
                let restarts = last.text_at("/spec/restartPolicy") == Some("Always");
                was_running.insert(last.uid().to_owned(), restarts);
            }
        }
        if keys.is_empty() {
            return Ok(HashSet::new());
        }

        let mut consider = |etcd_key: &[u8], value: &[u8]| {
            // A finished object never runs again, so no two versions contradict each other.
            if let Some(version) = self.decode_value(etcd_key, value)
                && version.is_finished() != is_being_deleted(&version)
                && let Some(was_running) = was_running.get_mut(version.uid())
            {
                *was_running = !version.is_finished();
            }
        };
        for request in self.search.wal.requests() {
            self.search.progress.go_on()?;
            for write in request.writes.iter().filter(|write| keys.contains(write.key)) {
                if let Some(value) = write.value.filter(|_| write.effect != EffectOnKeys::Unchanged)
                {
                    consider(write.key, value);
                }
            }
        }
        if self.search.has_db {
            for record in self.history_puts(&|record| keys.contains(record.kv.key))? {
                consider(record.kv.key, record.kv.value);
            }
        }
        Ok(was_running.into_iter().filter_map(|(uid, running)| running.then_some(uid)).collect())
    }
}

fn is_being_deleted(object: &Object) -> bool {
    object.terminating_since().is_some()
}
