//! Verifies an input and writes its snapshot, in the order that each kind of output needs.

use std::fs::File;

use super::{Options, ReadProvenance};
use crate::{
    base::progress::Progress,
    base::staging::{Stage, Target},
    error::Error,
    formats::bolt::Db,
    input::container::{Contents, KnownSha256},
    jobs::{
        Input,
        reading::input::archive_error_at,
        writing::{SnapshotDestination, scratch, verified, write_while_verifying},
    },
    keyspace::rewrite::Rewrite,
    keyspace::snapshot::{self, Digest, Form, Verification},
};

/// The lengths and digests of a snapshot that was written, or that a dry run has measured.
pub(crate) struct WrittenSnapshot {
    /// Length of the output in bytes.
    pub bytes: u64,
    /// Length of the snapshot before compression.
    pub snapshot_bytes: u64,
    /// SHA-256 of the database, which is the snapshot's trailer.
    pub db_digest: Option<Digest>,
    /// SHA-256 of the output as it is stored.
    pub file_digest: Option<Digest>,
    /// The file under its temporary name, if the output is one.
    pub stage: Option<Stage>,
}

impl WrittenSnapshot {
    pub fn uncompressed(bytes: u64, digest: Option<Digest>, file_digest: Option<Digest>) -> Self {
        Self { bytes, snapshot_bytes: bytes, db_digest: digest, file_digest, stage: None }
    }

    pub fn in_stage(self, stage: Stage) -> Self {
        Self { stage: Some(stage), ..self }
    }
}

/// A temporary snapshot with only the live pages.
struct CompactedCopy {
    input: Input,
    digest: Option<Digest>,
}

/// Writes the snapshot of one input. It has one method for each kind of output.
pub(super) struct SnapshotWriter<'s> {
    pub input: &'s Input,
    pub db: Db<'s>,
    pub destination: &'s SnapshotDestination<'s>,
    pub options: &'s Options,
    pub progress: &'s dyn Progress,
}

impl SnapshotWriter<'_> {
    fn verify_input(&self, scratch_file: Option<&File>) -> Result<Verification, Error> {
        verified(self.input, &self.input.image(), scratch_file, self.progress)
    }

    /// Verifies the input and computes the length of its plain snapshot, for a dry run. It uses no
    /// scratch file.
    pub fn verify_and_measure(&self) -> Result<(WrittenSnapshot, Verification), Error> {
        let verification = self.verify_input(None)?;

        let snapshot_bytes = if self.options.compact {
            let compacted = Rewrite::new(self.db).measure(self.progress)?;
            Form::Snapshot.len(compacted.size_bytes)
        } else {
            snapshot::length(&self.db)
        };

        Ok((WrittenSnapshot::uncompressed(snapshot_bytes, None, None), verification))
    }

    /// Verifies the input before writing, because bytes written to a stream cannot be taken back.
    pub fn write_uncompressed_stream(&self) -> Result<(WrittenSnapshot, Verification), Error> {
        let Self { input, db, destination, options, progress } = *self;
        let verification = self.verify_input(scratch(None).as_ref())?;

        let (written, ..) =
            destination.write(input, snapshot::length(&db), progress, |stream| {
                if options.compact {
                    let (compacted, file_digest) =
                        snapshot::rewrite_to_stream(&Rewrite::new(db), stream, progress)?;
                    Ok(WrittenSnapshot::uncompressed(
                        compacted.bytes,
                        compacted.digest,
                        file_digest,
                    ))
                } else {
                    let no_known_digest = None;
                    let (copy, file_digest) =
                        snapshot::copy(&db, no_known_digest, stream, progress)?;
                    Ok(WrittenSnapshot::uncompressed(copy.bytes, Some(copy.digest), file_digest))
                }
            })?;

        Ok((written, verification))
    }

    /// Verifies the input before writing, because the manifest and the index need an intact
    /// database.
    pub fn write_compressed(
        &self,
        zstd_level: i32,
        read_provenance: ReadProvenance<'_>,
    ) -> Result<(WrittenSnapshot, Verification), Error> {
        let Self { destination, options, progress, .. } = *self;
        let verification = self.verify_input(scratch(None).as_ref())?;
        let provenance = read_provenance()?;

        let compacted =
            if options.compact { Some(self.compact_to_temporary_file()?) } else { None };
        let input = compacted.as_ref().map_or(self.input, |copy| &copy.input);
        let input_hasher = if options.compact { None } else { verification.file_hasher.as_ref() };
        let known_trailer = match &compacted {
            Some(copy) => copy.digest,
            None if input_hasher.is_some() => self.reusable_trailer(),
            None => None,
        };

        let db = input.db()?;
        let (meta_pages, data_pages) = snapshot::meta_and_data_pages(&db)?;
        let can_compress_file_as_is = known_trailer.is_some();
        let contents = if can_compress_file_as_is {
            // The file's SHA-256, if it is known, is among these hashes.
            (Contents::File { bytes: input.bytes(), sha256: None }, input_hasher.into())
        } else {
            (Contents::Database { metas: &meta_pages, pages: data_pages }, KnownSha256::Nothing)
        };
        let compressed = options.packing.write(
            zstd_level,
            (input, provenance),
            contents,
            destination,
            progress,
        )?;

        let written = WrittenSnapshot {
            bytes: compressed.bytes,
            snapshot_bytes: snapshot::length(&db),
            db_digest: compressed.trailer.or(known_trailer),
            file_digest: compressed.file_digest,
            stage: compressed.stage,
        };
        Ok((written, verification))
    }

    /// Returns the digest at the end of the input, if the new snapshot would be identical to the
    /// input.
    fn reusable_trailer(&self) -> Option<Digest> {
        snapshot::carried_digest(&self.input.image(), &self.db)
    }

    /// Writes the compacted snapshot to a temporary file, and opens that. The index of a compressed
    /// snapshot needs the offsets of the records after the compaction.
    fn compact_to_temporary_file(&self) -> Result<CompactedCopy, Error> {
        let path = &self.input.located().path;
        let reading = &self.options.reading;

        let mut temporary_file = reading.unpacking.spool().map_err(archive_error_at(path))?;
        let compacted =
            snapshot::compact_stream(&Rewrite::new(self.db), &mut temporary_file, self.progress)?;
        self.input.check()?;

        let source = temporary_file.source(path, reading.access).map_err(archive_error_at(path))?;
        Ok(CompactedCopy { input: Input::from_source(path, source), digest: compacted.digest })
    }

    /// Verifies the input while writing, because the file gets its name only after both have
    /// succeeded.
    pub fn write_uncompressed_file(
        &self,
        target: &Target,
    ) -> Result<(WrittenSnapshot, Verification), Error> {
        let scratch_file = scratch(target.file());

        if self.options.compact {
            self.compact_to_output_file(target, scratch_file.as_ref())
        } else {
            self.copy_to_output_file(target, scratch_file.as_ref())
        }
    }

    fn compact_to_output_file(
        &self,
        target: &Target,
        scratch_file: Option<&File>,
    ) -> Result<(WrittenSnapshot, Verification), Error> {
        let read_back = self.destination.read_back;
        let rewrite = Rewrite::new(self.db);

        let write = |progress: &dyn Progress| {
            snapshot::rewrite_to_file(&rewrite, Form::Snapshot, target, read_back, progress)
        };
        let (staged_file, verification) =
            write_while_verifying(self.progress, write, || self.verify_input(scratch_file))?;
        let ((compacted, file_digest), stage) = staged_file?.into_parts();
        self.input.check()?;

        Ok((
            WrittenSnapshot::uncompressed(compacted.bytes, compacted.digest, file_digest)
                .in_stage(stage),
            verification,
        ))
    }

    /// Copies the pages to the output file as they are. If the output equals the input, its trailer
    /// is reused instead of being computed.
    fn copy_to_output_file(
        &self,
        target: &Target,
        scratch_file: Option<&File>,
    ) -> Result<(WrittenSnapshot, Verification), Error> {
        let (db, read_back) = (&self.db, self.destination.read_back);

        let bytes_after_snapshot = self.input.image().behind();
        let has_trailing_garbage = bytes_after_snapshot > 0;
        let known_trailer = if has_trailing_garbage { None } else { self.reusable_trailer() };

        let write = |progress: &dyn Progress| {
            snapshot::copy_to_file(db, known_trailer, target, read_back, progress)
        };
        let (staged_file, verification) =
            write_while_verifying(self.progress, write, || self.verify_input(scratch_file))?;
        let ((copy, file_digest), stage) = staged_file?.into_parts();
        self.input.check()?;

        // A copy that reuses the trailer is not hashed, because it equals the input.
        let file_digest = file_digest.or(verification.file_digest);
        Ok((
            WrittenSnapshot::uncompressed(copy.bytes, Some(copy.digest), file_digest)
                .in_stage(stage),
            verification,
        ))
    }
}
