//! What a compressed snapshot says about itself.

use serde::{Deserialize, Serialize};

use crate::{
    base::ids::{ClusterId, MemberId},
    base::time::Time,
};

/// The manifest. It is stored as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Manifest {
    /// Version of the format.
    pub format: u32,
    /// Name and version of the program that wrote the file.
    pub tool: String,
    /// Length of the decompressed file in bytes.
    pub size: u64,
    /// SHA-256 of the decompressed file in hex, as `sha256sum` prints it.
    pub sha256: String,
    /// The origin and the content of the snapshot.
    #[serde(flatten)]
    pub facts: Facts,
}

/// The origin and the content of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Facts {
    /// When the snapshot was taken.
    pub created: Time,
    /// The cluster. `None` if the source was a plain snapshot, which does not name it.
    pub cluster_id: Option<ClusterId>,
    /// The member that had the data; `None` as above.
    pub member_id: Option<MemberId>,
    /// The version of the server that sent the snapshot, or else the cluster version in the db.
    pub etcd_version: Option<String>,
    /// The newest revision was not written before this time. `None` if the data contains no times.
    pub last_write: Option<Time>,
    /// The members that the db lists.
    pub members: Vec<MemberId>,
    /// The storage version. Empty before 3.6.
    pub storage_version: String,
    /// The revision that a server reports.
    pub revision: i64,
    /// Main revision of the last record, which etcdutl reports; 0 if there is none.
    pub last_record: i64,
    /// The revision to which the history is compacted, or −1 if it was never compacted.
    pub compact_revision: i64,
    /// Raft index of the last entry that the db contains.
    pub consistent_index: Option<u64>,
    /// The status hash.
    pub hash: u32,
    /// Number of live keys.
    pub total_key: u64,
    /// Number of key-value pairs in all buckets.
    pub entries: u64,
    /// High water mark × page size, in bytes.
    pub total_size: u64,
    /// Size of a page in bytes.
    pub page_size: u32,
}
