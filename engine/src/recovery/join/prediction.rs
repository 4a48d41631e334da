//! Predicts from consecutive WAL entries alone whether each of them created a revision.

use std::collections::BTreeMap;

use hashbrown::{HashMap, HashSet};

use super::requests::{always_creates_revision, request_may_fail};
use crate::{
    formats::pb::{
        kvpb::PutRequest,
        requestpb::{InternalRaftRequest, KeyWrite},
    },
    input::replay::kv::Interval,
};

/// What the entries alone show about the outcome of one request.
#[derive(Clone, Copy)]
pub(super) struct WritePrediction {
    /// Whether a server may have refused the request, for a reason outside the key space.
    pub may_fail: bool,
    /// Whether it probably creates a revision. Most puts succeed, and so do the deletions of keys
    /// that were put.
    pub likely_creates_revision: bool,
    pub certainly_creates_revision: bool,
}

struct PredictedKey {
    lease: i64,
    certainly_exists: bool,
}

/// Tracks the keys and leases that the entries so far have left.
#[derive(Default)]
pub(super) struct NewRevisionPredictor {
    keys: BTreeMap<Vec<u8>, PredictedKey>,
    keys_by_lease: HashMap<i64, Vec<Vec<u8>>>,
    granted_leases: HashSet<i64>,
}

impl NewRevisionPredictor {
    /// Predicts whether `request` creates a revision, and applies it to the tracked keys and
    /// leases. It must be called for every request in order, including those that write no key.
    pub fn simulate_request(
        &mut self,
        request: &InternalRaftRequest,
        server_may_refuse_writes: bool,
    ) -> WritePrediction {
        if let Some(grant) = request.lease_grant {
            self.granted_leases.insert(grant.id);
        }

        let may_fail = server_may_refuse_writes
            || request_may_fail(request, |lease| self.granted_leases.contains(&lease));
        let certainly_puts =
            !may_fail && (request.put.is_some() || always_creates_revision(request));
        let certainly_deletes = !may_fail && request.txn.is_none();
        let mut prediction = WritePrediction {
            may_fail,
            likely_creates_revision: false,
            certainly_creates_revision: certainly_puts,
        };

        let mut deleted_keys = Vec::new();
        for write in request.writes() {
            match write {
                KeyWrite::Put(put) => {
                    prediction.likely_creates_revision = true;
                    self.put_key(put, certainly_puts);
                }
                KeyWrite::Delete(delete) => {
                    let range = Interval::new(&delete.key, &delete.range_end);
                    let from_start = self.keys.range(delete.key.clone()..).map(|(key, _)| key);
                    deleted_keys.extend(from_start.take_while(|key| range.contains(key)).cloned());
                }
            }
        }
        if let Some(revoke) = request.lease_revoke {
            self.granted_leases.remove(&revoke.id);
            deleted_keys.extend(self.take_keys_of_lease(revoke.id));
        }

        for key in &deleted_keys {
            let Some(deleted) = self.keys.remove(key) else { continue };
            prediction.likely_creates_revision = true;
            prediction.certainly_creates_revision |= deleted.certainly_exists && certainly_deletes;
        }

        prediction
    }

    fn put_key(&mut self, put: &PutRequest, certainly_exists: bool) {
        self.keys.insert(put.key.clone(), PredictedKey { lease: put.lease, certainly_exists });
        if put.lease != 0 {
            self.keys_by_lease.entry(put.lease).or_default().push(put.key.clone());
        }
    }

    fn take_keys_of_lease(&mut self, lease: i64) -> Vec<Vec<u8>> {
        let mut keys = self.keys_by_lease.remove(&lease).unwrap_or_default();
        keys.retain(|key| self.keys.get(key).is_some_and(|current| current.lease == lease));
        keys
    }
}
