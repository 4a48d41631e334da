//! Determines when log entries were written. This also works for entries whose revisions are
//! compacted.
//!
//! Entries are written one after the other, like revisions. So the same evidence counts, with the
//! raft index instead of the revision.

use std::time::SystemTime;

use super::{
    Bounds, Processes,
    evidence::{Intervals, Source, not_after, not_before},
    records::{RecordScanner, RecordTimes},
};
use crate::formats::wal::EntryProposer;

/// The times in the value of a put.
pub(crate) struct PutTimes<'a>(RecordTimes<'a>);

impl<'a> PutTimes<'a> {
    /// Reads the times. This decodes the value, so callers do it in parallel.
    pub(crate) fn of(key: &'a [u8], value: &[u8], lease: i64) -> Self {
        Self(RecordTimes::of_put(key, value, lease))
    }
}

/// Collects evidence from the entries of a log, in their order.
pub(crate) struct LogClock<'p> {
    processes: &'p Processes,
    records: RecordScanner<'p, 'static>,
}

/// The times of log entries.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogTimes(Intervals);

impl<'p> LogClock<'p> {
    pub(crate) fn new(processes: &'p Processes) -> Self {
        Self { processes, records: RecordScanner::new(processes) }
    }

    /// Adds the entry `index`: its server process had started by then, and the member's next
    /// process had not.
    pub(crate) fn add(&mut self, index: u64, signed: EntryProposer) {
        let Some(id) = signed.id else { return };
        let evidence = &mut self.records.evidence;
        evidence.not_before(as_revision(index), id.time(), Source::Server);
        if let Some(ended) = self.processes.ended_by(id) {
            evidence.not_after(as_revision(index), ended, Source::Server);
        }
    }

    /// Adds a put that succeeded in the entry `index`. `created` is the first known entry that
    /// wrote the same object.
    pub(crate) fn add_put(&mut self, index: u64, created: u64, put: &PutTimes<'_>) {
        self.records.add_times(&put.0.in_entry(as_revision(index), as_revision(created)));
    }

    /// Calculates the intervals of all entries from the evidence.
    pub(crate) fn finish(self) -> LogTimes {
        LogTimes(self.records.evidence.into_intervals(SystemTime::now().into()))
    }
}

impl LogTimes {
    /// Returns when the entry `index` was written.
    pub(crate) fn written(&self, index: u64) -> Bounds {
        Bounds {
            not_before: not_before(&self.0.not_before, as_revision(index)),
            not_after: not_after(&self.0.not_after, as_revision(index)),
        }
    }
}

/// Converts a raft index to the type of a revision, whose place it takes in the evidence.
fn as_revision(index: u64) -> i64 {
    i64::try_from(index).unwrap_or(i64::MAX)
}
