//! An opened input, as jobs use it.

use std::{path::Path, sync::Arc};

use super::memory::{blame_shortage_for_errors, require_enough_memory};
use crate::{
    base::finding::{Finding, Purpose, Severity},
    base::ids::{ClusterId, MemberId},
    base::progress::Progress,
    base::source::Source,
    base::staging::Staged,
    error::{Cause, Error, ErrorKind, Hint},
    formats::bolt::salvage::{Pages, Sizing},
    formats::bolt::{
        self, Db, Passes, ReadError,
        check::{Regular, check_during},
    },
    input::archive,
    input::container::Manifest,
    input::datadir::{self, Located, MemberFiles, RaftIdentity},
    input::member::{self, DbState, NotReplayed, Opened, Options},
    input::replay::{BootError, Report},
    input::v2store::Summary,
    keyspace::mvcc::{self, KeySpace, View},
    keyspace::schema::{MetaRecords, Store, bucket, meta::ConfState},
    keyspace::snapshot,
    recovery::diagnose::{cluster::Again, logical_damage},
};

/// An opened input. Its errors contain the file's path and a hint what to do next.
#[derive(Debug)]
pub struct Input(pub(crate) Arc<Opened>);

impl std::ops::Deref for Input {
    type Target = Opened;

    fn deref(&self) -> &Opened {
        &self.0
    }
}

impl AsRef<Opened> for Input {
    fn as_ref(&self) -> &Opened {
        &self.0
    }
}

impl From<Opened> for Input {
    fn from(opened: Opened) -> Self {
        Self(opened.into())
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
                .map_err(|error| refused(path, error))
        })
    }

    /// Wraps a file that a job has written itself. `label` names it in errors.
    pub(crate) fn of_source(label: &Path, source: Source) -> Self {
        Self::from(Opened::alone(Located::file(label), source))
    }

    /// Opens `path` and does `work` that cannot be repeated, such as writing to a stream.
    ///
    /// # Errors
    /// As [`member::open`], and those of `work`. If the files changed, the error says so, because any other error may
    /// only be a consequence of that.
    pub(crate) fn work_on<T>(
        path: &Path,
        options: &Options,
        progress: &dyn Progress,
        work: impl FnOnce(&Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let input = require_enough_memory(|| {
            let opened = member::open_shared(path, &options.for_writing_job(), progress);
            opened.map(Self).map_err(|error| refused(path, error))
        })?;
        blame_shortage_for_errors(|| work(&input).map_err(|error| input.root_cause(error)))
    }

    /// Replaces `error` if the files changed or could not be read, because it may only be a consequence of that.
    pub(crate) fn root_cause(&self, error: Error) -> Error {
        match self.settle() {
            Err(moved) if error.kind() != ErrorKind::Interrupted && !error.has_moved() => moved,
            _ => self.beside_server(error),
        }
    }

    /// If a server uses the files, stopping it comes before any other way to handle damage.
    pub(crate) fn beside_server(&self, error: Error) -> Error {
        match error.kind() {
            ErrorKind::Damage if self.is_running() => error.hint(Hint::StopServer),
            _ => error,
        }
    }

    /// Opens `path` again, up to another entry or with another member's WAL, as a comparison of several members requires.
    ///
    /// # Errors
    /// As [`member::open`] and [`Opened::continued`].
    pub fn open_again(
        path: &Path,
        again: &Again,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<Opened, Error> {
        let is_file = archive::is_file(path);
        let wal_dir = match &again.lent {
            Some(lent) if !lent.after_own => Some(lent.wal_dir.clone()),
            _ => options.wal_dir.clone().filter(|_| !is_file),
        };
        let options = Options { wal_dir, to: again.to, ..options.clone() };
        let own = Self::open(path, &options, progress)?.into_opened();
        let Some(lent) = again.lent.as_ref().filter(|lent| lent.after_own) else { return Ok(own) };
        own.continued(&lent.wal_dir, &options, progress).map_err(|error| refused(path, error))
    }

    /// Returns the opened files.
    pub fn into_opened(self) -> Opened {
        Arc::into_inner(self.0).expect("a question only borrows an input that stays open")
    }

    /// Returns the database; for a data dir, with the WAL applied. The WAL is not applied to a damaged db, so that the
    /// job finds the damage.
    ///
    /// # Errors
    /// If the WAL could not be applied, if the file is not a database that can be opened, or if the data dir is empty and has a
    /// snapshot beside it.
    pub fn db(&self) -> Result<Db<'_>, Error> {
        self.require_keys_here()?;
        if self.is_salvaged() {
            return Ok(self.database()?);
        }
        let is_cut = self.unpacked().is_some_and(|unpacked| unpacked.checked.has_loss);
        if let Some(why) = self.not_replayed().filter(|_| !is_cut) {
            if let (Some(BootError::NoBase { start }), Some(DbState::Sound)) =
                (why.boot(), self.db_state())
            {
                let message = format!(
                    "cannot rebuild the data from the WAL alone because the WAL begins after entry {start}"
                );
                return Err(Error::new(Cause::Option(message.into()))
                    .at(&self.located().path)
                    .hint(Hint::Past));
            }
            return Err(Error::new(why.clone())
                .at(&self.located().path)
                .while_doing("the WAL could not be applied")
                .hint(way_around(why, self.db_state())));
        }
        self.file_db()
    }

    /// Returns the database as the file contains it, whether or not the WAL could be applied.
    ///
    /// # Errors
    /// If the file does not exist, is not a database that can be opened, or its archive has lost a part of it.
    pub fn file_db(&self) -> Result<Db<'_>, Error> {
        if let Some(unpacked) = self.unpacked().filter(|unpacked| unpacked.checked.has_loss) {
            let findings = unpacked.checked.findings.clone();
            let error = Error::new(snapshot::Error::Damaged { findings });
            return Err(error.at(&self.located().path).hint(Hint::Salvage));
        }
        if self.db_state() == Some(DbState::Missing)
            && let Some(why) = self.not_replayed()
        {
            return Err(Error::new(why.clone())
                .at(&self.located().db)
                .while_doing("the file does not exist"));
        }
        if datadir::is_tar(self.bytes())
            && let Some(error) = self.not_a_database()
        {
            return Err(error);
        }
        self.database().map_err(|error| self.explain(error))
    }

    /// Refuses a salvage that found no record. Its empty db says nothing about the member's keys.
    pub(crate) fn require_db_records(&self) -> Result<(), Error> {
        if self.is_wal_only() { Err(no_db_records().at(&self.located().path)) } else { Ok(()) }
    }

    /// Returns the database, after checking its page tree. Accepts damage that leaves all data readable, such as to the
    /// freelist or the header of a meta page.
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
        if findings.is_empty() {
            self.read_cache.note_readable_pages();
            return Ok(db);
        }
        Err(Error::new(snapshot::Error::Damaged { findings })
            .at(&self.located().path)
            .hint(Hint::CheckAndSalvage))
    }

    /// The finding if this is a snapshot whose SHA-256 fails. That costs a pass over the file, so it is for answers that claim
    /// absence or soundness, or that are applied. Our compressed snapshots need none, because each chunk has a checksum.
    #[cfg(feature = "kube")]
    pub(crate) fn digest_damage(&self, progress: &dyn Progress) -> Result<Option<Finding>, Error> {
        use crate::base::finding::{Code, Place};

        let file: &Opened = self.with_all_revisions();
        let image = file.image();
        if file.located().member.is_some()
            || file.unpacked().is_some_and(|it| it.manifest.is_some())
            || snapshot::has_right_digest(&image, progress)?
        {
            return Ok(None);
        }
        let place = Place::Offset(image.database().len() as u64);
        let message = "the SHA-256 checksum of the snapshot does not match, so any key or value may be wrong; use another copy";
        Ok(Some(Finding::damage(Code::Digest, place, message)))
    }

    /// Runs `job` on [`Input::sound_db`]. If `job` begins with a scan of all records, the pages are checked during that
    /// scan, and the file is read only once. `job` may run twice, and must have no other effect than its result.
    ///
    /// # Errors
    /// As [`Input::sound_db`]. The errors of `job` are part of its result.
    pub(crate) fn scan<T>(
        &self,
        passes: Passes,
        progress: &dyn Progress,
        job: impl Fn(&Db<'_>) -> T,
    ) -> Result<T, Error> {
        if !self.read_cache.has_readable_pages()
            && let Some(regular) = self.scan_regular(passes, progress, &job)?
        {
            self.read_cache.note_readable_pages();
            return Ok(regular.result);
        }
        Ok(job(&self.sound_db(progress)?))
    }

    /// Runs `job` as [`check_during`] does, unless the pages were checked when the input was opened.
    ///
    /// # Errors
    /// As [`Input::db`].
    pub(crate) fn scan_regular<T>(
        &self,
        passes: Passes,
        progress: &dyn Progress,
        job: impl Fn(&Db<'_>) -> T,
    ) -> Result<Option<Regular<T>>, Error> {
        let (db, name) = (self.db()?, bucket::KEY.as_bytes());
        let scan = || check_during(&db, name, &passes.into(), progress, job);
        Ok(self.known_pages().is_none().then(scan).flatten())
    }

    /// Returns the key space at `revision`, or at the latest revision if it is `None`.
    ///
    /// # Errors
    /// As [`Input::db`], and if the revision is compacted or in the future, or a page or record is damaged.
    pub fn view(&self, revision: Option<i64>, progress: &dyn Progress) -> Result<View<'_>, Error> {
        let space = KeySpace::open(&Store::new(self.sound_db(progress)?))
            .map_err(|error| self.name(error))?;
        View::at(&space, revision, progress).map_err(|error| self.name(error))
    }

    /// Returns the key space of the database, after checking the page tree.
    ///
    /// # Errors
    /// As [`Input::sound_db`], and if the last record's key or a compaction record is damaged.
    pub(crate) fn key_space(&self, progress: &dyn Progress) -> Result<KeySpace<'_>, Error> {
        Ok(KeySpace::open(&Store::new(self.sound_db(progress)?))?)
    }

    /// Returns the findings of the page check of `db`, which must be the database of this input. Reuses those of a
    /// check that ran when the input was opened.
    ///
    /// # Errors
    /// If the check was interrupted.
    pub fn page_findings(
        &self,
        db: &Db<'_>,
        progress: &dyn Progress,
    ) -> Result<Vec<Finding>, Error> {
        match self.known_pages() {
            Some(known) => Ok(known.to_vec()),
            None => Ok(bolt::check::check(db, progress)?),
        }
    }

    /// Refuses an input that lacks entries because its WAL or a delta is damaged, unless the caller asked for an earlier end.
    ///
    /// # Errors
    /// If entries are missing.
    pub fn require_whole(&self) -> Result<(), Error> {
        self.require_all_entries().map_err(|error| error.while_doing("nothing was written"))
    }

    /// Like [`Input::require_whole`], for a caller that writes nothing.
    pub(crate) fn require_all_entries(&self) -> Result<(), Error> {
        if let (Some(_), Some((revision, _))) = (self.deltas_lost_to, self.known_revisions()) {
            let findings = self
                .remarks()
                .iter()
                .filter(|it| it.severity == Severity::Damage)
                .cloned()
                .collect();
            let error = Error::new(snapshot::Error::Damaged { findings }).at(&self.located().path);
            let hint =
                self.archived().map_or(Hint::DeltasTo(revision), |it| Hint::PiecesTo(it.index));
            return Err(error.hint(hint));
        }
        let Some(lacking) = self.lacking() else { return Ok(()) };
        let hint = Hint::GoOnTo(lacking.0.good_to);
        Err(Error::new(lacking).at(&self.located().path).hint(hint))
    }

    /// Refuses what [`Input::require_whole`] refuses, and a member whose db differs from its log. A new digest would hide that
    /// for good. `reading` must be the options that the input was opened with.
    pub(crate) fn require_sound(
        &self,
        reading: &Options,
        progress: &dyn Progress,
    ) -> Result<(), Error> {
        self.require_whole()?;
        let mut findings = logical_damage(self, reading, progress)?
            .map(|against| against.findings)
            .unwrap_or_default();
        findings.retain(|finding| finding.severity == Severity::Damage);
        if findings.is_empty() {
            return Ok(());
        }
        let error = Error::new(snapshot::Error::Damaged { findings });
        Err(error.at(&self.located().path).while_doing("nothing was written").hint(Hint::Recover))
    }

    /// Returns whether a server has the files open.
    pub fn is_running(&self) -> bool {
        let db = || MemberFiles { db: self.located().db.clone(), ..MemberFiles::default() };
        let running = self.files().map_or_else(|| datadir::is_running(&db()), datadir::is_running);
        running == Some(true)
    }

    /// Returns the manifest, if the input is a compressed snapshot.
    pub(crate) fn manifest(&self) -> Option<&Manifest> {
        self.unpacked()?.manifest.as_ref()
    }

    /// Reads the ids of the cluster and member from the WAL or the manifest. `reading` must be the options that the
    /// member was opened with.
    pub(crate) fn raft_identity(&self, reading: &Options) -> Option<RaftIdentity> {
        if let Some(whole) = self.copied_from() {
            return Self(Arc::clone(whole)).raft_identity(reading);
        }
        if let Some(archived) = self.archived() {
            return archived.identity;
        }
        if let Some(Manifest { facts, .. }) = self.manifest() {
            return Some(RaftIdentity { member: facts.member_id?, cluster: facts.cluster_id? });
        }
        let (_, member) = self.located().member.as_ref()?;
        datadir::raft_identity(&reading.wal_dir.clone().unwrap_or_else(|| member.join("wal")))
            // This second read can fail although the first one succeeded.
            .or_else(|| {
                let owner = self.wal()?.metadata?;
                Some(RaftIdentity {
                    member: MemberId(owner.node_id()),
                    cluster: ClusterId(owner.cluster_id()),
                })
            })
    }

    /// Returns the current and the compacted revision. After [`Input::settle`], this does not read a sound file again.
    pub(crate) fn revisions(&self) -> Result<(i64, i64), Error> {
        if let Some(known) = self.known_revisions() {
            return Ok(known);
        }
        let space = KeySpace::open(&Store::new(self.db()?))?;
        Ok((space.current_revision(), space.compact_revision()))
    }

    /// Returns raft's configuration by the log. Without a log, returns the db's copy in `meta`, which is out of date after
    /// a restore.
    pub(crate) fn conf_state(&self, meta: &MetaRecords) -> Option<ConfState> {
        let by_log = self.report().map(Report::applied_conf).filter(|conf| !conf.voters.is_empty());
        by_log.cloned().or_else(|| meta.conf_state.clone())
    }

    /// Summarizes the member's v2 store. The summary is empty if the store cannot be read.
    pub(crate) fn v2(&self) -> Summary {
        self.with_all_revisions().v2_summary().and_then(Result::ok).unwrap_or_default()
    }

    /// Checks that every byte could be read and that the files did not change during the read.
    ///
    /// # Errors
    /// If a file changed or a byte could not be read.
    pub fn settle(&self) -> Result<(), Error> {
        self.check().map_err(|error| refused(&self.located().db, error))
    }

    /// Publishes a file that was made from this input, after [`Input::settle`].
    ///
    /// # Errors
    /// As [`Input::settle`] and `Staged::publish`.
    pub fn publish<T>(&self, staged: Staged<T>, progress: &dyn Progress) -> Result<T, Error> {
        self.settle()?;
        Ok(staged.publish(progress)?)
    }

    /// Adds the path and a hint to an error from reading the database file. If the file is not a database, says what it
    /// is if that is known.
    pub fn explain(&self, error: impl Into<ReadError>) -> Error {
        let error = match error.into() {
            ReadError::Bolt(error) => error,
            ReadError::Interrupted(interrupted) => return interrupted.into(),
        };
        let path = &self.located().db;
        let is_bolt = !matches!(error, bolt::Error::NotBolt { .. } | bolt::Error::TooSmall { .. });
        if is_bolt && !datadir::is_tar(self.bytes()) {
            let hint = error.is_damage().then_some(Hint::Salvage);
            let error = Error::new(error).at(path);
            return hint.into_iter().fold(error, Error::hint);
        }
        self.not_a_database().unwrap_or_else(|| {
            let error = Error::new(error).at(path);
            let pages = Pages::open(self.bytes());
            match pages.sizing() {
                Sizing::Voted => {
                    error.while_doing("the start of the database is damaged").hint(Hint::Salvage)
                }
                _ if pages.may_be_image() => error
                    .while_doing("there is no database header at the start of the file")
                    .hint(Hint::DiskImage),
                _ => error.while_doing("not an etcd database"),
            }
        })
    }

    /// Says what the file is instead of a database, if that is known.
    fn not_a_database(&self) -> Option<Error> {
        let file = datadir::foreign(self.bytes())?;
        let path = self.located().db.clone();
        let hint = file.is_segment().then_some(Hint::Log);
        let data_dir = datadir::data_dir_of(&path);
        let error = Error::new(Cause::NotDatabase { file, path, data_dir });
        Some(hint.into_iter().fold(error, Error::hint))
    }

    /// Adds the path and a hint to an error from reading the key space.
    pub fn name(&self, error: mvcc::Error) -> Error {
        let hint = error.is_damage().then_some(Hint::VerifyAndSalvage);
        let error = match error {
            mvcc::Error::Interrupted(interrupted) => return interrupted.into(),
            error => Error::new(error).at(&self.located().path),
        };
        hint.into_iter().fold(error, Error::hint)
    }
}

pub(crate) fn no_db_records() -> Error {
    let message = "without a db, the member's keys and its revision are unknown";
    Error::new(Cause::Incomplete(message.into())).hint(Hint::Past)
}

/// Chooses the hint for a WAL that does not match the db.
fn way_around(why: &NotReplayed, db: Option<DbState>) -> Hint {
    match why.boot() {
        Some(BootError::OtherHistory { .. } | BootError::OtherValues { .. }) => Hint::DbOrLog,
        Some(BootError::RestoredLog { .. }) => Hint::LogAlone,
        Some(BootError::NoEntry { .. } | BootError::DbAhead { .. }) => Hint::OtherEnd,
        // `salvage` needs a db.
        Some(BootError::NoBase { .. }) if matches!(db, Some(DbState::Missing | DbState::Blank)) => {
            Hint::Doctor
        }
        Some(BootError::NoBase { .. }) => Hint::Salvage,
        Some(BootError::NoLog { .. }) => Hint::WalDirOrDbAlone,
        _ => Hint::DbAlone,
    }
}

/// Adds a hint to an error from opening `path`.
pub(crate) fn refused(path: &Path, error: member::Error) -> Error {
    let error = match error {
        error @ member::Error::NoMember { .. } => Error::new(error).hint(Hint::NoLogOptions),
        error @ member::Error::NotEtcd { .. } => Error::new(error).hint(Hint::PagesOnly),
        error @ member::Error::NoMoment { .. } => Error::new(error).hint(Hint::Moments),
        error @ member::Error::Unusable { .. } => Error::new(error).hint(Hint::Verify),
        member::Error::Archive { path, source } => Error::new(source).at(&path),
        member::Error::Locate(error) => error.into(),
        member::Error::Bolt(error) => error.into(),
        member::Error::Moved { path, source } => moved(&path, source),
        error if error.has_moved() => moved(path, error),
        error => error.into(),
    };
    match error.kind() {
        ErrorKind::Damage if datadir::is_in_use(path) => error.hint(Hint::StopServer),
        _ => error,
    }
}

/// Adds the path to an error from reading or writing an archive.
pub(crate) fn of_archive<E: Into<archive::Error>>(path: &Path) -> impl Fn(E) -> Error {
    move |error| refused(path, member::Error::of_archive(path, error.into()))
}

pub(crate) fn moved(path: &Path, cause: impl Into<Cause>) -> Error {
    let error = Error::new(cause).at(path).while_doing("the data that was read cannot be trusted");
    match error.cause() {
        // An unreadable page is no sign of a running server.
        Cause::Source(crate::base::source::Error::Fault { .. }) => error,
        _ => error.hint(Hint::StopServer),
    }
}
