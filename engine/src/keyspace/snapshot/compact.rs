//! Writes a rewritten database to a file, either as a db or as a snapshot with its digest.

use std::{
    fs::File,
    io::{self, Read, Seek, SeekFrom, Write},
    path::Path,
    sync::{Arc, Mutex},
};

use super::{
    Digest, Error,
    save::{finish_and_read_back, required_read_back},
    trailer::TRAILER,
};
use crate::{
    base::large_file::ReadBack,
    base::os::FileExt as _,
    base::progress::{Interrupted, Progress, Step},
    base::sha256::Sha256Hasher,
    base::staging::{Filesystem, IoError, Space, Stage, Staged, Target},
    keyspace::rewrite::{Rewrite, Rewritten, Seen},
};

/// The format of a compacted file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// The file is a database without a digest.
    Db,
    /// The file is a database followed by its digest.
    Snapshot,
}

impl Form {
    /// Returns the length of a file whose database has `db_bytes` bytes.
    pub fn len(self, db_bytes: u64) -> u64 {
        match self {
            Form::Db => db_bytes,
            Form::Snapshot => db_bytes + TRAILER as u64,
        }
    }
}

/// Describes the written file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compacted {
    /// Length of the file in bytes.
    pub bytes: u64,
    /// SHA-256 of the database, for a snapshot.
    pub digest: Option<Digest>,
    /// Number of records in bucket `key` that were removed.
    pub records_removed: u64,
}

/// Writes `rewrite` to `target`, which appears complete or not at all. The pages and the content
/// are verified during writing, and the file is synced before it is renamed. An existing file stays
/// until then; it is only replaced after every byte of the new database was read back from disk.
/// The caller must publish the file after checking that the source did not change.
///
/// # Errors
/// If there is not enough space, the source cannot be read, writing fails, or the written data
/// reads back differently.
pub fn compact_file(
    rewrite: &Rewrite<'_>,
    form: Form,
    target: &Path,
    read_back: ReadBack,
    progress: &dyn Progress,
) -> Result<Staged<Compacted>, Error> {
    let target = &Target::find(target)?;
    Ok(rewrite_to_file(rewrite, form, target, read_back, progress)?.map(|(compacted, _)| compacted))
}

/// Like [`compact_file`]. For a snapshot, it also returns the digest of the whole file.
pub(crate) fn rewrite_to_file(
    rewrite: &Rewrite<'_>,
    form: Form,
    target: &Target,
    read_back: ReadBack,
    progress: &dyn Progress,
) -> Result<Staged<(Compacted, Option<Digest>)>, Error> {
    let path = target.require_file()?;
    let read_back = required_read_back(target, read_back);
    check_space(rewrite, form, path, progress)?;

    progress.step(Step::Create, path);
    let stage = Stage::of(target)?;
    progress.step(Step::Write, stage.path());
    let write_error = |source| Error::Io(IoError::at("write", stage.path())(source));
    let hasher = (form == Form::Snapshot).then(|| Arc::new(Mutex::new(Sha256Hasher::default())));
    let seen = hasher.clone().map(|hasher| -> Seen {
        Box::new(move |bytes| {
            if let Ok(mut hasher) = hasher.lock() {
                hasher.add(bytes);
            }
        })
    });
    let (Rewritten { size_bytes, records_removed }, mut writer) = rewrite
        .write_file(stage.handle(), read_back, seen, progress)
        .map_err(|error| match error.into_io() {
            Ok(source) => write_error(source),
            Err(error) => error.into(),
        })?;

    let digests = hasher.and_then(|hasher| Some(hasher.lock().ok()?.append_own_digest()));
    let (digest, file_digest) = digests.unzip();
    if let Some(digest) = digest {
        let end = writer.seek(SeekFrom::Start(size_bytes));
        end.and_then(|_| writer.write_all(&digest.0)).map_err(write_error)?;
    }

    let checksums = writer.finish().map_err(write_error)?;
    let stage = finish_and_read_back(stage, &checksums, progress)?;
    let compacted = Compacted { bytes: form.len(size_bytes), digest, records_removed };
    Ok(Staged::new(stage, path.to_path_buf(), (compacted, file_digest)))
}

/// Writes `rewrite` as a snapshot to `out`, which need not be a file. Reads the source twice,
/// because the metas at the start depend on everything that follows.
///
/// # Errors
/// If the source cannot be read or writing fails.
pub fn compact_stream(
    rewrite: &Rewrite<'_>,
    out: &mut impl Write,
    progress: &dyn Progress,
) -> Result<Compacted, Error> {
    Ok(rewrite_to_stream(rewrite, out, progress)?.0)
}

/// Like [`compact_stream`]. It also returns the digest of all that was written, including the
/// trailer.
pub(crate) fn rewrite_to_stream(
    rewrite: &Rewrite<'_>,
    out: &mut impl Write,
    progress: &dyn Progress,
) -> Result<(Compacted, Option<Digest>), Error> {
    let metas = rewrite.metas(progress)?;
    let mut stream = HashingWriter { out, hasher: Sha256Hasher::default() };
    stream.write_all(&metas).map_err(Error::Stream)?;
    let (mut unsealed, written) = rewrite.write(&mut stream, progress)?;
    unsealed.get_mut().flush().map_err(Error::Stream)?;

    let bytes = unsealed.summary().size_bytes;
    let (digest, file_digest) = stream.hasher.append_own_digest();
    stream.out.write_all(&digest.0).and_then(|()| stream.out.flush()).map_err(Error::Stream)?;
    let bytes = Form::Snapshot.len(bytes);
    Ok((
        Compacted { bytes, digest: Some(digest), records_removed: written.removed },
        Some(file_digest),
    ))
}

/// Returns an error if there is not enough space. The exact size is only computed if the upper
/// limit does not fit.
fn check_space(
    rewrite: &Rewrite<'_>,
    form: Form,
    target: &Path,
    progress: &dyn Progress,
) -> Result<(), Error> {
    let filesystem = Filesystem::of(target);
    let fits =
        |bytes| Space::of([(&filesystem, form.len(bytes))]).iter().try_for_each(Space::check);
    if fits(rewrite.bound()).is_ok() {
        return Ok(());
    }
    Ok(fits(rewrite.measure(progress)?.size_bytes)?)
}

/// Appends the digest to a file that contains a database of `bytes` bytes, which makes it a
/// snapshot. Returns its new length in bytes.
///
/// # Errors
/// If the file cannot be read or written, or the work was interrupted.
pub fn append_digest(mut file: &File, bytes: u64, progress: &dyn Progress) -> Result<u64, Error> {
    progress.begin("digest", bytes);
    let digest =
        file.rewind().and_then(|()| hash_prefix(file, bytes, progress)).map_err(Error::Stream)?;
    let digest = digest.ok_or(Interrupted)?;
    file.write_all_at(&digest.0, bytes).map_err(Error::Stream)?;
    Ok(Form::Snapshot.len(bytes))
}

/// Computes the SHA-256 of the next `bytes` bytes of `file`. Returns `None` if it is interrupted.
fn hash_prefix(mut file: &File, bytes: u64, progress: &dyn Progress) -> io::Result<Option<Digest>> {
    /// How many bytes are read at a time.
    const STEP_BYTES: usize = 4 << 20;
    let mut remaining = bytes;
    let mut buffer = vec![0; STEP_BYTES];
    let mut hasher = Sha256Hasher::default();

    while remaining > 0 {
        if progress.interrupted() {
            return Ok(None);
        }
        let step_len = usize::try_from(remaining).unwrap_or(STEP_BYTES).min(STEP_BYTES);
        let step = buffer.get_mut(..step_len).unwrap_or_default();
        file.read_exact(step)?;
        hasher.add(step);
        remaining -= step_len as u64;
        progress.advance(step_len as u64);
    }
    Ok(Some(hasher.digest()))
}

/// Hashes everything that is written. Seeking does nothing: the writer first seeks past the metas,
/// which are already written here.
struct HashingWriter<'o, W> {
    out: &'o mut W,
    hasher: Sha256Hasher,
}

impl<W: Write> Write for HashingWriter<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.out.write(bytes)?;
        self.hasher.add(bytes.get(..written).unwrap_or_default());
        Ok(written)
    }
    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

impl<W> Seek for HashingWriter<'_, W> {
    fn seek(&mut self, position: SeekFrom) -> io::Result<u64> {
        match position {
            SeekFrom::Start(position) => Ok(position),
            _ => Err(io::ErrorKind::Unsupported.into()),
        }
    }
}
