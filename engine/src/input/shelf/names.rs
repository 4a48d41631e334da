//! What the name of a file says. Only its content makes a file a backup, but only its name shows that a ruined file was one.

use std::path::Path;

use crate::{
    base::{staging::final_name, time::Time},
    input::archive::{has_packed_extension, inner_extension, promises_backup},
};

/// What the name of a file promises, from the least to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum NameHint {
    /// Something else, such as a log, a checksum or a hidden file.
    Other,
    /// Nothing.
    Silent,
    /// Nothing, but backups are often named like this.
    Possible,
    /// A packed file, or a backup of a certain day.
    Likely,
    /// A backup.
    Backup,
}

/// The words that the names of backups often have.
const BACKUP_WORDS: [&str; 4] = ["snap", "backup", "etcd", "db"];

/// The extensions that people give to backups, besides `db`, `snapshot` and those of packed files.
const BACKUP_EXTENSIONS: [&str; 7] = ["backup", "bak", "dump", "enc", "etcd", "gpg", "snap"];

/// The words in the names of the empty files that a job leaves to show its state.
const MARKER_WORDS: [&str; 9] =
    ["complete", "done", "failed", "flag", "last", "ok", "ready", "running", "success"];

/// The extensions of files that hold no backup.
const OTHER: [&str; 27] = [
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
    /// What the name of `path` promises about the content, once that is unpacked. From the weakest to the strongest, the results are
    /// `Other`, `Silent`, `Possible`, `Likely` and `Backup`. A name that speaks of certificates or secrets is at most `Possible`,
    /// unless its extension is that of a db.
    pub fn of(path: &Path) -> Self {
        let name = lower_name(path);
        let has_other_content = inner_extension(&name).is_some_and(|inner| OTHER.contains(&inner));
        let (stem, extension) = name.split_once('.').unwrap_or((&name, ""));
        let is_dated_backup = has_backup_word(stem)
            && has_date(path)
            && (extension.is_empty() || BACKUP_EXTENSIONS.contains(&extension));
        if promises_backup(&name) {
            Self::Backup
        } else if has_other_content || name.starts_with('.') {
            Self::Other
        } else if (has_packed_extension(path) || is_dated_backup) && !is_about_keys(path) {
            Self::Likely
        } else if has_packed_extension(path)
            || has_backup_word(&name)
            || name.contains(|letter: char| letter.is_ascii_digit())
        {
            Self::Possible
        } else {
            Self::Silent
        }
    }
}

/// Whether an empty or zeroed file at `path` is a failed backup by its name, and not a marker such as `backup.done`.
pub(crate) fn may_name_failed_backup(path: &Path) -> bool {
    let name = lower_name(path);
    let extension = name.rsplit_once('.').map_or("", |(_, extension)| extension);
    let speaks_of_backup = has_backup_word(&name)
        || has_date(path)
        || has_packed_extension(path)
        || BACKUP_EXTENSIONS.contains(&extension);
    speaks_of_backup && !words_of(&name).any(|word| MARKER_WORDS.contains(&word))
}

fn has_backup_word(name: &str) -> bool {
    BACKUP_WORDS.iter().any(|word| name.contains(word))
}

/// Whether the name of `path` has a date with its year first, or a Unix time as k3s writes it.
fn has_date(path: &Path) -> bool {
    let name = lower_name(path);
    let mut numbers = name.split(|letter: char| !letter.is_ascii_digit());
    named_day(path).is_some() || numbers.any(|number| number.len() == 10)
}

fn words_of(name: &str) -> impl Iterator<Item = &str> {
    name.split(|letter: char| !letter.is_ascii_alphabetic())
}

/// Whether the name of `path` speaks only of certificates or secrets, which people keep beside their backups. `etcd-pki.tar` does,
/// and `etcd-with-pki.tar` does not.
pub(crate) fn is_about_keys(path: &Path) -> bool {
    let name = lower_name(path);
    let names_keys = |word: &str| {
        let singular = word.strip_suffix('s').unwrap_or(word);
        word == "tls"
            || matches!(singular, "pki" | "cert" | "certificate" | "ssl" | "key" | "secret")
    };
    let names_more = |word: &str| matches!(word, "and" | "with" | "db" | "data" | "snapshot");
    words_of(&name).any(names_keys) && !words_of(&name).any(names_more)
}

/// Whether `path` has the temporary name under which etcdctl or etcdsnap writes a backup.
pub(crate) fn is_unfinished(path: &Path) -> bool {
    path.file_name().and_then(final_name).is_some()
        || path.extension().is_some_and(|extension| extension == "part")
}

/// Whether the name ends like that of a log file, a checksum, settings or a certificate.
pub(crate) fn has_other_extension(path: &Path) -> bool {
    lower_name(path).split('.').skip(1).any(|extension| OTHER.contains(&extension))
}

fn lower_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().to_ascii_lowercase()
}

/// Replaces the parts of `path` that change from one backup of a job to the next by `#`, so that all its files get the same text:
/// `etcd-2026-11-28.db` becomes `etcd-#-#-#.db`.
///
/// These parts are numbers, and the names of months and days. Numbers that identify the source stay: those before the date, as in
/// `cluster-2-20261128`, and a short one attached to a word, as in `node2`.
pub(crate) fn shape(path: &Path) -> String {
    let path = path.to_string_lossy();
    let runs =
        path.as_bytes().chunk_by(|one, next| character_class(*one) == character_class(*next));
    let runs: Vec<_> = runs.map(String::from_utf8_lossy).collect();
    let runs: Vec<&str> = runs.iter().map(AsRef::as_ref).collect();
    let date_start = (0..runs.len())
        .find(|position| runs.get(*position..).is_some_and(begins_date))
        .unwrap_or(0);
    let (mut shape, mut position) = (String::new(), 0);
    while let Some(run) = runs.get(position) {
        let previous_run = position
            .checked_sub(1)
            .and_then(|position| runs.get(position))
            .copied()
            .unwrap_or_default();
        // In `04h30` or `28T04`, the letter after a replaced number is no word, so the next number is replaced too.
        let is_unit =
            previous_run.len() == 1 && shape.trim_end_matches(previous_run).ends_with('#');
        let is_in_word = run.len() <= 2
            && previous_run.starts_with(char::is_alphabetic)
            && !is_unit
            && !shape.ends_with('#');
        let is_variable = if is_number(run) {
            position >= date_start && !is_in_word
        } else {
            is_month_or_weekday(run)
        };
        shape.push_str(if is_variable { "#" } else { run });
        position += 1;
        // A CronJob numbers its Jobs with eight digits, and the random suffix of the pod follows that number.
        if is_variable && run.len() == 8 {
            position += pod_suffix_runs(runs.get(position..).unwrap_or_default());
        }
    }
    shape
}

/// Whether `byte` is a digit, and whether it is a letter. A path is split wherever this changes.
fn character_class(byte: u8) -> (bool, bool) {
    (byte.is_ascii_digit(), byte.is_ascii_alphabetic())
}

/// Whether `run`, a piece of a path that has either only digits or none, is a number.
fn is_number(run: &str) -> bool {
    run.starts_with(|c: char| c.is_ascii_digit())
}

/// `runs` are the pieces of a path, each only of digits, of letters, or of other characters. Returns whether they begin with a date:
/// six or more digits, as in `20261128` or a Unix time, or a year, a month and a day with separators.
fn begins_date(runs: &[&str]) -> bool {
    match runs {
        [long, ..] if is_number(long) && long.len() >= 6 => true,
        [year, _, month, _, day, ..] => {
            year.len() == 4 && year.starts_with("20") && is_number(month) && is_number(day)
        }
        _ => false,
    }
}

/// The order of the numbers in a date.
#[derive(Clone, Copy)]
pub(crate) enum DateOrder {
    YearMonthDay,
    DayMonthYear,
    MonthDayYear,
}

impl DateOrder {
    pub const ALL: [Self; 3] = [Self::YearMonthDay, Self::DayMonthYear, Self::MonthDayYear];

    /// The beginning of the day that the first of these `numbers` name, in this order.
    fn day_at_start(self, numbers: &[&str]) -> Option<Time> {
        let (year, month, day) = match (self, numbers) {
            (Self::YearMonthDay, [all, ..]) if [8, 12, 14].contains(&all.len()) => {
                (all.get(..4)?, all.get(4..6)?, all.get(6..8)?)
            }
            (Self::YearMonthDay, [year, month, day, ..])
            | (Self::DayMonthYear, [day, month, year, ..])
            | (Self::MonthDayYear, [month, day, year, ..]) => (*year, *month, *day),
            _ => return None,
        };
        if [year.len(), month.len(), day.len()] != [4, 2, 2] || !year.starts_with("20") {
            return None;
        }
        Time::parse(&format!("{year}-{month}-{day}T00:00:00Z"))
    }
}

/// The beginning of each day that `text` names in this `order`.
fn days_in(text: &str, order: DateOrder) -> Vec<Time> {
    let numbers = Vec::from_iter(text.split(|letter: char| !letter.is_ascii_digit()));
    (0..numbers.len()).filter_map(|start| order.day_at_start(&numbers[start..])).collect()
}

/// The beginning of the day in the file's name, if its year comes first.
pub(crate) fn named_day(path: &Path) -> Option<Time> {
    days_in(&lower_name(path), DateOrder::YearMonthDay).first().copied()
}

/// The beginning of the last day that `path` names in this `order`, in the file's name or in that of a folder.
pub(crate) fn day_in_path(path: &Path, order: DateOrder) -> Option<Time> {
    days_in(&path.to_string_lossy(), order).last().copied()
}

/// Whether `word` is the English name of a month or a weekday, or its first three letters, as dates in file names have them.
pub(super) fn is_month_or_weekday(word: &str) -> bool {
    const NAMES: &str = "january february march april may june july august september october november december \
                         monday tuesday wednesday thursday friday saturday sunday";
    NAMES.split(' ').any(|name| {
        [Some(name), name.get(..3)].iter().flatten().any(|it| it.eq_ignore_ascii_case(word))
    })
}

/// Kubernetes names the pod of a Job after that Job, with a dash and five random characters. If the `runs` of letters, digits and other
/// characters begin with such a suffix, returns how many runs it has, and otherwise 0.
fn pod_suffix_runs(runs: &[&str]) -> usize {
    let Some((&"-", rest)) = runs.split_first() else { return 0 };
    let word: Vec<&str> = rest
        .iter()
        .copied()
        .take_while(|run| run.starts_with(|c: char| c.is_ascii_alphanumeric()))
        .collect();
    let is_random = |end: String| {
        end.len() == 5 && end.bytes().all(|byte| b"bcdfghjklmnpqrstvwxz2456789".contains(&byte))
    };
    if is_random(word.concat()) { word.len() + 1 } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_of_one_series_have_one_shape() {
        let of = |path: &str| shape(Path::new(path));
        for (one, other) in [
            ("etcd-snapshot-n1-1795841060", "etcd-snapshot-n1-1795884260"),
            (
                "2026-11-28T04:44:20Z-000001/etcd.backup.gz",
                "2026-12-01T14:00:00Z-000002/etcd.backup.gz",
            ),
            ("etcd-Nov-30.tgz", "etcd-Dec-01.tgz"),
            ("30-11-2026.db", "01-12-2026.db"),
            ("etcd-backup-29930680-x7k2p.db", "etcd-backup-29932120-bbbbq.db"),
        ] {
            assert_eq!(of(one), of(other));
        }
        assert_ne!(of("cluster1/db-2026-11-28"), of("cluster2/db-2026-11-28"));
        assert_ne!(of("cluster-1-2026-11-28.age"), of("cluster-2-2026-11-28.age"));
        assert_ne!(of("n0.tar"), of("n1.tar"));
        assert_ne!(of("etcd-20261128-green.db"), of("etcd-20261128-black.db"));
    }

    #[test]
    fn a_name_promises_by_its_innermost_extension() {
        for (name, promise) in [
            ("night.db.zst.age", NameHint::Backup),
            ("on-demand-node.example.org-1795841060", NameHint::Possible),
            ("monday.tar.gz", NameHint::Likely),
            ("etcd-2026-12-30.backup", NameHint::Likely),
            ("pki.tar.gz", NameHint::Possible),
            ("backup.log.1.gz", NameHint::Other),
            ("._night.db", NameHint::Other),
            ("_SUCCESS", NameHint::Silent),
        ] {
            assert_eq!(NameHint::of(Path::new(name)), promise, "{name}");
        }
    }
}
