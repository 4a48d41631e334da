//! Predicts the size of the database after a compaction and a defragmentation.

use crate::{
    formats::bolt::{
        self, Bucket, Db, Item,
        write::{Estimate, Estimated, Fill, PageSize, Style},
    },
    keyspace::mvcc::{Error, ValueEncoding},
    keyspace::schema::{Store, bucket, meta, revision::REVISION_LEN},
};

use super::Amount;

/// The lengths of a record in four bytes: that of its value, and in the lowest bit whether its key
/// has the mark of a deletion. bbolt stores no value of 2 GiB or more.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Length(pub(super) u32);

impl Length {
    /// Returns the lengths of `item`, whose key must be a revision.
    pub(super) fn of(item: &Item<'_>, encoding: ValueEncoding) -> Self {
        let value =
            u32::try_from(encoding.record_bytes(item.value)).unwrap_or(u32::MAX).min(u32::MAX >> 1);
        Self(value << 1 | u32::from(item.key.len() > REVISION_LEN))
    }

    fn key(self) -> usize {
        REVISION_LEN + (self.0 & 1) as usize
    }

    fn value(self) -> usize {
        (self.0 >> 1) as usize
    }

    pub(super) fn amount(self) -> Amount {
        Amount::of_lengths(self.key(), self.value())
    }
}

/// The size of a rewritten database in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rewritten {
    /// After etcd's defragmentation, as etcd reports the size. Its file can be up to 16 MiB larger.
    pub defragmented: u64,
    /// After `compact`, which fills pages completely.
    pub compacted: u64,
}

/// How much compaction and defragmentation would free. Sizes are in bytes: high water mark × page
/// size. This is the size that etcd reports, and that of a snapshot without its digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Prediction {
    /// The current size.
    pub bytes: u64,
    /// The size after rewriting the database with its whole history.
    pub rewritten: Rewritten,
    /// The revision of the predicted compaction, or `None` if the history is already compacted to
    /// the newest revision.
    pub compaction: Option<i64>,
    /// The records that the compaction would remove.
    pub removed: Amount,
    /// The size after the compaction and rewriting.
    pub compacted: Rewritten,
}

/// The two ways to fill pages: that of etcd's defragmentation, and that of `compact`.
const STYLES: [Style; 2] = [Style::Defragmented, Style::Packed(Fill::FULL)];

/// Assigns the records of bucket `key` to pages by their lengths, without storing them.
pub(super) struct Layout {
    page_size: PageSize,
    amount: Amount,
    /// An estimate for each of the [`STYLES`].
    estimates: [Estimate; 2],
}

impl Layout {
    pub(super) fn new(db: &Db<'_>) -> Self {
        // The page size was validated when the database was opened.
        let page_size = PageSize::new(db.meta().page_size).unwrap_or_default();
        let estimates = STYLES.map(|style| Estimate::new(page_size, style));
        Self { page_size, amount: Amount::default(), estimates }
    }

    /// Appends records.
    pub(super) fn extend(&mut self, lengths: impl IntoIterator<Item = Length>) {
        for length in lengths {
            self.amount.add(length.amount());
            self.estimates.iter_mut().for_each(|it| it.put(length.key(), length.value()));
        }
    }

    /// Returns the number of records.
    pub(super) fn records(&self) -> u64 {
        self.amount.records
    }

    /// Returns the size of `store` with these records. If `with_marks` is set, the compaction marks
    /// are included.
    fn size(self, store: &Store<'_>, with_marks: bool) -> Result<Rewritten, Error> {
        let bytes = |key: Estimate, style| {
            let pages = count_pages(store, &key.finish(), self.page_size, style, with_marks)?;
            Ok::<_, Error>(pages * u64::from(self.page_size.bytes()))
        };
        let ([defragmented, compacted], [etcd_style, packed_style]) = (self.estimates, STYLES);
        Ok(Rewritten {
            defragmented: bytes(defragmented, etcd_style)?,
            compacted: bytes(compacted, packed_style)?,
        })
    }
}

impl Prediction {
    /// Predicts the sizes of `store` from the layout of `all` its records, and from the revision of
    /// a `compaction` with the layout of the records that it keeps.
    pub(super) fn new(
        store: &Store<'_>,
        all: Layout,
        compaction: Option<(i64, Layout)>,
    ) -> Result<Self, Error> {
        let (compaction, kept) = compaction.unzip();
        let removed = kept.as_ref().map_or_else(Amount::default, |kept| Amount {
            records: all.amount.records.saturating_sub(kept.amount.records),
            bytes: all.amount.bytes.saturating_sub(kept.amount.bytes),
        });

        let rewritten = all.size(store, false)?;
        let compacted = kept.map_or(Ok(rewritten), |kept| kept.size(store, true))?;
        let bytes = store.db().original_bytes().unwrap_or(store.db().size_bytes());
        Ok(Self { bytes, rewritten, compaction, removed, compacted })
    }
}

/// Returns the number of pages in the rewritten file, given the estimate for the bucket
/// `key_bucket`. If `with_marks` is set, the compaction marks are included.
fn count_pages(
    store: &Store<'_>,
    key_bucket: &Estimated,
    page_size: PageSize,
    style: Style,
    with_marks: bool,
) -> Result<u64, Error> {
    const META_PAGES: u64 = 2;
    let mut root = Estimate::new(page_size, style);
    let (mut total, mut left_free) = (META_PAGES, 0);
    for item in store.db().root().items() {
        let item = item?;
        let estimated = if item.key == bucket::KEY.as_bytes() {
            *key_bucket
        } else if item.is_bucket() {
            let bucket = Bucket::from_item(*store.db(), &item)?;
            let marks = if with_marks && item.key == bucket::META.as_bytes() {
                missing_marks(&bucket)?
            } else {
                Vec::new()
            };
            estimate_bucket(&bucket, page_size, style, (0, &marks), &mut total)?
        } else {
            root.put(item.key.len(), item.value.len());
            continue;
        };

        root.put_bucket(item.key.len(), &estimated);
        total += estimated.pages;
        left_free = left_free.max(estimated.left_free);
    }
    Ok(total + root.finish().pages + left_free)
}

/// Returns the key and value lengths of the compaction marks that bucket `meta` does not contain
/// yet.
fn missing_marks(records: &Bucket<'_>) -> Result<Vec<(usize, usize)>, bolt::Error> {
    let mut missing = Vec::new();
    for mark in [meta::FINISHED_COMPACT, meta::SCHEDULED_COMPACT] {
        if records.get(mark.as_bytes())?.is_none() {
            missing.push((mark.len(), REVISION_LEN));
        }
    }
    Ok(missing)
}

/// Estimates any bucket other than `key`, at nesting level `depth`, with additional elements of the
/// lengths `extra_elements`. Adds the pages of nested buckets to `total`.
fn estimate_bucket(
    bucket: &Bucket<'_>,
    page_size: PageSize,
    style: Style,
    (depth, extra_elements): (usize, &[(usize, usize)]),
    total: &mut u64,
) -> Result<Estimated, bolt::Error> {
    let mut estimate = Estimate::new(page_size, style);
    let limit = bucket.db().limits().max_depth;
    for item in bucket.items() {
        let item = item?;
        if !item.is_bucket() {
            estimate.put(item.key.len(), item.value.len());
            continue;
        }
        if depth >= limit {
            return Err(bolt::Error::TooDeep { page: item.page, limit });
        }

        let nested = Bucket::from_item(*bucket.db(), &item)?;
        let nested = estimate_bucket(&nested, page_size, style, (depth + 1, &[]), total)?;
        estimate.put_bucket(item.key.len(), &nested);
        *total += nested.pages;
    }

    extra_elements.iter().for_each(|(key, value)| estimate.put(*key, *value));
    Ok(estimate.finish())
}
