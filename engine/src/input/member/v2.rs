//! Reads the keys of the v2 API that belong to a member.

use super::{
    Opened,
    opened::{FullRead, Raft},
};
use crate::{
    formats::wal::Log,
    input::replay::{Base, Line, ReadSnapfile, Report, Requests},
    input::v2store::{Error, Summary, V2Store},
    keyspace::schema::MetaRecords,
};

impl Opened {
    /// The v2 store at the last entry of the shown state, or `None` if the log was not read.
    pub fn v2_store(&self) -> Option<Result<V2Store, Error>> {
        let raft = self.raft.as_ref()?;
        Some(self.read_v2(raft, raft.files.as_log(), &raft.files.snapfiles()))
    }

    /// The size of the v2 store. Returns `None` if the log was not read, or is from 3.6 or later, because these
    /// releases do not start with data in the v2 store.
    ///
    /// # Errors
    /// Those of `V2Store::read`.
    /// As `V2Store::read`.
    pub fn v2_summary(&self) -> Option<Result<Summary, &Error>> {
        let raft = self.raft.as_ref()?;
        if self.has_no_v2() {
            return None;
        }
        Some(self.full_read(raft).v2.as_ref()?.as_ref().copied())
    }

    fn has_no_v2(&self) -> bool {
        self.report().is_some_and(|report| report.line >= Line::V3_6)
    }

    /// Goes through the entries once, and caches the results.
    pub(super) fn full_read<'r>(&self, raft: &'r Raft) -> &'r FullRead {
        raft.full_read.get_or_init(|| {
            let (log, snapfiles) = (raft.files.as_log(), raft.files.snapfiles());
            let v2 = (!self.has_no_v2()).then(|| self.read_v2(raft, log, &snapfiles));
            let v2 = v2.map(|read| read.map(|store| store.summary()));
            let report = self.report().filter(|report| report.base == Base::Db);
            let by_members = raft
                .db_check
                .members
                .as_ref()
                .zip(report)
                .map(|(members, report)| {
                    members.obstacles(log, &snapfiles, report.consistent_index)
                })
                .unwrap_or_default();
            FullRead { requests: Requests::of(log, &snapfiles), by_members, v2 }
        })
    }

    fn read_v2(
        &self,
        raft: &Raft,
        log: &Log<'_>,
        snapfiles: &[ReadSnapfile],
    ) -> Result<V2Store, Error> {
        let line = match (self.report(), &raft.db_check.meta) {
            (Some(report), _) => report.line,
            (None, Some(meta)) => Line::detect(meta, log),
            (None, None) => Line::detect(&MetaRecords::default(), log),
        };
        let to = self.report().map(Report::applied_to);
        V2Store::read(log, line, snapfiles, to)
    }
}
