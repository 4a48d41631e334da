//! Findings about what a server needs of its machine: free space, and the right to open its files.

use std::{
    ffi::OsString,
    fs::File,
    path::{Path, PathBuf},
};

use super::{MissingPermission, Verdict, builder::DiagnosisBuilder};
use crate::{
    base::finding::Code,
    base::os::{self, MetadataExt as _},
    base::shell,
    formats::wal::SEGMENT_BYTES,
    input::datadir::MemberFiles,
    input::member::Opened,
};

/// Returns the file that etcd prepared as its next WAL segment, if it did not get its full size.
/// Returns `None` if either of etcd's two spare files did.
pub(super) fn undersized_next_segment(opened: &Opened) -> Option<PathBuf> {
    let wal_dir = &opened.member_files()?.wal_dir;

    let mut first_undersized = None;
    for name in ["0.tmp", "1.tmp"] {
        let path = wal_dir.join(name);
        let Some(size) = opened.size_of(&path) else { continue };
        let has_preallocation_succeeded = size >= SEGMENT_BYTES;
        if has_preallocation_succeeded {
            return None;
        }
        first_undersized.get_or_insert(path);
    }
    first_undersized
}

pub(super) fn check_machine(opened: &Opened, diagnosis: &mut DiagnosisBuilder) {
    let Some(files) = opened.member_files() else { return };

    if let Some(message) = describe_full_disk(files) {
        diagnosis.add_warning(Verdict::Recoverable, Code::DiskFull, message);
    }

    if let Some(missing) = missing_permission(opened) {
        let cause = missing.describe_for_dir_owner();
        let message = format!(
            "{cause}, so etcd will not start as this user. To fix this, run: {}",
            missing.command
        );
        diagnosis.add_warning(Verdict::Recoverable, Code::FileOwner, message);
    } else if let Some(message) = describe_mixed_owners(files) {
        diagnosis.add_warning(Verdict::Recoverable, Code::FileOwner, message);
    }
}

/// Returns a message if the filesystem of the WAL or of the db has no room for a WAL segment.
fn describe_full_disk(files: &MemberFiles) -> Option<String> {
    for dir in [&files.wal_dir, &files.member.join("snap")] {
        let Ok(handle) = File::open(dir) else { continue };
        let Some(free_bytes) = os::free_bytes_to_write(&handle) else { continue };
        if free_bytes < SEGMENT_BYTES {
            return Some(format!(
                "the file system containing {} has {free_bytes} bytes free, but etcd needs \
                 {SEGMENT_BYTES} bytes for each WAL segment",
                dir.display()
            ));
        }
    }
    None
}

fn db_and_segment_paths(files: &MemberFiles) -> impl Iterator<Item = &Path> {
    [&files.db].into_iter().chain(files.segments.iter().map(|(_, path)| path)).map(PathBuf::as_path)
}

pub(super) fn missing_permission(opened: &Opened) -> Option<MissingPermission> {
    MissingPermission::find_for_dir_owner(
        &opened.located().path,
        Some(&opened.member_files()?.wal_dir),
    )
}

/// Returns a message with a `chown` command if the db or a WAL segment has another owner than the
/// member dir.
fn describe_mixed_owners(files: &MemberFiles) -> Option<String> {
    let owner_of = |path: &Path| Some(path.metadata().ok()?.uid());
    let dir_owner = owner_of(&files.member)?;
    let files_of_other_users: Vec<&Path> = db_and_segment_paths(files)
        .filter(|path| owner_of(path).is_some_and(|uid| uid != dir_owner))
        .collect();
    let first_file = files_of_other_users.first()?;

    let mut command = vec![OsString::from("chown"), dir_owner.to_string().into()];
    command.extend(files_of_other_users.iter().map(|path| shell::operand(path).into_owned()));
    Some(format!(
        "{} and the member dir belong to different users, so etcd may not be allowed to open the \
         file. To fix this, run: {}",
        first_file.display(),
        shell::line(command)
    ))
}
