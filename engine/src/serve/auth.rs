//! Lists users and roles. Passwords are never sent.

use super::{Error, Served};
use crate::{
    formats::pb::{
        authpb::{Permission, PermissionType},
        rpcpb::{AuthGetRequest, AuthNamesResponse, AuthRoleGetResponse, AuthStatusResponse},
    },
    keyspace::schema::auth::{self, AuthRecord},
};

impl Served {
    /// Returns whether the store has authentication enabled.
    ///
    /// # Errors
    /// If the file is damaged or has changed.
    pub fn auth_status(&self) -> Result<AuthStatusResponse, Error> {
        let read = || {
            let settings = auth::settings(&self.store()?)?.records;
            let revision = settings.iter().find_map(|record| match record {
                AuthRecord::Revision(revision) => Some(*revision),
                AuthRecord::Enabled(_) => None,
            });
            Ok(AuthStatusResponse {
                header: Some(self.header()),
                enabled: settings.contains(&AuthRecord::Enabled(true)),
                auth_revision: revision.unwrap_or_default(),
            })
        };
        self.if_unchanged(read())
    }

    /// Returns the names of all users.
    ///
    /// # Errors
    /// If the file is damaged or has changed.
    pub fn users(&self) -> Result<AuthNamesResponse, Error> {
        let read = || Ok(auth::users(&self.store()?)?.records);
        self.names_response(read().map(|users| users.into_iter().map(|user| user.name).collect()))
    }

    /// Returns the roles of a user.
    ///
    /// # Errors
    /// If there is no such user, or if the file is damaged or has changed.
    pub fn user(&self, request: &AuthGetRequest) -> Result<AuthNamesResponse, Error> {
        let read = || {
            let mut users = auth::users(&self.store()?)?.records.into_iter();
            users.find(|user| user.name == request.name.as_bytes()).ok_or(Error::NoUser)
        };
        self.names_response(read().map(|user| user.roles))
    }

    /// Returns the names of all roles.
    ///
    /// # Errors
    /// If the file is damaged or has changed.
    pub fn roles(&self) -> Result<AuthNamesResponse, Error> {
        let read = || Ok(auth::roles(&self.store()?)?.records);
        self.names_response(read().map(|roles| roles.into_iter().map(|role| role.name).collect()))
    }

    /// Returns the permissions of a role.
    ///
    /// # Errors
    /// If there is no such role, or if the file is damaged or has changed.
    pub fn role(&self, request: &AuthGetRequest) -> Result<AuthRoleGetResponse, Error> {
        let read = || {
            let mut roles = auth::roles(&self.store()?)?.records.into_iter();
            let role = roles.find(|role| role.name == request.name.as_bytes());
            let role = role.ok_or(Error::NoRole)?;
            // The role `root` may do everything, whatever is stored.
            let everything = Permission {
                perm_type: PermissionType::ReadWrite as i32,
                key: Vec::new(),
                range_end: vec![0],
            };
            let permissions = match role.name.as_slice() {
                b"root" => vec![everything],
                _ => role.key_permission,
            };
            Ok(AuthRoleGetResponse { header: Some(self.header()), permissions })
        };
        self.if_unchanged(read())
    }

    fn names_response(
        &self,
        names: Result<Vec<Vec<u8>>, Error>,
    ) -> Result<AuthNamesResponse, Error> {
        let header = Some(self.header());
        self.if_unchanged(names.map(|names| AuthNamesResponse { header, names }))
    }
}
