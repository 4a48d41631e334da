//! Leases while entries are applied. Leases do not expire during a replay; only a revocation ends
//! them.

use std::collections::BTreeMap;

use prost::Message;

use super::{Refusal, error::Error};
use crate::{
    formats::pb::{leasepb::Lease, requestpb::LeaseGrantRequest},
    keyspace::schema::{Store, small},
};

/// The longest time to live that a server grants, in seconds.
pub(crate) const MAX_TTL: i64 = 9_000_000_000;
/// The shortest time to live, in seconds: one and a half election timeouts, which is 2 with the
/// default settings.
pub(crate) const MIN_TTL: i64 = 2;

/// The leases of a member.
#[derive(Clone, Debug, Default)]
pub struct Leases {
    /// Sorted by id as an unsigned number, as in the bucket.
    leases: BTreeMap<u64, Lease>,
    /// Number of leases with a stored remaining time.
    checkpointed: usize,
    changed: bool,
}

impl Leases {
    /// Loads the leases of a db.
    ///
    /// # Errors
    /// If a page or record is damaged.
    pub fn load(store: &Store<'_>) -> Result<Self, Error> {
        let leases = super::error::require_intact(small::leases(store)?)?;
        let leases: BTreeMap<u64, Lease> =
            leases.into_iter().map(|lease| (lease.id.cast_unsigned(), lease)).collect();
        let checkpointed = leases.values().filter(|lease| lease.remaining_ttl != 0).count();
        Ok(Self { leases, checkpointed, changed: false })
    }

    /// Whether the lease exists.
    pub fn contains(&self, id: i64) -> bool {
        self.leases.contains_key(&id.cast_unsigned())
    }

    /// The lease, or `None` if it does not exist.
    pub(crate) fn get(&self, id: i64) -> Option<&Lease> {
        self.leases.get(&id.cast_unsigned())
    }

    /// All leases, in the order of the bucket.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Lease> {
        self.leases.values()
    }

    /// Grants a lease.
    ///
    /// # Errors
    /// If the id is 0 or already exists, or the time to live is too long.
    pub fn grant(&mut self, request: &LeaseGrantRequest) -> Result<(), Refusal> {
        let LeaseGrantRequest { id, ttl } = *request;
        if id == 0 {
            return Err(Refusal::LeaseNotFound { lease: id });
        }
        if ttl > MAX_TTL {
            return Err(Refusal::LeaseTtl { ttl });
        }
        if self.contains(id) {
            return Err(Refusal::LeaseExists { lease: id });
        }

        let lease = Lease { id, ttl: ttl.max(MIN_TTL), remaining_ttl: 0 };
        self.leases.insert(id.cast_unsigned(), lease);
        self.changed = true;
        Ok(())
    }

    /// Revokes a lease. The caller must delete its keys.
    ///
    /// # Errors
    /// If the lease does not exist.
    pub fn revoke(&mut self, id: i64) -> Result<(), Refusal> {
        let revoked = self.leases.remove(&id.cast_unsigned());
        let revoked = revoked.ok_or(Refusal::LeaseNotFound { lease: id })?;
        self.update_checkpoint_count(revoked.remaining_ttl, 0);
        self.changed = true;
        Ok(())
    }

    /// Stores the remaining time of a lease, in seconds. Only call this if the server would store
    /// it.
    pub fn checkpoint(&mut self, id: i64, remaining_ttl: i64) {
        if let Some(lease) = self.leases.get_mut(&id.cast_unsigned()) {
            let before = std::mem::replace(&mut lease.remaining_ttl, remaining_ttl);
            self.update_checkpoint_count(before, remaining_ttl);
            self.changed = true;
        }
    }

    /// Updates `checkpointed` after a lease's remaining time changed from `old_ttl` to
    /// `remaining_ttl`.
    fn update_checkpoint_count(&mut self, old_ttl: i64, remaining_ttl: i64) {
        let others = self.checkpointed.saturating_sub(usize::from(old_ttl != 0));
        self.checkpointed = others.saturating_add(usize::from(remaining_ttl != 0));
    }

    /// Whether any lease has a stored remaining time.
    pub fn has_checkpoint(&self) -> bool {
        self.checkpointed > 0
    }

    /// The new content of bucket `lease`, or `None` if it has not changed.
    pub fn records(&self) -> Option<impl Iterator<Item = ([u8; 8], Vec<u8>)> + '_> {
        self.changed.then(|| {
            self.leases.iter().map(|(id, lease)| (id.to_be_bytes(), lease.encode_to_vec()))
        })
    }
}
