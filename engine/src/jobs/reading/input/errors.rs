//! Adds the path of an input, and a hint what to do next, to the errors from reading it.

use std::path::Path;

use super::Input;
use crate::{
    base::{finding::Finding, source},
    error::{Cause, Error, ErrorKind, Hint},
    formats::bolt::{
        self, ReadError,
        salvage::{Pages, Sizing},
    },
    input::member::{self, DbState, NotReplayed},
    input::replay::BootError,
    input::{archive, datadir},
    keyspace::{mvcc, snapshot},
};

impl Input {
    /// Replaces `error` if the files changed or could not be read, because it may only be a
    /// consequence of that.
    pub(crate) fn replace_with_root_cause(&self, error: Error) -> Error {
        let may_be_consequence =
            error.kind() != ErrorKind::Interrupted && !error.is_due_to_changed_files();
        match self.check() {
            Err(read_error) if may_be_consequence => read_error,
            _ => self.add_stop_server_hint(error),
        }
    }

    /// Suggests stopping the server if the error is damage and a server uses the files. That step
    /// comes before any other way to handle damage.
    pub(crate) fn add_stop_server_hint(&self, error: Error) -> Error {
        match error.kind() {
            ErrorKind::Damage if self.is_running() => error.hint(Hint::StopServer),
            _ => error,
        }
    }

    pub(super) fn damage_error(&self, findings: Vec<Finding>) -> Error {
        Error::new(snapshot::Error::Damaged { findings }).at(&self.located().path)
    }

    /// Builds the error for a WAL that could not be applied, with a hint that fits the `reason`.
    pub(super) fn wal_not_applied_error(&self, reason: &NotReplayed) -> Error {
        let path = &self.located().path;

        // An intact db would be the base of the replay, unless the caller has excluded it.
        let is_db_intact = self.db_state() == Some(DbState::Sound);
        if let Some(BootError::NoBase { start }) = reason.boot()
            && is_db_intact
        {
            let message = format!(
                "cannot rebuild the data from the WAL alone because the WAL begins after entry {start}"
            );
            return Error::refusal(message).at(path).hint(Hint::Past);
        }

        Error::new(reason.clone())
            .at(path)
            .with_message_prefix("the WAL could not be applied")
            .hint(hint_for_unapplied_wal(reason, self.db_state()))
    }

    /// Adds the path and a hint to an error from reading the database file. If the file is not a
    /// database, says what it is if that is known.
    pub fn add_context_to_bolt_error(&self, error: impl Into<ReadError>) -> Error {
        let bolt_error = match error.into() {
            ReadError::Bolt(error) => error,
            ReadError::Interrupted(interrupted) => return interrupted.into(),
        };

        let lacks_header =
            matches!(bolt_error, bolt::Error::NotBolt { .. } | bolt::Error::TooSmall { .. });
        if lacks_header || datadir::is_tar(self.bytes()) {
            return self
                .other_file_type_error()
                .unwrap_or_else(|| self.missing_header_error(bolt_error));
        }

        let is_damage = bolt_error.is_damage();
        let error = Error::new(bolt_error).at(&self.located().db);
        if is_damage { error.hint(Hint::Salvage) } else { error }
    }

    /// Builds the error for a file without a bbolt header. Its other pages show whether it is a
    /// damaged db, possibly a disk image, or no db at all.
    fn missing_header_error(&self, cause: bolt::Error) -> Error {
        let error = Error::new(cause).at(&self.located().db);
        let pages = Pages::open(self.bytes());
        let has_bolt_pages = matches!(pages.sizing(), Sizing::Voted);

        if has_bolt_pages {
            error.with_message_prefix("the start of the database is damaged").hint(Hint::Salvage)
        } else if pages.may_be_disk_image() {
            error
                .with_message_prefix("there is no database header at the start of the file")
                .hint(Hint::DiskImage)
        } else {
            error.with_message_prefix("not an etcd database")
        }
    }

    /// Says what the file is instead of a database, if that is known.
    pub(super) fn other_file_type_error(&self) -> Option<Error> {
        let file_type = datadir::foreign(self.bytes())?;
        let is_wal_segment = file_type.is_segment();

        let path = self.located().db.clone();
        let data_dir = datadir::data_dir_of(&path);
        let error = Error::new(Cause::NotDatabase { file: file_type, path, data_dir });
        Some(if is_wal_segment { error.hint(Hint::Log) } else { error })
    }

    /// Adds the path and a hint to an error from reading the key space.
    pub fn add_context_to_mvcc_error(&self, error: mvcc::Error) -> Error {
        match error {
            mvcc::Error::Interrupted(interrupted) => interrupted.into(),
            error if error.is_damage() => {
                Error::new(error).at(&self.located().path).hint(Hint::VerifyAndSalvage)
            }
            error => Error::new(error).at(&self.located().path),
        }
    }
}

/// The error for a member of which only the WAL is left. Its hint suggests searching that WAL.
pub(crate) fn no_db_records_error() -> Error {
    let message = "without a db, the member's keys and its revision are unknown";
    Error::new(Cause::Incomplete(message.into())).hint(Hint::Past)
}

/// Chooses what to suggest if the WAL could not be applied. The default is to read the db alone.
fn hint_for_unapplied_wal(reason: &NotReplayed, db_state: Option<DbState>) -> Hint {
    let has_db_to_salvage = !matches!(db_state, Some(DbState::Missing | DbState::Blank));

    match reason.boot() {
        Some(
            BootError::OtherHistory { .. }
            | BootError::OtherValues { .. }
            | BootError::IndexLost { .. },
        ) => Hint::DbOrLog,
        Some(BootError::RestoredLog { .. }) => Hint::LogAlone,
        Some(BootError::NoEntry { .. } | BootError::DbAhead { .. }) => Hint::OtherEnd,
        Some(BootError::NoBase { .. }) if has_db_to_salvage => Hint::Salvage,
        Some(BootError::NoBase { .. }) => Hint::Doctor,
        Some(BootError::NoLog { .. }) => Hint::WalDirOrDbAlone,
        _ => Hint::DbAlone,
    }
}

/// Adds a hint to an error from opening `path`.
pub(crate) fn explain_open_error(path: &Path, error: member::Error) -> Error {
    let error = match error {
        error @ member::Error::NoMember { .. } => Error::new(error).hint(Hint::NoLogOptions),
        error @ member::Error::NotEtcd { .. } => Error::new(error).hint(Hint::PagesOnly),
        error @ member::Error::NoMoment { .. } => Error::new(error).hint(Hint::Moments),
        error @ member::Error::Unusable { .. } => Error::new(error).hint(Hint::Verify),
        member::Error::Archive { path, source } => Error::new(source).at(&path),
        member::Error::Locate(error) => error.into(),
        member::Error::Bolt(error) => error.into(),
        member::Error::Moved { path, source } => file_changed_error(&path, source),
        error if error.is_due_to_changed_files() => file_changed_error(path, error),
        error => error.into(),
    };

    match error.kind() {
        ErrorKind::Damage if datadir::is_in_use(path) => error.hint(Hint::StopServer),
        _ => error,
    }
}

/// Adds the path to an error from reading or writing an archive.
pub(crate) fn archive_error_at<E: Into<archive::Error>>(path: &Path) -> impl Fn(E) -> Error {
    move |error| explain_open_error(path, member::Error::from_archive_error(path, error.into()))
}

/// Builds the error for a file that changed, or could not be read, while it was in use.
pub(crate) fn file_changed_error(path: &Path, cause: impl Into<Cause>) -> Error {
    let error =
        Error::new(cause).at(path).with_message_prefix("the data that was read cannot be trusted");

    // An unreadable page is no sign of a running server.
    let is_unreadable_page = matches!(error.cause(), Cause::Source(source::Error::Fault { .. }));
    if is_unreadable_page { error } else { error.hint(Hint::StopServer) }
}
