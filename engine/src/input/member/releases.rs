//! Which releases of etcd accept the versions, members and requests in a member's files. Damage is not considered here.

use super::{DbState, Opened, opened::FullRead};
use crate::{
    base::finding::Finding,
    formats::wal::LogEnd,
    keyspace::schema::{
        MetaRecords, Store,
        servers::{Obstacle, Server, newer_release},
    },
};

impl Opened {
    /// Which of the tested etcd releases accept the member's files. Empty if the db or the WAL is damaged or missing.
    pub fn starts(&self) -> Vec<(Server, Result<(), Obstacle>)> {
        if self.db_state() != Some(DbState::Sound) || self.has_damaged_wal() {
            return Vec::new();
        }
        let each = |server| (server, self.obstacle(server).map_or(Ok(()), Err));
        Server::ALL.into_iter().map(each).collect()
    }

    /// Why `server` refuses the member's files, as far as they can be read.
    pub(crate) fn obstacle(&self, server: Server) -> Option<Obstacle> {
        let raft = self.raft.as_ref()?;
        let no_db = MetaRecords::default();
        let meta = raft.db_check.meta.as_ref().unwrap_or(&no_db);
        if self.has_damaged_wal() {
            // The server may never reach the requests, and the records of its raft snapshots may be lost.
            return if server >= Server::V3_6 { server.starts_on_db(meta).err() } else { None };
        }
        let FullRead { requests, by_members, .. } = self.full_read(raft);
        let start = requests.start(server);
        if raft.member.segments.first().is_some_and(|(name, _)| name.index > start) {
            return Some(Obstacle::NoSegment(start));
        }
        let by_members = by_members.iter().find(|(refusing, _)| *refusing == server);
        requests.starts(server, meta).err().or(by_members.map(|(_, obstacle)| obstacle.clone()))
    }

    /// Index of the raft snapshot from which `server` starts, or 0 for none.
    pub(crate) fn start_index(&self, server: Server) -> u64 {
        self.raft.as_ref().map_or(0, |raft| self.full_read(raft).requests.start(server))
    }

    /// The settings in the member's db file, before the WAL was applied. `None` if they cannot be read.
    pub(crate) fn meta_on_disk(&self) -> Option<&MetaRecords> {
        self.raft.as_ref()?.db_check.meta.as_ref()
    }

    /// The number of learners in the member's db file; 0 unless that file is intact.
    pub(crate) fn learners_on_disk(&self) -> usize {
        let members = self.raft.as_ref().and_then(|raft| raft.db_check.members.as_ref());
        members.map_or(0, |members| members.learners())
    }

    /// The findings in the pages that bbolt visits when it opens the member's db file. It visits none if the file has a stored
    /// freelist.
    pub(crate) fn walked_page_findings(&self) -> &[Finding] {
        let check = self.raft.as_ref().map(|raft| &raft.db_check);
        let check = check.filter(|check| !check.has_freelist);
        check.and_then(|check| check.pages.as_deref()).unwrap_or_default()
    }

    /// The release that wrote the data, such as `3.8`, if that is newer than all tested ones.
    pub(crate) fn newer_release(&self) -> Option<String> {
        let of_data =
            || newer_release(&MetaRecords::read(&Store::new(self.database().ok()?)).ok()?.0);
        self.meta_on_disk().and_then(newer_release).or_else(of_data)
    }

    pub(crate) fn has_damaged_wal(&self) -> bool {
        self.report().is_some_and(|report| report.broken.is_some())
            || self.wal().is_some_and(|wal| matches!(wal.end, Some(LogEnd::Damaged(..))))
    }
}
