//! An opened input, as jobs use it.

mod checksum;
mod errors;
mod missing_data;
mod moment;

use std::{
    path::Path,
    sync::{Arc, OnceLock},
};

pub(crate) use self::errors::{
    archive_error_at, explain_open_error, file_changed_error, no_db_records_error,
};
pub(crate) use self::moment::refuse_moment;
use super::{
    ask::add_path_and_hint,
    memory::{require_enough_memory, with_memory_watch},
    wal_findings::missing_end_of_wal,
};
use crate::{
    base::finding::{Code, Finding, Purpose, Severity},
    base::ids::{ClusterId, MemberId},
    base::progress::{CancellationOnly, Progress},
    base::source::Source,
    base::staging::Staged,
    error::{Cause, Error, Hint},
    formats::bolt::{
        self, Db, Passes,
        check::{Regular, check_during},
    },
    input::container::Manifest,
    input::datadir::{self, Located, MemberFiles, RaftIdentity},
    input::member::{self, DbState, Opened, Options},
    input::replay::Report,
    input::v2store::Summary,
    keyspace::mvcc::{KeySpace, View},
    keyspace::schema::{MetaRecords, Store, bucket, meta::ConfState},
    keyspace::snapshot::accept_repairs,
    recovery::diagnose::find_logical_damage,
};

/// An opened input. Its errors contain the file's path and a hint what to do next.
#[derive(Debug)]
pub struct Input {
    pub(crate) opened: Arc<Opened>,
    /// Whether the query has none of the keys that were written in a gap of a continuous archive.
    /// `opened` may serve other queries too.
    is_outside_gap: OnceLock<bool>,
}

impl std::ops::Deref for Input {
    type Target = Opened;

    fn deref(&self) -> &Opened {
        &self.opened
    }
}

impl AsRef<Opened> for Input {
    fn as_ref(&self) -> &Opened {
        &self.opened
    }
}

impl From<Opened> for Input {
    fn from(opened: Opened) -> Self {
        Arc::new(opened).into()
    }
}

impl From<Arc<Opened>> for Input {
    fn from(opened: Arc<Opened>) -> Self {
        Self { opened, is_outside_gap: OnceLock::new() }
    }
}

impl Input {
    /// Opens the input at `path`, as [`member::open`] does.
    ///
    /// # Errors
    /// As [`member::open`].
    pub fn open(path: &Path, options: &Options, progress: &dyn Progress) -> Result<Self, Error> {
        require_enough_memory(|| {
            member::open(path, options, progress)
                .map(Self::from)
                .map_err(|error| explain_open_error(path, error))
        })
    }

    /// Wraps a file that a job has written itself. `label` names it in errors.
    pub(crate) fn from_source(label: &Path, source: Source) -> Self {
        Self::from(Opened::without_wal(Located::file(label), source))
    }

    /// Opens `path` and does `work` that cannot be repeated, such as writing to a stream.
    ///
    /// # Errors
    /// As [`member::open`], and those of `work`. If the files changed, the error says so, because
    /// any other error may only be a consequence of that.
    pub(crate) fn open_and_run_once<T>(
        path: &Path,
        options: &Options,
        progress: &dyn Progress,
        work: impl FnOnce(&Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let open_options = options.for_writing_job();
        let input = require_enough_memory(|| {
            let opened = member::open_cached(path, &open_options, progress);
            opened.map(Self::from).map_err(|error| explain_open_error(path, error))
        })?;

        input.require_moment_followed(options)?;

        with_memory_watch(|| work(&input).map_err(|error| input.replace_with_root_cause(error)))
    }

    /// Returns the opened files.
    pub fn into_opened(self) -> Opened {
        Arc::into_inner(self.opened).expect("a question only borrows an input that stays open")
    }

    /// Returns the database; for a data dir, with the WAL applied. The WAL is not applied to a
    /// damaged db, so that the job finds the damage.
    ///
    /// # Errors
    /// If the WAL could not be applied, if the file is not a database that can be opened, or if the
    /// data dir is empty and has a snapshot beside it.
    pub fn db(&self) -> Result<Db<'_>, Error> {
        self.refuse_empty_data_dir()?;
        if self.is_salvaged() {
            // The salvage has already dealt with everything that is refused below.
            return Ok(self.database()?);
        }

        self.require_fully_unpacked()?;
        if let Some(reason) = self.wal_replay_failure() {
            return Err(self.wal_not_applied_error(reason));
        }

        self.file_db()
    }

    /// Refuses a compressed input of which a part could not be unpacked.
    fn require_fully_unpacked(&self) -> Result<(), Error> {
        match self.unpacked() {
            Some(unpacked) if self.is_partly_unpacked() => {
                Err(self.damage_error(unpacked.checked.findings.clone()).hint(Hint::Salvage))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn is_partly_unpacked(&self) -> bool {
        self.unpacked().is_some_and(|unpacked| unpacked.checked.has_loss)
    }

    /// Returns the database as the file contains it, whether or not the WAL could be applied.
    ///
    /// # Errors
    /// If the file does not exist, is not a database that can be opened, or its archive has lost a
    /// part of it.
    pub fn file_db(&self) -> Result<Db<'_>, Error> {
        self.require_fully_unpacked()?;

        if self.db_state() == Some(DbState::Missing)
            && let Some(reason) = self.wal_replay_failure()
        {
            let error = Error::new(reason.clone()).at(&self.located().db);
            return Err(error.with_message_prefix("the file does not exist"));
        }

        if datadir::is_tar(self.bytes())
            && let Some(error) = self.other_file_type_error()
        {
            return Err(error);
        }

        self.database().map_err(|error| self.add_context_to_bolt_error(error))
    }

    /// Refuses a salvage that found no record. Its empty db says nothing about the member's keys.
    pub(crate) fn require_db_records(&self) -> Result<(), Error> {
        if self.is_wal_only() {
            Err(no_db_records_error().at(&self.located().path))
        } else {
            Ok(())
        }
    }

    /// Returns the database, after checking its page tree. Accepts damage that leaves all data
    /// readable, such as to the freelist or the header of a meta page.
    ///
    /// # Errors
    /// As [`Input::db`], and if pages are damaged.
    pub fn sound_db(&self, progress: &dyn Progress) -> Result<Db<'_>, Error> {
        let db = self.db()?;
        if self.read_cache.has_readable_pages() {
            return Ok(db);
        }

        let mut findings = self.page_findings(&db, progress)?;
        findings.retain(|finding| finding.hinders(Purpose::Reading));
        if !findings.is_empty() {
            return Err(self.damage_error(findings).hint(Hint::CheckAndSalvage));
        }

        self.read_cache.note_readable_pages();
        Ok(db)
    }

    /// Runs `job` on [`Input::sound_db`]. If `job` begins with a scan of all records, the pages are
    /// checked during that scan, and the file is read only once. `job` may run twice, and must have
    /// no other effect than its result.
    ///
    /// # Errors
    /// As [`Input::sound_db`]. The errors of `job` are part of its result.
    pub(crate) fn verify_pages_and_scan<T>(
        &self,
        passes: Passes,
        progress: &dyn Progress,
        job: impl Fn(&Db<'_>) -> T,
    ) -> Result<T, Error> {
        let are_pages_verified = self.read_cache.has_readable_pages();
        if !are_pages_verified && let Some(scan) = self.try_checked_scan(passes, progress, &job)? {
            self.note_regular_pages(&scan, passes, progress)?;
            return Ok(scan.result);
        }

        let checked_db = self.sound_db(progress)?;
        self.look_for_missing_records(progress)?;
        Ok(job(&checked_db))
    }

    /// Remembers that a `scan` has found the pages intact, and looks for missing records.
    pub(crate) fn note_regular_pages<T>(
        &self,
        scan: &Regular<T>,
        passes: Passes,
        progress: &dyn Progress,
    ) -> Result<(), Error> {
        self.read_cache.note_readable_pages();
        // After a single pass, the pages may have left the memory, so a second one needs a reason.
        if passes == Passes::Several || scan.has_emptied_leaf {
            self.look_for_missing_records(progress)?;
        }
        Ok(())
    }

    /// Runs `job` and checks the pages during its scan, as [`check_during`] does. Returns `None` if
    /// that did not prove the pages intact, or if they were checked when the input was opened.
    ///
    /// # Errors
    /// As [`Input::db`].
    pub(crate) fn try_checked_scan<T>(
        &self,
        passes: Passes,
        progress: &dyn Progress,
        job: impl Fn(&Db<'_>) -> T,
    ) -> Result<Option<Regular<T>>, Error> {
        let db = self.db()?;

        let are_pages_checked = self.known_pages().is_some();
        if are_pages_checked {
            return Ok(None);
        }

        Ok(check_during(&db, bucket::KEY.as_bytes(), &passes.into(), progress, job))
    }

    /// Returns the key space at `revision`, or at the latest revision if it is `None`.
    ///
    /// # Errors
    /// As [`Input::db`], and if the revision is compacted or in the future, or a page or record is
    /// damaged.
    pub fn view(&self, revision: Option<i64>, progress: &dyn Progress) -> Result<View<'_>, Error> {
        let key_space = self.key_space(progress).map_err(|error| add_path_and_hint(self, error))?;
        View::at(&key_space, revision, progress)
            .map_err(|error| self.add_context_to_mvcc_error(error))
    }

    /// Returns the key space of the database, after checking the page tree. Missing records are
    /// no error: [`Input::missing_data`] reports them afterwards.
    ///
    /// # Errors
    /// As [`Input::sound_db`], and if the last record's key or a compaction record is damaged.
    pub(crate) fn key_space(&self, progress: &dyn Progress) -> Result<KeySpace<'_>, Error> {
        let db = self.sound_db(progress)?;
        self.look_for_missing_records(progress)?;
        Ok(KeySpace::open(&Store::new(db))?)
    }

    /// Returns the findings of the page check of `db`, which must be the database of this input.
    /// Reuses those of a check that ran when the input was opened.
    ///
    /// # Errors
    /// If the check was interrupted.
    pub fn page_findings(
        &self,
        db: &Db<'_>,
        progress: &dyn Progress,
    ) -> Result<Vec<Finding>, Error> {
        match self.known_pages() {
            Some(cached_findings) => Ok(cached_findings.to_vec()),
            None => self.check_pages(db, progress),
        }
    }

    /// Like [`Input::page_findings`], but always runs the check.
    pub(crate) fn check_pages(
        &self,
        db: &Db<'_>,
        progress: &dyn Progress,
    ) -> Result<Vec<Finding>, Error> {
        let mut findings = bolt::check::check(db, progress)?;
        accept_repairs(&self.image(), db, &mut findings);
        Ok(findings)
    }

    /// Whether this is a snapshot with a page from which a repair removed elements. This checks all
    /// pages, unless a verification has done so.
    pub(crate) fn is_repaired(&self, progress: &dyn Progress) -> bool {
        let cached = &self.as_originally_opened().read_cache.is_repaired;
        if cached.get().is_none()
            && self.is_snapshot()
            && let Ok(findings) =
                self.db().and_then(|db| self.check_pages(&db, &CancellationOnly(progress)))
        {
            self.note_repairs(&findings);
        }
        cached.get() == Some(&true)
    }

    /// Remembers what the `findings` of a page check say for [`Input::is_repaired`].
    pub(crate) fn note_repairs(&self, findings: &[Finding]) {
        let is_repaired = findings.iter().any(|finding| finding.code == Code::ElementsRemoved);
        self.as_originally_opened().read_cache.is_repaired.get_or_init(|| is_repaired);
    }

    /// Refuses an input that lacks entries because its WAL or a delta is damaged, unless the caller
    /// asked for an earlier end.
    ///
    /// # Errors
    /// If entries are missing.
    pub fn require_whole(&self) -> Result<(), Error> {
        self.require_all_entries().map_err(|error| error.with_message_prefix("nothing was written"))
    }

    /// Like [`Input::require_whole`], for a caller that writes nothing.
    pub(crate) fn require_all_entries(&self) -> Result<(), Error> {
        self.require_complete_backup_series()?;

        let Some(missing_entries) = self.wal_damage() else { return Ok(()) };
        let member::Lacking(wal_damage) = &missing_entries;
        let last_intact_index = wal_damage.good_to;
        Err(Error::new(missing_entries)
            .at(&self.located().path)
            .hint(Hint::GoOnTo(last_intact_index)))
    }

    /// Refuses a member whose WAL may be cut off.
    pub(crate) fn require_end_of_wal(&self, reading: &Options) -> Result<(), Error> {
        if let Some(finding) = missing_end_of_wal(self, reading).filter(|it| it.counts(&[]))
            && let Some(report) = self.wal_replay()
        {
            let error = Error::new(Cause::Incomplete(finding.message)).at(&self.located().path);
            return Err(error.hint(Hint::GoOnTo(report.applied_to())));
        }
        Ok(())
    }

    /// Refuses to make data dirs of a redacted copy, unless that `is_allowed`.
    pub(crate) fn refuse_redacted_copy(&self, is_allowed: bool) -> Result<(), Error> {
        if is_allowed || !self.is_redacted() {
            return Ok(());
        }
        let message =
            "nothing was written: this is a redacted copy without the real values, not a backup";
        Err(Error::refusal(message).at(&self.located().path).hint(Hint::AllowRedacted))
    }

    /// Refuses a series of backups that has lost a delta or a WAL chunk. The hint suggests reading
    /// only up to the damage.
    fn require_complete_backup_series(&self) -> Result<(), Error> {
        let Some(last_intact_revision) = self.known_current_revision() else { return Ok(()) };
        let has_lost_deltas = self.max_lost_revision.is_some();
        if !has_lost_deltas {
            return Ok(());
        }

        let damage = self.remarks().iter().filter(|finding| finding.severity == Severity::Damage);
        let hint = match self.position_in_wal_archive() {
            Some(archive_position) => Hint::PiecesTo(archive_position.index),
            None => Hint::DeltasTo(last_intact_revision),
        };
        Err(self.damage_error(damage.cloned().collect()).hint(hint))
    }

    /// Refuses what [`Input::require_whole`] refuses, and a member whose db differs from its WAL,
    /// because a copy with a new checksum would hide that for good. `reading` must be the options
    /// that the input was opened with.
    pub(crate) fn require_complete_and_consistent(
        &self,
        reading: &Options,
        progress: &dyn Progress,
    ) -> Result<(), Error> {
        self.require_all_entries()
            .and_then(|()| self.require_end_of_wal(reading))
            .map_err(|error| error.with_message_prefix("nothing was written"))?;
        self.require_consistent(reading, progress)
    }

    /// Refuses a member whose db differs from the intact part of its WAL.
    pub(crate) fn require_consistent(
        &self,
        reading: &Options,
        progress: &dyn Progress,
    ) -> Result<(), Error> {
        let Some(wal_comparison) = find_logical_damage(self, reading, progress)? else {
            return Ok(());
        };
        let mut findings = wal_comparison.findings;
        findings.retain(|finding| finding.severity == Severity::Damage);
        if findings.is_empty() {
            return Ok(());
        }

        Err(self
            .damage_error(findings)
            .with_message_prefix("nothing was written")
            .hint(Hint::Recover))
    }

    pub(crate) fn is_from_member_dir(&self) -> bool {
        self.located().member.is_some()
    }

    /// Returns whether a server has the files open.
    pub fn is_running(&self) -> bool {
        let is_running = match self.member_files() {
            Some(member_files) => datadir::is_running(member_files),
            None => {
                let only_db =
                    MemberFiles { db: self.located().db.clone(), ..MemberFiles::default() };
                datadir::is_running(&only_db)
            }
        };
        is_running == Some(true)
    }

    /// Returns the manifest, if the input is a compressed snapshot.
    pub(crate) fn manifest(&self) -> Option<&Manifest> {
        self.unpacked()?.manifest.as_ref()
    }

    /// Reads the ids of the cluster and member from the WAL or the manifest. `reading` must be the
    /// options that the member was opened with.
    pub(crate) fn raft_identity(&self, reading: &Options) -> Option<RaftIdentity> {
        if let Some(original) = self.original_with_later_revisions() {
            return Self::from(Arc::clone(original)).raft_identity(reading);
        }
        if let Some(continuous_archive) = self.position_in_wal_archive() {
            return continuous_archive.identity;
        }
        if let Some(Manifest { facts, .. }) = self.manifest() {
            return Some(RaftIdentity { member: facts.member_id?, cluster: facts.cluster_id? });
        }

        let (_, member_dir) = self.located().member.as_ref()?;
        let wal_dir = reading.wal_dir.clone().unwrap_or_else(|| member_dir.join("wal"));
        // This second read can fail although the first one succeeded.
        datadir::raft_identity(&wal_dir).or_else(|| self.loaded_wal_identity())
    }

    fn loaded_wal_identity(&self) -> Option<RaftIdentity> {
        let metadata = self.wal()?.metadata?;
        Some(RaftIdentity {
            member: MemberId(metadata.node_id()),
            cluster: ClusterId(metadata.cluster_id()),
        })
    }

    /// Returns the current and the compacted revision. After [`Input::check`], this does not read
    /// a sound file again.
    pub(crate) fn revisions(&self) -> Result<member::RevisionBounds, Error> {
        if let Some(known) = self.known_revisions() {
            return Ok(known);
        }
        let key_space = KeySpace::open(&Store::new(self.db()?))?;
        Ok(member::RevisionBounds::from_key_space(&key_space))
    }

    /// Returns raft's configuration according to the WAL. Without a WAL, returns the db's copy in
    /// `meta`, which is out of date after a restore.
    pub(crate) fn conf_state(&self, meta: &MetaRecords) -> Option<ConfState> {
        let from_wal =
            self.wal_replay().map(Report::applied_conf).filter(|conf| !conf.voters.is_empty());
        from_wal.cloned().or_else(|| meta.conf_state.clone())
    }

    /// Summarizes the member's v2 store. The summary is empty if the store cannot be read.
    pub(crate) fn read_v2_summary(&self) -> Summary {
        let original_input = self.as_originally_opened();
        original_input.v2_summary().and_then(Result::ok).unwrap_or_default()
    }

    /// Checks that every byte could be read and that the files did not change during the read.
    ///
    /// # Errors
    /// If a file changed or a byte could not be read.
    pub fn check(&self) -> Result<(), Error> {
        self.opened.check().map_err(|error| explain_open_error(&self.located().db, error))
    }

    /// Publishes a file that was made from this input, after [`Input::check`].
    ///
    /// # Errors
    /// As [`Input::check`] and `Staged::publish`.
    pub fn publish<T>(&self, staged: Staged<T>, progress: &dyn Progress) -> Result<T, Error> {
        self.check()?;
        Ok(staged.publish(progress)?)
    }
}
