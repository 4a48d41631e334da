//! Sums up records by key and by prefix while the key index is built.

use rayon::prelude::*;

use super::{
    Amount, MAX_PREFIXES, PrefixUse, Tally,
    kept::always_stays,
    predict::{Layout, Length},
    prefix::{Grouping, Prefixes},
};
use crate::{
    formats::bolt::{Db, Item},
    keyspace::mvcc::{Error, KeyIndex, Record, ValueEncoding, index::Observer},
};

/// Facts about a key's newest record and all records before it. All fields have at most 32 bits, to
/// avoid padding. Larger values, which etcd never writes, are capped.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::keyspace::mvcc) struct KeyStats {
    pub(super) length: Length,
    /// Length of the value in bytes.
    pub value: u32,
    /// Number of writes since the key was created.
    pub version: u32,
    /// The number of its prefix, or [`NO_PREFIX`] if the key is not included.
    prefix: u32,
    /// The number of earlier records of the key.
    records_before: u32,
    /// The bytes of these records.
    bytes_before: U48,
    /// The position of the record in the bucket, or in its part until that is joined.
    number: U48,
}

/// A number below 2^48, which is enough for the bytes or the records of a file.
#[derive(Clone, Copy, Debug, Default)]
struct U48([u16; 3]);

impl U48 {
    fn new(number: u64) -> Self {
        Self([number as u16, (number >> 16) as u16, (number >> 32) as u16])
    }

    fn get(self) -> u64 {
        let [low, middle, high] = self.0.map(u64::from);
        low | middle << 16 | high << 32
    }
}

/// The prefix number of a key that the grouping does not include.
const NO_PREFIX: u32 = u32::MAX;

impl KeyStats {
    /// Returns the amount of all records of the key.
    pub(super) fn records(&self) -> Amount {
        let mut records = self.own();
        records.add(self.history());
        records
    }

    /// Returns how many records of the bucket are before this one.
    pub(super) fn number(&self) -> u64 {
        self.number.get()
    }

    fn own(&self) -> Amount {
        self.length.amount()
    }

    fn history(&self) -> Amount {
        Amount { records: self.records_before.into(), bytes: self.bytes_before.get() }
    }
}

/// The lengths of the records that an observer has seen.
pub(super) struct Lengths {
    /// The lengths in one part, until it is joined.
    own: Vec<Length>,
    /// The layout of all records of the joined parts.
    pub(super) all: Layout,
    /// The deletions at the newest revision, each with its number in the bucket or in the part.
    pub(super) last_deletions: Vec<(u64, Length)>,
}

fn saturating_u32(number: impl TryInto<u32>) -> u32 {
    number.try_into().unwrap_or(u32::MAX)
}

/// Sums up the records that are not in the index. The index itself holds the sums by key.
pub(super) struct TallyObserver<'a> {
    prefixes: Prefixes<'a>,
    /// The records after the requested revision.
    later: Amount,
    /// The same records, indexed by the number of their prefix.
    later_by_prefix: Vec<Amount>,
    lengths: Lengths,
    newest_revision: i64,
    encoding: ValueEncoding,
}

impl<'a> TallyObserver<'a> {
    pub(super) fn new(grouping: &Grouping, db: &Db<'_>, newest_revision: i64) -> Self {
        let prefixes = Prefixes::new(grouping, MAX_PREFIXES);
        let lengths = Lengths { own: Vec::new(), all: Layout::new(db), last_deletions: Vec::new() };
        Self {
            prefixes,
            later: Amount::default(),
            later_by_prefix: Vec::new(),
            lengths,
            newest_revision,
            encoding: ValueEncoding::of(db),
        }
    }

    fn count_later(&mut self, number: u32, amount: Amount) {
        self.later_by_prefix.resize(self.prefixes.assigned_count(), Amount::default());
        self.later_by_prefix.get_mut(number as usize).into_iter().for_each(|sum| sum.add(amount));
    }

    /// Adds up the keys in `index`. Returns the tally of all records, the tallies by prefix, the
    /// depth of the prefixes, and the lengths.
    pub(super) fn finish(
        self,
        index: &KeyIndex<'a, KeyStats>,
    ) -> (Tally, Vec<PrefixUse<'a>>, usize, Lengths) {
        let empty_tallies =
            || (Tally::default(), vec![Tally::default(); self.prefixes.assigned_count()]);
        let (mut total, mut by_prefix) = index
            .shards()
            .with_min_len(index.shards().len().div_ceil(rayon::current_num_threads()))
            .fold(empty_tallies, |(mut total, mut by_prefix), shard| {
                for (place, stats) in shard {
                    let mut tally = Tally::default();
                    if place.is_tombstone() {
                        tally.deleted = stats.own();
                        tally.deleted.add(stats.history());
                    } else {
                        (tally.live, tally.superseded) = (stats.own(), stats.history());
                    }
                    total.add(&tally);
                    by_prefix
                        .get_mut(stats.prefix as usize)
                        .into_iter()
                        .for_each(|sum| sum.add(&tally));
                }
                (total, by_prefix)
            })
            .reduce(empty_tallies, |(mut total, mut by_prefix), (other, other_by_prefix)| {
                total.add(&other);
                by_prefix.iter_mut().zip(&other_by_prefix).for_each(|(sum, other)| sum.add(other));
                (total, by_prefix)
            });

        total.later = self.later;
        by_prefix.iter_mut().zip(&self.later_by_prefix).for_each(|(sum, later)| sum.later = *later);
        let (prefixes, depth) = self.prefixes.finish(&by_prefix);
        (total, prefixes, depth, self.lengths)
    }
}

impl<'a> Observer<'a> for TallyObserver<'a> {
    type Kept = KeyStats;
    /// The overall number for each prefix number of the part, and the number of records before the
    /// part.
    type Link = (Vec<u32>, u64);
    const OBSERVES_SUCCESSORS: bool = true;

    fn keep(&mut self, item: &Item<'a>, record: &Record<'a>) -> KeyStats {
        let (number, length) = (self.lengths.own.len() as u64, Length::of(item, self.encoding));
        self.lengths.own.push(length);
        if always_stays(record.key, self.newest_revision) {
            self.lengths.last_deletions.push((number, length));
        }
        KeyStats {
            length,
            value: saturating_u32(self.encoding.decode(record.kv.value).len_bytes()),
            version: saturating_u32(record.kv.version.max(0)),
            prefix: self.prefixes.number(record.kv.key).unwrap_or(NO_PREFIX),
            number: U48::new(number),
            ..KeyStats::default()
        }
    }

    /// Adds the earlier records of the key to `next`, and translates the numbers of its part into
    /// those of the whole bucket.
    fn combine(
        previous: Option<KeyStats>,
        next: KeyStats,
        (prefixes, part_start): &Self::Link,
    ) -> KeyStats {
        let before = previous.map_or_else(Amount::default, |previous| previous.records());
        KeyStats {
            prefix: prefixes.get(next.prefix as usize).copied().unwrap_or(NO_PREFIX),
            records_before: saturating_u32(before.records),
            bytes_before: U48::new(before.bytes),
            number: U48::new(part_start + next.number()),
            ..next
        }
    }

    fn on_later_item(&mut self, item: &Item<'a>) -> Result<(), Error> {
        let record = Record::decode(item)?;
        let length = Length::of(item, self.encoding);
        let amount = length.amount();
        self.later.add(amount);
        self.lengths.own.push(length);
        if let Some(number) = self.prefixes.number(record.kv.key) {
            self.count_later(number, amount);
        }
        Ok(())
    }

    fn join(&mut self, next: Self) -> Self::Link {
        let link = self.prefixes.join(&next.prefixes);
        self.later.add(next.later);
        for (number, amount) in link.iter().zip(next.later_by_prefix) {
            self.count_later(*number, amount);
        }

        let part_start = self.lengths.all.records();
        let deletions = next.lengths.last_deletions.iter();
        self.lengths
            .last_deletions
            .extend(deletions.map(|(number, length)| (part_start + number, *length)));
        self.lengths.all.extend(next.lengths.own);
        (link, part_start)
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, io::Cursor};

    use prost::Message as _;

    use super::*;
    use crate::{
        base::progress::Silent,
        formats::bolt::{
            TxId,
            write::{BucketOptions, Options, PageSize, Writer},
        },
        formats::pb::mvccpb::KeyValue,
        keyspace::mvcc::Scan,
        keyspace::schema::{RecordKey, Revision, bucket},
    };

    const RECORDS: i64 = 1200;

    /// A store whose keys are written three times each; some of them are deleted. Returns revision, key and whether it
    /// is a deletion.
    fn records() -> impl Iterator<Item = (i64, String, bool)> {
        (1..=RECORDS).map(|main| {
            let n = main % 400;
            (main, format!("/{}/{}/{}/{n}", n / 133, n / 20, n / 2), n % 7 == main / 400)
        })
    }

    fn element(main: i64, key: &str, tombstone: bool) -> (Vec<u8>, Vec<u8>) {
        let revision = Revision { main, sub: 0 };
        let kv = KeyValue {
            key: key.into(),
            value: if tombstone { Vec::new() } else { vec![7; n_bytes(main)] },
            ..KeyValue::default()
        };
        (RecordKey { revision, tombstone }.encode(), kv.encode_to_vec())
    }

    fn n_bytes(main: i64) -> usize {
        usize::try_from(main % 50).unwrap() + 1
    }

    fn file() -> Vec<u8> {
        let options = Options { page_size: PageSize::new(1024).unwrap(), ..Options::default() };
        let mut writer = Writer::new(Cursor::new(Vec::new()), options).unwrap();
        let mut out = writer.bucket(bucket::KEY.as_bytes(), BucketOptions::default()).unwrap();
        for (main, key, tombstone) in records() {
            let (key, value) = element(main, &key, tombstone);
            out.put(&key, &value).unwrap();
        }
        out.close().unwrap();
        writer.finish().unwrap().seal(TxId(9)).unwrap().0.into_inner()
    }

    /// Computes the total and the tally of each prefix sequentially.
    fn plainly(grouping: &Grouping, depth: usize, seen: i64) -> (Tally, Vec<(String, Tally)>) {
        let newest: BTreeMap<String, (i64, bool)> = records()
            .filter(|(main, ..)| *main <= seen)
            .map(|(main, key, tombstone)| (key, (main, tombstone)))
            .collect();
        let (mut total, mut prefixes) = (Tally::default(), BTreeMap::<String, Tally>::new());
        for (main, key, tombstone) in records() {
            let (stored, value) = element(main, &key, tombstone);
            let bytes = (16 + stored.len() + value.len()) as u64;
            let mut tally = Tally::default();
            *match newest.get(&key) {
                _ if main > seen => &mut tally.later,
                Some((_, true)) | None => &mut tally.deleted,
                Some((last, false)) if *last == main => &mut tally.live,
                Some(_) => &mut tally.superseded,
            } = Amount { records: 1, bytes };
            total.add(&tally);
            let prefix = grouping.prefix_of(key.as_bytes(), depth).unwrap();
            let prefix = String::from_utf8(prefix.to_vec()).unwrap();
            prefixes.entry(prefix).or_default().add(&tally);
        }
        (total, prefixes.into_iter().collect())
    }

    /// Each part assigns its own numbers, and can have a different depth before the parts are joined.
    #[test]
    fn where_the_depth_is_lowered_every_record_is_counted_under_its_shorter_prefix() {
        let file = file();
        let db = Db::from_bytes(&file, Default::default()).unwrap();
        let bucket = db.root().bucket(bucket::KEY.as_bytes()).unwrap().unwrap();
        let grouping = Grouping { prefix: Vec::new(), separator: b"/".to_vec(), depth: 3 };
        // After revision 300, each key was written at most once, so the numbers of the first parts are used until the
        // end.
        for (most, expected, seen) in
            [(300, 3, 900), (100, 2, 900), (15, 1, 900), (2, 0, 900), (15, 1, 300), (2, 0, 300)]
        {
            for threads in [1, 2, 8] {
                let pool = rayon::ThreadPoolBuilder::new().num_threads(threads).build().unwrap();
                let (total, prefixes, depth, _) = pool.install(|| {
                    let tallying = || TallyObserver {
                        prefixes: Prefixes::new(&grouping, most),
                        ..TallyObserver::new(&grouping, &db, RECORDS)
                    };
                    let scan = Scan::Parallel;
                    let (index, tallying) =
                        KeyIndex::build_observed(Some(&bucket), seen, scan, &Silent, tallying)
                            .unwrap();
                    tallying.finish(&index)
                });
                assert_eq!(depth, expected, "at most {most}");
                let text = |prefix: &[u8]| String::from_utf8(prefix.to_vec()).unwrap();
                let is = prefixes.iter().map(|one| (text(one.prefix), one.tally)).collect();
                let case = format!("at most {most} at {seen} on {threads} threads");
                assert_eq!((total, is), plainly(&grouping, depth, seen), "{case}");
            }
        }
    }
}
