//! Changes of keys and stored records, as answers contain them.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::{Serialize, Serializer};

use super::{
    json::base64_or_null,
    past::{MergedChange, WalChangeDetails, WalHistory},
    secrets::ShownValues,
};
use crate::{
    base::{finding::Finding, ids::MemberId},
    formats::pb::wire::KeyValueRef,
    input::clock::{Bounds, Clock},
    input::member::{Committed, Opened, Proof},
    input::wal_changes::{Branch, Outcome},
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
    /// Revision of the transaction. If only the WAL has the change and the number is not proven, it
    /// is 0, and `null` in JSON.
    #[serde(serialize_with = "zero_as_null")]
    pub revision: i64,
    /// Number of the change within the transaction; −1 and `null` if it is not proven.
    #[serde(serialize_with = "minus_one_as_null")]
    pub sub: i64,
    /// The key; `None` if all changes of the answer are about the same key.
    #[serde(flatten, skip_serializing_if = "Option::is_none")]
    pub key: Option<KeyName>,
    /// The record that was written. `None` for a deletion, and for a put in the WAL that keeps an
    /// unknown value; in JSON, its fields are then `null`. Its revisions and its version are 0 and
    /// `null` if they are not proven.
    #[serde(flatten, serialize_with = "serialize_record_or_nulls")]
    pub record: Option<Record>,
    /// When it was written.
    #[serde(flatten)]
    pub written: Bounds,
    /// Raft index of the entry that made the change; `None` if the WAL does not contain it or
    /// several entries are possible.
    pub raft_index: Option<u64>,
    /// The member that proposed this entry.
    pub proposer: Option<MemberId>,
    /// Whether the change comes from an entry that is not known to be committed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub uncommitted: bool,
    /// Minimum number of versions of the key that are missing directly before this one, although no
    /// compaction removed them.
    #[serde(skip_serializing_if = "is_zero")]
    pub missing_versions: u64,
    /// Whether the version and the create revision may be wrong, because they were computed from
    /// a damaged db.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub version_guessed: bool,
    /// Whether the files do not prove the record, because its page in the db may be damaged.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub assumed: bool,
    /// Whether the WAL shows that the key was deleted because its lease expired or was revoked.
    /// A data dir only shows it to a job that was asked for past changes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lease_ended: bool,
    /// See [`Change::user`].
    #[serde(rename = "user", skip_serializing_if = "Option::is_none")]
    pub(crate) user_of_db_record: Option<String>,
    /// Set if the db lacks the change, and it comes from the WAL.
    #[serde(flatten)]
    pub from_wal: Option<FromWal>,
    /// How much of the whole state is known to be committed. Only a log has this, because it has no
    /// other place for it.
    #[serde(flatten)]
    pub committed: Option<Committed>,
    /// The findings about the whole input, also only in a log.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub input_findings: Vec<Finding>,
}

/// What the WAL shows about a change that the db lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct FromWal {
    source: &'static str,
    /// [`Outcome::Unknown`] if the change may not have happened. Otherwise it took effect, and this
    /// is the outcome of its request.
    pub outcome: Outcome,
    /// The innermost branch that has the change, if the change may not have happened and other
    /// changes of its request may exclude it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub branch: Option<Branch>,
    /// The number of the nested transaction that `branch` belongs to, counted from 1; `None` for
    /// the outermost one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nested_transaction: Option<usize>,
    /// The etcd user or the common name of the client certificate, if the server recorded one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Set for a range deletion that may have removed keys which the files do not name. The key of
    /// the change starts the range.
    #[serde(
        rename = "rangeEndBase64",
        skip_serializing_if = "Option::is_none",
        serialize_with = "base64_or_null"
    )]
    pub range_end: Option<Vec<u8>>,
    /// Whether a put keeps a lease that is unknown.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lease_unknown: bool,
}

impl FromWal {
    pub(crate) fn from_details(wal_details: &WalChangeDetails<'_>) -> Self {
        Self {
            source: "wal",
            outcome: wal_details.request_outcome,
            branch: wal_details.txn_branch,
            nested_transaction: wal_details.nested_transaction,
            user: wal_details.user.map(|user| String::from_utf8_lossy(user).into_owned()),
            range_end: wal_details.is_range_deletion().then(|| wal_details.range_end.to_vec()),
            lease_unknown: wal_details.is_lease_unknown,
        }
    }

    /// Whether the change is proven to have happened.
    pub fn took_effect(&self) -> bool {
        !self.is_outcome_unknown()
    }

    pub(crate) fn is_outcome_unknown(&self) -> bool {
        self.outcome == Outcome::Unknown
    }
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
    #[serde(serialize_with = "lease_as_hex_or_null")]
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
    /// Whether the value was omitted because it belongs to a Secret.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub value_omitted: bool,
}

impl Record {
    pub(crate) fn from_db_record(record: &mvcc::Record<'_>, includes_value: bool) -> Self {
        Self::from_put(&record.kv, includes_value)
    }

    pub(crate) fn from_put(kv: &KeyValueRef<'_>, includes_value: bool) -> Self {
        Self {
            create_revision: kv.create_revision,
            mod_revision: kv.mod_revision,
            version: kv.version,
            lease: kv.lease,
            value_bytes: kv.value.len(),
            value: includes_value.then(|| kv.value.to_vec()),
            value_omitted: false,
        }
    }

    /// Removes the value of this record of `key`, unless it is among the `shown` ones.
    pub(crate) fn keep_shown_value(&mut self, key: &[u8], shown: ShownValues) {
        self.value_omitted =
            self.value.as_ref().is_some_and(|value| shown.hides_secret(key, value));
        self.value.take_if(|_| self.value_omitted || shown == ShownValues::Lengths);
    }
}

#[derive(Clone, Copy)]
struct IncludedFields {
    key: bool,
    value: bool,
}

impl Change {
    /// Describes `record` as a change, with the time and the raft entry that `clock` knows for its
    /// revision.
    fn from_record(
        record: &mvcc::Record<'_>,
        included: IncludedFields,
        commit_status: Committed,
        clock: &Clock,
    ) -> Self {
        let is_deletion = record.key.tombstone;
        let revision = record.key.revision.main;
        let raft_entry = clock.entry_that_created_revision(revision);
        let write_time_bounds = clock.written(revision);

        Self {
            r#type: if is_deletion { ChangeType::Delete } else { ChangeType::Put },
            revision,
            sub: record.key.revision.sub,
            key: included.key.then(|| record.kv.key.into()),
            record: (!is_deletion).then(|| Record::from_db_record(record, included.value)),
            written: write_time_bounds,
            raft_index: raft_entry.map(|entry| entry.index),
            proposer: raft_entry.and_then(|entry| entry.proposer),
            uncommitted: commit_status.lacks(revision),
            missing_versions: 0,
            version_guessed: false,
            assumed: false,
            lease_ended: false,
            user_of_db_record: None,
            from_wal: None,
            committed: None,
            input_findings: Vec::new(),
        }
    }

    /// Returns the etcd user or the common name of the client certificate, if the server recorded
    /// one. A data dir only shows it to a job that was asked for past changes.
    pub fn user(&self) -> Option<&str> {
        self.from_wal.as_ref().map_or(&self.user_of_db_record, |wal| &wal.user).as_deref()
    }

    /// Returns whether the revision is proven. It can be unproven only for a change from the WAL.
    pub fn has_revision(&self) -> bool {
        const UNPROVEN_REVISION: i64 = 0;
        let is_from_db = self.from_wal.is_none();
        is_from_db || self.revision != UNPROVEN_REVISION
    }
}

/// Describes the changes of one input, which may come from its db or its WAL.
pub(crate) struct ChangeDescriber<'d> {
    pub input: &'d Opened,
    pub commit_status: Committed,
    pub revision_timeline: &'d Clock,
    pub wal_history: &'d WalHistory<'d>,
    pub shows_keys: bool,
    pub shown_values: ShownValues,
}

impl ChangeDescriber<'_> {
    /// Describes `merged` for an answer, with what the db and the WAL each show about it.
    pub(crate) fn describe(&self, merged: &MergedChange<'_, '_>) -> Change {
        let included = IncludedFields {
            key: self.shows_keys,
            value: self.shown_values != ShownValues::Lengths,
        };
        let mut change = Change::from_record(
            &merged.record,
            included,
            self.commit_status,
            self.revision_timeline,
        );
        if let Some(record) = &mut change.record {
            record.keep_shown_value(merged.record.kv.key, self.shown_values);
        }
        let db_time_bounds = change.written;
        change.written = merged.write_time_bounds(|_revision| db_time_bounds);
        change.raft_index =
            merged.wal_details.map(|wal_details| wal_details.index).or(change.raft_index);

        match merged.wal_only_details() {
            Some(wal_details) => add_wal_details(&mut change, wal_details, merged.record.kv.key),
            None => self.add_db_details(&mut change, merged),
        }
        change
    }

    /// Adds how far the files prove a record of the db, and which request in the WAL wrote it.
    fn add_db_details(&self, change: &mut Change, merged: &MergedChange<'_, '_>) {
        let proof = self.input.proof_of(&merged.record);
        change.version_guessed = proof == Proof::VersionAssumed;
        change.assumed = proof >= Proof::ValueAssumed;

        let origin = self.wal_history.origin_of(self.input, merged);
        change.raft_index = origin.index.or(change.raft_index);
        change.lease_ended = origin.revokes_lease;
        change.user_of_db_record =
            origin.user.map(|user| String::from_utf8_lossy(user).into_owned());
    }
}

/// Completes a change that only the WAL has. For a range deletion, `key` is the start of the
/// range.
fn add_wal_details(change: &mut Change, wal_details: &WalChangeDetails<'_>, key: &[u8]) {
    change.from_wal = Some(FromWal::from_details(wal_details));
    change.uncommitted = wal_details.request_outcome == Outcome::PossiblyUncommitted;
    change.lease_ended = wal_details.revokes_lease;
    // The proposer was looked up by the revision, which may be unknown for such a change.
    change.proposer = None;

    if wal_details.is_value_unknown {
        change.record = None;
    }
    // The start of a range is shown even if the answer omits keys.
    if wal_details.is_range_deletion() {
        change.key = Some(key.into());
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it with a reference")]
fn is_zero(number: &u64) -> bool {
    *number == 0
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it with a reference")]
pub(crate) fn zero_as_null<S: Serializer>(number: &i64, serializer: S) -> Result<S::Ok, S::Error> {
    (*number != 0).then_some(number).serialize(serializer)
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it with a reference")]
pub(crate) fn min_as_null<S: Serializer>(number: &i64, serializer: S) -> Result<S::Ok, S::Error> {
    (*number != i64::MIN).then_some(number).serialize(serializer)
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it with a reference")]
fn minus_one_as_null<S: Serializer>(sub: &i64, serializer: S) -> Result<S::Ok, S::Error> {
    (*sub != -1).then_some(sub).serialize(serializer)
}

/// Writes the fields of `record`, with `null` for the numbers that are not proven. Without a
/// record, the fields are `null` too, so that every change has the same fields.
fn serialize_record_or_nulls<S: Serializer>(
    record: &Option<Record>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    #[derive(Serialize, Default)]
    #[serde(rename_all = "camelCase")]
    struct RecordJson {
        #[serde(serialize_with = "zero_as_null")]
        create_revision: i64,
        #[serde(serialize_with = "zero_as_null")]
        mod_revision: i64,
        #[serde(serialize_with = "zero_as_null")]
        version: i64,
        #[serde(serialize_with = "lease_as_hex_or_null")]
        lease: i64,
        value_bytes: Option<usize>,
        #[serde(skip_serializing_if = "Option::is_none")]
        value_base64: Option<String>,
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        value_omitted: bool,
    }

    let fields = record.as_ref().map_or_else(RecordJson::default, |record| RecordJson {
        create_revision: record.create_revision,
        mod_revision: record.mod_revision,
        version: record.version,
        lease: record.lease,
        value_bytes: Some(record.value_bytes),
        value_base64: record.value.as_ref().map(|value| STANDARD.encode(value)),
        value_omitted: record.value_omitted,
    });
    fields.serialize(serializer)
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it with a reference")]
fn lease_as_hex_or_null<S: Serializer>(id: &i64, serializer: S) -> Result<S::Ok, S::Error> {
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
        let key_and_value = IncludedFields { key: true, value: true };
        let committed = Committed { entries_uncommitted: 1, revision_committed: Some(6) };

        let deletion =
            Change::from_record(&mvcc::Record { key, kv }, key_and_value, committed, &clock);
        let expected = r#"{"type":"delete","revision":7,"sub":1,"key":"a","keyBase64":"YQ==","createRevision":null,"modRevision":null,"version":null,"lease":null,"valueBytes":null,"notBefore":null,"notBeforeSource":null,"notAfter":null,"notAfterSource":null,"raftIndex":null,"proposer":null,"uncommitted":true}"#;
        assert_eq!(serde_json::to_string(&deletion).unwrap(), expected);

        let key = RecordKey { tombstone: false, ..key };
        let kv = KeyValueRef {
            value: b"v",
            lease: 255,
            version: 3,
            create_revision: 2,
            mod_revision: 7,
            ..kv
        };
        let only_value = IncludedFields { key: false, value: true };

        let put = Change::from_record(
            &mvcc::Record { key, kv },
            only_value,
            Committed::default(),
            &clock,
        );
        let expected = r#"{"type":"put","revision":7,"sub":1,"createRevision":2,"modRevision":7,"version":3,"lease":"ff","valueBytes":1,"valueBase64":"dg==","notBefore":null,"notBeforeSource":null,"notAfter":null,"notAfterSource":null,"raftIndex":null,"proposer":null}"#;
        assert_eq!(serde_json::to_string(&put).unwrap(), expected);
    }
}
