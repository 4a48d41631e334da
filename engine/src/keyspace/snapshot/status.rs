//! Computes the numbers that `etcdutl snapshot status` prints.

use super::Error;
use crate::{
    base::progress::Progress,
    formats::bolt::{Bucket, Db},
    keyspace::mvcc::{KeyIndex, KeySpace},
    keyspace::schema::{MetaRecords, Store, bucket},
    keyspace::status_hash::{Sum, bucket_sum},
};

/// A summary of a database in etcd's terms.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// CRC-32C over the names and contents of all buckets.
    pub hash: u32,
    /// Main revision of the last record, or 0 if there is none.
    pub revision: i64,
    /// Number of live keys. 3.6 and 3.7 call this the total.
    pub live_keys: u64,
    /// Number of key-value pairs in all buckets. 3.4 and 3.5 call this the total.
    pub entries: u64,
    /// High water mark × page size, in bytes.
    pub size_bytes: u64,
    /// The storage version. Empty before 3.6.
    pub version: String,
    /// The revision to which the history is compacted, or −1 if it was never compacted.
    pub compact_revision: i64,
}

/// Computes the status of a database. Its page tree must be sound.
///
/// # Errors
/// If a page or record is damaged nevertheless.
pub fn status(db: &Db<'_>, progress: &dyn Progress) -> Result<Status, Error> {
    status_and_index(db, progress).map(|(status, _)| status)
}

/// Like [`status`]. It also returns the index that counted the keys, which is built in the same
/// pass as the hash.
pub(crate) fn status_and_index<'a>(
    db: &Db<'a>,
    progress: &dyn Progress,
) -> Result<(Status, KeyIndex<'a>), Error> {
    let store = Store::new(*db);
    let space = KeySpace::open(&store)?;
    let (meta, _) = MetaRecords::read(&store)?;
    progress.begin("status", db.bytes_in_file());

    let (mut sum, mut keys) = (Sum::default(), KeyIndex::build(None, 0, progress)?);
    for item in db.root().items() {
        let item = item?;
        if !item.is_bucket() {
            continue;
        }
        let bucket = Bucket::from_item(*db, &item)?;
        if item.key == bucket::KEY.as_bytes() {
            sum.crc.update(item.key);
            let (index, key_bucket_sum) = KeyIndex::build_summed(&bucket, progress)?;
            sum.join(&key_bucket_sum);
            keys = index;
        } else {
            sum.join(&bucket_sum(item.key, &bucket, progress)?);
        }
    }

    let status = Status {
        hash: sum.crc.value(),
        revision: space.last_record(),
        live_keys: keys.live_keys(),
        entries: sum.entries,
        size_bytes: db.size_bytes(),
        version: meta.storage_version.unwrap_or_default(),
        compact_revision: space.compact_revision(),
    };
    Ok((status, keys))
}
