//! Computes etcd's HashKV, in parallel.

use super::{Error, KeyIndex, KeySpace, Record, ValueEncoding, abridged, index::MarkedPart};
use crate::{
    base::{crc32c::Crc32c, progress::Progress},
    formats::bolt::{Db, Item},
    keyspace::schema::{RecordKey, bucket},
};

/// The result of `endpoint hashkv` and `etcdutl hashkv`. Only compare members at the same revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashKv {
    /// CRC-32C over the records.
    pub hash: u32,
    /// The revision of the hash.
    pub revision: i64,
    /// The revision to which the history is compacted, or −1 if it was never compacted.
    pub compact_revision: i64,
}

/// Computes HashKV at `revision`. `None` and 0 mean the newest revision.
///
/// Source: `kvHasher` of etcd 3.5.16 and later. Earlier patch releases only give a different result
/// if no key is live.
///
/// # Errors
/// If the revision is compacted or in the future, or if a page or record is damaged.
pub fn hash_kv(
    space: &KeySpace<'_>,
    revision: Option<i64>,
    progress: &dyn Progress,
) -> Result<HashKv, Error> {
    let (revision, compact_revision) = (space.readable(revision)?, space.compact_revision());
    let mut crc = Crc32c::new();
    crc.update(bucket::KEY.as_bytes());
    if let Some(bucket) = space.bucket() {
        progress.begin("hashkv", bucket.db().bytes_in_file());
        let scan = |is_any_key_live| {
            let selection = Selection { revision, compact_revision, is_any_key_live };
            let read = |part: &MarkedPart<'_, '_>| selection.crc(bucket.db(), part);
            KeyIndex::build_backwards(Some(bucket), revision, None, progress, read)
        };

        // Which records count depends on whether any key is live, and only the scan shows that.
        let (index, mut pieces) = scan(true)?;
        if index.live_keys() == 0 && compact_revision >= 0 {
            (_, pieces) = scan(false)?;
        }
        pieces.iter().for_each(|piece| crc.join(piece));
    }
    Ok(HashKv { hash: crc.value(), revision, compact_revision })
}

/// Decides which records are part of the hash.
struct Selection {
    revision: i64,
    compact_revision: i64,
    is_any_key_live: bool,
}

impl Selection {
    /// Computes the checksum of the included records of `part`.
    fn crc(&self, db: &Db<'_>, part: &MarkedPart<'_, '_>) -> Result<Crc32c, Error> {
        let mut hasher = RunHasher { file: db.bytes(), crc: Crc32c::new(), pending: 0..0 };
        for item in part.items() {
            let (item, live) = item?;
            if !self.includes(Record::key_of(&item)?, live.is_some()) {
                continue;
            }
            match ValueEncoding::of(db) {
                ValueEncoding::Bytes => hasher.add(db.offset_of(item.key), &item),
                ValueEncoding::Locator => {
                    abridged::add_to_crc(&mut hasher.crc, item.key, item.value)
                        .ok_or_else(abridged::missing_checksums_error)?
                }
            }
        }
        Ok(hasher.finish())
    }

    /// Whether etcd hashes the record with this `key`. `is_live` says that it is the newest record
    /// of a live key.
    fn includes(&self, key: RecordKey, is_live: bool) -> bool {
        let main = key.revision.main;
        if main > self.compact_revision {
            return main <= self.revision;
        }
        // etcd only skips the records that a compaction would have removed if at least one key is
        // live.
        if self.is_any_key_live {
            is_live
        } else {
            !(key.tombstone && main == self.compact_revision)
        }
    }
}

/// Hashes adjacent keys and values as one block instead of one by one.
struct RunHasher<'a> {
    file: &'a [u8],
    crc: Crc32c,
    /// The bytes of `file` that were added, but are not hashed yet.
    pending: std::ops::Range<usize>,
}

impl RunHasher<'_> {
    /// Adds the key and the value of `item`. `offset` is the position of its key in the file, if it
    /// is there.
    fn add(&mut self, offset: Option<u64>, item: &Item<'_>) {
        let len = item.key.len() + item.value.len();
        match offset.and_then(|offset| usize::try_from(offset).ok()) {
            Some(start) if start == self.pending.end => self.pending.end += len,
            Some(start) => {
                self.flush();
                self.pending = start..start + len;
            }
            None => {
                self.flush();
                self.pending = 0..0;
                self.crc.update(item.key);
                self.crc.update(item.value);
            }
        }
    }

    fn flush(&mut self) {
        if let Some(bytes) = self.file.get(self.pending.clone()) {
            self.crc.update(bytes);
        }
    }

    fn finish(mut self) -> Crc32c {
        self.flush();
        self.crc
    }
}
