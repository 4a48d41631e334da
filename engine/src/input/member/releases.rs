//! Determines which releases of etcd accept the versions, members and requests in a member's files.
//! Damage is not considered here.

use super::{DbState, Opened, wal_scan::WalScan};
use crate::keyspace::schema::{
    MetaRecords, Store,
    servers::{Line, Obstacle, Release, untested_newer_release},
};

impl Opened {
    /// Says for each tested etcd release whether it accepts the member's files. The list is empty
    /// if the db is damaged or missing, or the WAL is damaged.
    pub fn starts(&self) -> Vec<(Line, Result<(), Obstacle>)> {
        if self.db_state() != Some(DbState::Sound) || self.has_damaged_wal() {
            return Vec::new();
        }

        let with_verdict =
            |server: Line| (server, self.start_obstacle(server.into()).map_or(Ok(()), Err));
        Line::ALL.into_iter().map(with_verdict).collect()
    }

    /// Returns the reason for which `release` refuses the member's files, as far as they can be
    /// read.
    pub(crate) fn start_obstacle(&self, release: Release) -> Option<Obstacle> {
        let server = release.line;
        let wal = self.wal_state.as_ref()?;
        let assumed_meta = fallback_meta(wal.db_check.state);
        let meta = wal.db_check.meta.as_ref().unwrap_or(&assumed_meta);
        if self.has_damaged_wal() {
            // The server may never reach the requests, and the records of its raft snapshots may be
            // lost.
            return obstacle_in_db_alone(server, meta);
        }

        let WalScan { startup_requests, membership_obstacles, .. } = self.cached_wal_scan(wal);
        let snapshot_index = startup_requests.startup_snapshot_index(server);
        let first_segment = wal.member_files.segments.first();
        let begins_after_snapshot =
            first_segment.is_some_and(|(name, _)| name.index > snapshot_index);
        if begins_after_snapshot {
            return Some(Obstacle::NoSegment(snapshot_index));
        }

        if let Err(obstacle) = startup_requests.starts(server, meta) {
            return Some(obstacle);
        }

        match membership_obstacles.iter().find(|(stopped, _)| *stopped == server) {
            Some((_, obstacle)) => Some(obstacle.clone()),
            None => startup_requests.obstacle_of_early_patch(release, meta),
        }
    }

    /// Index of the raft snapshot from which `server` starts, or 0 for none.
    pub(crate) fn startup_raft_snapshot_index(&self, server: Line) -> u64 {
        const NO_RAFT_SNAPSHOT: u64 = 0;
        self.wal_state.as_ref().map_or(NO_RAFT_SNAPSHOT, |wal| {
            self.cached_wal_scan(wal).startup_requests.startup_snapshot_index(server)
        })
    }

    /// The release that wrote the data, such as `3.8`, if that is newer than all tested ones.
    pub(crate) fn newer_release(&self) -> Option<String> {
        if let Some(release) = self.meta_on_disk().and_then(untested_newer_release) {
            return Some(release);
        }

        let (meta_after_replay, _) = MetaRecords::read(&Store::new(self.database().ok()?)).ok()?;
        untested_newer_release(&meta_after_replay)
    }
}

/// Returns the `meta` records to assume if those of the db could not be read. A server skips the
/// entries that its db contains. A db whose consistent index cannot be read may contain any entry,
/// so none of them is known to stop the server.
fn fallback_meta(db_state: DbState) -> MetaRecords {
    let consistent_index = match db_state {
        DbState::Missing | DbState::Blank => None,
        DbState::Sound | DbState::Damaged | DbState::Unreadable => Some(u64::MAX),
    };
    MetaRecords { consistent_index, ..MetaRecords::default() }
}

/// Returns the reason for which `server` refuses the versions in the db, whatever the WAL contains.
fn obstacle_in_db_alone(server: Line, meta: &MetaRecords) -> Option<Obstacle> {
    let reads_versions_from_db = server >= Line::V3_6;
    if reads_versions_from_db { server.starts_on_db(meta).err() } else { None }
}
