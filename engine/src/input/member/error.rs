//! Errors of opening a path, and reasons why a log was not applied.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use crate::{
    base::finding::{Code, Exemption, Finding, Place},
    base::{progress::Interrupted, source},
    formats::bolt,
    input::{archive, datadir, replay},
    keyspace::schema::NotEtcd,
};

const WRONG_CHECKSUM: &str = "the SHA-256 checksum of the snapshot does not match its database. The snapshot is damaged, so no WAL was applied";
const UNUSABLE_DELTAS: &str = "its deltas cannot be applied";

/// Explains why a path could not be opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The caller stopped the operation.
    #[error(transparent)]
    Interrupted(#[from] Interrupted),
    /// The path does not contain etcd's files.
    #[error(transparent)]
    Locate(#[from] datadir::Error),
    /// The database file cannot be opened.
    #[error("cannot open {}", path.display())]
    Open {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: source::Error,
    },
    /// An archive cannot be read or decrypted.
    #[error("{}", path.display())]
    Archive {
        /// The archive.
        path: PathBuf,
        /// The cause.
        source: archive::Error,
    },
    /// A segment of the WAL or a snapfile cannot be opened.
    #[error("cannot open the WAL")]
    Wal(#[source] source::Error),
    /// There is not enough memory for the state that the WAL produces.
    #[error("cannot apply the WAL")]
    Apply(#[source] source::Error),
    /// A file changed while it was read, or part of it could not be read.
    #[error("{}", path.display())]
    Moved {
        /// The database file.
        path: PathBuf,
        /// The cause.
        source: source::Error,
    },
    /// The database belongs to another program, or is empty.
    #[error("{} is {found}", path.display())]
    NotEtcd {
        /// The database file.
        path: PathBuf,
        /// What the file is instead.
        found: NotEtcd,
    },
    /// The member has no database file.
    #[error("{} does not exist", path.display())]
    NoDb {
        /// The path that it should have.
        path: PathBuf,
    },
    /// The digest of a snapshot does not match its database, so no log is applied to it.
    #[error("{}: {}", path.display(), WRONG_CHECKSUM)]
    Digest {
        /// The snapshot.
        path: PathBuf,
    },
    /// The full snapshot of a chain is too damaged for its deltas.
    #[error("{}: {}", path.display(), UNUSABLE_DELTAS)]
    Deltas {
        /// The full snapshot.
        path: PathBuf,
        /// The cause.
        source: Box<replay::Error>,
    },
    /// An option that needs a member's log was used with a file.
    #[error("{} is a single file, so it has no WAL", path.display())]
    NoMember {
        /// The file.
        path: PathBuf,
    },
    /// The empty db could not be created.
    #[error(transparent)]
    Empty(#[from] bolt::write::WriteError),
    /// A page of the database is damaged, or it cannot be opened at all.
    #[error(transparent)]
    Bolt(#[from] bolt::Error),
    /// A continuous archive does not have the moment that was asked for.
    #[error("{}: {why}", path.display())]
    NoMoment {
        /// The archive.
        path: PathBuf,
        /// Which moments it has instead.
        why: String,
    },
    /// A file that the moment of a continuous archive needs is damaged or missing, or a damaged tar
    /// or zip file has lost the member's db.
    #[error("{}: {why}", path.display())]
    Unusable {
        /// The archive, or its base.
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
}

bolt::from_read_error!(Error);

impl Error {
    /// Converts an error of the archive at `path`. Errors that every file can have get their usual
    /// variants.
    pub(crate) fn from_archive_error(path: &Path, error: archive::Error) -> Self {
        let path = path.to_path_buf();
        match error {
            archive::Error::Interrupted(interrupted) => interrupted.into(),
            archive::Error::Source(source) => Self::Open { path, source },
            source => Self::Archive { path, source },
        }
    }

    pub(super) fn changed_while_read(path: &Path, source: source::Error) -> Self {
        Self::Moved { path: path.to_owned(), source }
    }

    pub(super) fn point_in_time_unavailable(path: &Path, why: String) -> Self {
        Self::NoMoment { path: path.to_owned(), why }
    }

    pub(super) fn file_has_no_wal(path: &Path) -> Self {
        Self::NoMember { path: path.to_owned() }
    }

    /// If the message has the form `PATH: TEXT`, returns the text. It is empty if the source error
    /// provides it.
    pub(crate) fn message_after_path(&self) -> Option<&str> {
        const EXPLAINED_BY_SOURCE_ERROR: &str = "";
        match self {
            Self::Archive { .. } | Self::Moved { .. } => Some(EXPLAINED_BY_SOURCE_ERROR),
            Self::Digest { .. } => Some(WRONG_CHECKSUM),
            Self::Deltas { .. } => Some(UNUSABLE_DELTAS),
            Self::NoMoment { why, .. } | Self::Unusable { why, .. } => Some(why),
            _ => None,
        }
    }

    /// Returns whether a server changed, replaced or removed a file while it was read. If so,
    /// trying again may succeed.
    pub fn is_due_to_changed_files(&self) -> bool {
        match self {
            Error::Moved { .. } => true,
            Error::Open { source, .. } | Error::Wal(source) | Error::Apply(source) => {
                match source {
                    source::Error::Changed { .. } => true,
                    source::Error::Open { source, .. } => source.kind() == io::ErrorKind::NotFound,
                    _ => false,
                }
            }
            _ => false,
        }
    }
}

/// Explains why the WAL was not applied.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NotReplayed {
    /// The reason.
    pub error: Arc<replay::Error>,
    /// Whether the member's files are damaged. Otherwise the WAL or the requested entry is not
    /// available.
    pub damage: bool,
}

impl std::fmt::Display for NotReplayed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.error.fmt(f)
    }
}

impl std::error::Error for NotReplayed {}

impl NotReplayed {
    /// Wraps `error`, and decides whether it shows damage.
    pub(crate) fn new(error: replay::Error) -> Self {
        use replay::BootError;

        let is_unavailable = matches!(
            error,
            replay::Error::Boot(
                BootError::NoLog { .. } | BootError::NoEntry { .. } | BootError::DbAhead { .. }
            )
        );
        let are_files_corrupt = match &error {
            replay::Error::Bolt(error) => error.is_damage(),
            _ => !is_unavailable,
        };
        Self { error: Arc::new(error), damage: are_files_corrupt }
    }

    /// Returns the reason why the WAL and the db do not fit together, or `None` if an entry or a
    /// record stopped the replay.
    pub fn boot(&self) -> Option<&replay::BootError> {
        match &*self.error {
            replay::Error::Boot(error) => Some(error),
            _ => None,
        }
    }
}

/// Reports that the WAL is damaged before its end. The entries after the damage are missing from
/// the state, unless the replay could continue past it.
#[derive(Clone, Debug, thiserror::Error)]
#[error("the WAL is damaged at {}: {}; {}", .0.at, .0.damage, describe_lost_entries(.0))]
pub struct Lacking(pub replay::Broken);

impl Lacking {
    /// The finding about the damage, which also says how etcd reacts to it.
    pub(crate) fn finding(&self) -> Finding {
        let replay::Broken {
            at: position,
            damage,
            good_to: last_intact_index,
            bridged: was_replayed_past_damage,
            ..
        } = &self.0;
        let server_reaction = damage.servers();
        let mut finding =
            Finding::damage(Code::WalDamaged, Place::File, format!("{self}; {server_reaction}"));

        let reports_lost_entries = !was_replayed_past_damage;
        if reports_lost_entries {
            let message_without_loss = format!(
                "the WAL is damaged at {position}: {damage}; entries up to {last_intact_index} are good; {server_reaction}"
            );
            finding.message_if_loss_is_ruled_out = Some(message_without_loss.into());
        }
        finding.exempt_if(*was_replayed_past_damage, Exemption::NoEntryLost)
    }
}

/// Says which entries are intact, and which ones the damage has cost.
fn describe_lost_entries(wal_damage: &replay::Broken) -> String {
    let replay::Broken {
        good_to: last_intact,
        bridged: was_replayed_past_damage,
        missing: destroyed_entry_count,
        behind: entries_after_damage,
        ..
    } = *wal_damage;

    if was_replayed_past_damage && destroyed_entry_count == 0 {
        return format!(
            "checksums prove that no entry is missing: everything up to entry {last_intact} is good"
        );
    }
    if was_replayed_past_damage {
        return format!(
            "the lost WAL entries were already applied to the db, so the current keys include every write up to entry {last_intact}, but some values in the db cannot be checked against the WAL"
        );
    }

    match entries_after_damage {
        Some((first, last)) if first == last => {
            format!("entries up to {last_intact} are good, but entry {first} is lost")
        }
        Some((first, last)) => {
            format!("entries up to {last_intact} are good, but entries {first} to {last} are lost")
        }
        None => format!("entries up to {last_intact} are good, but all later entries are lost"),
    }
}
