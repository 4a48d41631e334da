//! Makes each system call of each writing command fail, and compares the results with `tables/failed_calls.tsv`.
//!
//! Guards against half an output under its final name, a lost older file, a swallowed error, and an error without advice.
//!
//! *Read* includes listing a directory and mapping a file. *Write* includes allocating space and setting a mode. A *short* call
//! transfers half of its bytes, in whole blocks if it asked for those. *Kill* is SIGKILL just before a call that changes or syncs a file.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result, anyhow, ensure};

use crate::{
    faults::{
        fault_tables::{Table, cell},
        outputs::{State, check_whole},
        writing_commands::{ALL, Prepared, Writing},
    },
    support::{
        files::{names, traces},
        suite::{Suite, is_long},
        tracer::{CHANGES, Fault, Traced},
    },
};

const KILLED: i32 = 128 + 9;

const FAULTS: [(&str, Fault); 13] = [
    ("open EACCES", Fault { kinds: "open,create", effect: "EACCES" }),
    ("create ENOSPC", Fault { kinds: "create", effect: "ENOSPC" }),
    ("stat EIO", Fault { kinds: "stat", effect: "EIO" }),
    ("read EIO", Fault { kinds: "read,map", effect: "EIO" }),
    ("short read", Fault { kinds: "read", effect: "short" }),
    ("write ENOSPC", Fault { kinds: "write", effect: "ENOSPC" }),
    ("write EIO", Fault { kinds: "write", effect: "EIO" }),
    ("short write", Fault { kinds: "write", effect: "short" }),
    ("sync EIO", Fault { kinds: "sync", effect: "EIO" }),
    ("rename EIO", Fault { kinds: "rename", effect: "EIO" }),
    ("mkdir ENOSPC", Fault { kinds: "mkdir", effect: "ENOSPC" }),
    ("remove EACCES", Fault { kinds: "remove", effect: "EACCES" }),
    ("kill", Fault { kinds: CHANGES, effect: "kill" }),
];

pub fn trials(suite: &mut Suite) {
    for &writing in ALL {
        let name = format!("faults::{}_keeps_its_promises", writing.tag());
        suite.add(name, Writing::needs(), move |dir| sweep(writing, dir));
    }
}

fn sweep(writing: Writing, dir: &Path) -> Result<()> {
    let prepared = writing.prepare(dir)?;
    let desk = &prepared.desk;
    let (input, before) = (traces(&desk.dir.join("in"))?, State::of(desk)?);
    let sound = prepared.run_again()?;
    let after = State::of(desk)?;
    ensure!(sound.code == 0 && after.outputs != before.outputs, "without a fault: {}", sound.said);
    desk.ok("find out -name db -o -name '*.db' -o -name '*.zst' -o -name '*.age' | xargs -r \"$PROGRAM\" verify --identity in/key")?;
    let judge = Judge { prepared: &prepared, before, after };

    let (mut cells, mut broken, mut runs) = (Vec::new(), Vec::new(), 0);
    for (title, fault) in FAULTS {
        // Only the tracer knows which calls are long enough to be shortened.
        let calls = if fault.effect == "short" {
            prepared.run(fault, 0)?.calls.iter().filter(|call| call.counts).count()
        } else {
            let own = sound.calls.iter().filter(|call| call.path.starts_with(&desk.dir));
            own.filter(|call| fault.kinds.contains(&call.kind)).count()
        };
        let mut results = BTreeSet::new();
        for nth in (1..=calls).filter(|nth| is_long() || [calls.div_ceil(2), calls].contains(nth)) {
            let ran = prepared.run(fault, nth)?;
            // The number of calls can depend on how data arrives from the network.
            let Some(call) = ran.calls.iter().find(|call| call.failed) else { continue };
            runs += 1;
            let place = format!("{title} at call {nth} ({} {})", call.kind, call.path.display());
            ensure!(traces(&desk.dir.join("in"))? == input, "{place}: the input changed");
            match judge.result(fault, &ran) {
                Ok(result) => drop(results.insert(result)),
                Err(error) => broken
                    .push(format!("{place}: {error:#}; exit code {}: {:?}", ran.code, ran.said)),
            }
        }
        ensure!(calls == 0 || !results.is_empty() || !broken.is_empty(), "{title} never occurred");
        cells.push(cell(&results));
    }
    eprintln!("conformance: {runs} faults in {}", writing.title);
    ensure!(broken.is_empty(), "{}", broken.join("\n"));
    Table::of_writing("failed_calls", &FAULTS.map(|(title, _)| title))
        .compare(writing.title, &cells)
}

pub struct Judge<'p> {
    pub prepared: &'p Prepared,
    pub before: State,
    /// The state after a run without a fault.
    pub after: State,
}

impl Judge<'_> {
    /// Checks the promises of the manual, and returns the letter for the table.
    pub fn result(&self, fault: Fault, ran: &Traced) -> Result<&'static str> {
        let desk = &self.prepared.desk;
        let (before, after) = (&self.before.outputs, &self.after.outputs);
        // `serve` saves the writes of its clients elsewhere if its output fails.
        if let Some((_, rest)) = ran.said.split_once("the snapshot is in ") {
            let (file, _) = rest.split_once(" instead").context("it names no snapshot")?;
            desk.ok(&format!("\"$PROGRAM\" verify {file}; rm {file}; rmdir $(dirname {file})"))?;
        }
        let State { outputs: now, temporary } = State::of(desk)?;
        check_whole(&now, before, after)?;
        ensure!(names(&desk.dir.join("tmp"))?.is_empty(), "files remain in TMPDIR");
        ensure!(
            temporary.is_empty() || ran.code == KILLED || fault.kinds == "remove",
            "it left {temporary:?}"
        );
        match (ran.code, fault.effect) {
            (KILLED, "kill") => {}
            (0, "EIO") if ran.said.contains("warning: no metrics are written") => {
                let mut without_metrics = after.clone();
                without_metrics.remove(Path::new("m.prom"));
                ensure!(now == without_metrics, "it claims success");
                ensure!(ran.said.contains("Input/output error"), "it gives no reason");
                return Ok("W");
            }
            (0, _) => ensure!(now == *after && fault.kinds != "sync", "it claims success"),
            (code, effect) => {
                let (reason, advice) = match effect {
                    "EIO" => ("Input/output error", "the disk may be failing"),
                    "ENOSPC" => ("No space left", "free some space"),
                    "EACCES" => ("Permission denied", "check the owner and mode"),
                    "EROFS" => ("Read-only file system", "write to another disk"),
                    _ => return Err(anyhow!("it must continue")),
                };
                // On a disk that is really full, the check of the free space comes first.
                let reason =
                    if ran.said.contains("bytes are needed") { "are free" } else { reason };
                ensure!(code == 2, "a fault is not damage");
                let line = ran
                    .said
                    .lines()
                    .rfind(|line| line.contains(reason))
                    .context("it gives no reason")?;
                ensure!(line.contains(advice), "it gives no advice");
                ensure!(
                    ["in/", " out", "/out", "/tmp", "http://"]
                        .iter()
                        .any(|path| line.contains(path)),
                    "it names no file"
                );
                ensure!(
                    now == *before || !line.contains("nothing was written"),
                    "it denies its output"
                );
            }
        }
        if !temporary.is_empty() {
            let next = self.prepared.run_again()?;
            let unnamed = temporary.iter().find(|name| !next.said.contains(*name));
            ensure!(unnamed.is_none(), "the next run does not name {unnamed:?}: {:?}", next.said);
            // A command never replaces a directory, not even one that it has finished itself.
            let is_done = next.code == 0 && State::of(desk)?.outputs == *after;
            ensure!(
                is_done || now != *before && next.code == 2,
                "the next run fails: {:?}",
                next.said
            );
        }
        Ok(match ran.code {
            0 => "S",
            _ if now == *before => "N",
            _ => "L",
        })
    }
}
