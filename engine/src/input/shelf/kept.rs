//! The name of a backup that was kept because one with a lower revision took its place.

use std::path::{Path, PathBuf};

const KEPT_INFIX: &str = ".kept-r";

/// Turns `last.db.zst` into `last.kept-r4711.db.zst`, and on the second `attempt` into
/// `last.kept-r4711-2.db.zst`.
pub(crate) fn path_for_displaced_backup(backup: &Path, revision: i64, attempt: u32) -> PathBuf {
    let name = backup.file_name().unwrap_or_default().to_string_lossy();
    let extension_start = name.rfind(".db.").or(name.rfind('.')).filter(|start| *start > 0);
    let (stem, extension) = name.split_at(extension_start.unwrap_or(name.len()));

    let counter = if attempt > 1 { format!("-{attempt}") } else { String::new() };
    backup.with_file_name(format!("{stem}{KEPT_INFIX}{revision}{counter}{extension}"))
}

/// The earlier path of a kept backup, or `None` for any other file.
pub(crate) fn path_before_backup_was_renamed_aside(kept: &Path) -> Option<PathBuf> {
    let (stem, rest) = kept.file_name()?.to_str()?.rsplit_once(KEPT_INFIX)?;
    let (revision_and_counter, extension) = rest.split_at(rest.find('.').unwrap_or(rest.len()));

    let is_kept = revision_and_counter.split('-').all(|number| number.parse::<u64>().is_ok());
    is_kept.then(|| kept.with_file_name(format!("{stem}{extension}")))
}
