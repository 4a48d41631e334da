//! The options for opening a path, and the ways in which jobs vary them.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{Moment, WantedChanges, kept_open::KeptInputs, replaced_values::RecordCorrections};
use crate::{
    base::finding::Finding,
    base::source::{self, Access},
    input::archive::Unpacking,
    input::datadir::MemberFiles,
    input::in_place::StreamingScanNeeds,
    input::replay::{Commit, RaftFiles},
    input::shelf::DeltaChain,
    keyspace::snapshot::Depth,
};

/// Controls how a path is opened, and which state of it is read.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// Whether to map or to read files.
    pub access: Access,
    /// Keys for encrypted files, and object stores.
    pub unpacking: Unpacking,
    /// Read the database file alone, without the log.
    pub no_wal: bool,
    /// Create the state from the log alone, without the database file. The log must have all
    /// entries since the first.
    pub from_wal: bool,
    /// The directory of the log, if it is not in the member dir.
    pub wal_dir: Option<PathBuf>,
    /// Which entries of the log to apply.
    pub commit: Commit,
    /// Raft index of the last entry to apply. For a folder with deltas, their last revision to
    /// apply.
    pub to: Option<u64>,
    /// How thoroughly the records of a db are checked before it is used, if the log could replace
    /// it. A question about a few records need not wait for a full check: it notices damage in
    /// these records itself ([`Opened::is_replaceable`](super::Opened::is_replaceable)).
    pub depth: Depth,
    /// Accept bbolt files of any program, to show their pages and buckets.
    pub any_program: bool,
    /// Let the jobs that only read keys, history or objects answer from what is left of a damaged
    /// input. They then check the whole input first, and
    /// [`StateRead::losses`](crate::jobs::StateRead::losses) says what the answer lacks.
    /// [`open`](super::open()) and the jobs that check or write files ignore this.
    pub salvage: bool,
    /// Return a result that may lack writes or have wrong values, instead of an error. Check
    /// [`StateRead::integrity`](crate::jobs::StateRead::integrity) afterwards. The jobs that write
    /// files still refuse a damaged db or WAL.
    pub accept_loss: bool,
    /// Do not check the SHA-256 checksum of a snapshot. The jobs that only read are then faster,
    /// but may return a changed value without a finding. This has no effect on the jobs that verify
    /// or write files, on a salvage, or on a snapshot to which a WAL or deltas are applied.
    pub skip_hash_check: bool,
    /// The revision or time to read; `None` for the newest. Every job follows it or refuses it. If
    /// a job has a revision in its own options, it reads that revision instead.
    /// [`open`](super::open()) only follows it in a continuous archive.
    pub moment: Option<Moment>,
    pub(crate) job: JobState,
}

/// What a job adds to the options of its caller.
#[derive(Clone, Debug, Default)]
pub(crate) struct JobState {
    /// Whether the job takes care of [`Options::moment`]. Other jobs are refused if it is set.
    pub follows_moment: bool,
    /// The value of [`Options::moment`], if the input need not be examined further to reach it.
    pub selected_moment: Option<Moment>,
    /// Whether the path of a member's `snap/db` stands for that member, if its WAL is beside it.
    pub applies_adjacent_wal: bool,
    /// What was uncertain when a time became the revision of `moment`.
    pub time_to_revision_warnings: Vec<Finding>,
    /// For a continuous archive: the changes that the job lists.
    pub wanted_key_history: Option<WantedChanges>,
    /// Whether the job searches the WAL for changes that the db no longer has.
    pub searches_wal_history: bool,
    /// Whether the job itself compares the records with a complete WAL, so that no db is rebuilt
    /// from that WAL for a comparison.
    pub compares_records_itself: bool,
    /// What the job needs of a compressed or packed backup.
    pub needed_content: NeededContent,
    /// The records of a member's db whose values are replaced before the WAL is applied.
    pub record_corrections_from_wal: RecordCorrections,
    /// The chain to read instead of the path, which is its full snapshot.
    pub preselected_delta_chain: Option<Arc<DeltaChain>>,
    /// The inputs that stay open between jobs.
    pub open_input_cache: Option<Arc<KeptInputs>>,
    /// Whether the first query about keys builds the index for all later ones.
    pub builds_key_index_eagerly: bool,
}

/// What a job needs of a compressed or packed backup.
#[derive(Clone, Debug)]
pub(crate) enum NeededContent {
    /// Its pages. If the job names a directory, it can make the unpacked file its output there.
    UnpackedDbFile(Option<PathBuf>),
    /// Only its records. The job must read every value of the key space through
    /// [`Opened::values`](super::Opened::values).
    Records,
    /// These parts of an intact compressed snapshot. Any other packed backup is unpacked. The db
    /// file, or the live records, go to this directory.
    ScanOrElseUnpack(StreamingScanNeeds, Option<PathBuf>),
}

impl Default for NeededContent {
    fn default() -> Self {
        Self::DB_UNPACKED_IN_TEMP_DIR
    }
}

impl NeededContent {
    pub(super) const DB_UNPACKED_IN_TEMP_DIR: Self = Self::UnpackedDbFile(None);

    /// Requests only `wanted_parts` of a compressed snapshot, with no output directory.
    pub(super) fn scan_of(wanted_parts: StreamingScanNeeds) -> Self {
        Self::ScanOrElseUnpack(wanted_parts, None)
    }

    /// Returns the parts to read from a compressed snapshot instead of unpacking it, or `None` if
    /// the job may need the unpacked db.
    pub(super) fn parts_to_scan(&self) -> Option<StreamingScanNeeds> {
        match self {
            Self::UnpackedDbFile(_) => None,
            Self::Records => {
                Some(StreamingScanNeeds { reads_values: true, ..StreamingScanNeeds::default() })
            }
            Self::ScanOrElseUnpack(wanted_parts, _) => Some(*wanted_parts),
        }
    }

    /// Keeps the unpacked file from becoming the job's output.
    fn clear_output_dir(&mut self) {
        if let Self::UnpackedDbFile(output_dir) | Self::ScanOrElseUnpack(_, output_dir) = self {
            *output_dir = None;
        }
    }

    pub(super) fn output_dir(&self) -> Option<&Path> {
        match self {
            Self::UnpackedDbFile(output_dir) | Self::ScanOrElseUnpack(_, output_dir) => {
                output_dir.as_deref()
            }
            Self::Records => None,
        }
    }
}

impl Default for Options {
    /// Uses everything that the member has, and reads files instead of mapping them.
    fn default() -> Self {
        Self::new(Access::Read)
    }
}

impl Options {
    /// Creates options that use everything that the member has.
    pub fn new(access: Access) -> Self {
        Self {
            access,
            unpacking: Unpacking::default(),
            no_wal: false,
            from_wal: false,
            wal_dir: None,
            commit: Commit::default(),
            to: None,
            depth: Depth::All,
            any_program: false,
            salvage: false,
            accept_loss: false,
            skip_hash_check: false,
            moment: None,
            job: JobState::default(),
        }
    }

    /// Returns a copy whose [`JobState`] is modified by `change`.
    pub(crate) fn with_job(&self, change: impl FnOnce(&mut JobState)) -> Self {
        let mut options = self.clone();
        change(&mut options.job);
        options
    }

    /// Returns a copy with which reading jobs leave their input open for the next job.
    /// Unlike a [`Reader`](crate::Reader), this opens nothing before a job needs it. Do not change
    /// the options about the log afterwards.
    #[must_use]
    pub fn keeping_open(&self) -> Self {
        self.with_job(|job| job.open_input_cache = Some(Arc::default()))
    }

    /// Returns a copy for a job that must see the damage of an input, and never its salvaged data.
    pub(crate) fn without_salvage(&self) -> Self {
        Self { salvage: false, ..self.clone() }
    }

    /// Whether the caller wants a result even if it is not complete.
    pub(crate) fn accepts_loss(&self) -> bool {
        self.accept_loss || self.salvage
    }

    /// Returns a copy for a job whose answer describes the damage, or for a step that only prepares
    /// a later query.
    pub(crate) fn accepting_loss(&self) -> Self {
        Self { accept_loss: true, ..self.clone() }
    }

    /// Returns a copy for a job that returns no values, or whose snapshot is checked by another
    /// step.
    pub(crate) fn without_hash_check(&self) -> Self {
        Self { skip_hash_check: true, ..self.clone() }
    }

    /// Returns a copy for a job that writes. It must not turn a file that stays open into its
    /// output.
    pub(crate) fn for_writing_job(&self) -> Self {
        let mut options = self.without_salvage();
        let will_input_be_reused = self.job.open_input_cache.is_some();
        if will_input_be_reused {
            options.job.needed_content.clear_output_dir();
        }
        options
    }

    /// Returns a copy that keeps only the settings for reading a file, and none about a WAL or a
    /// point in time.
    pub(crate) fn file_access_only(&self) -> Self {
        Self {
            unpacking: self.unpacking.clone(),
            salvage: self.salvage,
            accept_loss: self.accept_loss,
            skip_hash_check: self.skip_hash_check,
            ..Self::new(self.access)
        }
    }

    /// Returns a copy for a job that needs `requested` of a packed backup. If a WAL is to be
    /// applied, the db is unpacked anyway, because the replay changes its pages.
    pub(crate) fn with_needed_content(&self, requested: NeededContent) -> Self {
        let will_patch_pages = self.requires_wal();
        let needed_content =
            if will_patch_pages { NeededContent::DB_UNPACKED_IN_TEMP_DIR } else { requested };
        self.with_job(|job| job.needed_content = needed_content)
    }

    /// Returns a copy for a job that needs only these parts of a compressed snapshot.
    pub(crate) fn leaving_db_compressed(&self, wanted_parts: StreamingScanNeeds) -> Self {
        self.with_needed_content(NeededContent::scan_of(wanted_parts))
    }

    /// Returns a copy for a query that takes care of [`Options::moment`] itself.
    pub(crate) fn following_moment(&self) -> Self {
        self.with_job(|job| job.follows_moment = true)
    }

    /// Returns a copy for a job that reads `revision`, where 0 is the latest.
    pub(crate) fn at_revision(&self, revision: i64) -> Self {
        let is_explicit_revision = revision > 0;
        let requested = is_explicit_revision.then_some(Moment::Revision(revision));
        Self { moment: self.moment.or(requested), ..self.clone() }
    }

    /// Returns a copy that also searches the WAL for past changes if `searches_past` is set.
    pub(crate) fn searching_wal_history_if(&self, searches_past: bool) -> Self {
        self.with_job(|job| job.searches_wal_history |= searches_past)
    }

    /// Returns a copy for a job that lists changes, also those that a compaction has removed from
    /// the member.
    pub(crate) fn with_changes(&self, changes: WantedChanges) -> Self {
        self.with_job(|job| job.wanted_key_history = Some(changes))
    }

    /// Opens the raft files among `files`, which may be in an archive.
    pub(crate) fn open_raft_files(&self, files: &MemberFiles) -> Result<RaftFiles, source::Error> {
        RaftFiles::open_with(files, self.access, &|path, access| {
            self.unpacking.source(path, access)
        })
    }

    /// Returns the WAL directory that the caller has named, unless no WAL is to be read.
    pub(super) fn wal_dir_to_apply(&self) -> Option<&Path> {
        if self.no_wal { None } else { self.wal_dir.as_deref() }
    }

    /// Whether one of the options needs a member's log.
    pub(crate) fn requires_wal(&self) -> bool {
        self.has_wal_only_option() || self.to.is_some()
    }

    /// Whether an option is set that only makes sense with a WAL. [`Options::to`] does not count,
    /// because it also applies to deltas.
    pub(super) fn has_wal_only_option(&self) -> bool {
        let has_uncommitted_entry_policy = self.commit != Commit::default();
        self.from_wal || self.wal_dir.is_some() || has_uncommitted_entry_policy
    }
}
