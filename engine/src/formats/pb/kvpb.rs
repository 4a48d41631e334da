//! Package etcdserverpb: requests for keys, as in the raft log (`api/etcdserverpb/rpc.proto`).

/// A read. The log only contains reads inside transactions and those that must be ordered.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RangeRequest {
    /// The key, or the first key of a range.
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    /// Empty for `key` alone, a single zero byte for all keys from `key` on, otherwise the
    /// exclusive end of the range.
    #[prost(bytes = "vec", tag = "2")]
    pub range_end: Vec<u8>,
    /// Maximum number of keys to return, or 0 for all.
    #[prost(int64, tag = "3")]
    pub limit: i64,
    /// Revision to read, or 0 or less for the newest.
    #[prost(int64, tag = "4")]
    pub revision: i64,
    /// Sort order of the result.
    #[prost(int32, tag = "5")]
    pub sort_order: i32,
    /// Field by which the result is sorted.
    #[prost(int32, tag = "6")]
    pub sort_target: i32,
    /// Whether a member may answer without asking the others.
    #[prost(bool, tag = "7")]
    pub serializable: bool,
    /// Whether to return only keys, without values.
    #[prost(bool, tag = "8")]
    pub keys_only: bool,
    /// Whether to return only the number of keys.
    #[prost(bool, tag = "9")]
    pub count_only: bool,
    /// Only return keys with at least this mod revision.
    #[prost(int64, tag = "10")]
    pub min_mod_revision: i64,
    /// Only return keys with at most this mod revision.
    #[prost(int64, tag = "11")]
    pub max_mod_revision: i64,
    /// Only return keys with at least this create revision.
    #[prost(int64, tag = "12")]
    pub min_create_revision: i64,
    /// Only return keys with at most this create revision.
    #[prost(int64, tag = "13")]
    pub max_create_revision: i64,
}

/// A put.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PutRequest {
    /// The key.
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    /// Its new value.
    #[prost(bytes = "vec", tag = "2")]
    pub value: Vec<u8>,
    /// Id of the lease to attach the key to, or 0 for none.
    #[prost(int64, tag = "3")]
    pub lease: i64,
    /// Whether to return the previous record. With authentication, this needs read permission.
    #[prost(bool, tag = "4")]
    pub prev_kv: bool,
    /// Keep the old value; the key must exist.
    #[prost(bool, tag = "5")]
    pub ignore_value: bool,
    /// Keep the old lease; the key must exist.
    #[prost(bool, tag = "6")]
    pub ignore_lease: bool,
}

/// A deletion of a key or a range.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeleteRangeRequest {
    /// The key, or the first key of a range.
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    /// Empty for `key` alone, a single zero byte for all keys from `key` on, otherwise the
    /// exclusive end of the range.
    #[prost(bytes = "vec", tag = "2")]
    pub range_end: Vec<u8>,
    /// Whether to return the deleted records. With authentication, this needs read permission.
    #[prost(bool, tag = "3")]
    pub prev_kv: bool,
}

/// How two values are compared; etcd's `CompareResult`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum CompareResult {
    /// Equal.
    Equal = 0,
    /// The stored value is greater.
    Greater = 1,
    /// The stored value is less.
    Less = 2,
    /// Not equal.
    NotEqual = 3,
}

/// The field that is compared; etcd's `CompareTarget`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum CompareTarget {
    /// The version.
    Version = 0,
    /// The create revision.
    Create = 1,
    /// The mod revision.
    Mod = 2,
    /// The value.
    Value = 3,
    /// The lease.
    Lease = 4,
}

/// The value to compare with.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum TargetUnion {
    /// A version.
    #[prost(int64, tag = "4")]
    Version(i64),
    /// A create revision.
    #[prost(int64, tag = "5")]
    CreateRevision(i64),
    /// A mod revision.
    #[prost(int64, tag = "6")]
    ModRevision(i64),
    /// A value.
    #[prost(bytes = "vec", tag = "7")]
    Value(Vec<u8>),
    /// A lease.
    #[prost(int64, tag = "8")]
    Lease(i64),
}

/// A condition of a transaction.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Compare {
    /// How the values are compared.
    #[prost(enumeration = "CompareResult", tag = "1")]
    pub result: i32,
    /// The field that is compared.
    #[prost(enumeration = "CompareTarget", tag = "2")]
    pub target: i32,
    /// The key, or the first key of a range.
    #[prost(bytes = "vec", tag = "3")]
    pub key: Vec<u8>,
    /// The value to compare with. If missing, 0 or empty.
    #[prost(oneof = "TargetUnion", tags = "4, 5, 6, 7, 8")]
    pub target_union: Option<TargetUnion>,
    /// End of the range, as in a read. The condition must hold for every key of the range.
    #[prost(bytes = "vec", tag = "64")]
    pub range_end: Vec<u8>,
}

/// A compaction.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct CompactionRequest {
    /// Superseded records up to this revision are removed.
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// Whether to wait until the records are physically removed.
    #[prost(bool, tag = "2")]
    pub physical: bool,
}
