//! Computes a fingerprint of an input, which shows whether it has changed since an earlier run.

use std::{
    io::{Read as _, Seek as _, SeekFrom},
    path::Path,
};

use crate::{
    base::{os, progress::Silent},
    input::archive::{Unpacking, is_url},
    input::datadir,
    input::inventory::{EntryKind, Inventory},
    keyspace::snapshot::Digest,
};

/// How much of each end of a file is hashed. The ends suffice, because a db begins with the id of
/// its last transaction, and a snapshot ends with a checksum of all its bytes.
const EDGE_BYTES: u64 = 128 << 10;

/// Returns a fingerprint that changes with the content of a file, of an object or of a member's db,
/// and with the backups in a folder. Returns `None` if `path` cannot be read, and for a stream and
/// an archive, which grow.
pub fn content_of(path: &Path, unpacking: &Unpacking) -> Option<String> {
    if !is_url(path) {
        return db_fingerprint(path).or_else(|| folder_fingerprint(path, unpacking));
    }
    match unpacking.file_metadata(path).ok()? {
        Some(object) => Some(format!("{} {}", object.bytes, object.modified)),
        None => folder_fingerprint(path, unpacking),
    }
}

/// Hashes a list of the backups and the copies of members below `folder`. Logs, checksums and other
/// files beside them do not affect the result.
fn folder_fingerprint(folder: &Path, unpacking: &Unpacking) -> Option<String> {
    let mut lines = Vec::new();
    for entry in Inventory::new(unpacking, &Silent).below(folder).ok()? {
        let content = match entry.kind {
            EntryKind::Member => db_fingerprint(&entry.path).unwrap_or_default(),
            _ if entry.bytes.is_some() && entry.may_hold_data() => {
                let modified = entry.modified.map(|time| time.to_string()).unwrap_or_default();
                format!("{} {modified}", entry.bytes.unwrap_or_default())
            }
            _ => continue,
        };
        lines.push(format!("{} {content}", entry.path.display()));
    }
    if lines.is_empty() {
        return None;
    }
    Some(format!("{} {}", lines.len(), Digest::of(lines.join("\n").as_bytes())))
}

/// Returns the size of the db at `path`, and a hash of both of its ends.
fn db_fingerprint(path: &Path) -> Option<String> {
    let db = datadir::locate(path).ok()?.db;
    let bytes = db.metadata().ok().filter(|it| it.is_file())?.len();
    let (mut file, mut edges) = (os::open_input(&db).ok()?, Vec::new());
    for start in [0, bytes.saturating_sub(EDGE_BYTES)] {
        file.seek(SeekFrom::Start(start))
            .and_then(|_| (&file).take(EDGE_BYTES).read_to_end(&mut edges))
            .ok()?;
    }
    Some(format!("{bytes} {}", Digest::of(&edges)))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_folder_changes_with_its_backups_and_with_nothing_else() {
        let folder = tempfile::tempdir().unwrap();
        let content = || content_of(folder.path(), &Unpacking::default());
        // Enough of a meta page to be recognised as a db.
        let mut backup = vec![0; 32 << 10];
        backup.splice(16..28, [0xed0c_daed_u32, 2, 4096].into_iter().flat_map(u32::to_le_bytes));
        assert_eq!(content(), None);

        fs::write(folder.path().join("etcd-1.db"), &backup).unwrap();
        let first = content().unwrap();
        fs::write(folder.path().join("backup.log"), "saved").unwrap();
        assert_eq!(content().unwrap(), first);

        fs::create_dir(folder.path().join("later")).unwrap();
        fs::write(folder.path().join("later/etcd-2.db"), &backup).unwrap();
        assert_ne!(content().unwrap(), first);
    }
}
