//! Decides what each file of the inventory is.
//!
//! The content decides first. If it shows no backup, the file still should be one if other files of
//! its series are. Its name decides last. A *series* here is a set of files whose paths differ only
//! in dates and numbers.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use super::entry::{Entry, EntryKind, Needs, has_temporary_db_name, is_standalone};
use crate::base::os::FlattenedError;
use crate::input::{
    archive::{Holds, Stored},
    shelf::{
        NameHint, has_non_backup_extension, is_named_like_credentials, is_node_files_path,
        is_unfinished, looks_like_failed_backup, mask_varying_parts,
    },
};

/// No database is smaller, because it has at least four pages.
const MIN_DB_BYTES: u64 = 16 << 10;

/// The certificates and keys of a node are smaller.
const MAX_CREDENTIALS_BYTES: u64 = 1 << 20;

/// A file whose beginning has been read.
pub(super) struct ReadFile {
    pub stored: Stored,
    /// What its beginning shows, or the error of reading it.
    pub content: Result<Holds, FlattenedError>,
}

/// Decides what each of the `files` below `root` is. The first pass collects the name patterns,
/// without dates and numbers, of those that are backups or encrypted backups. The second expects a
/// backup in every file with such a pattern, so that a ruined one is noticed.
pub(super) fn classify_files(files: Vec<ReadFile>, root: &Path) -> Vec<Entry> {
    let series_of = |file: &ReadFile| {
        let path = &file.stored.path;
        is_standalone(path).then(|| mask_varying_parts(path.strip_prefix(root).unwrap_or(path)))
    };
    let mut backup_series = BTreeSet::new();
    for file in &files {
        if matches!(kind_of_file(file, false), EntryKind::Backup | EntryKind::Locked(Needs::Key)) {
            backup_series.extend(series_of(file));
        }
    }

    let sqlite_files = files.iter().filter(|file| matches!(file.content, Ok(Holds::Sqlite)));
    let sqlite_paths = Vec::from_iter(sqlite_files.map(|file| file.stored.path.clone()));
    let entry_of = |file: ReadFile| {
        let is_in_series = series_of(&file).is_some_and(|series| backup_series.contains(&series));
        let kind = match is_sidecar_of_other_program(&file, &sqlite_paths) {
            true => EntryKind::FileWithoutEtcdData,
            false => kind_of_file(&file, is_in_series),
        };
        let Stored { path, bytes, modified } = file.stored;
        Entry { path, kind, bytes: Some(bytes), modified: Some(modified) }
    };
    files.into_iter().map(entry_of).collect()
}

/// Whether `file` is only named after a database: the metadata that k3s and RKE2 store for a
/// snapshot, or a journal of SQLite. Content that may be etcd's still counts.
fn is_sidecar_of_other_program(file: &ReadFile, sqlite_paths: &[PathBuf]) -> bool {
    let path = &file.stored.path;
    let is_metadata = path.parent().is_some_and(|dir| dir.ends_with(".metadata"));
    let is_journal =
        path.to_str().and_then(|path| path.rsplit_once('-')).is_some_and(|(db, suffix)| {
            matches!(suffix, "wal" | "shm" | "journal")
                && sqlite_paths.iter().any(|it| it == Path::new(db))
        });

    (is_metadata || is_journal)
        && matches!(file.content, Ok(Holds::Unknown | Holds::Other | Holds::Blank))
}

/// Classifies a folder or a link that could not be read because of `error`. It may hide backups, so
/// it is `Unread`. Only `lost+found` is assumed to have no etcd data.
pub(super) fn kind_of_unread_folder(path: &Path, error: FlattenedError) -> EntryKind {
    // Only root may list `lost+found`.
    if path.ends_with("lost+found") {
        return EntryKind::UnreadableWithoutBackupName { error, may_hold_data: false };
    }
    EntryKind::Unread(error)
}

/// Classifies one file by its first bytes and by how strongly its name suggests a backup.
/// `is_in_series` says whether a backup has the same path, apart from dates and numbers. A
/// `FileWithoutEtcdData` is, for example, a log or a bundle of certificates ("node files"). A
/// `Ruined` file should be a backup, but contains something else.
fn kind_of_file(file: &ReadFile, is_in_series: bool) -> EntryKind {
    let Stored { path, bytes, .. } = &file.stored;
    if is_node_files_path(path) {
        return EntryKind::FileWithoutEtcdData;
    }

    let hint = if is_in_series { NameHint::Backup } else { NameHint::of(path) };
    let kind = match &file.content {
        _ if *bytes == 0 && should_have_bytes(path, hint) => EntryKind::Empty,
        _ if *bytes == 0 => EntryKind::FileWithoutEtcdData,
        Ok(content) => kind_by_content(*content, &file.stored, hint),
        Err(error) if hint >= NameHint::Possible || is_named_as_data(path) => {
            EntryKind::Unread(error.clone())
        }
        // Only their owner may read private keys, which are small.
        Err(error) => EntryKind::UnreadableWithoutBackupName {
            error: error.clone(),
            may_hold_data: *bytes >= MIN_DB_BYTES,
        },
    };

    if !is_unfinished(path) {
        return kind;
    }
    match kind {
        // A file that is still being written may be empty.
        EntryKind::Empty => EntryKind::FileWithoutEtcdData,
        EntryKind::Backup | EntryKind::Locked(_) | EntryKind::Ruined | EntryKind::Ambiguous(_) => {
            EntryKind::UnfinishedBackup
        }
        other => other,
    }
}

/// Classifies a `file` with this `content`. `hint` is what its series or its name promises, from
/// `NotBackup` through `NoHint`, `Possible` and `Likely` up to `Backup`. The less the content
/// shows, the more the name must promise for the file to count as a ruined backup.
fn kind_by_content(content: Holds, file: &Stored, hint: NameHint) -> EntryKind {
    let path = &file.path;
    let is_backup_expected = hint == NameHint::Backup;
    match content {
        Holds::Backup => EntryKind::Backup,
        Holds::Redacted => EntryKind::RedactedCopy,
        Holds::Segment => EntryKind::Segment,
        Holds::Delta => EntryKind::Delta,
        Holds::Secret => kind_of_locked_file(Needs::Key, file, hint),
        // A format that only another program unpacks or decrypts.
        Holds::Foreign => kind_of_locked_file(
            Needs::Program { is_unexpected: hint >= NameHint::Likely },
            file,
            hint,
        ),
        // SQLite under a name such as `grafana.db` is another program's database. In a series of
        // our backups, it is a ruined one.
        Holds::Sqlite if NameHint::of(path) == NameHint::Backup => EntryKind::Foreign,
        Holds::Sqlite if !is_backup_expected => EntryKind::FileWithoutEtcdData,
        Holds::Sqlite | Holds::Other if is_backup_expected => EntryKind::Ruined,
        Holds::Ruin if hint > NameHint::NotBackup => EntryKind::Ruined,
        Holds::Blank if should_have_bytes(path, hint) => EntryKind::Ruined,
        Holds::Unknown if hint >= NameHint::Likely => EntryKind::Ruined,
        _ if is_named_as_data(path) => EntryKind::Ambiguous(None),
        _ => EntryKind::FileWithoutEtcdData,
    }
}

/// Classifies a `file` that only a key or another program would open. `hint` is what its name
/// promises, from `NotBackup` through `NoHint`, `Possible` and `Likely` up to `Backup`.
///
/// It counts as a backup unless its name says that it is something else. A small file that is named
/// after certificates is only ambiguous: it raises a doubt unless the WALs are complete.
fn kind_of_locked_file(needs: Needs, file: &Stored, hint: NameHint) -> EntryKind {
    let path = &file.path;
    let may_have_only_keys = is_named_like_credentials(path) && file.bytes <= MAX_CREDENTIALS_BYTES;
    if hint == NameHint::Backup || (hint > NameHint::NotBackup && !may_have_only_keys) {
        EntryKind::Locked(needs)
    } else if hint >= NameHint::Possible || is_named_as_data(path) {
        // An archive of the certificates may have the db in it too.
        EntryKind::Ambiguous(Some(needs))
    } else {
        EntryKind::FileWithoutEtcdData
    }
}

/// Whether an empty or zeroed file at `path` is a failed backup, and not a marker such as
/// `backup.done` or a temporary file of etcd. `hint` says how strongly its name suggests a backup.
/// The lowest, `NotBackup`, is for names of logs, checksums and the like.
fn should_have_bytes(path: &Path, hint: NameHint) -> bool {
    hint >= NameHint::Likely
        || (hint > NameHint::NotBackup
            && looks_like_failed_backup(path)
            && !has_temporary_db_name(path))
}

/// Whether the name of `path` is one under which people put a db or a WAL segment aside, such as
/// `db.bak`. Hidden files and names such as `db.sha256` or `db.log` only describe data, and etcd's
/// own temporary copies do not count either.
fn is_named_as_data(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let has_word = name.split(['.', '-', '_']).any(|word| matches!(word, "db" | "wal"));
    let is_about_data = name.starts_with('.') || has_non_backup_extension(path);
    (has_word || NameHint::of(path) == NameHint::Backup)
        && !is_about_data
        && !has_temporary_db_name(path)
}

/// Whether the folder at `path` has a name that etcdsnap, or the steps that it printed, gave to
/// data that is not in use: `etcdsnap-new*` for staged data, or a name such as
/// `member.old-20261128T043000Z` for data that was replaced.
pub(super) fn is_set_aside(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    if name.starts_with("etcdsnap-new") {
        return true;
    }

    let rest = ["etcdsnap-", "member.", "wal."].iter().find_map(|prefix| name.strip_prefix(prefix));
    let Some(("old" | "undone", time)) = rest.and_then(|rest| rest.split_once('-')) else {
        return false;
    };
    // Compare only the shape of the timestamp.
    time.replace(|c: char| c.is_ascii_digit(), "0").starts_with("00000000T000000Z")
}

#[cfg(test)]
mod tests {
    use super::{EntryKind::*, *};
    use crate::base::time::Time;

    const KEY: EntryKind = Locked(Needs::Key);

    /// Classifies a file that lies beside the backup `night-20261229`.
    fn kind(name: &str, bytes: u64, content: Result<Holds, FlattenedError>) -> EntryKind {
        let file = |name: &str, bytes, content| ReadFile {
            stored: Stored { path: name.into(), bytes, modified: Time::from_seconds(0) },
            content,
        };
        let files = vec![file(name, bytes, content), file("night-20261229", 1, Ok(Holds::Backup))];
        classify_files(files, Path::new("")).remove(0).kind
    }

    #[test]
    fn only_our_own_names_count_as_set_aside() {
        for (name, expected) in [
            ("etcdsnap-old-20261229T050907Z", true),
            ("etcdsnap-old-20261229T050907Z-2", true),
            ("etcdsnap-new.tmp-17", true),
            ("member.old-20261229T050907Z", true),
            ("wal.undone-20261229T050907Z", true),
            ("member.old", false),
            ("member.old-2026-12-29", false),
            ("member.bak-20261229T050907Z", false),
        ] {
            assert_eq!(is_set_aside(name.as_ref()), expected, "{name}");
        }
    }

    #[test]
    fn the_content_decides_first_then_the_series_and_the_name_last() {
        for (name, content, bytes, expected) in [
            ("notes.txt", Holds::Backup, 1 << 20, Backup),
            ("snapshot.db.part", Holds::Backup, 1 << 20, UnfinishedBackup),
            ("snapshot.db.part", Holds::Other, 0, FileWithoutEtcdData),
            ("etcd-20261230.age", Holds::Secret, 9000, KEY),
            ("backup-20261230.age", Holds::Secret, 9000, KEY),
            ("cluster", Holds::Secret, 9000, KEY),
            ("etcd-pki.tar.age", Holds::Secret, 9000, Ambiguous(Some(Needs::Key))),
            ("notes.txt.age", Holds::Secret, 9000, FileWithoutEtcdData),
            ("a.db.zst.age.node.tar.zst.age", Holds::Secret, 40_000, FileWithoutEtcdData),
            ("night-20261230", Holds::Other, 9000, Ruined),
            ("night-20261230", Holds::Blank, 0, Empty),
            ("other-20261230", Holds::Unknown, 9000, FileWithoutEtcdData),
            ("backup-20261230", Holds::Unknown, 9000, Ruined),
            ("monday.tar.gz", Holds::Unknown, 9000, Ruined),
            ("grafana.db", Holds::Sqlite, 9000, Foreign),
            ("db.sqlite3", Holds::Sqlite, 9000, FileWithoutEtcdData),
            ("db.bak", Holds::Unknown, 1 << 20, Ambiguous(None)),
            ("pre-upgrade.snap", Holds::Blank, 0, Empty),
            ("prod-cp1.bak", Holds::Blank, 9000, Ruined),
            ("etcd-snapshot-cp1-1798000000", Holds::Unknown, 9000, Ruined),
            ("etcd-with-certs.tar.age", Holds::Secret, 9000, KEY),
            ("etcd-pki.tar.age", Holds::Secret, 9 << 20, KEY),
            ("postgres-2026-12-25.sql.gz.age", Holds::Secret, 9000, FileWithoutEtcdData),
            ("etcd-backup-ok", Holds::Blank, 0, FileWithoutEtcdData),
            ("backup.done", Holds::Blank, 0, FileWithoutEtcdData),
            ("ballast-1", Holds::Blank, 1 << 30, FileWithoutEtcdData),
            ("snapshot.db.sha256", Holds::Unknown, 77, FileWithoutEtcdData),
            ("pki.tar.gz", Holds::Other, 9000, FileWithoutEtcdData),
            ("0.tmp", Holds::Blank, 64_000_000, FileWithoutEtcdData),
        ] {
            assert_eq!(kind(name, bytes, Ok(content)), expected, "{name}");
        }
    }

    #[test]
    fn an_unread_file_may_hold_data_unless_it_is_small_and_has_another_name() {
        for (name, bytes, expected) in
            [("server.key", 1675, false), ("copy", 1 << 20, true), ("a.db", 100, true)]
        {
            let entry = Entry::new(
                name.into(),
                kind(name, bytes, Err(FlattenedError::new("denied", None))),
            );
            assert_eq!(entry.may_hold_data(), expected, "{name}");
        }
    }
}
