//! Records each writing command, and tries every state that a loss of power can leave at any of its steps.
//!
//! Guards against a sync that is missing or comes too late, which no kill and no failed call can show.
//!
//! The last four columns of `tables/power_loss.tsv` test the test. It removes one kind of sync from the recording, and must then find
//! a broken promise: a *torn* output, a data dir with *no WAL*, or a result that is *lost* after exit code 0. *Old* directories existed
//! before the command.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};

use crate::{
    faults::{
        disk_model::{ChangeId, Outputs, Recording, Step},
        fault_tables::{NO_CALL, Table, cell},
        outputs::{Violation, check_whole},
        writing_commands::{ALL, Writing},
    },
    support::{
        suite::Suite,
        tracer::{CHANGES, Fault},
    },
};

/// With more changes at risk, there are too many combinations to try, and the test fails.
const MOST_AT_RISK: usize = 10;

const COLUMNS: [&str; 6] = [
    "power fails",
    "power fails after exit",
    "without syncs of files",
    "without syncs of new dirs",
    "without syncs of old dirs",
    "without syncfs",
];

pub fn trials(suite: &mut Suite) {
    for &writing in ALL {
        let name = format!("power_loss::{}_is_whole_or_absent", writing.tag());
        suite.add(name, Writing::needs(), move |dir| replay(writing, dir));
    }
}

fn replay(writing: Writing, dir: &Path) -> Result<()> {
    let mut prepared = writing.prepare(dir)?;
    prepared.tracer.scope = "out";
    let out = prepared.desk.dir.join("out");
    let mut recording = Recording::of(&out)?;
    let old_nodes = recording.is_dir.len();
    let ran = prepared.run_without_reset(Fault { kinds: CHANGES, effect: "record" }, 0)?;
    ensure!(ran.code == 0, "{}", ran.said);
    ran.changes.iter().try_for_each(|line| recording.add(line))?;

    let steps = Vec::from_iter(&recording.steps);
    let before = recording.disk(&[]).outputs(&[]);
    let after = Recording::of(&out)?.disk(&[]).outputs(&[]);
    ensure!(recording.disk(&steps).outputs(&[]) == after, "the recording misses a change");
    let replay = Replay { recording: &recording, before, after };
    let results = replay.every_state(&steps)?;
    eprintln!(
        "conformance: {} states after {} steps of {}",
        results.len(),
        steps.len(),
        writing.title
    );
    let mut cells = vec![cell(&BTreeSet::from_iter(results)), "S".to_owned()];

    // The replay proves nothing unless it fails without the syncs.
    let column_of = |step: &Step| match *step {
        Step::Change(..) => None,
        Step::Sync(node) if !recording.is_dir[node] => Some(COLUMNS[2]),
        Step::Sync(node) if node >= old_nodes => Some(COLUMNS[3]),
        Step::Sync(_) => Some(COLUMNS[4]),
        Step::SyncAll => Some(COLUMNS[5]),
    };
    for &column in &COLUMNS[2..] {
        let rest =
            Vec::from_iter(recording.steps.iter().filter(|step| column_of(step) != Some(column)));
        let found = if rest.len() == steps.len() {
            NO_CALL
        } else {
            replay.violation(&rest).context(column)?
        };
        cells.push(found.to_owned());
    }
    Table::of_writing("power_loss", &COLUMNS).compare(writing.title, &cells)
}

struct Replay<'r> {
    recording: &'r Recording,
    before: Outputs,
    after: Outputs,
}

impl Replay<'_> {
    /// Checks every state after every prefix of `steps`, and returns a letter for each.
    fn every_state(&self, steps: &[&Step]) -> Result<Vec<&'static str>> {
        let mut results = Vec::new();
        for done in 0..=steps.len() {
            let disk = self.recording.disk(&steps[..done]);
            let at_risk = Vec::from_iter(disk.at_risk());
            for lost in losses(&at_risk) {
                let place = || format!("after step {done} of {}, without {lost:?}", steps.len());
                let now = disk.outputs(&lost);
                check_whole(&now, &self.before, &self.after).with_context(place)?;
                if done == steps.len() && now != self.after {
                    return Err(Violation::Lost).with_context(place);
                }
                results.push(if now == self.before { "N" } else { "L" });
            }
            ensure!(at_risk.len() <= MOST_AT_RISK, "too many changes are at risk: {at_risk:?}");
        }
        Ok(results)
    }

    /// Returns the word of the table for the first promise that `steps` break.
    fn violation(&self, steps: &[&Step]) -> Result<&'static str> {
        let Err(error) = self.every_state(steps) else { bail!("the replay notices nothing") };
        Ok(match error.downcast()? {
            Violation::Torn(_) => "torn",
            Violation::NoWal => "no WAL",
            Violation::Lost => "lost",
        })
    }
}

/// Returns every subset of the changes. If there are too many, returns each change alone, to name a broken promise.
fn losses(at_risk: &[ChangeId]) -> Vec<Vec<ChangeId>> {
    if at_risk.len() > MOST_AT_RISK {
        return at_risk.iter().map(|change| vec![*change]).collect();
    }
    let subset = |bits: usize| {
        (0..at_risk.len()).filter(|at| bits & (1 << at) != 0).map(|at| at_risk[at]).collect()
    };
    (0..1 << at_risk.len()).map(subset).collect()
}
