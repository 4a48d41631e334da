//! The error type of all jobs: what failed, on which file, and what the user can do next.

mod fault;
mod predicates;
mod subject;

use std::{
    borrow::Cow,
    fmt,
    path::{Path, PathBuf},
};

#[cfg(feature = "forensics")]
use crate::forensics::redact;
#[cfg(feature = "salvage")]
use crate::forensics::salvage;
#[cfg(feature = "recovery")]
use crate::recovery::repair;
#[cfg(feature = "serve")]
use crate::serve;
use crate::{
    base::finding::{Finding, Severity},
    base::os::SystemFault,
    base::progress::Interrupted,
    base::source,
    base::staging::{IoError, SpaceError, TargetError},
    formats::bolt::{self, ReadError},
    input::{archive, datadir, member, v2store},
    keyspace::{mvcc, rewrite, schema, snapshot},
    recovery::{diagnose, restore},
};

/// Sorts errors into the kinds that a caller needs to distinguish.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The input is damaged.
    Damage,
    /// The input is not an etcd file: another program wrote it, or it is not a database.
    NotEtcd,
    /// The caller stopped the job.
    Interrupted,
    /// The job cannot run for any other reason, such as an invalid option, a missing file, or an
    /// error of the operating system.
    Cannot,
}

/// Suggests what the user can do next. Each front end expresses the suggestion in its own words,
/// with its own options.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Hint {
    /// Salvage the readable data.
    Salvage,
    /// List the damaged pages, then salvage the readable data.
    CheckAndSalvage,
    /// List all damage, then salvage the readable data.
    VerifyAndSalvage,
    /// List all damage.
    Verify,
    /// Read the db without the log.
    DbAlone,
    /// The db and the log have different histories: read either of them alone.
    DbOrLog,
    /// A restore created the log, so it has only the later writes; the restored snapshot has the
    /// rest.
    LogAlone,
    /// Apply the log up to another raft index.
    OtherEnd,
    /// Apply the log up to this raft index, the last one before the damage.
    GoOnTo(u64),
    /// Show the pages and buckets, which every bbolt file has.
    PagesOnly,
    /// The options apply to a log, but the input is a single file without one.
    NoLogOptions,
    /// Give the directory of the log.
    WalDir,
    /// Give the directory of the log, or read the db without it.
    WalDirOrDbAlone,
    /// Name a member's data dir, and read it with its log.
    MemberWithLog,
    /// The file is a segment of a log: list its entries.
    Log,
    /// The file is a db: use `info` on it.
    Info,
    /// Stop the server that uses the files, or take a snapshot from it.
    StopServer,
    /// Save a snapshot, which can go into a stream; what this job writes cannot.
    SaveIntoStream,
    /// Raise the revision, or do not ask to mark it as compacted.
    BumpAndMark,
    /// Restore every node with a new token and a larger revision bump.
    NewTokenAndBump {
        /// A number that makes the token differ from those of earlier restores.
        token: u64,
        /// A bump that leaves the revisions of the old cluster behind.
        bump: u64,
    },
    /// The data dir is in use: choose another one.
    OtherDataDir,
    /// Say what becomes of keys attached to leases that no longer exist, in
    /// `restore::Contents::orphans`.
    OrphanLeases,
    /// Give the identity that decrypts the file.
    Identity,
    /// Use a build with object stores.
    Stores,
    /// Recover the input, which takes the right values from its log.
    Recover,
    /// Choose one of the backups in an archive.
    Entry,
    /// Raise the limit on what a file may expand to.
    MostBytes,
    /// Apply the deltas up to this revision, the last one before the damage.
    DeltasTo(i64),
    /// Give the job more memory, or let plaintext go to a temporary file.
    Plaintext,
    /// Let plaintext go to a temporary file. More memory does not help.
    AllowPlaintext,
    /// Apply the pieces of a continuous archive up to this raft index, the last one before the
    /// damage.
    PiecesTo(u64),
    /// List the moments of the continuous archive.
    Moments,
    /// Compact and defragment the server, raise its quota, or write fewer keys.
    Quota,
    /// Write the objects through the API server of Kubernetes.
    ApiServer,
    /// Name the file that starts etcd.
    Manifest,
    /// Name the systemd unit that starts etcd.
    Unit,
    /// Recover into a snapshot, for the program that manages this etcd.
    SnapshotForManager,
    /// Write the data for the release of etcd that will run on it.
    ForRelease,
    /// Leave keys out of the restore.
    FewerKeys,
    /// Use another backup, or accept objects that may be wrong.
    WrongDigest,
    /// Use another copy of the snapshot, or skip the check of its checksum.
    SkipHashCheck,
    /// The file has no checksum: recover from it, or restore it without the check.
    RecoverOrSkipHashCheck,
    /// The WAL beside this db has later writes: restore the data dir, or ask for the db alone.
    DataDirOrDbAlone,
    /// Choose the key prefix of one Kubernetes cluster.
    ChooseCluster,
    /// The WAL beside this db cannot be used: diagnose the data dir, or ask for the db alone.
    DoctorOrDbAlone,
    /// If the file is the image of a disk, salvage the pages in it.
    DiskImage,
    /// Allow the named paths, if they are expected.
    AllowPath,
    /// Write only the node files, and restore the data in a second step.
    FilesOnly,
    /// Name the file that starts etcd, or restore the files of a lost node.
    ManifestOrNodeFiles,
    /// Recover the folder, which compares all that it holds.
    RecoverFolder,
    /// The WAL may still have changes from before the compaction: ask for the past.
    Past,
    /// List the versions of a key or object that the WAL still has.
    PastVersions,
    /// Diagnose the data dir, which finds the next step.
    Doctor,
    /// Dump the keys with their values, or confirm that the values are empty.
    EmptyValues,
    /// Use a real backup, or allow the restore of a redacted copy.
    AllowRedacted,
    /// The requested time is not precise enough: name a revision.
    ChooseRevision,
    /// Set [`member::Options::accept_loss`] to get the result anyway.
    AcceptLoss,
}

impl Hint {
    pub(crate) fn suggests_searching_wal(self) -> bool {
        matches!(self, Self::Past | Self::PastVersions)
    }
}

/// Explains why a job failed. Its text is a sentence for users. Its debug text also has the reasons
/// behind it, such as the error of the operating system; a program prints that text if its `main`
/// returns the error.
pub struct Error(Box<Inner>);

#[derive(Debug)]
struct Inner {
    path: Option<PathBuf>,
    /// What the error prevented, or empty. It is printed before the cause.
    context: Cow<'static, str>,
    hint: Option<Hint>,
    /// The fault behind a cause that is only a message.
    fault: Option<SystemFault>,
    cause: Cause,
}

/// Wraps the error of the module that failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the names are those of the modules")]
pub enum Cause {
    #[error(transparent)]
    Interrupted(#[from] Interrupted),
    #[error(transparent)]
    Locate(#[from] datadir::Error),
    /// The file is not a database; its content shows what it is.
    #[error("{}", file.sentence(path, data_dir.as_deref()))]
    NotDatabase {
        /// What the file is.
        file: datadir::Foreign,
        /// Path of the file.
        path: PathBuf,
        /// The data dir that the file belongs to, if any.
        data_dir: Option<PathBuf>,
    },
    #[error(transparent)]
    Source(#[from] source::Error),
    #[error(transparent)]
    Archive(#[from] archive::Error),
    #[error(transparent)]
    Bolt(#[from] bolt::Error),
    #[error(transparent)]
    Schema(#[from] schema::Error),
    #[error(transparent)]
    KeySpace(#[from] mvcc::Error),
    #[error(transparent)]
    Open(#[from] member::Error),
    #[error(transparent)]
    NotReplayed(#[from] member::NotReplayed),
    #[error(transparent)]
    Lacking(#[from] member::Lacking),
    #[cfg(feature = "serve")]
    #[error(transparent)]
    Api(#[from] serve::Error),
    #[error(transparent)]
    Snapshot(#[from] snapshot::Error),
    #[error(transparent)]
    Restore(#[from] restore::Error),
    #[error(transparent)]
    Rewrite(#[from] rewrite::Error),
    #[cfg(feature = "forensics")]
    #[error(transparent)]
    Redact(#[from] redact::Error),
    #[cfg(feature = "salvage")]
    #[error(transparent)]
    Salvage(#[from] salvage::Error),
    #[cfg(feature = "recovery")]
    #[error(transparent)]
    Mend(#[from] repair::membership::Error),
    #[error(transparent)]
    Against(#[from] diagnose::AgainstError),
    #[error(transparent)]
    V2Store(#[from] v2store::Error),
    #[error(transparent)]
    Space(#[from] SpaceError),
    #[error(transparent)]
    Target(#[from] TargetError),
    #[error(transparent)]
    Io(#[from] IoError),
    /// The directory contains no WAL segment.
    #[error("no WAL segments (*.wal) here")]
    NoSegments,
    /// The file is not a WAL segment; the text says what it is.
    #[error("{0}")]
    NotLog(String),
    /// The caller's sink could not take the output.
    #[error("{0}")]
    Sink(std::io::Error),
    /// An option has an invalid value.
    #[error("{0}")]
    Option(Cow<'static, str>),
    /// A running server refused a request, or did not answer.
    #[error("{0}")]
    Server(std::io::Error),
    /// What is left of a damaged input does not answer the question; the text says what it lacks.
    #[error("{0} (the input is damaged, and at most part of it can be read)")]
    Incomplete(String),
    /// The result would not be complete because of this finding.
    #[error("{}", .0.message)]
    Loss(Finding),
}

impl Error {
    /// Creates an error without a path; `cause` describes it completely.
    pub fn new(cause: impl Into<Cause>) -> Self {
        let cause = cause.into();
        Self(Box::new(Inner {
            path: None,
            context: Cow::Borrowed(""),
            hint: None,
            fault: None,
            cause,
        }))
    }

    /// Creates the error for a request that cannot be fulfilled as it was made.
    pub(crate) fn refusal(message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(Cause::Option(message.into()))
    }

    /// Whether the request itself was refused, as with [`Error::refusal`].
    pub(crate) fn is_refusal(&self) -> bool {
        matches!(self.cause(), Cause::Option(_))
    }

    /// Adds the path, unless the error already has one.
    #[must_use]
    pub fn at(mut self, path: &Path) -> Self {
        self.0.path.get_or_insert_with(|| path.to_path_buf());
        self
    }

    /// Adds what the error prevented. This text is printed between the path and the cause.
    #[must_use]
    pub fn with_message_prefix(mut self, context: impl Into<Cow<'static, str>>) -> Self {
        self.0.context = context.into();
        self
    }

    /// Adds a suggestion of what the user can do next.
    #[must_use]
    pub fn hint(mut self, hint: Hint) -> Self {
        self.0.hint = Some(hint);
        self
    }

    /// Adds the problem of the machine behind a cause that is only a message.
    #[cfg(feature = "kube")]
    pub(crate) fn with_fault(mut self, fault: Option<SystemFault>) -> Self {
        self.0.fault = fault;
        self
    }

    /// Returns the kind of error.
    pub fn kind(&self) -> ErrorKind {
        self.0.cause.kind()
    }

    /// Returns whether a server changed, replaced or removed a file during the read. If so, the
    /// same job may succeed now.
    pub fn is_due_to_changed_files(&self) -> bool {
        match &self.0.cause {
            Cause::Open(error) | Cause::Against(diagnose::AgainstError::Open(error)) => {
                error.is_due_to_changed_files()
            }
            #[cfg(feature = "recovery")]
            Cause::Mend(repair::membership::Error::Open(error)) => error.is_due_to_changed_files(),
            Cause::Source(source::Error::Changed { .. }) => true,
            _ => false,
        }
    }

    /// Returns the cause if it is about an archive or an object store.
    pub(crate) fn archive(&self) -> Option<&archive::Error> {
        match &self.0.cause {
            Cause::Archive(error) => Some(error),
            _ => None,
        }
    }

    /// Returns the file or directory that the error is about.
    pub fn path(&self) -> Option<&Path> {
        self.0.path.as_deref()
    }

    /// Returns what the user can do next: the hint that was added, or else one that follows from
    /// the cause.
    pub fn next(&self) -> Option<Hint> {
        let default_hint = match &self.0.cause {
            Cause::Archive(archive::Error::NoIdentity) => Some(Hint::Identity),
            Cause::Archive(
                archive::Error::SeveralEntries { .. } | archive::Error::NoSuchEntry { .. },
            ) => Some(Hint::Entry),
            Cause::Archive(
                archive::Error::Bomb { .. }
                | archive::Error::Endless { .. }
                | archive::Error::LongJson { .. }
                | archive::Error::LongStream { .. },
            ) => Some(Hint::MostBytes),
            Cause::Archive(archive::Error::Plaintext { .. }) => Some(Hint::Plaintext),
            Cause::Archive(archive::Error::Truncated | archive::Error::Tampered { .. }) => {
                Some(Hint::Salvage)
            }
            Cause::Archive(archive::Error::NoStores) => Some(Hint::Stores),
            _ => self.is_due_to_changed_files().then_some(Hint::StopServer),
        };
        self.0.hint.or(default_hint)
    }

    /// Returns whether the error has only a cause: no path, context or hint.
    pub(crate) fn is_bare(&self) -> bool {
        let Inner { path, context, hint, .. } = &*self.0;
        path.is_none() && context.is_empty() && hint.is_none()
    }

    /// Returns the underlying error of the module that failed, without the path.
    pub fn into_cause(self) -> Cause {
        self.0.cause
    }

    /// Returns the underlying error of the module that failed.
    pub fn cause(&self) -> &Cause {
        &self.0.cause
    }
}

/// Prints the text for users, followed by all [sources](std::error::Error::source).
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)?;
        let sources =
            std::iter::successors(std::error::Error::source(self), |cause| cause.source());
        sources.into_iter().try_for_each(|cause| write!(f, ": {cause}"))
    }
}

/// Prints the path, what the error prevented, and the cause.
impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(path) = &self.0.path {
            write!(f, "{}: ", path.display())?;
        }
        if !self.0.context.is_empty() {
            write!(f, "{}: ", self.0.context)?;
        }
        fmt::Display::fmt(self.0.cause.without_repetition(), f)
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.0.cause.without_repetition().source()
    }
}

impl<E: Into<Cause>> From<E> for Error {
    fn from(cause: E) -> Self {
        Self::new(cause)
    }
}

impl From<ReadError> for Cause {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Bolt(error) => error.into(),
            ReadError::Interrupted(interrupted) => interrupted.into(),
        }
    }
}

impl Cause {
    /// Returns the error to print. That is the cause itself, unless its source has the same
    /// message, which would then appear twice.
    fn without_repetition(&self) -> &(dyn std::error::Error + 'static) {
        match self {
            Cause::Open(member::Error::Open {
                source: inner @ source::Error::Open { .. }, ..
            }) => inner,
            _ => self,
        }
    }

    fn kind(&self) -> ErrorKind {
        match self {
            Cause::Interrupted(Interrupted) => ErrorKind::Interrupted,
            Cause::NotDatabase { .. } | Cause::NotLog(_) => ErrorKind::NotEtcd,
            Cause::Archive(error) => kind_of_archive(error),
            Cause::Bolt(error) => kind_of_bolt(error),
            Cause::Schema(schema::Error::Bolt(error)) => kind_of_bolt(error),
            Cause::Schema(schema::Error::Record { .. }) => ErrorKind::Damage,
            Cause::KeySpace(error) => kind_of_key_space(error),
            Cause::Open(error) => kind_of_open(error),
            Cause::NotReplayed(error) if error.damage => ErrorKind::Damage,
            Cause::Lacking(_) | Cause::V2Store(_) | Cause::Incomplete(_) => ErrorKind::Damage,
            Cause::Loss(finding) if finding.severity == Severity::Damage => ErrorKind::Damage,
            #[cfg(feature = "serve")]
            Cause::Api(error) => kind_of_api(error),
            Cause::Snapshot(error) => kind_of_snapshot(error),
            Cause::Restore(error) => kind_of_restore(error),
            Cause::Rewrite(error) => kind_of_rewrite(error),
            #[cfg(feature = "forensics")]
            Cause::Redact(error) => kind_of_redact(error),
            #[cfg(feature = "salvage")]
            Cause::Salvage(error) => match error {
                salvage::Error::Interrupted(_) => ErrorKind::Interrupted,
                _ => ErrorKind::Cannot,
            },
            #[cfg(feature = "recovery")]
            Cause::Mend(error) => kind_of_repair(error),
            Cause::Against(diagnose::AgainstError::Open(error)) => kind_of_open(error),
            Cause::Against(diagnose::AgainstError::KeySpace(error)) => kind_of_key_space(error),
            Cause::Target(error) => kind_of_target(error),
            Cause::Locate(_)
            | Cause::Source(_)
            | Cause::NotReplayed(_)
            | Cause::Loss(_)
            | Cause::Space(_)
            | Cause::Io(_)
            | Cause::NoSegments
            | Cause::Sink(_)
            | Cause::Server(_)
            | Cause::Option(_) => ErrorKind::Cannot,
        }
    }
}

fn kind_of_archive(error: &archive::Error) -> ErrorKind {
    match error {
        archive::Error::Interrupted(_) => ErrorKind::Interrupted,
        archive::Error::NoBackup(_) | archive::Error::UnknownStream(_) => ErrorKind::NotEtcd,
        error if error.is_damage() => ErrorKind::Damage,
        _ => ErrorKind::Cannot,
    }
}

fn kind_of_bolt(error: &bolt::Error) -> ErrorKind {
    match error {
        bolt::Error::NotBolt { .. } | bolt::Error::TooSmall { .. } => ErrorKind::NotEtcd,
        error if error.is_damage() => ErrorKind::Damage,
        _ => ErrorKind::Cannot,
    }
}

fn kind_of_key_space(error: &mvcc::Error) -> ErrorKind {
    match error {
        mvcc::Error::Interrupted(_) => ErrorKind::Interrupted,
        mvcc::Error::Bolt(error) => kind_of_bolt(error),
        error if error.is_damage() => ErrorKind::Damage,
        _ => ErrorKind::Cannot,
    }
}

fn kind_of_open(error: &member::Error) -> ErrorKind {
    match error {
        member::Error::Interrupted(_) => ErrorKind::Interrupted,
        member::Error::NotEtcd { .. } => ErrorKind::NotEtcd,
        member::Error::Archive { source, .. } => kind_of_archive(source),
        member::Error::Digest { .. }
        | member::Error::Deltas { .. }
        | member::Error::Unusable { .. } => ErrorKind::Damage,
        member::Error::Bolt(error) => kind_of_bolt(error),
        _ => ErrorKind::Cannot,
    }
}

#[cfg(feature = "serve")]
fn kind_of_api(error: &serve::Error) -> ErrorKind {
    match error {
        serve::Error::Moved(error) | serve::Error::Unpack(error) => kind_of_open(error),
        serve::Error::Damaged(error) => kind_of_key_space(error),
        serve::Error::Snapshot(error) => kind_of_snapshot(error),
        _ => ErrorKind::Cannot,
    }
}

fn kind_of_rewrite(error: &rewrite::Error) -> ErrorKind {
    match error {
        rewrite::Error::Interrupted(_) => ErrorKind::Interrupted,
        rewrite::Error::Bolt(error) => kind_of_bolt(error),
        rewrite::Error::KeySpace(error) => kind_of_key_space(error),
        error if error.is_damage() => ErrorKind::Damage,
        _ => ErrorKind::Cannot,
    }
}

fn kind_of_target(error: &TargetError) -> ErrorKind {
    match error {
        TargetError::Interrupted(_) => ErrorKind::Interrupted,
        _ => ErrorKind::Cannot,
    }
}

fn kind_of_snapshot(error: &snapshot::Error) -> ErrorKind {
    match error {
        snapshot::Error::Interrupted(_) => ErrorKind::Interrupted,
        snapshot::Error::Bolt(error) => kind_of_bolt(error),
        snapshot::Error::KeySpace(error) => kind_of_key_space(error),
        snapshot::Error::Rewrite(error) => kind_of_rewrite(error),
        snapshot::Error::Target(error) => kind_of_target(error),
        snapshot::Error::Damaged { .. } => ErrorKind::Damage,
        _ => ErrorKind::Cannot,
    }
}

fn kind_of_restore(error: &restore::Error) -> ErrorKind {
    match error {
        restore::Error::Interrupted(_) => ErrorKind::Interrupted,
        restore::Error::Bolt(error) => kind_of_bolt(error),
        restore::Error::KeySpace(error) => kind_of_key_space(error),
        restore::Error::Rewrite(error) => kind_of_rewrite(error),
        restore::Error::Target(error) => kind_of_target(error),
        error if error.is_damage() => ErrorKind::Damage,
        _ => ErrorKind::Cannot,
    }
}

#[cfg(feature = "forensics")]
fn kind_of_redact(error: &redact::Error) -> ErrorKind {
    match error {
        redact::Error::Interrupted(_) => ErrorKind::Interrupted,
        redact::Error::Bolt(error) => kind_of_bolt(error),
        redact::Error::Target(error) => kind_of_target(error),
        _ => ErrorKind::Cannot,
    }
}

#[cfg(feature = "recovery")]
fn kind_of_repair(error: &repair::membership::Error) -> ErrorKind {
    match error {
        repair::membership::Error::Open(error) => kind_of_open(error),
        repair::membership::Error::Bolt(error) => kind_of_bolt(error),
        repair::membership::Error::Unlisted { .. } => ErrorKind::Damage,
        _ => ErrorKind::Cannot,
    }
}
