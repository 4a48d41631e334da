//! Reads the settings in the buckets `meta` and `cluster`, such as the consistent index, the term
//! and the versions.
//!
//! The *compaction marks* are `scheduledCompactRev` and `finishedCompactRev`, which etcd writes at
//! the start and at the end of a compaction.

use serde::{Deserialize, Serialize};

use super::{
    Error, RecordError, Store, bucket,
    revision::{RecordKey, Revision},
};
use crate::{
    base::finding::{Code, Finding, Place},
    base::raw::Raw,
    formats::bolt,
};

/// The key of the raft index of the last applied entry, a big-endian `u64`.
pub const CONSISTENT_INDEX: &str = "consistent_index";
/// The key of the raft term of that entry, a big-endian `u64`. It exists since etcd 3.5.
pub const TERM: &str = "term";
/// The key of raft's configuration in JSON. It exists since etcd 3.5.
pub const CONF_STATE: &str = "confState";
/// The key of the storage version, a text such as `3.6.0`. It exists since etcd 3.6.
pub const STORAGE_VERSION: &str = "storageVersion";
/// The key of the revision of the last compaction that was started.
pub const SCHEDULED_COMPACT: &str = "scheduledCompactRev";
/// The key of the revision of the last compaction that was finished.
pub const FINISHED_COMPACT: &str = "finishedCompactRev";
/// The key of the cluster version in the bucket `cluster`, a text such as `3.6.0`.
pub const CLUSTER_VERSION: &str = "clusterVersion";
/// The key of the state of a downgrade in the bucket `cluster`, in JSON.
pub const DOWNGRADE: &str = "downgrade";

/// Raft's configuration in the db. It is only informational: no server reads it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ConfState {
    /// Voting members, ascending.
    pub voters: Vec<u64>,
    /// Learners, ascending.
    pub learners: Vec<u64>,
    /// Voters of the old configuration, during a joint configuration.
    pub voters_outgoing: Vec<u64>,
    /// Voters that become learners at the end of a joint configuration.
    pub learners_next: Vec<u64>,
    /// Whether raft ends a joint configuration automatically.
    pub auto_leave: bool,
}

/// The state of a cluster downgrade.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Downgrade {
    /// The target version, or empty if no downgrade is in progress.
    #[serde(rename = "target-version")]
    pub target_version: String,
    /// Whether a downgrade is in progress.
    pub enabled: bool,
}

impl Downgrade {
    /// Returns the target version, if a downgrade is in progress.
    pub fn target(&self) -> Option<&str> {
        Some(self.target_version.as_str()).filter(|target| self.enabled && !target.is_empty())
    }
}

/// The records of buckets `meta` and `cluster`. A field is `None` if its record does not exist.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetaRecords {
    /// Raft index of the last entry that the db contains.
    pub consistent_index: Option<u64>,
    /// Raft term of that entry.
    pub term: Option<u64>,
    /// Raft's configuration.
    pub conf_state: Option<ConfState>,
    /// The storage version.
    pub storage_version: Option<String>,
    /// Revision of the last compaction that was started.
    pub scheduled_compact: Option<Revision>,
    /// Revision of the last compaction that was finished.
    pub finished_compact: Option<Revision>,
    /// The cluster version.
    pub cluster_version: Option<String>,
    /// The last downgrade, which may have ended.
    pub downgrade: Option<Downgrade>,
}

/// A version number `major.minor.patch`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    /// Major version.
    pub major: u64,
    /// Minor version.
    pub minor: u64,
    /// Patch level.
    pub patch: u64,
}

impl Version {
    /// Parses `major.minor.patch`. A pre-release or build suffix is allowed and ignored.
    pub fn parse(text: &str) -> Option<Version> {
        let core = text.split(['-', '+']).next()?;
        let mut parts = core.split('.');
        let mut next_number = || {
            let part = parts.next()?;
            (!part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit()))
                .then(|| part.parse().ok())?
        };

        let version =
            Version { major: next_number()?, minor: next_number()?, patch: next_number()? };
        parts.next().is_none().then_some(version)
    }
}

impl MetaRecords {
    /// Reads the records. If a record cannot be decoded, its field is `None` and there is a
    /// finding.
    ///
    /// # Errors
    /// If a page is damaged.
    pub fn read(store: &Store<'_>) -> Result<(MetaRecords, Vec<Finding>), bolt::Error> {
        let mut reader = Reader { store, findings: Vec::new() };
        let records = MetaRecords {
            consistent_index: reader.field(bucket::META, CONSISTENT_INDEX, parse_number)?,
            term: reader.field(bucket::META, TERM, parse_number)?,
            conf_state: reader
                .field(bucket::META, CONF_STATE, |value| parse_json("conf state", value))?,
            storage_version: reader.field(bucket::META, STORAGE_VERSION, parse_version)?,
            scheduled_compact: reader.field(bucket::META, SCHEDULED_COMPACT, parse_mark)?,
            finished_compact: reader.field(bucket::META, FINISHED_COMPACT, parse_mark)?,
            cluster_version: reader.field(bucket::CLUSTER, CLUSTER_VERSION, parse_version)?,
            downgrade: reader
                .field(bucket::CLUSTER, DOWNGRADE, |value| parse_json("downgrade", value))?,
        };
        Ok((records, reader.findings))
    }

    /// Reads the records and requires valid compaction marks.
    ///
    /// # Errors
    /// If a page or a compaction mark is damaged.
    pub fn read_sound(store: &Store<'_>) -> Result<MetaRecords, Error> {
        // Only the compaction marks affect results. The other records are informational, and verify
        // checks them.
        let read_mark = |key: &str| -> Result<Option<Revision>, Error> {
            let Some(value) = store.value(bucket::META, key)? else { return Ok(None) };
            parse_mark(value).map(Some).map_err(|error| Error::Record {
                place: Place::Record { bucket: bucket::META, key: key.as_bytes().to_vec() },
                error,
            })
        };

        let (mut records, _) = Self::read(store)?;
        records.scheduled_compact = read_mark(SCHEDULED_COMPACT)?;
        records.finished_compact = read_mark(FINISHED_COMPACT)?;
        Ok(records)
    }

    /// Returns the revision up to which the history is compacted, or −1 if it was never compacted.
    ///
    /// Includes a compaction that was started but not finished, because a server finishes it when
    /// it starts.
    pub fn compact_revision(&self) -> i64 {
        let main = |mark: Option<Revision>| mark.map_or(-1, |revision| revision.main);
        main(self.scheduled_compact).max(main(self.finished_compact))
    }

    /// Returns whether a compaction was started but not finished.
    pub fn compaction_pending(&self) -> bool {
        self.scheduled_compact > self.finished_compact
    }
}

/// Reads settings, and collects a finding for each one that cannot be decoded.
struct Reader<'s, 'a> {
    store: &'s Store<'a>,
    findings: Vec<Finding>,
}

impl Reader<'_, '_> {
    /// Returns the decoded value of `key`, or `None` if it is missing or cannot be decoded.
    fn field<T>(
        &mut self,
        bucket: &'static str,
        key: &str,
        decode: impl Fn(&[u8]) -> Result<T, RecordError>,
    ) -> Result<Option<T>, bolt::Error> {
        let Some(value) = self.store.value(bucket, key)? else { return Ok(None) };
        match decode(value) {
            Ok(record) => Ok(Some(record)),
            Err(error) => {
                let place = Place::Record { bucket, key: key.as_bytes().to_vec() };
                self.findings.push(Finding::damage(Code::Undecodable, place, error.to_string()));
                Ok(None)
            }
        }
    }
}

/// Parses a big-endian `u64`.
fn parse_number(value: &[u8]) -> Result<u64, RecordError> {
    let wrong_length = RecordError::Length { len: value.len(), expected: 8 };
    if value.len() != 8 {
        return Err(wrong_length);
    }
    Raw::new(value).u64_be(0).ok_or(wrong_length)
}

/// Parses a compaction mark. It is a revision, never a tombstone.
fn parse_mark(value: &[u8]) -> Result<Revision, RecordError> {
    let key = RecordKey::parse(value)?;
    if key.tombstone {
        return Err(RecordError::Length { len: value.len(), expected: 17 });
    }
    Ok(key.revision)
}

fn parse_version(value: &[u8]) -> Result<String, RecordError> {
    let text = String::from_utf8_lossy(value).into_owned();
    if Version::parse(&text).is_some() { Ok(text) } else { Err(RecordError::Version(text)) }
}

/// Parses a JSON `value`. `what` names its type in the error.
pub(super) fn parse_json<T: serde::de::DeserializeOwned>(
    what: &'static str,
    value: &[u8],
) -> Result<T, RecordError> {
    serde_json::from_slice(value)
        .map_err(|error| RecordError::Json { what, reason: error.to_string() })
}

/// Describes a compaction mark in words: `compacted to 209`, or `never compacted`.
pub fn compacted(mark: i64) -> String {
    if mark < 0 { "never compacted".to_owned() } else { format!("compacted to {mark}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_need_three_numbers() {
        assert_eq!(Version::parse("3.6.0"), Some(Version { major: 3, minor: 6, patch: 0 }));
        assert_eq!(Version::parse("3.7.0-alpha.0"), Some(Version { major: 3, minor: 7, patch: 0 }));
        for text in ["", "3", "3.6", "3.6.", "3.6.x", "3.6.0.1", "+3.6.0", "-1.0.0"] {
            assert_eq!(Version::parse(text), None, "{text}");
        }
    }

    #[test]
    fn a_pending_compaction_counts_as_compacted() {
        let revision = |main| Some(Revision { main, sub: 0 });
        let mut records = MetaRecords::default();
        assert_eq!((records.compact_revision(), records.compaction_pending()), (-1, false));
        records.scheduled_compact = revision(9);
        assert_eq!((records.compact_revision(), records.compaction_pending()), (9, true));
        records.finished_compact = revision(9);
        assert_eq!((records.compact_revision(), records.compaction_pending()), (9, false));
    }
}
