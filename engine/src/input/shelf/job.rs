//! Determines which job wrote a backup, and which shard verifies that job. Both follow from the
//! path alone. A *job* is a recurring task that writes backups, such as a cron job.

use std::{
    hash::Hasher as _,
    path::{Path, PathBuf},
    str::FromStr,
};

use siphasher::sip::SipHasher13;

use super::{
    FullOrDeltaSnapshotName, GeneratedName, dates::is_month_or_weekday, mask_varying_parts,
    original_path_of_kept,
};
use crate::input::archive::has_packed_extension;

/// The pattern that all full and delta snapshots of etcd-backup-restore share.
const DELTA_CHAIN_PATTERN: &str = "Full-#";
const MAX_WEEKS_IN_YEAR: u8 = 53;
const MAX_DAYS_IN_MONTH: u8 = 31;

/// Returns a path that is the same for all backups of one job, with `#` in place of the parts that
/// vary. A number in a folder tells clusters apart and stays, unless it is a part of a date.
pub(crate) fn backup_job_pattern(path: &Path) -> PathBuf {
    if let Some(original) = original_path_of_kept(path) {
        return backup_job_pattern(&original);
    }

    let file_pattern = if GeneratedName::of(path).is_some() {
        GeneratedName::PATTERN.to_owned()
    } else if FullOrDeltaSnapshotName::parse(path).is_some() {
        DELTA_CHAIN_PATTERN.to_owned()
    } else {
        mask_date(&path.file_name().unwrap_or_default().to_string_lossy())
    };
    mask_dates_in_parent_dirs(path).join(file_pattern)
}

/// The folder of `path` with its dates masked. A date may span several folders, as in `2026/11/28`.
fn mask_dates_in_parent_dirs(path: &Path) -> PathBuf {
    let dir_names =
        Vec::from_iter(path.parent().into_iter().flatten().map(|name| name.to_string_lossy()));

    let mut dir_pattern = PathBuf::new();
    let mut is_part_of_date = false;
    for (depth, dir_name) in dir_names.iter().enumerate() {
        let subdir_name = dir_names.get(depth + 1).map_or("", |name| name);
        let continues_date_of_parent = is_part_of_date && has_numeric_value(dir_name);
        is_part_of_date = continues_date_of_parent || is_dated_directory(dir_name, subdir_name);
        dir_pattern.push(if is_part_of_date { mask_date(dir_name) } else { dir_name.to_string() });
    }
    dir_pattern
}

/// Whether a folder is named by a number, as in `11`, `04:30` and `day=29`.
fn has_numeric_value(dir_name: &str) -> bool {
    let value = dir_name.rsplit_once('=').map_or(dir_name, |(_key, value)| value);
    value.bytes().all(|byte| byte.is_ascii_digit() || b"-_:".contains(&byte))
}

/// Masks the date in `name`, to get what a job's names have in common. Unlike
/// [`mask_varying_parts`], it keeps every number that may tell two clusters apart: one job too many
/// raises an alarm, but one too few hides a dead cluster.
fn mask_date(name: &str) -> String {
    let name = strip_compression_and_rotation(name);
    let words = Vec::from_iter(name.split_inclusive(is_separator));
    let Some(date_start) = (0..words.len()).find(|start| words_start_with_date(&words[*start..]))
    else {
        return mask_varying_parts(name.as_ref());
    };
    let (before_date, from_date) = words.split_at(date_start);

    let mut pattern = String::new();
    for word in before_date {
        pattern += if is_month_or_weekday(without_separator(word)) { "#" } else { word };
    }

    // The first word belongs to the date, even if it begins with a letter.
    let date_words_after_first =
        from_date.iter().skip(1).take_while(|word| !is_word_outside_date(word)).count();
    let date_len = 1 + date_words_after_first;
    let (date, after_date) = from_date.split_at(date_len);
    match after_date.iter().rposition(|word| may_identify_cluster(word)) {
        Some(last_identifying_number) => {
            let (cluster_label, suffix) = after_date.split_at(last_identifying_number + 1);
            pattern + &mask_words(date) + &cluster_label.concat() + &mask_words(suffix)
        }
        None => pattern + &mask_words(from_date),
    }
}

/// Removes suffixes such as `.gz` and `.1`, which scripts add to older backups.
fn strip_compression_and_rotation(mut name: &str) -> &str {
    while let Some((stem, _extension)) = name.rsplit_once('.')
        && (has_packed_extension(name.as_ref()) || has_rotation_suffix(name))
    {
        name = stem;
    }
    name
}

fn is_separator(character: char) -> bool {
    !character.is_ascii_alphanumeric()
}

fn without_separator(word: &str) -> &str {
    word.trim_end_matches(is_separator)
}

fn words_start_with_date(words: &[&str]) -> bool {
    const MAX_WORDS_IN_DATE: usize = 3;

    let first_has_digit =
        words.first().is_some_and(|word| word.contains(|c: char| c.is_ascii_digit()));
    if !first_has_digit {
        return false;
    }

    let possible_date = String::from_iter(words.iter().copied().take(MAX_WORDS_IN_DATE));
    numbers_start_with_date(&numbers_in(&possible_date))
}

/// Whether `word` ends a date: it begins with a letter, and is neither a month, a weekday nor the
/// prefix of a time or revision.
fn is_word_outside_date(word: &str) -> bool {
    const TIME_AND_REVISION_PREFIXES: [&str; 2] = ["at", "rev"];
    let word = without_separator(word);
    word.starts_with(char::is_alphabetic)
        && !is_month_or_weekday(word)
        && !TIME_AND_REVISION_PREFIXES.contains(&word)
}

/// Whether `word` is a short number, such as that of a cluster or an octet of an IP address.
fn may_identify_cluster(word: &str) -> bool {
    let word = without_separator(word);
    word.len() <= 3 && word.parse::<u16>().is_ok()
}

/// Joins `words`, and masks the parts that vary.
fn mask_words(words: &[&str]) -> String {
    // `2026-W48` becomes `2026W48`, so that the week is masked and not kept as part of a word.
    let joined = words.concat().replace("-W", "W");
    mask_varying_parts(joined.as_ref())
}

/// Whether `name` ends in a rotation counter, as `daily.0` and `night.db.1` do. An IP address does
/// not count.
fn has_rotation_suffix(name: &str) -> bool {
    let Some((stem, suffix)) = name.rsplit_once('.') else { return false };
    let follows_word = stem.ends_with(char::is_alphabetic);
    let is_small_counter = suffix.len() <= 2 && suffix.parse::<u8>().is_ok();
    follows_word && is_small_counter
}

fn numbers_in(text: &str) -> Vec<&str> {
    text.split(|c: char| !c.is_ascii_digit()).filter(|digits| !digits.is_empty()).collect()
}

/// Whether `numbers` begin with a year and a month or week, with a day and a month in either order
/// and a year, or with a timestamp.
fn numbers_start_with_date(numbers: &[&str]) -> bool {
    let is_year = |number: &str| number.len() == 4 && number.starts_with("20");
    let is_month_or_week = |number| is_two_digits_up_to(number, MAX_WEEKS_IN_YEAR);
    let is_day_or_month = |number| is_two_digits_up_to(number, MAX_DAYS_IN_MONTH);

    match *numbers {
        [year, second, ..] if is_year(year) => is_month_or_week(second),
        [first, second, year, ..] if is_year(year) && is_day_or_month(first) => {
            is_day_or_month(second)
        }
        [timestamp, ..] => is_unix_time(timestamp) || is_compact_date(timestamp),
        [] => false,
    }
}

fn is_two_digits_up_to(digits: &str, max: u8) -> bool {
    digits.len() == 2 && digits.parse().is_ok_and(|number: u8| (1..=max).contains(&number))
}

/// Whether `digits` look like a Unix time in seconds or milliseconds.
fn is_unix_time(digits: &str) -> bool {
    let is_seconds_or_millis = matches!(digits.len(), 10 | 13);
    let is_between_2001_and_2033 = digits.starts_with('1');
    is_seconds_or_millis && is_between_2001_and_2033
}

/// Whether `digits` are a date such as `20261228`, perhaps followed by the hour, the minute and the
/// second.
fn is_compact_date(digits: &str) -> bool {
    let has_timestamp_len = matches!(digits.len(), 8 | 10 | 12 | 14);
    has_timestamp_len
        && digits.starts_with("20")
        && digits.get(4..6).is_some_and(|month| is_two_digits_up_to(month, 12))
        && digits.get(6..8).is_some_and(|day| is_two_digits_up_to(day, MAX_DAYS_IN_MONTH))
}

/// Whether the `name` of a folder changes with time. A year alone only counts if `subdir_name` is
/// its month.
fn is_dated_directory(name: &str, subdir_name: &str) -> bool {
    let year_and_month =
        [name.trim_start_matches("year="), subdir_name.trim_start_matches("month=")];
    let numbers = numbers_in(name);
    let is_year_above_month = numbers_start_with_date(&year_and_month);
    let contains_date = (0..numbers.len()).any(|start| numbers_start_with_date(&numbers[start..]));

    is_month_or_weekday(name) || has_rotation_suffix(name) || is_year_above_month || contains_date
}

/// One of several equal shares of the jobs on a shelf, written as `I/N`. A job keeps its shard when
/// others come and go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shard {
    index: u64,
    count: u64,
}

impl Shard {
    /// Whether the job with this pattern belongs to this shard.
    pub(crate) fn contains(self, backup_job_pattern: &Path) -> bool {
        // Shards may run different releases, so this hash must never change.
        let mut hasher = SipHasher13::new();
        for component in backup_job_pattern {
            hasher.write(component.as_encoded_bytes());
            hasher.write(b"/");
        }
        hasher.finish() % self.count == self.index
    }
}

impl FromStr for Shard {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let Some((index, count)) = text.split_once('/')
            && let Ok(index) = index.parse::<u64>()
            && let Ok(count) = count.parse()
            && index < count
        {
            return Ok(Self { index, count });
        }
        Err("expected I/N with I less than N, such as 0/8 to 7/8")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_vary_within_a_job_and_the_numbers_of_clusters_do_not() {
        for (path, other_path, is_same_series) in [
            ("etcd-snapshot-n1-1795841060", "etcd-snapshot-n1-1795884260", true),
            ("etcd-2026-12-28_02-00.db", "etcd-2026-12-26_03-10.db.gz", true),
            ("etcd-backup-29930680-x7k2p.db", "etcd-backup-29932120-bbbbq.db", true),
            ("daily.0/s.db", "daily.1/s.db.1", true),
            ("2026-W48/mon-30-11-2026.db", "2026-W49/tue-08-12-2026.db", true),
            ("year=2026/month=11/day=29/s.db", "year=2027/month=01/day=02/s.db", true),
            ("etcd-20261228-k8s-1.db", "etcd-20261129-k8s-1.db", true),
            ("etcd-20261228-k8s-1.db", "etcd-20261228-k8s-2.db", false),
            ("etcd-100101-20261228.db", "etcd-100102-20261228.db", false),
            ("20261228-ip-10.0.1.11.db", "20261228-ip-10.0.1.12.db", false),
            ("10.0.1.11/s.db", "10.0.1.12/s.db", false),
            ("2026-12-28/cluster-1/s.db", "2026-12-28/cluster-2/s.db", false),
            ("c-11-2026-12-28.db", "c-12-2026-12-28.db", false),
        ] {
            let pattern = backup_job_pattern(path.as_ref());
            let other_pattern = backup_job_pattern(other_path.as_ref());
            assert_eq!(pattern == other_pattern, is_same_series, "{path}: {pattern:?}");
        }
    }
}
