//! Copies the input for each member, turns its free pages into holes, and applies the patch.
//!
//! Holes take no space, and on a slow disk no time. Only the verification knows which pages are free, and the copy
//! does not wait for it: the copy skips the free pages that are known by then, and the others are punched out afterwards.
//! So the bytes of the file do not depend on which was faster.

use std::{
    fs::File,
    io::{self, Seek as _, SeekFrom, Write as _},
    ops::Range,
    path::PathBuf,
};

use super::{Error, Prepared, execute::Site};
use crate::{
    base::large_file::{Bulk, Route},
    base::os,
    base::progress::Step,
    base::staging::IoError,
    formats::bolt::{PageId, page_set::PageSet, patch::Patched},
};

/// Number of bytes to copy at a time.
const STEP: usize = 4 << 20;
/// From this length in bytes on, a run of free pages is worth a system call and an extent of its own.
const LONG_RUN: u64 = 64 << 10;

impl Prepared<'_, '_> {
    /// Copies the pages of the input to all `paths`, and reads them only once.
    pub(super) fn copy(&self, site: &Site<'_>, paths: &[PathBuf]) -> Result<Vec<File>, Error> {
        let (progress, size_bytes) = (site.progress, self.db.size_bytes());
        progress.begin("write", size_bytes);
        let mut files = Vec::new();
        if let Some((file, path)) = self.adopted.zip(paths.first()) {
            // If a write has failed, the file must not be copied either.
            file.sync_data().map_err(IoError::at("sync", path))?;
            files.extend(site.link(file, path)?);
        }
        let linked = files.len();
        for path in paths.iter().skip(linked) {
            files.push(site.create(path, 0o600)?);
        }
        let route = Route::to_reader(size_bytes.saturating_mul(paths.len() as u64));
        let mut copies = Vec::new();
        for (path, file) in paths.iter().zip(&files).skip(linked) {
            progress.step(Step::Write, path);
            copies.push((
                path,
                Bulk::routed(route, file, size_bytes).map_err(IoError::at("write", path))?,
            ));
        }
        let old = usize::try_from(size_bytes).ok().and_then(|size| self.db.bytes().get(..size));
        for (start, step) in (0..).step_by(STEP).zip(old.unwrap_or_default().chunks(STEP)) {
            progress.go_on()?;
            let end = start + step.len() as u64;
            let is_hole =
                self.used.get().is_some_and(|used| is_hole(used, self.db.page_size(), start..end));
            for (path, bulk) in &mut copies {
                let done = match is_hole {
                    true => bulk.seek(SeekFrom::Start(end)).map(drop),
                    false => bulk.write_all(step),
                };
                done.map_err(IoError::at("write", path))?;
            }
            progress.advance(step.len() as u64);
        }
        for (path, mut bulk) in copies {
            bulk.flush().map_err(IoError::at("write", path))?;
        }
        Ok(files)
    }

    /// Completes a copy, and syncs it.
    pub(super) fn patch(&self, mut file: &File, patched: &Patched) -> io::Result<()> {
        patched.write_pages(&mut file)?;
        // A linked file may have had more bytes after its database.
        file.set_len(patched.meta.size_bytes())?;
        file.sync_all()?;
        let page_size = self.db.page_size();
        let free = self.used.get().into_iter().flat_map(PageSet::gaps);
        for run in free.map(|run| run.start * page_size..run.end * page_size).filter(is_long) {
            os::punch(file, run)?;
        }
        patched.write_metas(&mut file)?;
        file.sync_all()
    }
}

fn is_long(bytes: &Range<u64>) -> bool {
    bytes.end - bytes.start >= LONG_RUN
}

/// Whether these `bytes`, which are whole pages, will be part of a hole.
fn is_hole(used: &PageSet, page_size: u64, bytes: Range<u64>) -> bool {
    is_long(&bytes)
        && !(bytes.start / page_size..bytes.end / page_size).any(|id| used.contains(PageId(id)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_run_of_free_pages_is_a_hole() {
        let (used, page_size) = (PageSet::new(50), LONG_RUN / 2);
        assert!([9, 20, 40].into_iter().all(|id| used.insert(PageId(id))));
        for (pages, wanted) in [
            (10..20, true),
            (21..23, true),
            (21..22, false),
            (9..20, false),
            (10..21, false),
            (15..25, false),
            (39..41, false),
        ] {
            let bytes = pages.start * page_size..pages.end * page_size;
            assert_eq!(is_hole(&used, page_size, bytes), wanted, "{pages:?}");
        }
    }
}
