//! Writes the reports on a db and its WAL, so that one loss is not reported twice.

use super::{
    account::DataLossLedger,
    damaged_db::DamagedDbScan,
    intact_db::DbPosition,
    line::{LedgerLine, LedgerPart, RelationToRecoveredData},
    log_entries::WalEntries,
    parts::{DbAndWal, LedgerError, RecoveryInput},
    proof::{RecoveredPrefix, RecoveryEvidence},
    reason::LossCheckOutcome,
    requests::highest_named_revision,
};
use crate::input::member::{ArchivedWal, Options};

/// What is known about a db and its log before their reports are written.
#[derive(Default)]
pub(super) struct DbAndReplayChecks {
    /// The report on the db, if that is intact.
    pub intact_db_report: Option<LedgerLine>,
    /// A warning that the WAL may not continue the db that it was applied to.
    pub replay_warning: Option<LedgerLine>,
    pub recovered_wal_prefix: Option<RecoveredPrefix>,
}

impl DataLossLedger {
    /// Adds reports that say whether the recovered data, which `evidence` has, contains
    /// the writes in the db and in the WAL of `input`, the db first. Returns whether it is proven
    /// to have the whole WAL, and so all that this member ever applied.
    pub(super) fn report_db_and_wal(
        &mut self,
        evidence: &RecoveryEvidence<'_, '_>,
        input: &DbAndWal<'_>,
        mut finished_checks: DbAndReplayChecks,
    ) -> Result<bool, LedgerError> {
        let first_report_index = self.reports.len();
        let mut wal_reports = Vec::from_iter(finished_checks.replay_warning.clone());
        let is_whole_wal_recovered = match &input.wal {
            Some(wal) => self.collect_wal_reports(
                evidence,
                input,
                wal,
                &mut finished_checks,
                &mut wal_reports,
            )?,
            None => false,
        };

        self.report_db(evidence, input, finished_checks, is_whole_wal_recovered)?;
        for report in wal_reports {
            self.add_report(&input.path, LedgerPart::Wal, report);
        }

        self.merge_assumed_reports(input, first_report_index);
        Ok(is_whole_wal_recovered)
    }

    /// Merges the reports on the db and the WAL of `input` if one of them is only assumed to
    /// precede the restored backup, because neither may then be called contained.
    ///
    /// The assumption holds for most old backups. A data dir, however, is usually left behind by a
    /// restore. If it ends before the last restored backup, an earlier restore may have left it
    /// behind and discarded its last writes, so it is a possible loss.
    fn merge_assumed_reports(&mut self, input: &DbAndWal<'_>, first_report_index: usize) {
        let is_assumed = |report: &LedgerLine| report.cause.is_assumed_before_backup();
        if !self.reports.iter().skip(first_report_index).any(is_assumed) {
            return;
        }

        let is_merged =
            |report: &mut LedgerLine| is_assumed(report) || report.are_all_writes_recovered();
        let merged_reports = self.reports.extract_if(first_report_index.., is_merged);
        let merged_kinds = Vec::from_iter(merged_reports.map(|report| report.part));
        let kind = match merged_kinds.as_slice() {
            [only_kind] => *only_kind,
            _ if input.is_continuous_archive => LedgerPart::ArchivedTimeline,
            _ => LedgerPart::DbAndWal,
        };

        let reason = if input.is_member_dir {
            LossCheckOutcome::MayBeDiscardedByEarlierRestore
        } else {
            LossCheckOutcome::BeforeRestoredBackup
        };
        self.add_report_with_reason(&input.path, kind, reason);
    }

    /// Checks whether the recovered data has the writes in `wal`, the WAL of `input`, and returns
    /// whether that is proven for all of them. Appends the results to `wal_reports`.
    ///
    /// If the db has applied the whole WAL and both report a possible loss, that is one loss. It
    /// then goes into the db's report in `finished_checks`.
    fn collect_wal_reports(
        &mut self,
        evidence: &RecoveryEvidence<'_, '_>,
        input: &DbAndWal<'_>,
        wal: &WalEntries<'_>,
        finished_checks: &mut DbAndReplayChecks,
        wal_reports: &mut Vec<LedgerLine>,
    ) -> Result<bool, LedgerError> {
        let DbAndReplayChecks { intact_db_report, recovered_wal_prefix, replay_warning } =
            finished_checks;
        let wal_report =
            evidence.check_wal(input, wal, intact_db_report.as_ref(), recovered_wal_prefix)?;
        let has_recovered_prefix = recovered_wal_prefix.is_some();
        let is_whole_wal_recovered = has_recovered_prefix && !wal_report.is_possible_loss();
        self.note_served_revisions(evidence, input, wal, &wal_report, has_recovered_prefix);

        let has_db_applied_whole_wal =
            input.replayed_db().is_some_and(|db| wal.last_known_index <= db.applied_index);
        // After a warning about this WAL, a second report must not call it contained.
        let would_contradict_replay_warning =
            replay_warning.is_some() && !wal_report.is_possible_loss();
        if let Some(intact_db_report) = intact_db_report
            && has_db_applied_whole_wal
            && intact_db_report.is_possible_loss()
            && wal_report.is_possible_loss()
        {
            merge_reports_of_same_loss(intact_db_report, wal_report, has_recovered_prefix);
        } else if !would_contradict_replay_warning {
            wal_reports.push(wal_report);
        }

        for discarded_entries in &wal.discarded_runs {
            wal_reports.extend(evidence.check_discarded_entries(wal, discarded_entries)?);
        }
        Ok(is_whole_wal_recovered)
    }

    /// Reports whether the recovered data has the writes in the db of `input`. The report on an
    /// intact db is in `finished_checks`. A damaged db file is scanned here;
    /// `is_whole_wal_recovered` says whether the recovered data has the whole WAL of the same
    /// member.
    fn report_db(
        &mut self,
        evidence: &RecoveryEvidence<'_, '_>,
        input: &DbAndWal<'_>,
        finished_checks: DbAndReplayChecks,
        is_whole_wal_recovered: bool,
    ) -> Result<(), LedgerError> {
        self.raise_highest_revision(input.db.as_ref().map_or(0, |db| db.revision));

        let db_report = if let Some(damaged_db_file) = input.damaged_db {
            let damaged_file_report = self.check_damaged_db(
                evidence,
                damaged_db_file,
                finished_checks.recovered_wal_prefix,
                is_whole_wal_recovered,
            )?;
            // The input may also have usable data, such as a db that was rebuilt from its WAL. A
            // possible loss in that must stay in the ledger.
            let loss_in_replacement_db =
                finished_checks.intact_db_report.filter(LedgerLine::is_possible_loss);
            match loss_in_replacement_db {
                Some(loss) => {
                    if damaged_file_report.is_possible_loss() {
                        self.add_report(&input.path, LedgerPart::Db, damaged_file_report);
                    }
                    Some(loss)
                }
                None => Some(damaged_file_report),
            }
        } else {
            let has_db_file = !input.is_rebuilt_from_wal;
            finished_checks
                .intact_db_report
                .filter(|report| has_db_file || report.is_possible_loss())
        };

        if let Some(report) = db_report {
            let kind = if input.is_continuous_archive {
                LedgerPart::ArchivedTimeline
            } else {
                report.part
            };
            self.add_report(&input.path, kind, report);
        }
        Ok(())
    }

    /// Reports whether the recovered data has the writes of `input`, a member or a backup that was
    /// found near the paths that the user gave. Unlike those, it is no evidence for other inputs.
    /// Returns whether the recovered data has all that its member ever applied.
    pub(super) fn report_discovered_input(
        &mut self,
        evidence: &RecoveryEvidence<'_, '_>,
        input: &RecoveryInput<'_>,
        archived_wal: Option<&ArchivedWal>,
        options: &Options,
    ) -> Result<bool, LedgerError> {
        let result = self.read_and_report_input(evidence, input, archived_wal, options);

        // If the files changed, another error may only be a consequence of that.
        if let Ok(opened) = input.opened {
            opened.check()?;
        }
        result
    }

    /// Reads the db and the WAL of `input`, checks both, and adds their reports. Returns whether
    /// the recovered data has the whole WAL.
    fn read_and_report_input(
        &mut self,
        evidence: &RecoveryEvidence<'_, '_>,
        input: &RecoveryInput<'_>,
        archived_wal: Option<&ArchivedWal>,
        options: &Options,
    ) -> Result<bool, LedgerError> {
        let db_and_wal = DbAndWal::read(input, archived_wal)?;
        let recovered_wal_prefix =
            db_and_wal.wal.as_ref().and_then(|wal| evidence.prefix_by_shared_entries(wal));
        let mut results =
            DbAndReplayChecks { recovered_wal_prefix, ..DbAndReplayChecks::default() };
        if let Some(db) = &db_and_wal.db {
            results.intact_db_report =
                Some(evidence.check_db(&db_and_wal, db, &mut results.recovered_wal_prefix)?);
        }

        if let Ok(opened) = input.opened {
            self.check_for_lost_bolt_commit(evidence, &db_and_wal, opened, options)?;
        }
        let is_whole_wal_recovered = self.report_db_and_wal(evidence, &db_and_wal, results)?;
        Ok(is_whole_wal_recovered)
    }

    /// Estimates the highest revision that the member of `input` may have served, so that a new
    /// cluster can begin above it. `wal_report` is the result of comparing its `wal` with the
    /// recovered data, and `has_recovered_prefix` says whether the recovered data has some
    /// of those entries.
    fn note_served_revisions(
        &mut self,
        evidence: &RecoveryEvidence<'_, '_>,
        input: &DbAndWal<'_>,
        wal: &WalEntries<'_>,
        wal_report: &LedgerLine,
        has_recovered_prefix: bool,
    ) {
        if wal_report.is_possible_loss() {
            let (first_missing_index, last_missing_index) = wal_report.entries.unwrap_or_default();
            let position_to_count_from = match input.replayed_db() {
                Some(db) => db.position(),
                None => DbPosition {
                    applied_index: first_missing_index.saturating_sub(1),
                    revision: evidence.recovered_db.revision,
                },
            };

            let later_entry_count =
                last_missing_index.saturating_sub(position_to_count_from.applied_index);
            let max_revision =
                position_to_count_from.revision.saturating_add_unsigned(later_entry_count);
            self.raise_highest_revision(max_revision);
            self.raise_highest_revision(highest_named_revision(wal));
        }

        let are_revisions_unknown = input.replayed_db().is_none() && !has_recovered_prefix;
        if are_revisions_unknown {
            let restore_may_have_bumped_revision = wal.restore_index.is_some();
            self.is_highest_served_revision_unknown |=
                wal_report.is_possible_loss() || restore_may_have_bumped_revision;
        }
    }

    /// Scans `damaged_db` for writes that the recovered data lacks, and returns the result as a
    /// report. It also notes the highest revision in the file, which a revision bump
    /// must exceed.
    ///
    /// The unreadable pages may hide further writes. That is ruled out if the recovered data has
    /// the whole WAL of the same member (`is_whole_wal_recovered`), and the db has not applied more
    /// than that WAL. `recovered_wal_prefix` is the index up to which the recovered data has that
    /// WAL.
    fn check_damaged_db(
        &mut self,
        evidence: &RecoveryEvidence<'_, '_>,
        damaged_db: &[u8],
        recovered_wal_prefix: Option<RecoveredPrefix>,
        is_whole_wal_recovered: bool,
    ) -> Result<LedgerLine, LedgerError> {
        let page_scan = DamagedDbScan::read(evidence, damaged_db)?;

        // A db may be ahead of its WAL. If that WAL is the recovered data's own log, the recovered
        // data has every entry up to its own index anyway.
        let mut is_covered_by_wal = is_whole_wal_recovered;
        if let Some(db_index) = page_scan.last_applied_index()
            && let Some(recovered_prefix) = recovered_wal_prefix
            && db_index > recovered_prefix.last_index
        {
            let recovered_log_reaches_db_index = recovered_prefix.is_same_raft_log
                && db_index <= evidence.recovered_db.applied_index;
            is_covered_by_wal &= recovered_log_reaches_db_index;
        }

        let report = page_scan.check_for_unrecovered_writes(evidence, is_covered_by_wal)?;
        self.raise_highest_revision(page_scan.highest_revision.unwrap_or_default());
        self.is_highest_served_revision_unknown |= report.is_possible_loss();
        Ok(report)
    }
}

/// Merges `wal_report` into `db_report`. Both report a possible loss, and that is one loss, because
/// the db has applied the WAL.
///
/// `wal_report` can count the lost writes, so it wins if it proves the loss and its entries are
/// comparable with the recovered data's: they are in the same raft log, or the recovered data has
/// some of them while the db's report proves nothing.
fn merge_reports_of_same_loss(
    db_report: &mut LedgerLine,
    wal_report: LedgerLine,
    has_recovered_prefix: bool,
) {
    if wal_report.has_diverged() {
        db_report.mark_as_diverged();
    }

    let is_wal_the_only_evidence = db_report.is_inconclusive() && has_recovered_prefix;
    let is_wal_report_more_precise =
        wal_report.is_proven_loss() && (wal_report.shares_raft_log() || is_wal_the_only_evidence);
    if is_wal_report_more_precise {
        let timeline =
            RelationToRecoveredData::new(wal_report.shares_raft_log(), db_report.has_diverged());
        *db_report = LedgerLine { revisions: db_report.revisions, timeline, ..wal_report };
    }
    db_report.part = LedgerPart::DbAndWal;
}
