//! Writes the new database in one pass.

use std::io::{Seek, Write};

use super::{
    Error, Plan,
    merge::{Merged, merge},
    report::{BucketFrom, BucketReport, RecordCounts, Report},
};
use crate::{
    base::progress::Progress,
    formats::bolt::write::{BucketOptions, Fill, Options, PageSize, Unsealed, Writer},
    keyspace::rewrite::Records,
    keyspace::schema::{Revision, bucket, meta},
};

/// The options of all buckets. Their pages are filled completely, because nothing is added to them
/// later.
const FULL: BucketOptions = BucketOptions { fill: Fill::FULL, sequence: 0 };

impl Plan<'_> {
    /// Writes everything that can be saved to the empty file `out`, except the metas.
    ///
    /// # Errors
    /// [`Error::Nothing`] if there is no record, [`Error::Write`] if writing fails, or an error if
    /// the work was interrupted.
    pub fn write<W: Write + Seek>(
        mut self,
        out: W,
        progress: &dyn Progress,
    ) -> Result<(Unsealed<W>, Report), Error> {
        progress.begin("salvage", self.pages.bytes().len() as u64);
        let page_size = u32::try_from(self.pages.page_size()).unwrap_or_default();
        let page_size = PageSize::new(page_size).unwrap_or_default();
        let options = Options { page_size, root_fill: Fill::FULL, ..Options::default() };
        let mut writer = Writer::new(out, options)?;

        // Buckets are written in name order. The bucket `meta` comes after `key`, when it is known
        // what `key` lacks.
        let mut after_keys = self.small.split_off(bucket::KEY.as_bytes());
        write_buckets(&mut writer, &self.small)?;
        let mut keys = writer.bucket(bucket::KEY.as_bytes(), FULL)?;
        let merged = merge(&self.keys, progress, &mut |record| {
            progress.advance((record.item.key.len() + record.item.value.len()) as u64);
            Ok(keys.put(record.item.key, record.item.value)?)
        })?;
        keys.close()?;

        let compaction = self.new_compact_revision(&merged);
        if let Some(main) = compaction {
            set_compaction_marks(after_keys.entry(bucket::META.into()).or_default(), main);
        }
        write_buckets(&mut writer, &after_keys)?;

        let is_empty = self.small.values().chain(after_keys.values()).all(Records::is_empty);
        if merged.last.is_none() && is_empty {
            let (pages, page_size) = (self.pages.count(), self.pages.page_size());
            return Err(Error::Nothing { pages, page_size });
        }
        Ok((writer.finish()?, self.report(merged, compaction)))
    }

    /// Returns the compaction revision to write, if the source's own cannot be kept. If the history
    /// may have holes, it is compacted to its end, as [`Cut`](crate::keyspace::mvcc::Cut) does it,
    /// so that a watcher of an older revision gets an error instead of silently missing changes.
    fn new_compact_revision(&self, merged: &Merged) -> Option<i64> {
        let is_kept = merged.losses.is_lossless(merged.records, self.source.tree)
            && self.buckets.iter().any(|it| it.name == bucket::META && it.from == BucketFrom::Tree);
        let last = merged.last.map_or(0, |key| key.revision.main);
        Some(last.max(self.compact_revision()))
            .filter(|main| !is_kept && !self.keeps_history && *main >= 1)
    }

    /// Returns the revision of the source's last finished compaction, or −1 if there is none.
    pub(super) fn compact_revision(&self) -> i64 {
        self.keys.trust.finished_compaction.unwrap_or(-1)
    }

    /// Combines the plan with the result of the merge. `compaction` is the compaction revision that
    /// replaced the source's own, if any.
    fn report(mut self, merged: Merged, compaction: Option<i64>) -> Report {
        let RecordCounts { tree, found, .. } = merged.records;
        let keys = BucketReport {
            name: bucket::KEY.to_owned(),
            from: self.keys_from(merged.records),
            records: tree + found,
        };
        self.buckets.push(keys);
        self.buckets.sort_by(|one, other| one.name.cmp(&other.name));
        let compact_revision = self.compact_revision();
        Report {
            records: merged.records,
            keys: merged.losses,
            revision: merged.last.map_or(0, |key| key.revision.main),
            compaction: compaction.unwrap_or(compact_revision),
            compact_revision,
            source: self.source,
            buckets: self.buckets,
            pages: self.losses,
        }
    }

    /// Returns the origin of the records in the bucket `key`.
    fn keys_from(&self, records: RecordCounts) -> BucketFrom {
        let has_gaps = self.losses.lost.iter().any(|lost| lost.bucket == bucket::KEY);
        match (records.tree, records.found) {
            (0, 0) if !self.keys.trust.are_marks_certain || has_gaps => BucketFrom::Lost,
            (0, 1..) => BucketFrom::Content,
            (_, 0) if has_gaps || records.lost > 0 => BucketFrom::PartOfTree,
            (_, 0) => BucketFrom::Tree,
            _ => BucketFrom::TreeAndContent,
        }
    }
}

/// Writes complete buckets, which must be in name order.
pub(super) fn write_buckets<'b, W: Write + Seek>(
    writer: &mut Writer<W>,
    buckets: impl IntoIterator<Item = (&'b Vec<u8>, &'b Records)>,
) -> Result<(), Error> {
    for (name, records) in buckets {
        let mut new = writer.bucket(name, FULL)?;
        for (key, value) in records {
            new.put(key, value)?;
        }
        new.close()?;
    }
    Ok(())
}

/// Marks the history as compacted to `main`, in the `records` of the bucket `meta`.
fn set_compaction_marks(records: &mut Records, main: i64) {
    let mark = Revision { main, sub: 0 }.encode().to_vec();
    for key in [meta::SCHEDULED_COMPACT, meta::FINISHED_COMPACT] {
        records.insert(key.into(), mark.clone());
    }
}
