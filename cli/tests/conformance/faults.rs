//! Makes each system call of each writing command fail, and compares the results with the table in the book.
//!
//! Guards against half an output under its final name, a lost older file, a swallowed error, and an error without advice.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use anyhow::{Context, Result, anyhow, ensure};
use etcdsnap_engine::crc32c::Crc32c;

use crate::desk::Desk;
use crate::files::{entries, names, traces};
use crate::markdown::repository;
use crate::suite::{Suite, flag, is_long};
use crate::tracer::{CHANGES, Fault, Traced, Tracer};
use crate::writing_commands::{ALL, Prepared, Writing};

const CHAPTER: &str = "cli/docs/faults.md";
const NO_CALL: &str = "–";
const KILLED: i32 = 128 + 9;

const FAULTS: [(&str, Fault); 13] = [
    ("open EACCES", Fault { kinds: "open,create", effect: "EACCES" }),
    ("create ENOSPC", Fault { kinds: "create", effect: "ENOSPC" }),
    ("stat EIO", Fault { kinds: "stat", effect: "EIO" }),
    ("read EIO", Fault { kinds: "read", effect: "EIO" }),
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
    if Tracer::is_supported("faults") {
        for &writing in ALL {
            let name = format!("faults::{}_keeps_its_promises", writing.tag());
            suite.add(name, Writing::needs(), move |dir| sweep(writing, dir));
        }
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
        let letters: Vec<_> =
            ["N", "L", "S"].into_iter().filter(|one| results.contains(one)).collect();
        cells.push(if calls == 0 { NO_CALL.to_owned() } else { letters.join(" ") });
    }
    eprintln!("conformance: {runs} faults in {}", writing.title);
    ensure!(broken.is_empty(), "{}", broken.join("\n"));
    compare(writing.title, &cells)
}

/// What is in `out`.
struct State {
    /// A description of the content of each output.
    outputs: BTreeMap<PathBuf, String>,
    temporary: BTreeSet<String>,
}

impl State {
    fn of(desk: &Desk) -> Result<Self> {
        let mut state = Self { outputs: BTreeMap::new(), temporary: BTreeSet::new() };
        let out = desk.dir.join("out");
        for (path, is_dir) in entries(&out)? {
            let name = path.strip_prefix(&out)?;
            if let Some(part) =
                name.iter().filter_map(|part| part.to_str()).find(|part| part.contains(".tmp-"))
            {
                state.temporary.insert(part.to_owned());
            } else if let Some(top) = name.iter().next() {
                let content = if is_dir { String::new() } else { content(desk, &path)? };
                // The manifests in the directory of all members are outputs of their own.
                let is_manifest = top == "all" && name.extension().is_some_and(|end| end == "yaml");
                let output = if is_manifest { name } else { Path::new(top) };
                *state.outputs.entry(output.into()).or_default() +=
                    &format!("{} {content}\n", name.display());
            }
        }
        Ok(state)
    }
}

/// Describes a file without what differs from run to run: times, and the randomness of encryption.
fn content(desk: &Desk, path: &Path) -> Result<String> {
    let extension = path.extension().and_then(|end| end.to_str());
    match extension {
        Some("age") => desk.ok(&format!("age -d -i in/key '{}' | cksum", path.display())),
        // A state file may have a note about a backup that was not verified.
        Some("json") => {
            let state = serde_json::from_slice::<serde_json::Value>(&fs::read(path)?)?.to_string();
            Ok(format!(
                "{:?}",
                [r#""verified":""#, r#""damaged":true"#].map(|mark| state.matches(mark).count())
            ))
        }
        Some("prom") => Ok(fs::read_to_string(path)?
            .replace("success 0\n", "failed\n")
            .replace(|letter: char| letter.is_ascii_digit() || letter == '.', "")),
        _ => {
            // The rest of a new segment is 64 MB of allocated space.
            let limit = if extension == Some("wal") { 1 << 16 } else { u64::MAX };
            let (mut bytes, mut crc) = (Vec::new(), Crc32c::new());
            fs::File::open(path)?.take(limit).read_to_end(&mut bytes)?;
            crc.update(&bytes);
            Ok(format!("{} {}", path.metadata()?.len(), crc.value()))
        }
    }
}

struct Judge<'p> {
    prepared: &'p Prepared,
    before: State,
    /// The state after a run without a fault.
    after: State,
}

impl Judge<'_> {
    /// Checks the promises of the chapter, and returns the letter for its table.
    fn result(&self, fault: Fault, ran: &Traced) -> Result<&'static str> {
        let desk = &self.prepared.desk;
        let (before, after) = (&self.before.outputs, &self.after.outputs);
        let State { outputs: mut now, temporary } = State::of(desk)?;
        // Metrics are meant to record a failure.
        now.retain(|_, content| !content.contains("etcdsnap_save_failed"));
        for name in now.keys().chain(before.keys()) {
            let is_whole = [before.get(name), after.get(name)].contains(&now.get(name));
            ensure!(is_whole, "{} is neither as before nor complete", name.display());
        }
        let (data, wal) = (Path::new("data"), Path::new("wal"));
        ensure!(
            !now.contains_key(data) || now.get(wal) == after.get(wal),
            "a data dir lacks its WAL"
        );
        ensure!(names(&desk.dir.join("tmp"))?.is_empty(), "files remain in TMPDIR");
        ensure!(
            temporary.is_empty() || ran.code == KILLED || fault.kinds == "remove",
            "it left {temporary:?}"
        );
        match (ran.code, fault.effect) {
            (KILLED, "kill") => {}
            (0, _) => ensure!(now == *after && fault.kinds != "sync", "it claims success"),
            (code, effect) => {
                let (reason, advice) = match effect {
                    "EIO" => ("Input/output error", "the disk may be failing"),
                    "ENOSPC" => ("No space left", "free some space"),
                    "EACCES" => ("Permission denied", "check the owner and mode"),
                    _ => return Err(anyhow!("it must continue")),
                };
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

/// Compares a row with the book. A short run sees only some of the results.
fn compare(title: &str, cells: &[String]) -> Result<()> {
    static EDITING: Mutex<()> = Mutex::new(());
    let _editing = EDITING.lock();
    let path = repository().join(CHAPTER);
    let text = fs::read_to_string(&path)?;
    let row_of = |title: &str| text.lines().find(|line| line.starts_with(&format!("| {title} |")));
    let head = format!("| command | {} |", FAULTS.map(|(title, _)| title).join(" | "));
    let found = format!("| {title} | {} |", cells.join(" | "));
    if is_long() && flag("ETCDSNAP_BLESS") {
        let old =
            text.split("\n\n").find(|part| part.starts_with("| command |")).context("no table")?;
        let rows = ALL
            .iter()
            .filter_map(|one| if one.title == title { Some(&*found) } else { row_of(one.title) });
        let rule = " --- |".repeat(FAULTS.len() + 1);
        let new = format!("{head}\n|{rule}\n{}", Vec::from_iter(rows).join("\n"));
        return Ok(fs::write(path, text.replace(old, &new))?);
    }
    let row = row_of(title).filter(|_| text.contains(&head)).unwrap_or_default();
    let written: Vec<_> = row.split(" | ").skip(1).collect();
    let has = |(written, cell): (&&str, &String)| {
        !cell.is_empty() && cell.split(' ').all(|one| written.contains(one))
    };
    let is_part = written.len() == cells.len() && written.iter().zip(cells).all(has);
    ensure!(
        row == found || !is_long() && is_part,
        "{CHAPTER} has\n{row}\nbut the result is\n{found}"
    );
    Ok(())
}
