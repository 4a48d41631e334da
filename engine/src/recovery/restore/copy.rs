//! Copies the input for each member, leaves holes for its free pages, and applies the patch.
//!
//! Only the verification knows which pages are free, and the copy does not wait for it. It skips
//! the pages that are predicted to be free, and any difference is corrected afterwards. So the
//! bytes of the file do not depend on the prediction.

use std::{
    fs::File,
    io::{self, Write as _},
    ops::Range,
    path::PathBuf,
};

use super::{Error, Prepared, staging_area::StagingArea};
use crate::{
    base::large_file::{Bulk, Route},
    base::os::{self, FileExt as _},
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

impl Prepared<'_, '_> {
    /// Copies the pages of the input to all `paths`, and reads them only once.
    pub(super) fn copy_input(
        &self,
        staging: &StagingArea<'_>,
        paths: &[PathBuf],
    ) -> Result<Vec<DraftDb>, Error> {
        let progress = staging.progress;
        let size_bytes = self.db.size_bytes();
        progress.begin("write", size_bytes);

        let mut dbs = Vec::new();
        if let Some(file) = self.adopted_file
            && let Some(path) = paths.first()
        {
            // If a write has failed, the file must not be copied either.
            file.sync_data().map_err(IoError::at("sync", path))?;
            dbs.extend(staging.link(file, path)?.map(DraftDb::without_holes));
        }
        let linked_count = dbs.len();

        let holes = if linked_count < paths.len() {
            self.verified_holes().or_else(|| self.predicted_holes()).unwrap_or_default()
        } else {
            Vec::new()
        };
        for path in paths.iter().skip(linked_count) {
            dbs.push(DraftDb { file: staging.create_file(path, 0o600)?, holes: holes.clone() });
        }

        let route = Route::to_reader(size_bytes.saturating_mul(paths.len() as u64));
        let mut writers = Vec::new();
        for (path, db) in paths.iter().zip(&dbs).skip(linked_count) {
            progress.step(Step::Write, path);
            let writer = Bulk::routed(route, &db.file, size_bytes);
            writers.push((path, writer.map_err(IoError::at("write", path))?));
        }

        let mut position = 0;
        for piece in pieces_between(&holes, self.db.bytes_in_file()) {
            progress.go_on()?;
            for (path, writer) in &mut writers {
                let written = writer.write_all_at(self.input_bytes(&piece), piece.start);
                written.map_err(IoError::at("write", path))?;
            }
            progress.advance(piece.end - position);
            position = piece.end;
        }
        progress.advance(size_bytes - position);

        for (path, mut writer) in writers {
            writer.flush().map_err(IoError::at("write", path))?;
        }

        // The disk can empty its cache while the verification is still running.
        for (path, db) in paths.iter().zip(&dbs).skip(linked_count) {
            db.file.sync_data().map_err(IoError::at("write", path))?;
        }
        Ok(dbs)
    }

    /// Completes a copy, and syncs it.
    pub(super) fn patch_and_sync(&self, copy: &DraftDb, patched: &Patched) -> io::Result<()> {
        let mut file = &copy.file;
        let holes = self.verified_holes().unwrap_or_default();

        for wrong_hole in copy.holes.iter().filter(|hole| !has_range(&holes, hole)) {
            file.write_all_at(self.input_bytes(wrong_hole), wrong_hole.start)?;
        }
        patched.write_pages(&mut file)?;
        // A linked file may have had more bytes after its database.
        file.set_len(patched.meta.size_bytes())?;
        file.sync_all()?;

        for missing_hole in holes.into_iter().filter(|hole| !has_range(&copy.holes, hole)) {
            os::punch(file, missing_hole)?;
        }
        patched.write_metas(&mut file)?;
        file.sync_all()
    }

    fn verified_holes(&self) -> Option<Vec<Range<u64>>> {
        let free = self.used_pages.get()?.gaps().map(|pages| self.byte_range(pages));
        Some(free.filter(|bytes| bytes.end - bytes.start >= MIN_HOLE_BYTES).collect())
    }

    fn predicted_holes(&self) -> Option<Vec<Range<u64>>> {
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

fn has_range(sorted: &[Range<u64>], wanted: &Range<u64>) -> bool {
    sorted.get(sorted.partition_point(|range| range.start < wanted.start)) == Some(wanted)
}

/// The ranges of a file outside its `holes`. They are split at the multiples of [`CHUNK_BYTES`],
/// because the page cache only gives huge pages to aligned writes.
fn pieces_between(holes: &[Range<u64>], size_bytes: u64) -> Vec<Range<u64>> {
    let mut pieces = Vec::new();
    let mut start = 0;
    for hole in holes.iter().chain([&(size_bytes..size_bytes)]) {
        while start < hole.start {
            let end = hole.start.min((start + 1).next_multiple_of(CHUNK_BYTES));
            pieces.push(start..end);
            start = end;
        }
        start = hole.end;
    }
    pieces
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pieces_cover_everything_except_the_holes() {
        let holes = [10..20, CHUNK_BYTES + 5..3 * CHUNK_BYTES];

        assert_eq!(
            pieces_between(&[], CHUNK_BYTES + 1),
            [0..CHUNK_BYTES, CHUNK_BYTES..CHUNK_BYTES + 1]
        );
        assert_eq!(
            pieces_between(&holes, 3 * CHUNK_BYTES),
            [0..10, 20..CHUNK_BYTES, CHUNK_BYTES..CHUNK_BYTES + 5]
        );
        assert_eq!(
            pieces_between(&holes, 3 * CHUNK_BYTES + 1).pop(),
            Some(3 * CHUNK_BYTES..3 * CHUNK_BYTES + 1)
        );
    }
}
