//! Finds and names the parts of an input that its state may lack.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use super::{Error, Opened};
use crate::{
    base::finding::{Code, Finding, Place, comma_list_up_to},
    base::progress::Progress,
    input::archive::{self, Listed, UnappliedSource, Unpacking},
    input::continuous::{BaseSnapshot, WalArchiverRun, list_archived_log_files},
    input::datadir::{self, Near},
    input::inventory::{Entry, EntryKind, Inventory},
    input::shelf::FullOrDeltaSnapshotName,
};

const MAX_PATHS_IN_MESSAGE: usize = 3;

impl Opened {
    /// Records `files` as not applied, and adds one warning for each reason among them.
    pub(super) fn warn_of_ignored_data_files(&mut self, files: Vec<UnappliedSource>) {
        self.remarks.extend(one_warning_per_reason(&files));
        self.ignored_data_files.extend(files);
    }
}

fn one_warning_per_reason(unapplied_files: &[UnappliedSource]) -> Vec<Finding> {
    let mut sorted_files = Vec::from_iter(unapplied_files);
    sorted_files.sort_by_key(|file| &file.reason);

    let mut warnings = Vec::new();
    for group in sorted_files.chunk_by(|file, next| file.reason == next.reason) {
        let Some(first_file) = group.first() else { continue };
        let last_found_first = group.iter().rev();
        let paths = comma_list_up_to(
            last_found_first.map(|file| file.path.display()),
            MAX_PATHS_IN_MESSAGE,
        );
        let message = format!("not applied: {paths}: {}", first_file.reason);
        warnings.push(Finding::warning(Code::PartLeftOut, Place::File, message));
    }
    warnings
}

/// Lists the backups and members in `dir` that do not belong to the opened backup, which consists
/// of `opened_paths`.
pub(super) fn find_other_backups(
    dir: &Path,
    opened_paths: &BTreeSet<PathBuf>,
    unpacking: &Unpacking,
    progress: &dyn Progress,
) -> Result<Vec<UnappliedSource>, Error> {
    if opened_paths.contains(dir) {
        return Ok(Vec::new());
    }

    let is_part_of_multipart_upload =
        |path: &Path| path.parent().and_then(FullOrDeltaSnapshotName::parse_chunk_dir).is_some();
    let may_be_other_backup =
        |path: &Path| !opened_paths.contains(path) && !is_part_of_multipart_upload(path);
    let listing = Inventory::new(unpacking, progress).only(&may_be_other_backup).below(dir);
    progress.go_on()?;
    let entries = match listing {
        Ok(entries) => entries,
        Err(error) => return Ok(vec![unlistable_directory(dir, &error)]),
    };

    let may_hold_data = |entry: &Entry| {
        entry.may_hold_data() || FullOrDeltaSnapshotName::parse(&entry.path).is_some()
    };
    Ok(entries.into_iter().filter(may_hold_data).map(describe_other_backup).collect())
}

fn describe_other_backup(entry: Entry) -> UnappliedSource {
    let description = match entry.kind {
        EntryKind::ContinuousArchiveDir => "an archiver run from a continuous archive".to_owned(),
        EntryKind::Member | EntryKind::DirMovedAsideByEtcdsnap => "a member".to_owned(),
        EntryKind::Unread(error) | EntryKind::UnreadableWithoutBackupName { error, .. } => {
            format!("something that cannot be read ({error})")
        }
        _ => "another backup".to_owned(),
    };
    UnappliedSource::with_unknown_revisions(
        entry.path,
        format!("{description} in the same directory (possibly newer)"),
    )
}

/// Reports a directory that cannot be listed, because it may hide newer data.
pub(super) fn unlistable_directory(dir: &Path, error: &archive::Error) -> UnappliedSource {
    let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
    UnappliedSource::with_unknown_revisions(
        dir,
        format!("cannot search the directory for newer deltas or backups ({error})"),
    )
}

/// If the file at `path` is a base snapshot of a continuous archive, lists the directories beside
/// it that have later entries. A directory that cannot be listed counts as one.
pub(super) fn wal_chunks_after_base(path: &Path, unpacking: &Unpacking) -> Vec<UnappliedSource> {
    let Some(base) = BaseSnapshot::parse(path) else { return Vec::new() };
    let Some(run_dir) = path.parent() else { return Vec::new() };

    let may_have_later_entries = |dir: &PathBuf| match list_archived_log_files(dir, unpacking) {
        Ok(wal_chunks) => wal_chunks.iter().any(|chunk| chunk.end.index > base.index),
        Err(_) => true,
    };
    let later_dirs = match unpacking.list_folder(run_dir, Listed::FilesAndFolders) {
        Ok(listing) => {
            let chunk_dirs = listing
                .folders
                .into_iter()
                .filter(|dir| WalArchiverRun::parse_folder(dir).is_some());
            chunk_dirs.filter(may_have_later_entries).collect()
        }
        Err(_) => vec![run_dir.to_owned()],
    };

    let reason = "WAL entries newer than this base snapshot; to apply them, specify the continuous archive directory";
    later_dirs.into_iter().map(|dir| UnappliedSource::with_unknown_revisions(dir, reason)).collect()
}

/// Whether files beside `path` may continue it, so that its manifest alone is no answer.
pub(crate) fn may_have_continuation(path: &Path) -> bool {
    let is_base_of_continuous_archive = BaseSnapshot::parse(path).is_some();
    is_base_of_continuous_archive || FullOrDeltaSnapshotName::parse(path).is_some()
}

/// Makes the error for a directory without a db name the continuous archives below it. Otherwise it
/// would recommend a base snapshot, or an older backup.
pub(super) fn suggest_nearby_archives(mut error: Error) -> Error {
    let Error::Locate(datadir::Error::NoDatabase { nearby, .. }) = &mut error else { return error };

    let mut archives =
        Vec::from_iter(nearby.found.iter().filter_map(|(path, _)| enclosing_wal_archive(path)));
    archives.sort();
    archives.dedup();
    if archives.is_empty() {
        return error;
    }

    nearby.found.retain(|(path, _)| enclosing_wal_archive(path).is_none());
    let archive_list =
        comma_list_up_to(archives.iter().map(|path| path.display()), MAX_PATHS_IN_MESSAGE);
    let other_files = if nearby.is_empty() { String::new() } else { format!("; {nearby}") };
    let message =
        format!("the directory contains a continuous archive in {archive_list}{other_files}");

    let has_other_supported_input = nearby.found.iter().any(|(_, kind)| match kind {
        Near::Foreign(non_db_format) => non_db_format.is_supported_format(),
        _ => true,
    });
    let suggested_path =
        if archives.len() == 1 && !has_other_supported_input { archives.pop() } else { None };
    nearby.backup_recommendation = Some((suggested_path, message));
    error
}

fn enclosing_wal_archive(path: &Path) -> Option<PathBuf> {
    let run_dir = path.ancestors().find(|dir| WalArchiverRun::format_of(dir).is_some())?;
    run_dir.parent().map(Path::to_owned)
}
