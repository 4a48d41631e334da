//! Findings about what a server needs of its machine: free space, and the right to open its files.

use std::{
    ffi::OsString,
    fs::File,
    path::{Path, PathBuf},
};

use super::{MissingPermission, Verdict, member::Found};
use crate::{
    base::finding::Code,
    base::os::{self, MetadataExt as _},
    base::shell,
    formats::wal::SEGMENT_BYTES,
    input::datadir::MemberFiles,
    input::member::Opened,
};

/// The file that a server prepared as its next segment, if it did not get its space.
pub(super) fn unallocated(opened: &Opened) -> Option<PathBuf> {
    let files = opened.files()?;
    let prepared = ["0.tmp", "1.tmp"].map(|name| files.wal_dir.join(name));
    let prepared: Vec<PathBuf> =
        prepared.into_iter().filter(|path| opened.size_of(path).is_some()).collect();
    let is_short = |path: &PathBuf| opened.size_of(path) < Some(SEGMENT_BYTES);
    prepared.iter().all(is_short).then(|| prepared.into_iter().next()).flatten()
}

/// Adds findings about a full file system and about owners.
pub(super) fn machine(opened: &Opened, found: &mut Found) {
    let Some(files) = opened.files() else { return };
    let dirs = [files.wal_dir.clone(), files.member.join("snap")];
    let free =
        |dir: &PathBuf| Some((os::free_bytes_to_write(&File::open(dir).ok()?)?, dir.clone()));
    if let Some((free, dir)) = dirs.iter().filter_map(free).find(|(free, _)| *free < SEGMENT_BYTES)
    {
        let message = format!(
            "the file system containing {} has {free} bytes free, but etcd needs {SEGMENT_BYTES} bytes for each WAL segment",
            dir.display()
        );
        found.warn(Verdict::Recoverable, Code::DiskFull, message);
    }
    let message = missing_permission(opened).map(|missing| {
        let cause = missing.describe_for_owner();
        format!(
            "{cause}, so etcd will not start as this user. To fix this, run: {}",
            missing.command
        )
    });
    if let Some(message) = message.or_else(|| mixed_owners(files)) {
        found.warn(Verdict::Recoverable, Code::FileOwner, message);
    }
}

/// The db and the segments.
fn contents(files: &MemberFiles) -> impl Iterator<Item = &Path> {
    [&files.db].into_iter().chain(files.segments.iter().map(|(_, path)| path)).map(PathBuf::as_path)
}

pub(super) fn missing_permission(opened: &Opened) -> Option<MissingPermission> {
    MissingPermission::of_owner(&opened.located().path, Some(&opened.files()?.wal_dir))
}

/// Describes files that belong to another user than the member dir.
fn mixed_owners(files: &MemberFiles) -> Option<String> {
    let owner = |path: &Path| Some(path.metadata().ok()?.uid());
    let own = owner(&files.member)?;
    let others: Vec<&Path> =
        contents(files).filter(|path| owner(path).is_some_and(|uid| uid != own)).collect();
    let chown = [OsString::from("chown"), own.to_string().into()].into_iter();
    let command = chown.chain(others.iter().map(|path| shell::operand(path).into_owned()));
    Some(format!(
        "{} and the member dir belong to different users, so etcd may not be allowed to open the file. To fix this, run: {}",
        others.first()?.display(),
        shell::line(command)
    ))
}
