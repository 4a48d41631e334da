//! Handles an input whose db has left its values in a compressed snapshot, and decompresses it.

use super::{Error, Opened, read_cache::ReadCache};
use crate::{
    base::{progress::Progress, sha256::Sha256IntermediateStates},
    input::archive,
    input::in_place::{StillCompressedDb, ValueReader},
};

impl Opened {
    /// Describes the compressed snapshot if the values are still in it.
    pub(crate) fn still_compressed_db(&self) -> Option<&StillCompressedDb> {
        self.still_compressed_db.as_deref()
    }

    /// Whether WAL entries have changed the db since it was read from `snapshot`.
    pub(super) fn has_wal_changes_over(&self, snapshot: &StillCompressedDb) -> bool {
        snapshot.has_applied_wal(self.bytes())
    }

    /// Returns a reader for the values of the key space, which may still be compressed.
    pub(crate) fn values(&self) -> ValueReader<'_> {
        ValueReader::new(self.still_compressed_db(), self.bytes())
    }

    /// The size in bytes of what [`Opened::bytes`] has, or would have if it were decompressed.
    pub(crate) fn uncompressed_size(&self) -> u64 {
        match self.still_compressed_db() {
            Some(compressed_snapshot) => {
                let snapshot_size = compressed_snapshot.container.plain_bytes();
                let bytes_added_by_wal = compressed_snapshot.bytes_added_by_wal(self.bytes());
                snapshot_size + bytes_added_by_wal
            }
            None => self.bytes().len() as u64,
        }
    }

    /// Decompresses the snapshot if the values are still in it.
    pub(crate) fn decompress_if_still_compressed(
        &self,
        progress: &dyn Progress,
    ) -> Result<Option<Self>, Error> {
        let Some(compressed_snapshot) = self.still_compressed_db() else { return Ok(None) };
        let decompressed = self.decompress_snapshot(compressed_snapshot, progress);
        decompressed.map(Some).map_err(|error| Error::from_archive_error(&self.paths.db, error))
    }

    /// Decompresses the snapshot to a temporary file, and opens that. Fails if the snapshot is
    /// damaged, or if a WAL was applied, whose changes the new file would lack.
    fn decompress_snapshot(
        &self,
        compressed_snapshot: &StillCompressedDb,
        progress: &dyn Progress,
    ) -> Result<Self, archive::Error> {
        if self.has_wal_changes_over(compressed_snapshot) {
            let message = "cannot decompress the snapshot after WAL entries have been applied to it, because those changes would be lost";
            return Err(archive::Error::Undecodable(message.into()));
        }

        let no_output_dir = None;
        let (temp_file, verification, _sha256) = archive::decompress(
            &compressed_snapshot.container,
            Sha256IntermediateStates::NONE,
            &compressed_snapshot.temp_file_policy,
            no_output_dir,
            progress,
        )?;
        if let Some(finding) = verification.findings.into_iter().next() {
            return Err(archive::Error::Undecodable(finding.message));
        }

        let source = temp_file.source(&self.paths.db, compressed_snapshot.access)?;
        Ok(Self::without_wal(self.paths.clone(), source))
    }

    /// Replaces a db without values by its decompressed snapshot.
    pub(crate) fn replace_with_decompressed_db(
        &mut self,
        progress: &dyn Progress,
    ) -> Result<(), Error> {
        let Some(compressed_snapshot) = &self.still_compressed_db else { return Ok(()) };
        let archive_error = |error| Error::from_archive_error(&self.paths.db, error);
        let decompressed =
            self.decompress_snapshot(compressed_snapshot, progress).map_err(archive_error);

        // With the intermediate SHA-256 states, the checksum can be computed in parallel.
        if let Some(unpacked) = &mut self.unpack_report {
            let midstates = compressed_snapshot
                .container
                .sha256_intermediate_states()
                .map_err(|error| archive_error(error.into()))?;
            unpacked.sha256_intermediate_states = midstates.unwrap_or_default();
        }

        // The file must be unchanged, so that the data that was verified is the data that was
        // decompressed.
        self.check_state()?;
        self.db_bytes = decompressed?.db_bytes;
        self.still_compressed_db = None;
        self.read_cache = ReadCache::default();
        Ok(())
    }
}
