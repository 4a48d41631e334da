//! Grants, renews and revokes leases. They only expire after [`Served::start_leases`].
//!
//! Source: etcd `server/lease/lessor.go` and `server/etcdserver/api/v3rpc/lease.go`.

use std::{collections::BTreeMap, time::Duration};

use super::{Error, Served, state::State, write::Transaction};
use crate::{
    formats::pb::{
        leasepb::Lease,
        requestpb::{LeaseGrantRequest, LeaseRevokeRequest},
        rpcpb::{
            HeaderResponse, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
            LeaseLeasesResponse, LeaseStatus, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
        },
    },
    keyspace::schema::small,
};

impl Served {
    /// Returns all leases, in the order in which they would expire.
    ///
    /// # Errors
    /// If the file is damaged or has changed.
    pub fn leases(&self) -> Result<LeaseLeasesResponse, Error> {
        self.read(|state| {
            let mut leases = state.all_leases()?;
            leases.sort_by_key(|lease| (state.seconds_left(lease), lease.id));
            let leases = leases.iter().map(|lease| LeaseStatus { id: lease.id }).collect();
            Ok(LeaseLeasesResponse { header: Some(state.header()), leases })
        })
    }

    /// Returns the time that a lease has left, and its keys if they are asked for. As in etcd, an
    /// unknown lease has a time of −1.
    ///
    /// # Errors
    /// If the file is damaged or has changed.
    pub fn lease(
        &self,
        request: &LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse, Error> {
        self.read(|state| {
            let unknown = LeaseTimeToLiveResponse {
                header: Some(state.header()),
                id: request.id,
                ttl: -1,
                ..LeaseTimeToLiveResponse::default()
            };
            let Some(lease) = state.lease(request.id)? else { return Ok(unknown) };
            let keys = if request.keys {
                state.latest()?.leased_keys(|attached_to| attached_to == request.id)?
            } else {
                Vec::new()
            };
            let (ttl, granted_ttl) = (state.seconds_left(&lease), lease.ttl);
            Ok(LeaseTimeToLiveResponse { ttl, granted_ttl, keys, ..unknown })
        })
    }

    /// Grants a lease. If the request has no id, the server chooses one.
    ///
    /// # Errors
    /// As etcd, and [`Error::ReadOnly`] if the store does not accept writes.
    pub fn grant(&self, request: &LeaseGrantRequest) -> Result<LeaseGrantResponse, Error> {
        self.transact(|transaction| {
            let changes = transaction.changes()?;
            let id = if request.id == 0 { changes.new_lease_id() } else { request.id };
            changes.leases.grant(&LeaseGrantRequest { id, ..*request })?;
            let ttl = changes.leases.get(id).map_or(request.ttl, |lease| lease.ttl);
            changes.renew(id, ttl);
            Ok(LeaseGrantResponse { header: Some(transaction.state().header()), id, ttl })
        })
    }

    /// Revokes a lease, and deletes its keys.
    ///
    /// # Errors
    /// As etcd, [`Error::ReadOnly`] if the store does not accept writes, and if the file is damaged
    /// or has changed.
    pub fn revoke(&self, request: &LeaseRevokeRequest) -> Result<HeaderResponse, Error> {
        self.transact(|transaction| {
            if transaction.state().leases()?.get(request.id).is_none() {
                return Err(Error::NoLease);
            }
            transaction.end_lease(request.id)?;
            Ok(HeaderResponse { header: Some(transaction.state().header()) })
        })
    }

    /// Renews a lease, and reports its time to live.
    ///
    /// # Errors
    /// If the file is damaged or has changed.
    pub fn keep_alive(
        &self,
        request: &LeaseKeepAliveRequest,
    ) -> Result<LeaseKeepAliveResponse, Error> {
        self.transact(|transaction| {
            let (id, header) = (request.id, Some(transaction.state().header()));
            let lease = transaction.state().lease(id)?;
            // A server writes no raft entry for a renewal, so this does not count as a write.
            if let (Some(lease), Some(changes)) = (lease, &mut transaction.changes) {
                changes.renew(id, lease.ttl);
            }
            Ok(LeaseKeepAliveResponse { header, id, ttl: lease.map_or(0, |lease| lease.ttl) })
        })
    }

    /// Starts the countdown of all leases, as a server does when it becomes the leader. Call
    /// [`Served::expire_leases`] regularly from then on.
    ///
    /// # Errors
    /// [`Error::ReadOnly`] if the store does not accept writes, and if the file has changed.
    pub fn start_leases(&self) -> Result<(), Error> {
        self.transact(|transaction| {
            let leases = transaction.state().all_leases()?;
            let changes = transaction.changes.as_mut().ok_or(Error::ReadOnly)?;
            changes.deadlines = Some(BTreeMap::new());
            leases.iter().for_each(|lease| changes.renew(lease.id, initial_ttl(lease)));
            Ok(())
        })
    }

    /// Revokes the leases that have expired, each in a revision of its own.
    ///
    /// # Errors
    /// If the file is damaged or has changed.
    pub fn expire_leases(&self) -> Result<(), Error> {
        let is_expired = |state: State<'_>, id| state.time_left(id) == Some(Duration::ZERO);
        let expired: Vec<i64> = self.read(|state| {
            let ids = state.leases()?.iter().map(|lease| lease.id);
            Ok(ids.filter(|id| is_expired(state, *id)).collect())
        })?;
        // Check each lease again, because a client may have renewed or revoked it in between.
        expired.into_iter().try_for_each(|id| {
            self.transact(|transaction| {
                if is_expired(transaction.state(), id) { transaction.end_lease(id) } else { Ok(()) }
            })
        })
    }
}

impl Transaction<'_> {
    /// Removes an existing lease, and deletes its keys.
    fn end_lease(&mut self, id: i64) -> Result<(), Error> {
        let keys = self.state().latest()?.leased_keys(|attached_to| attached_to == id)?;
        self.delete_each(keys)?;
        let changes = self.changes()?;
        if let Some(deadlines) = &mut changes.deadlines {
            deadlines.remove(&id);
        }
        Ok(changes.leases.revoke(id)?)
    }
}

impl State<'_> {
    fn time_left(&self, id: i64) -> Option<Duration> {
        self.changes?.time_left(id)
    }

    /// The whole seconds that a lease has left.
    fn seconds_left(&self, lease: &Lease) -> i64 {
        self.time_left(lease.id).map_or(initial_ttl(lease), |left| left.as_secs().cast_signed())
    }

    /// Returns all leases. A store that does not accept writes reads them from the file each time.
    fn all_leases(&self) -> Result<Vec<Lease>, Error> {
        match self.leases() {
            Ok(leases) => Ok(leases.iter().copied().collect()),
            Err(_) => Ok(small::leases(&self.served.store()?)?.records),
        }
    }

    fn lease(&self, id: i64) -> Result<Option<Lease>, Error> {
        Ok(match self.leases() {
            Ok(leases) => leases.get(id).copied(),
            Err(_) => self.all_leases()?.into_iter().find(|lease| lease.id == id),
        })
    }
}

/// Returns the seconds that a server gives the lease when it starts: the remaining time from its
/// last checkpoint, or else its full time to live.
fn initial_ttl(lease: &Lease) -> i64 {
    if lease.remaining_ttl > 0 { lease.remaining_ttl } else { lease.ttl }
}
