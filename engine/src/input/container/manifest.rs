//! What a compressed snapshot says about itself.

use std::io;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};

use super::layout::{CHUNK_BYTES, FORMAT};
use crate::{
    base::ids::{ClusterId, MemberId},
    base::sha256::Sha256IntermediateStates,
    base::time::Time,
};

/// The metadata of a compressed snapshot. It is stored as JSON.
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

/// How many bytes of a long manifest a reader tries first.
pub(super) const HEAD_BYTES: u64 = 4 << 10;
/// The field that ends the *head* of a manifest, which has all fields but the states of SHA-256. It
/// holds a checksum of the head, so that a reader can trust the head without reading the states.
const HEAD_SUM: &str = r#","headCrc32":"#;

impl Manifest {
    /// Encodes the manifest as JSON, with the `states` of SHA-256 at its end. A snapshot of one
    /// chunk gets no states, because it would gain nothing.
    pub(super) fn encode(&self, states: &Sha256IntermediateStates) -> io::Result<String> {
        let json = serde_json::to_string(self)?;
        let Some(head) = json.strip_suffix('}').filter(|_| self.size > CHUNK_BYTES as u64) else {
            return Ok(json);
        };
        let (sum, states) = (crc32fast::hash(head.as_bytes()), STANDARD.encode(states.to_bytes()));
        Ok(format!(r#"{head}{HEAD_SUM}{sum},"sha256States":"{states}"}}"#))
    }

    /// Decodes a manifest. Returns `None` if `json` is no manifest, and an error for another
    /// version of the format.
    pub(super) fn parse(json: &[u8]) -> io::Result<Option<Self>> {
        #[derive(Deserialize)]
        struct Version {
            format: u32,
        }
        match serde_json::from_slice(json) {
            Ok(Version { format }) if format != FORMAT => Err(io::Error::other(format!(
                "the compressed snapshot uses format {format}, but this version supports only format {FORMAT}. You can still decompress the file with `zstd -d`"
            ))),
            _ => Ok(serde_json::from_slice(json).ok()),
        }
    }
}

/// The head as JSON of its own, if the `beginning` of a manifest has an intact one.
pub(super) fn head(beginning: &[u8]) -> Option<Vec<u8>> {
    let (head, rest) = beginning.split_at(memchr::memmem::find(beginning, HEAD_SUM.as_bytes())?);
    let sum = format!("{HEAD_SUM}{},", crc32fast::hash(head));
    rest.starts_with(sum.as_bytes()).then(|| [head, b"}"].concat())
}

/// Decodes the states of SHA-256 in the `json` of a manifest. Returns `None` if it has no such
/// field, and no states if the field is unusable.
pub(super) fn states(json: &[u8]) -> Option<Sha256IntermediateStates> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Field {
        sha256_states: Option<String>,
    }
    let text = match serde_json::from_slice::<Field>(json) {
        Ok(field) => field.sha256_states?,
        Err(_) => String::new(),
    };
    Some(Sha256IntermediateStates::from_bytes(&STANDARD.decode(text).unwrap_or_default()))
}

/// The origin and the content of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Facts {
    /// When the snapshot was taken.
    pub created: Time,
    /// The cluster. `None` if the source was a plain snapshot, which does not name it.
    pub cluster_id: Option<ClusterId>,
    /// The member that had the data. `None` if the source was a plain snapshot.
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
