//! Builds an index in which no two keys share a fingerprint, for callers that drop records by its
//! answers.

use super::{KeyIndex, Observer, RecordRef};
use crate::{
    base::progress::Progress,
    formats::bolt::{Bucket, Item},
    keyspace::mvcc::{Error, ObsoleteRecords, Record, Scan},
};

/// An index whose superseded records were compared by their keys, and not only by their
/// fingerprints.
pub(in crate::keyspace::mvcc) struct ConfirmedIndex<'a> {
    pub index: KeyIndex<'a>,
    /// The deletions and the superseded records, up to the indexed revision.
    pub obsolete: ObsoleteRecords,
}

/// How often an index is built before a collision counts as an error.
const MAX_ATTEMPTS: usize = 2;

impl<'a> ConfirmedIndex<'a> {
    /// Like [`KeyIndex::build`]. After a collision, it begins again with other fingerprints.
    pub fn build(
        bucket: Option<&Bucket<'a>>,
        at: i64,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        for _ in 0..MAX_ATTEMPTS {
            let obsolete = bucket.map(|it| ObsoleteRecords::new(it.db())).unwrap_or_default();
            let (index, _) =
                KeyIndex::build_observed(bucket, at, Scan::Parallel, progress, || &obsolete)?;
            if !obsolete.has_collision() {
                return Ok(Self { index, obsolete });
            }
        }
        // Two collisions in a row do not happen by chance, so the file must be changing.
        Err(Error::Changing)
    }
}

impl<'a> Observer<'a> for &ObsoleteRecords {
    type Kept = ();
    type Link = ();
    const OBSERVES_SUCCESSORS: bool = true;

    fn keep(&mut self, item: &Item<'a>, record: &Record<'a>) {
        if record.key.tombstone {
            self.insert(RecordRef::new(item, record));
        }
    }

    fn on_superseded(
        &self,
        bucket: &Bucket<'a>,
        older: RecordRef,
        newer: RecordRef,
    ) -> Result<(), Error> {
        self.insert_superseded(bucket, older, newer)
    }

    fn join(&mut self, _: Self) {}
}

#[cfg(test)]
pub(super) mod tests {
    use std::{cell::Cell, io::Cursor};

    use crate::{
        base::progress::Silent,
        formats::bolt::{Db, TxId, write::Writer},
        formats::pb::wire::KeyValueRef,
        keyspace::mvcc::{Cut, Error, KeySpace, ObsoleteRecords, Part, Scan, rules, sketch},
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
    fn a_verification_with_a_collision_does_not_select_the_records() {
        let db = sketch::db("a=1 b=1 a=2");
        let space = KeySpace::open(&Store::new(db)).unwrap();

        for has_collision in [false, true] {
            BLIND.set(has_collision.into());
            let obsolete = ObsoleteRecords::new(&db);
            let storage =
                rules::ScanStorage { scratch: None, obsolete_record_collector: Some(&obsolete) };
            rules::judge_with(&space, &[].into(), 10, Scan::Parallel, storage, &Silent).unwrap();

            assert_eq!(Cut::from_verification(&space, obsolete, 2).is_none(), has_collision);
        }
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
            let cut = Cut::keeping_live_records(
                &store,
                &KeySpace::open(&store)?,
                &Part::all_keys_at_newest_revision(),
                &Silent,
            );
            cut.map(|cut| cut.summary().keys_kept)
        };

        assert_eq!([kept(0).unwrap(), kept(1).unwrap()], [Some(3); 2]);
        assert!(matches!(kept(2), Err(Error::Changing)));
    }
}
