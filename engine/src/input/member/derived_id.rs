//! Relates an opened input to the id that a restore derives from it.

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
    /// The status hash and the number of key-value pairs, without decompressing anything again.
    pub(crate) fn status_hash(&self, progress: &dyn Progress) -> Result<(u32, u64), ReadError> {
        let Some(snapshot) = self.still_compressed_db() else {
            return status_hash(&self.database()?, progress);
        };
        let of_snapshot = snapshot.tree_summary.status_hash;
        if !self.has_wal_changes_on_top_of(snapshot) {
            return Ok((of_snapshot.crc.value(), of_snapshot.entries));
        }
        // The outline has the changes from the WAL, and the snapshot has the older values.
        let (of_outline, entries) = status_hash(&self.database()?, progress)?;
        Ok((of_snapshot.crc.value() ^ of_outline, entries))
    }

    /// The restore that began `log`, if its cluster id proves that it restored all of this backup.
    pub(crate) fn restore_proven_by(
        &self,
        log: &Log<'_>,
        progress: &dyn Progress,
    ) -> Result<Option<InferredRestore>, mvcc::Error> {
        let Some((id, members)) = restored_cluster(log) else { return Ok(None) };
        let key_space = KeySpace::open(&Store::new(self.database()?))?;
        let (status, revision) = (self.status_hash(progress)?, key_space.revision_to_bump());

        let bump = [false, true].into_iter().find_map(|clears_alarms| {
            RestoredData { status, revision, clears_alarms, changes: None }.bump_in(id, &members)
        });
        Ok(bump.map(|bump| {
            let start = revision.saturating_add_unsigned(bump).max(key_space.current_revision());
            InferredRestore::proven(start, bump)
        }))
    }
}

/// The id and the first members of the cluster, if a restore began `log`.
pub(crate) fn restored_cluster(log: &Log<'_>) -> Option<(ClusterId, Vec<MemberId>)> {
    let last = log.restored()?;
    let first_entries = log.entries.iter().take_while(|logged| logged.entry.index <= last);
    let members = first_entries.filter_map(|logged| match Decoded::from_entry(&logged.entry) {
        Decoded::ConfChange(change) => Some(MemberId(change.node_id())),
        _ => None,
    });
    Some((ClusterId(log.metadata?.cluster_id()), members.collect()))
}
