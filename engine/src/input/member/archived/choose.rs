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

pub(super) struct BaseSnapshotChooser<'c> {
    pub path: &'c Path,
    pub archiver_runs: &'c [WalArchiverRun],
    pub archiver_clock_jumps: Arc<ArchiverClockJumps>,
    pub goal: ReplayGoal,
    pub options: &'c Options,
    pub progress: &'c dyn Progress,
}

impl BaseSnapshotChooser<'_> {
    pub fn replay_from_nearest_base(
        &self,
        remarks: &mut Vec<Finding>,
    ) -> Result<ReplayedSnapshot, Error> {
        let mut first_base_after_goal: Option<ReplayStart> = None;

        for run in self.archiver_runs.iter().rev().filter(|run| self.may_contain_goal(run)) {
            let mut unusable_base_error = None;
            for mut start in ReplayStart::list_for_run(run, self.options)?.into_iter().rev() {
                start.archiver_clock_jumps = Arc::clone(&self.archiver_clock_jumps);
                let base_with_corrected_time =
                    BaseSnapshot { time: start.snapshot_received_at(), ..start.base_snapshot };
                if !self.goal.can_start_from(&base_with_corrected_time) {
                    first_base_after_goal = Some(start);
                    continue;
                }

                let does_earlier_base_replay_to_same_keys =
                    !was_fetched_after_hashkv_mismatch(&start.base_snapshot);
                match self.replay_from(start) {
                    Ok(replayed) => {
                        return self.use_later_base_if_goal_missed(
                            replayed,
                            first_base_after_goal.as_ref(),
                            remarks,
                        );
                    }
                    Err(error @ Error::Unusable { .. })
                        if does_earlier_base_replay_to_same_keys =>
                    {
                        let message = format!("{error}; using another base snapshot instead");
                        remarks.push(warning(Code::ArchiveLost, message));
                        unusable_base_error = Some(error);
                    }
                    Err(error) => return Err(error),
                }
            }

            if let Some(error) = unusable_base_error {
                return self
                    .find_revision_in_later_base(first_base_after_goal.as_ref())?
                    .ok_or(error);
            }
        }

        let oldest_base = first_base_after_goal.as_ref();
        self.find_revision_in_later_base(oldest_base)?
            .ok_or_else(|| self.goal_too_early_error(oldest_base))
    }

    fn may_contain_goal(&self, run: &WalArchiverRun) -> bool {
        let is_goal_valid_in_any_timeline = !self.goal.is_revision_or_index();
        is_goal_valid_in_any_timeline || self.is_in_newest_timeline(run)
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

    fn use_later_base_if_goal_missed(
        &self,
        replayed: ReplayedSnapshot,
        first_base_after_goal: Option<&ReplayStart>,
        remarks: &mut Vec<Finding>,
    ) -> Result<ReplayedSnapshot, Error> {
        let position = &replayed.position;
        let has_missed_goal = self.goal.is_revision_or_index() && !self.goal.is_reached(position);
        let may_continue_with_wal = self.options.wal_dir.is_some();
        if has_missed_goal && !may_continue_with_wal {
            let fallback = self.find_revision_in_later_base(first_base_after_goal)?;
            return fallback
                .ok_or_else(|| self.goal_not_reached_error(position, first_base_after_goal));
        }

        remarks.extend(check_replay_against_member(position, first_base_after_goal));
        Ok(replayed)
    }

    /// A later base still has the wanted revision, unless that was compacted.
    fn find_revision_in_later_base(
        &self,
        first_base_after_goal: Option<&ReplayStart>,
    ) -> Result<Option<ReplayedSnapshot>, Error> {
        let Some(start) = first_base_after_goal else { return Ok(None) };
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

    fn goal_not_reached_error(
        &self,
        position: &ArchivePosition,
        first_base_after_goal: Option<&ReplayStart>,
    ) -> Error {
        let reached = format!("revision {} and entry {}", position.revision, position.index);
        if let Some(damage) = &position.damage {
            let why = format!("{damage}; everything up to {reached} can be read");
            return Error::Unusable { path: self.path.to_owned(), why };
        }

        self.unavailable_error(match first_base_after_goal {
            Some(ReplayStart { base_snapshot: base, .. }) => format!(
                "the continuous archive has a gap from {reached} to revision {} and entry {}",
                base.revision, base.index
            ),
            None => {
                format!("the continuous archive ends at {reached}{}", self.earlier_timelines_hint())
            }
        })
    }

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

fn was_fetched_after_hashkv_mismatch(snapshot: &BaseSnapshot) -> bool {
    snapshot.origin == BaseSnapshotOrigin::SentAfterHashMismatch
}

fn check_replay_against_member(
    position: &ArchivePosition,
    first_base_after_goal: Option<&ReplayStart>,
) -> Option<Finding> {
    let next_base = &first_base_after_goal?.base_snapshot;
    let relies_on_replayed_entries = position.applied_entries > 0;
    let may_differ = relies_on_replayed_entries && was_fetched_after_hashkv_mismatch(next_base);
    may_differ.then(|| mismatch_finding(next_base.time))
}
