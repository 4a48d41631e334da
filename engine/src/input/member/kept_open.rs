//! Keeps inputs open between jobs, for as long as their files do not change.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use super::{Error, Opened, Options, open};
use crate::{
    base::{memory_watch::MemoryWatch, progress::Progress},
    input::{archive, in_place::StreamingScanNeeds},
    keyspace::snapshot::Depth,
};

/// A cache of opened inputs, which the jobs with the same options share.
#[derive(Debug, Default)]
pub(crate) struct KeptInputs {
    inputs: Mutex<Vec<KeptInput>>,
}

#[derive(Debug)]
struct KeptInput {
    key: InputKey,
    checked_depth: Depth,
    opened: Arc<Opened>,
}

/// Identifies a cached input by its path and by the options that jobs vary.
#[derive(Debug, PartialEq, Eq)]
struct InputKey {
    path: PathBuf,
    ignores_wal: bool,
    applies_adjacent_wal: bool,
    wal_dir: Option<PathBuf>,
    salvages: bool,
    /// A salvage also depends on whether the job lists changes.
    salvages_key_history: bool,
}

impl InputKey {
    fn new(path: &Path, options: &Options) -> Self {
        let may_have_wal = options.wal_dir.is_some() || !archive::is_file(path);
        Self {
            path: path.to_owned(),
            ignores_wal: options.no_wal && may_have_wal,
            applies_adjacent_wal: options.dir_with_adjacent_wal(path).is_some(),
            wal_dir: options.wal_dir.clone(),
            salvages: options.salvage,
            salvages_key_history: options.salvage && options.job.wanted_key_history.is_some(),
        }
    }
}

impl KeptInputs {
    /// Locks the list. Release it before opening an input, because the thread pool may run another
    /// query on this thread in the meantime.
    fn lock(&self) -> MutexGuard<'_, Vec<KeptInput>> {
        self.inputs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the cached input for `key`, if it was checked completely or to `needed_depth`.
    fn find(&self, key: &InputKey, needed_depth: Depth) -> Option<Arc<Opened>> {
        let is_match = |input: &&KeptInput| {
            input.key == *key && [Depth::All, needed_depth].contains(&input.checked_depth)
        };
        self.lock().iter().find(is_match).map(|input| Arc::clone(&input.opened))
    }
}

/// Like [`open()`], but reuses a cached input if `options` keep inputs open, its files are
/// unchanged, and it has what the job needs.
pub(crate) fn open_cached(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Arc<Opened>, Error> {
    open_cached_with(path, options, &|options| open(path, options, progress))
}

/// Like [`open_cached`], but calls `open` to open an input that is not cached.
pub(crate) fn open_cached_with<E>(
    path: &Path,
    options: &Options,
    open: &dyn Fn(&Options) -> Result<Opened, E>,
) -> Result<Arc<Opened>, E> {
    let Some(kept_inputs) = &options.job.open_input_cache else {
        return open(options).map(Arc::new);
    };
    let key = InputKey::new(path, options);
    let parts_to_scan = options.job.needed_content.parts_to_scan();

    let mut widened_options = None;
    if let Some(kept) = kept_inputs.find(&key, options.depth) {
        if has_needed_content(&kept, parts_to_scan) && is_up_to_date(&kept) {
            return Ok(kept);
        }
        // A new scan must still serve the earlier jobs.
        if let Some(needed) = parts_to_scan
            && let Some(kept_snapshot) = kept.still_compressed_db()
        {
            let parts_for_both_jobs = needed.combined_with(kept_snapshot.scan_needs);
            widened_options = Some(options.leaving_db_compressed(parts_for_both_jobs));
        }
    }

    kept_inputs.lock().retain(|input| input.key != key);
    let opened = Arc::new(open(widened_options.as_ref().unwrap_or(options))?);

    // After a shortage, the state may lack a file, and the next job would not know why.
    let ran_out_of_memory = MemoryWatch::current().shortage().is_some();
    if !ran_out_of_memory {
        let input = KeptInput { key, checked_depth: options.depth, opened: Arc::clone(&opened) };
        kept_inputs.lock().push(input);
    }
    Ok(opened)
}

/// Whether `opened` can serve a job that needs `parts_to_scan`, where `None` stands for the whole
/// unpacked db.
fn has_needed_content(opened: &Opened, parts_to_scan: Option<StreamingScanNeeds>) -> bool {
    let Some(partly_read_snapshot) = opened.still_compressed_db() else { return true };
    parts_to_scan.is_some_and(|needed| partly_read_snapshot.scan_needs.covers(needed))
}

/// Whether opening the path again is known to give the same data.
fn is_up_to_date(opened: &Opened) -> bool {
    // A directory of deltas or WAL chunks grows without a change to any file.
    let is_directory_that_may_grow =
        !opened.has_member_dir() && opened.paths.path != opened.paths.db;
    !is_directory_that_may_grow
        && opened.check().is_ok()
        && opened.unpacked().is_none_or(|unpacked| unpacked.archive.check().is_ok())
}

impl Options {
    /// Whether an earlier job has left the intact compressed snapshot at `path` open.
    pub(crate) fn is_open_and_still_compressed(&self, path: &Path) -> bool {
        let Some(kept_inputs) = &self.job.open_input_cache else { return false };
        let inputs = kept_inputs.lock();
        inputs.iter().any(|input| {
            input.opened.paths.path == path && input.opened.still_compressed_db.is_some()
        })
    }
}
