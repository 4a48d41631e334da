//! Reads the authentication settings, users and roles.

use std::path::Path;

use serde::Serialize;

use crate::{
    base::{finding::Finding, progress::Progress},
    error::Error,
    formats::pb::authpb,
    input::member::Options,
    jobs::{Answered, Input, ask_about_few, reading::json::base64},
    keyspace::schema::{
        Store,
        auth::{self as records, AuthRecord},
    },
};

/// The contents of the authentication buckets, without any password or password hash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Auth {
    /// Whether authentication is on.
    pub enabled: bool,
    /// The authentication revision, which counts changes to users, roles and the setting above.
    pub revision: u64,
    /// Users, ordered by name.
    pub users: Vec<User>,
    /// Roles, ordered by name.
    pub roles: Vec<Role>,
    /// Records that cannot be decoded.
    #[serde(skip)]
    pub findings: Vec<Finding>,
}

/// A user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct User {
    /// The user's name. Bytes that are not UTF-8 are replaced.
    pub name: String,
    /// Names of the user's roles.
    pub roles: Vec<String>,
    /// Whether a password is stored.
    pub password: bool,
    /// Whether the user was added without a password and authenticates only by certificate.
    pub no_password: bool,
}

/// A role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Role {
    /// The role's name. Bytes that are not UTF-8 are replaced.
    pub name: String,
    /// Permissions that the role grants.
    pub permissions: Vec<Permission>,
}

/// A permission for one key or a range of keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Permission {
    /// `READ`, `WRITE` or `READWRITE`, or the number if etcd has no name for it.
    pub r#type: String,
    /// The first key.
    #[serde(rename = "keyBase64", serialize_with = "base64")]
    pub key: Vec<u8>,
    /// The end of the range, exclusive. Empty for a single key; one zero byte for all keys from
    /// `key` on.
    #[serde(rename = "rangeEndBase64", serialize_with = "base64")]
    pub range_end: Vec<u8>,
}

/// Reads the authentication settings, users and roles.
///
/// # Errors
/// If the input cannot be read or a page is damaged.
pub fn auth(
    path: &Path,
    reading: &Options,
    progress: &dyn Progress,
) -> Result<Answered<Auth>, Error> {
    let question = |input: &Input| {
        let store = Store::new(input.sound_db(progress)?);
        let settings = records::settings(&store)?;
        let (users, roles) = (records::users(&store)?, records::roles(&store)?);
        let revision = settings.records.iter().find_map(|record| match record {
            AuthRecord::Revision(revision) => Some(*revision),
            AuthRecord::Enabled(_) => None,
        });
        let findings = [settings.findings, users.findings, roles.findings];
        Ok(Auth {
            enabled: settings.records.contains(&AuthRecord::Enabled(true)),
            revision: revision.unwrap_or_default(),
            users: users.records.iter().map(User::of).collect(),
            roles: roles.records.iter().map(Role::of).collect(),
            findings: findings.into_iter().flatten().collect(),
        })
    };
    ask_about_few(
        path,
        &super::at::options_for_unversioned(path, reading, progress)?,
        progress,
        question,
        |_| false,
    )
}

fn lossy_string(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

impl User {
    fn of(user: &authpb::User) -> Self {
        Self {
            name: lossy_string(&user.name),
            roles: user.roles.iter().map(|role| lossy_string(role)).collect(),
            password: !user.password.is_empty(),
            no_password: user.options.is_some_and(|options| options.no_password),
        }
    }
}

impl Role {
    fn of(role: &authpb::Role) -> Self {
        let permissions = role.key_permission.iter().map(Permission::of).collect();
        Self { name: lossy_string(&role.name), permissions }
    }
}

impl Permission {
    fn of(permission: &authpb::Permission) -> Self {
        use authpb::PermissionType::{Read, ReadWrite, Write};
        let kind = match authpb::PermissionType::try_from(permission.perm_type) {
            Ok(Read) => "READ".to_owned(),
            Ok(Write) => "WRITE".to_owned(),
            Ok(ReadWrite) => "READWRITE".to_owned(),
            Err(_) => permission.perm_type.to_string(),
        };
        Self { r#type: kind, key: permission.key.clone(), range_end: permission.range_end.clone() }
    }
}
