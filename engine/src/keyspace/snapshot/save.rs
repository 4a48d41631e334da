//! Writes a snapshot with the same bytes as a server's snapshot of the same transaction.

use std::{
    io::Write,
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
};

use super::{
    Digest, Error,
    trailer::{Image, TRAILER, Trailer},
};
use crate::{
    base::large_file::{Bulk, Checksums, ReadBack},
    base::progress::{Interrupted, Progress, Step},
    base::sha256::Sha256Hasher,
    base::staging::{Filesystem, IoError, Space, Stage, Staged, Target},
    formats::bolt::{Db, TxId, meta::Meta, write::meta_page},
};

/// How many bytes are written and hashed at a time.
const STEP_BYTES: usize = 4 << 20;

/// Describes the written snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Saved {
    /// Length of the snapshot in bytes, including the digest.
    pub bytes: u64,
    /// SHA-256 of the database.
    pub digest: Digest,
}

/// Writes a snapshot of `db` to `out`: new metas for transactions T and T − 1, all pages unchanged,
/// and the digest. Source: bbolt `Tx.WriteTo`, etcd `maintenance.go`.
///
/// Verify `db` before you call this.
///
/// # Errors
/// If writing fails, the file ends before the high water mark, or the work was interrupted.
pub fn write(db: &Db<'_>, out: &mut impl Write, progress: &dyn Progress) -> Result<Saved, Error> {
    Ok(copy(db, None, out, progress)?.0)
}

/// Returns the digest in `image`, if a new snapshot of `db` would be identical to `image`. Only use
/// it if the image has been verified.
pub fn carried_digest(image: &Image<'_>, db: &Db<'_>) -> Option<Digest> {
    let Trailer::Present(digest) = image.trailer() else { return None };
    let same_end = image.database().len() as u64 == db.size_bytes();
    (same_end && image.database().starts_with(&meta_pages(db))).then_some(digest)
}

/// Writes the metas, pages and digest of a snapshot. If the digest is not `known`, a second thread
/// computes it, and the digest of the whole file is returned too.
pub(crate) fn copy(
    db: &Db<'_>,
    known: Option<Digest>,
    out: &mut impl Write,
    progress: &dyn Progress,
) -> Result<(Saved, Option<Digest>), Error> {
    let size = db.size_bytes();
    progress.begin("write", size);
    let (metas, data_pages) = meta_and_data_pages(db)?;
    let steps = || std::iter::once(metas.as_slice()).chain(data_pages.chunks(STEP_BYTES));
    let stop = AtomicBool::new(false);
    let interrupted = || progress.interrupted() || stop.load(Ordering::Relaxed);

    let digest = std::thread::scope(|scope| -> Result<(Digest, Option<Digest>), Error> {
        let hash = || {
            let mut hasher = Sha256Hasher::default();
            steps().take_while(|_| !interrupted()).for_each(|step| hasher.add(step));
            hasher.append_own_digest()
        };
        let hashing = known.is_none().then(|| scope.spawn(hash));

        let written = steps().try_for_each(|step| -> Result<(), Error> {
            progress.go_on()?;
            out.write_all(step).map_err(Error::Stream)?;
            progress.advance(step.len() as u64);
            Ok(())
        });

        // After a failed write, the other thread need not finish the digest.
        stop.store(written.is_err(), Ordering::Relaxed);
        let hashed = hashing.map(|hashing| hashing.join());
        written?;
        match (known, hashed) {
            (Some(digest), _) if !progress.interrupted() => Ok((digest, None)),
            (None, Some(Ok((digest, file_digest)))) if !progress.interrupted() => {
                Ok((digest, Some(file_digest)))
            }
            _ => Err(Interrupted.into()),
        }
    });

    let (digest, file_digest) = digest?;
    out.write_all(&digest.0).and_then(|()| out.flush()).map_err(Error::Stream)?;
    Ok((Saved { bytes: size + TRAILER as u64, digest }, file_digest))
}

/// Returns the meta pages of a snapshot of `db`, and all its other pages.
pub(crate) fn meta_and_data_pages<'a>(db: &Db<'a>) -> Result<(Vec<u8>, &'a [u8]), Error> {
    let size = db.size_bytes();
    let pages = usize::try_from(size).ok().and_then(|size| db.bytes().get(..size)).ok_or(
        Error::Bolt(crate::formats::bolt::Error::BeyondEnd {
            page: db.meta().high_water_mark,
            offset: size,
            len: db.bytes().len() as u64,
        }),
    )?;
    let metas = meta_pages(db);
    let rest = pages.get(metas.len()..).unwrap_or_default();
    Ok((metas, rest))
}

/// Returns the length of the snapshot of `db` in bytes.
pub fn length(db: &Db<'_>) -> u64 {
    db.size_bytes().saturating_add(TRAILER as u64)
}

/// Returns the two meta pages of a snapshot: the active meta for transaction T on page 0, and for T
/// − 1 on page 1.
fn meta_pages(db: &Db<'_>) -> Vec<u8> {
    let TxId(txid) = db.meta().txid;
    [(0, txid), (1, txid.wrapping_sub(1))]
        .map(|(slot, txid)| meta_page(&Meta { slot, txid: TxId(txid), ..*db.meta() }))
        .concat()
}

/// Writes a snapshot of `db` to `target`, which appears complete or not at all. The file is synced
/// before it is renamed. An existing file stays until then, and is only replaced after every byte
/// was read back from disk. `known` is the digest if it is already known; see `carried_digest`. The
/// caller must publish the file after checking that the source of `db` did not change.
///
/// # Errors
/// Those of [`write()`]. Also if the written data reads back differently.
pub fn save_file(
    db: &Db<'_>,
    known: Option<Digest>,
    target: &Path,
    read_back: ReadBack,
    progress: &dyn Progress,
) -> Result<Staged<Saved>, Error> {
    Ok(copy_to_file(db, known, &Target::find(target)?, read_back, progress)?
        .map(|(saved, _)| saved))
}

/// Like [`save_file`]. It also returns the digest of the whole file, if [`copy`] computes it.
pub(crate) fn copy_to_file(
    db: &Db<'_>,
    known: Option<Digest>,
    target: &Target,
    read_back: ReadBack,
    progress: &dyn Progress,
) -> Result<Staged<(Saved, Option<Digest>)>, Error> {
    let path = target.require_file()?;
    Space::of([(&Filesystem::of(path), length(db))]).iter().try_for_each(Space::check)?;
    write_file(target, length(db), read_back, progress, |file| copy(db, known, file, progress))
}

/// Creates a file of about `size_bytes` as [`save_file`] does. `fill` writes its content.
pub(crate) fn write_file<T>(
    target: &Target,
    size_bytes: u64,
    read_back: ReadBack,
    progress: &dyn Progress,
    fill: impl FnOnce(&mut Bulk<'_>) -> Result<T, Error>,
) -> Result<Staged<T>, Error> {
    let path = target.require_file()?;
    progress.step(Step::Create, path);
    let stage = Stage::of(target)?;
    progress.step(Step::Write, stage.path());

    let write_error = |source| Error::Io(IoError::at("write", stage.path())(source));
    let read_back = required_read_back(target, read_back);
    let mut file =
        Bulk::reading_back(stage.handle(), size_bytes, read_back, None).map_err(write_error)?;
    let saved = fill(&mut file).map_err(|error| match error {
        Error::Stream(source) => write_error(source),
        other => other,
    })?;
    let checksums = file.finish().map_err(write_error)?;

    progress.begin("sync", size_bytes);
    let stage = finish_and_read_back(stage, &checksums, progress)?;
    progress.advance(size_bytes);
    Ok(Staged::new(stage, path.to_path_buf(), saved))
}

/// Completes a written file, and compares what the disk has with the `checksums`.
pub(super) fn finish_and_read_back(
    stage: Stage,
    checksums: &Checksums,
    progress: &dyn Progress,
) -> Result<Stage, IoError> {
    progress.step(Step::Sync, stage.path());
    let stage = stage.finish()?;
    checksums.read_back(stage.handle()).map_err(IoError::at("read back", stage.path()))?;
    Ok(stage)
}

/// Returns how much of a new file to read back: all of it if it replaces an existing file, and
/// otherwise what was `asked` for.
pub(super) fn required_read_back(target: &Target, asked: ReadBack) -> ReadBack {
    if target.replaces() { ReadBack::All } else { asked }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_is_read_back_where_a_file_would_be_lost() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("snapshot.db");
        let required_read_back = |asked| required_read_back(&Target::find(&path).unwrap(), asked);
        assert_eq!(required_read_back(ReadBack::Ends), ReadBack::Ends);
        assert_eq!(required_read_back(ReadBack::All), ReadBack::All);
        std::fs::write(&path, "the only backup").unwrap();
        assert_eq!(required_read_back(ReadBack::Ends), ReadBack::All);
    }
}
