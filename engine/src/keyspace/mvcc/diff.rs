//! Compares two key spaces: of two files, or at two revisions of one file.
//!
//! The first one is indexed. While the second one is indexed, each of its newest records is
//! compared with that of the first. The indexes alone then show which keys the second one lacks.
//! Keys and values stay in the file: memory use is that of two indexes plus 24 bytes for each
//! different key.

use rayon::prelude::*;

use super::{
    Error, KeyIndex, KeySpace, Record, has_prefix, index::MarkedPart, is_equal,
    is_readable_by_clients,
};
use crate::{
    base::{progress::Progress, source::prefetch_all},
    formats::pb::wire::KeyValueRef,
};

/// How a key differs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Change {
    /// It exists only in the second key space.
    Added,
    /// It exists in both, but with a different value, lease, version or revision.
    Changed,
    /// It exists only in the first key space.
    Removed,
}

impl Change {
    /// Returns a stable name for scripts.
    pub fn as_str(self) -> &'static str {
        match self {
            Change::Added => "added",
            Change::Changed => "changed",
            Change::Removed => "removed",
        }
    }
}

/// A key that differs.
#[derive(Clone, Copy, Debug)]
pub struct Difference<'a> {
    /// The key.
    pub key: &'a [u8],
    /// How it differs.
    pub change: Change,
    /// Its record in the first key space.
    pub before: Option<Record<'a>>,
    /// Its record in the second key space.
    pub after: Option<Record<'a>>,
}

/// The number of keys of each kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiffCounts {
    /// Keys only in the second key space.
    pub added: u64,
    /// Keys in both that differ.
    pub changed: u64,
    /// Keys only in the first key space.
    pub removed: u64,
    /// Keys in both with identical records.
    pub equal: u64,
}

/// The differences between two key spaces.
#[derive(Debug)]
pub struct Diff<'a> {
    before: KeyIndex<'a>,
    after: KeyIndex<'a>,
    revisions: (i64, i64),
    counts: DiffCounts,
    keys: Vec<(&'a [u8], Change)>,
}

/// A key space at a revision.
#[derive(Clone, Copy, Debug)]
pub struct Side<'s, 'a> {
    /// The key space.
    pub space: &'s KeySpace<'a>,
    /// The revision, or `None` for the newest.
    pub revision: Option<i64>,
}

impl<'a> Diff<'a> {
    /// Compares all keys that start with `prefix`. Both page trees must be sound.
    ///
    /// # Errors
    /// If a revision is compacted or in the future, or if a page or record is damaged.
    pub fn between(
        before: Side<'_, 'a>,
        after: Side<'_, 'a>,
        prefix: &[u8],
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let first_revision = before.space.readable(before.revision)?;
        let second_revision = after.space.readable(after.revision)?;
        let size = |side: &Side<'_, 'a>| {
            side.space.bucket().map_or(0, |bucket| bucket.db().bytes_in_file())
        };
        progress.begin("index", size(&before).saturating_add(size(&after)));

        let first = KeyIndex::build(before.space.bucket(), first_revision, progress)?;
        let read = |part: &MarkedPart<'_, 'a>| compare(part, &first, prefix);
        let bucket = after.space.bucket();
        let (second, parts) =
            KeyIndex::build_backwards(bucket, second_revision, Some(&first), progress, read)?;
        let mut changes = Changes::default();
        parts.into_iter().for_each(|part| changes.join(part));

        // The scan of the second key space has found the added and changed keys, but not the
        // removed ones.
        let missing = first.missing_in(&second).map(|record| Ok::<_, Error>(record?.kv.key));
        for key in missing.collect::<Result<Vec<&'a [u8]>, _>>()? {
            if is_readable_by_clients(key) && has_prefix(key, prefix) {
                changes.add(key, Change::Removed);
            }
        }

        changes.keys.par_sort_unstable();
        let Changes { counts, keys } = changes;
        Ok(Self {
            before: first,
            after: second,
            revisions: (first_revision, second_revision),
            counts,
            keys,
        })
    }

    /// Returns the number of keys of each kind.
    pub fn counts(&self) -> &DiffCounts {
        &self.counts
    }

    /// Returns whether the key spaces are equal.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Returns the two revisions that were compared.
    pub fn revisions(&self) -> (i64, i64) {
        self.revisions
    }

    /// Returns the keys that differ, in key order.
    pub fn differences(&self) -> impl Iterator<Item = Result<Difference<'a>, Error>> + '_ {
        self.keys.iter().map(|(key, change)| self.difference(key, *change))
    }

    /// Returns the names of the keys that differ, in key order.
    #[cfg(feature = "kube")]
    pub(crate) fn keys(&self) -> &[(&'a [u8], Change)] {
        &self.keys
    }

    /// Reads both records of one of [`Diff::keys`].
    pub(crate) fn difference(
        &self,
        key: &'a [u8],
        change: Change,
    ) -> Result<Difference<'a>, Error> {
        let before = if change == Change::Added { None } else { self.before.get(key)? };
        let after = if change == Change::Removed { None } else { self.after.get(key)? };
        Ok(Difference { key, change, before, after })
    }

    /// Returns the sorted keys of the first key space, and those of the second.
    #[cfg(feature = "kube")]
    pub(crate) fn all_keys(&self) -> Result<[Vec<&'a [u8]>; 2], Error> {
        Ok([self.before.sorted_keys()?, self.after.sorted_keys()?])
    }
}

/// The differences that were found so far.
#[derive(Default)]
struct Changes<'a> {
    counts: DiffCounts,
    keys: Vec<(&'a [u8], Change)>,
}

impl<'a> Changes<'a> {
    fn add(&mut self, key: &'a [u8], change: Change) {
        *match change {
            Change::Added => &mut self.counts.added,
            Change::Changed => &mut self.counts.changed,
            Change::Removed => &mut self.counts.removed,
        } += 1;
        self.keys.push((key, change));
    }

    fn join(&mut self, other: Changes<'a>) {
        self.counts.added += other.counts.added;
        self.counts.changed += other.counts.changed;
        self.counts.removed += other.counts.removed;
        self.counts.equal += other.counts.equal;
        self.keys.extend(other.keys);
    }
}

/// Whether two records are equal. If both are the same bytes of one file, their values are not
/// read.
fn is_same<'a>(before: &Record<'a>, after: &Record<'a>) -> bool {
    let without_value = |record: &Record<'a>| KeyValueRef { value: &[], ..record.kv };
    std::ptr::eq(before.kv.key, after.kv.key)
        || (without_value(before) == without_value(after)
            && is_equal(before.kv.value, after.kv.value))
}

/// Compares the live records below `prefix` in a `part` of the second key space with those of the
/// `first`.
fn compare<'a>(
    part: &MarkedPart<'_, 'a>,
    first: &KeyIndex<'a>,
    prefix: &[u8],
) -> Result<Changes<'a>, Error> {
    /// How many records ahead both key spaces are requested from memory.
    const PREFETCH_DISTANCE: usize = 2;
    let mut changes = Changes::default();
    let live = part.items().filter_map(|it| it.map(|(item, live)| Some((item, live?))).transpose());
    let mut selected = Vec::new();
    for entry in live {
        let (item, live) = entry?;
        if prefix.is_empty() || has_prefix(Record::decode(&item)?.kv.key, prefix) {
            selected.push((item, live));
        }
    }

    for (index, &(item, live)) in selected.iter().enumerate() {
        let [soon, later] =
            [PREFETCH_DISTANCE, 4 * PREFETCH_DISTANCE].map(|ahead| selected.get(index + ahead));
        soon.inspect(|(item, _)| prefetch_all(item.value));
        first.prefetch_other(soon.map(|it| it.1), later.map(|it| it.1));

        let record = Record::decode(&item)?;
        if !is_readable_by_clients(record.kv.key) {
            continue;
        }
        match first.get_other(record.kv.key, live)? {
            None => changes.add(record.kv.key, Change::Added),
            Some(before) if is_same(&before, &record) => changes.counts.equal += 1,
            Some(_) => changes.add(record.kv.key, Change::Changed),
        }
    }
    Ok(changes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_in_any_byte_or_in_the_length_is_found() {
        let bytes = [0; 50];
        for len in 0..=bytes.len() {
            assert!(is_equal(&bytes[..len], &vec![0; len]));
            assert_eq!(is_equal(&bytes[..len], &bytes), len == bytes.len());
            for at in 0..len {
                let mut other = vec![0; len];
                other[at] = 1;
                assert!(!is_equal(&bytes[..len], &other), "byte {at} of {len}");
            }
        }
    }
}
