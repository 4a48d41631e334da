//! Reads all readable records of a key space, whatever the state of its tree. It goes through the
//! pages one by one.

use super::{
    Amount, MAX_PREFIXES, PrefixUse, Tally,
    prefix::{Grouping, Table},
    timeline::{History, Stretch, Timeline},
};
use crate::{
    base::parallel,
    base::progress::{Interrupted, Progress},
    formats::bolt::{
        Bucket, Db, Item, Leaf, PageId,
        bucket::Root,
        layout,
        map::{PageMap, PageUse},
        page::Node,
    },
    keyspace::{mvcc::Record, schema::bucket},
};

/// How many pages one task reads.
const PAGES_PER_TASK: u64 = 4096;
/// How many tasks run before their results are joined.
const TASKS_PER_WAVE: usize = 64;

/// The records that could be read.
#[derive(Clone, Debug, Default)]
pub struct Readable<'a> {
    /// All records.
    pub records: Amount,
    /// Number of elements that are not valid records, plus pages of the bucket that could not be
    /// read.
    pub unreadable: u64,
    /// The records by prefix, in key order. All of them count as live, because it is not known
    /// which are the newest.
    pub prefixes: Vec<PrefixUse<'a>>,
    /// The records over revisions.
    pub timeline: Timeline,
}

/// Reads all readable records of bucket `key` in `db`. `map` must be the page map of `db`. The
/// timeline leaves out revisions above `newest`. It has at most `stretches` stretches, but never
/// fewer than [`LEAST_STRETCHES`](super::LEAST_STRETCHES) are allowed.
///
/// # Errors
/// Only [`Interrupted`].
pub fn readable<'a>(
    db: &Db<'a>,
    map: &PageMap,
    grouping: &Grouping,
    newest: Option<i64>,
    stretches: usize,
    progress: &dyn Progress,
) -> Result<Readable<'a>, Interrupted> {
    let new_collector = || Collector {
        newest: newest.unwrap_or(i64::MAX),
        records: Amount::default(),
        unreadable: 0,
        table: Table::new(grouping, MAX_PREFIXES),
        history: History::default(),
    };
    let mut collector = new_collector();

    let bucket_number = map
        .buckets()
        .iter()
        .position(|bucket| bucket.parent == Some(0) && bucket.name == bucket::KEY.as_bytes());
    progress.begin("read", db.bytes_in_file());
    if let Some(bucket_number) = bucket_number {
        let bucket_number = u16::try_from(bucket_number).unwrap_or(u16::MAX);
        let parts: Vec<u64> = (0..map.len().div_ceil(PAGES_PER_TASK)).collect();
        for wave in parts.chunks(TASKS_PER_WAVE) {
            let results: Vec<Collector<'a>> = parallel::map(wave, |part| {
                let mut collector = new_collector();
                for id in
                    part * PAGES_PER_TASK..(part * PAGES_PER_TASK + PAGES_PER_TASK).min(map.len())
                {
                    if progress.interrupted() {
                        break;
                    }
                    collector.add_page(db, PageId(id), map.usage(PageId(id)), bucket_number);
                }
                progress.advance(PAGES_PER_TASK * db.page_size());
                collector
            });
            progress.go_on()?;
            results.into_iter().for_each(|part| collector.join(part));
        }

        // A bucket with few records can be inline, without a page of its own.
        if let Ok(Some(bucket)) = db.root().bucket(bucket::KEY.as_bytes())
            && let Root::Inline(leaf) = Bucket::root(&bucket)
        {
            collector.add_leaf(leaf);
        }
    }

    let (prefixes, _) = collector.table.finish();
    Ok(Readable {
        records: collector.records,
        unreadable: collector.unreadable,
        prefixes,
        timeline: collector.history.finish(stretches),
    })
}

/// Adds up the records of the pages that one task reads.
struct Collector<'a> {
    /// The last revision that the timeline includes.
    newest: i64,
    records: Amount,
    unreadable: u64,
    table: Table<'a>,
    history: History,
}

impl<'a> Collector<'a> {
    /// Adds page `id`, if the page map has it as a leaf or a damaged page of `bucket`.
    fn add_page(&mut self, db: &Db<'a>, id: PageId, usage: Option<PageUse>, bucket: u16) {
        let damaged = match usage {
            Some(PageUse::Leaf(owner)) if owner == bucket => false,
            Some(PageUse::Damaged(owner)) if owner == bucket => true,
            _ => return,
        };
        match db.node(id) {
            Ok(Node::Leaf(leaf)) => self.add_leaf(leaf),
            _ => self.unreadable += u64::from(damaged),
        }
    }

    /// Adds the records of `leaf`. Elements that cannot all fit on the page count as unreadable.
    fn add_leaf(&mut self, leaf: Leaf<'a>) {
        self.unreadable += leaf.count().saturating_sub(leaf.disjoint()) as u64;
        for item in leaf.items().take(leaf.disjoint()) {
            let is_valid = item.ok().is_some_and(|item| self.add_record(&item));
            self.unreadable += u64::from(!is_valid);
        }
    }

    /// Adds a record. Returns false if `item` is not a valid one.
    fn add_record(&mut self, item: &Item<'a>) -> bool {
        let Ok(record) = Record::decode(item) else { return false };
        let bytes = (layout::ELEMENT + item.key.len() + item.value.len()) as u64;
        let amount = Amount { records: 1, bytes };
        self.records.add(amount);
        self.table.add(record.kv.key, &Tally { live: amount, ..Tally::default() });

        let deletes = u64::from(record.key.tombstone);
        if record.key.revision.main <= self.newest {
            let stretch = Stretch { puts: 1 - deletes, deletions: deletes, bytes };
            self.history.add(record.key.revision.main, stretch);
        }
        true
    }

    fn join(&mut self, other: Collector<'a>) {
        self.records.add(other.records);
        self.unreadable += other.unreadable;
        self.table.join(&other.table);
        self.history.join(other.history);
    }
}
