//! What clients write besides keys: leases, users, roles, and the switch of authentication.

use std::collections::{BTreeMap, BTreeSet};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use prost::Message as _;

use super::{line::MAX_LISTED, log_entries};
use crate::{
    base::collections::CollectTree,
    formats::bolt::{self, Bucket},
    formats::pb::{
        authpb::{Role, User},
        leasepb::Lease,
        requestpb::InternalRaftRequest,
        wire::EntryRef,
    },
    keyspace::schema::{Store, auth, bucket},
};

/// A bucket, and the key of a record in it.
pub type Subject = (&'static str, Vec<u8>);

/// The bucket and the key under which etcd stores the lease `id`.
pub fn lease(id: i64) -> Subject {
    (bucket::LEASE, id.to_be_bytes().to_vec())
}

/// The bucket and the key under which etcd stores whether authentication is enabled.
fn auth_setting() -> Subject {
    (bucket::AUTH, auth::ENABLED.into())
}

/// The bucket and the key of the lease, user, role or authentication setting that `request` changes, or `None` if it changes none.
pub fn of(request: &InternalRaftRequest) -> Option<Subject> {
    let leases = [
        request.lease_grant.as_ref().map(|it| it.id),
        request.lease_revoke.as_ref().map(|it| it.id),
    ];
    let users = [
        request.auth_user_add.as_ref().map(|it| &it.name),
        request.auth_user_delete.as_ref().map(|it| &it.name),
        request.auth_user_change_password.as_ref().map(|it| &it.name),
        request.auth_user_grant_role.as_ref().map(|it| &it.user),
        request.auth_user_revoke_role.as_ref().map(|it| &it.name),
    ];
    let roles = [
        request.auth_role_add.as_ref().map(|it| &it.name),
        request.auth_role_delete.as_ref().map(|it| &it.role),
        request.auth_role_grant_permission.as_ref().map(|it| &it.name),
        request.auth_role_revoke_permission.as_ref().map(|it| &it.role),
    ];
    let leases = leases.into_iter().flatten().map(lease);
    let users = users.into_iter().flatten().map(|name| (bucket::AUTH_USERS, name.clone()));
    let roles = roles.into_iter().flatten().map(|name| (bucket::AUTH_ROLES, name.clone()));
    let switches = request.auth_enable.is_some() || request.auth_disable.is_some();
    leases.chain(users).chain(roles).chain(switches.then(auth_setting)).next()
}

/// Whether `request` can change keys, leases, users or roles.
pub fn is_write(request: &InternalRaftRequest) -> bool {
    request.writes().next().is_some() || of(request).is_some()
}

/// Whether one of the WAL `entries` can change keys, leases, users or roles.
pub fn has_write(entries: &[EntryRef<'_>]) -> bool {
    entries.iter().filter_map(log_entries::request).any(|request| is_write(&request))
}

/// Names the first few of these leases, users and roles for a message, for example `user alice`.
pub fn names(subjects: &BTreeSet<Subject>) -> Vec<String> {
    let name = |(name, key): &Subject| match (*name, <[u8; 8]>::try_from(key.as_slice())) {
        (bucket::LEASE, Ok(id)) => format!("lease {:x}", u64::from_be_bytes(id)),
        (bucket::AUTH_USERS, _) => format!("user {}", key.escape_ascii()),
        (bucket::AUTH_ROLES, _) => format!("role {}", key.escape_ascii()),
        _ => "the authentication setting".to_owned(),
    };
    subjects.iter().take(MAX_LISTED).map(name).collect()
}

/// All subjects of a db.
pub struct Subjects {
    /// The part of each record that is equal on all members.
    pub records: BTreeMap<Subject, Vec<u8>>,
    /// Each member of 3.4 salts a password itself.
    passwords: BTreeMap<Subject, Vec<u8>>,
    /// Counts the changes of users and roles.
    auth_revision: Vec<u8>,
}

impl Subjects {
    /// Reads the roles, users, leases and the authentication setting of `store`, in a form that is equal on all members. A lease keeps only
    /// its granted TTL. Password hashes are kept apart, because each member of etcd 3.4 salts them itself. A record that cannot be decoded
    /// keeps its raw bytes.
    pub fn read(store: &Store<'_>) -> Result<Self, bolt::Error> {
        let (mut records, mut passwords) = (BTreeMap::new(), BTreeMap::new());
        for name in [bucket::AUTH_ROLES, bucket::AUTH_USERS, bucket::LEASE] {
            for item in store.bucket(name)?.iter().flat_map(Bucket::items) {
                let item = item?;
                let subject = (name, item.key.to_vec());
                let comparable = match name {
                    bucket::AUTH_USERS => User::decode(item.value).ok().map(|mut user| {
                        passwords.insert(subject.clone(), std::mem::take(&mut user.password));
                        user.encode_to_vec()
                    }),
                    // A flag of its server decides whether a member stores the remaining time.
                    bucket::LEASE => {
                        Lease::decode(item.value).ok().map(|it| it.ttl.to_be_bytes().into())
                    }
                    _ => None,
                };
                records.insert(subject, comparable.unwrap_or_else(|| item.value.to_vec()));
            }
        }
        if auth::enabled(store)? {
            records.insert(auth_setting(), Vec::new());
        }
        let auth_revision = store.value(bucket::AUTH, auth::REVISION)?.unwrap_or_default().to_vec();
        Ok(Self { records, passwords, auth_revision })
    }

    /// Whether this db's leases, users, roles and authentication setting are as `request` would leave them. If the record that it changes
    /// is absent, either the request itself or one of the `later` WAL entries must remove it. Returns `false` for any other kind of
    /// request.
    pub fn has_effect_of(&self, request: &InternalRaftRequest, later: &[EntryRef<'_>]) -> bool {
        let Some(subject) = of(request) else { return false };
        let is_removal = |it: &InternalRaftRequest| {
            it.lease_revoke.is_some()
                || it.auth_user_delete.is_some()
                || it.auth_role_delete.is_some()
                || it.auth_disable.is_some()
        };
        let Some(record) = self.records.get(&subject).map(Vec::as_slice) else {
            // Searching the bytes for the name of a user or a role spares decoding most entries.
            let (bucket_name, key) = &subject;
            let finder = memchr::memmem::Finder::new(key);
            let candidates = later.iter().filter(|it| {
                matches!(*bucket_name, bucket::LEASE | bucket::AUTH)
                    || finder.find(it.data).is_some()
            });
            return is_removal(request)
                || candidates
                    .filter_map(log_entries::request)
                    .any(|it| is_removal(&it) && of(&it).as_ref() == Some(&subject));
        };
        let roles = || User::decode(record).unwrap_or_default().roles;
        let permissions = || Role::decode(record).unwrap_or_default().key_permission;
        if let Some(grant) = &request.auth_user_grant_role {
            roles().contains(&grant.role)
        } else if let Some(revoke) = &request.auth_user_revoke_role {
            !roles().contains(&revoke.role)
        } else if let Some(grant) = &request.auth_role_grant_permission {
            grant.perm.as_ref().is_some_and(|it| permissions().contains(it))
        } else if let Some(revoke) = &request.auth_role_revoke_permission {
            permissions()
                .iter()
                .all(|it| (&it.key, &it.range_end) != (&revoke.key, &revoke.range_end))
        } else if let Some(change) = &request.auth_user_change_password {
            // etcd 3.4 logs no hash.
            change.password.is_empty()
                && STANDARD.decode(&change.hashed_password).ok().as_ref()
                    == self.passwords.get(&subject)
        } else {
            !is_removal(request)
        }
    }

    /// The leases, users, roles and authentication setting in which this db and `other` differ, including those that only one has. Password
    /// hashes only count if the auth revisions differ, because each member of etcd 3.4 salts the same password differently.
    pub fn differing(&self, other: &Self) -> BTreeSet<Subject> {
        let differs = |subject: &&Subject| {
            self.records.get(*subject) != other.records.get(*subject)
                || (self.auth_revision != other.auth_revision
                    && self.passwords.get(*subject) != other.passwords.get(*subject))
        };
        self.records.keys().chain(other.records.keys()).filter(differs).cloned().collect_set()
    }

    /// Whether the leases, users and roles of this db can be an earlier state of the `later` ones. Either the auth revision has risen, or
    /// they differ only by changes that do not raise it: those of leases, and enabling authentication.
    pub fn may_precede(&self, later: &Self) -> bool {
        let keeps_auth_revision = |subject: &Subject| {
            subject.0 == bucket::LEASE
                || (*subject == auth_setting() && later.records.contains_key(subject))
        };
        self.auth_revision < later.auth_revision
            || self.differing(later).iter().all(keeps_auth_revision)
    }
}
