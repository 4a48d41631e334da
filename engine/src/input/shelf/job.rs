//! Which job wrote a backup, and which shard verifies that job. Both follow from the path alone.

use std::{
    hash::Hasher as _,
    path::{Path, PathBuf},
    str::FromStr,
};

use siphasher::sip::SipHasher13;

use super::{Link, Name, names::is_of_calendar, shape};

/// The folder of a backup with the pattern of its name. A number in a folder tells clusters apart, unless it is in or below a date.
pub(crate) fn job(path: &Path) -> PathBuf {
    let folders = Vec::from_iter(path.parent().into_iter().flatten());
    let has_date = |at: &usize| {
        let name = |at: usize| folders.get(at).map(|it| it.to_string_lossy()).unwrap_or_default();
        is_dated(&name(*at), &name(at + 1))
    };
    let dated = (0..folders.len()).find(has_date).unwrap_or(folders.len());
    let mut job = PathBuf::from_iter(folders.iter().take(dated));
    job.extend(folders.iter().skip(dated).map(|name| shape(name.as_ref())));
    job.join(match () {
        () if Name::of(path).is_some() => Name::PATTERN.to_owned(),
        () if Link::of(path).is_some() => "Full-#".to_owned(),
        () => shape(path.file_name().unwrap_or_default().as_ref()),
    })
}

/// Whether the `name` of a folder changes with the day. The month of its year may be the folder `below` it.
fn is_dated(name: &str, below: &str) -> bool {
    let is_year = |text: &str| text.len() == 4 && text.starts_with("20");
    let is_day =
        |text: &str| text.len() == 2 && text.parse().is_ok_and(|day: u8| (1..=31).contains(&day));
    let numbers =
        Vec::from_iter(name.split(|c: char| !c.is_ascii_digit()).filter(|it| !it.is_empty()));
    let is_stamp = |number: &&str| match number.len() {
        10 | 13 if number.starts_with('1') => true,
        8 | 10 | 12 | 14 => {
            number.starts_with("20")
                && number.get(4..6).is_some_and(is_day)
                && number.get(6..8).is_some_and(is_day)
        }
        _ => false,
    };
    let is_date = |pair: &[&str]| matches!(pair, [one, other] if is_year(one) && is_day(other) || is_day(one) && is_year(other));
    is_of_calendar(name)
        || is_date(&[name, below])
        || numbers.iter().any(is_stamp)
        || numbers.windows(2).any(is_date)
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
        shard.ok_or("expected I/N with I below N, such as 0/8 to 7/8")
    }
}
