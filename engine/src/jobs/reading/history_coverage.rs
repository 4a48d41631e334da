//! Says which entries and revisions an answer from a WAL or a damaged input covers.

use std::path::PathBuf;

use serde::Serialize;

use super::input::Input;
use super::{json, past::last_requested_index};
use crate::{
    base::finding::{Code, Severity},
    base::progress::Progress,
    error::Error,
    formats::wal::LogEnd,
    input::clock::Bounds,
    input::member::{Lacking, Opened, Options},
    input::wal_changes::{CoveredRange, GapCause, HistoryGap, WalChanges, WalExtent, cause_of_gap},
    recovery::diagnose::truncated_wal_warning,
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
    /// Determines which part of the history of `opened` can be searched. Returns `None` unless
    /// `reading` asks for past changes or for a salvage.
    pub(super) fn read_if_requested(
        opened: &Input,
        reading: &Options,
        progress: &dyn Progress,
    ) -> Result<Option<Self>, Error> {
        // A continuous archive has no compacted history, and reports its gaps as findings.
        let is_requested = reading.job.searches_wal_history || reading.salvage;
        if !is_requested || opened.is_continuous_archive() {
            return Ok(None);
        }

        let wal = if reading.job.searches_wal_history {
            WalChanges::extent_of(opened, progress)?
        } else {
            None
        };
        let mut coverage = match wal {
            Some(wal) => Self::from_wal(opened, wal),
            None => Self::from_db(opened),
        };

        let lost_records = HistoryGap::with_unknown_bounds(GapCause::LostRecords);
        let lacks_records = opened.missing_data().iter().any(|it| it.severity == Severity::Damage);
        if lacks_records && !coverage.gaps.contains(&lost_records) {
            coverage.gaps.push(lost_records);
        }

        coverage.path.clone_from(&opened.located().path);
        let is_empty_range = |range: &mut CoveredRange<i64>| range.first > range.last;
        coverage.revisions.take_if(is_empty_range);
        coverage.gaps.retain(HistoryGap::may_have_changes);
        coverage.gaps.sort_by_key(|gap| gap.first_entry);
        Ok(Some(coverage))
    }

    /// The coverage if no WAL is searched: the revisions after the last compaction, with gaps for
    /// what is compacted or lost.
    fn from_db(opened: &Opened) -> Self {
        let lost_records = HistoryGap::with_unknown_bounds(GapCause::LostRecords);
        let Some(revisions) = uncompacted_revisions(opened) else {
            let mut gaps = vec![lost_records];
            gaps.extend(gap_from_truncated_wal(opened));
            return Self { gaps, ..Self::default() };
        };

        let compact_revision = revisions.first - 1;
        let mut gaps = vec![HistoryGap {
            last_revision: Some(compact_revision),
            ..HistoryGap::with_unknown_bounds(GapCause::Compacted)
        }];

        let missing = opened.losses().and_then(|losses| losses.missing_revisions.as_ref());
        for &(first, last) in missing.into_iter().flatten() {
            gaps.push(HistoryGap {
                first_revision: Some(first),
                last_revision: Some(last),
                ..lost_records
            });
        }
        let may_lack_records = opened.has_holes() && !is_only_wal_truncated(opened);
        if may_lack_records {
            // A revision with one surviving record may have had more.
            gaps.push(lost_records);
        }

        gaps.extend(gap_from_truncated_wal(opened));
        Self { revisions: Some(revisions), gaps, ..Self::default() }
    }

    /// The coverage of a search of the WAL, up to the requested state. An intact db fills some of
    /// the gaps.
    fn from_wal(opened: &Opened, wal: &WalExtent) -> Self {
        let last_index = wal.entries.last.min(last_requested_index(opened).unwrap_or(u64::MAX));
        let mut coverage = Self {
            entries: Some(CoveredRange { last: last_index, ..wal.entries }),
            first_entry_written: wal.first_written,
            revisions: wal.proven_revisions,
            gaps: wal.gaps.clone(),
            ..Self::default()
        };
        if let Some(gap) = gap_after_last_entry(opened, wal) {
            // The lost end of the WAL may have committed its last readable entries.
            let undecided_entries = wal.uncommitted_at_end;
            coverage.gaps.extend(undecided_entries);
            coverage.gaps.push(gap);
        }

        let is_db_intact = !opened.has_holes();
        if is_db_intact
            && let Some(replay) = opened.wal_replay()
            && let Some(db_revisions) = uncompacted_revisions(opened)
        {
            coverage.fill_gaps_from_db(db_revisions, replay.applied_to());
        }
        coverage
    }

    /// Cuts the gaps up to the entry `applied_index` back to their compacted revisions, because an
    /// intact db has every later change.
    fn fill_gaps_from_db(&mut self, db_revisions: CoveredRange<i64>, applied_index: u64) {
        let compact_revision = db_revisions.first - 1;
        const FIRST_REVISION: i64 = 1;
        let mut first_covered_revision = FIRST_REVISION;

        for gap in &mut self.gaps {
            let is_before_wal = gap.cause == GapCause::BeforeWal;
            let is_applied_to_db = gap.last_entry.is_some_and(|index| index <= applied_index);
            let can_db_fill_gap = is_before_wal || is_applied_to_db;
            if !can_db_fill_gap {
                continue;
            }

            let last_missing_revision =
                gap.last_revision.unwrap_or(compact_revision).min(compact_revision);
            gap.last_revision = Some(last_missing_revision);
            if is_before_wal && gap.may_have_changes() {
                first_covered_revision = last_missing_revision + 1;
            }
        }

        self.revisions = Some(CoveredRange { first: first_covered_revision, ..db_revisions });
    }
}

/// Returns the db's revisions after its last compaction, or `None` if the answer does not come
/// from a db.
fn uncompacted_revisions(opened: &Opened) -> Option<CoveredRange<i64>> {
    let revisions = opened.known_revisions()?;
    if opened.is_wal_only() {
        return None;
    }

    let compact_revision = revisions.compacted.max(0);
    Some(CoveredRange { first: compact_revision.saturating_add(1), last: revisions.current })
}

/// Whether a salvage lost no page of the db, but the WAL was not applied and ends before the
/// committed index.
fn is_only_wal_truncated(opened: &Opened) -> bool {
    let has_all_pages = opened.losses().is_some_and(|losses| losses.lost_pages == Some(0));
    let is_wal_unapplied = opened.wal_replay().is_none();
    let ends_before_committed_index = || opened.commit_beyond_wal().is_some();
    has_all_pages && is_wal_unapplied && ends_before_committed_index()
}

/// Returns the gap after the last known entry, if the WAL is or may be truncated.
fn gap_from_truncated_wal(opened: &Opened) -> Option<HistoryGap> {
    let last_known_index = match opened.wal_replay() {
        Some(replay) => Some(replay.applied_to()),
        None => {
            let db_index = opened.meta_on_disk().and_then(|meta| meta.consistent_index);
            db_index.max(opened.wal().and_then(|wal| wal.last_index))
        }
    };

    let is_known_truncated = match opened.wal_replay() {
        Some(replay) => replay.ends_at_damage(),
        None => is_only_wal_truncated(opened),
    };
    // A member's db is opened alone if the WAL beside it cannot be applied.
    let is_wal_unusable = opened.remarks().iter().any(|finding| finding.code == Code::Replay);
    if !is_known_truncated && !is_wal_unusable && !may_wal_be_truncated(opened) {
        return None;
    }

    let first_entry = match last_known_index {
        Some(index) => Some(index.saturating_add(1)),
        None => opened.first_segment_index(),
    };
    Some(HistoryGap { first_entry, ..HistoryGap::with_unknown_bounds(GapCause::LostEntries) })
}

/// Returns the gap after the last entry of `wal`, if later entries were committed or the WAL may
/// be truncated.
fn gap_after_last_entry(opened: &Opened, wal: &WalExtent) -> Option<HistoryGap> {
    let open_ended_gap = wal.possible_gap_at_end;
    let commit_beyond_wal =
        opened.highest_committed_index().filter(|index| *index > wal.entries.last);
    let Some(commit_index) = commit_beyond_wal else {
        return may_wal_be_truncated(opened).then_some(open_ended_gap);
    };

    let cause = cause_of_gap(opened, commit_index);
    // A snapshot replaces the entries up to its index. Damage may have taken any number of them.
    let is_end_of_gap_known = cause == GapCause::LeaderSnapshot;
    if is_end_of_gap_known {
        Some(HistoryGap { cause, last_entry: Some(commit_index), ..open_ended_gap })
    } else {
        Some(open_ended_gap)
    }
}

/// Whether the files show that entries may have followed the last readable one.
fn may_wal_be_truncated(opened: &Opened) -> bool {
    let Some(wal) = opened.raft_files().map(|files| files.as_log()) else { return false };
    let part_after_damage = wal.behind.as_ref();

    let has_all_entries = opened.wal_damage().is_some_and(|Lacking(damage)| damage.bridged);
    let ends_in_damage = match part_after_damage {
        Some(part) => part.ends_damaged || (part.entries.is_empty() && !has_all_entries),
        None => matches!(wal.end, LogEnd::Damaged(..)) && !has_all_entries,
    };
    // A torn write after intact entries is the normal result of a crash.
    let is_first_entry_torn =
        wal.entries.is_empty() && part_after_damage.is_none() && matches!(wal.end, LogEnd::Torn(_));

    ends_in_damage || is_first_entry_torn || truncated_wal_warning(opened).is_some()
}
