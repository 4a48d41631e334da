//! Reads the buckets of etcd 3.4 to 3.7. This module decodes records but does not know the key
//! space that they form.
//!
//! Start at [`Store`]: it finds etcd's buckets in a [`Db`]. Each module decodes the records of one
//! or a few buckets. A record that cannot be decoded becomes a [`Finding`], and the others are
//! still read.

pub mod auth;
pub mod bucket;
mod error;
pub mod json;
pub mod members;
pub mod meta;
mod program;
pub(crate) mod record_id;
pub(crate) mod redacted;
pub mod revision;
pub(crate) mod salvaged;
pub mod servers;
pub mod small;

pub use error::{Error, RecordError};
pub use meta::{MetaRecords, compacted};
pub use program::{NotEtcd, Program, program};
pub use revision::{RecordKey, Revision};

use crate::{
    base::finding::{Code, Finding, Place},
    formats::bolt::{self, Bucket, Db, Item, PageId},
};

/// The keys of the settings in the buckets `meta`, `cluster` and `auth`, from etcd 3.4 to 3.7.
pub const SETTINGS: [&str; 10] = [
    meta::CONSISTENT_INDEX,
    meta::TERM,
    meta::CONF_STATE,
    meta::STORAGE_VERSION,
    meta::SCHEDULED_COMPACT,
    meta::FINISHED_COMPACT,
    meta::CLUSTER_VERSION,
    meta::DOWNGRADE,
    auth::ENABLED,
    auth::REVISION,
];

/// An etcd database: a bbolt file with etcd's buckets.
#[derive(Clone, Copy, Debug)]
pub struct Store<'a> {
    db: Db<'a>,
}

/// The records of one bucket that could be decoded, and what was wrong with the others.
#[derive(Clone, Debug)]
pub struct Listed<T> {
    /// The decoded records in key order.
    pub records: Vec<T>,
    /// One finding for each record that could not be decoded.
    pub findings: Vec<Finding>,
}

impl<T> Default for Listed<T> {
    fn default() -> Self {
        Self { records: Vec::new(), findings: Vec::new() }
    }
}

impl<'a> Store<'a> {
    /// Wraps `db`.
    pub fn new(db: Db<'a>) -> Self {
        Self { db }
    }

    /// Returns the underlying bbolt file.
    pub fn db(&self) -> &Db<'a> {
        &self.db
    }

    /// Returns the bucket `name`, or `None` if the file does not have it.
    ///
    /// # Errors
    /// If a page on the path is damaged. Also if the bucket does not exist and the root bucket
    /// contains a plain value: then the root page belongs to another bucket, as in a copy made
    /// while a server was writing, and the real buckets are unknown.
    pub fn bucket(&self, name: &str) -> Result<Option<Bucket<'a>>, bolt::Error> {
        let root = self.db.root();
        let found = root.bucket(name.as_bytes())?;
        if found.is_none() {
            for item in root.items() {
                let item = item?;
                if !item.is_bucket() {
                    return Err(bolt::Error::PairAmongBuckets {
                        page: item.page,
                        index: item.index,
                    });
                }
            }
        }
        Ok(found)
    }

    /// Returns the value of `key` in the bucket `name`.
    ///
    /// # Errors
    /// If a page on the path is damaged.
    pub fn value(&self, name: &str, key: &str) -> Result<Option<&'a [u8]>, bolt::Error> {
        self.bucket(name)?.map_or(Ok(None), |bucket| bucket.get(key.as_bytes()))
    }

    /// Returns the page that contains `place`, which is a leaf for a record or a revision. Returns
    /// `None` for the whole file or a whole bucket, for a place that does not exist, and if a page
    /// on the path is damaged.
    pub fn page_of(&self, place: &Place) -> Option<PageId> {
        let leaf_of = |name: &str, key: &[u8]| {
            let bucket = self.bucket(name).ok().flatten()?;
            Some(bucket.item(key).ok().flatten()?.page)
        };
        match place {
            Place::Record { bucket, key } if !key.is_empty() => leaf_of(bucket, key),
            Place::Revision { main, sub } => {
                let revision = Revision { main: *main, sub: *sub };
                [false, true].into_iter().find_map(|tombstone| {
                    leaf_of(bucket::KEY, &RecordKey { revision, tombstone }.encode())
                })
            }
            other => other.page(self.db.page_size()).map(PageId),
        }
    }

    /// Decodes every record of bucket `name`.
    ///
    /// # Errors
    /// If a page is damaged.
    pub fn list<T>(
        &self,
        name: &'static str,
        decode: impl Fn(&Item<'a>) -> Result<T, RecordError>,
    ) -> Result<Listed<T>, bolt::Error> {
        let mut listed = Listed::default();
        let Some(bucket) = self.bucket(name)? else { return Ok(listed) };
        for item in bucket.items() {
            let item = item?;
            let decoded = if item.is_bucket() { Err(RecordError::Bucket) } else { decode(&item) };
            match decoded {
                Ok(record) => listed.records.push(record),
                Err(error) => {
                    let place = Place::Record { bucket: name, key: item.key.to_vec() };
                    listed.findings.push(Finding::damage(
                        Code::Undecodable,
                        place,
                        error.to_string(),
                    ));
                }
            }
        }
        Ok(listed)
    }
}
