//! Goes through the inputs, the best proven first, and writes the lines.

use std::{cmp::Reverse, collections::BTreeMap, path::Path};

use super::{
    applied_wals::AppliedWal,
    intact_db::IntactDb,
    line::{LedgerLine, PartKind, PartOrigin},
    log_entries::WalEntries,
    member_lines::EarlierResults,
    nearby_files::NearbyFiles,
    parts::{DbAndWal, InputWithDb, LedgerError, LedgerInput},
    proof::{ContainedWal, ContainmentProof},
    reason::LedgerReason,
    requests::MAX_PLAUSIBLE_REVISION,
};
use crate::{
    base::{collections::SharedSort, progress::Progress, source::Source},
    formats::pb::wire::EntryRef,
    input::{
        datadir::is_empty_dir,
        member::{ArchivedWal, Base, Opened, Options},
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
    pub is_restore_confirmed: bool,
    /// If it is joined from parts of several inputs: its entries. It then has no base, so every
    /// input needs evidence.
    pub joined_entries: Option<&'s [EntryRef<'s>]>,
}

impl RecoveredData<'_> {
    fn is_rebuilt_from_wal(&self, inputs: &[DbAndWal<'_>]) -> bool {
        let was_replayed_on_empty_db =
            self.opened.report().is_some_and(|replay| replay.base == Base::Empty);
        let is_base_rebuilt =
            inputs.for_input(self.base_input).is_some_and(|base| base.is_rebuilt_from_wal);
        let is_built_on_one_input = self.joined_entries.is_none();
        was_replayed_on_empty_db || (is_built_on_one_input && is_base_rebuilt)
    }
}

/// Says for each file of the inputs whether the recovered data has its writes.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    /// In the order of the inputs.
    pub lines: Vec<LedgerLine>,
    /// No revision that can be read anywhere is higher.
    pub highest_revision: i64,
    /// Whether an input may have had a much higher revision than `highest`.
    pub is_highest_revision_unknown: bool,
    /// Whether a log was applied to a db of another history. No cluster ever had such a state.
    pub has_mismatched_wal: bool,
}

/// What must be read of an input besides its opened state.
struct ExtraFiles {
    /// The entries of the run, if the input is a continuous archive.
    archived_wal: Option<ArchivedWal>,
    /// The db file as it is on disk, if entries were applied to it although it has lost writes.
    damaged_db: Option<Source>,
}

impl ExtraFiles {
    /// Reads what opening `input` did not keep. The applied entries of a continuous archive are
    /// only read if there are other inputs to compare them with.
    fn read(
        input: &LedgerInput<'_>,
        has_other_inputs: bool,
        options: &Options,
    ) -> Result<Self, LedgerError> {
        let mut files = Self { archived_wal: None, damaged_db: None };
        let Ok(opened) = input.opened else { return Ok(files) };
        let include_applied_entries = has_other_inputs;
        files.archived_wal = opened.read_archived_wal(include_applied_entries, options)?;

        // The entries that were applied to a damaged db got wrong revisions, so only its file
        // counts.
        let was_wal_replayed_on_db =
            opened.report().is_some_and(|replay| replay.base == Base::Db && replay.applied > 0);
        if was_wal_replayed_on_db && !input.is_intact {
            files.damaged_db = Some(opened.reopen_db_file(options.access)?);
        }
        Ok(files)
    }
}

impl Ledger {
    /// Checks whether the `recovered` data has all writes of the `given_inputs`. The result has one
    /// line, which is a status with its reason, for each db, WAL and other file in them. `options`
    /// open the files inside the inputs.
    ///
    /// It works in three passes: the WALs that the recovered data has applied, then the intact dbs,
    /// then everything else. Each pass can use what the earlier ones have proven.
    pub fn check_inputs(
        recovered: &RecoveredData<'_>,
        given_inputs: &[LedgerInput<'_>],
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<Self, LedgerError> {
        let has_several_inputs = given_inputs.len() > 1;
        let mut extra_files = Vec::new();
        for input in given_inputs {
            extra_files.push(ExtraFiles::read(input, has_several_inputs, options)?);
        }
        let dbs_and_wals = read_dbs_and_wals(recovered, given_inputs, &extra_files)?;

        let recovered_db = IntactDb::from_opened(recovered.opened)?;
        let is_rebuilt_from_wal = recovered.is_rebuilt_from_wal(&dbs_and_wals);
        let mut proof =
            ContainmentProof::new(&recovered_db, is_rebuilt_from_wal, &dbs_and_wals, progress);
        let mut ledger = Self { highest_revision: recovered_db.revision, ..Self::default() };

        let mut replay_warnings = ledger.check_applied_wals(&mut proof, recovered, given_inputs)?;
        proof.record_wals_with_last_recovered_entry()?;
        let mut db_lines = check_intact_dbs(&mut proof, recovered)?;

        for (db_and_wal, input) in dbs_and_wals.iter().zip(given_inputs) {
            let input_index = db_and_wal.input_index;
            let first_line = ledger.lines.len();
            let earlier_results = EarlierResults {
                db_line: db_lines.remove(&input_index),
                replay_warning: replay_warnings.remove(&input_index),
                contained_wal: proof.contained_wal_of(input_index),
            };
            let has_all_writes = ledger.report_db_and_wal(&proof, db_and_wal, earlier_results)?;

            match input.opened {
                Ok(opened) => {
                    ledger.report_applied_deltas(opened, first_line);
                    ledger.check_lost_commit(&proof, db_and_wal, opened, options)?;
                    if may_depend_on_replay_of(recovered, &recovered_db, input_index, opened) {
                        ledger.check_double_replay(&proof, db_and_wal, opened, options)?;
                    }

                    let nearby_files = NearbyFiles::new(
                        &proof,
                        input,
                        opened,
                        has_all_writes,
                        given_inputs,
                        options,
                    );
                    nearby_files.skip_given_dir_if_abandoned(&mut ledger, input, first_line)?;
                    ledger.report_unused_parts(&nearby_files)?;
                }
                Err(error) => ledger.report_unreadable(input.path, error),
            }

            for line in &mut ledger.lines[first_line..] {
                line.input_index = input_index;
                line.input = input.path.display().to_string();
            }
        }

        ensure_damaged_dbs_unchanged(given_inputs, &extra_files)?;
        Ok(ledger)
    }

    /// The results for those dbs, WALs and files whose writes the recovered data lacks or may lack.
    /// It is complete only if there is none.
    pub fn possible_losses(&self) -> impl Iterator<Item = &LedgerLine> {
        self.possible_losses_from(0)
    }

    pub(super) fn possible_losses_from(
        &self,
        first_line: usize,
    ) -> impl Iterator<Item = &LedgerLine> {
        self.lines.iter().skip(first_line).filter(|line| line.may_lack_writes())
    }

    /// Reports each delta snapshot that was applied to `opened` as contained in the recovered data.
    /// It does nothing if a line of that input, from `first_line` on, reports a possible loss,
    /// because that line already names the lacking revisions.
    fn report_applied_deltas(&mut self, opened: &Opened, first_line: usize) {
        if self.has_possible_loss_from(first_line) {
            return;
        }

        for delta_path in opened.applied_deltas() {
            let line = LedgerLine::new(LedgerReason::DeltaOfContainedDb);
            self.add_line(
                delta_path,
                PartKind::Delta,
                LedgerLine { origin: PartOrigin::Delta, ..line },
            );
        }
    }

    pub(super) fn has_possible_loss_from(&self, first_line: usize) -> bool {
        self.possible_losses_from(first_line).next().is_some()
    }

    pub(super) fn add_line(&mut self, path: &Path, kind: PartKind, line: LedgerLine) {
        let path = path.display().to_string();
        self.lines.push(LedgerLine { path, kind, part: kind.as_str(), ..line });
    }

    pub(super) fn add_line_with_reason(
        &mut self,
        path: &Path,
        kind: PartKind,
        reason: LedgerReason,
    ) {
        self.add_line(path, kind, LedgerLine::new(reason));
    }

    /// Replaces the lines from the index `first_line` on, which are all about `path`, by one line
    /// with this `reason`.
    pub(super) fn replace_lines_from(
        &mut self,
        first_line: usize,
        path: &Path,
        kind: PartKind,
        reason: LedgerReason,
    ) {
        self.lines.truncate(first_line);
        self.add_line_with_reason(path, kind, reason);
    }

    /// Notes that some input shows `revision`, so that a new cluster begins above it.
    pub(super) fn raise_highest_revision(&mut self, revision: i64) {
        self.highest_revision = self.highest_revision.max(revision.min(MAX_PLAUSIBLE_REVISION));
    }

    /// Reports that `path` cannot be opened because of `error`. An empty directory is harmless.
    /// Anything else may hide any revision, so the highest revision of the inputs is then unknown.
    pub(super) fn report_unreadable(&mut self, path: &Path, error: &str) {
        if is_empty_dir(path) {
            self.add_line_with_reason(path, PartKind::File, LedgerReason::EmptyDirectory);
        } else {
            self.is_highest_revision_unknown = true;
            self.add_line_with_reason(
                path,
                PartKind::File,
                LedgerReason::Unreadable { error: error.to_owned() },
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
    given_inputs: &[LedgerInput<'a>],
    extra_files: &'a [ExtraFiles],
) -> Result<Vec<DbAndWal<'a>>, LedgerError> {
    let mut dbs_and_wals = Vec::new();
    for ((input_index, input), extra) in given_inputs.with_input_indexes().zip(extra_files) {
        let mut db_and_wal = DbAndWal::read(input, extra.archived_wal.as_ref())?;
        db_and_wal.input_index = input_index;
        if let Some(db_file) = &extra.damaged_db {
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

/// The results are void if a file has changed while it was read.
fn ensure_damaged_dbs_unchanged(
    given_inputs: &[LedgerInput<'_>],
    extra_files: &[ExtraFiles],
) -> Result<(), LedgerError> {
    for (input, extra) in given_inputs.iter().zip(extra_files) {
        if let Ok(opened) = input.opened
            && let Some(db_file) = &extra.damaged_db
        {
            db_file.check().map_err(|change| opened.file_changed_error(change))?;
        }
    }
    Ok(())
}

/// Whether the recovered data may have got its last writes by replaying the WAL of `input`. A
/// mistake in that replay is then a mistake in the recovered data, so the caller must check it.
///
/// Data that was joined from several damaged inputs may have the replay of any input that ends at
/// the same revision.
fn may_depend_on_replay_of(
    recovered: &RecoveredData<'_>,
    recovered_db: &IntactDb<'_>,
    input_index: InputIndex,
    input: &Opened,
) -> bool {
    let is_built_on_one_input = recovered.joined_entries.is_none();
    if is_built_on_one_input {
        return input_index == recovered.base_input;
    }
    input.known_current_revision().is_some_and(|revision| revision == recovered_db.revision)
}

/// Checks whether the recovered data has the writes of each intact db, and returns these results by
/// the index of the input.
///
/// The dbs are compared from the newest to the oldest. Each one that the recovered data contains is
/// recorded in `proof`, together with the WAL entries that it has applied, and serves as evidence
/// for the older ones.
fn check_intact_dbs(
    proof: &mut ContainmentProof<'_, '_>,
    recovered: &RecoveredData<'_>,
) -> Result<BTreeMap<InputIndex, LedgerLine>, LedgerError> {
    let mut intact_dbs = Vec::from_iter(proof.inputs.iter().filter_map(DbAndWal::with_intact_db));
    intact_dbs.shared_sort_by_key(|InputWithDb { input, db }| {
        let base_first = input.input_index != recovered.base_input;
        let newest_first = Reverse((db.revision, db.applied_index));
        (base_first, newest_first, &input.path)
    });

    let mut db_lines = BTreeMap::new();
    for InputWithDb { input, db } in intact_dbs {
        let mut contained_wal = proof.contained_wal_of(input.input_index);
        let covers_entries_of_db = |contained_wal: Option<ContainedWal>| {
            contained_wal.is_some_and(|contained| contained.last_index >= db.applied_index)
        };

        // The db that the recovery started from needs no comparison. The exceptions are data that
        // was joined from several inputs, and data in which another WAL has replaced the last
        // entries that were replayed onto that db.
        let is_base =
            input.input_index == recovered.base_input && recovered.joined_entries.is_none();
        let are_replayed_entries_kept =
            !input.is_wal_replayed || covers_entries_of_db(contained_wal);
        let line = if is_base && are_replayed_entries_kept {
            LedgerLine::new(LedgerReason::BaseOfRecoveredData)
        } else {
            proof.check_db(input, db, &mut contained_wal)?
        };

        if let Some(contained) = contained_wal {
            proof.record_contained_wal(input.input_index, contained);
        }
        let lacks_uncommitted_entries =
            input.position_before_uncommitted.is_some() && !covers_entries_of_db(contained_wal);
        if !line.may_lack_writes() && !lacks_uncommitted_entries {
            proof.inputs_with_contained_db.push(input);
        }
        db_lines.insert(input.input_index, line);
    }
    Ok(db_lines)
}
