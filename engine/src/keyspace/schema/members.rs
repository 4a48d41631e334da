//! Reads the buckets `members` and `members_removed`.

use serde::Deserialize;

use super::{Listed, RecordError, Store, bucket, meta::parse_json};
use crate::{base::ids::MemberId, formats::bolt};

/// A member in the db.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Member {
    /// Its id.
    #[serde(deserialize_with = "member_number")]
    pub id: MemberId,
    /// Its peer URLs.
    #[serde(rename = "peerURLs", default, deserialize_with = "null_as_empty")]
    pub peer_urls: Vec<String>,
    /// Whether it is a learner, which does not vote.
    #[serde(rename = "isLearner", default)]
    pub is_learner: bool,
    /// Its name. Empty for a member that was added at run time and has not started yet.
    #[serde(default)]
    pub name: String,
    /// Its client URLs. Empty until the member has started.
    #[serde(rename = "clientURLs", default, deserialize_with = "null_as_empty")]
    pub client_urls: Vec<String>,
}

impl Member {
    /// Whether this is the member with which `etcdutl backup` replaces all others. The WAL of that
    /// backup keeps its owner.
    pub(crate) fn is_backup_placeholder(&self) -> bool {
        self.name == "etcdctl-v2-backup"
    }
}

/// Reads a member id, which etcd writes as a JSON number even if it is above 2^53.
fn member_number<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<MemberId, D::Error> {
    u64::deserialize(deserializer).map(MemberId)
}

/// Reads a list of URLs that may be `null`, which is how Go writes a nil slice.
fn null_as_empty<'de, D: serde::Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<String>, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

/// Returns the members of the cluster, sorted by the hex text of their ids.
///
/// A db of 3.5 or older may list members that were removed long ago, so never derive a quorum from
/// this list.
///
/// # Errors
/// If a page is damaged.
pub fn members(store: &Store<'_>) -> Result<Listed<Member>, bolt::Error> {
    store.list(bucket::MEMBERS, |item| {
        let id = parse_member_id(item.key)?;
        let member: Member = parse_json("member", item.value)?;
        if member.id != id {
            return Err(RecordError::KeyDiffers {
                key: id.to_string(),
                value: member.id.to_string(),
            });
        }
        Ok(member)
    })
}

/// Returns the ids of the removed members. An id is never used again.
///
/// # Errors
/// If a page is damaged.
pub fn removed(store: &Store<'_>) -> Result<Listed<MemberId>, bolt::Error> {
    store.list(bucket::MEMBERS_REMOVED, |item| {
        let id = parse_member_id(item.key)?;
        if item.value != b"removed" {
            let found = format!("{:?}", String::from_utf8_lossy(item.value));
            return Err(RecordError::Value { found, expected: "\"removed\"" });
        }
        Ok(id)
    })
}

/// Parses an id as etcd writes it: lower-case hex without padding.
fn parse_member_id(key: &[u8]) -> Result<MemberId, RecordError> {
    let invalid = || RecordError::MemberId(String::from_utf8_lossy(key).into_owned());
    let text = std::str::from_utf8(key).map_err(|_| invalid())?;
    let id = u64::from_str_radix(text, 16).map(MemberId).map_err(|_| invalid())?;
    if id.to_string() == text { Ok(id) } else { Err(invalid()) }
}
