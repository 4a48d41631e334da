//! The name of a backup that was kept because a worse one took its place.

use std::path::{Path, PathBuf};

const KEPT_INFIX: &str = ".kept-";
const UNKNOWN_REVISION: &str = "unknown";

/// Turns `last.db.zst` into `last.kept-r4711.db.zst`, and on the second `attempt` into
/// `last.kept-r4711-2.db.zst`. Without a `revision`, the name is `last.kept-unknown.db.zst`.
pub(crate) fn path_for_displaced_backup(
    backup: &Path,
    revision: Option<i64>,
    attempt: u32,
) -> PathBuf {
    let name = backup.file_name().unwrap_or_default().to_string_lossy();
    let extension_start = name.rfind(".db.").or(name.rfind('.')).filter(|start| *start > 0);
    let (stem, extension) = name.split_at(extension_start.unwrap_or(name.len()));

    let revision = revision.map_or(UNKNOWN_REVISION.to_owned(), |number| format!("r{number}"));
    let counter = if attempt > 1 { format!("-{attempt}") } else { String::new() };
    backup.with_file_name(format!("{stem}{KEPT_INFIX}{revision}{counter}{extension}"))
}

/// Reverses [`path_for_displaced_backup`]. Returns `None` for a file without such a name.
pub(crate) fn original_path_of_kept(kept: &Path) -> Option<PathBuf> {
    let (stem, rest) = kept.file_name()?.to_str()?.rsplit_once(KEPT_INFIX)?;
    let (revision_and_counter, extension) = rest.split_at(rest.find('.').unwrap_or(rest.len()));

    let is_number = |text: &str| text.parse::<u64>().is_ok();
    let (revision, counter) =
        revision_and_counter.split_once('-').unwrap_or((revision_and_counter, "1"));
    let is_revision =
        revision == UNKNOWN_REVISION || revision.strip_prefix('r').is_some_and(is_number);
    let is_kept = is_revision && is_number(counter);
    is_kept.then(|| kept.with_file_name(format!("{stem}{extension}")))
}
