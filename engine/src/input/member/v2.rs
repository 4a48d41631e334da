//! Reads the keys of the v2 API that belong to a member.

use super::{Opened, wal_state::WalState};
use crate::{
    input::replay::{Line, ReadSnapfile, Report},
    input::v2store::{Error, Summary, V2Store},
    keyspace::schema::MetaRecords,
};

impl Opened {
    /// Returns the v2 store at the last applied entry, or `None` if the WAL was not read.
    pub fn v2_store(&self) -> Option<Result<V2Store, Error>> {
        let wal = self.wal_state.as_ref()?;
        Some(self.read_v2_store(wal, &wal.raft_files.snapfiles()))
    }

    /// Summarises the size of the v2 store. Returns `None` if the log was not read, or is from 3.6
    /// or later, because these releases do not start with data in the v2 store.
    ///
    /// # Errors
    /// Those of `V2Store::read`.
    pub(crate) fn v2_summary(&self) -> Option<Result<Summary, &Error>> {
        let wal = self.wal_state.as_ref()?;
        if !self.may_have_v2_store() {
            return None;
        }

        let summary = self.cached_wal_scan(wal).v2_summary.as_ref()?;
        Some(summary.as_ref().copied())
    }

    /// Whether the data may be from a release before 3.6, which is the first one without a v2
    /// store.
    pub(super) fn may_have_v2_store(&self) -> bool {
        self.wal_replay().is_none_or(|wal_replay| wal_replay.line < Line::V3_6)
    }

    /// Builds the v2 store from the raft snapshots and the WAL, by the rules of the etcd release
    /// that wrote them.
    pub(super) fn read_v2_store(
        &self,
        wal: &WalState,
        raft_snapshots: &[ReadSnapfile],
    ) -> Result<V2Store, Error> {
        let log = wal.raft_files.as_log();
        let release_line = match (self.wal_replay(), &wal.db_check.meta) {
            (Some(wal_replay), _) => wal_replay.line,
            (None, Some(meta)) => Line::detect(meta, log),
            (None, None) => Line::detect(&MetaRecords::default(), log),
        };

        let last_applied_index = self.wal_replay().map(Report::applied_to);
        V2Store::read(log, release_line, raft_snapshots, last_applied_index)
    }
}
