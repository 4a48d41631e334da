//! Computes the status hash, a hash over the content of a database that does not depend on its
//! pages. etcdutl calls it the hash of a snapshot.

use crate::{
    base::parallel,
    base::{crc32c::Crc32c, progress::Progress},
    formats::bolt::{self, Bucket, Db, Item, Leaf, ReadError, walk::Subtree},
};

/// A bucket is split into about this many subtrees for each thread.
const PARTS_PER_THREAD: usize = 64;

/// Computes etcd's status hash, and the number of key-value pairs in all buckets. The hash covers
/// every pair.
///
/// # Errors
/// If a page is damaged, or the caller stopped the operation.
pub fn status_hash(db: &Db<'_>, progress: &dyn Progress) -> Result<(u32, u64), ReadError> {
    let mut sum = Sum::default();
    for item in db.root().items() {
        let item = item?;
        if item.is_bucket() {
            sum.join(&bucket_sum(item.key, &Bucket::from_item(*db, &item)?, progress)?);
        }
    }
    Ok((sum.crc.value(), sum.entries))
}

/// Computes the contribution of the bucket `name` to the status hash, on all threads.
pub(crate) fn bucket_sum(
    name: &[u8],
    bucket: &Bucket<'_>,
    progress: &dyn Progress,
) -> Result<Sum, ReadError> {
    let mut sum = Sum::default();
    sum.crc.update(name);
    let parts = bucket.subtrees(rayon::current_num_threads() * PARTS_PER_THREAD);
    let pieces = parallel::map(&parts, |part| subtree_sum(part, progress));

    // Join the pieces here: if several failed, rayon could return the error of any of them.
    for piece in pieces {
        sum.join(&piece?);
    }
    Ok(sum)
}

/// A partial status hash.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sum {
    /// Checksum over names, keys and values.
    pub(crate) crc: Crc32c,
    /// Number of key-value pairs.
    pub(crate) entries: u64,
}

impl Sum {
    /// Appends `next`, which covers the data that directly follows that of `self`.
    pub(crate) fn join(&mut self, next: &Sum) {
        self.crc.join(&next.crc);
        self.entries += next.entries;
    }

    /// Adds the key-value pairs of a leaf.
    ///
    /// # Errors
    /// If an element is damaged.
    pub(crate) fn add_leaf(&mut self, leaf: &Leaf<'_>) -> Result<(), bolt::Error> {
        let unhashed = self.begin_leaf(leaf)?;
        self.crc.update(unhashed);
        Ok(())
    }

    /// Counts the entries of `leaf`. If its keys and values lie in one piece, returns that piece,
    /// and the caller must add it to the checksum next. Otherwise adds them itself, and returns no
    /// bytes.
    pub(crate) fn begin_leaf<'a>(&mut self, leaf: &Leaf<'a>) -> Result<&'a [u8], bolt::Error> {
        self.entries += leaf.count() as u64;
        if let Some(packed) = leaf.packed()? {
            return Ok(packed);
        }

        for item in leaf.items() {
            let item = item?;
            self.crc.update(item.key);
            // bbolt returns no value for a nested bucket.
            if !item.is_bucket() {
                self.crc.update(item.value);
            }
        }
        Ok(&[])
    }

    /// Adds a key-value pair.
    pub(crate) fn add(&mut self, key: &[u8], value: &[u8]) {
        self.crc.update(key);
        self.crc.update(value);
        self.entries += 1;
    }
}

/// Adds some of the pairs of a leaf to a [`Sum`]. A checksum is slow on short pieces, so adjacent
/// pairs are added together.
pub(crate) struct LeafSelection<'a> {
    /// The keys and values that are neither added nor skipped yet, if they lie in one piece.
    rest: Option<&'a [u8]>,
    /// How many bytes at the start of `rest` are selected.
    selected_bytes: usize,
}

impl<'a> LeafSelection<'a> {
    pub fn new(leaf: &Leaf<'a>) -> Result<Self, bolt::Error> {
        Ok(Self { rest: leaf.packed()?, selected_bytes: 0 })
    }

    /// Selects the next item of the leaf. The checksum may lack it until the next `skip` or
    /// `flush`.
    #[inline]
    pub fn select(&mut self, item: &Item<'_>, sum: &mut Sum) {
        if self.rest.is_none() {
            return sum.add(item.key, item.value);
        }
        self.selected_bytes += item.key.len() + item.value.len();
        sum.entries += 1;
    }

    /// Leaves out the next item of the leaf. Afterwards `sum` has all selected pairs.
    pub fn skip(&mut self, item: &Item<'_>, sum: &mut Sum) {
        self.flush(sum);
        self.rest = self.rest.and_then(|rest| rest.get(item.key.len() + item.value.len()..));
    }

    /// Adds the selected bytes to the checksum. Call this after the last item of the leaf.
    pub fn flush(&mut self, sum: &mut Sum) {
        let selected_bytes = std::mem::take(&mut self.selected_bytes);
        if selected_bytes > 0
            && let Some(selected) = self.rest.as_mut().and_then(|it| it.split_off(..selected_bytes))
        {
            sum.crc.update(selected);
        }
    }
}

fn subtree_sum(part: &Subtree<'_>, progress: &dyn Progress) -> Result<Sum, ReadError> {
    let (mut sum, mut bytes_read) = (Sum::default(), 0);
    for leaf in part.leaves() {
        let leaf = leaf?;
        progress.go_on()?;
        sum.add_leaf(&leaf)?;
        bytes_read += leaf.len_bytes();
    }
    progress.advance(bytes_read);
    Ok(sum)
}
