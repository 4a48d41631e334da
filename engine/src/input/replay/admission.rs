//! Decides whether a server accepts a request, before it executes it.

use super::{
    Error, Line, Refusal, Rules,
    alarm::{Permissions, Restrictions},
    auth::{Auth, check_arguments},
    kv::KeyValues,
    txn::{self, Reads},
};
use crate::formats::pb::requestpb::InternalRaftRequest;

/// A server, as far as it matters for that decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Admission {
    pub rules: Rules,
    pub restrictions: Restrictions,
    pub reads: Reads,
}

impl Admission {
    /// A server of the tested release of `line` that has no client to answer.
    pub fn new(line: Line, restrictions: Restrictions) -> Self {
        Self { rules: Rules::tested(line), restrictions, reads: Reads::of(line) }
    }

    /// The same server with the earliest and with the latest patch release of its line, if they can
    /// treat `request` differently.
    pub fn of_other_patches(
        self,
        request: &InternalRaftRequest,
        auth: &Auth,
    ) -> impl Iterator<Item = Self> {
        let (line, mut restrictions) = (self.rules.line, self.restrictions);
        let changes_auth = request.auth_role_grant_permission.is_some()
            || request.auth_user_add.is_some()
            || request.auth_user_change_password.is_some();
        let may_differ = auth.is_enabled() || restrictions.no_space || changes_auth;

        if restrictions.permissions == Permissions::CheckedSince3_5_36 {
            restrictions.permissions = Permissions::Ignored;
        }
        let earliest = Self { rules: Rules::earliest(line), restrictions, ..self };
        let latest = Self { rules: Rules::latest(line), ..self };
        [earliest, latest].into_iter().filter(move |_| may_differ)
    }

    /// Checks permissions and alarms. etcd checks alarms first, but the order only changes the
    /// reason.
    pub fn check(
        self,
        request: &InternalRaftRequest,
        auth: &Auth,
        keys: &KeyValues<'_>,
    ) -> Result<Result<(), Refusal>, Error> {
        let permitted = match self.restrictions.checks_permissions() {
            true => auth.permits(self.rules, self.reads, request, keys)?,
            false => Ok(()),
        };
        Ok(permitted
            .and_then(|()| self.check_alarms(request))
            .and_then(|()| check_arguments(self.rules, request)))
    }

    /// Refuses `request` if an active alarm forbids it.
    pub fn check_alarms(self, request: &InternalRaftRequest) -> Result<(), Refusal> {
        let adds_data = request.put.is_some() || request.lease_grant.is_some();
        let uses_keys_or_leases = adds_data
            || request.range.is_some()
            || request.delete_range.is_some()
            || request.txn.is_some()
            || request.compaction.is_some()
            || request.lease_revoke.is_some();
        if self.restrictions.corrupt && uses_keys_or_leases {
            return Err(Refusal::Corrupt);
        }

        let has_cost = || request.txn.as_ref().is_some_and(|txn| txn::cost(txn, self.rules) > 0);
        if self.restrictions.no_space && (adds_data || has_cost()) {
            return Err(Refusal::NoSpace);
        }
        Ok(())
    }
}
