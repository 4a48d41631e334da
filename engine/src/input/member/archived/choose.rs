//! Chooses the base snapshot for a point in time, or says why the archive does not have that point.

use std::{path::Path, sync::Arc};

use super::{
    ArchivePosition, Moment, ReplayGoal, ReplayStart,
    findings::{mismatch_finding, warning},
};
use crate::{
    base::finding::{Code, Finding},
    base::progress::Progress,
    input::continuous::{ArchiverClockJumps, BaseSnapshot, BaseSnapshotOrigin, WalArchiverRun},
    input::member::{Error, Opened, Options},
};

/// A base snapshot with the entries up to `position` applied.
pub(super) struct ReplayedSnapshot {
    pub start: ReplayStart,
    pub opened: Opened,
    pub position: ArchivePosition,
}

/// Searches the runs of an archive for the base from which `goal` can be reached.
pub(super) struct BaseSnapshotChooser<'c> {
    pub path: &'c Path,
    pub archiver_runs: &'c [WalArchiverRun],
    pub archiver_clock_jumps: Arc<ArchiverClockJumps>,
    pub goal: ReplayGoal,
    pub options: &'c Options,
    pub progress: &'c dyn Progress,
}

impl BaseSnapshotChooser<'_> {
    /// Replays to the goal from the newest base before it. If that base is damaged, an earlier one
    /// of the same run is tried, and a warning is added to `remarks`.
    pub fn replay_from_nearest_base(
        &self,
        remarks: &mut Vec<Finding>,
    ) -> Result<ReplayedSnapshot, Error> {
        // The bases are visited from the newest, so this ends up as the first one after the goal.
        let mut next_base: Option<ReplayStart> = None;

        for run in self.archiver_runs.iter().rev().filter(|run| self.may_contain_goal(run)) {
            let mut unusable_base_error = None;
            for mut start in ReplayStart::list_for_run(run, self.options)?.into_iter().rev() {
                start.archiver_clock_jumps = Arc::clone(&self.archiver_clock_jumps);
                let base_with_corrected_time =
                    BaseSnapshot { time: start.snapshot_received_at(), ..start.base_snapshot };
                if !self.goal.can_start_from(&base_with_corrected_time) {
                    next_base = Some(start);
                    continue;
                }

                // After a hash mismatch, a replay from an earlier base would give other keys.
                let can_use_earlier_base = !follows_hash_mismatch(&start.base_snapshot);
                match self.replay_from(start) {
                    Ok(replayed) => {
                        return self.fall_back_if_missed(replayed, next_base.as_ref(), remarks);
                    }
                    Err(error @ Error::Unusable { .. }) if can_use_earlier_base => {
                        let message = format!("{error}; using another base snapshot instead");
                        remarks.push(warning(Code::ArchiveLost, message));
                        unusable_base_error = Some(error);
                    }
                    Err(error) => return Err(error),
                }
            }

            if let Some(error) = unusable_base_error {
                return self.find_revision_in_later_base(next_base.as_ref())?.ok_or(error);
            }
        }

        let oldest_base = next_base.as_ref();
        self.find_revision_in_later_base(oldest_base)?
            .ok_or_else(|| self.goal_too_early_error(oldest_base))
    }

    /// Whether to search `run`. A revision or a raft index always refers to the newest timeline.
    fn may_contain_goal(&self, run: &WalArchiverRun) -> bool {
        let fits_any_timeline = !self.goal.is_revision_or_index();
        fits_any_timeline || self.is_in_newest_timeline(run)
    }

    fn is_in_newest_timeline(&self, run: &WalArchiverRun) -> bool {
        let newest_timeline =
            self.archiver_runs.last().map(|newest_run| newest_run.timeline_number);
        newest_timeline == Some(run.timeline_number)
    }

    fn replay_from(&self, start: ReplayStart) -> Result<ReplayedSnapshot, Error> {
        let (opened, position) = start.replay(self.goal, self.options, self.progress)?;
        Ok(ReplayedSnapshot { start, opened, position })
    }

    /// Returns `replayed`, unless it has missed the wanted revision or index and no WAL can
    /// continue it. In that case, tries `next_base`, which is the first base after the goal.
    fn fall_back_if_missed(
        &self,
        replayed: ReplayedSnapshot,
        next_base: Option<&ReplayStart>,
        remarks: &mut Vec<Finding>,
    ) -> Result<ReplayedSnapshot, Error> {
        let position = &replayed.position;
        let has_missed_goal = self.goal.is_revision_or_index() && !self.goal.is_reached(position);
        let may_continue_with_wal = self.options.wal_dir.is_some();
        if has_missed_goal && !may_continue_with_wal {
            let fallback = self.find_revision_in_later_base(next_base)?;
            return fallback.ok_or_else(|| self.goal_not_reached_error(position, next_base));
        }

        remarks.extend(report_later_mismatch(position, next_base));
        Ok(replayed)
    }

    /// Opens `next_base` if the goal is a revision. A later base still has that revision, unless it
    /// was compacted.
    fn find_revision_in_later_base(
        &self,
        next_base: Option<&ReplayStart>,
    ) -> Result<Option<ReplayedSnapshot>, Error> {
        let Some(start) = next_base else { return Ok(None) };
        let ReplayGoal { point_in_time: Some(Moment::Revision(wanted_revision)), index: None } =
            self.goal
        else {
            return Ok(None);
        };

        let replayed = self.replay_from(start.clone())?;
        let has_revision = replayed
            .opened
            .known_revisions()
            .is_some_and(|revisions| revisions.compacted <= wanted_revision);
        Ok(has_revision.then_some(replayed))
    }

    /// Returns the error for a goal that lies before the `oldest` base.
    fn goal_too_early_error(&self, oldest: Option<&ReplayStart>) -> Error {
        let Some(ReplayStart { base_snapshot: base, .. }) = oldest else {
            let why = "the continuous archive has no base snapshot; the archiver saves the first base snapshot shortly after startup";
            return self.unavailable_error(why.to_owned());
        };

        self.unavailable_error(format!(
            "the earliest available point in time is {} (revision {}, entry {}){}",
            base.time,
            base.revision,
            base.index,
            self.earlier_timelines_hint()
        ))
    }

    /// Returns the error for a replay that ended at `position` because of damage, a gap, or the end
    /// of the archive.
    fn goal_not_reached_error(
        &self,
        position: &ArchivePosition,
        next_base: Option<&ReplayStart>,
    ) -> Error {
        let reached = format!("revision {} and entry {}", position.revision, position.index);
        if let Some(damage) = &position.damage {
            let why = format!("{damage}; everything up to {reached} can be read");
            return Error::Unusable { path: self.path.to_owned(), why };
        }

        self.unavailable_error(match next_base {
            Some(ReplayStart { base_snapshot: base, .. }) => format!(
                "the continuous archive has a gap from {reached} to revision {} and entry {}",
                base.revision, base.index
            ),
            None => {
                format!("the continuous archive ends at {reached}{}", self.earlier_timelines_hint())
            }
        })
    }

    /// Returns the end of a message that points to the earlier timelines, if they were not
    /// searched.
    fn earlier_timelines_hint(&self) -> &'static str {
        let has_several_timelines =
            !self.archiver_runs.iter().all(|run| self.is_in_newest_timeline(run));
        if self.goal.is_revision_or_index() && has_several_timelines {
            " in its newest timeline; to read an earlier timeline, specify a time or an archiver run directory"
        } else {
            ""
        }
    }

    fn unavailable_error(&self, why: String) -> Error {
        Error::point_in_time_unavailable(self.path, why)
    }
}

/// Whether the archiver fetched this base because its own keys did not match the member's `HashKV`.
fn follows_hash_mismatch(snapshot: &BaseSnapshot) -> bool {
    snapshot.origin == BaseSnapshotOrigin::SentAfterHashMismatch
}

/// Reports that the replayed entries may have given wrong keys, if the next base was fetched
/// because of a hash mismatch.
fn report_later_mismatch(
    position: &ArchivePosition,
    next_base: Option<&ReplayStart>,
) -> Option<Finding> {
    let next_base = &next_base?.base_snapshot;
    let relies_on_replayed_entries = position.applied_entries > 0;
    let may_differ = relies_on_replayed_entries && follows_hash_mismatch(next_base);
    may_differ.then(|| mismatch_finding(next_base.time))
}
