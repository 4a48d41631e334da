//! The result of a salvage.

use serde::{Serialize, Serializer};

use super::judged::VerifiedDb;
use crate::{
    base::finding::{Consequence, Exemption, Finding, Integrity, by_cause},
    base::ids::ClusterId,
    forensics::salvage::{DamagedRecord, Doubtful, Report},
    input::member::Committed,
    jobs::{KeyName, Output, Planned, recovery::restore::DataDir},
};

/// The result of a salvage: what was saved, or would be saved, and what is lost or doubtful.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Salvaged {
    /// The output file or directory. JSON calls its path `output`.
    #[serde(flatten, serialize_with = "serialize_output")]
    pub output: Output,
    /// `db` or `data-dir`.
    pub kind: &'static str,
    /// Whether nothing is lost, doubtful or damaged.
    pub whole: bool,
    /// Whether the output is complete and intact. Only then is it `whole`.
    pub integrity: Integrity,
    /// Latest revision of the saved store.
    pub revision: i64,
    /// Revision of the last compaction; −1 if the history was never compacted.
    pub compact_revision: i64,
    /// Revision of the last compaction in the source.
    pub source_compact_revision: i64,
    /// Number of live keys.
    pub keys: KeyCounts,
    /// Where the data was found, and what is lost.
    #[serde(flatten)]
    pub report: Report,
    /// Keys that may differ from those in the undamaged file, in key order.
    pub doubtful: Vec<Doubtful>,
    /// Keys that the result lacks, although the WAL puts them in a request that may depend on lost
    /// records.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub possibly_missing: Vec<KeyName>,
    /// Records that are damaged in the source and were copied unchanged.
    pub damaged_records: Vec<DamagedRecord>,
    /// Whether revisions are missing, and `include_freed` may find their records on free pages.
    #[serde(skip)]
    pub freed_may_help: bool,
    /// Whether the member's WAL was applied.
    pub wal: LogUse,
    /// Id of the new cluster; `None` if the output is a db file.
    pub cluster_id: Option<ClusterId>,
    /// The members that got a data dir.
    pub restored: Vec<DataDir>,
    /// If the input has more voters than the new cluster has members: these voters, as
    /// `name=url,…`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub old_cluster: Option<String>,
    /// How much of the saved state is known to be committed.
    #[serde(flatten)]
    pub committed: Committed,
    /// The created files and the space that they need.
    #[serde(flatten)]
    pub planned: Planned,
    /// Findings of the verification of the result, and warnings to read before the new cluster
    /// starts.
    #[serde(serialize_with = "by_cause")]
    pub findings: Vec<Finding>,
}

/// Number of live keys in the saved store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct KeyCounts {
    /// All live keys.
    pub live: u64,
    /// Doubtful keys.
    pub doubtful: u64,
}

/// Whether a member's WAL was applied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct LogUse {
    /// Number of entries that were applied to the saved db.
    pub entries_replayed: u64,
    /// Raft index of the last entry that the db already had; `None` if the WAL was not applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after_index: Option<u64>,
    /// Whether the output was created from the WAL alone, because the db lacks records and the WAL
    /// has all entries. The numbers of records and the lost pages still describe the damaged db.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub replaces_db: bool,
    /// Number of records that the db had lost, and that the WAL supplied.
    #[serde(skip_serializing_if = "is_zero")]
    pub records_supplied: u64,
    /// Why the WAL was not applied; `None` if it was, or if there was none to apply.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_applied: Option<String>,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

fn serialize_output<S: Serializer>(output: &Output, serializer: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    #[serde(rename_all = "camelCase")]
    struct Json<'o> {
        dry_run: bool,
        #[serde(serialize_with = "crate::jobs::reading::json::path")]
        output: &'o std::path::Path,
        replaced: bool,
    }
    Json { dry_run: output.dry_run, output: &output.path, replaced: output.replaced }
        .serialize(serializer)
}

/// What was created from the saved db.
#[derive(Default)]
pub(super) struct CreatedOutput {
    pub(super) kind: &'static str,
    pub(super) cluster_id: Option<ClusterId>,
    pub(super) restored: Vec<DataDir>,
    pub(super) old_cluster: Option<String>,
    /// Latest and compacted revision of the data dirs, if they differ from those of the saved db.
    pub(super) revisions: Option<(i64, i64)>,
    pub(super) planned: Planned,
    pub(super) findings: Vec<Finding>,
}

impl Salvaged {
    /// Creates the answer. Without a WAL, `committed` is `None` and all saved data counts as
    /// committed.
    pub(super) fn new(
        output: Output,
        verified: VerifiedDb,
        wal: LogUse,
        committed: Option<Committed>,
        created: CreatedOutput,
    ) -> Self {
        let (revision, compact_revision) =
            created.revisions.unwrap_or((verified.revision, verified.compact_revision));
        let all_committed =
            Committed { entries_uncommitted: 0, revision_committed: Some(verified.revision) };
        let findings: Vec<Finding> =
            verified.findings.into_iter().chain(created.findings).collect();

        let mut salvaged = Self {
            output,
            kind: created.kind,
            whole: false,
            integrity: Integrity::given(&[Exemption::DamageIsExpected], &findings),
            revision,
            compact_revision,
            source_compact_revision: verified.report.compact_revision,
            keys: KeyCounts { live: verified.live_keys, doubtful: verified.doubtful.len() as u64 },
            report: verified.report,
            doubtful: verified.doubtful,
            possibly_missing: verified.possibly_missing,
            damaged_records: verified.damaged,
            freed_may_help: verified.freed_may_help,
            wal,
            cluster_id: created.cluster_id,
            restored: created.restored,
            old_cluster: created.old_cluster,
            committed: committed.unwrap_or(all_committed),
            planned: created.planned,
            findings,
        };
        if !salvaged.is_all_there() {
            salvaged.integrity = Integrity::Incomplete;
        }
        salvaged.whole = salvaged.integrity.is_intact();
        salvaged
    }

    /// Returns whether nothing is lost or doubtful. Some records may still be as damaged as they
    /// are in the source.
    pub fn is_all_there(&self) -> bool {
        self.report.is_whole()
            && self.doubtful.is_empty()
            && self.wal.not_applied.is_none()
            && self.wal.records_supplied == 0
            && self.findings.iter().flat_map(Finding::consequences).all(is_copied_damage)
    }
}

/// Whether `consequence` only says that a record is as damaged as it is in the source.
fn is_copied_damage(consequence: Consequence) -> bool {
    Integrity::from(consequence).is_complete()
        || matches!(consequence, Consequence::RecordsUnreadable | Consequence::RecordsWrong)
}
