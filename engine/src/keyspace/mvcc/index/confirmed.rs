//! Builds an index in which no two keys share a fingerprint, for callers that drop records by its answers.

use super::{KeyIndex, Watch};
use crate::{
    base::progress::Progress,
    formats::bolt::{Bucket, Item},
    keyspace::mvcc::{Error, Record, Scan},
};

/// Compares the keys of all records with equal fingerprints.
#[derive(Default)]
struct Confirming {
    has_collision: bool,
}

impl<'a> Watch<'a> for Confirming {
    type Kept = ();
    type Link = ();
    const SUCCESSIONS: bool = true;
    fn keep(&mut self, _: &Item<'a>, _: &Record<'a>) {}
    fn is_valid_successor(previous: Option<()>, (): ()) -> bool {
        previous.is_none()
    }
    fn pair(&mut self, previous: &Record<'a>, next: &Record<'a>) {
        self.has_collision |= previous.kv.key != next.kv.key;
    }
    fn join(&mut self, next: Self) {
        self.has_collision |= next.has_collision;
    }
}

impl<'a> KeyIndex<'a> {
    /// Like [`KeyIndex::build`]. After a collision, it begins again with other fingerprints.
    pub(in crate::keyspace::mvcc) fn build_confirmed(
        bucket: Option<&Bucket<'a>>,
        at: i64,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        for _ in 0..2 {
            let (index, watch) =
                Self::build_watched(bucket, at, Scan::Parallel, progress, Confirming::default)?;
            if !watch.has_collision {
                return Ok(index);
            }
        }
        // Chance does not give two collisions in a row.
        Err(Error::Changing)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::{cell::Cell, io::Cursor};

    use crate::{
        base::progress::Silent,
        formats::bolt::{Db, TxId, write::Writer},
        formats::pb::wire::KeyValueRef,
        keyspace::mvcc::{Cut, Error, KeySpace, Part},
        keyspace::schema::{Revision, Store},
    };

    thread_local! {
        /// How many of the next indexes of this thread give all keys one fingerprint.
        static BLIND: Cell<u32> = const { Cell::new(0) };
    }

    pub fn is_next_blind() -> bool {
        BLIND.replace(BLIND.get().saturating_sub(1)) > 0
    }

    #[test]
    fn keys_with_one_fingerprint_do_not_supersede_each_other() {
        let mut writer = Writer::new(Cursor::new(Vec::new()), Default::default()).unwrap();
        let mut bucket = writer.bucket(b"key", Default::default()).unwrap();
        for (main, key) in (2..).zip([b"a", b"b", b"a", b"c"]) {
            let record = KeyValueRef { key, ..Default::default() }.encode();
            bucket.put(&Revision { main, sub: 0 }.encode(), &record).unwrap();
        }
        let (file, _) = writer.finish().unwrap().seal(TxId(2)).unwrap();
        let store = Store::new(Db::from_bytes(file.get_ref(), Default::default()).unwrap());
        let kept = |blind| {
            BLIND.set(blind);
            let cut = Cut::live(&store, &KeySpace::open(&store)?, &Part::whole(), &Silent);
            cut.map(|cut| cut.summary().keys_kept)
        };

        assert_eq!([kept(0).unwrap(), kept(1).unwrap()], [Some(3); 2]);
        assert!(matches!(kept(2), Err(Error::Changing)));
    }
}
