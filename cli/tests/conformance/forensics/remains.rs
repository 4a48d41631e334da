//! Computes the limit of any recovery: which records a damaged file still contains, wherever they are.
//!
//! It compares bytes and knows nothing about pages, so it cannot share a mistake with `salvage` or `carve`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{AddAssign, Range};

use anyhow::Result;
use etcdsnap_engine::bolt::Db;
use etcdsnap_engine::limits::Limits;
use etcdsnap_engine::mvcc::KeySpace;
use etcdsnap_engine::schema::{RecordKey, Revision, Store};

use crate::support::broken::{live, records};

/// The places of all copies of some records in a sound file.
pub struct Remains<'a> {
    pub bytes: &'a [u8],
    copies: Vec<(RecordKey, Range<usize>)>,
    /// The records of the database.
    pub history: BTreeSet<RecordKey>,
    live: BTreeMap<Vec<u8>, Revision>,
    compacted: i64,
}

/// What no program can improve on without other files.
#[derive(Clone, Copy, Default)]
pub struct Limit {
    /// Records of the database that are still complete somewhere in the file.
    pub records: usize,
    /// Saved keys that are not as they were.
    pub wrong: usize,
    /// Saved keys that are wrong, or older than a destroyed change, which may have been a change of theirs.
    pub unprovable: usize,
}

impl AddAssign for Limit {
    fn add_assign(&mut self, other: Self) {
        self.records += other.records;
        self.wrong += other.wrong;
        self.unprovable += other.unprovable;
    }
}

impl<'a> Remains<'a> {
    /// Searches `bytes` for `wanted`, which are stored keys with their messages.
    pub fn of(bytes: &'a [u8], wanted: impl Iterator<Item = (Vec<u8>, Vec<u8>)>) -> Result<Self> {
        let wanted: BTreeMap<_, _> = wanted.collect();
        let mut copies = Vec::new();
        for at in (0..used(bytes).saturating_sub(18)).filter(|at| bytes[at + 8] == b'_') {
            let end = at + 17 + usize::from(bytes[at + 17] == b't');
            let message = wanted.get(&bytes[at..end]).filter(|it| bytes[end..].starts_with(it));
            if let Some(message) = message {
                copies.push((RecordKey::parse(&bytes[at..end])?, at..end + message.len()));
            }
        }
        let history: Result<_, _> = records(bytes).keys().map(|it| RecordKey::parse(it)).collect();
        let store = Store::new(Db::from_bytes(bytes, Limits::default())?);
        let compacted = KeySpace::open(&store)?.compact_revision();
        Ok(Self { bytes, copies, history: history?, live: live(bytes), compacted })
    }

    /// Returns the records of which `broken` has a complete copy.
    pub fn within(&self, broken: &[u8]) -> BTreeSet<RecordKey> {
        self.kept(broken, usize::MAX)
    }

    /// Returns the records of which `broken` has the first `len` bytes.
    fn kept(&self, broken: &[u8], len: usize) -> BTreeSet<RecordKey> {
        let kept = self.copies.iter().filter(|(_, place)| {
            let place = place.start..place.start + place.len().min(len);
            broken.get(place.clone()) == self.bytes.get(place)
        });
        kept.map(|(key, _)| *key).collect()
    }

    /// Returns the limit for `broken`, from which the keys `saved` were saved.
    pub fn limit(&self, broken: &[u8], saved: &BTreeMap<Vec<u8>, Revision>) -> Limit {
        // If the revision remains, the key after it may too, and then no other key is in doubt.
        let (whole, named) = (self.within(broken), self.kept(broken, 17));
        let lost = self.history.difference(&named).last().map(|key| key.revision);
        let lost = lost.filter(|lost| lost.main > self.compacted);
        let mut limit =
            Limit { records: self.history.intersection(&whole).count(), ..Limit::default() };
        for (key, &revision) in saved {
            let is_wrong = self.live.get(key) != Some(&revision)
                || !whole.contains(&RecordKey { revision, tombstone: false });
            limit.wrong += usize::from(is_wrong);
            limit.unprovable += usize::from(is_wrong || Some(revision) < lost);
        }
        limit
    }
}

/// Returns the length of a file without the empty pages that a server allocates in advance.
pub fn used(bytes: &[u8]) -> usize {
    let last = bytes.chunks(4096).rposition(|page| page != [0; 4096]);
    last.map_or(0, |last| bytes.len().min((last + 1) * 4096))
}
