//! Goes through the inputs, the best proven first, and writes the reports.

use std::{cmp::Reverse, collections::BTreeMap, path::Path};

use super::{
    applied_wals::AppliedWal,
    intact_db::IntactDb,
    line::{LedgerLine, LedgerPart, ReportedFileOrigin},
    log_entries::WalEntries,
    member_lines::DbAndReplayChecks,
    nearby_files::UnusedFileChecker,
    parts::{DbAndWal, InputWithDb, LedgerError, RecoveryInput},
    proof::{RecoveryEvidence, WalPrefixInRecoveredData},
    reason::LossCheckOutcome,
    requests::MAX_PLAUSIBLE_REVISION,
};
use crate::{
    base::{collections::StableSort, progress::Progress, source::Source},
    formats::pb::wire::EntryRef,
    input::{
        datadir::is_empty_dir,
        member::{AppliedEntries, ArchivedWal, Base, Opened, Options},
    },
    recovery::input_index::{InputIndex, PerInput},
};

/// A finished state, and what it claims to be made of.
pub struct RecoveredData<'s> {
    pub opened: &'s Opened,
    /// Index of the input whose db it begins with.
    pub base_input: InputIndex,
    /// The logs of other inputs that were applied, in order.
    pub applied_wals: &'s [AppliedWal],
    /// Whether the caller says that the cluster was restored from that db.
    pub is_restore_from_base_confirmed: bool,
    /// If it is joined from parts of several inputs: its entries. It then has no base, so every
    /// input needs evidence.
    pub entries_merged_from_damaged_inputs: Option<&'s [EntryRef<'s>]>,
    /// If its base was rebuilt by repeating an earlier recovery: the reports of that recovery.
    pub reports_of_earlier_recovery: &'s [LedgerLine],
}

impl RecoveredData<'_> {
    fn is_merged_from_damaged_inputs(&self) -> bool {
        self.entries_merged_from_damaged_inputs.is_some()
    }

    fn is_built_on_db_of(&self, input_index: InputIndex) -> bool {
        input_index == self.base_input && !self.is_merged_from_damaged_inputs()
    }

    fn is_rebuilt_from_wal(&self, inputs: &[DbAndWal<'_>]) -> bool {
        let was_replayed_on_empty_db =
            self.opened.wal_replay().is_some_and(|replay| replay.base == Base::Empty);
        let is_base_rebuilt =
            inputs.for_input(self.base_input).is_some_and(|base| base.is_rebuilt_from_wal);
        was_replayed_on_empty_db || (is_base_rebuilt && !self.is_merged_from_damaged_inputs())
    }
}

/// Says for each file of the inputs whether the recovered data has its writes.
#[derive(Clone, Debug, Default)]
pub struct DataLossLedger {
    /// In the order of the inputs.
    pub reports: Vec<LedgerLine>,
    /// No revision that can be read anywhere is higher.
    pub highest_revision: i64,
    /// Whether an input may have had a much higher revision than `highest_revision`.
    pub is_highest_served_revision_unknown: bool,
    /// Whether a log was applied to a db of another history. No cluster ever had such a state.
    pub has_mismatched_wal: bool,
}

/// What must be read of an input besides its opened state.
struct ArchivedWalAndDamagedDb {
    /// The entries of the run, if the input is a continuous archive.
    archived_wal: Option<ArchivedWal>,
    /// The db file as it is on disk, if entries were applied to it although it has lost writes.
    damaged_db: Option<Source>,
}

impl ArchivedWalAndDamagedDb {
    /// Reads what opening `input` did not keep. The applied entries of a continuous archive are
    /// only of use if there are other inputs to compare them with.
    fn read(
        input: &RecoveryInput<'_>,
        applied_entries: AppliedEntries,
        options: &Options,
    ) -> Result<Self, LedgerError> {
        let mut files = Self { archived_wal: None, damaged_db: None };
        let Ok(opened) = input.opened else { return Ok(files) };

        files.archived_wal = opened.read_archived_wal(applied_entries, options)?;

        // The entries that were applied to a damaged db got wrong revisions, so only its file
        // counts.
        let was_wal_replayed_on_db =
            opened.wal_replay().is_some_and(|replay| replay.base == Base::Db && replay.applied > 0);
        let was_wal_replayed_on_damaged_db = was_wal_replayed_on_db && !input.is_intact;
        if was_wal_replayed_on_damaged_db {
            files.damaged_db = Some(opened.reopen_db_file(options.access)?);
        }
        Ok(files)
    }
}

impl DataLossLedger {
    /// Checks whether the `recovered` data has all writes of the `given_inputs`. The result has one
    /// report, which is a status with its reason, for each db, WAL and other file in them.
    /// `options` open the files inside the inputs.
    ///
    /// It works in three passes: the WALs that the recovered data has applied, then the intact dbs,
    /// then everything else. Each pass can use what the earlier ones have proven.
    pub fn check_inputs(
        recovered: &RecoveredData<'_>,
        given_inputs: &[RecoveryInput<'_>],
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<Self, LedgerError> {
        let applied_entries =
            if given_inputs.len() > 1 { AppliedEntries::Included } else { AppliedEntries::Omitted };
        let mut archived_wals_and_damaged_dbs = Vec::new();
        for input in given_inputs {
            archived_wals_and_damaged_dbs.push(ArchivedWalAndDamagedDb::read(
                input,
                applied_entries,
                options,
            )?);
        }
        let dbs_and_wals =
            read_dbs_and_wals(recovered, given_inputs, &archived_wals_and_damaged_dbs)?;

        let recovered_db = IntactDb::from_opened(recovered.opened)?;
        let is_rebuilt_from_wal = recovered.is_rebuilt_from_wal(&dbs_and_wals);
        let mut evidence =
            RecoveryEvidence::new(&recovered_db, is_rebuilt_from_wal, &dbs_and_wals, progress);
        evidence.reports_of_earlier_recovery = recovered.reports_of_earlier_recovery;
        let mut ledger = Self { highest_revision: recovered_db.revision, ..Self::default() };

        let mut replay_warnings =
            ledger.check_applied_wals(&mut evidence, recovered, given_inputs)?;
        evidence.record_wals_with_last_recovered_entry()?;
        let mut db_reports = check_intact_dbs(&mut evidence, recovered)?;

        for (db_and_wal, input) in dbs_and_wals.iter().zip(given_inputs) {
            let input_index = db_and_wal.input_index;
            let first_report_index = ledger.reports.len();
            let finished_checks = DbAndReplayChecks {
                intact_db_report: db_reports.remove(&input_index),
                replay_warning: replay_warnings.remove(&input_index),
                recovered_wal_prefix: evidence.recovered_wal_prefix_of(input_index),
            };
            let is_whole_wal_recovered =
                ledger.report_db_and_wal(&evidence, db_and_wal, finished_checks)?;

            match input.opened {
                Ok(opened) => {
                    // A report of a loss already names the revisions that are lacking.
                    let has_input_no_possible_loss =
                        !ledger.has_possible_loss_in_reports_since(first_report_index);
                    if has_input_no_possible_loss {
                        ledger.report_applied_deltas_as_recovered(opened);
                    }
                    ledger.check_for_lost_bolt_commit(&evidence, db_and_wal, opened, options)?;
                    if may_recovered_data_come_from(recovered, &recovered_db, input_index, opened) {
                        ledger.check_for_entries_applied_twice(
                            &evidence, db_and_wal, opened, options,
                        )?;
                    }

                    let file_checker = UnusedFileChecker::new(
                        &evidence,
                        opened,
                        input.unchosen_files_in_backup_folder,
                        is_whole_wal_recovered,
                        given_inputs,
                        options,
                    );
                    file_checker.excuse_losses_of_member_dir_replaced_by_restore(
                        &mut ledger,
                        input,
                        first_report_index,
                    )?;
                    ledger.report_data_unused_by_recovery(&file_checker)?;
                }
                Err(error) => ledger.report_unreadable(input.path, error),
            }

            for report in &mut ledger.reports[first_report_index..] {
                report.input_index = input_index;
                report.input = input.path.display().to_string();
            }
        }

        ensure_damaged_dbs_unchanged(given_inputs, &archived_wals_and_damaged_dbs)?;
        Ok(ledger)
    }

    /// The results for those dbs, WALs and files whose writes the recovered data lacks or may lack.
    /// It is complete only if there is none.
    pub fn possible_losses(&self) -> impl Iterator<Item = &LedgerLine> {
        self.possible_losses_in_reports_since(0)
    }

    pub(super) fn possible_losses_in_reports_since(
        &self,
        first_report_index: usize,
    ) -> impl Iterator<Item = &LedgerLine> {
        self.reports.iter().skip(first_report_index).filter(|report| report.is_possible_loss())
    }

    fn report_applied_deltas_as_recovered(&mut self, opened: &Opened) {
        for delta_path in opened.applied_deltas() {
            let report = LedgerLine::new(LossCheckOutcome::DeltaSnapshotInRecoveredData);
            self.add_report(
                delta_path,
                LedgerPart::Delta,
                LedgerLine { origin: ReportedFileOrigin::AppliedToInput, ..report },
            );
        }
    }

    pub(super) fn has_possible_loss_in_reports_since(&self, first_report_index: usize) -> bool {
        self.possible_losses_in_reports_since(first_report_index).next().is_some()
    }

    pub(super) fn add_report(&mut self, path: &Path, kind: LedgerPart, report: LedgerLine) {
        let path = path.display().to_string();
        self.reports.push(LedgerLine { path, part: kind, ..report });
    }

    pub(super) fn add_report_with_reason(
        &mut self,
        path: &Path,
        kind: LedgerPart,
        reason: LossCheckOutcome,
    ) {
        self.add_report(path, kind, LedgerLine::new(reason));
    }

    /// Replaces the reports from the index `first_report_index` on, which are all about `path`, by
    /// one report with this `reason`.
    pub(super) fn replace_reports_from(
        &mut self,
        first_report_index: usize,
        path: &Path,
        kind: LedgerPart,
        reason: LossCheckOutcome,
    ) {
        self.reports.truncate(first_report_index);
        self.add_report_with_reason(path, kind, reason);
    }

    /// Notes that some input shows `revision`, so that a new cluster begins above it.
    pub(super) fn raise_highest_revision(&mut self, revision: i64) {
        self.highest_revision = self.highest_revision.max(revision.min(MAX_PLAUSIBLE_REVISION));
    }

    /// Reports that `path` cannot be opened because of `error`. An empty directory is harmless.
    /// Anything else may hide any revision, so the highest revision of the inputs is then unknown.
    pub(super) fn report_unreadable(&mut self, path: &Path, error: &str) {
        if is_empty_dir(path) {
            self.add_report_with_reason(path, LedgerPart::File, LossCheckOutcome::EmptyDirectory);
        } else {
            self.is_highest_served_revision_unknown = true;
            self.add_report_with_reason(
                path,
                LedgerPart::File,
                LossCheckOutcome::Unreadable { error: error.to_owned() },
            );
        }
    }
}

/// Splits each of the `given_inputs` into its db and its WAL.
///
/// If the `recovered` data was joined from the intact parts of several damaged inputs, no single
/// input has its raft log. The entries that it claims are then appended as the WAL of one more
/// input, so that the real WALs can be compared with them.
fn read_dbs_and_wals<'a>(
    recovered: &RecoveredData<'a>,
    given_inputs: &[RecoveryInput<'a>],
    archived_wals_and_damaged_dbs: &'a [ArchivedWalAndDamagedDb],
) -> Result<Vec<DbAndWal<'a>>, LedgerError> {
    let mut dbs_and_wals = Vec::new();
    for ((input_index, input), files) in
        given_inputs.with_input_indexes().zip(archived_wals_and_damaged_dbs)
    {
        let mut db_and_wal = DbAndWal::read(input, files.archived_wal.as_ref())?;
        db_and_wal.input_index = input_index;
        if let Some(db_file) = &files.damaged_db {
            db_and_wal.damaged_db = Some(db_file.bytes());
        }
        dbs_and_wals.push(db_and_wal);
    }

    if let Some(joined_entries) = recovered.entries_merged_from_damaged_inputs {
        let merged_wal = WalEntries { entries: joined_entries.to_vec(), ..WalEntries::default() };
        let index_after_last_input = InputIndex::new(given_inputs.len());
        dbs_and_wals.push(DbAndWal {
            input_index: index_after_last_input,
            wal: Some(merged_wal),
            ..DbAndWal::default()
        });
    }
    Ok(dbs_and_wals)
}

/// The results are void if a file has changed while it was read.
fn ensure_damaged_dbs_unchanged(
    given_inputs: &[RecoveryInput<'_>],
    archived_wals_and_damaged_dbs: &[ArchivedWalAndDamagedDb],
) -> Result<(), LedgerError> {
    for (input, files) in given_inputs.iter().zip(archived_wals_and_damaged_dbs) {
        if let Ok(opened) = input.opened
            && let Some(db_file) = &files.damaged_db
        {
            db_file.check().map_err(|change| opened.file_changed_error(change))?;
        }
    }
    Ok(())
}

/// Whether the recovered data may have got its last writes by replaying the WAL of an input. A
/// mistake in that replay is then a mistake in the recovered data, so the caller must check it.
///
/// Data that was joined from several damaged inputs may have the replay of any input that ends at
/// the same revision.
fn may_recovered_data_come_from(
    recovered: &RecoveredData<'_>,
    recovered_db: &IntactDb<'_>,
    input_index: InputIndex,
    input_after_wal_replay: &Opened,
) -> bool {
    if recovered.is_merged_from_damaged_inputs() {
        input_after_wal_replay.known_current_revision() == Some(recovered_db.revision)
    } else {
        input_index == recovered.base_input
    }
}

/// Checks whether the recovered data has the writes of each intact db, and returns these results by
/// the index of the input.
///
/// The dbs are compared from the newest to the oldest. Each one that the recovered data contains is
/// recorded in `evidence`, together with the WAL entries that it has applied, and serves as
/// evidence for the older ones.
fn check_intact_dbs(
    evidence: &mut RecoveryEvidence<'_, '_>,
    recovered: &RecoveredData<'_>,
) -> Result<BTreeMap<InputIndex, LedgerLine>, LedgerError> {
    let mut intact_dbs =
        Vec::from_iter(evidence.inputs.iter().filter_map(DbAndWal::with_intact_db));
    intact_dbs.stable_sort_by_key(|InputWithDb { input, db }| {
        let base_first = input.input_index != recovered.base_input;
        let newest_first = Reverse((db.revision, db.applied_index));
        (base_first, newest_first, &input.path)
    });

    let mut db_reports = BTreeMap::new();
    for InputWithDb { input, db } in intact_dbs {
        let mut recovered_wal_prefix = evidence.recovered_wal_prefix_of(input.input_index);
        let covers_entries_of_db = |recovered_wal_prefix: Option<WalPrefixInRecoveredData>| {
            recovered_wal_prefix
                .is_some_and(|recovered_prefix| recovered_prefix.last_index >= db.applied_index)
        };

        // The db that the recovery started from needs no comparison. The exceptions are data that
        // was joined from several inputs, and data in which another WAL has replaced the last
        // entries that were replayed onto that db.
        let is_base = recovered.is_built_on_db_of(input.input_index);
        let are_replayed_entries_kept =
            !input.is_wal_replayed || covers_entries_of_db(recovered_wal_prefix);
        let report = if is_base && are_replayed_entries_kept {
            LedgerLine::new(LossCheckOutcome::BaseOfRecoveredData)
        } else {
            evidence.check_db_for_lost_writes(input, db, &mut recovered_wal_prefix)?
        };

        if let Some(recovered_prefix) = recovered_wal_prefix {
            evidence.record_recovered_wal_prefix(input.input_index, recovered_prefix);
        }
        let has_unrecovered_uncommitted_entries =
            input.has_replayed_uncommitted_entries() && !covers_entries_of_db(recovered_wal_prefix);
        if !report.is_possible_loss() && !has_unrecovered_uncommitted_entries {
            evidence.inputs_with_db_in_recovered_data.push(input);
        }
        if report.cause.is_assumed_to_precede_restored_backup() {
            evidence.inputs_with_unproven_db.insert(input.input_index);
        }
        db_reports.insert(input.input_index, report);
    }
    Ok(db_reports)
}
