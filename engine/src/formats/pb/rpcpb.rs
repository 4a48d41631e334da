//! Package etcdserverpb: requests that are not in the log, and responses
//! (`api/etcdserverpb/rpc.proto`).
//!
//! A key with its value is sent as it is stored, because a record of bucket `key` is an encoded
//! `mvccpb.KeyValue`. So fields of this type are bytes here; on the wire, both look the same.

use super::{authpb::Permission, etcdserverpb::AlarmMember};

/// An encoded `mvccpb.KeyValue`.
pub type EncodedKeyValue = Vec<u8>;

/// The start of every response.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ResponseHeader {
    /// The cluster, or 0 if it is unknown.
    #[prost(uint64, tag = "1")]
    pub cluster_id: u64,
    /// The member that answers, or 0 if it is unknown.
    #[prost(uint64, tag = "2")]
    pub member_id: u64,
    /// The latest revision of the store.
    #[prost(int64, tag = "3")]
    pub revision: i64,
    /// Raft's term.
    #[prost(uint64, tag = "4")]
    pub raft_term: u64,
}

/// The answer to a read.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RangeResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The keys with their values.
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub kvs: Vec<EncodedKeyValue>,
    /// Whether the limit left out keys.
    #[prost(bool, tag = "3")]
    pub more: bool,
    /// The number of keys in the range, whatever the limit and the filters leave out.
    #[prost(int64, tag = "4")]
    pub count: i64,
}

/// A part of the answer to a read that is sent in parts (since etcd 3.7).
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RangeStreamResponse {
    /// The next keys. Only the last part has a header and a count.
    #[prost(message, optional, tag = "1")]
    pub range_response: Option<RangeResponse>,
}

/// The answer to a put.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PutResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The key with its value before the put, if it was asked for.
    #[prost(bytes = "vec", optional, tag = "2")]
    pub prev_kv: Option<EncodedKeyValue>,
}

/// The answer to a deletion.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeleteRangeResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The number of deleted keys.
    #[prost(int64, tag = "2")]
    pub deleted: i64,
    /// The deleted keys with their values, if they were asked for.
    #[prost(bytes = "vec", repeated, tag = "3")]
    pub prev_kvs: Vec<EncodedKeyValue>,
}

/// The answer to a request that has no result, such as a compaction.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct HeaderResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
}

/// The answer to a transaction.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TxnResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// Whether all conditions held.
    #[prost(bool, tag = "2")]
    pub succeeded: bool,
    /// The answers to the operations of the chosen branch.
    #[prost(message, repeated, tag = "3")]
    pub responses: Vec<ResponseOp>,
}

/// The answer to an operation of a transaction.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ResponseOp {
    /// The answer.
    #[prost(oneof = "Response", tags = "1, 2, 3, 4")]
    pub response: Option<Response>,
}

/// The answer to an operation.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Response {
    /// The answer to a read.
    #[prost(message, tag = "1")]
    Range(RangeResponse),
    /// The answer to a put.
    #[prost(message, tag = "2")]
    Put(PutResponse),
    /// The answer to a deletion.
    #[prost(message, tag = "3")]
    DeleteRange(DeleteRangeResponse),
    /// The answer to a nested transaction.
    #[prost(message, tag = "4")]
    Txn(TxnResponse),
}

/// A client's message on a watch stream.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct WatchRequest {
    /// The request.
    #[prost(oneof = "WatchAsk", tags = "1, 2, 3")]
    pub ask: Option<WatchAsk>,
}

/// What a client requests on a watch stream; etcd's `request_union`.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum WatchAsk {
    /// Start a watch.
    #[prost(message, tag = "1")]
    Create(WatchCreateRequest),
    /// End a watch.
    #[prost(message, tag = "2")]
    Cancel(WatchCancelRequest),
    /// Report the revision that the watches have reached.
    #[prost(message, tag = "3")]
    Progress(Nothing),
}

/// Starts a watch.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct WatchCreateRequest {
    /// The key, or the first key of a range. Empty for the smallest key.
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    /// Empty for `key` alone, a single zero byte for all keys from `key` on, otherwise the
    /// exclusive end of the range.
    #[prost(bytes = "vec", tag = "2")]
    pub range_end: Vec<u8>,
    /// The first revision to report, or 0 for the next one.
    #[prost(int64, tag = "3")]
    pub start_revision: i64,
    /// Whether to report the revision from time to time if there are no events.
    #[prost(bool, tag = "4")]
    pub progress_notify: bool,
    /// Events to leave out.
    #[prost(enumeration = "FilterType", repeated, tag = "5")]
    pub filters: Vec<i32>,
    /// Whether to add the previous value of the key to each event.
    #[prost(bool, tag = "6")]
    pub prev_kv: bool,
    /// The id of the watch, or 0 if the server should choose it.
    #[prost(int64, tag = "7")]
    pub watch_id: i64,
    /// Whether large responses may be split.
    #[prost(bool, tag = "8")]
    pub fragment: bool,
}

/// Events that a watch leaves out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum FilterType {
    /// Puts.
    Noput = 0,
    /// Deletions.
    Nodelete = 1,
}

/// Ends a watch.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct WatchCancelRequest {
    /// The id of the watch.
    #[prost(int64, tag = "1")]
    pub watch_id: i64,
}

/// A server's message on a watch stream.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct WatchResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The id of the watch, or −1 for all watches of the stream.
    #[prost(int64, tag = "2")]
    pub watch_id: i64,
    /// Whether the watch was started.
    #[prost(bool, tag = "3")]
    pub created: bool,
    /// Whether the watch has ended.
    #[prost(bool, tag = "4")]
    pub canceled: bool,
    /// If the watch starts at a compacted revision, the oldest one that is left.
    #[prost(int64, tag = "5")]
    pub compact_revision: i64,
    /// Why the watch has ended.
    #[prost(string, tag = "6")]
    pub cancel_reason: String,
    /// Whether the next message continues this one.
    #[prost(bool, tag = "7")]
    pub fragment: bool,
    /// The events, in the order of revisions.
    #[prost(message, repeated, tag = "11")]
    pub events: Vec<Event>,
}

/// A change of a key (`api/mvccpb/kv.proto`).
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Event {
    /// What happened.
    #[prost(enumeration = "EventType", tag = "1")]
    pub r#type: i32,
    /// The key with its new value. For a deletion, only the key and the revision.
    #[prost(bytes = "vec", tag = "2")]
    pub kv: EncodedKeyValue,
    /// The key with its value before the event.
    #[prost(bytes = "vec", optional, tag = "3")]
    pub prev_kv: Option<EncodedKeyValue>,
}

/// What happened to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum EventType {
    /// It got a value.
    Put = 0,
    /// It was deleted.
    Delete = 1,
}

/// A request or response without fields.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Nothing {}

/// A new lease.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LeaseGrantResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The lease; etcd's `ID`.
    #[prost(int64, tag = "2")]
    pub id: i64,
    /// Seconds until it expires; etcd's `TTL`.
    #[prost(int64, tag = "3")]
    pub ttl: i64,
}

/// Renews a lease.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LeaseKeepAliveRequest {
    /// The lease; etcd's `ID`.
    #[prost(int64, tag = "1")]
    pub id: i64,
}

/// A renewed lease.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LeaseKeepAliveResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The lease; etcd's `ID`.
    #[prost(int64, tag = "2")]
    pub id: i64,
    /// Seconds until it expires, or 0 if there is no such lease; etcd's `TTL`.
    #[prost(int64, tag = "3")]
    pub ttl: i64,
}

/// Asks for the remaining time of a lease.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LeaseTimeToLiveRequest {
    /// The lease; etcd's `ID`.
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// Whether to list its keys.
    #[prost(bool, tag = "2")]
    pub keys: bool,
}

/// The remaining time of a lease.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LeaseTimeToLiveResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The lease; etcd's `ID`.
    #[prost(int64, tag = "2")]
    pub id: i64,
    /// Remaining seconds, or −1 if there is no such lease; etcd's `TTL`.
    #[prost(int64, tag = "3")]
    pub ttl: i64,
    /// Seconds that were granted; etcd's `grantedTTL`.
    #[prost(int64, tag = "4")]
    pub granted_ttl: i64,
    /// Its keys, if they were asked for.
    #[prost(bytes = "vec", repeated, tag = "5")]
    pub keys: Vec<Vec<u8>>,
}

/// All leases.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LeaseLeasesResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The leases.
    #[prost(message, repeated, tag = "2")]
    pub leases: Vec<LeaseStatus>,
}

/// A lease in a list.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LeaseStatus {
    /// The lease; etcd's `ID`.
    #[prost(int64, tag = "1")]
    pub id: i64,
}

/// A member of the cluster.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Member {
    /// Its id; etcd's `ID`.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// Its name.
    #[prost(string, tag = "2")]
    pub name: String,
    /// URLs for other members; etcd's `peerURLs`.
    #[prost(string, repeated, tag = "3")]
    pub peer_urls: Vec<String>,
    /// URLs for clients; etcd's `clientURLs`.
    #[prost(string, repeated, tag = "4")]
    pub client_urls: Vec<String>,
    /// Whether it does not vote.
    #[prost(bool, tag = "5")]
    pub is_learner: bool,
}

/// All members.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MemberListResponse {
    /// The header. Its revision is 0.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The members.
    #[prost(message, repeated, tag = "2")]
    pub members: Vec<Member>,
}

/// Reads or changes alarms.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct AlarmRequest {
    /// What to do; 0 lists alarms.
    #[prost(int32, tag = "1")]
    pub action: i32,
    /// The member that raised the alarm; etcd's `memberID`.
    #[prost(uint64, tag = "2")]
    pub member_id: u64,
    /// The kind of alarm, or 0 for all.
    #[prost(int32, tag = "3")]
    pub alarm: i32,
}

/// The active alarms.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AlarmResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The alarms.
    #[prost(message, repeated, tag = "2")]
    pub alarms: Vec<AlarmMember>,
}

/// The state of a member.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StatusResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The version of the server.
    #[prost(string, tag = "2")]
    pub version: String,
    /// Size of the database in bytes.
    #[prost(int64, tag = "3")]
    pub db_size: i64,
    /// The id of the leader.
    #[prost(uint64, tag = "4")]
    pub leader: u64,
    /// Index of the last committed entry.
    #[prost(uint64, tag = "5")]
    pub raft_index: u64,
    /// Raft's term.
    #[prost(uint64, tag = "6")]
    pub raft_term: u64,
    /// Index of the last applied entry.
    #[prost(uint64, tag = "7")]
    pub raft_applied_index: u64,
    /// What is wrong, such as active alarms.
    #[prost(string, repeated, tag = "8")]
    pub errors: Vec<String>,
    /// Size of the used pages in bytes.
    #[prost(int64, tag = "9")]
    pub db_size_in_use: i64,
    /// Whether the member does not vote.
    #[prost(bool, tag = "10")]
    pub is_learner: bool,
    /// The version of the data.
    #[prost(string, tag = "11")]
    pub storage_version: String,
    /// How large the database may grow, in bytes.
    #[prost(int64, tag = "12")]
    pub db_size_quota: i64,
    /// Whether a downgrade is in progress.
    #[prost(message, optional, tag = "13")]
    pub downgrade_info: Option<DowngradeInfo>,
}

/// A downgrade.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DowngradeInfo {
    /// Whether it is in progress.
    #[prost(bool, tag = "1")]
    pub enabled: bool,
    /// The version to which the cluster is downgraded.
    #[prost(string, tag = "2")]
    pub target_version: String,
}

/// The hash of the whole database.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct HashResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The hash.
    #[prost(uint32, tag = "2")]
    pub hash: u32,
}

/// Asks for the hash of the key space.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct HashKvRequest {
    /// The last revision to hash, or 0 for the newest.
    #[prost(int64, tag = "1")]
    pub revision: i64,
}

/// The hash of the key space.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct HashKvResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The hash.
    #[prost(uint32, tag = "2")]
    pub hash: u32,
    /// The revision to which the history is compacted, or −1 if it was never compacted.
    #[prost(int64, tag = "3")]
    pub compact_revision: i64,
    /// The last revision that was hashed.
    #[prost(int64, tag = "4")]
    pub hash_revision: i64,
}

/// A part of a snapshot.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SnapshotResponse {
    /// The header; servers leave it out.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// How many bytes of the database follow, without the digest.
    #[prost(uint64, tag = "2")]
    pub remaining_bytes: u64,
    /// The bytes.
    #[prost(bytes = "vec", tag = "3")]
    pub blob: Vec<u8>,
    /// The version of the data.
    #[prost(string, tag = "4")]
    pub version: String,
}

/// Whether authentication is enabled.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct AuthStatusResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// Whether it is enabled.
    #[prost(bool, tag = "2")]
    pub enabled: bool,
    /// The authentication revision; etcd's `authRevision`.
    #[prost(uint64, tag = "3")]
    pub auth_revision: u64,
}

/// Signs a user in.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuthenticateRequest {
    /// The name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The password.
    #[prost(string, tag = "2")]
    pub password: String,
}

/// The answer to a user who has signed in.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuthenticateResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// Identifies the user in later requests.
    #[prost(string, tag = "2")]
    pub token: String,
}

/// Asks for a user or a role by its name.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuthGetRequest {
    /// The name.
    #[prost(string, tag = "1")]
    pub name: String,
}

/// Names of users or roles, or the roles of a user.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuthNamesResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The names. These are bytes, although etcd's type is `string`: servers up to 3.6 store any
    /// bytes.
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub names: Vec<Vec<u8>>,
}

/// The permissions of a role.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuthRoleGetResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The permissions; etcd's `perm`.
    #[prost(message, repeated, tag = "2")]
    pub permissions: Vec<Permission>,
}

/// The answer of gRPC's service `grpc.health.v1.Health`.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct HealthResponse {
    /// 1 if the server answers requests; gRPC's `ServingStatus`.
    #[prost(int32, tag = "1")]
    pub status: i32,
}
