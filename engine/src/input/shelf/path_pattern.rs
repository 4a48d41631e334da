//! Masks the parts of a path that change from one backup to the next.
//!
//! The path is split into tokens, each only of digits, of letters, or of other characters.

use std::path::Path;

use super::dates::is_month_or_weekday;

/// A CronJob numbers its Jobs with eight digits, and the random suffix of the pod follows that
/// number.
const CRON_JOB_NUMBER_LEN: usize = 8;

/// Replaces the parts of `path` that change from one backup of a job to the next by `#`, so that
/// all its files get the same text: `etcd-2026-11-28.db` becomes `etcd-#-#-#.db`.
///
/// These parts are numbers, and the names of months and days. Numbers that identify the source
/// stay: those before the date, as in `cluster-2-20261128`, and a short one attached to a word, as
/// in `node2`.
pub(crate) fn mask_varying_parts(path: &Path) -> String {
    let path = path.to_string_lossy();
    let tokens: Vec<_> =
        path.as_bytes().chunk_by(is_same_character_class).map(String::from_utf8_lossy).collect();
    let tokens: Vec<&str> = tokens.iter().map(AsRef::as_ref).collect();
    let date_start = (0..tokens.len()).find(|start| starts_with_date(&tokens[*start..]));

    let mut pattern = String::new();
    let mut position = 0;
    while let Some(token) = tokens.get(position) {
        let previous_token = tokens[..position].last().copied().unwrap_or_default();
        let varies_between_backups = if is_number(token) {
            let is_host_or_cluster_number = date_start.is_some_and(|start| position < start);
            !is_host_or_cluster_number && !is_number_part_of_word(token, previous_token, &pattern)
        } else {
            is_month_or_weekday(token)
        };
        pattern.push_str(if varies_between_backups { "#" } else { token });
        position += 1;

        let may_precede_random_pod_suffix =
            varies_between_backups && token.len() == CRON_JOB_NUMBER_LEN;
        if may_precede_random_pod_suffix {
            position += count_pod_suffix_tokens(&tokens[position..]);
        }
    }
    pattern
}

fn is_same_character_class(byte: &u8, next: &u8) -> bool {
    byte.is_ascii_digit() == next.is_ascii_digit()
        && byte.is_ascii_alphabetic() == next.is_ascii_alphabetic()
}

fn is_number(token: &str) -> bool {
    token.starts_with(|c: char| c.is_ascii_digit())
}

/// Whether `number` is a short one that is attached to a word, as in `node2`, and so identifies the
/// source.
fn is_number_part_of_word(number: &str, previous_token: &str, pattern_so_far: &str) -> bool {
    let follows_unmasked_letters =
        previous_token.starts_with(char::is_alphabetic) && !pattern_so_far.ends_with('#');
    // In `04h30` or `28T04`, the letter after a masked number is no word, so the next number is
    // masked too.
    let follows_time_unit =
        previous_token.len() == 1 && pattern_so_far.trim_end_matches(previous_token).ends_with('#');

    number.len() <= 2 && follows_unmasked_letters && !follows_time_unit
}

/// Whether `tokens` begin with a date. That has six or more digits, as in `20261128` or a Unix
/// time, or a year, a month and a day with separators.
fn starts_with_date(tokens: &[&str]) -> bool {
    const MIN_TIMESTAMP_LEN: usize = "YYMMDD".len();
    match tokens {
        [timestamp, ..] if is_number(timestamp) && timestamp.len() >= MIN_TIMESTAMP_LEN => true,
        [year, _, month, _, day, ..] => {
            year.len() == 4 && year.starts_with("20") && is_number(month) && is_number(day)
        }
        _ => false,
    }
}

/// Counts the leading `tokens` that form the suffix of a Job's pod: a dash and five random
/// characters. Returns 0 if there is no such suffix.
fn count_pod_suffix_tokens(tokens: &[&str]) -> usize {
    const POD_SUFFIX_LEN: usize = 5;
    const POD_SUFFIX_ALPHABET: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";

    let Some((&"-", after_dash)) = tokens.split_first() else { return 0 };
    let is_alphanumeric = |token: &&str| token.starts_with(|c: char| c.is_ascii_alphanumeric());
    let suffix_tokens = Vec::from_iter(after_dash.iter().copied().take_while(is_alphanumeric));

    let suffix = suffix_tokens.concat();
    let is_pod_suffix = suffix.len() == POD_SUFFIX_LEN
        && suffix.bytes().all(|byte| POD_SUFFIX_ALPHABET.contains(&byte));
    // The dash is a token too.
    if is_pod_suffix { 1 + suffix_tokens.len() } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_of_one_series_have_one_shape() {
        let pattern_of = |path: &str| mask_varying_parts(Path::new(path));
        for (earlier, later) in [
            ("etcd-snapshot-n1-1795841060", "etcd-snapshot-n1-1795884260"),
            (
                "2026-11-28T04:44:20Z-000001/etcd.backup.gz",
                "2026-12-01T14:00:00Z-000002/etcd.backup.gz",
            ),
            ("etcd-Nov-30.tgz", "etcd-Dec-01.tgz"),
            ("30-11-2026.db", "01-12-2026.db"),
            ("etcd-backup-29930680-x7k2p.db", "etcd-backup-29932120-bbbbq.db"),
        ] {
            assert_eq!(pattern_of(earlier), pattern_of(later));
        }

        assert_ne!(pattern_of("cluster1/db-2026-11-28"), pattern_of("cluster2/db-2026-11-28"));
        assert_ne!(pattern_of("cluster-1-2026-11-28.age"), pattern_of("cluster-2-2026-11-28.age"));
        assert_ne!(pattern_of("n0.tar"), pattern_of("n1.tar"));
        assert_ne!(pattern_of("etcd-20261128-green.db"), pattern_of("etcd-20261128-black.db"));
    }
}
