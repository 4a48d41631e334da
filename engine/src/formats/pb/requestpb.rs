//! Package etcdserverpb: the message in every entry, and requests for leases, alarms and
//! authentication (`api/etcdserverpb/{raft_internal,rpc,etcdserver}.proto`).
//!
//! Names, passwords and data of the v2 API are bytes, although etcd's type is `string`: its servers
//! up to 3.6 also accept invalid UTF-8.

use super::{
    authpb::{Permission, UserAddOptions},
    etcdserverpb::AlarmType,
    kvpb::{CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest},
    membershippb::{
        ClusterMemberAttrSetRequest, ClusterVersionSetRequest, DowngradeInfoSetRequest,
        DowngradeVersionTestRequest,
    },
    txnpb::TxnRequest,
};

/// The sender of a request.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RequestHeader {
    /// Id of the request; etcd's `ID`.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The user name, or empty without authentication.
    #[prost(bytes = "vec", tag = "2")]
    pub username: Vec<u8>,
    /// The auth revision at which the user signed in, or 0 without authentication.
    #[prost(uint64, tag = "3")]
    pub auth_revision: u64,
}

/// Creates a lease.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LeaseGrantRequest {
    /// Time to live in seconds; etcd's `TTL`.
    #[prost(int64, tag = "1")]
    pub ttl: i64,
    /// Its id; etcd's `ID`.
    #[prost(int64, tag = "2")]
    pub id: i64,
}

/// Revokes a lease and deletes its keys.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LeaseRevokeRequest {
    /// Its id; etcd's `ID`.
    #[prost(int64, tag = "1")]
    pub id: i64,
}

/// The remaining time of a lease.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LeaseCheckpoint {
    /// Its id; etcd's `ID`.
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// Remaining time in seconds; etcd's `remaining_TTL`.
    #[prost(int64, tag = "2")]
    pub remaining_ttl: i64,
}

/// Records the remaining time of leases.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LeaseCheckpointRequest {
    /// One item per lease.
    #[prost(message, repeated, tag = "1")]
    pub checkpoints: Vec<LeaseCheckpoint>,
}

/// What a request does with an alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum AlarmAction {
    /// Returns the alarms.
    Get = 0,
    /// Raises the alarm.
    Activate = 1,
    /// Disarms the alarm.
    Deactivate = 2,
}

/// Raises or disarms an alarm.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct AlarmRequest {
    /// The action.
    #[prost(enumeration = "AlarmAction", tag = "1")]
    pub action: i32,
    /// The member whose alarm it is; etcd's `memberID`.
    #[prost(uint64, tag = "2")]
    pub member_id: u64,
    /// The kind of alarm.
    #[prost(enumeration = "AlarmType", tag = "3")]
    pub alarm: i32,
}

/// Signs a user in.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct InternalAuthenticateRequest {
    /// The user.
    #[prost(bytes = "vec", tag = "1")]
    pub name: Vec<u8>,
    /// The password in clear text, up to 3.4.
    #[prost(bytes = "vec", tag = "2")]
    pub password: Vec<u8>,
    /// The token that the server issued.
    #[prost(bytes = "vec", tag = "3")]
    pub simple_token: Vec<u8>,
}

/// A request without fields.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct EmptyRequest {}

/// Adds a user.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuthUserAddRequest {
    /// The user.
    #[prost(bytes = "vec", tag = "1")]
    pub name: Vec<u8>,
    /// The password in clear text, up to 3.4.
    #[prost(bytes = "vec", tag = "2")]
    pub password: Vec<u8>,
    /// Options of the user.
    #[prost(message, optional, tag = "3")]
    pub options: Option<UserAddOptions>,
    /// The bcrypt hash in base64, since 3.5; etcd's `hashedPassword`.
    #[prost(bytes = "vec", tag = "4")]
    pub hashed_password: Vec<u8>,
}

/// Reads a user.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuthUserGetRequest {
    /// The user.
    #[prost(bytes = "vec", tag = "1")]
    pub name: Vec<u8>,
}

/// Deletes a user.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuthUserDeleteRequest {
    /// The user.
    #[prost(bytes = "vec", tag = "1")]
    pub name: Vec<u8>,
}

/// Changes a user's password.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuthUserChangePasswordRequest {
    /// The user.
    #[prost(bytes = "vec", tag = "1")]
    pub name: Vec<u8>,
    /// The password in clear text, up to 3.4.
    #[prost(bytes = "vec", tag = "2")]
    pub password: Vec<u8>,
    /// The bcrypt hash in base64, since 3.5; etcd's `hashedPassword`.
    #[prost(bytes = "vec", tag = "3")]
    pub hashed_password: Vec<u8>,
}

/// Grants a role to a user.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuthUserGrantRoleRequest {
    /// The user.
    #[prost(bytes = "vec", tag = "1")]
    pub user: Vec<u8>,
    /// The role.
    #[prost(bytes = "vec", tag = "2")]
    pub role: Vec<u8>,
}

/// Revokes a role from a user.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuthUserRevokeRoleRequest {
    /// The user.
    #[prost(bytes = "vec", tag = "1")]
    pub name: Vec<u8>,
    /// The role.
    #[prost(bytes = "vec", tag = "2")]
    pub role: Vec<u8>,
}

/// Adds a role.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuthRoleAddRequest {
    /// The role.
    #[prost(bytes = "vec", tag = "1")]
    pub name: Vec<u8>,
}

/// Reads a role.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuthRoleGetRequest {
    /// The role.
    #[prost(bytes = "vec", tag = "1")]
    pub role: Vec<u8>,
}

/// Deletes a role.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuthRoleDeleteRequest {
    /// The role.
    #[prost(bytes = "vec", tag = "1")]
    pub role: Vec<u8>,
}

/// Grants a permission to a role.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuthRoleGrantPermissionRequest {
    /// The role.
    #[prost(bytes = "vec", tag = "1")]
    pub name: Vec<u8>,
    /// The permission.
    #[prost(message, optional, tag = "2")]
    pub perm: Option<Permission>,
}

/// Revokes permissions from a role.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuthRoleRevokePermissionRequest {
    /// The role.
    #[prost(bytes = "vec", tag = "1")]
    pub role: Vec<u8>,
    /// Key of the permission.
    #[prost(bytes = "vec", tag = "2")]
    pub key: Vec<u8>,
    /// Range end of the permission.
    #[prost(bytes = "vec", tag = "3")]
    pub range_end: Vec<u8>,
}

/// A request of the v2 API, up to 3.6; etcd's `Request`. Only two kinds of these requests change
/// the db.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct V2Request {
    /// Id of the request; etcd's `ID`.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// PUT, GET, DELETE, SYNC or QGET.
    #[prost(bytes = "vec", tag = "2")]
    pub method: Vec<u8>,
    /// The key in the v2 store.
    #[prost(bytes = "vec", tag = "3")]
    pub path: Vec<u8>,
    /// The value.
    #[prost(bytes = "vec", tag = "4")]
    pub val: Vec<u8>,
    /// Whether the key is a directory.
    #[prost(bool, tag = "5")]
    pub dir: bool,
    /// The old value must be this one.
    #[prost(bytes = "vec", tag = "6")]
    pub prev_value: Vec<u8>,
    /// The old index must be this one.
    #[prost(uint64, tag = "7")]
    pub prev_index: u64,
    /// Whether the key must exist, or `None` if that does not matter.
    #[prost(bool, optional, tag = "8")]
    pub prev_exist: Option<bool>,
    /// Time at which the key expires.
    #[prost(int64, tag = "9")]
    pub expiration: i64,
    /// Whether to wait for a change.
    #[prost(bool, tag = "10")]
    pub wait: bool,
    /// Return changes from this index on.
    #[prost(uint64, tag = "11")]
    pub since: u64,
    /// Whether to include everything below the key.
    #[prost(bool, tag = "12")]
    pub recursive: bool,
    /// Whether to sort the result.
    #[prost(bool, tag = "13")]
    pub sorted: bool,
    /// Whether the leader must answer.
    #[prost(bool, tag = "14")]
    pub quorum: bool,
    /// The time in a SYNC request.
    #[prost(int64, tag = "15")]
    pub time: i64,
    /// Whether to keep sending changes.
    #[prost(bool, tag = "16")]
    pub stream: bool,
    /// Whether to change only the expiration time.
    #[prost(bool, tag = "17")]
    pub refresh: bool,
}

impl V2Request {
    /// Returns whether etcd 3.7 ignores this request. 3.7 does not know v2 requests and decodes the
    /// bytes as an [`InternalRaftRequest`], in which an empty path is an empty range request. A
    /// path starts with `/`, which is not a valid field, so with a path decoding fails and the
    /// server stops. The health check of 3.4 and SYNC requests have no path.
    pub fn is_passed_over(&self) -> bool {
        self.id != 0 && self.path.is_empty() && self.val.is_empty() && self.prev_value.is_empty()
    }
}

/// A change of keys in a request.
#[derive(Clone, Copy, Debug)]
pub enum KeyWrite<'r> {
    /// A put.
    Put(&'r PutRequest),
    /// A deletion of a key or a range.
    Delete(&'r DeleteRangeRequest),
}

/// The content of an entry: exactly one of these requests.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct InternalRaftRequest {
    /// Id of the request, in old logs; etcd's `ID`.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// A request of the v2 API, up to 3.6.
    #[prost(message, optional, tag = "2")]
    pub v2: Option<V2Request>,
    /// A read.
    #[prost(message, optional, tag = "3")]
    pub range: Option<RangeRequest>,
    /// A put.
    #[prost(message, optional, tag = "4")]
    pub put: Option<PutRequest>,
    /// A deletion.
    #[prost(message, optional, tag = "5")]
    pub delete_range: Option<DeleteRangeRequest>,
    /// A transaction.
    #[prost(message, optional, tag = "6")]
    pub txn: Option<TxnRequest>,
    /// A compaction.
    #[prost(message, optional, tag = "7")]
    pub compaction: Option<CompactionRequest>,
    /// Creates a lease.
    #[prost(message, optional, tag = "8")]
    pub lease_grant: Option<LeaseGrantRequest>,
    /// Revokes a lease.
    #[prost(message, optional, tag = "9")]
    pub lease_revoke: Option<LeaseRevokeRequest>,
    /// Raises or disarms an alarm.
    #[prost(message, optional, tag = "10")]
    pub alarm: Option<AlarmRequest>,
    /// Records the remaining time of leases.
    #[prost(message, optional, tag = "11")]
    pub lease_checkpoint: Option<LeaseCheckpointRequest>,
    /// The sender of the request.
    #[prost(message, optional, tag = "100")]
    pub header: Option<RequestHeader>,
    /// Enables authentication.
    #[prost(message, optional, tag = "1000")]
    pub auth_enable: Option<EmptyRequest>,
    /// Disables authentication.
    #[prost(message, optional, tag = "1011")]
    pub auth_disable: Option<EmptyRequest>,
    /// Signs a user in.
    #[prost(message, optional, tag = "1012")]
    pub authenticate: Option<InternalAuthenticateRequest>,
    /// Returns whether authentication is enabled.
    #[prost(message, optional, tag = "1013")]
    pub auth_status: Option<EmptyRequest>,
    /// Adds a user.
    #[prost(message, optional, tag = "1100")]
    pub auth_user_add: Option<AuthUserAddRequest>,
    /// Deletes a user.
    #[prost(message, optional, tag = "1101")]
    pub auth_user_delete: Option<AuthUserDeleteRequest>,
    /// Reads a user.
    #[prost(message, optional, tag = "1102")]
    pub auth_user_get: Option<AuthUserGetRequest>,
    /// Changes a user's password.
    #[prost(message, optional, tag = "1103")]
    pub auth_user_change_password: Option<AuthUserChangePasswordRequest>,
    /// Grants a role to a user.
    #[prost(message, optional, tag = "1104")]
    pub auth_user_grant_role: Option<AuthUserGrantRoleRequest>,
    /// Revokes a role from a user.
    #[prost(message, optional, tag = "1105")]
    pub auth_user_revoke_role: Option<AuthUserRevokeRoleRequest>,
    /// Lists all users.
    #[prost(message, optional, tag = "1106")]
    pub auth_user_list: Option<EmptyRequest>,
    /// Lists all roles.
    #[prost(message, optional, tag = "1107")]
    pub auth_role_list: Option<EmptyRequest>,
    /// Adds a role.
    #[prost(message, optional, tag = "1200")]
    pub auth_role_add: Option<AuthRoleAddRequest>,
    /// Deletes a role.
    #[prost(message, optional, tag = "1201")]
    pub auth_role_delete: Option<AuthRoleDeleteRequest>,
    /// Reads a role.
    #[prost(message, optional, tag = "1202")]
    pub auth_role_get: Option<AuthRoleGetRequest>,
    /// Grants a permission to a role.
    #[prost(message, optional, tag = "1203")]
    pub auth_role_grant_permission: Option<AuthRoleGrantPermissionRequest>,
    /// Revokes permissions from a role.
    #[prost(message, optional, tag = "1204")]
    pub auth_role_revoke_permission: Option<AuthRoleRevokePermissionRequest>,
    /// Sets the cluster version. Since 3.5.
    #[prost(message, optional, tag = "1300")]
    pub cluster_version_set: Option<ClusterVersionSetRequest>,
    /// Publishes the name and client URLs of a member. Since 3.5.
    #[prost(message, optional, tag = "1301")]
    pub cluster_member_attr_set: Option<ClusterMemberAttrSetRequest>,
    /// Starts or ends a downgrade. Since 3.5.
    #[prost(message, optional, tag = "1302")]
    pub downgrade_info_set: Option<DowngradeInfoSetRequest>,
    /// Has no effect. Since 3.6.
    #[prost(message, optional, tag = "9900")]
    pub downgrade_version_test: Option<DowngradeVersionTestRequest>,
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    #[test]
    fn a_put_is_read_as_servers_write_it() {
        // Header {ID 7587, username, auth revision}, put {key a, value b, lease 5}.
        let bytes =
            b"\x22\x08\x0a\x01a\x12\x01b\x18\x05\xa2\x06\x0b\x08\xa3\x3b\x12\x04root\x18\x09";
        let request = InternalRaftRequest::decode(&bytes[..]).unwrap();
        let header = request.header.as_ref().unwrap();
        assert_eq!(
            (header.id, header.username.as_slice(), header.auth_revision),
            (7587, &b"root"[..], 9)
        );
        let put = request.put.unwrap();
        assert_eq!(
            (put.key.as_slice(), put.value.as_slice(), put.lease),
            (&b"a"[..], &b"b"[..], 5)
        );
    }
}
