//! Checks whether the user of a request has permission for it, as servers do when they apply the
//! request.
//!
//! [`PermissionChecker`] has one function for each kind of request. A replay calls them for the
//! entries of a log, and `serve` for the requests of clients.

use std::collections::HashMap;

use super::{
    Auth, has_root_role, permission,
    permission::{Coverage, RolePermissions},
};
use crate::{
    formats::pb::{
        authpb::PermissionType,
        kvpb::PutRequest,
        requestpb::{InternalRaftRequest, KeyWrite, RequestHeader},
        txnpb::{Request, RequestOp, TxnRequest},
    },
    input::replay::{
        Line, Refusal, Rules,
        kv::{KeyValues, Keys, LeaseKeys},
        txn::Reads,
    },
    keyspace::mvcc::Error,
};

/// The reason why a permission check did not pass: either the db is damaged or the request is
/// refused.
pub(crate) enum CheckError {
    Error(Error),
    Refused(Refusal),
}

impl From<Error> for CheckError {
    fn from(error: Error) -> Self {
        CheckError::Error(error)
    }
}

impl From<Refusal> for CheckError {
    fn from(refusal: Refusal) -> Self {
        CheckError::Refused(refusal)
    }
}

impl Auth {
    /// Checks whether the user in the request's header has permission for it. Source: etcd
    /// `apply_auth.go`.
    ///
    /// # Errors
    /// If the db is damaged. `Ok(Err(_))` means that the request is refused.
    pub(in crate::input::replay) fn permits(
        &self,
        rules: Rules,
        reads: Reads,
        request: &InternalRaftRequest,
        keys: &dyn Keys,
    ) -> Result<Result<(), Refusal>, Error> {
        if !self.is_enabled() {
            return Ok(Ok(()));
        }
        let anonymous = RequestHeader::default();
        let who = request.header.as_ref().unwrap_or(&anonymous);
        let asking = PermissionChecker { rules, reads, auth: self, keys, who };
        match asking.check_request(request) {
            Ok(()) => Ok(Ok(())),
            Err(CheckError::Refused(refusal)) => Ok(Err(refusal)),
            Err(CheckError::Error(error)) => Err(error),
        }
    }

    /// Whether every release must have permitted this earlier request. That is only known if users
    /// and roles have not changed since. The keys that a lease had are unknown, so a request with a
    /// lease only counts for root. `no_keys` must be an empty key space.
    pub(in crate::input::replay) fn has_permitted(
        &self,
        request: &InternalRaftRequest,
        no_keys: &dyn Keys,
    ) -> Result<bool, Error> {
        let Some(who) = request
            .header
            .as_ref()
            .filter(|it| self.is_enabled() && it.auth_revision == self.revision)
        else {
            return Ok(false);
        };

        let has_lease = request.lease_revoke.is_some()
            || request.writes().any(|it| matches!(it, KeyWrite::Put(put) if put.lease != 0));
        Ok(!needs_root_role(request)
            && (!has_lease || self.check_admin(who).is_ok())
            && self.permits(Rules::latest(Line::V3_7), Reads::Checked, request, no_keys)?.is_ok())
    }

    /// Whether a request was permitted, if these users and roles were in force when it was applied.
    /// Returns `None` if that depends on the release, on the member that received it, or on the
    /// keys of a lease.
    pub(crate) fn permits_in_every_release(&self, request: &InternalRaftRequest) -> Option<bool> {
        let no_keys = KeyValues::empty().ok()?;
        // These rules check the least.
        if self
            .permits(Rules::earliest(Line::V3_4), Reads::Dropped, request, &no_keys)
            .ok()?
            .is_err()
        {
            return Some(false);
        }
        self.has_permitted(request, &no_keys).ok()?.then_some(true)
    }

    /// Checks that the user in the header `who` has the role root.
    fn check_admin(&self, who: &RequestHeader) -> Result<(), Refusal> {
        if who.username.is_empty() {
            return Err(Refusal::UserEmpty);
        }
        match self.user(&who.username) {
            None => Err(Refusal::UserNotFound),
            Some(user) if has_root_role(user) => Ok(()),
            Some(_) => Err(Refusal::PermissionDenied),
        }
    }

    /// Checks that the user in the header `who` has `access` to all keys of a range.
    fn check_range(
        &self,
        who: &RequestHeader,
        key: &[u8],
        range_end: &[u8],
        access: PermissionType,
    ) -> Result<(), Refusal> {
        let key_range = permission::KeyRange::new(key, range_end);
        self.check_coverage(who, access, |coverage, _| coverage.covers_range(&key_range))
    }

    /// Like [`Auth::check_range`] for each key of `lease`, which must have keys. A key is only
    /// checked once, as long as the user's permissions are not reduced.
    fn check_lease_keys(
        &self,
        who: &RequestHeader,
        lease: i64,
        lease_keys: &LeaseKeys,
    ) -> Result<(), Refusal> {
        self.check_coverage(who, PermissionType::Write, |coverage, checked_counts| {
            let checked = checked_counts.entry(lease).or_default();
            let unchecked = lease_keys.attached.get(*checked..).unwrap_or_default().iter();
            let writable = unchecked.take_while(|key| {
                coverage.covers_range(&permission::KeyRange::new(key, &[]))
                    || !lease_keys.keys.contains(*key)
            });
            *checked = checked.saturating_add(writable.count());
            *checked >= lease_keys.attached.len()
        })
    }

    /// Checks that the user has signed in since the last auth change, and is root or passes
    /// `is_covered`. That function receives the keys to which the user has `access`, and the number
    /// of keys of each lease that were already checked. Both come from the cache.
    fn check_coverage(
        &self,
        who: &RequestHeader,
        access: PermissionType,
        is_covered: impl FnOnce(&Coverage, &mut HashMap<i64, usize>) -> bool,
    ) -> Result<(), Refusal> {
        if who.auth_revision == 0 {
            return Err(Refusal::UserEmpty);
        }
        if who.auth_revision < self.revision {
            return Err(Refusal::OldRevision);
        }
        let user = self.user(&who.username).ok_or(Refusal::PermissionDenied)?;
        if has_root_role(user) {
            return Ok(());
        }

        let mut cache = self.cache.lock();
        let permissions = cache.entry(user.name.clone()).or_default();
        let coverage = if access == PermissionType::Write {
            &mut permissions.write
        } else {
            &mut permissions.read
        };
        let coverage = coverage.get_or_insert_with(|| {
            let roles = user.roles.iter().filter_map(|role| self.roles.get(role));
            Coverage::of(roles.flat_map(RolePermissions::iter), access)
        });
        if is_covered(coverage, &mut permissions.leases) {
            Ok(())
        } else {
            Err(Refusal::PermissionDenied)
        }
    }
}

/// Checks the permissions of the user of one request. Each method checks one kind of request, and
/// does not execute it.
#[derive(Clone, Copy)]
pub(crate) struct PermissionChecker<'q> {
    /// The rules of the server.
    pub rules: Rules,
    /// Whether reads in a transaction are checked.
    pub reads: Reads,
    /// The users and roles. Authentication must be enabled.
    pub auth: &'q Auth,
    /// The keys, for those that are attached to a lease.
    pub keys: &'q dyn Keys,
    /// The user, or the default for a request without a user.
    pub who: &'q RequestHeader,
}

impl PermissionChecker<'_> {
    /// Calls the check for the kind of `request`. All users may make the other kinds.
    fn check_request(&self, request: &InternalRaftRequest) -> Result<(), CheckError> {
        if needs_root_role(request) {
            self.administer()?;
        } else if let Some(range) = &request.range {
            self.read(&range.key, &range.range_end)?;
        } else if let Some(put) = &request.put {
            self.put(put)?;
        } else if let Some(delete) = &request.delete_range {
            self.delete(&delete.key, &delete.range_end, delete.prev_kv)?;
        } else if let Some(txn) = &request.txn {
            self.txn(txn)?;
        } else if let Some(revoke) = &request.lease_revoke {
            self.lease(revoke.id)?;
        } else if let Some(get) = &request.auth_user_get {
            self.read_user(&get.name)?;
        } else if let Some(get) = &request.auth_role_get {
            self.read_role(&get.role)?;
        }
        Ok(())
    }

    /// Checks that the user has the role `root`.
    pub fn administer(&self) -> Result<(), Refusal> {
        self.auth.check_admin(self.who)
    }

    /// Checks a request for the roles of the user `name`. Users may read their own roles.
    pub fn read_user(&self, name: &[u8]) -> Result<(), Refusal> {
        if name == self.who.username { Ok(()) } else { self.administer() }
    }

    /// Checks a request for the permissions of the role `name`. Users may read the permissions of
    /// their own roles.
    pub fn read_role(&self, name: &[u8]) -> Result<(), Refusal> {
        let user = self.auth.user(&self.who.username);
        let has_role = user.is_some_and(|user| user.roles.iter().any(|role| role == name));
        if has_role { Ok(()) } else { self.administer() }
    }

    /// Checks a read of a key or a range.
    pub fn read(&self, key: &[u8], range_end: &[u8]) -> Result<(), Refusal> {
        self.auth.check_range(self.who, key, range_end, PermissionType::Read)
    }

    fn write(&self, key: &[u8], range_end: &[u8]) -> Result<(), Refusal> {
        self.auth.check_range(self.who, key, range_end, PermissionType::Write)
    }

    /// Checks a put, including its lease and the read that `prev_kv` implies.
    pub fn put(&self, put: &PutRequest) -> Result<(), CheckError> {
        self.write(&put.key, &[])?;
        self.lease(put.lease)?;
        if put.prev_kv {
            self.read(&put.key, &[])?;
        }
        Ok(())
    }

    /// Checks the deletion of a key or a range, including the read that `prev_kv` implies.
    pub fn delete(&self, key: &[u8], range_end: &[u8], prev_kv: bool) -> Result<(), Refusal> {
        self.write(key, range_end)?;
        if prev_kv { self.read(key, range_end) } else { Ok(()) }
    }

    /// To attach a key to a lease, or to revoke the lease, a user needs write permission for all
    /// keys of the lease. Root does not need it, but in early releases even root must have signed
    /// in since the last auth change.
    pub fn lease(&self, lease: i64) -> Result<(), CheckError> {
        let is_exempt = self.rules.exempts_root_from_lease_check() && self.administer().is_ok();
        if lease == 0 || is_exempt {
            return Ok(());
        }
        match self.keys.keys_of_lease(lease)? {
            Some(lease_keys) if !lease_keys.keys.is_empty() => {
                Ok(self.auth.check_lease_keys(self.who, lease, &lease_keys)?)
            }
            _ => Ok(()),
        }
    }

    /// Checks all conditions and operations of a transaction, whichever branch would be selected.
    pub fn txn(&self, txn: &TxnRequest) -> Result<(), CheckError> {
        let levels = if self.rules.checks_permissions_in_nested_txns() { usize::MAX } else { 1 };
        for (_, id, current) in txn.iter().filter(|(level, ..)| *level <= levels) {
            for compare in &current.compare {
                self.read(&compare.key, &compare.range_end)?;
            }
            for op in current.ops() {
                if !self.reads.ignore(id, op) {
                    self.op(op)?;
                }
            }
        }
        Ok(())
    }

    /// Checks one operation of a transaction. Nested transactions are checked separately.
    fn op(&self, op: &RequestOp) -> Result<(), CheckError> {
        match &op.request {
            Some(Request::Range(range)) => self.read(&range.key, &range.range_end)?,
            Some(Request::Put(put)) if self.rules.checks_whole_put_in_txn() => self.put(put)?,
            Some(Request::Put(put)) => self.write(&put.key, &[])?,
            Some(Request::DeleteRange(delete)) => {
                self.delete(&delete.key, &delete.range_end, delete.prev_kv)?;
            }
            Some(Request::Txn(_)) | None => {}
        }
        Ok(())
    }
}

/// Whether only the role `root` may make this request.
fn needs_root_role(request: &InternalRaftRequest) -> bool {
    request.auth_enable.is_some()
        || request.auth_disable.is_some()
        || request.auth_status.is_some()
        || request.auth_user_add.is_some()
        || request.auth_user_delete.is_some()
        || request.auth_user_change_password.is_some()
        || request.auth_user_grant_role.is_some()
        || request.auth_user_revoke_role.is_some()
        || request.auth_user_list.is_some()
        || request.auth_role_add.is_some()
        || request.auth_role_delete.is_some()
        || request.auth_role_grant_permission.is_some()
        || request.auth_role_revoke_permission.is_some()
        || request.auth_role_list.is_some()
}
