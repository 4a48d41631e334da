//! Facts about each path, collected before paths are compared.

use std::path::{Path, PathBuf};

pub use super::log_facts::{Conf, LogFacts, Position};
use crate::{
    base::finding::{Code, Consequence, Finding, Severity},
    base::ids::{ClusterId, MemberId},
    input::clock::Bounds,
    input::member::Stray,
    keyspace::schema::members::Member,
    recovery::diagnose::{Diagnosis, Verdict, Way},
};

/// The revision of a store to which no key was ever written.
pub(crate) const EMPTY_STORE_REVISION: i64 = 1;

/// A new log begins in this term, which has no leader.
pub(super) const BOOTSTRAP_TERM: u64 = 1;

/// Facts about the database of a member, with its log applied, or of a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StateFacts {
    /// Index of the last applied entry, or `None` for a snapshot file.
    pub applied: Option<u64>,
    /// Term of that entry according to the db.
    pub term: Option<u64>,
    /// Index of the last entry in the db, with the log applied.
    pub consistent_index: u64,
    /// The newest revision.
    pub revision: i64,
    /// When the newest revision was written.
    pub written: Bounds,
    /// The newest revision that is known to be committed.
    pub revision_committed: Option<i64>,
    /// Number of entries in the state that the member's own files do not prove to be committed.
    pub entries_uncommitted: u64,
    /// The revision to which the history is compacted, or −1 if it was never compacted.
    pub compact_revision: i64,
    /// Number of live keys, or `None` if they could not be counted.
    pub keys: Option<u64>,
    /// Names and URLs of the members. Do not use this to find out who votes.
    pub members: Vec<Member>,
    /// Former members.
    pub removed: Vec<MemberId>,
    /// Size of the database, in bytes.
    pub bytes: u64,
    /// Whether the alarm NOSPACE is active, which makes a cluster refuse writes.
    pub nospace: bool,
    /// Whether the server requires users to authenticate.
    pub auth: bool,
    /// The auth revision, if the db has one.
    pub auth_revision: Option<u64>,
}

impl StateFacts {
    pub(crate) fn has_stored_keys(&self) -> bool {
        self.revision > EMPTY_STORE_REVISION
    }
}

/// All facts about one path.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The path as the caller gave it.
    pub path: PathBuf,
    /// Whether the path is a file and not a member's dir.
    pub is_backup_file: bool,
    /// The member that the log belongs to.
    pub member: Option<MemberId>,
    /// The cluster that the log belongs to.
    pub cluster: Option<ClusterId>,
    /// Facts about its log.
    pub log: Option<LogFacts>,
    /// The directory of its log.
    pub wal_dir: Option<PathBuf>,
    /// The directory of its log if the caller gave one, because the log is not in the data dir.
    pub given_wal_dir: Option<PathBuf>,
    /// Facts about its database, or `None` if that cannot be read.
    pub state: Option<StateFacts>,
    /// The diagnosis of this path alone, or the reason why it could not be read.
    pub diagnosis: Result<Diagnosis, String>,
    /// The data that no server reads, and that the member lacks.
    pub strays: Vec<Stray>,
    /// If the path is no data dir, the one that it contains.
    pub inside: Option<PathBuf>,
    /// The files to move away before a server can start on this dir with all of its data. `None` if
    /// no server can.
    pub files_to_move_before_start: Option<Vec<PathBuf>>,
    /// Whether this is a db without a log that lists none of the members of the other paths'
    /// cluster.
    pub is_of_other_cluster: bool,
    /// Whether a server is using the files.
    pub running: bool,
    /// Whether it could not be read because its files changed during every attempt.
    pub kept_changing: bool,
    /// Time of the last write to one of its files, in seconds since 1970.
    pub modified: Option<u64>,
}

impl Facts {
    /// Creates facts that have only the path and its diagnosis, or the reason why it could not be
    /// opened.
    pub(super) fn with_only_diagnosis(path: &Path, diagnosis: Result<Diagnosis, String>) -> Self {
        Self {
            path: path.to_path_buf(),
            diagnosis,
            is_backup_file: false,
            member: None,
            cluster: None,
            log: None,
            wal_dir: None,
            given_wal_dir: None,
            state: None,
            strays: Vec::new(),
            inside: None,
            files_to_move_before_start: None,
            is_of_other_cluster: false,
            running: false,
            kept_changing: false,
            modified: None,
        }
    }

    pub(crate) fn clone_with_diagnosis(&self, diagnosis: Diagnosis) -> Self {
        Self { diagnosis: Ok(diagnosis), ..self.clone() }
    }

    /// Returns a copy without ids, log and state, which a comparison of the inputs ignores.
    pub(crate) fn blanked(&self) -> Self {
        Self { member: None, cluster: None, log: None, state: None, ..self.clone() }
    }

    /// The verdict on this path, or `None` if it could not be read.
    pub fn verdict(&self) -> Option<Verdict> {
        self.diagnosis.as_ref().ok().map(|diagnosis| diagnosis.verdict)
    }

    pub(super) fn diagnosis_mut(&mut self) -> Option<&mut Diagnosis> {
        self.diagnosis.as_mut().ok()
    }

    pub(super) fn has_usable_db(&self) -> bool {
        self.state.is_some()
    }

    /// The findings about this path alone.
    pub(crate) fn findings(&self) -> &[Finding] {
        self.diagnosis.as_ref().map_or(&[], |diagnosis| &diagnosis.findings)
    }

    /// Returns the methods by which this input's data can be recovered, such as with or without its
    /// WAL, the best first. The list is empty if there is none or the input is unreadable.
    pub(crate) fn recovery_methods(&self) -> &[Way] {
        self.diagnosis.as_ref().map_or(&[], |diagnosis| &diagnosis.ways)
    }

    /// Whether its diagnosis has a finding with this code.
    pub fn has(&self, code: Code) -> bool {
        self.findings().iter().any(|finding| finding.code == code)
    }

    /// Whether one of its findings has this consequence.
    pub(crate) fn has_consequence(&self, consequence: Consequence) -> bool {
        self.findings().iter().any(|finding| finding.has_consequence(consequence))
    }

    /// Returns the facts about the WAL. Unlike `log`, this is `None` if all facts come from the db.
    pub(super) fn wal_facts(&self) -> Option<&LogFacts> {
        self.log.as_ref().filter(|log| !log.is_wal_missing)
    }

    pub(super) fn is_wal_intact(&self) -> bool {
        self.log.as_ref().is_some_and(|log| log.is_intact)
    }

    /// Whether etcd can start on this dir with all of its data, possibly after files are moved
    /// away.
    pub(super) fn can_server_start(&self) -> bool {
        self.files_to_move_before_start.is_some()
    }

    pub(super) fn mark_startable(&mut self, files: Vec<PathBuf>) {
        self.files_to_move_before_start = Some(files);
    }

    pub(super) fn mark_unable_to_start(&mut self) {
        self.files_to_move_before_start = None;
    }

    pub(super) fn is_voter_in(&self, conf: &Conf) -> bool {
        self.member.is_some_and(|member| conf.has_voter(member))
    }

    /// Whether this is a recoverable data dir to which at least one key was ever written.
    pub(crate) fn is_member_with_data(&self) -> bool {
        !self.is_backup_file && self.recoverable_state().is_some_and(StateFacts::has_stored_keys)
    }

    /// Whether the db and the WAL give different states, and the files do not show which is right.
    pub(crate) fn has_db_wal_conflict(&self) -> bool {
        self.recovery_methods().len() > 1
    }

    /// Returns whether the diagnosis found that the db contradicts the member's own WAL, through
    /// changed values or missing writes. Differences that were not rated as damage do not count.
    pub(crate) fn db_contradicts_wal(&self) -> bool {
        self.findings().iter().any(|finding| {
            finding.severity == Severity::Damage
                && finding.is_about_whole_db()
                && finding.has_consequence(Consequence::RecordsWrong)
        })
    }

    /// Whether nothing was ever stored here, as far as the files show.
    pub(crate) fn never_stored_data(&self) -> bool {
        self.verdict() == Some(Verdict::Empty) || self.never_had_leader_or_keys()
    }

    /// Returns whether this data dir is empty and offers nothing to recover, not even a db received
    /// from a leader. This is what etcd leaves when it is started on a wiped data dir and gets no
    /// data.
    pub(crate) fn is_wiped(&self) -> bool {
        self.verdict() == Some(Verdict::Empty) && self.recovery_methods().is_empty()
    }

    /// Whether this is the dir of a new member that never had a leader or a key.
    pub(crate) fn never_had_leader_or_keys(&self) -> bool {
        let never_had_leader = |log: &LogFacts| {
            log.has_all_records
                && log.proposers.is_empty()
                && log.recorded_votes().all(|vote| vote.term <= BOOTSTRAP_TERM)
        };
        !self.has_stored_keys() && self.log.as_ref().is_some_and(never_had_leader)
    }

    /// Whether the WAL ends with the entries that etcd writes when it bootstraps a member on an
    /// empty data dir. Its term can be higher, because it may have voted since then.
    pub(crate) fn has_only_bootstrap_entries(&self) -> bool {
        let ends_with_bootstrap = |log: &LogFacts| {
            log.has_all_records
                && log.restored.is_none()
                && log.last_entry_in_wal_or_db().term == BOOTSTRAP_TERM
        };
        !self.has_stored_keys() && self.wal_facts().is_some_and(ends_with_bootstrap)
    }

    pub(crate) fn has_stored_keys(&self) -> bool {
        self.state.as_ref().is_some_and(StateFacts::has_stored_keys)
    }

    /// Returns the facts about this input's db if its data can be recovered without salvage. `None`
    /// means that the input is unreadable, is too damaged, or has nothing to recover.
    pub(crate) fn recoverable_state(&self) -> Option<&StateFacts> {
        let is_recoverable =
            self.verdict()? < Verdict::SalvageOnly && !self.recovery_methods().is_empty();
        if is_recoverable { self.state.as_ref() } else { None }
    }

    /// Returns whether this input has no usable db on which to replay its WAL. An empty db next to
    /// a WAL that began with a restore counts as lost too: etcd creates such a db when the restored
    /// one is missing.
    pub(crate) fn has_lost_db(&self) -> bool {
        let is_empty_despite_restore =
            |state: &StateFacts| !state.has_stored_keys() && self.has(Code::RestoredLog);
        self.recoverable_state().is_none_or(is_empty_despite_restore)
    }

    /// Returns the term and index of the last raft entry in the data that this input can recover,
    /// for ranking inputs by how recent they are. An unknown term is 0, which ranks lowest. Returns
    /// `None` if the db is unusable or has no applied index, as for a snapshot file.
    pub(crate) fn last_recoverable_entry(&self) -> Option<Position> {
        let state = self.recoverable_state()?;
        let applied_index = state.applied?;
        let term_in_db = state.term.unwrap_or_default();
        let Some(log) = &self.log else {
            return Some(Position { term: term_in_db, index: applied_index });
        };

        let last_wal_entry = log.last();
        let is_db_ahead_of_wal = applied_index > last_wal_entry.index;
        let term = match log.term_at(applied_index) {
            Some(term_in_wal) => term_in_wal,
            // Terms never decrease.
            None if is_db_ahead_of_wal => term_in_db.max(last_wal_entry.term),
            None => term_in_db,
        };

        Some(Position { term, index: applied_index })
    }

    /// The name of the member, if a database contains it.
    pub fn name(&self) -> Option<&str> {
        let member_id = self.member?;
        let member = self.state.as_ref()?.members.iter().find(|member| member.id == member_id)?;
        (!member.name.is_empty()).then_some(member.name.as_str())
    }

    /// Returns the highest raft index that this input's own files prove to be committed.
    pub(crate) fn proven_commit_index(&self) -> Option<u64> {
        Some(self.log.as_ref()?.committed(self.member))
    }

    pub(crate) fn is_data_dir(&self) -> bool {
        !self.is_backup_file
    }

    pub(crate) fn open_error(&self) -> Option<&str> {
        self.diagnosis.as_ref().err().map(String::as_str)
    }

    /// Whether the best way to recover this input is to use its files as they are.
    pub(crate) fn is_recovered_from_own_db_and_wal(&self) -> bool {
        self.recovery_methods().first() == Some(&Way::Plain)
    }
}
