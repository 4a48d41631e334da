//! The context of every command, and its messages on stderr.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    sync::{Mutex, PoisonError},
};

use etcdsnap_engine::{
    archive::Unpacking,
    finding::{Code, Finding, Integrity, Severity},
    jobs::{Answered, StateRead, Topic},
};

use crate::{
    args::Global,
    exit::{Exit, say},
    output::{self, Message},
    ui::Ui,
};

/// The context of every command.
pub struct Context {
    /// Flags of every command.
    pub global: Global,
    /// Progress output and cancellation.
    pub ui: Ui,
    /// Keys for encrypted inputs, and object stores.
    pub unpacking: Unpacking,
    /// Whether the command answers from what is left of a damaged input.
    pub salvage: bool,
    /// Whether a command that only reads leaves the checksum of a snapshot unchecked.
    pub skip_hash_check: bool,
    /// The worst integrity of the states that were reported.
    integrity: Mutex<Integrity>,
    /// Whether an answer has named gaps in the history that it covers.
    has_gaps: AtomicBool,
    /// Whether a salvage has found no record at all.
    lacks_db: AtomicBool,
    /// Whether an answer was made without a db, because that is damaged.
    skipped_db: AtomicBool,
    /// Whether the command itself decides which entries of a WAL it uses, and what their damage has
    /// cost.
    judges_logs: AtomicBool,
}

impl Context {
    /// Creates the context for one run of the program.
    pub fn new(global: Global, ui: Ui, unpacking: Unpacking) -> Self {
        Self {
            global,
            ui,
            unpacking,
            salvage: false,
            skip_hash_check: false,
            integrity: Mutex::default(),
            has_gaps: AtomicBool::new(false),
            lacks_db: AtomicBool::new(false),
            skipped_db: AtomicBool::new(false),
            judges_logs: AtomicBool::new(false),
        }
    }

    /// Reports which WAL entries the state contains, and whether a running server may change it.
    pub fn say_state(&self, state: &StateRead) {
        self.say_named_state(state, None);
    }

    /// Reports the states of a comparison. If they come from different inputs, each line names its
    /// input.
    pub fn say_states(&self, states: &[StateRead]) {
        for state in states {
            let is_one_input = states.iter().all(|other| other.path == state.path);
            let name = output::escape(&state.path.display().to_string());
            self.say_named_state(state, if is_one_input { None } else { Some(&name) });
        }
    }

    /// Reports one state, and records its damage and gaps for the exit code and for later messages.
    /// With the name of an `input`, each line has that name after its label.
    pub fn say_named_state(&self, state: &StateRead, input: Option<&str>) {
        if state.running {
            self.warn(&format!("warning: {}: {}", state.path.display(), output::running_server()));
        }
        output::replayed(state).iter().for_each(|message| self.warn(&message.line(input)));
        let judges_logs = self.judges_logs.load(Ordering::Relaxed);
        let uncertain = output::uncertain(state, judges_logs);
        uncertain.iter().for_each(|message| say(&output::escape(&message.line(input))));

        for (topic, finding) in state.all_findings() {
            match (topic, finding.severity) {
                // A command that judges its inputs has these among its own findings.
                (Topic::Data, _) if judges_logs => {}
                (Topic::Data, Severity::Note) => {
                    self.warn(&Message::note(output::escape(&finding.message)).line(input));
                }
                (Topic::Data | Topic::Archive, _) => {
                    say(&output::finding_message(finding).line(input))
                }
                (Topic::Wal, _) if !judges_logs && !output::is_described_as_uncertain(finding) => {
                    say(&output::finding_message(finding).line(input));
                }
                // The lines about the WAL and about the chosen time say the same in more detail.
                _ => {}
            }
        }
        let mut worst = self.integrity.lock().unwrap_or_else(PoisonError::into_inner);
        *worst = state.integrity().max(*worst);
        drop(worst);

        let has_skipped_db = state.findings_about(Topic::Data).any(|it| it.code == Code::DbDamaged);
        self.skipped_db.fetch_or(has_skipped_db, Ordering::Relaxed);
        let lacks_db = state.losses.as_ref().is_some_and(|losses| losses.wal_only);
        self.lacks_db.fetch_or(lacks_db, Ordering::Relaxed);
        if let Some(coverage) = &state.coverage {
            output::covered_range(coverage).iter().for_each(|note| self.warn(&note.line(input)));
            output::unexpected_gaps(coverage).iter().for_each(|gap| say(&gap.line(input)));
            self.has_gaps.fetch_or(!coverage.gaps.is_empty(), Ordering::Relaxed);
        }
    }

    /// Like [`Context::in_readable_part`], for a statement that a change is absent.
    pub fn in_covered_history(&self) -> &'static str {
        match self.in_readable_part() {
            "" if self.has_gaps.load(Ordering::Relaxed) => " in the covered history",
            words => words,
        }
    }

    /// Returns the words to append to a statement that something is absent. They are empty unless a
    /// reported state may lack records.
    pub fn in_readable_part(&self) -> &'static str {
        if self.integrity() == Integrity::Incomplete { " in the readable data" } else { "" }
    }

    /// Whether a salvage has found no record at all, so that only the WAL shows changes.
    pub fn lacks_db(&self) -> bool {
        self.lacks_db.load(Ordering::Relaxed)
    }

    /// Whether a reported state has left out a damaged db.
    pub fn has_skipped_db(&self) -> bool {
        self.skipped_db.load(Ordering::Relaxed)
    }

    /// Declares that the command itself reports whether the damage of a WAL has lost any data.
    pub fn judge_logs_itself(&self) {
        self.judges_logs.store(true, Ordering::Relaxed);
    }

    /// Prints notes on the state that a job read, and returns its answer.
    pub fn with_input_notes_printed<T>(&self, answered: Answered<T>) -> Answered<T> {
        self.say_state(&answered.state);
        answered
    }

    /// Prints a line on stderr, unless `--quiet` is set.
    pub fn warn(&self, line: &str) {
        self.ui.note(line);
    }

    /// Returns the worst integrity of the states that were reported.
    pub fn integrity(&self) -> Integrity {
        *self.integrity.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the exit code of a command that would otherwise end with `exit`. It is never 0 if a
    /// reported state is not intact.
    pub fn exit(&self, exit: Exit) -> Exit {
        exit.max(self.integrity().into())
    }
}

/// Prints findings of damage, such as records that cannot be decoded.
pub fn say_findings(findings: &[Finding]) -> Exit {
    findings.iter().for_each(|finding| say(&output::finding(finding)));
    Exit::success_if(findings.is_empty())
}
