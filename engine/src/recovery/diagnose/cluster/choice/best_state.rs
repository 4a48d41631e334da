//! The public description of the best state: what it is made of, and what it has of each input.

use serde::Serialize;

use crate::{
    base::finding::{self, Code, Exemption, Finding, Integrity},
    keyspace::mvcc::KeyName,
    recovery::input_index::InputIndex,
    recovery::join::Taken,
    recovery::ledger::LedgerLine,
    recovery::start_command,
};

/// The rule that proposes a state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum RecoveryRule {
    /// The newest member with its own log.
    #[default]
    NewestMember,
    /// A db with the log of another input.
    DbWithWalOfOtherInput,
    /// A backup with the log of a cluster that was restored from it.
    BackupWithPostRestoreWal,
    /// The intact parts of damaged copies.
    MergedDamagedCopies,
    /// A backup that is newer than the members.
    BackupNewerThanMembers,
    /// A backup, because no member has data.
    BackupWithoutMemberData,
}

impl RecoveryRule {
    /// Returns the name of this rule in the JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::NewestMember => "newest-member",
            Self::DbWithWalOfOtherInput => "continued-log",
            Self::BackupWithPostRestoreWal => "restored-log",
            Self::MergedDamagedCopies => "joined-copies",
            Self::BackupNewerThanMembers => "newer-backup",
            Self::BackupWithoutMemberData => "newest-backup",
        }
    }
}

impl Serialize for RecoveryRule {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

/// The best state that the inputs give.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Recovery {
    /// The rule that proposed it.
    pub rule: RecoveryRule,
    /// The input whose db the state is built on. For joined copies, this is the newest of them.
    pub base: String,
    /// The other inputs whose logs continue it, in order.
    pub logs: Vec<String>,
    /// Number of log entries that were applied to that db.
    pub entries_applied: u64,
    /// Its revision, before any bump.
    pub revision: i64,
    /// Number of its live keys.
    pub keys: Option<u64>,
    /// If it is a backup with the log of a cluster that was restored from it: the bump of that
    /// restore, if that is known.
    pub restored_with_bump: Option<u64>,
    /// Whether the id of that cluster was derived from the backup.
    #[serde(skip)]
    pub(crate) is_restore_proven: bool,
    /// The damage that it does not have, because a log gives the right data.
    #[serde(serialize_with = "finding::alone")]
    pub repairs: Vec<Finding>,
    /// The differences that no input settles.
    #[serde(serialize_with = "finding::alone")]
    pub unsettled: Vec<Finding>,
    /// If it is joined from damaged copies: what each input gave.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub taken: Vec<Taken>,
    /// Number of its records that every db had lost, and the logs gave.
    pub records_from_logs: u64,
    /// The data that it lacks because no input has an intact copy. If there is any, the cluster may
    /// never have had this state.
    #[serde(serialize_with = "finding::alone")]
    pub holes: Vec<Finding>,
    /// What else it loses or cannot vouch for: all findings about the inputs that nothing has shown
    /// to be harmless, such as keys of the v2 API or a WAL that is cut off, and the writes of
    /// members whose data dirs are missing.
    #[serde(serialize_with = "finding::alone", skip_serializing_if = "Vec::is_empty")]
    pub omissions: Vec<Finding>,
    /// If it is joined: all keys that `holes` and `unsettled` count.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub doubtful_keys: Vec<KeyName>,
    /// The writes that an input holds and the state lacks.
    pub left_out: Vec<LeftOut>,
    /// One line for each db, WAL or other file of the inputs, which says whether the state has its
    /// writes. This includes the files of `left_out`, and those of which nothing is known.
    pub ledger: Vec<LedgerLine>,
    /// Whether it is complete and intact.
    pub integrity: Integrity,
    /// The voters with their names and peer URLs, as `name=url,…`.
    pub initial_cluster: String,
    /// The highest revision that any input shows.
    pub highest_revision: i64,
    /// The amount by which to raise the revision, so that it exceeds every revision that a client
    /// may have seen.
    pub bump_revision: u64,
    /// An upper bound for the size of its db without the history, in bytes.
    pub db_bytes: u64,
    /// The quota that it was compared with.
    pub quota_bytes: u64,
    /// Whether that is etcd's default, because the caller gave none.
    pub quota_assumed: bool,
}

impl Recovery {
    /// Whether the recovered state is proven to have every write of every input, and has no missing
    /// or possibly damaged data.
    pub fn is_whole(&self) -> bool {
        self.integrity.is_intact()
    }

    /// Adds the `omissions`, and judges the state. The ledger can only make that result worse.
    pub(crate) fn judge(&mut self, omissions: Vec<Finding>) {
        self.omissions = omissions;
        let findings = self.holes.iter().chain(&self.unsettled).chain(&self.omissions);
        let by_findings = Integrity::given(&[Exemption::DamageIsExpected], findings);
        let by_ledger =
            if !self.holes.is_empty() || self.ledger.iter().any(LedgerLine::is_possible_loss) {
                Integrity::Incomplete
            } else if !self.is_complete_and_intact() {
                Integrity::Unverified
            } else {
                Integrity::Intact
            };
        self.integrity = by_findings.max(by_ledger);
    }

    /// Whether an omission shows that the files themselves may have lost writes.
    pub(crate) fn has_inputs_with_lost_writes(&self) -> bool {
        // The verdict on the files does not depend on these, and each has its own advice.
        let is_about_cluster = |code| {
            matches!(code, Code::NoMajority | Code::V2Data | Code::Corrupt | Code::NotSettled)
        };
        self.omissions.iter().any(|omission| !is_about_cluster(omission.code))
    }

    /// Like [`Recovery::is_whole`], but ignores the `omissions`, which no other choice among the
    /// inputs would avoid.
    pub fn is_complete_and_intact(&self) -> bool {
        let has_lost_writes = !self.left_out.is_empty();
        let has_suspected_damage = !self.unsettled.is_empty();
        let has_missing_data = !self.holes.is_empty();

        !has_lost_writes
            && !has_suspected_damage
            && !has_missing_data
            && !self.ledger.iter().any(LedgerLine::is_possible_loss)
    }

    /// Whether the recovered state is pieced together from the intact pages and WAL entries of
    /// damaged inputs.
    pub fn is_joined(&self) -> bool {
        self.rule == RecoveryRule::MergedDamagedCopies
    }

    /// Whether the recovered state is just a backup, with no member's WAL replayed on it.
    pub(crate) fn is_backup_alone(&self) -> bool {
        matches!(
            self.rule,
            RecoveryRule::BackupNewerThanMembers | RecoveryRule::BackupWithoutMemberData
        )
    }

    /// Whether the recovered state is built by replaying the WAL of a restored cluster on the
    /// backup that it was restored from.
    pub(crate) fn is_restored_log(&self) -> bool {
        self.rule == RecoveryRule::BackupWithPostRestoreWal
    }

    /// Whether the recovered db is far enough below `--quota-backend-bytes` for etcd to accept
    /// writes.
    pub fn fits_quota(&self) -> bool {
        start_command::fits_quota(self.db_bytes, self.quota_bytes)
    }
}

/// One of several states that each lack writes of another.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Choice {
    /// The inputs that give this state.
    pub paths: Vec<String>,
    /// Its revision.
    pub revision: i64,
    /// Number of its live keys.
    pub keys: Option<u64>,
    /// One line for each file of the inputs, which says whether this state has its writes.
    pub ledger: Vec<LedgerLine>,
    /// The input with its db.
    #[serde(skip)]
    pub(crate) db_input: InputIndex,
    /// The input with its last entry.
    #[serde(skip)]
    pub(crate) input_with_last_entry: InputIndex,
    /// The inputs of `paths`.
    #[serde(skip)]
    pub(crate) inputs_for_recover_command: Vec<InputIndex>,
}

/// Writes that an input holds and the best state lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct LeftOut {
    /// The path that holds them.
    pub held_by: String,
    /// First and last raft index, if they are in a log.
    pub entries: Option<(u64, u64)>,
    /// First and last revision, if they are in a db.
    pub revisions: Option<(i64, i64)>,
    /// Their number, or `None` if they cannot be read. A log also holds writes that the server
    /// refused.
    pub writes: Option<u64>,
    /// Number of keys that would have another value with them.
    pub keys_written: u64,
    /// The first of these keys.
    pub keys: Vec<KeyName>,
}

impl LeftOut {
    /// Describes the writes of one input file that the recovered state is proven to lack.
    /// `loss_check` is the result of comparing that file with the state. Returns `None` if it
    /// proves no loss.
    pub(crate) fn from_ledger_line(loss_check: &LedgerLine) -> Option<Self> {
        loss_check.is_proven_loss().then(|| Self {
            held_by: loss_check.path.clone(),
            entries: loss_check.entries,
            revisions: loss_check.revisions,
            writes: loss_check.writes,
            keys_written: loss_check.keys_written.unwrap_or_default(),
            keys: loss_check.keys.clone(),
        })
    }
}
