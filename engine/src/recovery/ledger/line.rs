//! The report on one db, WAL or other file.

use std::collections::BTreeSet;

use serde::Serialize;

use super::{
    leases_and_auth::describe_leases_and_auth,
    reason::{LedgerStatus, LossCheckOutcome},
    sentences::explanation_of,
};
use crate::{
    keyspace::mvcc::KeyName, keyspace::schema::record_id::RecordId,
    recovery::input_index::InputIndex,
};

/// The maximum number of keys, or of other records, that are listed or kept as examples.
pub(super) const MAX_LISTED: usize = 20;

/// The part of an input that a [`LedgerLine`] is about.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum LedgerPart {
    /// A db or a snapshot.
    #[default]
    Db,
    /// A WAL.
    Wal,
    /// A db together with its WAL.
    DbAndWal,
    /// A timeline of a continuous archive.
    ArchivedTimeline,
    /// A delta snapshot.
    Delta,
    /// Any other file.
    File,
}

impl LedgerPart {
    /// Returns the name that the JSON report uses.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Db => "db",
            Self::Wal => "log",
            Self::DbAndWal => "db and log",
            Self::ArchivedTimeline => "history",
            Self::Delta => "delta",
            Self::File => "file",
        }
    }
}

impl Serialize for LedgerPart {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

/// Where a part was found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ReportedFileOrigin {
    /// It is the input itself: its db, its log, or the history that was read from an archive.
    #[default]
    InputItself,
    /// It is a delta that was applied to the input.
    AppliedToInput,
    /// It belongs to a continuous archive or a chain of deltas, but was not applied.
    UnappliedDeltaOrArchiverRun,
    /// It lies in a data dir, but etcd does not read it.
    UnusedFileInDataDir,
    /// It lies in a data dir, and could not be read.
    UnreadableFile,
    /// It lies in the folder of backups from which the input was chosen.
    UnchosenFileInBackupFolder,
}

/// How a part relates to the history of the recovered data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum RelationToRecoveredData {
    /// The relation is unknown. A restore may lie between them.
    #[default]
    Unknown,
    /// The part has some entries of the recovered data's own raft log, so no restore lies between
    /// them.
    SameRaftLog,
    /// It has some of these entries, and later ones that differ from the recovered data's.
    SameRaftLogThenDiverged,
    /// It has other writes than the recovered data at the same revisions or raft indexes.
    Diverged,
}

impl RelationToRecoveredData {
    pub(super) fn new(shares_log_entries: bool, has_diverged: bool) -> Self {
        match (shares_log_entries, has_diverged) {
            (false, false) => Self::Unknown,
            (true, false) => Self::SameRaftLog,
            (true, true) => Self::SameRaftLogThenDiverged,
            (false, true) => Self::Diverged,
        }
    }
}

/// Reports whether the recovered data has the writes of one db, WAL or other file of an input.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct LedgerLine {
    /// The input, as it was given.
    pub input: String,
    /// The path that was checked: the input itself, or a file or folder in or beside it.
    pub path: String,
    /// The kind of data at `path`.
    pub part: LedgerPart,
    /// Whether the recovered data has its writes.
    pub status: LedgerStatus,
    /// The evidence, or what is missing for it.
    pub reason: String,
    /// First and last raft index of the entries that the recovered data lacks or may lack.
    pub entries: Option<(u64, u64)>,
    /// First and last of the revisions that the recovered data lacks or may lack.
    pub revisions: Option<(i64, i64)>,
    /// Number of these writes, or `None` if they cannot be counted. A log also holds writes that
    /// the server refused.
    pub writes: Option<u64>,
    /// Number of keys whose value the readable ones among these writes would change, or `None` if
    /// they were not compared.
    pub keys_written: Option<u64>,
    /// The first few of these keys.
    pub keys: Vec<KeyName>,
    /// The first few other records that these writes change: leases, users, roles, and the
    /// authentication setting.
    pub others: Vec<String>,
    #[serde(skip)]
    pub(crate) origin: ReportedFileOrigin,
    /// Index of the input.
    #[serde(skip)]
    pub(crate) input_index: InputIndex,
    #[serde(skip)]
    pub(crate) timeline: RelationToRecoveredData,
    /// What `status` and `reason` are derived from.
    #[serde(skip)]
    pub(crate) cause: LossCheckOutcome,
}

impl LedgerLine {
    /// Creates a report whose status and explanation follow from `cause`. The counts of missing
    /// writes and keys are zero if the file is contained or has no etcd data, and otherwise
    /// unknown.
    pub(super) fn new(cause: LossCheckOutcome) -> Self {
        let mut report = Self::default();
        report.set_cause(cause);
        if report.are_all_writes_recovered() || report.is_file_without_etcd_data() {
            report.writes = Some(0);
            report.keys_written = Some(0);
        }
        report
    }

    /// Sets the cause, together with the status and the explanation that follow from it.
    pub(super) fn set_cause(&mut self, cause: LossCheckOutcome) {
        self.status = cause.status();
        self.reason = explanation_of(&cause);
        self.cause = cause;
    }

    /// Adds the number of keys that the missing writes affect, and the names of the first few.
    pub(super) fn with_affected_keys(self, affected_keys: &BTreeSet<impl AsRef<[u8]>>) -> Self {
        let listed_keys =
            affected_keys.iter().take(MAX_LISTED).map(|key| key.as_ref().into()).collect();
        Self { keys_written: Some(affected_keys.len() as u64), keys: listed_keys, ..self }
    }

    pub(super) fn with_affected_leases_and_auth(self, record_ids: &BTreeSet<RecordId>) -> Self {
        Self { others: describe_leases_and_auth(record_ids), ..self }
    }

    /// Whether the recovered data lacks, or may lack, an acknowledged write of the db, WAL or file
    /// that this report is about. Writes that the caller chose to leave out do not count.
    pub fn is_possible_loss(&self) -> bool {
        self.is_proven_loss() || self.is_inconclusive()
    }

    /// Whether the file is shown to have writes that the recovered data lacks.
    pub(crate) fn is_proven_loss(&self) -> bool {
        self.status == LedgerStatus::LeftOut
    }

    /// Whether nothing shows if the recovered data has the writes of the file.
    pub(crate) fn is_inconclusive(&self) -> bool {
        self.status == LedgerStatus::Unknown
    }

    pub(crate) fn are_all_writes_recovered(&self) -> bool {
        self.status == LedgerStatus::Contained
    }

    pub(crate) fn is_file_without_etcd_data(&self) -> bool {
        self.status == LedgerStatus::Companion
    }

    /// Whether the file that this report is about has writes that the recovered data lacks, or data
    /// that suggests damage in the recovered data. A mere lack of evidence does not count.
    pub(super) fn contradicts_recovered_data(&self) -> bool {
        self.cause.suggests_damage_in_recovered_data() || self.is_proven_loss()
    }

    /// Whether the db or WAL that this report is about has entries of the recovered data's raft
    /// log, so that no restore lies between them.
    pub(crate) fn shares_raft_log(&self) -> bool {
        matches!(
            self.timeline,
            RelationToRecoveredData::SameRaftLog | RelationToRecoveredData::SameRaftLogThenDiverged
        )
    }

    /// Whether the db or WAL that this report is about has other writes than the recovered data at
    /// the same revisions or raft indexes.
    pub(crate) fn has_diverged(&self) -> bool {
        matches!(
            self.timeline,
            RelationToRecoveredData::Diverged | RelationToRecoveredData::SameRaftLogThenDiverged
        )
    }

    /// Whether this db differs from the recovered data only by the uncommitted entries that were
    /// replayed onto it. That is the only way in which a db can diverge without a loss.
    pub(super) fn has_only_tail_diverged(&self) -> bool {
        self.has_diverged() && !self.is_possible_loss()
    }

    pub(super) fn mark_as_diverged(&mut self) {
        let has_diverged = true;
        self.timeline = RelationToRecoveredData::new(self.shares_raft_log(), has_diverged);
    }

    /// Changes the explanation to say that the members have diverged. The status stays, because it
    /// follows from the wrapped cause.
    pub(crate) fn blame_divergence(&mut self) {
        self.set_cause(LossCheckOutcome::CausedByDivergedMembers(Box::new(self.cause.clone())));
    }

    /// Carries this report of an earlier recovery over to `input_index`, the cluster which that
    /// recovery created, so that an old loss stays visible when that cluster is recovered in turn.
    ///
    /// That cluster began a new raft log, so the file shares no entries with it. Whether the file
    /// has diverged stays as it was.
    pub(crate) fn move_to_recovered_cluster(&mut self, input_index: InputIndex) {
        let shares_log_entries = false;
        self.input_index = input_index;
        self.timeline = RelationToRecoveredData::new(shares_log_entries, self.has_diverged());
    }

    /// Stops counting the reported file as a possible loss, because an earlier recovery has already
    /// left its writes out. The old reason stays in the explanation.
    pub(crate) fn excuse_by_earlier_recovery(&mut self) {
        self.set_cause(LossCheckOutcome::DroppedByEarlierRecovery(Box::new(self.cause.clone())));
    }
}
