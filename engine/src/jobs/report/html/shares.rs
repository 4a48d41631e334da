//! Computes how the bytes of a database are used.

use crate::{jobs::report::DbFacts, keyspace::mvcc::stats::Account};

/// The bytes with one use.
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

    fn records(self, records: u64) -> Self {
        Self { records: Some(records), ..self }
    }

    /// Returns whether these bytes are used for something other than records of keys.
    pub fn is_plain(&self) -> bool {
        self.records.is_none()
    }
}

/// Returns the uses of all bytes of the database. Each byte counts once.
pub fn shares(db: &DbFacts<'_>) -> Vec<Share> {
    let size = db.store.db().page_size();
    let counts = db.map.counts();
    let pages = |count: u64| count.saturating_mul(size);
    match &db.usage {
        Ok(usage) => {
            let of = Account::new(&usage.total, &db.map.totals(), size);
            let total = &usage.total;
            vec![
                Share::new("live", "live", of.live).records(total.live.records),
                Share::new("past", "superseded", of.superseded).records(total.superseded.records),
                Share::new("gone", "deleted keys", of.deleted).records(total.deleted.records),
                Share::new("other", "other buckets", of.other_buckets),
                Share::new("frame", "structure", of.structure),
                Share::new("slack", "unused space in pages", of.slack),
                Share::new("free", "free pages", of.free),
                Share::new("lost", "unreachable pages", of.unreachable),
            ]
        }
        Err(_) => {
            let records = db.readable.records;
            let rest = [counts.free, counts.unreachable, counts.damaged].map(pages);
            let known = rest.iter().fold(records.bytes, |sum, bytes| sum.saturating_add(*bytes));
            vec![
                Share::new("live", "records that can be read", records.bytes)
                    .records(records.records),
                Share::new(
                    "frame",
                    "structure and other buckets",
                    pages(db.map.len()).saturating_sub(known),
                ),
                Share::new("free", "free pages", pages(counts.free)),
                Share::new("lost", "unreachable pages", pages(counts.unreachable)),
                Share::new("bad", "damaged pages", pages(counts.damaged)),
            ]
        }
    }
}
