//! Reads the buckets `auth`, `authUsers` and `authRoles`.

use super::{Listed, RecordError, Store, bucket, small::decode};
use crate::{
    base::raw::Raw,
    formats::{bolt, pb::authpb},
};

/// The key of the setting that enables authentication. Its value is one byte, which is 1 if
/// enabled. The key is missing if authentication was never enabled.
pub const ENABLED: &str = "authEnabled";
/// The key of the auth revision, a big-endian `u64` that counts changes. It is 1 after the first
/// start.
pub const REVISION: &str = "authRevision";

/// One record of bucket `auth`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthRecord {
    /// Whether authentication is enabled.
    Enabled(bool),
    /// The auth revision.
    Revision(u64),
}

/// Returns the records of the bucket `auth`.
///
/// # Errors
/// If a page is damaged.
pub fn settings(store: &Store<'_>) -> Result<Listed<AuthRecord>, bolt::Error> {
    store.list(bucket::AUTH, |item| match item.key {
        key if key == ENABLED.as_bytes() => match item.value {
            [0] => Ok(AuthRecord::Enabled(false)),
            [1] => Ok(AuthRecord::Enabled(true)),
            other => Err(RecordError::Value {
                found: format!("{other:02x?}"),
                expected: "one byte, 0 or 1",
            }),
        },
        key if key == REVISION.as_bytes() => match item.value.len() {
            8 => Ok(AuthRecord::Revision(Raw::new(item.value).u64_be(0).unwrap_or_default())),
            len => Err(RecordError::Length { len, expected: 8 }),
        },
        key => Err(RecordError::Value {
            found: format!("key {:?}", String::from_utf8_lossy(key)),
            expected: "authEnabled or authRevision",
        }),
    })
}

/// Returns whether the server requires users to authenticate.
///
/// # Errors
/// If a page is damaged.
pub fn enabled(store: &Store<'_>) -> Result<bool, bolt::Error> {
    Ok(store.value(bucket::AUTH, ENABLED)? == Some(&[1]))
}

/// Returns the auth revision, or `None` if its record is missing or invalid.
pub(crate) fn revision(store: &Store<'_>) -> Result<Option<u64>, bolt::Error> {
    let value = store.value(bucket::AUTH, REVISION)?;
    Ok(value.and_then(|bytes| <[u8; 8]>::try_from(bytes).ok()).map(u64::from_be_bytes))
}

/// Returns all users, sorted by name.
///
/// # Errors
/// If a page is damaged.
pub fn users(store: &Store<'_>) -> Result<Listed<authpb::User>, bolt::Error> {
    store.list(bucket::AUTH_USERS, |item| {
        let user: authpb::User = decode("authpb.User", item.value)?;
        check_name(item.key, &user.name)?;
        Ok(user)
    })
}

/// Returns all roles, sorted by name.
///
/// # Errors
/// If a page is damaged.
pub fn roles(store: &Store<'_>) -> Result<Listed<authpb::Role>, bolt::Error> {
    store.list(bucket::AUTH_ROLES, |item| {
        let role: authpb::Role = decode("authpb.Role", item.value)?;
        check_name(item.key, &role.name)?;
        Ok(role)
    })
}

/// Checks that a user or a role is stored under its own name.
fn check_name(key: &[u8], name: &[u8]) -> Result<(), RecordError> {
    if key == name {
        return Ok(());
    }
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    Err(RecordError::KeyDiffers { key: text(key), value: text(name) })
}
