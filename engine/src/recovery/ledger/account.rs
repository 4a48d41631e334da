//! Goes through the inputs, the best proven first, and writes the lines.

use std::{cmp::Reverse, collections::BTreeMap, path::Path};

use super::{
    applied_logs::AppliedLog,
    line::{LedgerLine, Origin, Part},
    log_entries::LogEntries,
    logs::MAX_PLAUSIBLE_REVISION,
    member_lines::EarlierResults,
    parts::{DbAndLog, Error, Input},
    proof::{ContainedLog, Proof},
    reason::Reason,
    stored::Stored,
    strays::NearbyFiles,
};
use crate::{
    base::collections::SharedSort,
    base::{progress::Progress, source::Source},
    formats::pb::wire::EntryRef,
    input::datadir::is_empty_dir,
    input::member::{Base, Opened, Options, RunLog},
};

/// A finished state, and what it claims to be made of.
pub struct State<'s> {
    pub opened: &'s Opened,
    /// Index of the input whose db it begins with.
    pub base: usize,
    /// The logs of other inputs that were applied, in order.
    pub applied_logs: &'s [AppliedLog],
    /// Whether the caller says that the cluster was restored from that db.
    pub is_vouched: bool,
    /// If it is joined from parts of several inputs: its entries. It then has no base, so every input needs evidence.
    pub joined: Option<&'s [EntryRef<'s>]>,
}

/// What a state has of its inputs.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    /// In the order of the inputs.
    pub lines: Vec<LedgerLine>,
    /// No revision that can be read anywhere is higher.
    pub highest: i64,
    /// Whether an input may have had a much higher revision than `highest`.
    pub is_top_revision_unknown: bool,
    /// Whether a log was applied to a db of another history. No cluster ever had such a state.
    pub is_misjoined: bool,
}

/// What must be read of an input besides its opened state.
struct ExtraFiles {
    /// The entries of the run, if the input is a continuous archive.
    archived_log: Option<RunLog>,
    /// The db file as it is on disk, if entries were applied to it although it has lost writes.
    damaged_db: Option<Source>,
}

impl ExtraFiles {
    /// Reads two things that are needed to check `input` for lost writes, and that opening it did not keep.
    ///
    /// If it is a continuous archive (a snapshot and the raft entries recorded since), `archived_log` gets these entries. Those
    /// already applied are only included if there are other inputs to compare them with. If its WAL was replayed on a damaged
    /// db, `damaged_db` gets the db file as it is on disk.
    fn read(input: &Input<'_>, has_other_inputs: bool, options: &Options) -> Result<Self, Error> {
        let mut files = Self { archived_log: None, damaged_db: None };
        let Ok(opened) = input.opened else { return Ok(files) };
        files.archived_log = opened.run_log(has_other_inputs, options)?;
        let has_replayed_on_db =
            opened.report().is_some_and(|report| report.base == Base::Db && report.applied > 0);
        // The entries that were applied to such a db got wrong revisions, so only its file counts.
        if has_replayed_on_db && !input.is_sound {
            files.damaged_db = Some(opened.db_file(options.access)?);
        }
        Ok(files)
    }
}

impl Ledger {
    /// Checks whether the recovered `state` has all writes of the `given` inputs. The result has one line, which is a status with its
    /// reason, for each db, WAL and other file in them. `options` open the files inside the inputs.
    ///
    /// It works in three passes: the WALs that the state has applied, then the intact dbs, then everything else. Each pass can use what
    /// the earlier ones have proven.
    pub fn of(
        state: &State<'_>,
        given: &[Input<'_>],
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let read_extra = |input| ExtraFiles::read(input, given.len() > 1, options);
        let extra_files: Vec<ExtraFiles> =
            given.iter().map(read_extra).collect::<Result<_, _>>()?;
        let inputs = dbs_and_logs(state, given, &extra_files)?;
        let stored = Stored::of(state.opened)?;
        let is_rebuilt_from_wal =
            state.opened.report().is_some_and(|report| report.base == Base::Empty)
                || (state.joined.is_none()
                    && inputs.get(state.base).is_some_and(|base| base.is_rebuilt_from_wal));
        let mut proof = Proof::new(&stored, is_rebuilt_from_wal, &inputs, progress);
        let mut ledger = Self { highest: stored.revision, ..Self::default() };

        let mut replay_doubts = ledger.check_applied_logs(&mut proof, state, given)?;
        let mut db_lines = lines_of_intact_dbs(&mut proof, state)?;
        for (parts, input) in inputs.iter().zip(given) {
            let first_line = ledger.lines.len();
            let results = EarlierResults {
                db_line: db_lines.remove(&parts.place),
                replay_doubt: replay_doubts.remove(&parts.place),
                contained_log: proof.contained_log_of(parts.place),
            };
            let has_all_writes = ledger.add_db_and_log(&proof, parts, results)?;
            match input.opened {
                Ok(main_input) => {
                    ledger.add_applied_deltas(main_input, first_line);
                    ledger.check_lost_commit(&proof, parts, main_input, options)?;
                    if may_repeat_replay(state, &stored, parts.place, main_input) {
                        ledger.check_double_replay(&proof, parts, main_input, options)?;
                    }
                    let nearby =
                        NearbyFiles::of(&proof, input, main_input, has_all_writes, given, options);
                    nearby.excuse_given_old_dir(&mut ledger, input, first_line)?;
                    ledger.add_other_parts(&nearby)?;
                }
                Err(error) => ledger.add_unreadable(input.path, error),
            }
            for line in &mut ledger.lines[first_line..] {
                line.place = parts.place;
                line.input = input.path.display().to_string();
            }
        }
        for (input, extra) in given.iter().zip(&extra_files) {
            // The results are void if a file has changed while it was read.
            if let (Ok(opened), Some(file)) = (input.opened, &extra.damaged_db) {
                file.check().map_err(|source| opened.moved(source))?;
            }
        }
        Ok(ledger)
    }

    /// The results for those dbs, WALs and files whose writes the recovered state lacks or may lack. It is complete only if there is none.
    pub fn open(&self) -> impl Iterator<Item = &LedgerLine> {
        self.possible_losses_from(0)
    }

    /// The lines from the index `first_line` on that report writes which the state lacks or may lack.
    pub(super) fn possible_losses_from(
        &self,
        first_line: usize,
    ) -> impl Iterator<Item = &LedgerLine> {
        self.lines.iter().skip(first_line).filter(|line| line.may_lack_writes())
    }

    /// Reports each delta snapshot that was applied to `opened` as contained in the state. It does nothing if a line of that input,
    /// from `first_line` on, reports a possible loss, because that line already names the lacking revisions.
    ///
    /// A delta snapshot is an incremental backup file that continues a full snapshot. A line is one result in this report.
    fn add_applied_deltas(&mut self, opened: &Opened, first_line: usize) {
        if self.possible_losses_from(first_line).next().is_some() {
            return;
        }
        for delta in opened.applied_deltas() {
            let line = LedgerLine::new(Reason::DeltaOfContainedDb);
            self.add_line(delta, Part::Delta, LedgerLine { origin: Origin::Delta, ..line });
        }
    }

    /// Appends `line` to the ledger as the result for `path`. `kind` says whether it is about a db, a WAL or another file there.
    pub(super) fn add_line(&mut self, path: &Path, kind: Part, line: LedgerLine) {
        let path = path.display().to_string();
        self.lines.push(LedgerLine { path, kind, part: kind.as_str(), ..line });
    }

    /// Appends a result for the db, WAL or other file at `path` that has only a `reason`, and names no entries or keys.
    pub(super) fn add_reason(&mut self, path: &Path, kind: Part, reason: Reason) {
        self.add_line(path, kind, LedgerLine::new(reason));
    }

    /// Replaces the lines from the index `first_line` on, which are all about `path`, by one line with this `reason`.
    pub(super) fn replace_lines(
        &mut self,
        first_line: usize,
        path: &Path,
        kind: Part,
        reason: Reason,
    ) {
        self.lines.truncate(first_line);
        self.add_reason(path, kind, reason);
    }

    /// Notes that some input shows `revision`, so that a new cluster begins above it.
    pub(super) fn note_revision(&mut self, revision: i64) {
        self.highest = self.highest.max(revision.min(MAX_PLAUSIBLE_REVISION));
    }

    /// Reports that `path` cannot be opened because of `error`. An empty directory is harmless. Anything else may hide any revision, so
    /// the highest revision of the inputs is then unknown.
    pub(super) fn add_unreadable(&mut self, path: &Path, error: &str) {
        if is_empty_dir(path) {
            self.add_reason(path, Part::File, Reason::EmptyDirectory);
        } else {
            self.is_top_revision_unknown = true;
            self.add_reason(path, Part::File, Reason::Unreadable { error: error.to_owned() });
        }
    }
}

/// Splits each of the `given` inputs into its db and its WAL.
///
/// If the recovered `state` was joined from the intact parts of several damaged inputs, no single input has its raft log. The entries
/// that it claims are then appended as the WAL of one more input, so that the real WALs can be compared with them.
fn dbs_and_logs<'a>(
    state: &State<'a>,
    given: &[Input<'a>],
    extra_files: &'a [ExtraFiles],
) -> Result<Vec<DbAndLog<'a>>, Error> {
    let mut inputs = Vec::new();
    for (input, extra) in given.iter().zip(extra_files) {
        let mut parts = DbAndLog::of(inputs.len(), input, extra.archived_log.as_ref())?;
        if let Some(file) = &extra.damaged_db {
            parts.damaged_db = Some(file.bytes());
        }
        inputs.push(parts);
    }
    if let Some(entries) = state.joined {
        let log = LogEntries { entries: entries.to_vec(), ..LogEntries::default() };
        inputs.push(DbAndLog { place: given.len(), log: Some(log), ..DbAndLog::default() });
    }
    Ok(inputs)
}

/// Whether the recovered `state`, whose db is `stored`, may have got its last writes by replaying the WAL of `opened`, the input at
/// `place`. A mistake in that replay is then a mistake in the state, so the caller must check it.
///
/// That is true of the input that the state begins with. A state that was joined from several damaged inputs may have the replay of any
/// input that ends at the same revision.
fn may_repeat_replay(
    state: &State<'_>,
    stored: &Stored<'_>,
    place: usize,
    opened: &Opened,
) -> bool {
    match state.joined {
        Some(_) => {
            opened.known_revisions().is_some_and(|(revision, _)| revision == stored.revision)
        }
        None => place == state.base,
    }
}

/// Checks whether the recovered state has the writes of each intact db, and returns these results by the index of the input.
///
/// The dbs are compared from the newest to the oldest. Each one that the state contains is recorded in `proof`, together with the WAL
/// entries that it has applied, and serves as evidence for the older ones.
fn lines_of_intact_dbs(
    proof: &mut Proof<'_, '_>,
    state: &State<'_>,
) -> Result<BTreeMap<usize, LedgerLine>, Error> {
    let inputs = proof.inputs;
    // First find the WALs in which the state ends. They are copies of its own raft log.
    for input in inputs {
        let contained_so_far = proof.contained_log_of(input.place);
        if let Some(log) = &input.log
            && contained_so_far.is_none_or(|so_far| so_far.index < proof.state.index)
            && let Some(contained) = proof.state_ends_in(log)?
        {
            proof.learn_contained_log(input.place, contained);
        }
    }
    let mut intact_dbs = Vec::from_iter(inputs.iter().filter_map(|it| Some((it, it.db.as_ref()?))));
    intact_dbs.shared_sort_by_key(|(input, db)| {
        (input.place != state.base, Reverse((db.revision, db.index)), &input.path)
    });
    let mut lines = BTreeMap::new();
    for (input, db) in intact_dbs {
        let mut contained_log = proof.contained_log_of(input.place);
        let has_entries_of_db =
            |log: Option<ContainedLog>| log.is_some_and(|log| log.index >= db.index);
        // The base is the input whose db the recovery started from, so it needs no comparison. The exceptions are a state that
        // was joined from several inputs, and one in which another WAL has replaced the last entries that were replayed onto the
        // base.
        let is_whole_base = input.place == state.base
            && state.joined.is_none()
            && (!input.is_replayed || has_entries_of_db(contained_log));
        let line = if is_whole_base {
            LedgerLine::new(Reason::BaseOfState)
        } else {
            proof.line_of_db(input, db, &mut contained_log)?
        };
        if let Some(contained) = contained_log {
            proof.learn_contained_log(input.place, contained);
        }
        // A db with entries that may not be committed is only evidence if the state has those entries too.
        if !line.may_lack_writes()
            && (input.committed.is_none() || has_entries_of_db(contained_log))
        {
            proof.contained_dbs.push(input);
        }
        lines.insert(input.place, line);
    }
    Ok(lines)
}
