//! Refuses an output that would replace a file of another kind.

use std::{
    fs::File,
    io::{self, Read as _},
    path::Path,
};

use super::publish::examine;
use crate::{
    base::{edited, os::SystemFault, progress::Silent, staging::IoError},
    error::Error,
    input::{
        archive::{FORMAT_DETECTION_BYTES, Holds, Unpacking, is_encrypted},
        datadir::data_dir_of,
        inventory::is_db_from_leader,
        member,
        shelf::{is_node_files_path, original_path_of_kept},
    },
    jobs::{Input, reading::input::archive_error_at},
    keyspace::schema::{MetaRecords, Store, members},
};

/// What a job writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OutputKind {
    /// A snapshot or a db with real data, which may be compressed or encrypted.
    Backup,
    /// A redacted copy of a db.
    RedactedCopy,
    /// A snapshot with generated data.
    Synthetic,
    /// The certificates and configuration beside a backup.
    CertificateBundle,
    /// An HTML report.
    Report,
    /// A copy of a manifest or of another configuration file.
    Configuration,
    /// The state of a verification.
    State,
    /// Metrics for Prometheus.
    Metrics,
    /// A log of requests, to which lines are appended.
    AccessLog,
}

impl OutputKind {
    fn as_str(self) -> &'static str {
        match self {
            Self::Backup => "a snapshot",
            Self::RedactedCopy => "a redacted copy",
            Self::Synthetic => "a synthetic snapshot",
            Self::CertificateBundle => "a certificate and configuration bundle",
            Self::Report => "a report",
            Self::Configuration => "a configuration file",
            Self::State => "a state file",
            Self::Metrics => "a metrics file",
            Self::AccessLog => "an access log",
        }
    }

    /// Returns the bytes with which an existing text file must begin. Only the kinds whose jobs
    /// continue an earlier output require any.
    fn required_prefix(self) -> &'static [u8] {
        match self {
            Self::State => b"{",
            Self::Metrics => b"# HELP",
            Self::AccessLog => b"{\"time\":",
            _ => b"",
        }
    }
}

/// What an existing file holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    PrivateKey,
    CertificateBundle,
    /// Anything that is or may contain a backup or a db, even a damaged or encrypted one.
    Backup,
    RedactedCopy,
    Binary,
    Text,
}

/// A regular file that is not empty.
pub(super) struct ExistingFile {
    pub content: Content,
    /// The first bytes of the file, which show its format.
    pub head: Vec<u8>,
}

impl ExistingFile {
    /// Reads the start of the file at `path` and classifies it. Returns `None` if there is nothing
    /// to lose, because the file is missing, empty or special.
    pub fn read(path: &Path) -> Result<Option<Self>, Error> {
        let unreadable = |error: Error| {
            error.with_message_prefix(
                "the existing file may be a backup or a private key, so it was not replaced",
            )
        };
        let head = read_head(path).map_err(IoError::at("read", path));
        let head = head.map_err(|error| unreadable(error.into()))?;
        if head.is_empty() {
            return Ok(None);
        }
        let content = content_of(path, &head).map_err(unreadable)?;
        Ok(Some(Self { content, head }))
    }
}

/// Returns the first bytes of a regular file, and no bytes for anything else. A missing file is no
/// error, because another run may remove it at any time.
fn read_head(path: &Path) -> io::Result<Vec<u8>> {
    let read = || {
        let (metadata, mut head) = (path.metadata()?, Vec::new());
        if metadata.is_file() && metadata.len() > 0 {
            File::open(path)?.take(FORMAT_DETECTION_BYTES).read_to_end(&mut head)?;
        }
        io::Result::Ok(head)
    };
    match read() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        head => head,
    }
}

/// Classifies the file at `path`, which begins with `head`. A file that cannot be identified
/// because of an error in its data counts as a backup.
fn content_of(path: &Path, head: &[u8]) -> Result<Content, Error> {
    if edited::has_private_key(head) {
        return Ok(Content::PrivateKey);
    }
    if is_node_files_path(path) {
        return Ok(Content::CertificateBundle);
    }
    Ok(match Unpacking::default().holds(path, &Silent).map_err(archive_error_at(path)) {
        Ok(Holds::Unknown | Holds::Blank) if head.contains(&0) => Content::Binary,
        Ok(Holds::Unknown | Holds::Blank) => Content::Text,
        Ok(Holds::Redacted) => Content::RedactedCopy,
        Err(error) if SystemFault::of(&error).is_some() => return Err(error),
        Ok(_) | Err(_) => Content::Backup,
    })
}

/// Checks that an output of this `kind` may take the place of the file at `path`, if there is one.
///
/// # Errors
/// If the file is a private key, belongs to a member, is a backup that was kept, is of another kind
/// that must not be lost, or cannot be read.
pub fn require_replaceable(path: &Path, kind: OutputKind) -> Result<(), Error> {
    examine([path], || compare_kinds(path, kind)).map(drop)
}

fn compare_kinds(path: &Path, kind: OutputKind) -> Result<(), Error> {
    let refuse = |why: &str| Err(Error::refusal(format!("{why}: choose another name")).at(path));
    if !path.is_file() {
        return Ok(());
    }
    if belongs_to_member(path) {
        return refuse("this file belongs to a member, so etcdsnap will not overwrite it");
    }
    if path.canonicalize().is_ok_and(|file| original_path_of_kept(&file).is_some()) {
        return refuse("this backup was kept when another one took its name");
    }
    if kind == OutputKind::Backup && is_forbidden(path) {
        // `Replacement` keeps the file under another name.
        return Ok(());
    }
    let Some(ExistingFile { content, head }) = ExistingFile::read(path)? else { return Ok(()) };

    let is_database =
        matches!(kind, OutputKind::Backup | OutputKind::RedactedCopy | OutputKind::Synthetic);
    let (is_replaceable, description) = match content {
        Content::PrivateKey => {
            return refuse("the file contains a private key, which no output may replace");
        }
        Content::CertificateBundle => {
            (kind == OutputKind::CertificateBundle, "a certificate and configuration bundle")
        }
        Content::Backup => (
            kind == OutputKind::Backup || (kind == OutputKind::Synthetic && is_synthetic(path)),
            "a backup, a db or an archive",
        ),
        Content::RedactedCopy => {
            (matches!(kind, OutputKind::Backup | OutputKind::RedactedCopy), "a redacted db")
        }
        Content::Binary => (is_database, "binary data"),
        Content::Text => {
            let prefix = kind.required_prefix();
            (head.starts_with(prefix) || prefix.starts_with(&head), "other text")
        }
    };
    if is_replaceable {
        return Ok(());
    }
    refuse(&format!(
        "the file contains unrelated data ({description}), which {} must not replace",
        kind.as_str()
    ))
}

/// Whether the file at `path` may be a backup or its bundle, even a damaged or unreadable one.
pub(in crate::jobs::writing) fn may_be_backup(path: &Path) -> bool {
    match ExistingFile::read(path) {
        Ok(None) => false,
        Ok(Some(file)) => !matches!(file.content, Content::Text | Content::RedactedCopy),
        Err(_) => true,
    }
}

/// Whether this user may not read the file at `path`, as after a run by root.
pub(super) fn is_forbidden(path: &Path) -> bool {
    read_head(path).is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied)
}

/// Whether an existing file is in the `snap` or `wal` directory of a member, and is no backup that
/// somebody has saved there.
fn belongs_to_member(file: &Path) -> bool {
    let is_snap_or_wal = |dir: &Path| dir.ends_with("snap") || dir.ends_with("wal");
    file.canonicalize().is_ok_and(|file| file.parent().is_some_and(is_snap_or_wal))
        && data_dir_of(file).is_some()
        && !is_saved_backup(file)
}

/// Whether `file` is encrypted, or is a snapshot with a correct checksum. etcd may be using such a
/// snapshot if it was copied to `db`, or if a leader has sent it.
fn is_saved_backup(file: &Path) -> bool {
    let has_correct_checksum = || {
        let input = Input::open(file, &member::Options::default(), &Silent).ok()?;
        Some(input.is_snapshot() && input.checksum_damage(&Silent).ok()?.is_none())
    };
    let is_db =
        file.canonicalize().is_ok_and(|file| file.ends_with("db") || is_db_from_leader(&file));
    !is_db
        && (read_head(file).is_ok_and(|head| is_encrypted(&head))
            || has_correct_checksum() == Some(true))
}

/// Whether `path` is a snapshot that no server wrote: it has neither a consistent index nor
/// members.
fn is_synthetic(path: &Path) -> bool {
    let read = || {
        let input = Input::open(path, &member::Options::default(), &Silent).ok()?;
        let store = Store::new(input.db().ok()?);
        let has_index = MetaRecords::read(&store).ok()?.0.consistent_index.is_some();
        Some(input.is_snapshot() && !has_index && members::members(&store).ok()?.records.is_empty())
    };
    read() == Some(true)
}
