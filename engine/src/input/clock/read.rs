//! Reads all evidence in a file.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use super::{
    Bound, Bounds, Start,
    entries::{CreatingEntry, Entries},
    evidence::{Intervals, Source, not_after, not_before},
    nodes::NodeClocks,
    noted::read_note,
    records::{RecordScanner, RecordTimes},
};
use crate::{
    base::finding::{Code, Finding, Place},
    base::progress::Progress,
    base::time::Time,
    input::member::{ArchivePosition, Opened, WalFacts},
    keyspace::mvcc::{
        Error, KeySpace, Record,
        abridged::ValueLocator,
        log::{Span, changes},
    },
    keyspace::schema::Store,
};

/// Smaller differences between clocks are not reported.
const MIN_REPORTED_SKEW: Duration = Duration::from_secs(5);

/// The times of all revisions in a database.
#[derive(Clone, Debug, Default)]
pub struct Clock {
    bounds: Intervals,
    /// The newest revision with a record.
    newest: i64,
    /// The log entries that created the newest revisions, starting with the newest.
    origins: Vec<Option<CreatingEntry>>,
    starts: Vec<Start>,
    /// The position in a continuous archive. Its times are measured, so they take the place of
    /// other evidence.
    archived: Option<ArchivePosition>,
    findings: Vec<Finding>,
}

impl Clock {
    /// Reads every record and the log of `opened`. The page tree must be sound. Memory use depends
    /// on the size of the log, but not on the size of the database.
    ///
    /// # Errors
    /// If a page or record is damaged, or the work was interrupted.
    pub fn read(opened: &Opened, progress: &dyn Progress) -> Result<Self, Error> {
        let store = Store::new(opened.database()?);
        let space = KeySpace::open(&store)?;
        let entries = Entries::of(opened, &store)?;
        let max_revisions = i64::try_from(entries.len()).unwrap_or(i64::MAX);
        let newest = space.current_revision();
        // Only the revisions after this one can be matched with entries.
        let floor = space.compact_revision().max(newest.saturating_sub(max_revisions));

        let mut records = RecordScanner::new(&entries.processes);
        let first_start = entries.processes.starts().first().map(|start| start.time);
        if let Some(first_start) =
            first_start.filter(|_| opened.wal().is_some_and(WalFacts::can_rebuild_db))
        {
            // The log is complete, so one of these processes proposed every revision.
            records.evidence.not_before(0, first_start, Source::Server);
        }
        scan_records(&space, opened, floor, progress, |record| records.add(record))?;

        let RecordScanner { mut evidence, nodes, revisions, newest: last, .. } = records;
        let origins = entries.find_origins(&revisions);
        entries.add_evidence(&mut evidence, &origins, last);

        let bounds = evidence.into_intervals(SystemTime::now().into());
        let findings = findings(&bounds, &nodes);
        let origins = origins.into_iter().map(|position| entries.describe(position?)).collect();
        Ok(Self {
            bounds,
            newest: last,
            origins,
            starts: entries.processes.starts(),
            archived: opened.position_in_wal_archive().cloned(),
            findings,
        })
    }

    /// Like [`Clock::read`], but caches the result for as long as the input stays open.
    pub(crate) fn shared(opened: &Opened, progress: &dyn Progress) -> Result<Arc<Self>, Error> {
        let cache = &opened.read_cache.clock;
        if let Some(Ok(clock)) = cache.get().cloned().map(Arc::downcast) {
            return Ok(clock);
        }

        let clock = Arc::new(Self::read(opened, progress)?);
        cache.get_or_init(|| clock.clone());
        Ok(clock)
    }

    /// Whether any lower bound comes from a Kubernetes object.
    pub(crate) fn has_kubernetes_timestamps(&self) -> bool {
        self.first_kubernetes_timestamp().is_some()
    }

    /// Returns the first lower bound that comes from a Kubernetes object.
    pub(crate) fn first_kubernetes_timestamp(&self) -> Option<Time> {
        let mut bounds = self.bounds.not_before.iter().map(|step| step.bound);
        bounds.find(|bound| bound.source == Source::Object).map(|bound| bound.time)
    }

    /// Returns when `revision` was written.
    pub fn written(&self, revision: i64) -> Bounds {
        if let Some((earliest, latest)) =
            self.archived.as_ref().and_then(|archived| archived.write_time_bounds(revision))
        {
            let bound = |time| Some(Bound { time, source: Source::Archive });
            return Bounds { not_before: bound(earliest), not_after: bound(latest) };
        }
        Bounds {
            not_before: not_before(&self.bounds.not_before, revision),
            not_after: not_after(&self.bounds.not_after, revision),
        }
    }

    /// Returns a time at which `revision` may have been written. It is later for later revisions,
    /// by microseconds if the evidence is the same, so that programs that sort by time keep their
    /// order.
    #[cfg(feature = "kube")]
    pub(crate) fn moment(&self, revision: i64) -> Option<Time> {
        let steps = &self.bounds.not_before;
        let next = steps.partition_point(|step| step.revision <= revision);
        let step = next.checked_sub(1).and_then(|position| steps.get(position));
        let Some(step) = step else {
            return self.written(revision).not_after.map(|bound| bound.time);
        };

        let offset = u64::try_from(revision.saturating_sub(step.revision)).unwrap_or_default();
        let moment = step.bound.time.plus(Duration::from_micros(offset));
        let latest = self.written(revision).not_after;
        Some(latest.map_or(moment, |latest| moment.min(latest.time)))
    }

    /// Returns the earliest lower bound that any revision has.
    pub fn earliest(&self) -> Option<Time> {
        self.bounds.not_before.first().map(|step| step.bound.time)
    }

    /// Returns the log entry that created `revision`, if the log still contains it and no other
    /// entry is possible.
    pub(crate) fn entry_that_created_revision(&self, revision: i64) -> Option<CreatingEntry> {
        let position = usize::try_from(self.newest.checked_sub(revision)?).ok()?;
        self.origins.get(position).copied().flatten()
    }

    /// Returns the newest revision that may have been written by `time`, or `None` if this is true
    /// for all revisions.
    pub(crate) fn newest_by(&self, time: Time) -> Option<i64> {
        let steps = &self.bounds.not_before;
        let later = steps.get(steps.partition_point(|step| step.bound.time <= time))?;
        Some(later.revision.saturating_sub(1))
    }

    /// Returns the newest revision that was certainly written by `time`.
    pub(crate) fn known_by(&self, time: Time) -> Option<i64> {
        let steps = &self.bounds.not_after;
        let later = steps.partition_point(|step| step.bound.time <= time);
        steps.get(later.checked_sub(1)?).map(|step| step.revision)
    }

    /// Returns when the members' servers started, in ascending order. Only servers with requests in
    /// the log or existing leases are known.
    pub fn starts(&self) -> &[Start] {
        &self.starts
    }

    /// Returns the problems with the clocks.
    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }
}

/// Reads the times in all records, and passes them to `consume` in revision order. Compressed
/// values are only decompressed if the outline has no notes with their times.
fn scan_records<'a>(
    space: &KeySpace<'a>,
    opened: &Opened,
    floor: i64,
    progress: &dyn Progress,
    mut consume: impl FnMut(&RecordTimes<'a>),
) -> Result<(), Error> {
    let values = opened.values();
    // Without a log, no record is newer than `floor`.
    let has_notes = opened.still_compressed_db().is_some_and(|db| {
        db.scan_needs.value_annotator.is_some() && !db.has_applied_wal(opened.bytes())
    });
    let read = |record: Record<'a>| match has_notes
        .then(|| ValueLocator::decode(record.kv.value))
        .flatten()
    {
        Some(locator) => {
            RecordTimes::with_times(&record, read_note(record.kv.key, locator.note), None)
        }
        None => RecordTimes::of(&record, record.kv.value, floor),
    };

    if values.are_compressed() && !has_notes {
        let items = space.bucket().into_iter().flat_map(|bucket| bucket.items());
        for batch in values.batches(items.map(|item| Record::decode(&item?)), |_| 0) {
            let read = |record: &Record<'a>, value: &[u8]| RecordTimes::of(record, value, floor);
            let found = values.map(&batch?, |record| record.kv.value, progress, read)?;
            found.iter().flatten().for_each(&mut consume);
        }
        return Ok(());
    }

    changes(
        space,
        &Span::default(),
        progress,
        |records| {
            let found = records.map(|record| record.map(read));
            found.filter_map(Result::transpose).collect::<Result<Vec<_>, _>>()
        },
        |found| {
            found.iter().for_each(&mut consume);
            Ok(())
        },
    )
}

/// Reports an impossible time, the largest contradiction, and nodes with wrong clocks.
fn findings(bounds: &Intervals, nodes: &NodeClocks) -> Vec<Finding> {
    let place_of = |main| Place::Revision { main, sub: 0 };
    let warning =
        |revision, message| Finding::warning(Code::ClockSkew, place_of(revision), message);
    let impossible = bounds.impossible.map(|(revision, time)| {
        warning(revision, format!("an object contains an impossible timestamp ({time})"))
    });
    let conflict = bounds.conflict.and_then(|conflict| {
        let skew = conflict.not_before.since(conflict.not_after);
        let message = format!(
            "timestamps are out of order: this revision was written at or after {}, but a later revision was written at or before {}. Either a clock was set back, or two \
             clocks differ by at least {} s",
            conflict.not_before,
            conflict.not_after,
            skew.as_secs()
        );
        (skew >= MIN_REPORTED_SKEW).then(|| warning(conflict.revision, message))
    });
    impossible.into_iter().chain(conflict).chain(nodes.finding()).collect()
}
