//! Says which entries and revisions an answer from a WAL or a damaged input covers.

use std::path::PathBuf;

use serde::Serialize;

use super::{json, past::last_listed_index};
use crate::{
    base::{collections::SharedSort as _, progress::Progress},
    error::Error,
    formats::wal::LogEnd,
    input::clock::Bounds,
    input::member::{Opened, Options},
    input::wal_changes::{CoveredRange, GapCause, HistoryGap, WalChanges, WalExtent, cause_of_gap},
    recovery::diagnose::cut_wal_warning,
};

/// The part of an input's history that a job could search. A change that the job was asked for
/// is either in its answer, or lies in one of the gaps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct HistoryCoverage {
    /// The input.
    #[serde(serialize_with = "json::path")]
    pub path: PathBuf,
    /// The raft indexes of the WAL; `None` if no WAL was searched for past changes.
    pub entries: Option<CoveredRange<u64>>,
    /// When the first of these entries was written.
    pub first_entry_written: Bounds,
    /// The revisions that are covered apart from the gaps; `None` if the files prove none.
    pub revisions: Option<CoveredRange<i64>>,
    /// Where changes may be missing.
    pub gaps: Vec<HistoryGap>,
}

impl HistoryCoverage {
    /// Returns `None` unless `reading` asks for the past or for a salvage.
    pub(super) fn read(
        opened: &Opened,
        reading: &Options,
        progress: &dyn Progress,
    ) -> Result<Option<Self>, Error> {
        // A continuous archive has no compacted history, and reports its gaps as findings.
        if !(reading.searches_past || reading.salvage) || opened.is_continuous_archive() {
            return Ok(None);
        }

        let wal =
            if reading.searches_past { WalChanges::extent_of(opened, progress)? } else { None };
        let mut coverage = wal.map_or_else(|| Self::of_db(opened), |wal| Self::of_wal(opened, wal));

        coverage.path.clone_from(&opened.located().path);
        coverage.revisions.take_if(|range| range.first > range.last);
        coverage.gaps.retain(HistoryGap::may_have_changes);
        coverage.gaps.shared_sort_by_key(|gap| gap.first_entry);
        Ok(Some(coverage))
    }

    fn of_db(opened: &Opened) -> Self {
        let lost_records = HistoryGap::unlimited(GapCause::LostRecords);
        let Some(revisions) = uncompacted_revisions(opened) else {
            let mut gaps = vec![lost_records];
            gaps.extend(lost_entries_after_db(opened));
            return Self { gaps, ..Self::default() };
        };

        let compacted = HistoryGap::unlimited(GapCause::Compacted);
        let mut gaps = vec![HistoryGap { last_revision: Some(revisions.first - 1), ..compacted }];

        let missing = opened.losses().and_then(|losses| losses.missing_revisions.as_ref());
        for &(first, last) in missing.into_iter().flatten() {
            gaps.push(HistoryGap {
                first_revision: Some(first),
                last_revision: Some(last),
                ..lost_records
            });
        }
        if opened.has_holes() && !has_only_lost_end_of_wal(opened) {
            // A revision with one surviving record may have had more.
            gaps.push(lost_records);
        }

        gaps.extend(lost_entries_after_db(opened));
        Self { revisions: Some(revisions), gaps, ..Self::default() }
    }

    fn of_wal(opened: &Opened, wal: &WalExtent) -> Self {
        let last = wal.entries.last.min(last_listed_index(opened).unwrap_or(u64::MAX));
        let mut coverage = Self {
            entries: Some(CoveredRange { last, ..wal.entries }),
            first_entry_written: wal.first_written,
            revisions: wal.proven_revisions,
            gaps: wal.gaps.clone(),
            ..Self::default()
        };
        if let Some(gap) = gap_at_end(opened, wal) {
            coverage.gaps.extend(wal.uncommitted_at_end);
            coverage.gaps.push(gap);
        }

        if let Some(report) = opened.report().filter(|_| !opened.has_holes())
            && let Some(in_db) = uncompacted_revisions(opened)
        {
            coverage.fill_gaps_from_db(in_db, report.applied_to());
        }
        coverage
    }

    /// An intact db has every change since its compaction, up to the entry `applied_to`.
    fn fill_gaps_from_db(&mut self, in_db: CoveredRange<i64>, applied_to: u64) {
        let compacted = in_db.first - 1;
        let mut first = 1;
        for gap in &mut self.gaps {
            let is_before_wal = gap.cause == GapCause::BeforeWal;
            if is_before_wal || gap.last_entry.is_some_and(|last| last <= applied_to) {
                let last_revision = gap.last_revision.unwrap_or(compacted).min(compacted);
                gap.last_revision = Some(last_revision);
                if is_before_wal && gap.may_have_changes() {
                    first = last_revision + 1;
                }
            }
        }
        self.revisions = Some(CoveredRange { first, ..in_db });
    }
}

/// Returns `None` if the answer does not come from a db.
fn uncompacted_revisions(opened: &Opened) -> Option<CoveredRange<i64>> {
    let (current, compacted) = opened.known_revisions().filter(|_| !opened.is_wal_only())?;
    Some(CoveredRange { first: compacted.max(0).saturating_add(1), last: current })
}

fn has_only_lost_end_of_wal(opened: &Opened) -> bool {
    opened.losses().is_some_and(|losses| losses.lost_pages == Some(0))
        && opened.report().is_none()
        && opened.committed_index_after_wal().is_some()
}

fn lost_entries_after_db(opened: &Opened) -> Option<HistoryGap> {
    let (is_cut, last_known) = match opened.report() {
        Some(report) => (report.ends_at_damage(), Some(report.applied_to())),
        None => {
            let in_db = opened.meta_on_disk().and_then(|meta| meta.consistent_index);
            (has_only_lost_end_of_wal(opened), in_db.max(opened.wal()?.last_index))
        }
    };

    let first_entry =
        last_known.map(|index| index.saturating_add(1)).or_else(|| opened.first_index_by_name());
    let gap = HistoryGap { first_entry, ..HistoryGap::unlimited(GapCause::LostEntries) };
    (is_cut || may_lack_end(opened)).then_some(gap)
}

fn gap_at_end(opened: &Opened, wal: &WalExtent) -> Option<HistoryGap> {
    let committed = opened.highest_committed_index().filter(|index| *index > wal.entries.last);
    match committed.map(|index| cause_of_gap(opened, index)) {
        Some(cause @ GapCause::LeaderSnapshot) => {
            Some(HistoryGap { cause, last_entry: committed, ..wal.possible_gap_at_end })
        }
        Some(_) => Some(wal.possible_gap_at_end),
        None => may_lack_end(opened).then_some(wal.possible_gap_at_end),
    }
}

/// Whether the files show that entries may have followed the last readable one.
fn may_lack_end(opened: &Opened) -> bool {
    let Some(log) = opened.raft_files().map(|files| files.as_log()) else { return false };
    let is_bridged = opened.lacking().is_some_and(|lacking| lacking.0.bridged);
    let ends_in_damage = match &log.behind {
        Some(behind) => behind.ends_damaged || (behind.entries.is_empty() && !is_bridged),
        None => matches!(log.end, LogEnd::Damaged(..)) && !is_bridged,
    };
    let is_first_entry_torn =
        log.entries.is_empty() && log.behind.is_none() && matches!(log.end, LogEnd::Torn(_));
    ends_in_damage || is_first_entry_torn || cut_wal_warning(opened).is_some()
}
