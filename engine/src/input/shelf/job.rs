//! Which job wrote a backup, and which shard verifies that job. Both follow from the path alone.

use std::{
    hash::Hasher as _,
    path::{Path, PathBuf},
    str::FromStr,
};

use siphasher::sip::SipHasher13;

use super::{Link, Name, names::is_month_or_weekday, path_before_keeping, shape};
use crate::input::archive::has_packed_extension;

/// The folder of a backup with the pattern of its name. A number in a folder tells clusters apart, unless it is a part of a date.
pub(crate) fn job(path: &Path) -> PathBuf {
    if let Some(original) = path_before_keeping(path) {
        return job(&original);
    }

    let folders =
        Vec::from_iter(path.parent().into_iter().flatten().map(|it| it.to_string_lossy()));
    let (mut job, mut is_in_date) = (PathBuf::new(), false);
    for (at, name) in folders.iter().enumerate() {
        let is_number = name.rsplit('=').next().is_some_and(|it| {
            it.bytes().all(|byte| byte.is_ascii_digit() || b"-_:".contains(&byte))
        });
        is_in_date =
            is_in_date && is_number || is_dated(name, folders.get(at + 1).map_or("", |it| it));
        job.push(if is_in_date { pattern(name) } else { name.to_string() });
    }
    job.join(match () {
        () if Name::of(path).is_some() => Name::PATTERN.to_owned(),
        () if Link::of(path).is_some() => "Full-#".to_owned(),
        () => pattern(&path.file_name().unwrap_or_default().to_string_lossy()),
    })
}

/// What a job's names have in common. Unlike [`shape`], it keeps every number that may tell two clusters apart: one job too many
/// raises an alarm, but one too few hides a dead cluster.
fn pattern(mut name: &str) -> String {
    // Scripts compress and rotate older backups.
    while let Some((stem, _)) =
        name.rsplit_once('.').filter(|_| has_packed_extension(name.as_ref()) || is_rotated(name))
    {
        name = stem;
    }
    let words = Vec::from_iter(name.split_inclusive(|c: char| !c.is_ascii_alphanumeric()));
    let text =
        |from: usize, to: usize| words.get(from..to.min(words.len())).unwrap_or_default().concat();
    let bare = |at: usize| {
        text(at, at + 1).trim_end_matches(|c: char| !c.is_ascii_alphanumeric()).to_owned()
    };
    let begins_date = |at: &usize| {
        bare(*at).contains(|c: char| c.is_ascii_digit())
            && starts_with_date(&numbers(&text(*at, at + 3)))
    };
    let Some(date) = (0..words.len()).find(begins_date) else { return shape(name.as_ref()) };
    let is_label = |word: String| {
        word.starts_with(char::is_alphabetic)
            && !is_month_or_weekday(&word)
            && !["at", "rev"].contains(&word.as_str())
    };
    let label = (date + 1..words.len()).find(|at| is_label(bare(*at))).unwrap_or(words.len());
    let is_short = |word: String| word.len() <= 3 && word.parse::<u16>().is_ok();
    let head =
        String::from_iter((0..date).map(|at| {
            if is_month_or_weekday(&bare(at)) { "#".to_owned() } else { text(at, at + 1) }
        }));
    // The number of a week is no part of a word.
    let varying = |from: usize, to: usize| shape(text(from, to).replace("-W", "W").as_ref());
    match (label..words.len()).rfind(|at| is_short(bare(*at))) {
        Some(last) => {
            head + &varying(date, label) + &text(label, last + 1) + &varying(last + 1, words.len())
        }
        None => head + &varying(date, words.len()),
    }
}

/// As in `daily.0` and `night.db.1`, but not in an address.
fn is_rotated(name: &str) -> bool {
    name.rsplit_once('.').is_some_and(|(stem, end)| {
        stem.ends_with(char::is_alphabetic) && end.len() <= 2 && end.parse::<u8>().is_ok()
    })
}

fn numbers(text: &str) -> Vec<&str> {
    text.split(|c: char| !c.is_ascii_digit()).filter(|it| !it.is_empty()).collect()
}

fn starts_with_date(numbers: &[&str]) -> bool {
    let is_year = |text: &str| text.len() == 4 && text.starts_with("20");
    let is_up_to = |text: Option<&str>, most: u8| {
        text.is_some_and(|it| {
            it.len() == 2 && it.parse().is_ok_and(|it: u8| (1..=most).contains(&it))
        })
    };
    let has_day = |text: &str, at: usize| {
        is_up_to(text.get(at..at + 2), 12) && is_up_to(text.get(at + 2..at + 4), 31)
    };
    match *numbers {
        [year, month_or_week, ..] if is_year(year) => is_up_to(Some(month_or_week), 53),
        [day, month, year, ..] if is_year(year) && is_up_to(Some(day), 31) => {
            is_up_to(Some(month), 31)
        }
        [stamp, ..] => match stamp.len() {
            10 | 13 if stamp.starts_with('1') => true,
            8 | 10 | 12 | 14 => stamp.starts_with("20") && has_day(stamp, 4),
            _ => false,
        },
        [] => false,
    }
}

/// Whether the `name` of a folder changes with the day. The month of its year may be the folder `below` it.
fn is_dated(name: &str, below: &str) -> bool {
    let own = numbers(name);
    is_month_or_weekday(name)
        || is_rotated(name)
        || starts_with_date(&[name.trim_start_matches("year="), below.trim_start_matches("month=")])
        || (0..own.len()).any(|at| own.get(at..).is_some_and(starts_with_date))
}

/// One of several equal shares of the jobs on a shelf, written as `I/N`. A job keeps its shard when others come and go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shard {
    index: u64,
    count: u64,
}

impl Shard {
    pub(crate) fn has(self, job: &Path) -> bool {
        // Shards may run different releases, so this hash must never change.
        let mut hasher = SipHasher13::new();
        for name in job {
            hasher.write(name.as_encoded_bytes());
            hasher.write(b"/");
        }
        hasher.finish() % self.count == self.index
    }
}

impl FromStr for Shard {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = |(index, count): (&str, &str)| {
            Some(Self { index: index.parse().ok()?, count: count.parse().ok()? })
        };
        let shard = text.split_once('/').and_then(parse).filter(|it| it.index < it.count);
        shard.ok_or("expected I/N with I less than N, such as 0/8 to 7/8")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_vary_within_a_job_and_the_numbers_of_clusters_do_not() {
        for (one, other, is_same) in [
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
            assert_eq!(
                job(one.as_ref()) == job(other.as_ref()),
                is_same,
                "{one}: {:?}",
                job(one.as_ref())
            );
        }
    }
}
