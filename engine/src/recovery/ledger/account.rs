//! Goes through the inputs, the best proven first, and writes the lines.

use std::{cmp::Reverse, collections::BTreeMap, path::Path};

use super::{
    line::{LedgerLine, Origin, Part},
    log_entries::LogEntries,
    logs::HIGHEST,
    member_lines::FirstResults,
    parts::{DbAndLog, Error, Input},
    proof::{ContainedLog, Proof},
    reason::Reason,
    splices::Splice,
    stored::Stored,
    strays::NearbyFiles,
};
use crate::{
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
    pub splices: &'s [Splice],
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
    /// Whether an input may have had a much higher one.
    pub is_unbounded: bool,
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
    /// Reads them for `input`. Only beside other inputs are the entries needed that an archive has already applied.
    fn read(input: &Input<'_>, has_other_inputs: bool, options: &Options) -> Result<Self, Error> {
        let mut files = Self { archived_log: None, damaged_db: None };
        let Ok(opened) = input.opened else { return Ok(files) };
        files.archived_log = opened.run_log(has_other_inputs, options)?;
        let is_patched =
            opened.report().is_some_and(|report| report.base == Base::Db && report.applied > 0);
        // The entries that were applied to such a db got wrong revisions, so only its file counts.
        if is_patched && !input.is_sound {
            files.damaged_db = Some(opened.db_file(options.access)?);
        }
        Ok(files)
    }
}

impl Ledger {
    /// Compares every part of the `given` inputs with `state`, and returns a line for each. `options` open the files inside the inputs.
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
        let is_from_log = state.opened.report().is_some_and(|report| report.base == Base::Empty)
            || (state.joined.is_none()
                && inputs.get(state.base).is_some_and(|base| base.is_from_log));
        let mut proof = Proof::new(&stored, is_from_log, &inputs, progress);
        let mut ledger = Self { highest: stored.revision, ..Self::default() };

        let mut splice_doubts = ledger.check_applied_logs(&mut proof, state, given)?;
        let mut db_lines = lines_of_intact_dbs(&mut proof, state)?;
        for (parts, input) in inputs.iter().zip(given) {
            let first_line = ledger.lines.len();
            let results = FirstResults {
                db_line: db_lines.remove(&parts.place),
                splice_doubt: splice_doubts.remove(&parts.place),
                contained_log: proof.contained_log_of(parts.place),
            };
            let has_all_writes = ledger.add_db_and_log(&proof, parts, results)?;
            match input.opened {
                Ok(owner) => {
                    ledger.add_applied_deltas(owner, first_line);
                    ledger.check_lost_commit(&proof, parts, owner, options)?;
                    if may_repeat_replay(state, &stored, parts.place, owner) {
                        ledger.check_double_replay(&proof, parts, owner, options)?;
                    }
                    let nearby =
                        NearbyFiles::of(&proof, input, owner, has_all_writes, given, options);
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
            if let (Ok(opened), Some(file)) = (input.opened, &extra.damaged_db) {
                file.check().map_err(|source| opened.moved(source))?;
            }
        }
        Ok(ledger)
    }

    /// The lines that forbid calling the state complete.
    pub fn open(&self) -> impl Iterator<Item = &LedgerLine> {
        self.open_lines_from(0)
    }

    /// The open lines among those from the index `first_line` on.
    pub(super) fn open_lines_from(&self, first_line: usize) -> impl Iterator<Item = &LedgerLine> {
        self.lines.iter().skip(first_line).filter(|line| line.is_open())
    }

    /// Adds a line for each delta that was applied to `opened`, unless one of its lines from `first_line` on is open. The line of
    /// its db then says which revisions the state lacks.
    fn add_applied_deltas(&mut self, opened: &Opened, first_line: usize) {
        if self.open_lines_from(first_line).next().is_some() {
            return;
        }
        for delta in &opened.deltas {
            let line = LedgerLine::new(Reason::DeltaOfContainedDb);
            self.add_line(delta, Part::Delta, LedgerLine { origin: Origin::Delta, ..line });
        }
    }

    /// Appends `line`, as that of a part of this `kind` at `path`.
    pub(super) fn add_line(&mut self, path: &Path, kind: Part, line: LedgerLine) {
        let path = path.display().to_string();
        self.lines.push(LedgerLine { path, kind, part: kind.as_str(), ..line });
    }

    /// Appends a line with only a `reason`, for a part of this `kind` at `path`.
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
        self.highest = self.highest.max(revision.min(HIGHEST));
    }

    /// Adds the line of a `path` that cannot be opened because of `error`. Unless it is an empty directory, it may have any revision.
    pub(super) fn add_unreadable(&mut self, path: &Path, error: &str) {
        if is_empty_dir(path) {
            self.add_reason(path, Part::File, Reason::EmptyDirectory);
        } else {
            self.is_unbounded = true;
            self.add_reason(path, Part::File, Reason::Unreadable { error: error.to_owned() });
        }
    }
}

/// The db and the log of each of the `given` inputs. The entries of a joined `state` follow as the log of one more input.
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

/// Whether `state`, whose db is `stored`, may have the result of replaying the log of the input at `place`, which is `opened`.
/// A joined state can have that of any input with its revision.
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

/// Compares each intact db with the state, and returns its line by the index of its input. The newest db comes first, because each
/// contained one is evidence for older ones. `proof` learns what the comparisons show.
fn lines_of_intact_dbs(
    proof: &mut Proof<'_, '_>,
    state: &State<'_>,
) -> Result<BTreeMap<usize, LedgerLine>, Error> {
    let inputs = proof.inputs;
    for input in inputs {
        let known = proof.contained_log_of(input.place);
        if let Some(log) = &input.log
            && known.is_none_or(|known| known.index < proof.state.index)
            && let Some(contained) = proof.state_ends_in(log)?
        {
            proof.learn_contained_log(input.place, contained);
        }
    }
    let mut intact = Vec::from_iter(inputs.iter().filter_map(|it| Some((it, it.db.as_ref()?))));
    intact.sort_by_key(|(input, db)| {
        (input.place != state.base, Reverse((db.revision, db.index)), &input.path)
    });
    let mut lines = BTreeMap::new();
    for (input, db) in intact {
        let mut contained_log = proof.contained_log_of(input.place);
        let has_entries_of_db =
            |log: Option<ContainedLog>| log.is_some_and(|log| log.index >= db.index);
        // Another log may have replaced the last entries of the base's own log.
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
        if !line.is_open() && (input.committed.is_none() || has_entries_of_db(contained_log)) {
            proof.contained_dbs.push(input);
        }
        lines.insert(input.place, line);
    }
    Ok(lines)
}
