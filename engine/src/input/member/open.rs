//! Opens a path: decides what it is, passes it to the opener for that kind, and reports the files
//! around it that were not applied.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{
    Error, InputKind, Opened, Options,
    adjacent_wal::open_db_with_wal,
    archived,
    chain_directory::GardenerBackupDir,
    data_dir::{open_member, open_packed_member},
    delta_chain,
    single_file::open_file,
    unapplied::{find_other_backups, suggest_nearby_archives, wal_chunks_after_base},
};
use crate::{
    base::progress::Progress,
    input::{archive::Unpacking, datadir::Located},
};

/// Opens `path` and applies its WAL.
///
/// # Errors
/// If there are no etcd files, the database belongs to another program, a file cannot be opened, or
/// the work was interrupted. A damaged db or log is not an error: [`Opened`] reports what happened
/// to it.
pub fn open(path: &Path, options: &Options, progress: &dyn Progress) -> Result<Opened, Error> {
    if let Some(dir) = options.dir_with_adjacent_wal(path) {
        return open_db_with_wal(path, &dir, options, progress);
    }
    let unpacking = &options.unpacking;

    // The files from a tar or zip file only stay unpacked as long as something holds them.
    let _unpacked_files = unpacking.cached_series(path);
    let enclosing_packed_dir = unpacking
        .unpack_tree_containing(path, progress)
        .map_err(|error| Error::from_archive_error(path, error))?;

    let kind =
        InputKind::detect_without_probing_url(path, options).map_err(suggest_nearby_archives)?;
    let mut opened = open_by_kind(kind, path, options, progress)?;

    let packed_member_dir = opened.packed_member().map(|member| Arc::clone(&member.tree));
    opened.packed_tree = packed_member_dir.or(enclosing_packed_dir);
    opened.unpack_settings = unpacking.clone();
    Ok(opened)
}

/// Passes `path` to the opener for its `kind`.
pub(super) fn open_by_kind(
    kind: InputKind,
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    match kind {
        InputKind::Member(located) => open_member(located, options, progress),
        InputKind::PackedMember(member) => open_packed_member(member, options, progress),
        InputKind::ContinuousArchive => open_continuous_archive(path, options, progress),
        InputKind::DirOfSnapshotsAndDeltas(directory) => {
            open_chain_directory(path, &directory, options, progress)
        }
        InputKind::SnapshotWithDeltas(chain) => {
            let mut opened = delta_chain::open_chain(path, &chain, options, progress)?;
            warn_of_later_changes(&mut opened, path, options);
            Ok(opened)
        }
        InputKind::File => open_file_or_prefix(path, options, progress),
    }
}

/// Opens a point in time of a continuous archive, and warns of other backups in its directory.
fn open_continuous_archive(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let mut opened = archived::open_point_in_time(path, options, progress)?;

    let run_dirs =
        opened.archiver_runs().iter().map(|run| run.path.clone()).collect::<BTreeSet<_>>();
    warn_of_other_backups(&mut opened, &run_dirs, &options.unpacking, progress)?;
    Ok(opened)
}

/// Opens a directory of etcd-backup-restore, and warns of other backups in it.
fn open_chain_directory(
    path: &Path,
    directory: &GardenerBackupDir,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let mut opened = delta_chain::open_best_chain(path, directory, options, progress)?;

    let chain_files = directory.files().map(|file| file.path.clone()).collect::<BTreeSet<_>>();
    warn_of_other_backups(&mut opened, &chain_files, &options.unpacking, progress)?;
    Ok(opened)
}

/// Opens `path` as a file. If there is no such object, tries it as a prefix in an object store,
/// below which a backup of several files may lie.
fn open_file_or_prefix(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    match open_file(Located::file(path), options, progress) {
        Ok(mut opened) => {
            warn_of_later_changes(&mut opened, path, options);
            Ok(opened)
        }
        Err(Error::Archive { path: missing_object, source: read_error })
            if read_error.is_missing() =>
        {
            match InputKind::detect_multi_file_backup(path, &options.unpacking) {
                Some(kind) => open_by_kind(kind, path, options, progress),
                None => Err(Error::Archive { path: missing_object, source: read_error }),
            }
        }
        Err(error) => Err(error),
    }
}

/// Warns of the deltas or archived WAL chunks that continue the file at `path`, unless the caller
/// has chosen where to stop.
fn warn_of_later_changes(opened: &mut Opened, path: &Path, options: &Options) {
    // In a backup directory, the later files are examined separately.
    let has_caller_chosen_last_file =
        options.job.preselected_delta_chain.is_some() || options.to.is_some();
    if has_caller_chosen_last_file {
        return;
    }

    delta_chain::report_later_deltas(opened, path, &options.unpacking);
    opened.warn_of_ignored_data_files(wal_chunks_after_base(path, &options.unpacking));
}

/// Warns of the backups in the opened directory that are not among `opened_paths`. If that
/// directory is in a tar or zip file, also adds the findings from unpacking it.
fn warn_of_other_backups(
    opened: &mut Opened,
    opened_paths: &BTreeSet<PathBuf>,
    unpacking: &Unpacking,
    progress: &dyn Progress,
) -> Result<(), Error> {
    let directory = &opened.paths.path;
    let mut ignored_backups = find_other_backups(directory, opened_paths, unpacking, progress)?;

    opened.packed_backup_files = unpacking.cached_series(directory);
    if let Some(packed_backup) = &opened.packed_backup_files {
        let at_front = 0..0;
        opened.remarks.splice(at_front, packed_backup.unpack_findings.iter().cloned());
        ignored_backups.extend_from_slice(&packed_backup.unapplied_sources);
    }

    opened.warn_of_ignored_data_files(ignored_backups);
    Ok(())
}
