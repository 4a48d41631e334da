//! Compresses, encrypts or unpacks a snapshot without changing one of its bytes.

use std::{io::Write as _, path::Path};

use super::save::{self, ReadProvenance, SaveJob, Saved, WrittenSnapshot};
use crate::{
    base::{progress::Progress, time::Time},
    error::{Cause, Error},
    input::{
        container::{Contents, KnownSha256},
        member,
    },
    jobs::{
        Input, refuse_moment,
        writing::{Packing, manifest_facts::SnapshotProvenance, scratch, sources, verified},
    },
    keyspace::snapshot::{self, Digest, Trailer, Verification},
};

/// How many bytes are written at a time.
const CHUNK_BYTES: usize = 4 << 20;

/// How to convert.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the input is read. Options about the WAL have no effect.
    pub reading: member::Options,
    /// Whether to compress and encrypt the output.
    pub packing: Packing,
    /// Whether to verify the input without writing anything.
    pub dry_run: bool,
}

/// Verifies the snapshot or db file at `path`, which may be compressed or encrypted, and writes the
/// same bytes to `out`. A new manifest has the modification time of the input as its creation time,
/// so an old backup keeps its age. If both files are encrypted, the input's certificate and
/// configuration bundle is encrypted for the new recipients too.
///
/// # Errors
/// If the input is a directory, and as [`save`](save::save).
pub fn convert(
    path: &Path,
    out: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Saved, Error> {
    refuse_moment(&options.reading)?;
    let refuse_directory = || {
        let message = "only a file can be converted: for a data dir, save a snapshot instead";
        Err(Error::new(Cause::Option(message.into())).at(path))
    };
    if path.is_dir() {
        return refuse_directory();
    }

    let Options { reading, packing, dry_run } = options.clone();
    let options = save::Options {
        reading: reading.file_access_only(),
        packing,
        dry_run,
        ..save::Options::default()
    };
    let job = SaveJob::new(&sources(path, &options.reading), out, &options, progress)?;
    let modified = || reading.unpacking.file_metadata(path).ok()?.map(|file| file.modified);
    let created: Option<Time> = options.packing.created.or_else(modified);

    Input::open_and_run_once(path, &options.reading, progress, |input| {
        if input.located().db != path {
            return refuse_directory();
        }
        job.refuse_upload_of_decrypted(input)?;
        input.require_acceptable_copy(&options.reading)?;
        let read_provenance = || SnapshotProvenance::of(input, &options.reading, created, progress);
        job.replace(job.replacement(input, None), || {
            let (written, verification) =
                match compress_plain_snapshot(&job, input, &read_provenance)? {
                    Some(compressed) => compressed,
                    None => {
                        let verification =
                            verified(input, &input.image(), scratch(None).as_ref(), progress)?;
                        let known_sha256 = verification.file_hasher.as_ref().into();
                        (copy_bytes(&job, input, known_sha256, &read_provenance)?, verification)
                    }
                };
            Ok(job.finish(input, written, verification)?.copy_of((path, input)))
        })
    })
}

/// Compresses a plain snapshot to a file, and checks its digest meanwhile: if the digest came
/// first, all cores but one would wait. Returns `None` for any other input or output, such as a
/// stream, whose bytes cannot be taken back.
pub(super) fn compress_plain_snapshot(
    job: &SaveJob<'_>,
    input: &Input,
    read_provenance: ReadProvenance<'_>,
) -> Result<Option<(WrittenSnapshot, Verification)>, Error> {
    let (SaveJob { destination, options, zstd_level, .. }, image) = (job, input.image());
    let packs_a_file = zstd_level.is_some()
        && destination.output.file.is_some()
        && !options.dry_run
        && !options.compact;
    let is_plain = input.manifest().is_none() && image.behind() == 0;
    let Some(trailer) =
        snapshot::carried_digest(&image, &input.db()?).filter(|_| packs_a_file && is_plain)
    else {
        return Ok(None);
    };

    let verify = |image| verified(input, &image, scratch(None).as_ref(), job.progress);
    let result = verify(image.skipping_checksum()).and_then(|verification| {
        Ok(Some((
            copy_bytes(job, input, KnownSha256::UncheckedTrailer(trailer), read_provenance)?,
            verification,
        )))
    });
    // After a failure, verify again with the checksum, because only that describes all damage.
    result.map_err(|error| verify(image).err().unwrap_or(error))
}

/// Writes all bytes of a verified input to the job's destination, compressed if the job has a zstd
/// level. `known_sha256` saves hashing them again.
pub(crate) fn copy_bytes(
    job: &SaveJob<'_>,
    input: &Input,
    known_sha256: KnownSha256<'_>,
    read_provenance: ReadProvenance<'_>,
) -> Result<WrittenSnapshot, Error> {
    let (SaveJob { destination, options, .. }, progress) = (job, job.progress);
    let snapshot_bytes = input.bytes().len() as u64;
    let (bytes, file_digest, stage) = match job.zstd_level {
        _ if options.dry_run => (snapshot_bytes, None, None),
        Some(level) => {
            let contents = (Contents::File { bytes: input.bytes(), sha256: None }, known_sha256);
            let stored = options.packing.write(
                level,
                (input, read_provenance()?),
                contents,
                destination,
                progress,
            )?;
            (stored.bytes, stored.file_digest, stored.stage)
        }
        None => {
            destination
                .space_requirement(job.output_filesystem.as_ref(), snapshot_bytes)
                .check()?;
            progress.begin("write", snapshot_bytes);
            let written = destination.write(input, snapshot_bytes, progress, |out| {
                input.bytes().chunks(CHUNK_BYTES).try_for_each(|chunk| {
                    progress.go_on()?;
                    progress.advance(chunk.len() as u64);
                    out.write_all(chunk).map_err(snapshot::Error::Stream)
                })
            });
            let ((), bytes, stage) = written?;
            match known_sha256 {
                KnownSha256::Hashed(hasher) => (bytes, Some(hasher.digest()), stage),
                KnownSha256::Nothing | KnownSha256::UncheckedTrailer(_) => {
                    (bytes, Some(Digest::of(input.bytes())), stage)
                }
            }
        }
    };

    let digest = match input.image().trailer() {
        Trailer::Present(digest) => Some(digest),
        Trailer::Absent | Trailer::Odd { .. } => None,
    };
    Ok(WrittenSnapshot { bytes, snapshot_bytes, db_digest: digest, file_digest, stage })
}
