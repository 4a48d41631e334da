//! A backup and the tar with its node's files. Only their names tie them together.

use std::path::{Path, PathBuf};

const NODE_FILES_SUFFIX: &str = ".node.tar.zst.age";

/// Where the node files of `backup` lie, if it has any.
pub(crate) fn node_files_path_of(backup: &Path) -> PathBuf {
    let mut path = backup.as_os_str().to_owned();
    path.push(NODE_FILES_SUFFIX);
    path.into()
}

/// Whether `path` is named like the node files of a backup.
pub(crate) fn is_node_files_path(path: &Path) -> bool {
    path.as_os_str().as_encoded_bytes().ends_with(NODE_FILES_SUFFIX.as_bytes())
}

/// The backup that the node files at `path` belong to.
pub(crate) fn backup_of(path: &Path) -> Option<PathBuf> {
    Some(path.with_file_name(path.file_name()?.to_str()?.strip_suffix(NODE_FILES_SUFFIX)?))
}
