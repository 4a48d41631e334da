//! Continues the state of an archive with a member's WAL, but never past the wanted point in time.

use std::path::Path;

use super::{Moment, ReplayGoal, choose::ReplayedSnapshot, findings::warning};
use crate::{
    base::finding::{Code, Exemption, Finding, Place, Severity},
    base::progress::Progress,
    input::archive::UnappliedSource,
    input::continuous::WalArchiverRun,
    input::member::{Error, LogEnd, Opened, Options},
};

/// What to do with the WAL that the caller has named.
pub(super) enum WalDecision<'o> {
    NoWal,
    /// The archive already reaches the goal.
    NotNeeded,
    /// Nothing shows which of its entries were written by the wanted time.
    CannotSelectByTime(&'o Path),
    Apply(&'o Path),
}

impl<'o> WalDecision<'o> {
    /// Decides whether the caller's WAL continues `replayed`. WAL entries have no times, so that
    /// depends on the kind of `goal`. Also records in `replayed` whether the WAL may go past the
    /// wanted time.
    pub fn decide(
        replayed: &mut ReplayedSnapshot,
        goal: ReplayGoal,
        archiver_runs: &[WalArchiverRun],
        options: &'o Options,
    ) -> Result<Self, Error> {
        let ReplayedSnapshot { start, position, .. } = replayed;
        let Some(wal_dir) = options.wal_dir_to_apply() else { return Ok(Self::NoWal) };
        if goal.is_reached(position) {
            return Ok(Self::NotNeeded);
        }
        let needs_no_timestamps = goal.time().is_none();
        if needs_no_timestamps {
            return Ok(Self::Apply(wal_dir));
        }

        // A later timeline may have reused the raft indexes.
        let has_later_timeline = archiver_runs
            .last()
            .is_some_and(|newest| newest.timeline_number != start.archiver_run.timeline_number);
        if has_later_timeline {
            return Ok(Self::CannotSelectByTime(wal_dir));
        }

        let member_files =
            options.unpacking.member_files_for_db_and_wal(&start.archiver_run.path, wal_dir)?;
        let raft_files = options.open_raft_files(&member_files).map_err(Error::Wal)?;
        let wal = raft_files.as_log();
        let may_have_entries_after_damage = matches!(wal.end, LogEnd::Damaged(..));
        let may_wal_extend_past_archive =
            wal.last_index() > Some(position.index) || may_have_entries_after_damage;
        position.wal_may_overshoot = may_wal_extend_past_archive;

        // A WAL without later entries adds nothing. It is applied anyway, to reveal a timeline that
        // has diverged.
        if goal.excludes_uncertain_writes() && may_wal_extend_past_archive {
            return Ok(Self::CannotSelectByTime(wal_dir));
        }
        Ok(Self::Apply(wal_dir))
    }

    /// Applies the WAL to `opened`, or adds a remark that says why it was not applied.
    pub fn execute(
        self,
        mut opened: Opened,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<Opened, Error> {
        match self {
            Self::NoWal => {}
            Self::NotNeeded => {
                let message = "the continuous archive already covers the requested point in time, so the WAL was not read";
                opened.remarks.push(Finding::note(Code::ArchiveMoment, Place::File, message));
            }
            Self::CannotSelectByTime(wal_dir) => {
                let reason = "the continuous archive ends before the requested time, and the entries in this WAL cannot be selected by time; specify a revision instead";
                let message = format!("not applied: {}: {reason}", wal_dir.display());
                opened.remarks.push(warning(Code::MomentNotReached, message));
                opened
                    .ignored_data_files
                    .push(UnappliedSource::with_unknown_revisions(wal_dir, reason));
            }
            Self::Apply(wal_dir) => return continue_with_wal(opened, wal_dir, options, progress),
        }
        Ok(opened)
    }
}

/// Applies the WAL in `wal_dir` to the state of the archive. If the WAL has the entries that the
/// archive lost, that loss becomes a warning.
fn continue_with_wal(
    archive_state: Opened,
    wal_dir: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let highest_lost_revision = archive_state.max_lost_revision;
    let mut opened = archive_state.continued(wal_dir, options, progress)?;

    // A gap within the archive stays, because the WAL only adds entries after its end.
    let has_undated_revisions =
        opened.position_in_wal_archive().is_some_and(|it| it.undated_writes.revisions.is_some());
    if opened.wal_replay().is_some() && !has_undated_revisions {
        let exempt = |remark: Finding| remark.exempt(Exemption::WalContinuesArchive);
        opened.remarks = opened.remarks.into_iter().map(exempt).collect();
    }

    if opened.position_in_wal_archive().is_some_and(|archived| archived.wal_may_overshoot) {
        let message =
            "WAL entries have no timestamps, so some may be later than the requested time";
        opened.remarks.push(warning(Code::MomentUncertain, message.to_owned()));
    }

    if highest_lost_revision.is_some() && wal_covers_loss(&opened, options)? {
        downgrade_loss_to_warning(&mut opened);
    } else {
        opened.max_lost_revision = highest_lost_revision;
    }
    Ok(opened)
}

/// Replaces the findings about lost entries of the archive by a warning that the WAL has them.
fn downgrade_loss_to_warning(opened: &mut Opened) {
    let reports_loss =
        |remark: &Finding| remark.code == Code::ArchiveLost && remark.severity == Severity::Damage;
    opened.remarks.retain(|remark| !reports_loss(remark));

    if let Some(damage) = opened.origin.archived_mut().and_then(|position| position.damage.take()) {
        let message = format!("{damage}; the WAL has these entries");
        opened.remarks.push(warning(Code::ArchiveLost, message));
    }
}

/// Whether the applied WAL makes up for the lost files of the archive. It must reach the requested
/// revision or index, or else the last index that the names of the WAL chunks show.
fn wal_covers_loss(opened: &Opened, options: &Options) -> Result<bool, Error> {
    let Some(wal_replay) = opened.wal_replay() else { return Ok(false) };
    let last_archived_index = opened.last_archived_index(options)?;

    let reached_revision = opened.known_current_revision();
    if let Some(Moment::Revision(wanted_revision)) = options.moment
        && reached_revision >= Some(wanted_revision)
    {
        return Ok(true);
    }

    let requested_index = options.to;
    let needed_index = requested_index.or(last_archived_index);
    Ok(needed_index.is_some_and(|index| wal_replay.applied_to() >= index))
}

impl Opened {
    /// Returns the last raft index that the names of the WAL chunks of a continuous archive show,
    /// or `None` for any other input.
    pub(crate) fn last_archived_index(&self, options: &Options) -> Result<Option<u64>, Error> {
        let Some(newest_run) = self.archiver_runs().last() else { return Ok(None) };
        let archive_error = |error| Error::from_archive_error(&newest_run.path, error);
        let contents = newest_run.contents(&options.unpacking).map_err(archive_error)?;
        let last_chunk =
            newest_run.last_log_file(&contents, &options.unpacking).map_err(archive_error)?;
        let index_in_last_dir_name = contents.wal_dir_starts.last().copied();
        Ok(last_chunk.map(|chunk| chunk.end.index).max(index_in_last_dir_name))
    }
}
