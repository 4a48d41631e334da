//! Package etcdserverpb: alarms and the WAL's metadata (`api/etcdserverpb/{rpc,etcdserver}.proto`).

/// Why an alarm was raised.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum AlarmType {
    /// No alarm. In a request: all alarms.
    None = 0,
    /// The backend exceeds its quota, and writes are refused.
    Nospace = 1,
    /// The members hold different data, and reads and writes are refused.
    Corrupt = 2,
}

impl AlarmType {
    /// Returns etcd's name for this type.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::None => "NONE",
            Self::Nospace => "NOSPACE",
            Self::Corrupt => "CORRUPT",
        }
    }
}

/// The key of a record in bucket `alarm`. As in all proto3 messages, fields with the value zero are
/// not written.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct AlarmMember {
    /// The member that raised the alarm; etcd's `memberID`.
    #[prost(uint64, tag = "1")]
    pub member_id: u64,
    /// The kind of alarm.
    #[prost(enumeration = "AlarmType", tag = "2")]
    pub alarm: i32,
}

/// The owner of a WAL, at the start of each segment.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Metadata {
    /// The member that writes the WAL; etcd's `NodeID`.
    #[prost(uint64, optional, tag = "1")]
    pub node_id: Option<u64>,
    /// Its cluster; etcd's `ClusterID`.
    #[prost(uint64, optional, tag = "2")]
    pub cluster_id: Option<u64>,
}
