//! Tells from a stretch of the log alone whether each entry made a revision.

use std::collections::BTreeMap;

use hashbrown::{HashMap, HashSet};

use super::effects::{is_certain, may_fail};
use crate::{
    formats::pb::requestpb::{InternalRaftRequest, KeyWrite},
    input::replay::kv::Interval,
};

#[derive(Clone, Copy, Default)]
pub(super) struct Outlook {
    /// Whether a server may have refused it, for a reason outside the key space.
    pub may_fail: bool,
    /// Most puts succeed, and so do the deletions of keys that were put.
    pub is_likely: bool,
    pub is_certain: bool,
}

/// What the entries so far have left.
#[derive(Default)]
pub(super) struct Left {
    /// The lease of each key, and whether the key certainly exists.
    keys: BTreeMap<Vec<u8>, (i64, bool)>,
    attached: HashMap<i64, Vec<Vec<u8>>>,
    granted: HashSet<i64>,
}

impl Left {
    /// Returns `None` if `request` cannot make a revision. `may_refuse` is whether servers may have refused any write.
    pub fn apply(&mut self, request: &InternalRaftRequest, may_refuse: bool) -> Option<Outlook> {
        self.granted.extend(request.lease_grant.map(|grant| grant.id));
        let may_fail = may_refuse || may_fail(request, |id| self.granted.contains(&id));
        let puts = !may_fail && (request.put.is_some() || is_certain(request));
        let (mut outlook, mut deleted) =
            (Outlook { may_fail, is_likely: false, is_certain: puts }, Vec::new());
        for write in request.writes() {
            match write {
                KeyWrite::Put(put) => {
                    outlook.is_likely = true;
                    self.keys.insert(put.key.clone(), (put.lease, puts));
                    if put.lease != 0 {
                        self.attached.entry(put.lease).or_default().push(put.key.clone());
                    }
                }
                KeyWrite::Delete(delete) => {
                    let range = Interval::new(&delete.key, &delete.range_end);
                    let later = self.keys.range(delete.key.clone()..).map(|(key, _)| key);
                    deleted.extend(later.take_while(|key| range.contains(key)).cloned());
                }
            }
        }
        if let Some(revoke) = request.lease_revoke {
            self.granted.remove(&revoke.id);
            let attached = self.attached.remove(&revoke.id).into_iter().flatten();
            deleted
                .extend(attached.filter(|key| {
                    self.keys.get(key).is_some_and(|(lease, _)| *lease == revoke.id)
                }));
        }
        for (_, exists) in deleted.iter().filter_map(|key| self.keys.remove(key)) {
            outlook.is_likely = true;
            outlook.is_certain |= exists && !may_fail && request.txn.is_none();
        }
        (request.lease_revoke.is_some() || request.writes().next().is_some()).then_some(outlook)
    }
}
