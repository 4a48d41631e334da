//! The chains of gardener's etcd-backup-restore: a full snapshot, and the deltas up to the revision of the next one.
//!
//! Only the names say which files belong together. Source: `pkg/snapstore/snapshot.go` of that program.

use std::{collections::BTreeSet, ops::RangeInclusive, path::Path};

use crate::base::collections::SharedSort;
use crate::{base::time::Time, input::archive::Stored};

/// What a name such as `Incr-00000047-00000088-1795841060.gz` says.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Link {
    /// Seconds since 1970.
    pub created: i64,
    /// The last revision. A full snapshot may have later ones.
    pub last: i64,
    pub is_full: bool,
    /// The first revision of a delta.
    pub first: i64,
}

impl Link {
    pub fn of(path: &Path) -> Option<Self> {
        let name = path.file_name()?.to_str()?;
        let (stem, suffixes) = name.split_once('.').unwrap_or((name, ""));
        let is_known = |suffix| {
            matches!(suffix, "" | "gz" | "zlib" | "Z" | "final" | "zst" | "xz" | "bz2" | "age")
        };
        let [kind @ ("Full" | "Incr"), first, last, created] =
            stem.split('-').collect::<Vec<_>>()[..]
        else {
            return None;
        };
        Some(Self {
            first: first.parse().ok().filter(|_| suffixes.split('.').all(is_known))?,
            created: created.parse().ok()?,
            last: last.parse().ok()?,
            is_full: kind == "Full",
        })
    }

    /// The file whose chunks lie in the folder `dir`. The uploads to Google Cloud Storage and Swift leave such folders.
    pub fn of_chunks(dir: &Path) -> Option<Self> {
        let name = dir.file_name()?.to_str()?;
        Self::of(name.strip_suffix(".chunk").unwrap_or(name).as_ref())
    }
}

/// A full snapshot with its deltas.
#[derive(Clone, Debug)]
pub(crate) struct Chain {
    pub full: Stored,
    /// The oldest first.
    pub deltas: Vec<Stored>,
    /// The store had the state of the full snapshot by this time. A copy of the bucket does not change it.
    pub time: Time,
    /// How often the revisions had gone back before it was written.
    pub history: usize,
}

impl Chain {
    pub fn files(&self) -> impl Iterator<Item = &Stored> {
        std::iter::once(&self.full).chain(&self.deltas)
    }

    /// The revisions that the names promise.
    pub fn revisions(&self) -> RangeInclusive<i64> {
        let last = |file: &Stored| Link::of(&file.path).map_or(0, |link| link.last);
        last(&self.full)..=last(self.deltas.last().unwrap_or(&self.full))
    }
}

type Linked<'f> = (Link, &'f Stored);

/// Returns the chains among `files` in the order of their last revisions, and the deltas that no full snapshot comes before.
///
/// Times cannot order the files: the compactor stores an old state as a full snapshot while new deltas arrive.
pub(crate) fn chains(files: &[Stored]) -> (Vec<Chain>, Vec<Stored>) {
    let (mut all, mut orphans) = (Vec::new(), Vec::new());
    for (history, mut links) in histories(files).into_iter().enumerate() {
        links.shared_sort_by_key(|(link, _)| (link.last, link.is_full, link.created));
        let (mut chains, mut deltas, mut seconds) = (Vec::new(), Vec::new(), i64::MAX);
        for (link, file) in links.into_iter().rev() {
            if !link.is_full {
                deltas.push(file.clone());
                continue;
            }
            seconds = seconds.min(link.created);
            let deltas = deltas.drain(..).rev().collect();
            chains.push(Chain {
                full: file.clone(),
                deltas,
                time: Time::from_seconds(seconds),
                history,
            });
        }
        all.extend(chains.into_iter().rev());
        orphans.extend(deltas.into_iter().rev());
    }
    all.shared_sort_by_key(|chain| *chain.revisions().end());
    (all, orphans)
}

/// Splits the files where the cluster was restored or emptied. Revisions repeat after that, and must not meet in one chain.
fn histories(files: &[Stored]) -> Vec<Vec<Linked<'_>>> {
    let mut links: Vec<Linked<'_>> =
        files.iter().filter_map(|file| Some((Link::of(&file.path)?, file))).collect();
    links.shared_sort_by_key(|(link, _)| *link);
    let deltas = Vec::from_iter(links.iter().map(|(link, _)| *link).filter(|link| !link.is_full));
    let (mut all, mut history, mut ends) = (Vec::new(), Vec::new(), BTreeSet::new());
    for (link, file) in links {
        let is_back =
            |reached: &i64| match deltas.get(deltas.partition_point(|delta| *delta < link)) {
                Some(next) => next.first <= *reached,
                // The compactor's snapshot ends where a delta does.
                None => !ends.contains(&link.last),
            };
        if link.is_full && ends.last().filter(|reached| **reached > link.last).is_some_and(is_back)
        {
            all.push(std::mem::take(&mut history));
            ends.clear();
        }
        ends.insert(link.last);
        ends.extend((!link.is_full).then_some(link.first - 1));
        history.push((link, file));
    }
    all.push(history);
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Groups files in the order of their times. `11` is a full snapshot, and `12-31` a delta.
    fn grouped(written: &str) -> String {
        let words = Vec::from_iter(written.split(' '));
        let files = Vec::from_iter((0..).zip(&words).map(|(time, word)| {
            let kind = if word.contains('-') { "Incr" } else { "Full-0" };
            Stored {
                path: format!("{kind}-{word}-{time}").into(),
                bytes: time,
                modified: Time::from_seconds(0),
            }
        }));
        let shown = |chain: &Chain| {
            Vec::from_iter(chain.files().map(|file| words[file.bytes as usize])).join(" ")
        };
        Vec::from_iter(chains(&files).0.iter().map(shown)).join(", ")
    }

    #[test]
    fn a_late_full_snapshot_takes_the_deltas_after_its_revision() {
        assert_eq!(grouped("11 12-31 32-51 31"), "11 12-31, 31 32-51");
        assert_eq!(grouped("11 12-31 32-51 31 52-60"), "11 12-31, 31 32-51 52-60");
        assert_eq!(grouped("11 12-31 40 41-50 31"), "11 12-31, 31, 40 41-50");
        assert_eq!(grouped("32-51 31"), "31 32-51");
    }

    #[test]
    fn the_deltas_of_two_histories_never_meet() {
        assert_eq!(grouped("11 12-31 32-51 31 32-40"), "31 32-40, 11 12-31 32-51");
        assert_eq!(grouped("11 12-31 1 2-20 21-90"), "11 12-31, 1 2-20 21-90");
        assert_eq!(grouped("11 12-31 32-51 20"), "20, 11 12-31 32-51");
    }
}
