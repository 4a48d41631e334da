//! Package raftpb: the data that raft stores (`raftpb/raft.proto`). Proto2; repeated fields are not
//! packed.

/// The type of an entry's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum EntryType {
    /// A request. Empty in the first entry of a new leader's term.
    Normal = 0,
    /// A [`ConfChange`].
    ConfChange = 1,
    /// A ConfChangeV2. etcd never uses this type.
    ConfChangeV2 = 2,
}

/// An entry of the raft log.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Entry {
    /// The type of `data`; etcd's `Type`.
    #[prost(enumeration = "EntryType", optional, tag = "1")]
    pub r#type: Option<i32>,
    /// Term of the leader that proposed it; etcd's `Term`.
    #[prost(uint64, optional, tag = "2")]
    pub term: Option<u64>,
    /// Position in the log, from 1; etcd's `Index`.
    #[prost(uint64, optional, tag = "3")]
    pub index: Option<u64>,
    /// The request; etcd's `Data`.
    #[prost(bytes = "vec", optional, tag = "4")]
    pub data: Option<Vec<u8>>,
}

/// Raft state that a member must persist in addition to its log.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct HardState {
    /// The latest term that the member has seen.
    #[prost(uint64, optional, tag = "1")]
    pub term: Option<u64>,
    /// The member it voted for in that term, or 0 for none.
    #[prost(uint64, optional, tag = "2")]
    pub vote: Option<u64>,
    /// Index up to which entries are known to be committed. More entries may be committed.
    #[prost(uint64, optional, tag = "3")]
    pub commit: Option<u64>,
}

/// Raft's configuration: the members and their roles.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ConfState {
    /// Ids of the voting members, ascending.
    #[prost(uint64, repeated, packed = "false", tag = "1")]
    pub voters: Vec<u64>,
    /// Ids of the learners, which do not vote, ascending.
    #[prost(uint64, repeated, packed = "false", tag = "2")]
    pub learners: Vec<u64>,
    /// Voters of the old configuration, during a joint configuration.
    #[prost(uint64, repeated, packed = "false", tag = "3")]
    pub voters_outgoing: Vec<u64>,
    /// Voters that become learners at the end of a joint configuration.
    #[prost(uint64, repeated, packed = "false", tag = "4")]
    pub learners_next: Vec<u64>,
    /// Whether raft ends a joint configuration automatically.
    #[prost(bool, optional, tag = "5")]
    pub auto_leave: Option<bool>,
}

/// The position of a snapshot in the log.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SnapshotMetadata {
    /// Raft's configuration at `index`.
    #[prost(message, optional, tag = "1")]
    pub conf_state: Option<ConfState>,
    /// The last entry that the snapshot contains.
    #[prost(uint64, optional, tag = "2")]
    pub index: Option<u64>,
    /// Term of that entry.
    #[prost(uint64, optional, tag = "3")]
    pub term: Option<u64>,
}

/// The content of a snapfile.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Snapshot {
    /// The v2 store as JSON.
    #[prost(bytes = "vec", optional, tag = "1")]
    pub data: Option<Vec<u8>>,
    /// Its position in the log.
    #[prost(message, optional, tag = "2")]
    pub metadata: Option<SnapshotMetadata>,
}

/// The type of a [`ConfChange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum ConfChangeType {
    /// Adds a voter or promotes a learner.
    AddNode = 0,
    /// Removes a member.
    RemoveNode = 1,
    /// Changes a member's peer URLs.
    UpdateNode = 2,
    /// Adds a learner.
    AddLearnerNode = 3,
}

/// A membership change: the data of an entry of type `ConfChange`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ConfChange {
    /// Id of the request, or 0 in the first entries of a log.
    #[prost(uint64, optional, tag = "1")]
    pub id: Option<u64>,
    /// The type of the change.
    #[prost(enumeration = "ConfChangeType", optional, tag = "2")]
    pub r#type: Option<i32>,
    /// The member that is changed.
    #[prost(uint64, optional, tag = "3")]
    pub node_id: Option<u64>,
    /// The member as JSON.
    #[prost(bytes = "vec", optional, tag = "4")]
    pub context: Option<Vec<u8>>,
}
