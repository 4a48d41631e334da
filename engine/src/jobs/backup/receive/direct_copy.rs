//! Copies a running member's snapshot from its db file, while the caller holds the member's stream.
//!
//! etcd keeps a read transaction open until it has sent the last page, and reuses no page of that
//! state meanwhile. So the stream only has to supply the meta pages, which the file overwrites with
//! each commit. The caller then stops reading, and the other pages come from the file.

use std::mem;

use super::Transfer;
use crate::{
    base::raw::Raw,
    error::Error,
    formats::bolt::meta,
    input::datadir::{NotTheSender, OpenDb, Peer},
};

/// The caller's connection must not accept more than this many bytes that it has not read.
pub const DIRECT_COPY_WINDOW_BYTES: u32 = 1 << 20;
/// The bytes at the beginning that come from the stream. They contain both meta pages.
pub(super) const HEAD_BYTES: usize = 512 << 10;
/// More than the window, the caller's own buffer and etcd's buffers of about 200 KiB can hold. If
/// the member sends this much after the copy, its transaction was open throughout.
const PROOF_BYTES: u64 = 4 * DIRECT_COPY_WINDOW_BYTES as u64;
/// A smaller db is received about as quickly, and its stream need not be cancelled.
const MIN_DB_BYTES: u64 = 4 * PROOF_BYTES;
/// The size of a step of the copy.
const STEP_BYTES: u64 = 8 << 20;

/// Returns whether `db` is copied directly if `peer` has this many bytes to send. Before the stream
/// has begun, that is only a prediction.
///
/// # Errors
/// If the db is large enough, but it is not certain that `peer` sends it.
pub fn is_copied_directly(
    db: &OpenDb,
    peer: Option<Peer>,
    bytes: u64,
) -> Result<bool, NotTheSender> {
    if bytes < MIN_DB_BYTES {
        return Ok(false);
    }
    db.require_sent_by(peer).map(|()| true)
}

impl<'t> Transfer<'t> {
    /// Whether enough of the stream has arrived for [`Self::begin_direct_copy`].
    pub fn has_meta_pages(&self) -> bool {
        self.head.len() == HEAD_BYTES
    }

    /// Begins to take the rest of the snapshot from `db`. `peer` is the other end of the stream's
    /// connection, if that is on this machine. Returns `None` if the db is too small for that. In
    /// that case, and after an error, the transfer can go on with the stream.
    ///
    /// # Errors
    /// If it is not certain that the stream comes from `db`.
    pub fn begin_direct_copy<'c>(
        &'c mut self,
        db: &'c OpenDb,
        peer: Option<Peer>,
    ) -> Result<Option<DirectCopy<'c, 't>>, NotTheSender> {
        // The verification describes a snapshot whose meta pages are invalid.
        let Ok(metas) = meta::choose(Raw::new(&self.head)) else { return Ok(None) };
        let db_bytes = metas.active.size_bytes();
        let remaining_bytes = db_bytes.saturating_sub(self.bytes);
        if !is_copied_directly(db, peer, remaining_bytes)? {
            return Ok(None);
        }

        self.hasher.add(&mem::take(&mut self.tail));
        let buffers = Default::default();
        Ok(Some(DirectCopy { transfer: self, db, db_bytes, buffers, proof_bytes: 0 }))
    }
}

/// A copy in progress. Its [`Transfer`] stays incomplete until [`Self::confirm`] returns true.
pub struct DirectCopy<'c, 't> {
    transfer: &'c mut Transfer<'t>,
    db: &'c OpenDb,
    db_bytes: u64,
    /// The bytes of this step and those of the next. Free pages change during the copy, so the
    /// checksum must be that of these private bytes.
    buffers: [Vec<u8>; 2],
    /// How many bytes the stream has delivered since the copy ended.
    proof_bytes: u64,
}

impl DirectCopy<'_, '_> {
    /// Copies a few megabytes, and returns whether more remain. Do not read the stream meanwhile.
    ///
    /// # Errors
    /// If the db cannot be read, the output cannot be written, or the work was interrupted.
    pub fn step(&mut self) -> Result<bool, Error> {
        let Self { transfer, db, db_bytes, buffers: [current, next], .. } = self;
        let Transfer { job, file, hasher, bytes, .. } = &mut **transfer;
        job.progress.go_on()?;

        let end = *bytes + current.len() as u64;
        next.resize((*db_bytes - end).min(STEP_BYTES - end % STEP_BYTES) as usize, 0);
        let output = &job.destination.output.path;
        let write_and_read = || {
            file.append(current, end, output)?;
            Ok::<_, Error>(db.read_at(next, end)?)
        };
        rayon::join(|| hasher.add(current), write_and_read).1?;

        *bytes = end;
        job.progress.advance(current.len() as u64);
        mem::swap(current, next);
        Ok(end < *db_bytes)
    }

    /// Takes the next part of the stream after the copy, and returns whether the snapshot is now
    /// complete. The caller then cancels the stream.
    ///
    /// # Errors
    /// If the output cannot be written, or the work was interrupted.
    pub fn confirm(&mut self, part: &[u8]) -> Result<bool, Error> {
        let transfer = &mut *self.transfer;
        if transfer.bytes == self.db_bytes {
            self.proof_bytes += part.len() as u64;
            if self.proof_bytes >= PROOF_BYTES {
                transfer.push(&transfer.hasher.digest().0)?;
                transfer.is_direct_copy = true;
            }
        }
        Ok(transfer.is_direct_copy)
    }
}
