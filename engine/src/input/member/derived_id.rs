//! Recognises a cluster that was restored from an opened input, by the cluster id that a restore
//! derives from the data.

use super::Opened;
use crate::{
    base::{
        ids::{ClusterId, MemberId},
        progress::Progress,
    },
    formats::{bolt::ReadError, pb::entry::Decoded, wal::Log},
    input::replay::restored::InferredRestore,
    keyspace::{
        derived_id::RestoredData,
        mvcc::{self, KeySpace},
        schema::Store,
        status_hash::status_hash,
    },
};

impl Opened {
    /// Returns the hash of `snapshot status` and the number of key-value pairs, without
    /// decompressing anything again.
    pub(crate) fn status_hash(&self, progress: &dyn Progress) -> Result<(u32, u64), ReadError> {
        let hash_db = || {
            let db = self.database()?;
            progress.begin("status", db.bytes_in_file());
            status_hash(&db, progress)
        };
        let Some(snapshot) = self.still_compressed_db() else { return hash_db() };
        let snapshot_hash = snapshot.tree_summary.status_hash;
        if !self.has_wal_changes_over(snapshot) {
            return Ok((snapshot_hash.crc.value(), snapshot_hash.entries));
        }

        // The outline, which is the db in memory without its compressed values, has the changes
        // from the WAL. The snapshot has the older values.
        let (outline_crc, entries) = hash_db()?;
        Ok((snapshot_hash.crc.value() ^ outline_crc, entries))
    }

    /// Returns the restore that began `log`, if the cluster id in `log` was derived from this
    /// backup, which proves that all of it was restored.
    pub(crate) fn restore_proven_by(
        &self,
        log: &Log<'_>,
        progress: &dyn Progress,
    ) -> Result<Option<InferredRestore>, mvcc::Error> {
        let Some((id, members)) = restored_cluster(log) else { return Ok(None) };
        let key_space = KeySpace::open(&Store::new(self.database()?))?;
        let (status, revision) = (self.status_hash(progress)?, key_space.revision_to_bump());

        let bump = RestoredData::bump_of_whole(status, revision, id, &members);
        Ok(bump.map(|bump| {
            let start = revision.saturating_add_unsigned(bump).max(key_space.current_revision());
            InferredRestore::proven(start, bump)
        }))
    }
}

/// Returns the id and the first members of the cluster, if a restore began `log`.
pub(crate) fn restored_cluster(log: &Log<'_>) -> Option<(ClusterId, Vec<MemberId>)> {
    let last_restored_index = log.restored()?;
    let first_entries =
        log.entries.iter().take_while(|logged| logged.entry.index <= last_restored_index);
    let members = first_entries.filter_map(|logged| match Decoded::from_entry(&logged.entry) {
        Decoded::ConfChange(change) => Some(MemberId(change.node_id())),
        _ => None,
    });
    Some((ClusterId(log.metadata?.cluster_id()), members.collect()))
}
