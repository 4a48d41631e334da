//! Copies the input for each member, skips its free pages, and applies the patch. The skipped pages
//! read as zeros, but their blocks are reserved, so that etcd can reuse them on a full disk.
//!
//! Only the verification knows which pages are free, and the copy does not wait for it. It skips
//! the pages that are predicted to be free, and any difference is corrected afterwards. So the
//! bytes of the file do not depend on the prediction.

use std::{fs::File, io, ops::Range, path::PathBuf};

use super::{
    Error, Prepared,
    staging_area::{OWNER_ONLY_FILE_MODE, StagingArea},
};
use crate::{
    base::large_file::{Bulk, Route, write_cached},
    base::os,
    base::progress::Step,
    base::staging::IoError,
    formats::bolt::{free_runs::predict_free_runs, patch::Patched},
};

/// Number of bytes to copy at a time.
const CHUNK_BYTES: u64 = 4 << 20;
/// From this length in bytes on, a run of free pages is worth a system call and an extent of its
/// own.
const MIN_HOLE_BYTES: u64 = 64 << 10;

/// A new db that is not complete yet.
pub(super) struct DraftDb {
    pub file: File,
    /// The ranges of bytes that a copy has skipped, in order.
    holes: Vec<Range<u64>>,
}

impl DraftDb {
    pub fn without_holes(file: File) -> Self {
        Self { file, holes: Vec::new() }
    }
}

impl Prepared<'_> {
    /// Copies the pages of the input to all `paths`, and reads them only once.
    pub(super) fn copy_used_pages(
        &self,
        staging: &StagingArea<'_>,
        paths: &[PathBuf],
    ) -> Result<Vec<DraftDb>, Error> {
        let progress = staging.progress;
        let size_bytes = self.db.size_bytes();
        progress.begin("write", size_bytes);

        let mut dbs = Vec::new();
        if let Some(file) = self.reusable_file
            && let Some(path) = paths.first()
        {
            // If a write has failed, the file must not be copied either.
            file.sync_data().map_err(IoError::at("sync", path))?;
            dbs.extend(staging.try_link_unnamed_file(file, path)?.map(DraftDb::without_holes));
        }
        let linked_count = dbs.len();

        let needs_copies = linked_count < paths.len();
        let holes = if needs_copies {
            self.verified_free_ranges().or_else(|| self.predicted_free_ranges()).unwrap_or_default()
        } else {
            Vec::new()
        };
        for path in paths.iter().skip(linked_count) {
            let file = staging.create_file(path, OWNER_ONLY_FILE_MODE)?;
            os::allocate(&file, size_bytes).map_err(IoError::at("write", path))?;
            dbs.push(DraftDb { file, holes: holes.clone() });
        }

        let total_bytes = size_bytes.saturating_mul(paths.len() as u64);
        let write_method = Route::to_reader(total_bytes);
        let mut writers = Vec::new();
        for (path, db) in paths.iter().zip(&dbs).skip(linked_count) {
            progress.step(Step::Write, path);
            let writer = Bulk::routed(write_method, &db.file, size_bytes);
            writers.push((path, writer.map_err(IoError::at("write", path))?));
        }

        let mut position = 0;
        for chunk in aligned_chunks_outside_holes(&holes, self.db.bytes_in_file()) {
            progress.go_on()?;
            for (path, writer) in &mut writers {
                let written = writer.write_all_at(self.input_bytes(&chunk), chunk.start);
                written.map_err(IoError::at("write", path))?;
            }
            progress.advance(chunk.end - position);
            position = chunk.end;
        }
        progress.advance(size_bytes - position);

        for (path, writer) in writers {
            writer.finish().map_err(IoError::at("write", path))?;
        }

        // The disk can empty its cache while the verification is still running.
        for (path, db) in paths.iter().zip(&dbs).skip(linked_count) {
            db.file.sync_data().map_err(IoError::at("write", path))?;
        }
        Ok(dbs)
    }

    /// Completes a copy: corrects the ranges whose prediction was wrong, and applies `patched`. The
    /// meta pages are written last, after everything else is synced.
    pub(super) fn patch_and_sync(&self, copy: &DraftDb, patched: &Patched) -> io::Result<()> {
        let mut file = &copy.file;
        let free_ranges = self.verified_free_ranges().unwrap_or_default();

        let wrongly_skipped_ranges =
            copy.holes.iter().filter(|hole| !contains_exact_range(&free_ranges, hole));
        for range in wrongly_skipped_ranges {
            write_cached(file, self.input_bytes(range), range.start)?;
        }

        patched.write_pages(&mut file)?;
        // A linked file may have had more bytes after its database.
        file.set_len(patched.meta.size_bytes())?;
        file.sync_all()?;

        let needlessly_copied_ranges =
            free_ranges.into_iter().filter(|range| !contains_exact_range(&copy.holes, range));
        for range in needlessly_copied_ranges {
            os::punch(file, range.clone())?;
            os::reserve(file, range)?;
        }

        patched.write_metas(&mut file)?;
        file.sync_all()
    }

    /// Returns the byte ranges of the free pages that are long enough to skip, or `None` if the
    /// verification has not provided the used pages.
    fn verified_free_ranges(&self) -> Option<Vec<Range<u64>>> {
        let free = self.used_pages.get()?.gaps().map(|pages| self.byte_range(pages));
        Some(free.filter(|bytes| bytes.end - bytes.start >= MIN_HOLE_BYTES).collect())
    }

    /// Like [`Self::verified_free_ranges`], but a prediction that needs no verification.
    fn predicted_free_ranges(&self) -> Option<Vec<Range<u64>>> {
        let runs = predict_free_runs(&self.db, MIN_HOLE_BYTES.div_ceil(self.db.page_size()))?;
        Some(runs.into_iter().map(|pages| self.byte_range(pages)).collect())
    }

    fn byte_range(&self, pages: Range<u64>) -> Range<u64> {
        pages.start * self.db.page_size()..pages.end * self.db.page_size()
    }

    fn input_bytes(&self, range: &Range<u64>) -> &[u8] {
        self.db.bytes().get(range.start as usize..range.end as usize).unwrap_or_default()
    }
}

fn contains_exact_range(sorted: &[Range<u64>], wanted: &Range<u64>) -> bool {
    sorted.get(sorted.partition_point(|range| range.start < wanted.start)) == Some(wanted)
}

/// Returns the ranges of a file outside its `holes`. They are split at the multiples of
/// [`CHUNK_BYTES`], because aligned writes fill whole blocks of the page cache.
fn aligned_chunks_outside_holes(holes: &[Range<u64>], size_bytes: u64) -> Vec<Range<u64>> {
    let mut chunks = Vec::new();
    let mut start = 0;
    let end_of_file = size_bytes..size_bytes;

    for hole in holes.iter().chain([&end_of_file]) {
        while start < hole.start {
            let next_chunk_boundary = (start + 1).next_multiple_of(CHUNK_BYTES);
            let end = hole.start.min(next_chunk_boundary);
            chunks.push(start..end);
            start = end;
        }
        start = hole.end;
    }
    chunks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_chunks_cover_everything_except_the_holes() {
        let holes = [10..20, CHUNK_BYTES + 5..3 * CHUNK_BYTES];

        assert_eq!(
            aligned_chunks_outside_holes(&[], CHUNK_BYTES + 1),
            [0..CHUNK_BYTES, CHUNK_BYTES..CHUNK_BYTES + 1]
        );
        assert_eq!(
            aligned_chunks_outside_holes(&holes, 3 * CHUNK_BYTES),
            [0..10, 20..CHUNK_BYTES, CHUNK_BYTES..CHUNK_BYTES + 5]
        );
        assert_eq!(
            aligned_chunks_outside_holes(&holes, 3 * CHUNK_BYTES + 1).pop(),
            Some(3 * CHUNK_BYTES..3 * CHUNK_BYTES + 1)
        );
    }
}
