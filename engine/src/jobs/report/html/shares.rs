//! Computes how the bytes of a database are used.

use crate::{jobs::report::DbFacts, keyspace::mvcc::stats::Account};

/// The bytes of the database that have one kind of use, such as live records or free pages.
pub struct Share {
    /// CSS class, without its prefix `b-`.
    pub class: &'static str,
    /// Name that the page shows.
    pub name: &'static str,
    /// Number of bytes.
    pub bytes: u64,
    /// Number of records in these bytes; `None` if they are not used for records.
    pub records: Option<u64>,
}

impl Share {
    fn new(class: &'static str, name: &'static str, bytes: u64) -> Self {
        Self { class, name, bytes, records: None }
    }

    fn with_records(self, records: u64) -> Self {
        Self { records: Some(records), ..self }
    }

    /// Returns whether these bytes are used for something other than records of keys.
    pub fn is_overhead(&self) -> bool {
        self.records.is_none()
    }
}

/// Returns the uses of all bytes of the database. Each byte counts once. In a damaged database,
/// live and old records cannot be told apart.
pub fn shares(db: &DbFacts<'_>) -> Vec<Share> {
    let page_size = db.store.db().page_size();
    let counts = db.map.counts();
    let page_bytes = |count: u64| count.saturating_mul(page_size);
    match &db.usage {
        Ok(usage) => {
            let account = Account::new(&usage.total, &db.map.totals(), page_size);
            let total = &usage.total;
            vec![
                Share::new("live", "live", account.live).with_records(total.live.records),
                Share::new("past", "superseded", account.superseded)
                    .with_records(total.superseded.records),
                Share::new("gone", "deleted keys", account.deleted)
                    .with_records(total.deleted.records),
                Share::new("other", "other buckets", account.other_buckets),
                Share::new("frame", "structure", account.structure),
                Share::new("slack", "unused space in pages", account.slack),
                Share::new("free", "free pages", account.free),
                Share::new("lost", "unreachable pages", account.unreachable),
            ]
        }
        Err(_) => {
            let records = db.readable.records;
            let outside_tree = [counts.free, counts.unreachable, counts.damaged].map(page_bytes);
            let accounted =
                outside_tree.iter().fold(records.bytes, |sum, bytes| sum.saturating_add(*bytes));
            vec![
                Share::new("live", "records that can be read", records.bytes)
                    .with_records(records.records),
                Share::new(
                    "frame",
                    "structure and other buckets",
                    page_bytes(db.map.len()).saturating_sub(accounted),
                ),
                Share::new("free", "free pages", page_bytes(counts.free)),
                Share::new("lost", "unreachable pages", page_bytes(counts.unreachable)),
                Share::new("bad", "damaged pages", page_bytes(counts.damaged)),
            ]
        }
    }
}
