//! Checks that the files of an opened input have not changed since they were opened.

use std::io::Write as _;

use super::{Error, Opened, Options, wal_state::WalState};
use crate::{
    base::source::{self, Change, Source},
    input::archive,
};

impl Opened {
    /// Checks that all files could be read and did not change. Call this before you show any
    /// answer.
    ///
    /// # Errors
    /// [`Error::Moved`]
    pub fn check(&self) -> Result<(), Error> {
        // Jobs add the revisions to their answers after this check, so it must cover them.
        let _cached = self.known_revisions();

        let wal_unchanged = self.wal_state.as_ref().map_or(Ok(()), check_wal_unchanged);
        let original_db_unchanged = self.origin.db_before_rebuild().map_or(Ok(()), Source::check);

        self.check_state()?;
        original_db_unchanged.and(wal_unchanged).map_err(|source| self.file_changed_error(source))
    }

    /// Like [`Opened::check`], but only for the file that contains the state. This is enough if the
    /// log is not read again, and much cheaper if the member has thousands of segments.
    ///
    /// # Errors
    /// [`Error::Moved`]
    pub fn check_state(&self) -> Result<(), Error> {
        self.db_bytes.check().map_err(|source| self.file_changed_error(source))?;
        self.check_compressed_snapshot()
    }

    /// Like [`Opened::check_state`] once that has passed, but only fails if the bytes of the state
    /// may have changed since.
    pub(crate) fn check_contents_unchanged(&self) -> Result<(), Error> {
        self.db_bytes.check_contents().map_err(|source| self.file_changed_error(source))?;
        match self.check_compressed_snapshot() {
            Err(Error::Moved { source, .. }) if source.leaves_contents_unchanged() => Ok(()),
            result => result,
        }
    }

    /// Continues with a temporary copy of the state, so that a later write to the input cannot
    /// change it. Without room for the copy, the state stays in the input.
    pub(crate) fn detach_from_file(&mut self, options: &Options) -> Result<(), Error> {
        let copy = || {
            let bytes = self.db_bytes.bytes();
            let mut file = options.unpacking.temp_file_policy.optional_spool(bytes.len() as u64)?;
            file.write_all(bytes).ok()?;
            Source::open_file(&file, &self.paths.db, options.access).ok()
        };
        if let Some(copy) = self.db_bytes.is_shared().then(copy).flatten() {
            self.check_contents_unchanged()?;
            self.db_bytes = copy.private();
        }
        Ok(())
    }

    /// Checks that the compressed snapshot is unchanged, if values are still read from it.
    fn check_compressed_snapshot(&self) -> Result<(), Error> {
        let still_reads_compressed_file = self.still_compressed_db.is_some();
        if !still_reads_compressed_file {
            return Ok(());
        }
        let Some(unpacked) = self.unpacked() else { return Ok(()) };

        unpacked.archive.check().map_err(|error| match error {
            archive::Error::Source(source) => self.file_changed_error(source),
            error => Error::from_archive_error(&self.paths.db, error),
        })
    }

    /// Returns the error for a file of this input that has changed or cannot be read any more.
    pub(crate) fn file_changed_error(&self, source: source::Error) -> Error {
        Error::Moved { path: self.paths.db.clone(), source }
    }
}

/// Checks that the opened raft files are unchanged, and that no server has begun a new segment.
fn check_wal_unchanged(wal: &WalState) -> Result<(), source::Error> {
    wal.raft_files.check()?;
    if wal.member_files.has_new_segment() {
        let path = wal.member_files.wal_dir.clone();
        return Err(source::Error::Changed { path, change: Change::Written });
    }
    Ok(())
}
