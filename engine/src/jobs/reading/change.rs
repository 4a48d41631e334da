//! Changes of keys and stored records, as answers contain them.

use serde::{Serialize, Serializer};

use super::json::base64_or_null;
use crate::{
    base::{finding::Finding, ids::MemberId},
    formats::pb::wire::KeyValueRef,
    input::clock::{Bounds, Clock},
    input::member::Committed,
    jobs::KeyName,
    keyspace::mvcc,
};

/// A change of one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Change {
    /// `put` or `delete`.
    pub r#type: ChangeType,
    /// Revision of the transaction.
    pub revision: i64,
    /// Number of the change within the transaction.
    pub sub: i64,
    /// The key; `None` if all changes of the answer are about the same key.
    #[serde(flatten, skip_serializing_if = "Option::is_none")]
    pub key: Option<KeyName>,
    /// The record that was written. In JSON, the fields of a deletion are `null`.
    #[serde(flatten, serialize_with = "or_nulls")]
    pub record: Option<Record>,
    /// When it was written.
    #[serde(flatten)]
    pub written: Bounds,
    /// Raft index of the entry that made the change; `None` if the WAL does not contain it or several entries are
    /// possible.
    pub raft_index: Option<u64>,
    /// The member that proposed this entry.
    pub proposer: Option<MemberId>,
    /// Whether the change comes from an entry that is not known to be committed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub uncommitted: bool,
    /// Minimum number of versions of the key that are missing directly before this one, although no compaction removed them.
    #[serde(skip_serializing_if = "is_zero")]
    pub missing_versions: u64,
    /// How much of the whole state is known to be committed. Only a log has this, because it has no other place for it.
    #[serde(flatten)]
    pub committed: Option<Committed>,
    /// The findings about the whole input, also only in a log.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub input_findings: Vec<Finding>,
}

/// The type of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum ChangeType {
    /// Writes the key.
    Put,
    /// Deletes the key.
    Delete,
}

/// A stored record of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Record {
    /// Revision that created the key.
    pub create_revision: i64,
    /// Revision of this write.
    pub mod_revision: i64,
    /// Number of writes since the key was created.
    pub version: i64,
    /// Id of the lease; 0 if the key is not attached to one. In JSON lower-case hex or `null`.
    #[serde(serialize_with = "lease")]
    pub lease: i64,
    /// Length of the value in bytes.
    pub value_bytes: usize,
    /// The value, if the caller asked for it.
    #[serde(
        rename = "valueBase64",
        skip_serializing_if = "Option::is_none",
        serialize_with = "base64_or_null"
    )]
    pub value: Option<Vec<u8>>,
}

impl Record {
    /// Converts a put, with its value if `value` is true.
    pub(crate) fn of(record: &mvcc::Record<'_>, value: bool) -> Self {
        Self::of_put(&record.kv, value)
    }

    pub(crate) fn of_put(kv: &KeyValueRef<'_>, value: bool) -> Self {
        Self {
            create_revision: kv.create_revision,
            mod_revision: kv.mod_revision,
            version: kv.version,
            lease: kv.lease,
            value_bytes: kv.value.len(),
            value: value.then(|| kv.value.to_vec()),
        }
    }
}

impl Change {
    pub(crate) fn of(
        record: &mvcc::Record<'_>,
        (key, value): (bool, bool),
        committed: Committed,
        clock: &Clock,
    ) -> Self {
        let (deletes, revision) = (record.key.tombstone, record.key.revision.main);
        let made_by = clock.made_by(revision);
        Self {
            r#type: if deletes { ChangeType::Delete } else { ChangeType::Put },
            revision,
            sub: record.key.revision.sub,
            key: key.then(|| record.kv.key.into()),
            record: (!deletes).then(|| Record::of(record, value)),
            written: clock.written(revision),
            raft_index: made_by.map(|entry| entry.index),
            proposer: made_by.and_then(|entry| entry.proposer),
            uncommitted: committed.lacks(revision),
            missing_versions: 0,
            committed: None,
            input_findings: Vec::new(),
        }
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it with a reference")]
fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// Writes the fields of a missing record as `null`, so that every change has the same fields.
fn or_nulls<S: Serializer>(record: &Option<Record>, serializer: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize, Default)]
    #[serde(rename_all = "camelCase")]
    struct Nulls {
        create_revision: Option<i64>,
        mod_revision: Option<i64>,
        version: Option<i64>,
        lease: Option<String>,
        value_bytes: Option<usize>,
    }
    match record {
        Some(record) => record.serialize(serializer),
        None => Nulls::default().serialize(serializer),
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it with a reference")]
fn lease<S: Serializer>(id: &i64, serializer: S) -> Result<S::Ok, S::Error> {
    match id {
        0 => serializer.serialize_none(),
        id => serializer.collect_str(&format_args!("{id:x}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::schema::{RecordKey, Revision};

    #[test]
    fn a_deletion_has_the_fields_of_a_put_as_null() {
        let key = RecordKey { revision: Revision { main: 7, sub: 1 }, tombstone: true };
        let kv = KeyValueRef { key: b"a", ..KeyValueRef::default() };
        let clock = Clock::default();
        let known = Committed { entries_uncommitted: 1, revision_committed: Some(6) };
        let deletion = Change::of(&mvcc::Record { key, kv }, (true, true), known, &clock);
        let expected = r#"{"type":"delete","revision":7,"sub":1,"key":"a","keyBase64":"YQ==","createRevision":null,"modRevision":null,"version":null,"lease":null,"valueBytes":null,"notBefore":null,"notBeforeSource":null,"notAfter":null,"notAfterSource":null,"raftIndex":null,"proposer":null,"uncommitted":true}"#;
        assert_eq!(serde_json::to_string(&deletion).unwrap(), expected);
        let key = RecordKey { tombstone: false, ..key };
        let kv = KeyValueRef { value: b"v", lease: 255, version: 3, ..kv };
        let put =
            Change::of(&mvcc::Record { key, kv }, (false, true), Committed::default(), &clock);
        let expected = r#"{"type":"put","revision":7,"sub":1,"createRevision":0,"modRevision":0,"version":3,"lease":"ff","valueBytes":1,"valueBase64":"dg==","notBefore":null,"notBeforeSource":null,"notAfter":null,"notAfterSource":null,"raftIndex":null,"proposer":null}"#;
        assert_eq!(serde_json::to_string(&put).unwrap(), expected);
    }
}
