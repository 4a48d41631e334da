//! Finds out whether the node's data comes from a recent restore, and whether that raised the
//! revision.

use serde::{Deserialize, Serialize};

use super::{Node, data::query_db, relation::wal_creation_time};
use crate::{
    base::time::Time,
    error::Error,
    formats::bolt::Bucket,
    input::{datadir::MemberFiles, member::Options},
    keyspace::{
        mvcc::{KeySpace, Record},
        schema::{MetaRecords, Store},
    },
};

/// The restore that began the node's WAL.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct LastRestore {
    /// When it wrote the data dir.
    pub time: Time,
    /// Whether it raised the revision; `None` if the db cannot be read.
    pub is_bumped: Option<bool>,
}

impl Node {
    /// Returns the restore that began the node's WAL, if it ran after `time`. A WAL shows it until
    /// etcd purges its first segment.
    ///
    /// # Errors
    /// If the files of the member cannot be read.
    pub fn restore_after(
        &self,
        time: Time,
        reading: &Options,
    ) -> Result<Option<LastRestore>, Error> {
        let files = MemberFiles::list(&self.member_dir(), self.wal_dir.as_deref())?;
        // The restore also wrote the oldest snapfile, whose time a copy of the data dir keeps.
        let snapfile = files.snapfiles.last().and_then(|(_, path)| path.metadata().ok());
        let written = snapfile.and_then(|file| file.modified().ok()).map(Time::from);
        let Some(restored) = wal_creation_time(&files).into_iter().chain(written).min() else {
            return Ok(None);
        };
        if restored <= time || reading.open_raft_files(&files)?.as_log().restored().is_none() {
            return Ok(None);
        }
        Ok(Some(LastRestore { time: restored, is_bumped: query_db(&files.db, reading, is_bumped) }))
    }
}

/// Whether the restore raised the revision. A bump leaves a record without a key, after a gap in
/// the revisions. Each entry since has made at most one revision, so that record is the first one
/// after the current revision minus the number of entries.
fn is_bumped(store: &Store<'_>) -> Result<bool, Error> {
    let space = KeySpace::open(store)?;
    let Some(records) = space.bucket() else { return Ok(false) };
    let entry_count = MetaRecords::read(store)?.0.consistent_index.unwrap_or_default();
    let first = space.current_revision().saturating_sub_unsigned(entry_count).max(1);

    // Search for the lowest revision from `first` on that has a record.
    let (mut low, mut high) = (first, space.current_revision());
    while low < high {
        let middle = low.midpoint(high);
        if last_up_to(records, middle)?.is_some_and(|record| record.key.revision.main >= first) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }

    let record = last_up_to(records, low)?;
    Ok(record.is_some_and(|record| record.key.revision.main >= first && record.kv.key.is_empty()))
}

/// The last of `records` whose revision is at most `revision`.
fn last_up_to<'a>(records: &Bucket<'a>, revision: i64) -> Result<Option<Record<'a>>, Error> {
    let items = records.items_before(Some(&revision.saturating_add(1).to_be_bytes()), 1)?;
    Ok(items.first().map(Record::decode).transpose()?)
}
