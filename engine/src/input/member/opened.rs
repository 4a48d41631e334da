//! An opened path: the state, what happened to the log, and whether the files have changed.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use super::{
    Error, Lacking, NotReplayed, WalComparison, on_disk::BaseFile, origin::StateOrigin,
    read_cache::ReadCache,
};
use crate::{
    base::finding::Finding,
    base::limits::Limits,
    base::progress::Progress,
    base::sha256::States,
    base::source::{self, Access, Change, Source},
    base::time::Time,
    formats::bolt::{self, Db, patch::Patched},
    formats::pb::etcdserverpb::Metadata,
    formats::wal::{LogEnd, Oversized, Summary},
    input::archive::{self, PackedSeries, PackedTree, Unapplied, Unpacked, Unpacking},
    input::datadir::{Kind, Located, MemberFiles, size_bytes},
    input::in_place::{Outline, Values},
    input::replay::{Base, DbMembers, RaftFiles, Report, Requests},
    input::v2store,
    keyspace::schema::{
        MetaRecords,
        servers::{Obstacle, Server},
    },
    keyspace::snapshot::Image,
};

/// An opened path.
#[derive(Debug)]
pub struct Opened {
    pub(super) located: Located,
    /// The resulting state.
    pub(super) source: Source,
    pub(super) origin: StateOrigin,
    /// The db or snapshot file, if entries or deltas may have been applied to it.
    pub(super) base_file: Option<BaseFile>,
    /// Set once the db has been compared with its WAL.
    pub(crate) wal_comparison: OnceLock<WalComparison>,
    pub(super) raft: Option<Raft>,
    /// The archive that held the file, if any.
    pub(super) unpacked: Option<Unpacked>,
    /// Set if `source` is only the outline of a compressed snapshot, perhaps with a log applied.
    pub(super) outline: Option<Arc<Outline>>,
    pub(super) revisions: OnceLock<Option<(i64, i64)>>,
    pub(crate) read_cache: ReadCache,
    /// What was chosen, undone or applied to get the state.
    pub(super) remarks: Vec<Finding>,
    /// If a delta or a piece is lost: the last revision that those after it can have.
    pub(crate) deltas_lost_to: Option<i64>,
    /// Revisions, each with a time by which the name of a delta shows that it was written.
    pub(crate) stored_by: Vec<(i64, Time)>,
    /// The parts of the input that may hold data, and were not read or not applied. Companions are not among them, nor what the
    /// caller's moment leaves out, nor the runs of a continuous archive.
    pub(crate) unapplied: Vec<Unapplied>,
    /// Keeps the files of a series in a tar or zip archive readable.
    pub(super) series: Option<Arc<PackedSeries>>,
    /// The folder in a tar or zip archive that has its files.
    pub(super) tree: Option<Arc<PackedTree>>,
    /// Opens the files around it.
    pub(crate) unpacking: Unpacking,
    /// What was uncertain when the caller's time became a revision.
    pub(crate) doubts: Vec<Finding>,
}

/// The raft files of a member, and what happened to the log.
#[derive(Debug)]
pub(super) struct Raft {
    pub files: RaftFiles,
    pub member: MemberFiles,
    pub facts: WalFacts,
    pub db_check: DbCheck,
    pub state: State,
    /// Results that require a pass over the entries.
    pub full_read: OnceLock<FullRead>,
}

/// Facts about a log that only some questions need.
#[derive(Debug)]
pub(super) struct FullRead {
    pub requests: Requests,
    /// The releases that do not start with the members in the db.
    pub by_members: Vec<(Server, Obstacle)>,
    /// `None` if there cannot be a v2 store.
    pub v2: Option<Result<v2store::Summary, v2store::Error>>,
}

/// The result of checking a member's database file.
#[derive(Debug)]
pub(super) struct DbCheck {
    pub state: DbState,
    /// Its settings, if they can be read.
    pub meta: Option<MetaRecords>,
    /// Its members, if it is sound and has a log.
    pub members: Option<DbMembers>,
    /// The findings in the file, if the state was created without it.
    pub findings: Vec<Finding>,
    /// The findings in its pages, or `None` if they were not checked.
    pub pages: Option<Vec<Finding>>,
    /// Whether it has a stored freelist.
    pub has_freelist: bool,
    /// The error of opening it.
    pub error: Option<bolt::Error>,
}

impl DbCheck {
    pub fn of(state: DbState) -> Self {
        Self {
            state,
            meta: None,
            members: None,
            findings: Vec::new(),
            pages: None,
            has_freelist: false,
            error: None,
        }
    }

    /// Removes the findings. If the answer shows the db file itself, its reader finds them again.
    pub fn without_findings(self) -> Self {
        Self { findings: Vec::new(), ..self }
    }
}

/// What happened to the log.
#[derive(Debug)]
pub(super) enum State {
    /// It was applied.
    Replayed(Box<Report>),
    /// The db is damaged, so the log was not applied to it.
    DbDamaged,
    /// It could not be applied.
    Failed(NotReplayed),
}

/// The state of a member's database file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DbState {
    /// Pages, records and history are sound, as far as they were checked.
    Sound,
    /// The file does not exist.
    Missing,
    /// The file contains only zeros.
    Blank,
    /// There is no valid meta page.
    Unreadable,
    /// Pages or records are damaged.
    Damaged,
}

/// Facts about the log.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct WalFacts {
    /// Index of the first entry.
    pub first_index: Option<u64>,
    /// Index of the last entry.
    pub last_index: Option<u64>,
    /// Commit index of the last hard state.
    pub commit: Option<u64>,
    /// Term of the last hard state.
    pub term: Option<u64>,
    /// Number of segments.
    pub segments: usize,
    /// How it ends.
    pub end: Option<LogEnd>,
    /// Its owner.
    pub metadata: Option<Metadata>,
    /// Whether it has all entries since the first.
    pub begins_at_first: bool,
    /// Index of the last entry that a restore wrote, if a restore created the log.
    pub restored: Option<u64>,
    /// Segments and snapfiles that have a different history than the beginning of the log.
    pub foreign_files: Vec<PathBuf>,
    /// A record that is too long for etcd 3.4.
    pub oversized: Option<Oversized>,
    /// The kinds of entries in the log. Only computed if there is no db.
    pub summary: Option<Summary>,
    /// Whether etcd lost its WAL, and began this one beside its old db.
    pub(crate) began_beside_db: bool,
}

impl WalFacts {
    /// Whether the log can replace a db: it has all entries since the first, and began with an empty db.
    pub fn is_complete(&self) -> bool {
        self.begins_at_first && self.restored.is_none() && !self.began_beside_db
    }
}

impl AsRef<Opened> for Opened {
    fn as_ref(&self) -> &Opened {
        self
    }
}

impl Opened {
    /// A file without a log.
    pub(crate) fn alone(located: Located, source: Source) -> Self {
        Self {
            located,
            source,
            origin: StateOrigin::File,
            base_file: None,
            wal_comparison: OnceLock::new(),
            raft: None,
            unpacked: None,
            outline: None,
            revisions: OnceLock::new(),
            read_cache: ReadCache::default(),
            remarks: Vec::new(),
            deltas_lost_to: None,
            stored_by: Vec::new(),
            unapplied: Vec::new(),
            series: None,
            tree: None,
            unpacking: Unpacking::default(),
            doubts: Vec::new(),
        }
    }

    /// Records the archive that this input was unpacked from.
    pub(super) fn out_of(self, mut unpacked: Unpacked) -> Self {
        let (remarks, unapplied) =
            (std::mem::take(&mut unpacked.remarks), std::mem::take(&mut unpacked.unapplied));
        let mut opened = Self { remarks, unpacked: Some(unpacked), ..self };
        opened.leave_out(unapplied);
        opened
    }

    /// The copy `source` of an earlier revision of `whole`. `remark` says what it still has of later ones.
    pub(crate) fn earlier(whole: &Arc<Self>, source: Source, remark: Finding) -> Self {
        let remarks = whole.remarks.iter().cloned().chain([remark]).collect();
        Self {
            remarks,
            origin: StateOrigin::EarlierRevision { original: Arc::clone(whole) },
            ..Self::alone(Located::file(&whole.located.path), source)
        }
    }

    /// Which entry of an archive was read, what was undone, and which deltas were applied or lost.
    pub fn remarks(&self) -> &[Finding] {
        &self.remarks
    }

    /// Whether this is a member in an archive.
    pub(crate) fn is_packed_member(&self) -> bool {
        self.unpacked().is_some_and(|unpacked| unpacked.member.is_some())
    }

    /// Opens another file of the member.
    pub(crate) fn open_beside(&self, path: &Path, access: Access) -> Result<Source, source::Error> {
        let packed = self.tree.as_ref().and_then(|tree| tree.source(path, access));
        packed.unwrap_or_else(|| Source::open(path, access))
    }

    /// The size of a file or folder of the member in bytes, or `None` if that is unknown.
    pub(crate) fn size_of(&self, path: &Path) -> Option<u64> {
        let of_file = self.unpacking.stored(path).ok()?.map(|file| file.bytes);
        of_file.or_else(|| path.is_dir().then(|| size_bytes(path)))
    }

    /// The files that belong to the path.
    pub fn located(&self) -> &Located {
        &self.located
    }

    /// The type of the path.
    pub fn kind(&self) -> Kind {
        let of_member = self.located.member.as_ref().map(|(kind, _)| *kind);
        let of_archive = self.unpacked().and_then(|unpacked| unpacked.kind);
        let of_file = || if self.is_snapshot() { Kind::Snapshot } else { Kind::Db };
        of_member.or(of_archive).unwrap_or_else(of_file)
    }

    /// Whether the path is a snapshot, or an archive that holds one.
    pub fn is_snapshot(&self) -> bool {
        let of_file = || self.located.member.is_none() && self.image().is_snapshot();
        self.outline().map_or_else(of_file, |it| it.has_digest() && !it.is_continued(self.bytes()))
    }

    /// The archive that held the file, and its damage.
    pub fn unpacked(&self) -> Option<&Unpacked> {
        self.unpacked.as_ref()
    }

    /// Describes the compressed snapshot if the database is only its outline.
    pub(crate) fn outline(&self) -> Option<&Outline> {
        self.outline.as_deref()
    }

    /// The values of the key space.
    pub(crate) fn values(&self) -> Values<'_> {
        Values::new(self.outline(), self.bytes())
    }

    /// Unpacks the compressed snapshot if the database is only its outline.
    pub(crate) fn unpack(&self, progress: &dyn Progress) -> Result<Option<Self>, Error> {
        let path = &self.located.db;
        let unpack = |outline: &Outline| {
            if outline.is_continued(self.bytes()) {
                return Err(archive::Error::Undecodable(
                    "cannot decompress the snapshot after WAL entries have been applied to it, because those changes would be lost".into(),
                ));
            }
            let (spool, checked, _) = archive::decompress(
                &outline.container,
                States::NONE,
                &outline.plaintext,
                None,
                progress,
            )?;
            match checked.findings.into_iter().next() {
                Some(finding) => Err(archive::Error::Undecodable(finding.message)),
                None => Ok(Self::alone(self.located.clone(), spool.source(path, outline.access)?)),
            }
        };
        self.outline().map(unpack).transpose().map_err(|error| Error::of_archive(path, error))
    }

    /// Replaces an outline with the pages of its snapshot.
    pub(crate) fn require_pages(&mut self, progress: &dyn Progress) -> Result<(), Error> {
        let Some(unpacked) = self.unpack(progress).transpose() else { return Ok(()) };
        if let Some((outline, archive)) = self.outline.as_ref().zip(self.unpacked.as_mut()) {
            let states = outline
                .container
                .states()
                .map_err(|error| Error::of_archive(&self.located.db, error.into()));
            archive.hints = states?.unwrap_or_default();
        }
        // What was verified must be what was unpacked.
        self.check_state()?;
        (self.source, self.outline) = (unpacked?.source, None);
        self.read_cache = ReadCache::default();
        Ok(())
    }

    /// The database and its digest. For a member, the database with the log applied.
    pub fn image(&self) -> Image<'_> {
        match (&self.located.member, self.outline()) {
            (Some(_), _) => Image::of_member(self.source.bytes()),
            (None, Some(outline)) => {
                Image::abridged(self.source.bytes(), outline.original(self.bytes()))
            }
            (None, None) => Image::split(self.source.bytes())
                .with_hints(self.unpacked().map_or(States::NONE, |it| &it.hints)),
        }
    }

    /// All bytes of the file, including those after the database. If the log was applied, they include its changes.
    pub fn bytes(&self) -> &[u8] {
        self.source.bytes()
    }

    /// Another view of its db, without the entries of a member's WAL. It is empty if there is no db.
    pub(crate) fn db_file(&self, access: Access) -> Result<Source, Error> {
        let file = match self.report().filter(|_| self.located.member.is_some()).map(|it| it.base) {
            Some(Base::Empty) => self
                .origin
                .replaced_db()
                .map_or(Ok(Source::from_bytes(Vec::new())), Source::try_clone),
            Some(_) => self.open_beside(&self.located.db, access),
            None => self.salvaged_file().unwrap_or(&self.source).try_clone(),
        };
        file.map_err(|source| self.moved(source))
    }

    /// The size of the file in bytes, including what follows the database.
    pub fn file_size(&self) -> u64 {
        self.located.db.metadata().map_or(self.plain_bytes(), |file| file.len())
    }

    /// The size in bytes of what [`Opened::bytes`] has, or would have if it were no outline.
    pub(crate) fn plain_bytes(&self) -> u64 {
        self.outline().map_or(self.bytes().len() as u64, |it| {
            it.container.plain_bytes() + it.added_bytes(self.bytes())
        })
    }

    /// The database, whatever happened to the log.
    ///
    /// # Errors
    /// If there is no valid meta page.
    pub fn database(&self) -> Result<Db<'_>, bolt::Error> {
        self.image().db(Limits::default())
    }

    /// Describes what was applied from the log, or `None` if the log was not read or could not be applied.
    pub fn report(&self) -> Option<&Report> {
        match &self.raft.as_ref()?.state {
            State::Replayed(report) => Some(report),
            State::DbDamaged | State::Failed(_) => None,
        }
    }

    /// How many entries of a WAL or of a continuous archive were applied; `None` without either.
    pub(crate) fn entries_applied(&self) -> Option<u64> {
        self.report().map(|report| report.applied).or(self.archived().map(|it| it.applied))
    }

    /// Why the log was not applied, if it should have been.
    pub fn not_replayed(&self) -> Option<&NotReplayed> {
        match &self.raft.as_ref()?.state {
            State::Failed(why) => Some(why),
            State::Replayed(_) | State::DbDamaged => None,
        }
    }

    /// The findings in the member's database file that are not visible in the resulting state.
    pub fn file_findings(&self) -> &[Finding] {
        self.raft.as_ref().map_or(&[], |raft| &raft.db_check.findings)
    }

    /// The findings in the pages of the resulting state, if they were checked on opening and are sound.
    pub fn known_pages(&self) -> Option<&[Finding]> {
        let raft = self.raft.as_ref()?;
        let of_file =
            || raft.db_check.pages.as_deref().filter(|_| raft.db_check.state == DbState::Sound);
        match &raft.state {
            State::Replayed(report) => match report.base {
                // Sound pages, plus the ones that the replay added.
                Base::Db if report.applied > 0 => of_file().map(|_| &[][..]),
                Base::Db => of_file(),
                Base::Empty => Some(&[]),
                Base::Received(_) => None,
            },
            State::Failed(_) => of_file().filter(|_| self.replaced_db().is_none()),
            State::DbDamaged => None,
        }
    }

    /// A copy of [`Opened::bytes`] with further changes. The files stay as they are.
    ///
    /// # Errors
    /// If the file cannot be read any more, or there is not enough memory.
    pub(crate) fn changed(&self, patched: &Patched) -> Result<Source, Error> {
        let changed = self.source.try_clone();
        let changed = changed.and_then(|it| it.overlaid(patched.offset, &patched.writes()));
        changed.map_err(|source| self.moved(source))
    }

    /// The error if the file can no longer be read.
    pub(crate) fn moved(&self, source: source::Error) -> Error {
        Error::Moved { path: self.located.db.clone(), source }
    }

    /// Whether the log could replace the db that is shown, if one of its records turns out to be damaged. Damage can
    /// also be why the log does not seem to continue from the db.
    pub fn is_replaceable(&self) -> bool {
        let complete = self.wal().is_some_and(WalFacts::is_complete);
        let uses_db = self.report().is_none_or(|report| report.base == Base::Db);
        complete && uses_db && self.db_state() == Some(DbState::Sound)
    }

    /// The state of the member's database file, or `None` if the log was not read.
    pub fn db_state(&self) -> Option<DbState> {
        self.raft.as_ref().map(|raft| raft.db_check.state)
    }

    /// Why the member's database file cannot be opened, for example because it is big-endian.
    pub fn db_error(&self) -> Option<&bolt::Error> {
        self.raft.as_ref()?.db_check.error.as_ref()
    }

    /// The files of the member, if its log was read.
    pub fn files(&self) -> Option<&MemberFiles> {
        self.raft.as_ref().map(|raft| &raft.member)
    }

    /// The opened raft files, if the log was read.
    pub fn raft_files(&self) -> Option<&RaftFiles> {
        self.raft.as_ref().map(|raft| &raft.files)
    }

    /// Facts about the log, if it was read.
    pub fn wal(&self) -> Option<&WalFacts> {
        self.raft.as_ref().map(|raft| &raft.facts)
    }

    /// Describes the damage if the log is damaged before its end, unless an earlier end was requested.
    pub fn lacking(&self) -> Option<Lacking> {
        let report = self.report().filter(|report| report.target.to.is_none())?;
        report.broken.clone().map(Lacking)
    }

    /// Checks that all files could be read and did not change. Call this before you show any answer.
    ///
    /// # Errors
    /// [`Error::Moved`]
    pub fn check(&self) -> Result<(), Error> {
        // Jobs add the revisions to their answers after this check, so it must cover them.
        self.known_revisions();
        let raft = self.raft.as_ref().map_or(Ok(()), |raft| {
            raft.files.check()?;
            if raft.member.has_new_segment() {
                let path = raft.member.wal_dir.clone();
                return Err(source::Error::Changed { path, change: Change::Written });
            }
            Ok(())
        });
        let unused = self.origin.replaced_db().map_or(Ok(()), Source::check);
        self.check_state()?;
        unused.and(raft).map_err(|source| self.moved(source))
    }

    /// Like [`Opened::check`], but only for the file that contains the state. This is enough if the log is not read
    /// again, and much cheaper if the member has thousands of segments.
    ///
    /// # Errors
    /// [`Error::Moved`]
    pub fn check_state(&self) -> Result<(), Error> {
        self.source.check().map_err(|source| self.moved(source))?;
        self.check_archive_of_outline()
    }

    /// Like [`Opened::check_state`] once that has passed, but only fails if the bytes of the state
    /// may have changed since.
    pub(crate) fn check_contents(&self) -> Result<(), Error> {
        self.source.check_contents().map_err(|source| self.moved(source))?;
        match self.check_archive_of_outline() {
            Err(Error::Moved { source, .. }) if source.leaves_contents_unchanged() => Ok(()),
            checked => checked,
        }
    }

    /// An outline still reads its values from the archive.
    fn check_archive_of_outline(&self) -> Result<(), Error> {
        let in_use = self.unpacked().filter(|_| self.outline.is_some());
        in_use.map_or(Ok(()), |one| one.archive.check()).map_err(|error| match error {
            archive::Error::Source(source) => self.moved(source),
            error => Error::of_archive(&self.located.db, error),
        })
    }
}
