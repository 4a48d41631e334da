//! Makes a database of an outline: first its pages with blank values, then the values in one pass over the snapshot.
//!
//! The order of the records has nothing to do with that of the chunks, so no order of writing serves both.

use std::{fs::File, io, ops::Range, sync::OnceLock};

use super::{Outline, values::Locator};
use crate::{
    base::{os::FileExt as _, progress::Progress, source::begin_writeback},
    formats::{bolt::Db, pb::wire::KeyValueRef},
    input::archive,
    keyspace::mvcc::{self, Record},
    keyspace::rewrite::Abridged,
    keyspace::schema::{Store, bucket},
    keyspace::snapshot::{Digest, Hashed},
};

/// The disk gets the new file in regions of this many bytes, each as soon as it has all its values.
const REGION: u64 = 2 << 20;

/// The blank values of a new file: their bytes in the snapshot, in order, and their offsets in the file.
pub(crate) struct Blanks<'f> {
    file: &'f File,
    values: Vec<(Range<u64>, u64)>,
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
        let mut values = Vec::new();
        for item in records?.into_iter().flat_map(|bucket| bucket.items()) {
            let item = item?;
            let kv = Record::decode(&item)?.kv;
            if kv.value.is_empty() {
                continue;
            }
            let original = originals.find(|it| !it.as_ref().is_ok_and(|it| it.key != item.key));
            let original = original.transpose()?.as_ref().map(Record::decode).transpose()?;
            let place = original
                .filter(|it| it.kv.key == kv.key)
                .and_then(|it| Locator::decode(it.kv.value));
            let place = place.filter(|it| it.len_bytes() == kv.value.len()).map(|it| it.0);
            let Some(value) = place.zip(new.offset_of(kv.value)) else { return Ok(None) };
            values.push(value);
        }
        values.sort_unstable_by_key(|(place, _)| place.start);
        let mut regions =
            Vec::from_iter((0..=new.size_bytes() / REGION).map(|at| (0, at * REGION)));
        values.iter().for_each(|(place, offset)| regions[(offset / REGION) as usize].0 = place.end);
        regions.sort_unstable();
        Ok(Some(Self { file, values, regions, failure: OnceLock::new() }))
    }

    /// Writes the parts of values among `bytes`, which begin at `start` in the snapshot.
    fn fill(&self, start: u64, bytes: &[u8]) {
        let end = start + bytes.len() as u64;
        let first = self.values.partition_point(|(place, _)| place.end <= start);
        let values = self.values.iter().skip(first);
        for (place, offset) in
            values.take_while(|(place, _)| place.start < end && self.failure.get().is_none())
        {
            let (from, to) = (place.start.max(start), place.end.min(end));
            let part = &bytes[(from - start) as usize..(to - start) as usize];
            if let Err(error) = self.file.write_all_at(part, offset + (from - place.start)) {
                self.failure.get_or_init(|| error);
            }
        }
    }

    /// Passes the regions on to the disk whose last value ends among these bytes of the snapshot.
    fn write_back(&self, bytes: Range<u64>) {
        let [from, to] =
            [bytes.start, bytes.end].map(|at| self.regions.partition_point(|it| it.0 < at));
        self.regions[from..to]
            .iter()
            .for_each(|(_, offset)| begin_writeback(self.file, *offset, REGION));
    }

    /// Syncs the file, or returns the error of a write.
    pub fn sync(self) -> io::Result<()> {
        self.failure.into_inner().map_or_else(|| self.file.sync_all(), Err)
    }
}

impl Outline {
    /// Tells a rewrite how to leave room for the values.
    pub fn abridged(&self) -> Abridged {
        let expand = |record: &[u8]| {
            let kv = KeyValueRef::decode(record).unwrap_or_default();
            let place = Locator::decode(kv.value).unwrap_or_default();
            KeyValueRef { value: &vec![0; place.len_bytes()], ..kv }.encode()
        };
        Abridged { expand, size_bytes: self.meta.size_bytes() }
    }

    /// Reads the whole snapshot, fills `blanks` on the way, and returns the SHA-256 of the database.
    pub fn read_through(
        &self,
        blanks: Option<&Blanks<'_>>,
        progress: &dyn Progress,
    ) -> Result<Digest, archive::Error> {
        progress.begin("unpack", self.container.plain_bytes());
        let mut hashed = Hashed::default();
        let is_sound = self.container.read_through(
            |start, bytes| blanks.into_iter().for_each(|blanks| blanks.fill(start, bytes)),
            |start, bytes| {
                blanks.inspect(|blanks| blanks.write_back(start..start + bytes.len() as u64));
                let len = self.meta.size_bytes().saturating_sub(start).min(bytes.len() as u64);
                hashed.add(&bytes[..len as usize]);
                progress.advance(bytes.len() as u64);
                progress.go_on().map_err(io::Error::other)
            },
        )?;
        is_sound.then(|| hashed.digest()).ok_or_else(|| {
            archive::Error::Undecodable("a chunk does not match its checksum".to_owned())
        })
    }
}
