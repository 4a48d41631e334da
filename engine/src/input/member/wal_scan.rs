//! Facts that take a pass over all WAL entries, and that only some questions need.

use super::{Opened, wal_state::WalState};
use crate::{
    input::replay::{Base, Requests},
    input::v2store,
    keyspace::schema::servers::{Line, Obstacle},
};

/// The result of a pass over all WAL entries.
#[derive(Debug)]
pub(super) struct WalScan {
    /// The requests in the WAL that may keep a release from starting.
    pub startup_requests: Requests,
    /// The releases that do not start with the members in the db.
    pub membership_obstacles: Vec<(Line, Obstacle)>,
    /// The size of the v2 store, or `None` if there cannot be one.
    pub v2_summary: Option<Result<v2store::Summary, v2store::Error>>,
}

impl Opened {
    pub(super) fn cached_wal_scan<'w>(&self, wal: &'w WalState) -> &'w WalScan {
        wal.cached_scan.get_or_init(|| self.scan_wal(wal))
    }

    /// Reads all WAL entries to summarise the v2 store, and to find what keeps a release from
    /// starting.
    fn scan_wal(&self, wal: &WalState) -> WalScan {
        let log = wal.raft_files.as_log();
        let raft_snapshots = wal.raft_files.snapfiles();

        let summarize_v2 = || self.read_v2_store(wal, &raft_snapshots).map(|store| store.summary());
        let v2_summary = self.may_have_v2_store().then(summarize_v2);

        let replay_onto_own_db = self.wal_replay().filter(|replay| replay.base == Base::Db);
        let members_in_own_db = &wal.db_check.members;
        let membership_obstacles = match (members_in_own_db, replay_onto_own_db) {
            (Some(members), Some(wal_replay)) => {
                members.startup_obstacles(log, &raft_snapshots, wal_replay.consistent_index)
            }
            _ => Vec::new(),
        };
        WalScan {
            startup_requests: Requests::of(log, &raft_snapshots),
            membership_obstacles,
            v2_summary,
        }
    }
}
