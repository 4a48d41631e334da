//! Checks all inputs and collects their reports. The inputs with the strongest evidence come first,
//! because each contained input is evidence for the next.

use std::{cmp::Reverse, collections::BTreeMap, path::Path};

use super::{
    applied_wals::AppliedWal,
    intact_db::IntactDb,
    line::{LedgerLine, LedgerPart, ReportedFileOrigin},
    log_entries::WalEntries,
    member_lines::DbAndReplayChecks,
    nearby_files::UnusedFileChecker,
    parts::{DbAndWal, InputWithDb, LedgerError, RecoveryInput},
    proof::{RecoveredPrefix, RecoveryEvidence},
    reason::LossCheckOutcome,
};
use crate::keyspace::mvcc::MAX_PLAUSIBLE_REVISION;
use crate::{
    base::{progress::Progress, source::Source},
    formats::pb::wire::EntryRef,
    input::{
        datadir::is_empty_dir,
        member::{AppliedEntries, ArchivedWal, Base, Opened, Options},
    },
    recovery::input_index::{InputIndex, PerInput},
};

/// The result of a recovery, and the inputs from which it claims to be built.
pub struct RecoveredData<'s> {
    pub opened: &'s Opened,
    /// The base, which is the input whose db the recovery started from.
    pub base_input: InputIndex,
    /// The logs of other inputs that were applied, in order.
    pub applied_wals: &'s [AppliedWal],
    /// Whether the caller says that the cluster was restored from that db.
    pub is_restore_from_base_confirmed: bool,
    /// Its raft entries, if it was joined from the intact parts of several damaged inputs. It then
    /// has no base, so every input needs evidence.
    pub joined_entries: Option<&'s [EntryRef<'s>]>,
    /// The reports of an earlier recovery, if the base was rebuilt by repeating that recovery.
    pub reports_of_earlier_recovery: &'s [LedgerLine],
}

impl RecoveredData<'_> {
    fn is_joined(&self) -> bool {
        self.joined_entries.is_some()
    }

    fn is_built_on_db_of(&self, input_index: InputIndex) -> bool {
        input_index == self.base_input && !self.is_joined()
    }

    /// Whether the data comes from WAL entries alone, without any db file.
    fn is_rebuilt_from_wal(&self, inputs: &[DbAndWal<'_>]) -> bool {
        let was_replayed_on_empty_db =
            self.opened.wal_replay().is_some_and(|replay| replay.base == Base::Empty);
        let is_base_rebuilt =
            inputs.for_input(self.base_input).is_some_and(|base| base.is_rebuilt_from_wal);
        was_replayed_on_empty_db || (is_base_rebuilt && !self.is_joined())
    }
}

/// The ledger: a list of reports, which say for each file of the inputs whether the recovered data
/// has its writes.
#[derive(Clone, Debug, Default)]
pub struct DataLossLedger {
    /// The reports, in the order of the inputs.
    pub reports: Vec<LedgerLine>,
    /// An upper bound of the revisions that can be read in any input.
    pub highest_revision: i64,
    /// Whether an input may have had a much higher revision than `highest_revision`.
    pub is_highest_served_revision_unknown: bool,
    /// Whether a log was applied to a db of another history. No cluster ever had such a state.
    pub has_mismatched_wal: bool,
}

/// The files of an input that the check needs, but that opening the input did not keep.
struct ExtraFiles {
    /// The entries of the run, if the input is a continuous archive.
    archived_wal: Option<ArchivedWal>,
    /// The db file as it is on disk, if entries were applied to it although it has lost writes.
    damaged_db: Option<Source>,
}

impl ExtraFiles {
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
        let is_replay_unreliable = was_wal_replayed_on_db && !input.is_intact;
        if is_replay_unreliable {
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
        let mut extra_files = Vec::new();
        for input in given_inputs {
            extra_files.push(ExtraFiles::read(input, applied_entries, options)?);
        }
        let dbs_and_wals = read_dbs_and_wals(recovered, given_inputs, &extra_files)?;

        let recovered_db = IntactDb::from_opened(recovered.opened)?;
        let is_rebuilt_from_wal = recovered.is_rebuilt_from_wal(&dbs_and_wals);
        let mut evidence =
            RecoveryEvidence::new(&recovered_db, is_rebuilt_from_wal, &dbs_and_wals, progress);
        evidence.reports_of_earlier_recovery = recovered.reports_of_earlier_recovery;
        let mut ledger = Self { highest_revision: recovered_db.revision, ..Self::default() };

        let mut replay_warnings =
            ledger.check_applied_wals(&mut evidence, recovered, given_inputs)?;
        evidence.record_matching_wals()?;
        let mut db_reports = check_intact_dbs(&mut evidence, recovered)?;

        for (db_and_wal, input) in dbs_and_wals.iter().zip(given_inputs) {
            let input_index = db_and_wal.input_index;
            let first_report_index = ledger.reports.len();
            let finished_checks = DbAndReplayChecks {
                intact_db_report: db_reports.remove(&input_index),
                replay_warning: replay_warnings.remove(&input_index),
                recovered_wal_prefix: evidence.recovered_prefix_of(input_index),
            };
            let is_whole_wal_recovered =
                ledger.report_db_and_wal(&evidence, db_and_wal, finished_checks)?;

            match input.opened {
                Ok(opened) => {
                    // After a possible loss the deltas get no report, because the report of that
                    // loss already names the missing revisions.
                    let is_input_contained = !ledger.has_possible_loss_since(first_report_index);
                    if is_input_contained {
                        ledger.report_applied_deltas(opened);
                    }
                    ledger.check_for_lost_bolt_commit(&evidence, db_and_wal, opened, options)?;
                    if may_be_replay_source(recovered, &recovered_db, input_index, opened) {
                        ledger.check_for_entries_applied_twice(
                            &evidence, db_and_wal, opened, options,
                        )?;
                    }

                    let file_checker = UnusedFileChecker::new(
                        &evidence,
                        opened,
                        input.unchosen_files,
                        is_whole_wal_recovered,
                        given_inputs,
                        options,
                    );
                    file_checker.excuse_abandoned_input(&mut ledger, input, first_report_index)?;
                    ledger.report_unused_data(&file_checker)?;
                }
                Err(error) => ledger.report_unreadable(input.path, error),
            }

            for report in &mut ledger.reports[first_report_index..] {
                report.input_index = input_index;
                report.input = input.path.display().to_string();
            }
        }

        ensure_damaged_dbs_unchanged(given_inputs, &extra_files)?;
        Ok(ledger)
    }

    /// The reports on files whose writes the recovered data lacks or may lack. The recovered data
    /// is complete only if there is none.
    pub fn possible_losses(&self) -> impl Iterator<Item = &LedgerLine> {
        self.possible_losses_since(0)
    }

    /// The possible losses among the reports from `first_report_index` on. Callers note that index
    /// before they check a file, so these are the reports on that file.
    pub(super) fn possible_losses_since(
        &self,
        first_report_index: usize,
    ) -> impl Iterator<Item = &LedgerLine> {
        self.reports.iter().skip(first_report_index).filter(|report| report.is_possible_loss())
    }

    /// Reports each delta snapshot that was applied to `opened` as contained.
    fn report_applied_deltas(&mut self, opened: &Opened) {
        for delta_path in opened.applied_deltas() {
            let report = LedgerLine::new(LossCheckOutcome::DeltaSnapshotInRecoveredData);
            self.add_report(
                delta_path,
                LedgerPart::Delta,
                LedgerLine { origin: ReportedFileOrigin::AppliedToInput, ..report },
            );
        }
    }

    pub(super) fn has_possible_loss_since(&self, first_report_index: usize) -> bool {
        self.possible_losses_since(first_report_index).next().is_some()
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
    extra_files: &'a [ExtraFiles],
) -> Result<Vec<DbAndWal<'a>>, LedgerError> {
    let mut dbs_and_wals = Vec::new();
    for ((input_index, input), files) in given_inputs.with_input_indexes().zip(extra_files) {
        let mut db_and_wal = DbAndWal::read(input, files.archived_wal.as_ref())?;
        db_and_wal.input_index = input_index;
        if let Some(db_file) = &files.damaged_db {
            db_and_wal.damaged_db = Some(db_file.bytes());
        }
        dbs_and_wals.push(db_and_wal);
    }

    if let Some(joined_entries) = recovered.joined_entries {
        let joined_wal = WalEntries { entries: joined_entries.to_vec(), ..WalEntries::default() };
        let index_after_last_input = InputIndex::new(given_inputs.len());
        dbs_and_wals.push(DbAndWal {
            input_index: index_after_last_input,
            wal: Some(joined_wal),
            ..DbAndWal::default()
        });
    }
    Ok(dbs_and_wals)
}

/// Fails if a damaged db file has changed while it was read, because its report is then void.
fn ensure_damaged_dbs_unchanged(
    given_inputs: &[RecoveryInput<'_>],
    extra_files: &[ExtraFiles],
) -> Result<(), LedgerError> {
    for (input, files) in given_inputs.iter().zip(extra_files) {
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
fn may_be_replay_source(
    recovered: &RecoveredData<'_>,
    recovered_db: &IntactDb<'_>,
    input_index: InputIndex,
    input_after_wal_replay: &Opened,
) -> bool {
    if recovered.is_joined() {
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
    intact_dbs.sort_by_key(|InputWithDb { input, db }| {
        let base_first = input.input_index != recovered.base_input;
        let newest_first = Reverse((db.revision, db.applied_index));
        (base_first, newest_first, &input.path)
    });

    let mut db_reports = BTreeMap::new();
    for InputWithDb { input, db } in intact_dbs {
        let mut recovered_wal_prefix = evidence.recovered_prefix_of(input.input_index);
        let covers_entries_of_db = |recovered_wal_prefix: Option<RecoveredPrefix>| {
            recovered_wal_prefix
                .is_some_and(|recovered_prefix| recovered_prefix.last_index >= db.applied_index)
        };

        // The db of the base needs no comparison. The exceptions are data that
        // was joined from several inputs, and data in which another WAL has replaced the last
        // entries that were replayed onto that db.
        let is_base = recovered.is_built_on_db_of(input.input_index);
        let are_replayed_entries_kept =
            !input.is_wal_replayed || covers_entries_of_db(recovered_wal_prefix);
        let report = if is_base && are_replayed_entries_kept {
            LedgerLine::new(LossCheckOutcome::BaseOfRecoveredData)
        } else {
            evidence.check_db(input, db, &mut recovered_wal_prefix)?
        };

        if let Some(recovered_prefix) = recovered_wal_prefix {
            evidence.record_recovered_prefix(input.input_index, recovered_prefix);
        }
        let has_unrecovered_tail =
            input.has_replayed_uncommitted_entries() && !covers_entries_of_db(recovered_wal_prefix);
        if !report.is_possible_loss() && !has_unrecovered_tail {
            evidence.contained_inputs.push(input);
        }
        if report.cause.is_assumed_before_backup() {
            evidence.assumed_inputs.insert(input.input_index);
        }
        db_reports.insert(input.input_index, report);
    }
    Ok(db_reports)
}
