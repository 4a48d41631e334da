//! Reports what an input holds besides the data that was read from it: other runs of a continuous
//! archive, and deltas.

use std::path::Path;

use super::{
    account::DataLossLedger,
    intact_db::IntactDb,
    line::{LedgerLine, LedgerPart, ReportedFileOrigin},
    nearby_files::UnusedFileChecker,
    parts::{LedgerError, RecoveryInput},
    reason::LossCheckOutcome,
};
use crate::input::{
    archive::{UnappliedSource, UnappliedSourceKind},
    continuous::WalArchiverRun,
    member::{ArchivedWal, Opened},
};

impl DataLossLedger {
    /// Reports on everything that an input holds outside the data that was read from it: unused
    /// files in its data dir, the other backups of its folder, and deltas that were not applied. A
    /// continuous archive has one run for each start of its writer, and the runs that were not read
    /// are reported too. `file_checker` names the input. What another given input accounts for is
    /// left out.
    pub(super) fn report_unused_data(
        &mut self,
        file_checker: &UnusedFileChecker<'_>,
    ) -> Result<(), LedgerError> {
        let UnusedFileChecker { evidence, enclosing_input, given_inputs, .. } = *file_checker;
        file_checker.report_nearby_files(self)?;

        let first_report_index = self.reports.len();
        self.report_unused_archiver_runs(file_checker)?;
        for unapplied_file in &enclosing_input.ignored_data_files {
            let is_checked_elsewhere = given_inputs
                .iter()
                .any(|input| is_read_by_other_input(input, &unapplied_file.path, enclosing_input));
            if !is_checked_elsewhere {
                self.report_unapplied_file(unapplied_file, evidence.recovered_db.revision);
            }
        }

        // Other runs and deltas are parts of the input itself, unlike the files near it.
        for report in &mut self.reports[first_report_index..] {
            report.origin = ReportedFileOrigin::UnappliedDeltaOrArchiverRun;
        }
        Ok(())
    }

    /// Reports each run of a continuous archive that is not itself an input. If the user chose a
    /// point in time, these runs are only listed, and not compared.
    fn report_unused_archiver_runs(
        &mut self,
        file_checker: &UnusedFileChecker<'_>,
    ) -> Result<(), LedgerError> {
        let UnusedFileChecker { enclosing_input, given_inputs, .. } = *file_checker;
        let Some(archive) = enclosing_input.position_in_wal_archive() else { return Ok(()) };
        self.raise_highest_revision(archive.highest_revision);

        let has_requested_time = archive.requested_point_in_time.is_some();
        for run in enclosing_input.other_archiver_runs() {
            let is_an_input = run.path == enclosing_input.located().db
                || given_inputs.iter().any(|input| input.path == run.path);
            if is_an_input {
                continue;
            }

            if has_requested_time {
                self.add_report_with_reason(
                    &run.path,
                    LedgerPart::ArchivedTimeline,
                    LossCheckOutcome::UserChoseOtherArchiverRun,
                );
            } else {
                self.report_unused_archiver_run(file_checker, run)?;
            }
        }
        Ok(())
    }

    /// Reports whether the recovered data has the writes of a `run` that was not read for the
    /// recovery. A run is a directory with base snapshots and the raft entries that follow them
    /// without a gap.
    ///
    /// A run from before a deliberate restore is only noted. If the revision goes backwards after
    /// it without a restore, that is a possible loss.
    fn report_unused_archiver_run(
        &mut self,
        file_checker: &UnusedFileChecker<'_>,
        run: &WalArchiverRun,
    ) -> Result<(), LedgerError> {
        let UnusedFileChecker { evidence, enclosing_input: archive, options, .. } = *file_checker;
        let first_report_index = self.reports.len();
        let (final_data, archived_wal) =
            ArchivedWal::read_with_final_state(run, options, evidence.progress)?;
        // A run without readable data is reported below, so neither this message nor `is_intact` is
        // looked at then.
        let no_error_message = "";
        let input = RecoveryInput {
            path: &run.path,
            opened: final_data.as_ref().ok_or(no_error_message),
            is_intact: true,
            unchosen_files: &[],
        };
        let is_whole_wal_recovered =
            self.report_discovered_input(evidence, &input, Some(&archived_wal), options)?;

        // Without final data, none of the snapshots in the run can be read.
        let Some(final_data) = final_data else {
            let may_have_writes = may_unreadable_run_have_writes(run, &archived_wal, archive);
            if !is_whole_wal_recovered && may_have_writes {
                self.add_report_with_reason(
                    &run.path,
                    LedgerPart::ArchivedTimeline,
                    LossCheckOutcome::NoBaseSnapshotReadable,
                );
            }
            return Ok(());
        };

        let is_followed_by_restore = || archive.is_restored_after(run, options);
        if self.may_restore_explain_losses(first_report_index)
            && is_followed_by_restore()
            && evidence.may_db_predate_last_restore(&IntactDb::from_opened(&final_data)?)?
        {
            self.report_as_abandoned(first_report_index, &run.path, LedgerPart::ArchivedTimeline);
        }

        // A compaction can erase each trace of a rollback from the recovered data, but not from the
        // archive.
        let is_compacted = |revision: i64| revision < evidence.recovered_db.compact_revision;
        if let Some(final_revision) = final_data.known_current_revision()
            && is_compacted(final_revision)
            && !self.has_possible_loss_since(first_report_index)
            && let Some(next_run_revision) = archive.first_revision_of_next_timeline(run, options)
            && next_run_revision < final_revision
            && !is_followed_by_restore()
        {
            let reason = LossCheckOutcome::RevisionDropsInArchive {
                from: final_revision,
                to: next_run_revision,
            };
            self.replace_reports_from(
                first_report_index,
                &run.path,
                LedgerPart::ArchivedTimeline,
                reason,
            );
        }
        Ok(())
    }

    /// Reports `file`, an incremental backup (a delta) or another file that was found in an input
    /// but not used for the recovered data, which ends at `recovered_revision`.
    ///
    /// It is a loss if its name shows later revisions. Otherwise it is a possible loss, unless the
    /// user chose another file instead. Its last revision is noted, or marked as
    /// unknown, because a new cluster must begin above all earlier revisions.
    fn report_unapplied_file(&mut self, file: &UnappliedSource, recovered_revision: i64) {
        let cause = file.reason.clone();
        let has_user_chosen_other_backup = file.kind == UnappliedSourceKind::NotSelectedByUser;
        let report = if let Some(last_revision_of_delta) = file.last_revision
            && last_revision_of_delta > recovered_revision
        {
            let missing_revisions = (recovered_revision + 1, last_revision_of_delta);
            LedgerLine {
                revisions: Some(missing_revisions),
                ..LedgerLine::new(LossCheckOutcome::LaterButNotApplied { cause })
            }
        } else if has_user_chosen_other_backup {
            LedgerLine::new(LossCheckOutcome::UserChoseOtherBackup)
        } else {
            LedgerLine::new(LossCheckOutcome::NotApplied { cause })
        };

        if let Some(last_revision_of_delta) = file.last_revision {
            self.raise_highest_revision(last_revision_of_delta);
            self.add_report(&file.path, LedgerPart::Delta, report);
        } else {
            self.is_highest_served_revision_unknown |= report.is_possible_loss();
            self.add_report(&file.path, LedgerPart::File, report);
        }
    }
}

/// Whether another `input` of the recovery covers `path`, which was found in `enclosing_input`
/// but not used there. It then need not be reported as unused.
fn is_read_by_other_input(
    input: &RecoveryInput<'_>,
    path: &Path,
    enclosing_input: &Opened,
) -> bool {
    let Ok(opened) = input.opened else { return false };
    if std::ptr::eq(opened, enclosing_input) {
        return false;
    }

    let mut archiver_runs = opened
        .position_in_wal_archive()
        .into_iter()
        .flat_map(|archive| archive.archiver_runs.iter());
    input.path == path
        || opened.applied_deltas().iter().any(|delta_path| delta_path == path)
        || archiver_runs.any(|run| path.starts_with(&run.path))
}

/// Whether `run`, an unused run of `archive` without a readable base snapshot, may hold writes. It
/// may if it has such a snapshot at all, or has entries on a later timeline than the run in use.
fn may_unreadable_run_have_writes(
    run: &WalArchiverRun,
    archived_wal: &ArchivedWal,
    archive: &Opened,
) -> bool {
    // Raft indexes cannot order two timelines, because each counts from 1.
    let is_later_timeline = archive
        .opened_archiver_run()
        .is_some_and(|used_run| used_run.timeline_number < run.timeline_number);
    let has_entries = archived_wal.last_archived_index > 0;
    let has_newer_entries = is_later_timeline && has_entries;
    archived_wal.has_base_snapshot || has_newer_entries
}
