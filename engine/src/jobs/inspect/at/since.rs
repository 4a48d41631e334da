//! Finds where a list of changes must begin to include every change that may have been written at a
//! time or later.

use std::time::Duration;

use crate::{
    base::finding::{Code, Finding, Place},
    base::time::Time,
    input::clock::Clock,
    jobs::{
        Answered, Input, Topic,
        reading::past::{ChangeFilter, TimeCutoff, WalHistory},
    },
    keyspace::mvcc::KeySpace,
};

/// A list that may begin earlier than the wanted time by more than this gets a warning.
const START_TOLERANCE: Duration = Duration::from_secs(2);

/// The beginning of a list of changes.
#[derive(Debug, Default)]
pub(crate) struct Since {
    /// The first revision to list.
    pub first: i64,
    /// Warnings that the list may include earlier changes, or lack some of the requested ones.
    pub findings: Vec<Finding>,
}

impl Since {
    /// Starts the list after the newest revision that was certainly written before `time`. Without
    /// a `time`, the list has every change.
    pub fn of(time: Option<Time>, input: &Input, space: &KeySpace<'_>, clock: &Clock) -> Self {
        let Some(time) = time else { return Self::default() };
        // Revision 1 is the empty store.
        let first = newest_revision_before(time, input, clock).unwrap_or(1).saturating_add(1);

        let (mut findings, compacted) = (Vec::new(), space.compact_revision());
        let mut warn =
            |code, message: String| findings.push(Finding::warning(code, Place::File, message));
        if first <= compacted {
            warn(
                Code::MomentNotReached,
                format!(
                    "changes since {time} may be missing: the history is compacted to revision {compacted}, which may have been written after that time"
                ),
            );
        }
        let earliest = clock.written(first).not_before;
        if first <= space.current_revision()
            && earliest.is_none_or(|bound| time.since(bound.time) > START_TOLERANCE)
        {
            warn(
                Code::MomentUncertain,
                format!(
                    "the list starts at revision {first} and may include changes made before {time}"
                ),
            );
        }
        let archive_only = input.position_in_wal_archive().filter(|_| input.wal_replay().is_none());
        if let Some(end) = archive_only.and_then(|archived| archived.end_before(time)) {
            warn(
                Code::MomentNotReached,
                format!("the data read from the continuous archive ends at {end}, before {time}"),
            );
        }
        Self { first, findings }
    }

    /// Works like [`Since::of`], for a list that also has the compacted changes from the WAL in
    /// `past`. The WAL only matters if the db does not reach back to `time`.
    pub fn with_past(
        time: Option<Time>,
        input: &Input,
        space: &KeySpace<'_>,
        clock: &Clock,
        past: &WalHistory<'_>,
    ) -> Self {
        let by_db = Self::of(time, input, space, clock);
        let Some((time, period)) = time.zip(past.period) else { return by_db };
        if by_db.first > space.compact_revision() && !input.is_wal_only() {
            return by_db;
        }

        let last_earlier = past.newest_certainly_written(time.minus(Duration::from_nanos(1)));
        let first = by_db.first.max(last_earlier.unwrap_or_default().saturating_add(1));

        let wal_begins_earlier = period.written.not_after.is_some_and(|bound| bound.time < time);
        let mut findings = Vec::new();
        if !wal_begins_earlier && !period.is_complete {
            let message = format!(
                "changes since {time} may be missing: the WAL begins at entry {}, which may have been written after that time",
                period.first_index
            );
            findings.push(Finding::warning(Code::MomentNotReached, Place::File, message));
        }
        let earliest = past.write_time_bounds(first).not_before;
        if !input.is_wal_only()
            && earliest.is_none_or(|bound| time.since(bound.time) > START_TOLERANCE)
        {
            let message = format!(
                "the list starts at revision {first} and may include changes made before {time}"
            );
            findings.push(Finding::warning(Code::MomentUncertain, Place::File, message));
        }
        Self { first, findings }
    }

    /// Returns the filter for the changes to list, from `time` up to `last_revision` and `until`.
    pub fn change_filter(
        &self,
        time: Option<Time>,
        last_revision: i64,
        until: Option<TimeCutoff>,
    ) -> ChangeFilter {
        ChangeFilter { first_revision: self.first, last_revision, since: time, until }
    }

    /// Removes the `Since` from an answer, and adds its findings to the answer's state.
    pub fn add_to_state<T>(answered: Answered<(T, Self)>) -> Answered<T> {
        let Answered { answer: (answer, since), committed, mut state } = answered;
        state.add_findings(Topic::Data, since.findings);
        Answered { answer, committed, state }
    }
}

/// Returns the newest revision that was certainly written before `time`.
fn newest_revision_before(time: Time, input: &Input, clock: &Clock) -> Option<i64> {
    let from_file_names = input
        .file_name_times
        .iter()
        .filter(|file| file.written_by < time)
        .map(|file| file.revision);
    let inferred = clock.known_by(time.minus(Duration::from_nanos(1))).max(from_file_names.max());
    let Some(archived) = input.position_in_wal_archive() else { return inferred };

    // Inferred times only count where the archive has measured nothing: within its first base
    // snapshot, and in a WAL that continues the archive.
    match archived.last_revision_before(time) {
        None => {
            inferred.min(archived.merged_key_history.as_ref().map(|joined| joined.base_revision))
        }
        Some(last) if last == archived.revision => inferred.max(Some(last)),
        measured => measured,
    }
}
