//! Reads the marks that etcdsnap leaves in salvaged or redacted data, which is not a faithful copy.

use super::{DbOnDisk, Opened};
use crate::{
    formats::bolt::Db,
    keyspace::schema::{Store, redacted, salvaged::SalvageRecord},
};

impl Opened {
    /// What the data lacks, if an earlier salvage wrote it and etcd has not run on it since.
    ///
    /// The file on disk decides, because applying a WAL in memory fills no gap.
    pub(crate) fn salvage_record(&self) -> Option<SalvageRecord> {
        SalvageRecord::read(&Store::new(self.db_before_replay()?))
    }

    /// The db without the patch that the WAL or the deltas have appended to it.
    pub(crate) fn db_before_replay(&self) -> Option<Db<'_>> {
        let db = self.database().ok()?;
        Some(match self.db_on_disk() {
            DbOnDisk::BaseOfReplay(file) if self.still_compressed_db().is_none() => {
                db.before_patch(file.meta)
            }
            _ => db,
        })
    }

    /// Whether this is incomplete salvaged data that was restored with a new raft log, and to which
    /// nothing was written since.
    pub(crate) fn is_restored_salvage(&self) -> bool {
        let Ok(db) = self.database() else { return false };
        let store = Store::new(db);
        SalvageRecord::read(&store).is_some_and(|record| record.was_restored_as(&store))
    }

    /// Whether this is a redacted copy, whose values are not the real ones.
    pub(crate) fn is_redacted(&self) -> bool {
        self.database().is_ok_and(|db| redacted::is_redacted(&Store::new(db)))
    }
}
