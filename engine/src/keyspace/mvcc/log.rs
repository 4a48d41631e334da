//! Reads changes in revision order: all of them, or the history of one key.

use super::{Error, KeySpace, Record, Scan, index::split_bucket};
use crate::base::parallel;
use crate::{base::progress::Progress, formats::bolt::walk::Subtree, keyspace::schema::RecordKey};

/// A range of revisions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Span {
    /// The first revision. `None` means every record in the file. Below the compaction mark, these
    /// are only the newest records of keys that existed at the mark.
    pub from: Option<i64>,
    /// The last revision, or `None` for the newest.
    pub to: Option<i64>,
}

/// A range of main revisions, both inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Revisions {
    pub from: i64,
    pub to: i64,
}

impl Span {
    /// Resolves both ends of the range, and checks that `space` still has them.
    fn revisions(&self, space: &KeySpace<'_>) -> Result<Revisions, Error> {
        // Like a watch, refuse to start before the compaction mark, because changes would be
        // missing. 0 is not a real revision.
        let from = match self.from {
            Some(from) if from < space.compact_revision().max(1) => {
                return Err(Error::Compacted {
                    revision: from,
                    compact_revision: space.compact_revision(),
                    current_revision: space.current_revision(),
                });
            }
            Some(from) => space.readable(Some(from))?,
            None => 0,
        };
        Ok(Revisions { from, to: space.readable(self.to)? })
    }
}

/// Reads the changes of `space` in the range `span`, in revision order. Several threads call `read`
/// for parts of the range; `take` then receives the results one by one, in order.
///
/// Pages without matching changes are skipped. At any time, parts of at most a few dozen megabytes
/// are in progress.
///
/// # Errors
/// If a revision is compacted or in the future, if a page or record is damaged, or if `take`
/// returns an error.
pub fn changes<'a, T: Send, E: From<Error>>(
    space: &KeySpace<'a>,
    span: &Span,
    progress: &dyn Progress,
    read: impl Fn(&mut dyn Iterator<Item = Result<Record<'a>, Error>>) -> Result<T, Error> + Sync,
    take: impl FnMut(T) -> Result<(), E>,
) -> Result<(), E> {
    scan(space, span.revisions(space)?, progress, read, take)
}

/// Like [`changes`], for the records in a range that may begin before the compaction mark.
pub(crate) fn scan<'a, T: Send, E: From<Error>>(
    space: &KeySpace<'a>,
    revisions: Revisions,
    progress: &dyn Progress,
    read: impl Fn(&mut dyn Iterator<Item = Result<Record<'a>, Error>>) -> Result<T, Error> + Sync,
    mut take: impl FnMut(T) -> Result<(), E>,
) -> Result<(), E> {
    let Some(bucket) = space.bucket() else { return Ok(()) };
    let (parts, parts_per_wave) = split_bucket(bucket, Scan::Parallel);
    let parts = parts_in_range(&parts, revisions)?;
    let bytes_per_part = bucket.db().bytes_in_file() / parts.len().max(1) as u64;
    progress.begin("read", bytes_per_part * parts.len() as u64);

    for wave in parts.chunks(parts_per_wave) {
        let results: Vec<Result<T, Error>> = parallel::map(wave, |part| {
            let result = read(&mut records(part, revisions, progress));
            progress.advance(bytes_per_part);
            result
        });
        for result in results {
            take(result?)?;
        }
    }
    Ok(())
}

/// Returns the parts that can contain records in this range. `parts` must be in key order.
fn parts_in_range<'p, 'a>(
    parts: &'p [Subtree<'a>],
    revisions: Revisions,
) -> Result<&'p [Subtree<'a>], Error> {
    // The first record of a part is its lower bound; the next part is its upper bound.
    let begins_after = |part: &Subtree<'a>, revision: i64| -> Result<bool, Error> {
        match part.items().next() {
            Some(item) => Ok(Record::key_of(&item?)?.revision.main > revision),
            None => Ok(false),
        }
    };

    // Search for the first part that begins after the range.
    let mut end = parts.len();
    let (mut low, mut high) = (0, parts.len());
    while low < high {
        let middle = low + (high - low) / 2;
        let Some(part) = parts.get(middle) else { break };
        if begins_after(part, revisions.to)? {
            (high, end) = (middle, middle);
        } else {
            low = middle + 1;
        }
    }

    // Search for the first part that does not begin before the range.
    let (mut low, mut high) = (0, end);
    while low < high {
        let middle = low + (high - low) / 2;
        let Some(part) = parts.get(middle) else { break };
        if begins_after(part, revisions.from.saturating_sub(1))? {
            high = middle;
        } else {
            low = middle + 1;
        }
    }

    // The part before the first one that starts in the range may also contain matching records.
    Ok(parts.get(low.saturating_sub(1)..end).unwrap_or_default())
}

/// Returns the records of `part` that are in this range. It checks for an interruption once per
/// page.
fn records<'a>(
    part: &Subtree<'a>,
    revisions: Revisions,
    progress: &dyn Progress,
) -> impl Iterator<Item = Result<Record<'a>, Error>> {
    let mut last_page = None;
    part.items().filter_map(move |item| {
        let item = match item {
            Ok(item) => item,
            Err(error) => return Some(Err(error.into())),
        };
        if last_page.replace(item.page) != Some(item.page)
            && let Err(interrupted) = progress.go_on()
        {
            return Some(Err(interrupted.into()));
        }

        let is_outside = |key: &RecordKey| {
            key.revision.main < revisions.from || key.revision.main > revisions.to
        };
        // Compare the key before the value is decoded.
        if !item.is_bucket() && RecordKey::parse(item.key).as_ref().is_ok_and(is_outside) {
            return None;
        }
        Some(Record::decode(&item))
    })
}

/// Returns all remaining records of `key` up to revision `to`, in revision order. `None` means the
/// newest revision. Includes deletions, and records below the compaction mark.
///
/// # Errors
/// If `to` is compacted or in the future, or if a page or record is damaged.
pub fn history<'a>(
    space: &KeySpace<'a>,
    key: &[u8],
    to: Option<i64>,
    progress: &dyn Progress,
) -> Result<Vec<Record<'a>>, Error> {
    let mut found = Vec::new();
    changes(
        space,
        &Span { from: None, to },
        progress,
        |records| {
            let of_key = |record: &Result<Record<'a>, Error>| {
                record.as_ref().map_or(true, |record| record.kv.key == key)
            };
            records.filter(of_key).collect::<Result<Vec<_>, _>>()
        },
        |records| {
            found.extend(records);
            Ok::<_, Error>(())
        },
    )?;
    Ok(found)
}
