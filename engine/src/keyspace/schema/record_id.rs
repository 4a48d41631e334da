//! Identifies the records of a db, and tells which of them a request changes.

use super::{auth, bucket};
use crate::formats::pb::requestpb::InternalRaftRequest;

/// Identifies a record of a db.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordId {
    pub bucket: &'static str,
    pub key: Vec<u8>,
}

impl RecordId {
    pub fn for_lease(lease_id: i64) -> Self {
        Self { bucket: bucket::LEASE, key: lease_id.to_be_bytes().to_vec() }
    }

    pub fn for_revision(encoded_revision: Vec<u8>) -> Self {
        Self { bucket: bucket::KEY, key: encoded_revision }
    }

    pub fn for_auth_enabled() -> Self {
        Self { bucket: bucket::AUTH, key: auth::ENABLED.into() }
    }

    pub fn is_lease(&self) -> bool {
        self.bucket == bucket::LEASE
    }
}

/// Whether `request` can change keys, leases, users or roles.
pub fn is_write(request: &InternalRaftRequest) -> bool {
    request.writes().next().is_some() || record_changed_by(request).is_some()
}

/// The lease, user, role or authentication setting that `request` changes, if any.
pub fn record_changed_by(request: &InternalRaftRequest) -> Option<RecordId> {
    if let Some(grant) = &request.lease_grant {
        return Some(RecordId::for_lease(grant.id));
    }
    if let Some(revoke) = &request.lease_revoke {
        return Some(RecordId::for_lease(revoke.id));
    }

    if let Some(user) = user_changed_by(request) {
        return Some(RecordId { bucket: bucket::AUTH_USERS, key: user.clone() });
    }
    if let Some(role) = role_changed_by(request) {
        return Some(RecordId { bucket: bucket::AUTH_ROLES, key: role.clone() });
    }

    let toggles_auth = request.auth_enable.is_some() || request.auth_disable.is_some();
    toggles_auth.then(RecordId::for_auth_enabled)
}

fn user_changed_by(request: &InternalRaftRequest) -> Option<&Vec<u8>> {
    let user_names = [
        request.auth_user_add.as_ref().map(|add| &add.name),
        request.auth_user_delete.as_ref().map(|delete| &delete.name),
        request.auth_user_change_password.as_ref().map(|change| &change.name),
        request.auth_user_grant_role.as_ref().map(|grant| &grant.user),
        request.auth_user_revoke_role.as_ref().map(|revoke| &revoke.name),
    ];
    user_names.into_iter().flatten().next()
}

fn role_changed_by(request: &InternalRaftRequest) -> Option<&Vec<u8>> {
    let role_names = [
        request.auth_role_add.as_ref().map(|add| &add.name),
        request.auth_role_delete.as_ref().map(|delete| &delete.role),
        request.auth_role_grant_permission.as_ref().map(|grant| &grant.name),
        request.auth_role_revoke_permission.as_ref().map(|revoke| &revoke.role),
    ];
    role_names.into_iter().flatten().next()
}
