//! What the name of a file says. Only its content makes a file a backup, but only its name shows
//! that a ruined file was one.

use std::path::Path;

use super::day_in_file_name;
use crate::{
    base::staging::final_name,
    input::archive::{has_backup_extension, has_packed_extension, inner_extension},
};

/// What the name of a file promises, from the least to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum NameHint {
    /// Something else, such as a log, a checksum or a hidden file.
    NotBackup,
    /// The name says nothing.
    NoHint,
    /// The name promises nothing, but backups are often named like this.
    Possible,
    /// A packed file, or a backup of a certain day.
    Likely,
    /// A backup.
    Backup,
}

/// The words that the names of backups often have.
const BACKUP_WORDS: [&str; 4] = ["snap", "backup", "etcd", "db"];

/// The extensions that people give to backups, besides `db`, `snapshot` and those of packed files.
const GENERIC_BACKUP_EXTENSIONS: [&str; 7] =
    ["backup", "bak", "dump", "enc", "etcd", "gpg", "snap"];

/// The words in the names of the empty files that a job leaves to show its state.
const JOB_STATUS_WORDS: [&str; 9] =
    ["complete", "done", "failed", "flag", "last", "ok", "ready", "running", "success"];

const NON_BACKUP_EXTENSIONS: [&str; 27] = [
    "asc",
    "conf",
    "crt",
    "err",
    "json",
    "key",
    "lock",
    "log",
    "md",
    "md5",
    "md5sum",
    "meta",
    "out",
    "pem",
    "pid",
    "prom",
    "sh",
    "sha1",
    "sha256",
    "sha256sum",
    "sha512",
    "sig",
    "sql",
    "tmp",
    "txt",
    "yaml",
    "yml",
];

impl NameHint {
    /// What the name of `path` promises about the content, once that is unpacked. A name that
    /// speaks of certificates or secrets is at most `Possible`, unless its extension is that of a
    /// db.
    pub fn of(path: &Path) -> Self {
        let name = lowercase_file_name(path);
        let has_non_backup_extension =
            inner_extension(&name).is_some_and(|inner| NON_BACKUP_EXTENSIONS.contains(&inner));
        let (stem, extension) = name.split_once('.').unwrap_or((&name, ""));
        let is_dated_backup = has_backup_word(stem)
            && has_date(path)
            && (extension.is_empty() || GENERIC_BACKUP_EXTENSIONS.contains(&extension));

        let ends_in_db_or_snapshot = has_backup_extension(&name);
        let is_hidden = name.starts_with('.');
        let has_digit = name.contains(|c: char| c.is_ascii_digit());
        if ends_in_db_or_snapshot {
            Self::Backup
        } else if has_non_backup_extension || is_hidden {
            Self::NotBackup
        } else if (has_packed_extension(path) || is_dated_backup)
            && !is_named_like_credentials(path)
        {
            Self::Likely
        } else if has_packed_extension(path) || has_backup_word(&name) || has_digit {
            Self::Possible
        } else {
            Self::NoHint
        }
    }
}

/// Whether an empty or zeroed file at `path` is a failed backup by its name, and not a marker such
/// as `backup.done`.
pub(crate) fn looks_like_failed_backup(path: &Path) -> bool {
    let name = lowercase_file_name(path);
    let extension = name.rsplit_once('.').map_or("", |(_, extension)| extension);
    let looks_like_backup = has_backup_word(&name)
        || has_date(path)
        || has_packed_extension(path)
        || GENERIC_BACKUP_EXTENSIONS.contains(&extension);
    let is_status_marker = words_of(&name).any(|word| JOB_STATUS_WORDS.contains(&word));

    looks_like_backup && !is_status_marker
}

fn has_backup_word(name: &str) -> bool {
    BACKUP_WORDS.iter().any(|word| name.contains(word))
}

/// Whether the name of `path` has a date with its year first, or a Unix time as k3s writes it.
fn has_date(path: &Path) -> bool {
    let name = lowercase_file_name(path);
    let mut numbers = name.split(|c: char| !c.is_ascii_digit());
    let is_unix_time = |number: &str| number.len() == 10;
    day_in_file_name(path).is_some() || numbers.any(is_unix_time)
}

fn words_of(name: &str) -> impl Iterator<Item = &str> {
    name.split(|c: char| !c.is_ascii_alphabetic())
}

/// Whether the name of `path` speaks only of certificates or secrets, which people keep beside
/// their backups. `etcd-pki.tar` does, and `etcd-with-pki.tar` does not.
pub(crate) fn is_named_like_credentials(path: &Path) -> bool {
    let name = lowercase_file_name(path);
    let suggests_credentials = |word: &str| {
        let singular = word.trim_suffix('s');
        word == "tls"
            || matches!(singular, "pki" | "cert" | "certificate" | "ssl" | "key" | "secret")
    };
    let suggests_other_content =
        |word: &str| matches!(word, "and" | "with" | "db" | "data" | "snapshot");

    words_of(&name).any(suggests_credentials) && !words_of(&name).any(suggests_other_content)
}

/// Whether `path` has the temporary name under which etcdctl or etcdsnap writes a backup.
pub(crate) fn is_unfinished(path: &Path) -> bool {
    let has_staging_suffix = path.file_name().and_then(final_name).is_some();
    has_staging_suffix || path.extension().is_some_and(|extension| extension == "part")
}

/// Whether the name ends like that of a log file, a checksum, settings or a certificate.
pub(crate) fn has_non_backup_extension(path: &Path) -> bool {
    lowercase_file_name(path)
        .split('.')
        .skip(1)
        .any(|extension| NON_BACKUP_EXTENSIONS.contains(&extension))
}

fn lowercase_file_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_promises_by_its_innermost_extension() {
        for (name, expected_hint) in [
            ("night.db.zst.age", NameHint::Backup),
            ("on-demand-node.example.org-1795841060", NameHint::Possible),
            ("monday.tar.gz", NameHint::Likely),
            ("etcd-2026-12-30.backup", NameHint::Likely),
            ("pki.tar.gz", NameHint::Possible),
            ("backup.log.1.gz", NameHint::NotBackup),
            ("._night.db", NameHint::NotBackup),
            ("_SUCCESS", NameHint::NoHint),
        ] {
            assert_eq!(NameHint::of(Path::new(name)), expected_hint, "{name}");
        }
    }
}
