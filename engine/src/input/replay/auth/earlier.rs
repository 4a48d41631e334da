//! Derives what users were permitted to do before the last changes of users and roles.

use super::{Auth, Cache, ROOT};
use crate::formats::pb::{authpb::User, requestpb::InternalRaftRequest};

impl Auth {
    pub(crate) fn revision(&self) -> u64 {
        self.revision
    }

    /// Takes back the request `change`, so that only the permissions remain which certainly existed
    /// before it. `was_accepted` is set if it is proven to have raised the auth revision.
    ///
    /// The result only serves [`Auth::proves_permission`].
    pub(crate) fn undo(&mut self, change: &InternalRaftRequest, was_accepted: bool) {
        if let Some(add) = &change.auth_user_add {
            self.users.remove(&add.name);
        }
        if let Some(grant) = &change.auth_user_grant_role
            && let Some(user) = self.users.get_mut(&grant.user)
        {
            user.roles.retain(|role| *role != grant.role);
        }
        if let Some(revoke) = change.auth_user_revoke_role.as_ref().filter(|_| was_accepted) {
            self.assign_role(&revoke.name, &revoke.role);
        }
        if let Some(add) = &change.auth_role_add {
            self.roles.remove(&add.name);
        }
        if let Some(grant) = &change.auth_role_grant_permission
            && let Some((role, permission)) =
                self.roles.get_mut(&grant.name).zip(grant.perm.as_ref())
        {
            role.revoke(&permission.key, &permission.range_end);
        }

        // etcd permits everything while authentication is off, and protects root while it is on.
        self.enabled = Some(true);
        self.assign_role(ROOT, ROOT);
        self.cache = Cache::default();
    }

    /// Gives `role` to a user without any check, and creates the user if necessary.
    fn assign_role(&mut self, name: &[u8], role: &[u8]) {
        let new_user = || User { name: name.to_vec(), ..User::default() };
        let roles = &mut self.users.entry(name.to_vec()).or_insert_with(new_user).roles;
        if let Err(position) = roles.binary_search_by(|assigned| assigned.as_slice().cmp(role)) {
            roles.insert(position, role.to_vec());
        }
    }

    /// Whether every release has permitted `request`, if the auth revision was at most `revision`.
    pub(crate) fn proves_permission(
        &mut self,
        request: &InternalRaftRequest,
        revision: u64,
    ) -> bool {
        self.revision = revision;
        self.permits_in_every_release(request) == Some(true)
    }
}
