//! Package authpb: users and roles (`api/authpb/auth.proto`).

/// Options of a user. Missing for users that were created before 3.4.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct UserAddOptions {
    /// The user can only sign in with a certificate.
    #[prost(bool, tag = "1")]
    pub no_password: bool,
}

/// The value of a record in bucket `authUsers`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct User {
    /// The user's name.
    #[prost(bytes = "vec", tag = "1")]
    pub name: Vec<u8>,
    /// The bcrypt hash of the password, or empty for a user without a password.
    #[prost(bytes = "vec", tag = "2")]
    pub password: Vec<u8>,
    /// Names of the user's roles, sorted. These are bytes, although etcd's type is `string`:
    /// servers up to 3.6 accept any bytes.
    #[prost(bytes = "vec", repeated, tag = "3")]
    pub roles: Vec<Vec<u8>>,
    /// Options given when the user was added.
    #[prost(message, optional, tag = "4")]
    pub options: Option<UserAddOptions>,
}

/// The operations that a permission allows; etcd's `Permission.Type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum PermissionType {
    /// Reads and watches.
    Read = 0,
    /// Puts and deletes.
    Write = 1,
    /// Both reads and writes.
    ReadWrite = 2,
}

/// A permission on a key or a range of keys.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Permission {
    /// The allowed operations; etcd's `permType`.
    #[prost(enumeration = "PermissionType", tag = "1")]
    pub perm_type: i32,
    /// The key, or the first key of the range.
    #[prost(bytes = "vec", tag = "2")]
    pub key: Vec<u8>,
    /// Empty for `key` alone, a single zero byte for all keys from `key` on, otherwise the
    /// exclusive end of the range.
    #[prost(bytes = "vec", tag = "3")]
    pub range_end: Vec<u8>,
}

/// The value of a record in bucket `authRoles`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Role {
    /// The role's name.
    #[prost(bytes = "vec", tag = "1")]
    pub name: Vec<u8>,
    /// The permissions of the role, sorted by key; etcd's `keyPermission`.
    #[prost(message, repeated, tag = "2")]
    pub key_permission: Vec<Permission>,
}
