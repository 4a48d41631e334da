//! Describes the contents of a record.

use serde::Serialize;
use serde_json::{Map, Value};

use super::{Branch, Options, Outcome, request};
use crate::{
    base::{ids::MemberId, time::Time},
    formats::pb::entry::Decoded,
    formats::wal::EntryProposer,
    formats::wal::{self, At, Payload, SegmentName},
    input::clock::{Bounds, Processes},
};

/// Valid names for [`Options::types`]: types of records, and of requests in entries.
pub const TYPES: [&str; 39] = [
    "metadata",
    "entry",
    "state",
    "crc",
    "snapshot",
    "empty",
    "unknown",
    "v2",
    "conf-change",
    "range",
    "put",
    "delete-range",
    "txn",
    "compaction",
    "lease-grant",
    "lease-revoke",
    "lease-checkpoint",
    "alarm",
    "authenticate",
    "auth-enable",
    "auth-disable",
    "auth-status",
    "auth-user-add",
    "auth-user-delete",
    "auth-user-get",
    "auth-user-change-password",
    "auth-user-grant-role",
    "auth-user-revoke-role",
    "auth-user-list",
    "auth-role-list",
    "auth-role-add",
    "auth-role-delete",
    "auth-role-get",
    "auth-role-grant-permission",
    "auth-role-revoke-permission",
    "cluster-version-set",
    "cluster-member-attr-set",
    "downgrade-info-set",
    "downgrade-version-test",
];

/// A line of the listing.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub enum Line {
    /// A record.
    Record(Record),
    /// A remark about a place in the WAL.
    Mark(Mark),
}

/// A WAL record.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Record {
    /// File name of the segment.
    pub segment: String,
    /// Offset in bytes from the start of the segment.
    pub offset: u64,
    /// `metadata`, `entry`, `state`, `crc` or `snapshot`.
    pub r#type: &'static str,
    /// Raft index, for an entry or a snapshot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub index: Option<u64>,
    /// Raft term.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub term: Option<u64>,
    /// For an entry, the outcome of its request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outcome: Option<Outcome>,
    /// For a transaction, the branch that ran, if the files prove it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub branch: Option<Branch>,
    /// The revision that the entry created, or creates if it is committed. `None` if it created
    /// none, or the files do not prove the number.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// The keys that the entry writes or tried to write, in a few words that are safe to print.
    /// Empty if there are none.
    #[serde(skip)]
    pub keys: String,
    /// Whether a later entry has overridden this one, by having the same or a lower index.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub overridden: bool,
    /// Whether the record comes after the place where servers stop reading.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub behind: bool,
    /// For an entry, etcd's name of the request, with dashes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kind: Option<&'static str>,
    /// The member that proposed the entry; `None` if the WAL does not show it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proposer: Option<MemberId>,
    /// When the proposing server started. If its first requests are no longer in the WAL, it
    /// started at this time or earlier.
    #[serde(rename = "proposerStart", skip_serializing_if = "Option::is_none")]
    pub proposer_start: Option<Time>,
    /// When an entry was written; `None` for other records, and for entries that are overridden or
    /// behind damage.
    #[serde(flatten)]
    pub written: Option<Bounds>,
    /// The record's fields, with etcd's names.
    #[serde(skip_serializing_if = "Map::is_empty")]
    pub request: Map<String, Value>,
}

/// A remark about a place in the WAL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Mark {
    /// A sentence about this place.
    pub detail: String,
    /// Offset in bytes from the start of the segment.
    pub offset: u64,
    /// File name of the segment.
    pub segment: String,
    /// The type of place.
    pub r#type: MarkType,
    /// Describes the records after the damage, which `detail` does not mention. Empty if there are
    /// none, and for other types of places.
    #[serde(skip)]
    pub follows: String,
}

/// The type of place that a [`Mark`] is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum MarkType {
    /// A crash cut the last record short.
    Torn,
    /// The WAL is damaged here.
    Damage,
    /// After the damage, bytes between intact records cannot be read.
    Gap,
}

impl MarkType {
    /// Returns a stable name for scripts.
    pub fn as_str(self) -> &'static str {
        match self {
            MarkType::Torn => "torn",
            MarkType::Damage => "damage",
            MarkType::Gap => "gap",
        }
    }
}

impl Mark {
    pub(super) fn new(r#type: MarkType, at: At, detail: String) -> Self {
        let At { segment, offset } = at;
        Self { detail, offset, segment: segment.to_string(), r#type, follows: String::new() }
    }
}

impl Record {
    /// Describes a record, or returns `None` if the options exclude it. `removes_wanted_key` says
    /// whether it ends a lease that has a key with the wanted prefix.
    ///
    /// # Errors
    /// If the checksum is right but the contents cannot be decoded, which servers refuse too.
    pub(super) fn of(
        record: &wal::Record<'_>,
        name: SegmentName,
        options: &Options,
        processes: &Processes,
        removes_wanted_key: impl FnOnce() -> bool,
    ) -> Result<Option<Self>, wal::Error> {
        let payload = record.payload()?;
        let mut fields = Map::new();
        let mut set = |name: &str, value: Value| fields.insert(name.to_owned(), value);
        let (mut index, mut term, mut kind, mut process) = (None, None, None, None);
        let mut matches_prefix = options.key_prefix.is_none();

        let r#type = match payload {
            Payload::Crc => {
                set("crc", format!("{:08x}", record.crc).into());
                "crc"
            }
            Payload::Metadata(metadata) => {
                set("memberId", format!("{:x}", metadata.node_id()).into());
                set("clusterId", format!("{:x}", metadata.cluster_id()).into());
                "metadata"
            }
            Payload::State(state) => {
                term = Some(state.term());
                set("vote", format!("{:x}", state.vote()).into());
                set("commit", state.commit().into());
                "state"
            }
            Payload::Snapshot(mark) => {
                (index, term) = (Some(mark.index()), Some(mark.term()));
                if let Some(conf) = &mark.conf_state {
                    let hex = |ids: &[u64]| -> Value {
                        ids.iter().map(|id| Value::from(format!("{id:x}"))).collect()
                    };
                    set("voters", hex(&conf.voters));
                    set("learners", hex(&conf.learners));
                }
                "snapshot"
            }
            Payload::Entry(entry) => {
                let data = entry.data.as_deref().unwrap_or_default();
                let decoded = Decoded::new(entry.r#type.unwrap_or_default(), data);
                if let Some(prefix) = &options.key_prefix {
                    matches_prefix = match &decoded {
                        Decoded::Request(it) if it.lease_revoke.is_some() => removes_wanted_key(),
                        _ => request::touches_prefix(&decoded, prefix),
                    };
                }
                process = EntryProposer::of(&decoded).id.and_then(|id| processes.of(id));
                let described = request::describe(&decoded, options);
                (index, term) = (Some(entry.index()), Some(entry.term()));
                kind = Some(described.kind);
                fields = described.fields;
                "entry"
            }
        };

        let record = Self {
            segment: name.to_string(),
            offset: record.offset,
            r#type,
            index,
            term,
            outcome: None,
            branch: None,
            revision: None,
            keys: String::new(),
            overridden: false,
            behind: false,
            kind,
            proposer: process.and_then(|process| process.member_id),
            proposer_start: process.map(|process| process.time),
            written: None,
            request: fields,
        };
        Ok((matches_prefix && record.is_selected(options)).then_some(record))
    }

    /// Returns the raft index if the record is an entry.
    pub(super) fn entry_index(&self) -> Option<u64> {
        self.index.filter(|_| self.r#type == "entry")
    }

    /// Whether the record has a requested index and type. If any index is requested, a record
    /// without one is excluded.
    fn is_selected(&self, options: &Options) -> bool {
        let (from, to) = (options.from, options.to);
        let is_in_range = match self.index {
            Some(index) => from.is_none_or(|from| index >= from) && to.is_none_or(|to| index <= to),
            None => from.is_none() && to.is_none(),
        };
        let has_type = |name: &String| name == self.r#type || Some(name.as_str()) == self.kind;
        is_in_range && (options.types.is_empty() || options.types.iter().any(has_type))
    }
}
