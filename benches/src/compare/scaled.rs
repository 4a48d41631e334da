//! Writes a snapshot that is several times as large as a real one, and has the same shape.
//!
//! Each copy of the records gets its own keys and revisions. So the keys, the values, the history of each key and the
//! compacted share stay as they are, and these decide how long etcd needs for its index. The pages are as full as those
//! of the input, and free pages make up the rest of the size.

use std::{
    fs::File,
    io::{BufWriter, Seek as _, SeekFrom, Write},
    os::unix::fs::FileExt as _,
    path::Path,
};

use anyhow::{Context as _, Result, ensure};
use etcdsnap_engine::{
    bolt::{
        Bucket, Db, PageId, TxId,
        meta::Meta,
        write::{
            BucketOptions, BucketWriter, Estimate, Fill, Options, PageSize, Style, Summary, Writer,
            meta_page,
        },
    },
    mvcc::KeySpace,
    pb::mvccpb::KeyValue,
    progress::Progress,
    schema::{RecordKey, Store, bucket, meta},
    snapshot,
    staging::{Filesystem, Space},
};
use prost::Message as _;

/// The meta pages at the start of a db.
const META_PAGES: u64 = 2;
/// Number of bytes to write at a time.
const STEP: usize = 256 << 10;

/// Writes a snapshot with `factor` copies of the records of `db` to the new file `target`.
pub fn write(db: Db<'_>, factor: u16, target: &Path, progress: &dyn Progress) -> Result<()> {
    let size_bytes = db.size_bytes() * u64::from(factor);
    Space::of([(&Filesystem::of(target), size_bytes)]).iter().try_for_each(Space::check)?;
    let page_size = PageSize::new(db.meta().page_size)?;
    let copies = Copies::plan(db, factor, page_size, progress)?;

    let file = File::options().read(true).write(true).create_new(true).open(target)?;
    let options = Options { page_size, ..Options::default() };
    let mut writer = Writer::new(BufWriter::with_capacity(STEP, &file), options)?;
    for item in db.root().items() {
        let item = item?;
        let source = Bucket::from_item(db, &item)?;
        if item.key == bucket::KEY.as_bytes() {
            let options = BucketOptions { fill: copies.fill, ..BucketOptions::default() };
            copies.write_records(&source, &mut writer.bucket(item.key, options)?, progress)?;
            continue;
        }

        let mut out = writer.bucket(item.key, BucketOptions::default())?;
        for entry in source.items() {
            let entry = entry?;
            let is_mark = item.key == bucket::META.as_bytes()
                && [meta::FINISHED_COMPACT, meta::SCHEDULED_COMPACT]
                    .map(str::as_bytes)
                    .contains(&entry.key);
            match is_mark {
                true => out.put(entry.key, &copies.compaction_mark(entry.value)?)?,
                false => out.put(entry.key, entry.value)?,
            }
        }
    }
    let (_, summary) = writer.finish()?.seal(TxId(1))?;

    let size_bytes = append_free_pages(&file, db, summary, size_bytes, progress)?;
    snapshot::append_digest(&file, size_bytes, progress)?;
    Ok(())
}

/// How the records of the input become those of each copy.
struct Copies {
    factor: i64,
    /// The revision of the compaction, or 0.
    compacted: i64,
    current: i64,
    /// The different first bytes of the keys, in order.
    first_bytes: Vec<u8>,
    /// The fill with which a copy needs as many pages as the input.
    fill: Fill,
}

impl Copies {
    fn plan(db: Db<'_>, factor: u16, page_size: PageSize, progress: &dyn Progress) -> Result<Self> {
        let space = KeySpace::open(&Store::new(db))?;
        let current = space.current_revision();
        ensure!(current.checked_mul(factor.into()).is_some(), "the revision is too high to scale");

        let mut estimates = Vec::new();
        for percent in (10..=100).step_by(5) {
            let fill = Fill::new(percent)?;
            estimates.push((fill, Estimate::new(page_size, Style::Packed(fill))));
        }
        let (mut is_first_byte, mut pages) = ([false; 256], 0);
        for item in space.bucket().into_iter().flat_map(Bucket::items) {
            let item = item?;
            if item.index == 0 {
                progress.go_on()?;
                pages += 1 + u64::from(db.header(item.page)?.overflow);
            }
            estimates.iter_mut().for_each(|(_, one)| one.put(item.key.len(), item.value.len()));
            let first = KeyValue::decode(item.value)?.key.first().copied();
            is_first_byte[usize::from(first.context("a record has no key")?)] = true;
        }

        let distances =
            estimates.into_iter().map(|(fill, one)| (one.finish().pages.abs_diff(pages), fill));
        Ok(Self {
            factor: factor.into(),
            compacted: space.compact_revision().max(0),
            current,
            first_bytes: (0..=u8::MAX).filter(|byte| is_first_byte[usize::from(*byte)]).collect(),
            fill: distances.min().map(|(_, fill)| fill).unwrap_or_default(),
        })
    }

    /// The compacted records of all copies come first, and then the history of each. Equal values lie far apart, so
    /// the result compresses no better than the input.
    fn write_records(
        &self,
        source: &Bucket<'_>,
        out: &mut BucketWriter<'_, impl Write>,
        progress: &dyn Progress,
    ) -> Result<()> {
        for is_compacted in [true, false] {
            for copy in 0..self.factor {
                for item in source.items() {
                    let item = item?;
                    progress.go_on()?;
                    let mut at = RecordKey::parse(item.key)?;
                    if (at.revision.main <= self.compacted) != is_compacted {
                        continue;
                    }

                    let mut record = KeyValue::decode(item.value)?;
                    self.rename(&mut record.key, copy);
                    at.revision.main = self.revision(at.revision.main, copy);
                    record.create_revision = self.revision(record.create_revision, copy);
                    record.mod_revision = self.revision(record.mod_revision, copy);
                    out.put(&at.encode(), &record.encode_to_vec())?;
                }
            }
        }
        Ok(())
    }

    fn revision(&self, revision: i64, copy: i64) -> i64 {
        match self.compacted {
            // A tombstone has no revisions in its value.
            _ if revision == 0 => 0,
            // The first write of a store has revision 2.
            0 => revision + copy * (self.current - 1),
            compacted if revision <= compacted => revision + copy * compacted,
            compacted => {
                revision + (self.factor - 1) * compacted + copy * (self.current - compacted)
            }
        }
    }

    /// Moves a mark behind the last copy. The older mark of an unfinished compaction stays in the first one.
    fn compaction_mark(&self, mark: &[u8]) -> Result<Vec<u8>> {
        let mut at = RecordKey::parse(mark)?;
        if at.revision.main >= self.compacted {
            at.revision.main = self.revision(at.revision.main, self.factor - 1);
        }
        Ok(at.encode())
    }

    /// Gives each copy first bytes of its own, which keeps the length of the keys. If there are too few bytes for that, the
    /// keys get the number of the copy as a prefix.
    fn rename(&self, key: &mut Vec<u8>, copy: i64) {
        let count = self.first_bytes.len() as i64;
        match key.first_mut().filter(|_| count * self.factor <= 256) {
            Some(first) => {
                let rank = self.first_bytes.partition_point(|byte| byte < first) as i64;
                // Where all keys begin with the same byte, the first copy keeps its names.
                *first = self.first_bytes[0].wrapping_add((copy * count + rank) as u8);
            }
            None => drop(key.splice(..0, (copy as u16).to_be_bytes())),
        }
    }
}

/// Extends the db in `file` to `size_bytes`, and returns its size. No freelist is stored, so every page that no tree
/// refers to is free. As in a real db, such pages contain old records.
fn append_free_pages(
    mut file: &File,
    input: Db<'_>,
    summary: Summary,
    size_bytes: u64,
    progress: &dyn Progress,
) -> Result<u64> {
    let size_bytes = size_bytes.max(summary.size_bytes);
    let old_pages =
        input.bytes().get((META_PAGES * input.page_size()) as usize..).unwrap_or_default();
    let mut left = size_bytes - summary.size_bytes;
    file.seek(SeekFrom::Start(summary.size_bytes))?;
    for step in old_pages.chunks(STEP).cycle() {
        progress.go_on()?;
        let len = left.min(step.len() as u64);
        file.write_all(&step[..len as usize])?;
        left -= len;
        if left == 0 {
            break;
        }
    }

    for slot in [0, 1] {
        let page = meta_page(&Meta {
            slot,
            page_size: summary.page_size.bytes(),
            root: summary.root,
            sequence: 0,
            freelist: None,
            high_water_mark: PageId(size_bytes / input.page_size()),
            txid: TxId(slot.into()),
        });
        file.write_all_at(&page, u64::from(slot) * input.page_size())?;
    }
    Ok(size_bytes)
}
