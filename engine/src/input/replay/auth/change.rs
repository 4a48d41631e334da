//! Applies requests that change users and roles. Source: etcd `server/auth/store.go`.

use super::{
    Auth, ROOT, UserPermissions, has_root_role,
    permission::{RolePermissions, is_valid},
};
use crate::{
    formats::pb::{
        authpb::{Permission, User, UserAddOptions},
        requestpb::{
            AuthRoleGrantPermissionRequest, AuthRoleRevokePermissionRequest, AuthUserAddRequest,
            AuthUserChangePasswordRequest, AuthUserGrantRoleRequest, AuthUserRevokeRoleRequest,
            InternalRaftRequest,
        },
    },
    input::replay::{Line, Refusal, Rules, password},
};

/// bcrypt ignores the rest of a longer password.
const MAX_PASSWORD_BYTES: usize = 72;

/// Refuses the arguments that only some patch releases accept.
pub(in crate::input::replay) fn check_arguments(
    rules: Rules,
    request: &InternalRaftRequest,
) -> Result<(), Refusal> {
    let permission = request.auth_role_grant_permission.as_ref().and_then(|it| it.perm.as_ref());
    if permission.is_some_and(|it| !is_valid(&it.key, &it.range_end))
        && rules.refuses_permission_for_empty_range()
    {
        return Err(Refusal::AuthManagement);
    }

    let new_password = request.auth_user_change_password.as_ref().map(|it| &it.password);
    let password = request.auth_user_add.as_ref().map(|it| &it.password).or(new_password);
    if password.is_some_and(|it| it.len() > MAX_PASSWORD_BYTES) && rules.refuses_long_password() {
        return Err(Refusal::Password);
    }
    Ok(())
}

impl Auth {
    /// Applies `request` if it is about authentication. Returns `None` otherwise.
    pub(in crate::input::replay) fn apply(
        &mut self,
        line: Line,
        request: &InternalRaftRequest,
    ) -> Option<Result<(), Refusal>> {
        let InternalRaftRequest {
            authenticate,
            auth_enable,
            auth_disable,
            auth_status,
            auth_user_add,
            auth_user_delete,
            auth_user_get,
            auth_user_change_password,
            auth_user_grant_role,
            auth_user_revoke_role,
            auth_user_list,
            auth_role_list,
            auth_role_add,
            auth_role_delete,
            auth_role_get,
            auth_role_grant_permission,
            auth_role_revoke_permission,
            ..
        } = request;

        let is_read_only = authenticate.is_some()
            || [auth_status, auth_user_list, auth_role_list].iter().any(|field| field.is_some())
            || auth_user_get.is_some()
            || auth_role_get.is_some();
        Some(if is_read_only {
            Ok(())
        } else if auth_enable.is_some() {
            self.enable()
        } else if auth_disable.is_some() {
            self.disable();
            Ok(())
        } else if let Some(add) = auth_user_add {
            self.add_user(line, add)
        } else if let Some(delete) = auth_user_delete {
            self.delete_user(&delete.name)
        } else if let Some(change) = auth_user_change_password {
            self.change_password(line, change)
        } else if let Some(grant) = auth_user_grant_role {
            self.grant_role(grant)
        } else if let Some(revoke) = auth_user_revoke_role {
            self.revoke_role(revoke)
        } else if let Some(add) = auth_role_add {
            self.add_role(&add.name)
        } else if let Some(delete) = auth_role_delete {
            self.delete_role(&delete.role)
        } else if let Some(grant) = auth_role_grant_permission {
            self.grant_permission(grant)
        } else if let Some(revoke) = auth_role_revoke_permission {
            self.revoke_permission(revoke)
        } else {
            return None;
        })
    }

    /// Increments the auth revision. Every accepted change does this, except enabling
    /// authentication.
    fn increment_revision(&mut self) {
        self.revision = self.revision.saturating_add(1);
        self.changed = true;
    }

    /// Enables authentication, which requires the user root with the role root.
    fn enable(&mut self) -> Result<(), Refusal> {
        if self.is_enabled() {
            return Ok(());
        }
        let root = self.user(ROOT).ok_or(Refusal::RootUserNotFound)?;
        if !has_root_role(root) {
            return Err(Refusal::RootRoleNotFound);
        }
        self.enabled = Some(true);
        self.changed = true;
        Ok(())
    }

    fn disable(&mut self) {
        if self.is_enabled() {
            self.enabled = Some(false);
            self.increment_revision();
        }
    }

    fn add_user(&mut self, line: Line, request: &AuthUserAddRequest) -> Result<(), Refusal> {
        if request.name.is_empty() {
            return Err(Refusal::UserEmpty);
        }
        if self.user(&request.name).is_some() {
            return Err(Refusal::UserExists);
        }

        let options = request.options.unwrap_or(UserAddOptions { no_password: false });
        let password = if options.no_password {
            Password::Hashed(Vec::new())
        } else {
            Password::of(line, &request.password, &request.hashed_password)?
        };

        let name = request.name.clone();
        let user = User {
            name: name.clone(),
            password: Vec::new(),
            roles: Vec::new(),
            options: Some(options),
        };
        self.users.insert(name.clone(), user);
        self.set_password(&name, password);
        self.increment_revision();
        Ok(())
    }

    /// Sets a user's password, unless the user was created without one.
    fn set_password(&mut self, name: &[u8], password: Password) {
        self.clear_passwords.remove(name);
        let Some(user) = self.users.get_mut(name) else { return };
        user.password = Vec::new();
        match password {
            _ if user.options.is_some_and(|options| options.no_password) => {}
            Password::Hashed(hashed) => user.password = hashed,
            Password::Clear(clear_text) => {
                self.clear_passwords.insert(name.to_vec(), clear_text);
            }
        }
    }

    fn delete_user(&mut self, name: &[u8]) -> Result<(), Refusal> {
        if self.is_enabled() && name == ROOT {
            return Err(Refusal::AuthManagement);
        }
        let user = self.users.remove(name).ok_or(Refusal::UserNotFound)?;
        self.clear_passwords.remove(name);
        self.cache.get_mut().remove(name);
        for role in &user.roles {
            self.remove_from_role(name, role);
        }
        self.increment_revision();
        Ok(())
    }

    /// Removes the user `name` from the users of `role`.
    fn remove_from_role(&mut self, name: &[u8], role: &[u8]) {
        if let Some(users) = self.role_users.get_mut(role) {
            users.remove(name);
            if users.is_empty() {
                self.role_users.remove(role);
            }
        }
    }

    fn change_password(
        &mut self,
        line: Line,
        request: &AuthUserChangePasswordRequest,
    ) -> Result<(), Refusal> {
        let user = self.user(&request.name).ok_or(Refusal::UserNotFound)?;
        // Invalid base64 is only refused if the password would be stored.
        let no_password = user.options.is_some_and(|options| options.no_password);
        let password = if no_password {
            Password::Hashed(Vec::new())
        } else {
            Password::of(line, &request.password, &request.hashed_password)?
        };
        self.set_password(&request.name, password);
        self.increment_revision();
        Ok(())
    }

    fn grant_role(&mut self, request: &AuthUserGrantRoleRequest) -> Result<(), Refusal> {
        // The role root can be granted without having been created.
        let role_exists = request.role == ROOT || self.roles.contains_key(&request.role);
        let user = self.users.get_mut(&request.user).ok_or(Refusal::UserNotFound)?;
        if !role_exists {
            return Err(Refusal::RoleNotFound);
        }

        if let Err(position) = user.roles.binary_search(&request.role) {
            user.roles.insert(position, request.role.clone());
            self.role_users.entry(request.role.clone()).or_default().insert(request.user.clone());
            self.cache.get_mut().remove(&request.user);
            self.increment_revision();
        }
        Ok(())
    }

    fn revoke_role(&mut self, request: &AuthUserRevokeRoleRequest) -> Result<(), Refusal> {
        if self.is_enabled() && request.name == ROOT && request.role == ROOT {
            return Err(Refusal::AuthManagement);
        }
        let user = self.users.get_mut(&request.name).ok_or(Refusal::UserNotFound)?;
        let before = user.roles.len();
        user.roles.retain(|role| *role != request.role);
        if user.roles.len() == before {
            return Err(Refusal::RoleNotGranted);
        }

        self.remove_from_role(&request.name, &request.role);
        self.cache.get_mut().remove(&request.name);
        self.increment_revision();
        Ok(())
    }

    fn add_role(&mut self, name: &[u8]) -> Result<(), Refusal> {
        if name.is_empty() {
            return Err(Refusal::RoleEmpty);
        }
        if self.roles.contains_key(name) {
            return Err(Refusal::RoleExists);
        }
        self.roles.insert(name.to_vec(), RolePermissions::default());
        self.increment_revision();
        Ok(())
    }

    /// Deletes a role, and takes it from all users who have it.
    fn delete_role(&mut self, name: &[u8]) -> Result<(), Refusal> {
        if self.is_enabled() && name == ROOT {
            return Err(Refusal::AuthManagement);
        }
        self.roles.remove(name).ok_or(Refusal::RoleNotFound)?;
        for user_name in self.role_users.remove(name).into_iter().flatten() {
            if let Some(user) = self.users.get_mut(&user_name) {
                user.roles.retain(|role| role != name);
            }
            self.cache.get_mut().remove(&user_name);
        }
        self.increment_revision();
        Ok(())
    }

    fn grant_permission(
        &mut self,
        request: &AuthRoleGrantPermissionRequest,
    ) -> Result<(), Refusal> {
        let permission = request.perm.as_ref().ok_or(Refusal::PermissionNotGiven)?;
        let role = self.roles.get_mut(&request.name).ok_or(Refusal::RoleNotFound)?;
        let added = role.grant(permission);
        self.update_cache(&request.name, |permissions, roles| {
            // If an existing permission changed its type, it may allow less than before.
            if !added {
                permissions.rebuild_range(permission, roles);
            }
            permissions.add(permission);
        });
        self.increment_revision();
        Ok(())
    }

    fn revoke_permission(
        &mut self,
        request: &AuthRoleRevokePermissionRequest,
    ) -> Result<(), Refusal> {
        let role = self.roles.get_mut(&request.role).ok_or(Refusal::RoleNotFound)?;
        if !role.revoke(&request.key, &request.range_end) {
            return Err(Refusal::PermissionNotGranted);
        }

        let AuthRoleRevokePermissionRequest { key, range_end, .. } = request.clone();
        let revoked = Permission { perm_type: 0, key, range_end };
        self.update_cache(&request.role, |permissions, roles| {
            permissions.rebuild_range(&revoked, roles)
        });
        self.increment_revision();
        Ok(())
    }

    /// Applies `change` to the cached permissions of all users who have `role`. `change` also
    /// receives all roles of the user.
    fn update_cache(
        &mut self,
        role: &[u8],
        change: impl Fn(&mut UserPermissions, &[&RolePermissions]),
    ) {
        let cache = self.cache.get_mut();
        if cache.is_empty() {
            return;
        }

        for user_name in self.role_users.get(role).into_iter().flatten() {
            if let Some(permissions) = cache.get_mut(user_name)
                && let Some(user) = self.users.get(user_name)
            {
                let roles: Vec<&RolePermissions> =
                    user.roles.iter().filter_map(|role| self.roles.get(role)).collect();
                change(permissions, &roles);
            }
        }
    }
}

/// A password, as stored in the log.
enum Password {
    /// The bcrypt hash, since 3.5.
    Hashed(Vec<u8>),
    /// The password in clear text, up to 3.4. Each member computes its own hash.
    Clear(Vec<u8>),
}

impl Password {
    /// Chooses between the clear text and the base64-encoded hash in a request. The clear text is
    /// used if there is no hash; since 3.5, it must also not be empty.
    fn of(line: Line, password: &[u8], hashed: &[u8]) -> Result<Self, Refusal> {
        if hashed.is_empty() && (line == Line::V3_4 || !password.is_empty()) {
            return Ok(Password::Clear(password.to_vec()));
        }
        password::from_base64(hashed).map(Password::Hashed).ok_or(Refusal::Password)
    }
}
