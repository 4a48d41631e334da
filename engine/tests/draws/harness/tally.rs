//! Counts the results of the draws, and decides whether they pass.

use std::{collections::BTreeMap, fmt};

/// The kinds of failure. The first four are wrong exits with 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// The result is a recorded state, but an input shows a write that it lacks.
    LacksWrites,
    /// No recorded state has these keys, versions, leases, users, roles and setting of authentication.
    StateThatNeverWas,
    /// The inputs have writes of two diverged timelines.
    TwoHistories,
    /// The bumped revision is lower than one that an input shows.
    RevisionWentBack,
    /// The recovered data is complete, but cannot be saved.
    NotWritten,
    Panic,
    /// With the inputs in reverse order, the exit code, the revision or the data differs.
    OrderMatters,
    /// With an input in a tar file, the exit code, the revision or the data differs.
    PackingMatters,
    /// The exit code is 0, but the result lacks a write that is recovered without the first input.
    WorseWithMore,
    /// The exit code is not 0, although all inputs are intact and from the first timeline of a small life.
    FalseAlarm,
}

#[derive(Default)]
pub struct Tally {
    /// Number of draws with a whole state, with another state, and with none.
    pub exits: [usize; 3],
    /// Number of draws that should exit with 0.
    pub ordinary: usize,
    /// A line for each failure, by its kind and seed.
    pub failures: BTreeMap<Fault, BTreeMap<u64, String>>,
    /// The exit code and the JSON of each fixed draw, by its seed. A long run leaves this empty.
    pub answers: BTreeMap<u64, (usize, String)>,
}

impl Tally {
    /// Whether nothing failed, apart from a false alarm in at most 1 of 100 ordinary draws.
    pub fn passes(&self) -> bool {
        self.failures
            .iter()
            .all(|(fault, lines)| *fault == Fault::FalseAlarm && lines.len() * 100 <= self.ordinary)
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (fault, lines) in &self.failures {
            lines
                .iter()
                .try_for_each(|(seed, line)| writeln!(out, "{fault:?} seed {seed} {line}"))?;
        }
        let ([whole, partial, refused], ordinary) = (self.exits, self.ordinary);
        writeln!(
            out,
            "tally: {whole} exit 0, {partial} exit 1, {refused} no state; {ordinary} ordinary"
        )?;
        self.failures
            .iter()
            .try_for_each(|(fault, lines)| writeln!(out, "tally: {} {fault:?}", lines.len()))
    }
}
