//! Package walpb: records of the WAL (`server/storage/wal/walpb/record.proto`). Proto2.

use super::raftpb::ConfState;

/// A record, as stored in a frame of a segment.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Record {
    /// The type of `data`: 1 metadata, 2 entry, 3 state, 4 crc, 5 snapshot.
    #[prost(int64, optional, tag = "1")]
    pub r#type: Option<i64>,
    /// CRC-32C of all data since the beginning of the log.
    #[prost(uint32, optional, tag = "2")]
    pub crc: Option<u32>,
    /// The message, or `None` for crc records.
    #[prost(bytes = "vec", optional, tag = "3")]
    pub data: Option<Vec<u8>>,
}

/// A snapshot mark in the log.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Snapshot {
    /// The last entry that the snapshot contains, or 0 at the beginning of a log.
    #[prost(uint64, optional, tag = "1")]
    pub index: Option<u64>,
    /// Term of that entry.
    #[prost(uint64, optional, tag = "2")]
    pub term: Option<u64>,
    /// Raft's configuration at `index`. Written since 3.5, except for index 0.
    #[prost(message, optional, tag = "3")]
    pub conf_state: Option<ConfState>,
}
