//! Opens a path: decides what it is, passes it to the opener for that kind, and reports the files
//! around it that were not applied.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{
    Error, InputKind, Opened, Options, archived,
    chain_directory::ChainDirectory,
    data_dir::{open_member, open_packed_member},
    delta_chain,
    single_file::open_file,
    unapplied,
};
use crate::{
    base::collections::CollectTree,
    base::progress::Progress,
    input::{archive::Unpacking, datadir::Located},
};

/// Opens `path` and applies its log.
///
/// # Errors
/// If there are no etcd files, the database belongs to another program, a file cannot be opened, or
/// the work was interrupted. A damaged db or log is not an error: [`Opened`] reports what happened
/// to it.
pub fn open(path: &Path, options: &Options, progress: &dyn Progress) -> Result<Opened, Error> {
    let unpacking = &options.unpacking;

    // The kind of a packed series only lasts as long as something holds it.
    let _keeps_series_unpacked = unpacking.cached_multi_file_backup(path);
    let enclosing_packed_dir = unpacking
        .unpack_tree_containing(path, progress)
        .map_err(|error| Error::from_archive_error(path, error))?;

    let kind = InputKind::detect_without_probing_url(path, options)
        .map_err(unapplied::mention_continuous_archives)?;
    let mut opened = open_by_kind(kind, path, options, progress)?;

    let packed_member_dir = opened.packed_member().map(|member| Arc::clone(&member.tree));
    opened.packed_tree = packed_member_dir.or(enclosing_packed_dir);
    opened.unpacking = unpacking.clone();
    opened.time_warnings.clone_from(&options.time_warnings);
    Ok(opened)
}

pub(super) fn open_by_kind(
    kind: InputKind,
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    match kind {
        InputKind::Member(located) => open_member(located, options, progress),
        InputKind::PackedMember(member) => open_packed_member(member, options, progress),
        InputKind::Continuous => open_continuous_archive(path, options, progress),
        InputKind::Chains(directory) => open_chain_directory(path, &directory, options, progress),
        InputKind::Chain(chain) => {
            let mut opened = delta_chain::open_chain(path, &chain, options, progress)?;
            report_later_files_of_series(&mut opened, path, options);
            Ok(opened)
        }
        InputKind::File => open_file_or_url_prefix(path, options, progress),
    }
}

fn open_continuous_archive(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let mut opened = archived::open_point_in_time(path, options, progress)?;

    let run_dirs = opened.archiver_runs().iter().map(|run| run.path.clone()).collect_set();
    report_files_outside_series(&mut opened, &run_dirs, &options.unpacking, progress)?;
    Ok(opened)
}

fn open_chain_directory(
    path: &Path,
    directory: &ChainDirectory,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let mut opened = delta_chain::open_furthest_chain(path, directory, options, progress)?;

    let chain_files = directory.files().map(|file| file.path.clone()).collect_set();
    report_files_outside_series(&mut opened, &chain_files, &options.unpacking, progress)?;
    Ok(opened)
}

fn open_file_or_url_prefix(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    match open_file(Located::file(path), options, progress) {
        Ok(mut opened) => {
            report_later_files_of_series(&mut opened, path, options);
            Ok(opened)
        }
        Err(Error::Archive { path: missing_path, source }) if source.is_missing() => {
            match InputKind::detect_series(path, &options.unpacking) {
                Some(kind) => open_by_kind(kind, path, options, progress),
                None => Err(Error::Archive { path: missing_path, source }),
            }
        }
        Err(error) => Err(error),
    }
}

fn report_later_files_of_series(opened: &mut Opened, path: &Path, options: &Options) {
    // In a backup directory, the later files have their own turn.
    let has_explicit_end = options.chain.is_some() || options.to.is_some();
    if has_explicit_end {
        return;
    }

    delta_chain::report_later_deltas(opened, path, &options.unpacking);
    opened.report_unapplied(unapplied::wal_chunks_after_base(path, &options.unpacking));
}

fn report_files_outside_series(
    opened: &mut Opened,
    series_paths: &BTreeSet<PathBuf>,
    unpacking: &Unpacking,
    progress: &dyn Progress,
) -> Result<(), Error> {
    let directory = &opened.located.path;
    let mut unapplied_files =
        unapplied::find_other_backups(directory, series_paths, unpacking, progress)?;

    opened.packed_series = unpacking.cached_multi_file_backup(directory);
    if let Some(series) = &opened.packed_series {
        let at_front = 0..0;
        opened.remarks.splice(at_front, series.unpack_findings.iter().cloned());
        unapplied_files.extend_from_slice(&series.unapplied_sources);
    }

    opened.report_unapplied(unapplied_files);
    Ok(())
}
