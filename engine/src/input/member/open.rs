//! Opens a path and applies the log.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Mutex, OnceLock},
};

use super::{
    Changes, DbState, Error, InputKind, Moment, NotReplayed, Opened, WalFacts,
    by_kind::open_as,
    foreign_files::foreign_files,
    mended::{Values, with_conf, with_values},
    new_wal::began_beside_db,
    on_disk::BaseFile,
    opened::{DbCheck, Raft, State},
    origin::StateOrigin,
    restored::if_restored,
    unapplied,
};
use crate::{
    base::finding::{self, Finding, Purpose},
    base::limits::Limits,
    base::parallel,
    base::progress::Progress,
    base::sha256::States,
    base::source::{self, Access, Source},
    formats::{bolt, wal::Log},
    input::archive::{self, Archive, PackedMember, Unpacked, Unpacking},
    input::datadir::{Located, MemberFiles, is_blank, is_tar},
    input::in_place::{Outline, Wanted},
    input::replay::{
        self, Base, Boot, BootError, Commit, DbMembers, RaftFiles, ReadSnapfile, Until, empty_db,
    },
    input::shelf::Chain,
    keyspace::schema::{MetaRecords, NotEtcd, Program, Store, program},
    keyspace::snapshot::{Depth, Image, Trailer, verify_records},
};

/// Options for opening a path.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// Whether to map or to read files.
    pub access: Access,
    /// Keys for encrypted files, and object stores.
    pub unpacking: Unpacking,
    /// Read the database file alone, without the log.
    pub no_wal: bool,
    /// Create the state from the log alone, without the database file. The log must have all entries since the first.
    pub from_wal: bool,
    /// The directory of the log, if it is not in the member dir.
    pub wal_dir: Option<PathBuf>,
    /// Which entries of the log to apply.
    pub commit: Commit,
    /// Raft index of the last entry to apply. For a folder with deltas, their last revision to apply.
    pub to: Option<u64>,
    /// How thoroughly the records of a db are checked before it is used, if the log could replace it. A question about
    /// a few records need not wait for a full check: it notices damage in these records itself
    /// ([`Opened::is_replaceable`]).
    pub depth: Depth,
    /// Accept bbolt files of any program, to show their pages and buckets.
    pub any_program: bool,
    /// Let the jobs that only read keys, history or objects answer from what is left of a damaged input. They then check the
    /// whole input first, and [`StateRead::losses`](crate::jobs::StateRead::losses) says what the answer lacks. [`open`] and the
    /// jobs that check or write files ignore this.
    pub salvage: bool,
    /// The moment to read; `None` for the job's revision, or else the newest. [`open`] follows it in a continuous archive.
    /// [`jobs::at::select`](crate::jobs::at::select) sets it for any input.
    pub moment: Option<Moment>,
    /// What was uncertain when a time became the revision of `moment`.
    pub(crate) doubts: Vec<Finding>,
    /// For a continuous archive: the changes that the job lists.
    pub(crate) changes: Option<Changes>,
    /// Whether the job searches the WAL for changes that the db no longer has.
    pub(crate) searches_past: bool,
    /// What the job needs of an archive.
    pub(crate) unpack: Unpack,
    /// The records of a member's db that get another value.
    pub(crate) values: Values,
    /// The chain to read instead of the path, which is its full snapshot.
    pub(crate) chain: Option<Arc<Chain>>,
    /// The inputs that stay open between jobs.
    pub(crate) kept: Option<Arc<Mutex<Vec<Kept>>>>,
    /// Whether the first query about keys builds the index for all later ones.
    pub(crate) indexes_at_once: bool,
}

/// An input that stays open, with what jobs vary in their options: its path, `no_wal`, `wal_dir` and `salvage`, and `depth`.
/// A salvage also depends on whether the job lists changes.
type Kept = ((PathBuf, bool, Option<PathBuf>, Option<bool>), Depth, Arc<Opened>);

/// What a job needs of an archive.
#[derive(Clone, Debug)]
pub(crate) enum Unpack {
    /// Its pages. If the job names a directory, it can make the unpacked file its output there.
    Pages(Option<PathBuf>),
    /// Only its records. The job must read every value of the key space through [`Opened::values`].
    Records,
    /// This outline of a sound compressed snapshot, and the pages of any other archive. The pages, or the live records, go to
    /// this directory.
    Outline(Wanted, Option<PathBuf>),
}

impl Unpack {
    /// The outline that is enough, if any.
    pub(super) fn wanted(&self) -> Option<Wanted> {
        match self {
            Self::Pages(_) => None,
            Self::Records => Some(Wanted { values: true, ..Wanted::default() }),
            Self::Outline(wanted, _) => Some(*wanted),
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
    /// Uses everything that the member has.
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
            moment: None,
            doubts: Vec::new(),
            changes: None,
            searches_past: false,
            unpack: Unpack::Pages(None),
            values: Values::new(),
            chain: None,
            kept: None,
            indexes_at_once: false,
        }
    }

    /// The same, but reading jobs leave their input open for the next job with these options. Unlike a
    /// [`Reader`](crate::Reader), this opens nothing before a job needs it. Do not change the options about the log afterwards.
    #[must_use]
    pub fn keeping_open(&self) -> Self {
        Self { kept: Some(Arc::default()), ..self.clone() }
    }

    /// The same for a job that must see the damage of an input, and never its salvaged data.
    pub(crate) fn unsalvaged(&self) -> Self {
        Self { salvage: false, ..self.clone() }
    }

    /// The same for a job that writes. It must not turn a file that stays open into its output.
    pub(crate) fn for_writing_job(&self) -> Self {
        let mut options = self.unsalvaged();
        if let Unpack::Pages(directory) | Unpack::Outline(_, directory) = &mut options.unpack
            && self.kept.is_some()
        {
            *directory = None;
        }
        options
    }

    /// The same access to files, without the options about a member's log.
    pub(crate) fn for_file(&self) -> Self {
        Self { unpacking: self.unpacking.clone(), salvage: self.salvage, ..Self::new(self.access) }
    }

    /// The same for a job that needs this of an archive. A log is only applied to pages, and changes them.
    pub(crate) fn needing(&self, unpack: Unpack) -> Self {
        let unpack = if self.asks_for_log() { Unpack::Pages(None) } else { unpack };
        Self { unpack, ..self.clone() }
    }

    /// The same for a job that needs only this outline of a compressed snapshot.
    pub(crate) fn outlined(&self, wanted: Wanted) -> Self {
        self.needing(Unpack::Outline(wanted, None))
    }

    /// The same for a job that reads `revision`, where 0 is the latest.
    pub(crate) fn at_revision(&self, revision: i64) -> Self {
        Self {
            moment: self.moment.or((revision > 0).then_some(Moment::Revision(revision))),
            ..self.clone()
        }
    }

    pub(crate) fn searching_past_if(self, past: bool) -> Self {
        Self { searches_past: self.searches_past || past, ..self }
    }

    /// The same for a job that lists changes, also those that a compaction has removed from the member.
    pub(crate) fn with_changes(&self, changes: Changes) -> Self {
        Self { changes: Some(changes), ..self.clone() }
    }

    /// Opens the raft files among `files`, which may be in an archive.
    pub(crate) fn raft_files(&self, files: &MemberFiles) -> Result<RaftFiles, source::Error> {
        RaftFiles::open_with(files, self.access, &|path, access| {
            self.unpacking.source(path, access)
        })
    }

    /// Whether one of the options needs a member's log.
    pub(crate) fn asks_for_log(&self) -> bool {
        self.from_wal
            || self.wal_dir.is_some()
            || self.to.is_some()
            || self.commit != Commit::default()
    }
}

/// Opens `path` and applies its log.
///
/// # Errors
/// If there are no etcd files, the database belongs to another program, a file cannot be opened, or the work was
/// interrupted. A damaged db or log is not an error: [`Opened`] reports what happened to it.
pub fn open(path: &Path, options: &Options, progress: &dyn Progress) -> Result<Opened, Error> {
    // The kind of a packed series only lasts as long as something holds it.
    let _held = options.unpacking.series_in(path);
    let tree = options.unpacking.tree_around(path, progress);
    let tree = tree.map_err(|error| Error::of_archive(path, error))?;
    let kind = InputKind::presumed(path, options).map_err(unapplied::name_archives)?;
    let opened = open_as(kind, path, options, progress)?;
    let tree =
        opened.unpacked().and_then(|it| Some(Arc::clone(&it.member.as_ref()?.tree))).or(tree);
    let (doubts, unpacking) = (options.doubts.clone(), options.unpacking.clone());
    Ok(Opened { doubts, tree, unpacking, ..opened })
}

pub(super) fn open_member(
    located: Located,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let Options { unpacking, wal_dir, .. } = options;
    let member = located.member.as_ref().filter(|_| !options.no_wal);
    let member =
        member.map(|(_, member)| unpacking.member_files(member, wal_dir.as_deref())).transpose()?;
    let file = unpacking.has(&located.db)?.then(|| open_db(&located.db, options)).transpose()?;
    if let Some(file) = &file {
        require_etcd(&located.db, Image::of_member(file.bytes()), true, options)?;
    }
    let Some(member) = member else {
        let file = file.ok_or_else(|| Error::NoDb { path: located.db.clone() })?;
        return Ok(Opened::alone(located, file));
    };
    let file = file.map(|file| with_values(file, &options.values)).transpose()?;
    with_log(located, (member, false), (file, None), options, progress)
}

/// Opens a member in an archive.
pub(super) fn open_packed(
    packed: Arc<PackedMember>,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    Ok(open_member(packed.located(), options, progress)?.out_of(packed.unpacked()))
}

/// Opens a file, either alone or with a log that continues from it.
pub(super) fn open_file(
    located: Located,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let unpacked = open_archive(&located, options, progress);
    let opened = match unpacked.map_err(|error| Error::of_archive(&located.db, error))? {
        Some(opened) => opened,
        None => Opened::alone(located.clone(), open_db(&located.db, options)?),
    };
    if let Some(packed) = opened.unpacked().and_then(|unpacked| unpacked.member.clone()) {
        drop(opened);
        return open_packed(packed, options, progress);
    }
    if opened.unpacked().is_some_and(|unpacked| unpacked.series.is_some()) {
        return open_as(
            InputKind::of_series(&located.db, &options.unpacking)?,
            &located.db,
            options,
            progress,
        );
    }
    let wal_dir = options.wal_dir.as_deref().filter(|_| !options.no_wal);
    if wal_dir.is_none() && options.asks_for_log() {
        return Err(Error::NoMember { path: located.path });
    }
    // Without some of its pages, a database may look like that of another program.
    if !opened.unpacked().is_some_and(|unpacked| unpacked.checked.has_loss) {
        require_etcd(&located.db, opened.image(), false, options)?;
    }
    let Some(wal_dir) = wal_dir else { return Ok(opened) };
    let base_file = opened.base_file();
    let source = without_digest(&located.db, opened.source, opened.unpacked.as_ref())?;
    let continued =
        if_restored(on_file(located, source, wal_dir, options, progress)?, options, progress)?;
    Ok(Opened {
        base_file,
        unpacked: opened.unpacked,
        remarks: opened.remarks,
        unapplied: opened.unapplied,
        ..continued
    })
}

/// Opens the content of an archive. Returns `None` if the file is not one.
fn open_archive(
    located: &Located,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Option<Opened>, archive::Error> {
    let Options { unpacking, access, unpack, .. } = options;
    let directory = match unpack {
        Unpack::Pages(directory) | Unpack::Outline(_, directory) => directory.as_deref(),
        Unpack::Records => None,
    };
    let unpacking = &unpacking.keeping(&located.db, directory, progress)?;
    let Some(mut archive) = Archive::open(&located.db, unpacking, progress)? else {
        return Ok(None);
    };
    let opened = |source, unpacked, outline| Opened {
        outline,
        ..Opened::alone(located.clone(), source).out_of(unpacked)
    };
    if let Some(wanted) = unpack.wanted() {
        if wanted.values {
            archive = archive.downloaded(unpacking, progress)?;
        }
        if let Some((source, outline)) =
            Outline::read(&archive, *access, wanted, directory, progress)?
        {
            let unpacked = Unpacked::in_place(archive, &outline.container);
            return Ok(Some(opened(source, unpacked, Some(outline.into()))));
        }
    }
    let unpacked = archive.unpack(unpacking, directory, *access, progress)?;
    Ok(unpacked.map(|(source, unpacked)| opened(source, unpacked, None)))
}

/// Applies the log in `wal_dir` to `file`, which must be a db without a digest.
fn on_file(
    located: Located,
    file: Source,
    wal_dir: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let files = options.unpacking.log_files(&located.db, wal_dir)?;
    with_log(located, (files, true), (Some(file), None), options, progress)
}

/// Removes the digest from a file. If there is one, it must match, because a log is only applied to an intact database.
pub(super) fn without_digest(
    path: &Path,
    source: Source,
    unpacked: Option<&Unpacked>,
) -> Result<Source, Error> {
    let image =
        Image::split(source.bytes()).with_hints(unpacked.map_or(States::NONE, |it| &it.hints));
    let database = image.database();
    if let Trailer::Present(digest) = image.trailer()
        && image.digest() != digest
    {
        return Err(Error::Digest { path: path.to_path_buf() });
    }
    let len = database.len() as u64;
    source.overlaid(len, &[]).map_err(not_applied)
}

impl Opened {
    /// Applies another log to this state. The log must continue from it. Use this for the log of a member whose own db
    /// is lost.
    ///
    /// # Errors
    /// Those of [`open`], and [`Error::Moved`] if the files that were already read have changed.
    pub fn continued(
        self,
        wal_dir: &Path,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        self.check()?;
        let base_file = self.base_file();
        let located = Located { member: None, ..self.located };
        let continued =
            Self { base_file, ..on_file(located, self.source, wal_dir, options, progress)? };
        let origin = self.origin.continued_by(continued.origin);
        let Self { unpacked, remarks, unapplied, series, tree, doubts, .. } = self;
        Ok(Self { origin, unpacked, remarks, unapplied, series, tree, doubts, ..continued })
    }

    /// The state that its log gives alone, up to the entry `to`. `options` must be those that it was opened with.
    pub(crate) fn log_alone(
        &self,
        to: u64,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let options = &Options { from_wal: true, to: Some(to), ..options.clone() };
        match (&self.located.member, self.files()) {
            (None, Some(files)) => self.extended(&files.wal_dir, options, progress),
            _ => open(&self.located.path, options, progress),
        }
    }
}

/// Opens a log and applies it to the db `file`, which may be that of an `outline`. A foreign db is not that of the log's member.
pub(super) fn with_log(
    mut located: Located,
    (member, db_is_foreign): (MemberFiles, bool),
    (file, outline): (Option<Source>, Option<Arc<Outline>>),
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let (files, pages) = parallel::join(
        || options.raft_files(&member),
        || check_pages(&member, file.as_ref(), progress),
    );
    let files = files.map_err(Error::Wal)?;
    let pages = unless_moved(file.as_ref(), pages)?;
    let base_file = file.as_ref().and_then(|file| BaseFile::of(&Image::of_member(file.bytes())));
    let (facts, built) = {
        let log = files.as_log();
        let mut snapfiles = files.snapfiles();
        let mut facts = facts(&member, file.is_some(), &files, log, &snapfiles);
        let own_db = file.as_ref().filter(|_| !db_is_foreign).and_then(|file| db_of(file).ok());
        if own_db.is_some_and(|db| began_beside_db(&member, log, &db)) {
            facts.began_beside_db = true;
            // A server ignores the snapfiles of the lost WAL.
            facts.foreign_files.retain(|path| path.extension().is_none_or(|it| it != "snap"));
            snapfiles.retain(|file| !file.shows_lost_end(log));
        }
        let builder = StateBuilder {
            member: &member,
            log,
            facts: &facts,
            snapfiles,
            options,
            db_is_foreign,
            outline: outline.as_deref(),
        };
        let built = builder.build(file, pages, progress)?;
        (facts, built)
    };
    let Built { source, origin, db_check, state, taken } = built;
    let outline = outline.filter(|_| origin.replaced_db().is_none() && taken.is_none());
    let base_file =
        base_file.filter(|_| taken.is_none()).map(|file| BaseFile { sha256: None, ..file });
    if let Some(taken) = taken {
        located.db = taken;
    }
    let raft = Raft { files, member, facts, db_check, state, full_read: OnceLock::new() };
    Ok(Opened { origin, base_file, outline, raft: Some(raft), ..Opened::alone(located, source) })
}

fn db_of(file: &Source) -> Result<bolt::Db<'_>, bolt::Error> {
    Image::without_trailer(Image::of_member(file.bytes()).database()).db(Limits::default())
}

/// Checks the pages of a db that can be opened. Without a log, nothing is applied, and later steps check the file.
fn check_pages(
    member: &MemberFiles,
    file: Option<&Source>,
    progress: &dyn Progress,
) -> Result<Option<Vec<Finding>>, Error> {
    match file.map(db_of) {
        Some(Ok(db)) if !member.segments.is_empty() => Ok(Some(bolt::check::check(&db, progress)?)),
        _ => Ok(None),
    }
}

/// Returns `result`, unless it is an error and `source` changed: then the error may only be a consequence of that.
fn unless_moved<T>(source: Option<&Source>, result: Result<T, Error>) -> Result<T, Error> {
    if let (Some(file), Err(error)) = (source, &result)
        && !matches!(error, Error::Interrupted(_))
    {
        let path = file.path().unwrap_or(Path::new("")).to_path_buf();
        file.check().map_err(|source| Error::Moved { path, source })?;
    }
    result
}

/// The file may have changed before its copy was made.
pub(super) fn not_applied(source: source::Error) -> Error {
    match &source {
        source::Error::Changed { path, .. } => Error::Moved { path: path.clone(), source },
        _ => Error::Apply(source),
    }
}

fn open_db(path: &Path, options: &Options) -> Result<Source, Error> {
    options
        .unpacking
        .source(path, options.access)
        .map_err(|source| Error::Open { path: path.to_path_buf(), source })
}

/// Refuses a database of another program. A database without buckets is accepted in a member's dir, because a server
/// leaves it there if it is killed before its first commit. Anything that cannot be opened is also accepted here and
/// handled later.
fn require_etcd(
    path: &Path,
    image: Image<'_>,
    of_member: bool,
    options: &Options,
) -> Result<(), Error> {
    let Ok(db) = image.db(Limits::default()) else { return Ok(()) };
    if is_tar(image.database()) {
        return Ok(());
    }
    let found = match program(&db) {
        _ if options.any_program => return Ok(()),
        Program::Etcd => return Ok(()),
        Program::Unknown if of_member => return Ok(()),
        Program::Unknown => NotEtcd::default(),
        Program::Other(found) => found,
    };
    Err(Error::NotEtcd { path: path.to_path_buf(), found })
}

fn facts(
    member: &MemberFiles,
    has_db: bool,
    raft: &RaftFiles,
    log: &Log<'_>,
    snapfiles: &[ReadSnapfile],
) -> WalFacts {
    let any = !member.segments.is_empty();
    WalFacts {
        first_index: log.entries.first().map(|first| first.entry.index),
        last_index: log.last_index(),
        commit: any.then(|| log.hard_state.commit()),
        term: any.then(|| log.hard_state.term()),
        segments: member.segments.len(),
        end: any.then(|| log.end.clone()),
        metadata: log.metadata,
        begins_at_first: log.begins_at_first(),
        restored: log.restored(),
        foreign_files: foreign_files(member, raft, log, snapfiles),
        oversized: log.oversized,
        summary: (!has_db && any).then(|| log.summary()),
        began_beside_db: false,
    }
}

/// The resulting state, and how it was created.
struct Built {
    source: Source,
    origin: StateOrigin,
    db_check: DbCheck,
    state: State,
    /// The db that the leader sent, if it is used.
    taken: Option<PathBuf>,
}

/// The files of a member, from which the state is created.
struct StateBuilder<'l, 'a> {
    member: &'l MemberFiles,
    log: &'l Log<'a>,
    facts: &'l WalFacts,
    snapfiles: Vec<ReadSnapfile>,
    options: &'l Options,
    /// Whether the db does not belong to the log's member. If so, the contents must show that the log continues from
    /// it.
    db_is_foreign: bool,
    outline: Option<&'l Outline>,
}

impl<'a> StateBuilder<'_, 'a> {
    fn build(
        &self,
        file: Option<Source>,
        pages: Option<Vec<Finding>>,
        progress: &dyn Progress,
    ) -> Result<Built, Error> {
        let db_check = unless_moved(file.as_ref(), self.check_db(file.as_ref(), pages, progress))?;
        let usable = (db_check.state == DbState::Sound).then_some(db_check.meta.as_ref()).flatten();
        let usable = usable.zip(file.as_ref()).map(|(meta, file)| with_conf(meta, file));
        let boot = self.boot(usable.as_ref(), db_check.meta.as_ref());
        let boot = match boot {
            Ok(boot) => boot,
            Err(error) => return Ok(self.without_log(file, db_check, error)),
        };
        let (base, origin, taken) = match self.base(&boot, file)? {
            Ok(base) => base,
            Err(built) => return Ok(built),
        };
        let replayed = {
            let image = match self.outline.filter(|_| boot.base == Base::Db) {
                Some(outline) => Image::abridged(base.bytes(), outline.original(base.bytes())),
                None => Image::of_member(base.bytes()),
            };
            let db = image.db(Limits::default());
            let db = unless_moved(Some(&base), db.map_err(Error::from))?;
            self.replay(&db, &boot, progress)
        };
        let replayed = match replayed {
            Ok(replayed) => replayed,
            Err(replay::Error::Interrupted(interrupted)) => return Err(interrupted.into()),
            Err(error) => {
                let state = State::Failed(NotReplayed::new(error));
                let (source, origin) = match (boot.base, origin) {
                    // After a failed replay, do not return the empty db, because it would look like a valid answer.
                    (Base::Empty, StateOrigin::Rebuilt { replaced_db: Some(file) }) => {
                        (file, StateOrigin::File)
                    }
                    (_, origin) => (base, origin),
                };
                return Ok(Built {
                    source,
                    origin,
                    db_check: db_check.without_findings(),
                    state,
                    taken,
                });
            }
        };
        let source = match &replayed.patched {
            Some(patched) => {
                base.overlaid(patched.offset, &patched.writes()).map_err(not_applied)?
            }
            None => base,
        };
        let hidden = replayed.patched.is_some() || boot.base != Base::Db;
        let db_check = if hidden { db_check } else { db_check.without_findings() };
        let state = State::Replayed(Box::new(replayed.report));
        Ok(Built { source, origin, db_check, state, taken })
    }

    /// Applies the log to `db`, if it belongs to it.
    fn replay(
        &self,
        db: &bolt::Db<'_>,
        boot: &Boot<'a>,
        progress: &dyn Progress,
    ) -> Result<replay::Replayed, replay::Error> {
        let until = Until { commit: self.options.commit, to: self.options.to };
        if boot.base == Base::Db && self.facts.began_beside_db {
            let index = MetaRecords::read(&Store::new(*db))?.0.consistent_index;
            let target = boot.target(self.log, index.unwrap_or_default(), until)?;
            return replay::replay_to(db, self.log, boot, target, progress);
        }
        if boot.base == Base::Db && self.db_is_foreign {
            replay::require_kin(db, self.log, progress)?;
        }
        replay::replay(db, self.log, boot, until, progress)
    }

    /// Determines how to create the state.
    fn boot(
        &self,
        usable: Option<&MetaRecords>,
        readable: Option<&MetaRecords>,
    ) -> Result<Boot<'a>, BootError> {
        let from_log = || Boot::from_log(self.member, self.log, readable, &self.snapfiles);
        if self.options.from_wal {
            return from_log();
        }
        let contained = readable.and_then(|meta| meta.consistent_index).unwrap_or_default();
        let earlier = self.options.to.is_some_and(|to| to < contained);
        if earlier && self.facts.is_complete() {
            return from_log();
        }
        let last = self.log.last_index().unwrap_or_default();
        if usable.is_none() && contained > last {
            // The damaged db contains more than the log, so the log alone would not give the newest state.
            return Err(BootError::LogBehind { committed: contained, last });
        }
        if usable.is_none() && self.facts.began_beside_db {
            return Err(BootError::NewLog);
        }
        let boot = Boot::new(self.member, self.log, usable, &self.snapfiles)?;
        let received = |index: u64| self.member.received.iter().find(|(at, _)| *at == index);
        if let Base::Received(index) = boot.base
            && let Some((_, path)) = received(index)
            && !self.is_openable(path)
        {
            // The own db or the log alone may be enough.
            let mut member = self.member.clone();
            member.received.retain(|(at, _)| *at != index);
            return Ok(Boot::new(&member, self.log, usable, &self.snapfiles).unwrap_or(boot));
        }
        Ok(boot)
    }

    fn is_openable(&self, db: &Path) -> bool {
        let source = open_db(db, self.options);
        source.is_ok_and(|source| Image::of_member(source.bytes()).db(Limits::default()).is_ok())
    }

    /// The result if the log cannot be used: the db file without changes.
    fn without_log(&self, file: Option<Source>, db_check: DbCheck, error: BootError) -> Built {
        let file = file.filter(|_| db_check.state != DbState::Blank);
        let damaged = matches!(db_check.state, DbState::Unreadable | DbState::Damaged);
        let about_log = matches!(error, BootError::NoLog { .. });
        let state = if damaged && file.is_some() && !about_log {
            State::DbDamaged
        } else {
            State::Failed(NotReplayed::new(error.into()))
        };
        let source = file.unwrap_or_else(|| Source::from_bytes(Vec::new()));
        Built {
            source,
            origin: StateOrigin::File,
            db_check: db_check.without_findings(),
            state,
            taken: None,
        }
    }

    /// The db to which entries are applied, and the member's own database file if that is a different one.
    #[expect(clippy::type_complexity, reason = "only used in one place")]
    fn base(
        &self,
        boot: &Boot<'a>,
        file: Option<Source>,
    ) -> Result<Result<(Source, StateOrigin, Option<PathBuf>), Built>, Error> {
        match boot.base {
            Base::Db => match file {
                Some(file) => Ok(Ok((file, StateOrigin::File, None))),
                // A usable db was found, so the file exists.
                None => Err(Error::NoDb { path: self.member.db.clone() }),
            },
            Base::Received(index) => {
                let received = self.member.received.iter().find(|(found, _)| *found == index);
                let Some((_, path)) = received else {
                    return Err(Error::NoDb { path: self.member.db.clone() });
                };
                let source = open_db(path, self.options)?;
                let openable = Image::of_member(source.bytes()).db(Limits::default()).is_ok();
                let taken = Some(path.clone());
                let origin = StateOrigin::Rebuilt { replaced_db: file };
                if !openable {
                    let db_check = DbCheck::of(DbState::Unreadable);
                    let state = State::DbDamaged;
                    return Ok(Err(Built { source, origin, db_check, state, taken }));
                }
                Ok(Ok((source, origin, taken)))
            }
            Base::Empty => {
                let bytes = empty_db()?;
                Ok(Ok((
                    Source::from_bytes(bytes),
                    StateOrigin::Rebuilt { replaced_db: file },
                    None,
                )))
            }
        }
    }

    /// Checks the state of the database file and reads its settings. `pages` come from [`check_pages`].
    fn check_db(
        &self,
        file: Option<&Source>,
        pages: Option<Vec<Finding>>,
        progress: &dyn Progress,
    ) -> Result<DbCheck, Error> {
        let Some(file) = file else { return Ok(DbCheck::of(DbState::Missing)) };
        if is_blank(file.bytes()) {
            return Ok(DbCheck::of(DbState::Blank));
        }
        let db = match db_of(file) {
            Ok(db) => db,
            Err(error) => {
                return Ok(DbCheck { error: Some(error), ..DbCheck::of(DbState::Unreadable) });
            }
        };
        let meta = MetaRecords::read(&Store::new(db)).ok().map(|(meta, _)| meta);
        let Some(pages) = pages else { return Ok(DbCheck { meta, ..DbCheck::of(DbState::Sound) }) };
        // Entries are only applied to a sound page tree. If the log could replace the db, the records are checked too.
        let is_damage = |finding: &Finding| finding.hinders(Purpose::Serving);
        let mut findings = pages.clone();
        if self.facts.is_complete() && !pages.iter().any(is_damage) {
            let found = verify_records(&db, self.options.depth, progress)?;
            findings.extend(found.into_iter().filter(is_damage));
            finding::sort(&mut findings);
        }
        let damaged = findings.iter().any(is_damage);
        let state = if damaged || meta.is_none() { DbState::Damaged } else { DbState::Sound };
        let members = (!damaged).then(|| DbMembers::read(&Store::new(db))).flatten();
        let has_freelist = db.meta().freelist.is_some();
        Ok(DbCheck {
            state,
            meta,
            members,
            findings,
            pages: Some(pages),
            has_freelist,
            error: None,
        })
    }
}
