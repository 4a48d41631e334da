//! Reads and compares what clients write besides keys: leases, users, roles, and the authentication
//! setting.

use std::collections::{BTreeMap, BTreeSet};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use prost::Message as _;

use super::line::MAX_LISTED;
use crate::{
    formats::{
        bolt::{self, Bucket},
        pb::{
            authpb::{Role, User},
            leasepb::Lease,
            requestpb::InternalRaftRequest,
            wire::EntryRef,
        },
    },
    keyspace::schema::record_id::{RecordId, is_write, record_changed_by},
    keyspace::schema::{Store, auth, bucket, small::comparable_ttl},
};

impl RecordId {
    /// Names this record for a message, for example `user alice`.
    fn describe_lease_or_auth(&self) -> String {
        if self.is_lease()
            && let Ok(lease_id) = <[u8; 8]>::try_from(self.key.as_slice())
        {
            return format!("lease {:x}", u64::from_be_bytes(lease_id));
        }
        match self.bucket {
            bucket::AUTH_USERS => format!("user {}", self.key.escape_ascii()),
            bucket::AUTH_ROLES => format!("role {}", self.key.escape_ascii()),
            _ => "the authentication setting".to_owned(),
        }
    }
}

/// Whether `request` changes a user, a role or the authentication setting.
pub fn changes_auth(request: &InternalRaftRequest) -> bool {
    record_changed_by(request).is_some_and(|record_id| !record_id.is_lease())
}

/// Whether `request` removes a lease, a user or a role, or turns authentication off.
fn removes_record(request: &InternalRaftRequest) -> bool {
    request.lease_revoke.is_some()
        || request.auth_user_delete.is_some()
        || request.auth_role_delete.is_some()
        || request.auth_disable.is_some()
}

/// Whether one of the `entries` removes this lease, user, role or authentication setting.
fn is_record_removed_by(record_id: &RecordId, entries: &[EntryRef<'_>]) -> bool {
    // Searching the bytes for the name of a user or a role spares decoding most entries.
    let is_key_a_name = !matches!(record_id.bucket, bucket::LEASE | bucket::AUTH);
    let name_finder = memchr::memmem::Finder::new(&record_id.key);
    let candidates =
        entries.iter().filter(|entry| !is_key_a_name || name_finder.find(entry.data).is_some());

    candidates.filter_map(EntryRef::request).any(|request| {
        removes_record(&request) && record_changed_by(&request).as_ref() == Some(record_id)
    })
}

/// Removes the leases, users and roles that `entry` can change from `differing_records`. Only one
/// of two dbs has applied that entry, so it explains their difference.
pub fn remove_differences_explained_by(
    differing_records: &mut BTreeSet<RecordId>,
    entry: &EntryRef<'_>,
) {
    let Some(request) = entry.request() else { return };
    if let Some(record_id) = record_changed_by(&request) {
        differing_records.remove(&record_id);
    }

    // Deleting a role takes it from every user.
    let may_change_every_user = request.auth_role_delete.is_some();
    if may_change_every_user {
        differing_records.retain(|record_id| record_id.bucket != bucket::AUTH_USERS);
    }
}

/// Whether one of the WAL `entries` can change keys, leases, users or roles.
pub fn has_write(entries: &[EntryRef<'_>]) -> bool {
    entries.iter().filter_map(EntryRef::request).any(|request| is_write(&request))
}

/// Names the first few of these leases, users and roles for a message, for example `user alice`.
pub fn describe_leases_and_auth(record_ids: &BTreeSet<RecordId>) -> Vec<String> {
    record_ids.iter().take(MAX_LISTED).map(RecordId::describe_lease_or_auth).collect()
}

/// The leases, users, roles and authentication setting of a db.
pub struct LeasesAndAuth {
    /// The part of each record that is equal on all members.
    pub records: BTreeMap<RecordId, Vec<u8>>,
    /// The password hashes, which are kept apart because each member of etcd 3.4 salts them itself.
    password_hashes: BTreeMap<RecordId, Vec<u8>>,
    /// Counts the changes of users and roles.
    auth_revision: Vec<u8>,
}

impl LeasesAndAuth {
    /// Reads the roles, users, leases and the authentication setting of `store`, in a form that is
    /// equal on all members. A lease keeps only its granted TTL. Password hashes are kept apart,
    /// because each member of etcd 3.4 salts them itself. A record that cannot be decoded keeps its
    /// raw bytes.
    pub fn read(store: &Store<'_>) -> Result<Self, bolt::Error> {
        let mut records = BTreeMap::new();
        let mut password_hashes = BTreeMap::new();
        let has_such_records = |known: &bucket::Known| {
            matches!(known.part, bucket::Part::Leases | bucket::Part::Auth) && !known.has_settings
        };
        for bucket_name in bucket::names(has_such_records) {
            for item in store.bucket(bucket_name)?.iter().flat_map(Bucket::items) {
                let item = item?;
                let record_id = RecordId { bucket: bucket_name, key: item.key.to_vec() };

                let normalized_value = if bucket_name == bucket::AUTH_USERS
                    && let Ok(mut user) = User::decode(item.value)
                {
                    password_hashes.insert(record_id.clone(), std::mem::take(&mut user.password));
                    user.encode_to_vec()
                } else if bucket_name == bucket::LEASE
                    && let Ok(lease) = Lease::decode(item.value)
                {
                    // The flags of its server decide whether a member stores the remaining time,
                    // and how far it raises a short time to live.
                    comparable_ttl(&lease).to_be_bytes().to_vec()
                } else {
                    item.value.to_vec()
                };
                records.insert(record_id, normalized_value);
            }
        }

        if auth::enabled(store)? {
            records.insert(RecordId::for_auth_enabled(), Vec::new());
        }
        let auth_revision = store.value(bucket::AUTH, auth::REVISION)?.unwrap_or_default().to_vec();
        Ok(Self { records, password_hashes, auth_revision })
    }

    pub fn contains(&self, record_id: &RecordId) -> bool {
        self.records.contains_key(record_id)
    }

    /// Whether this db's leases, users, roles and authentication setting are as `request` would
    /// leave them. If the record that it changes is absent, either the request itself or one of the
    /// `later_entries` must remove it. Returns `false` for any other kind of request.
    pub fn has_effect_of(
        &self,
        request: &InternalRaftRequest,
        later_entries: &[EntryRef<'_>],
    ) -> bool {
        let Some(record_id) = record_changed_by(request) else { return false };
        let Some(record) = self.records.get(&record_id).map(Vec::as_slice) else {
            return removes_record(request) || is_record_removed_by(&record_id, later_entries);
        };

        let stored_roles = || User::decode(record).unwrap_or_default().roles;
        let stored_permissions = || Role::decode(record).unwrap_or_default().key_permission;
        if let Some(grant) = &request.auth_user_grant_role {
            stored_roles().contains(&grant.role)
        } else if let Some(revoke) = &request.auth_user_revoke_role {
            !stored_roles().contains(&revoke.role)
        } else if let Some(grant) = &request.auth_role_grant_permission {
            grant.perm.as_ref().is_some_and(|permission| stored_permissions().contains(permission))
        } else if let Some(revoke) = &request.auth_role_revoke_permission {
            !stored_permissions().iter().any(|permission| {
                permission.key == revoke.key && permission.range_end == revoke.range_end
            })
        } else if let Some(change) = &request.auth_user_change_password {
            // etcd 3.4 logs no hash.
            let request_has_only_hash = change.password.is_empty();
            request_has_only_hash
                && STANDARD.decode(&change.hashed_password).ok().as_ref()
                    == self.password_hashes.get(&record_id)
        } else {
            !removes_record(request)
        }
    }

    /// The leases, users, roles and authentication setting in which this db and `other` differ,
    /// including those that only one has. Password hashes only count if the auth revisions differ,
    /// because each member of etcd 3.4 salts the same password differently.
    pub fn differences_from(&self, other: &Self) -> BTreeSet<RecordId> {
        let has_same_auth_revision = self.auth_revision == other.auth_revision;
        let differs = |record_id: &&RecordId| {
            self.records.get(*record_id) != other.records.get(*record_id)
                || (!has_same_auth_revision
                    && self.password_hashes.get(*record_id)
                        != other.password_hashes.get(*record_id))
        };

        let all_record_ids = self.records.keys().chain(other.records.keys());
        all_record_ids.filter(differs).cloned().collect()
    }

    /// Whether the leases, users and roles of this db can be an earlier state of the `later` ones.
    /// Either the auth revision has risen, or they differ only by changes that do not raise it:
    /// those of leases, and enabling authentication.
    pub fn may_precede(&self, later: &Self) -> bool {
        if self.auth_revision < later.auth_revision {
            return true;
        }

        let keeps_auth_revision = |record_id: &RecordId| {
            let was_auth_turned_on =
                *record_id == RecordId::for_auth_enabled() && later.contains(record_id);
            record_id.is_lease() || was_auth_turned_on
        };
        self.differences_from(later).iter().all(keeps_auth_revision)
    }
}
