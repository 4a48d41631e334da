//! Finds which part of a member's history its WAL shows, and the gaps in it.

use serde::Serialize;

use super::{
    WalChanges,
    committed::{Commitment, Run},
};
use crate::{base::parallel, input::clock::Bounds, input::member::Opened};

/// A range of raft indexes or revisions that includes both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct CoveredRange<N> {
    /// The lowest number.
    pub first: N,
    /// The highest number.
    pub last: N,
}

/// The reason why changes may be missing from an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum GapCause {
    /// A compaction has removed the changes, and no WAL was searched.
    Compacted,
    /// The changes are older than the WAL, which was purged or began after a restore.
    BeforeWal,
    /// The member caught up by a snapshot from its leader, and never received the entries.
    LeaderSnapshot,
    /// The entries are missing from the WAL, or cannot be read.
    LostEntries,
    /// The entries are listed, but they are possibly uncommitted. A leader may have replaced them
    /// in the gap that follows.
    Uncommitted,
    /// The entry ends a lease or deletes a range, and the files do not name all of these keys.
    UnnamedKeys,
    /// The records of the changes are missing from a damaged db.
    LostRecords,
}

/// A part of the history whose changes may be missing from an answer. A limit is `None` if it is
/// unknown. The revisions are outer limits, so the answer may list some of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct HistoryGap {
    /// Why the changes may be missing.
    pub cause: GapCause,
    /// The raft index of the first entry.
    pub first_entry: Option<u64>,
    /// The raft index of the last entry.
    pub last_entry: Option<u64>,
    /// The lowest revision that can lie in the gap.
    pub first_revision: Option<i64>,
    /// The highest revision that can lie in the gap.
    pub last_revision: Option<i64>,
}

impl HistoryGap {
    pub(crate) fn with_unknown_bounds(cause: GapCause) -> Self {
        Self {
            cause,
            first_entry: None,
            last_entry: None,
            first_revision: None,
            last_revision: None,
        }
    }

    /// Whether the revision limits leave room for a change. An empty store is at revision 1, so the
    /// first change has revision 2.
    pub(crate) fn may_have_changes(&self) -> bool {
        self.last_revision.is_none_or(|last| last >= self.first_revision.unwrap_or(2))
    }
}

/// The part of the history that a WAL covers, independent of the records in the db beside it.
#[derive(Clone, Debug)]
pub(crate) struct WalExtent {
    pub entries: CoveredRange<u64>,
    /// When the first entry was written.
    pub first_written: Bounds,
    pub proven_revisions: Option<CoveredRange<i64>>,
    /// The gaps before and between the entries.
    pub gaps: Vec<HistoryGap>,
    /// The gap that follows if the member had further entries.
    pub possible_gap_at_end: HistoryGap,
    /// The last entries of the WAL, if they are possibly uncommitted.
    pub uncommitted_at_end: Option<HistoryGap>,
}

impl WalExtent {
    /// Finds the range of the entries in `wal` and the gaps around them. Returns `None` if the WAL
    /// has no entry.
    pub(super) fn of(wal: &WalChanges<'_>, opened: &Opened) -> Option<Self> {
        let entries = wal.entries();
        let last_run = entries.runs.last()?;
        let first = entries.index(*entries.runs.first()?.positions.first()?);
        let last = entries.index(*last_run.positions.last()?);
        let revisions = ProvenRevisions::of(wal);

        let mut gaps = Vec::new();

        // In a damaged WAL, the name of the first segment can show that its first entries are lost.
        let is_damaged = opened.raft_files().is_some_and(|files| files.as_log().behind.is_some());
        let first_lost = opened.first_segment_index().filter(|index| is_damaged && *index < first);
        gaps.extend(first_lost.map(|lost| revisions.gap(GapCause::LostEntries, lost, first - 1)));
        if !wal.begins_with_empty_store() {
            let first = first_lost.unwrap_or(first);
            let before = revisions.gap(GapCause::BeforeWal, 1, first.saturating_sub(1));
            // The changes before a restore have no entries in this cluster.
            let restored = HistoryGap { first_entry: None, last_entry: None, ..before };
            gaps.push(if first > 1 { before } else { restored });
        }

        for (earlier, later) in entries.runs.iter().zip(&entries.runs[1..]) {
            // `--force-new-cluster` ends a run without leaving a gap.
            if earlier.precedes_forced_start && !later.precedes_forced_start {
                continue;
            }
            gaps.extend(revisions.uncommitted_end(wal, earlier));

            let first_lost = entries.index(*earlier.positions.last()?).saturating_add(1);
            let last_lost = entries.index(later.positions[0]).saturating_sub(1);
            if first_lost <= last_lost {
                gaps.push(revisions.gap(cause_of_gap(opened, last_lost), first_lost, last_lost));
            }
        }

        for run in &entries.runs {
            let indexes = parallel::filter_map(&run.positions, |position| {
                wal.may_remove_unnamed_keys(*position).then(|| entries.index(*position))
            });
            gaps.extend(indexes.iter().map(|it| revisions.gap(GapCause::UnnamedKeys, *it, *it)));
        }

        let at_end = revisions.gap(GapCause::LostEntries, last.saturating_add(1), u64::MAX);
        Some(Self {
            entries: CoveredRange { first, last },
            first_written: wal.write_time_bounds(first),
            proven_revisions: revisions.range(),
            gaps,
            possible_gap_at_end: HistoryGap { last_entry: None, ..at_end },
            uncommitted_at_end: revisions.uncommitted_end(wal, last_run),
        })
    }
}

/// Explains why the WAL lacks the entries up to `last_lost`. In an undamaged WAL, a snapshot record
/// at that index means that the leader sent a snapshot instead.
pub(crate) fn cause_of_gap(opened: &Opened, last_lost: u64) -> GapCause {
    let log = opened.raft_files().map(|files| files.as_log());
    let has_snapshot_record = log.is_some_and(|log| {
        log.behind.is_none() && log.snapshots.iter().any(|mark| mark.index() == last_lost)
    });
    if has_snapshot_record && !opened.has_damaged_wal() {
        GapCause::LeaderSnapshot
    } else {
        GapCause::LostEntries
    }
}

struct ProvenRevision {
    index: u64,
    revision: i64,
}

/// The revisions that committed entries are proven to have created, in ascending order.
struct ProvenRevisions(Vec<ProvenRevision>);

impl ProvenRevisions {
    fn of(wal: &WalChanges<'_>) -> Self {
        let positions = wal.entries().runs.iter().flat_map(|run| &run.positions);
        Self(Vec::from_iter(positions.filter_map(|position| {
            let revision = wal.committed_revision(*position)?;
            Some(ProvenRevision { index: wal.entries().index(*position), revision })
        })))
    }

    fn range(&self) -> Option<CoveredRange<i64>> {
        Some(CoveredRange { first: self.0.first()?.revision, last: self.0.last()?.revision })
    }

    /// Returns the gap for the possibly uncommitted entries at the end of `run`, if it has any.
    fn uncommitted_end(&self, wal: &WalChanges<'_>, run: &Run) -> Option<HistoryGap> {
        let entries = wal.entries();
        let is_committed =
            |position: &usize| entries.commitment[*position] == Commitment::Committed;
        let uncommitted = &run.positions[run.positions.partition_point(is_committed)..];
        Some(self.gap(
            GapCause::Uncommitted,
            entries.index(*uncommitted.first()?),
            entries.index(*uncommitted.last()?),
        ))
    }

    /// Returns the gap of these entries. Its revisions are limited by the nearest proven revision
    /// on each side.
    fn gap(&self, cause: GapCause, first_entry: u64, last_entry: u64) -> HistoryGap {
        let before = self.0[..self.0.partition_point(|it| it.index < first_entry)].last();
        let after = self.0.get(self.0.partition_point(|it| it.index <= last_entry));
        HistoryGap {
            cause,
            first_entry: Some(first_entry),
            last_entry: Some(last_entry),
            first_revision: before.map(|it| it.revision.saturating_add(1)),
            last_revision: after.map(|it| it.revision.saturating_sub(1)),
        }
    }
}
