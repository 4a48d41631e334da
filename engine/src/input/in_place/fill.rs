//! Makes a database of an outline: first its pages with blank values, then the values in a second pass over the snapshot.
//!
//! The order of the records has nothing to do with that of the chunks, and is only known after the first pass.

use std::{fs::File, io, ops::Range, sync::OnceLock};

use super::Outline;
use crate::{
    base::{os::FileExt as _, progress::Progress, source::begin_writeback},
    formats::bolt::Db,
    input::archive,
    keyspace::mvcc::{self, Record, ValueForm, abridged::Value},
    keyspace::schema::{Store, bucket},
};

/// The disk gets the new file in regions of this many bytes, each as soon as it has all its values.
const REGION: u64 = 2 << 20;

/// A value, or the part of it that one chunk has.
#[derive(Clone, Copy)]
struct Blank {
    /// Its offset in the snapshot.
    from: u64,
    /// Its offset in the new file.
    to: u64,
    len: u32,
    /// How many bytes lie between the previous value of the new file and this one, at most `u32::MAX`.
    gap: u32,
}

impl Blank {
    fn end(&self) -> u64 {
        self.from + u64::from(self.len)
    }

    fn within(&self, chunk: &Range<u64>) -> Self {
        let (from, end) = (self.from.max(chunk.start), self.end().min(chunk.end));
        Self { from, to: self.to + (from - self.from), len: (end - from) as u32, ..*self }
    }

    /// Whether one write can fill both: no other thread writes between them, and they are close.
    fn precedes(&self, next: &Self) -> bool {
        next.gap < 16 << 10 && self.to + u64::from(self.len) + u64::from(next.gap) == next.to
    }
}

/// The blank values of a new file.
pub(crate) struct Blanks<'f> {
    file: &'f File,
    /// In the order of the snapshot.
    values: Vec<Blank>,
    /// For each region, the end of its last value in the snapshot and its offset, in order.
    regions: Vec<(u64, u64)>,
    failure: OnceLock<io::Error>,
}

impl<'f> Blanks<'f> {
    /// Finds the blanks of `new`, the database in `file`, which has some records of the outline `old`. Returns `None` if a
    /// record differs from its original.
    pub fn find(old: &Db<'_>, new: &Db<'_>, file: &'f File) -> Result<Option<Self>, mvcc::Error> {
        let [originals, records] = [old, new].map(|db| Store::new(*db).bucket(bucket::KEY));
        let mut originals = originals?.into_iter().flat_map(|bucket| bucket.items());
        let (mut values, mut end) = (Vec::new(), 0);
        for leaf in records?.into_iter().flat_map(|bucket| bucket.leaves()) {
            for item in leaf.inspect(|leaf| leaf.prefetch())?.items() {
                let item = item?;
                let kv = Record::decode(&item)?.kv;
                if kv.value.is_empty() {
                    continue;
                }
                let original = originals.find(|it| !it.as_ref().is_ok_and(|it| it.key != item.key));
                let original = original.transpose()?.as_ref().map(Record::decode).transpose()?;
                let original = original.filter(|it| it.kv.key == kv.key);
                let from = match original.map(|it| ValueForm::Locator.value(it.kv.value)) {
                    Some(Value::Bytes(added)) if added == kv.value => continue,
                    Some(Value::Located(it)) if it.len_bytes() == kv.value.len() => {
                        Some(it.place.start)
                    }
                    _ => None,
                };
                let Some((from, to)) = from.zip(new.offset_of(kv.value)) else { return Ok(None) };
                let gap = to.wrapping_sub(end).min(u32::MAX.into()) as u32;
                values.push(Blank { from, to, len: kv.value.len() as u32, gap });
                end = to + kv.value.len() as u64;
            }
        }
        values.sort_unstable_by_key(|blank| blank.from);
        let mut regions =
            Vec::from_iter((0..=new.size_bytes() / REGION).map(|at| (0, at * REGION)));
        values.iter().for_each(|blank| regions[(blank.to / REGION) as usize].0 = blank.end());
        regions.sort_unstable();
        Ok(Some(Self { file, values, regions, failure: OnceLock::new() }))
    }

    /// The values that have a byte in this `chunk` of the snapshot.
    fn of_chunk(&self, chunk: &Range<u64>) -> &[Blank] {
        let rest = &self.values[self.values.partition_point(|it| it.end() <= chunk.start)..];
        &rest[..rest.partition_point(|it| it.from < chunk.end)]
    }

    /// Writes the parts of values among `bytes`, which begin at `start` in the snapshot. A call for each value would cost more
    /// than to read what lies between neighbours, and to write it again.
    fn fill(&self, start: u64, bytes: &[u8]) -> io::Result<()> {
        let chunk = start..start + bytes.len() as u64;
        let mut parts = Vec::from_iter(self.of_chunk(&chunk).iter().map(|it| it.within(&chunk)));
        parts.sort_by_key(|part| part.to);
        let mut span = Vec::new();
        for row in parts.chunk_by(Blank::precedes).flat_map(|row| row.chunks(128)) {
            let (first, last) = (row[0], row[row.len() - 1]);
            span.resize((last.to - first.to) as usize + last.len as usize, 0);
            if row.len() > 1 {
                self.file.read_exact_at(&mut span, first.to)?;
            }
            for Blank { from, to, len, .. } in row {
                let value = &bytes[(from - start) as usize..][..*len as usize];
                span[(to - first.to) as usize..][..value.len()].copy_from_slice(value);
            }
            self.file.write_all_at(&span, first.to)?;
        }
        Ok(())
    }

    /// Syncs the file, or returns the error of a write.
    pub fn sync(self) -> io::Result<()> {
        self.failure.into_inner().map_or_else(|| self.file.sync_all(), Err)
    }
}

impl Outline {
    /// Reads the chunks that have the values of `blanks`, and writes these.
    pub fn fill(&self, blanks: &Blanks<'_>, progress: &dyn Progress) -> Result<(), archive::Error> {
        progress.begin("unpack", self.container.plain_bytes());
        let write = |start, bytes: &[u8]| {
            if blanks.failure.get().is_none()
                && let Err(error) = blanks.fill(start, bytes)
            {
                blanks.failure.get_or_init(|| error);
            }
            Ok::<_, archive::Error>(())
        };
        let (mut regions, mut done) = (blanks.regions.iter().peekable(), 0);
        let write_back = |start: u64, bytes: &[u8], ()| {
            let end = start + bytes.len() as u64;
            while let Some((_, offset)) = regions.next_if(|(last, _)| *last <= end) {
                begin_writeback(blanks.file, *offset, REGION);
            }
            progress.advance(end - std::mem::replace(&mut done, end));
            Ok(progress.go_on()?)
        };
        if !self.container.pass(|chunk| !blanks.of_chunk(chunk).is_empty(), write, write_back)? {
            return Err(archive::Error::Undecodable("a chunk does not match its checksum".into()));
        }
        progress.advance(self.container.plain_bytes() - done);
        Ok(())
    }
}
