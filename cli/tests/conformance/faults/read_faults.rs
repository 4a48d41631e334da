//! Makes the reads of each command fail, or changes its input under it, and compares the results with `tables/read_faults.tsv`.
//!
//! Guards against a crash, an answer from bytes that were never in the file, and a sound file that is called damaged.
//!
//! - *Bad pages* raise SIGBUS, as a bad sector under a map does. *Once*, they are those of the n-th map after its first 8 KiB.
//!   Otherwise they are all pages of the n-th map and of every later one.
//! - A file *shrinks* to half of its length right after the n-th call that examines, reads or maps it.
//! - A file *is replaced* by another intact one right after the n-th call that opens it.
//!
//! The test does not compare warnings, and its few Kubernetes objects give some `kube` commands little to say.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow, ensure};

use crate::{
    faults::{
        fault_tables::{Table, cell},
        outputs::State,
        reading_commands::{GROUPS, Group, Reading, are_complete, titles},
        writing_commands::Writing,
    },
    support::{
        files::clear,
        peers::Needs,
        suite::{Suite, is_long},
        tracer::{Fault, Traced, Tracer},
        workdir::Desk,
    },
};

const FAULTS: [(&str, Fault); 6] = [
    ("read EIO", Fault { kinds: "read,map", effect: "EIO" }),
    ("short read", Fault { kinds: "read", effect: "short" }),
    ("bad pages, once", Fault { kinds: "map", effect: "bad-map" }),
    ("bad pages", Fault { kinds: "map", effect: "bad-maps" }),
    ("shrinks", Fault { kinds: "stat,read,map", effect: "shrink" }),
    ("is replaced", Fault { kinds: "open", effect: "replace" }),
];

/// Cases that once had a defect at a few calls. A short run tries every call for them too.
const ONCE_WRONG: [(&str, &str); 16] = [
    ("doctor in/data in/peer", "bad-map"),
    ("report in/data in/peer -o out/r.html", "bad-map"),
    ("verify in/data --against-wal", "bad-maps"),
    ("doctor in/s.db", "bad-maps"),
    ("salvage in/data --output out/s.db", "bad-map"),
    ("info in/data", "EIO"),
    ("info in/s.zst", "EIO"),
    ("top in/data", "EIO"),
    ("repair-membership in/learners out/data", "bad-map"),
    ("report in/s.zst -o out/r.html", "shrink"),
    ("keys in/s.db -w json", "shrink"),
    ("save in/s.db out/s.db", "shrink"),
    ("compact in/s.db out/s.db", "shrink"),
    ("salvage in/data --output out/s.db", "shrink"),
    ("restore in/s.db --data-dir out/data --bump-revision 0", "shrink"),
    ("repair-membership in/learners out/data", "replace"),
];

pub fn trials(suite: &mut Suite) {
    suite.add("read_faults::every_command_has_a_row", Needs::default(), are_complete);
    for &group in GROUPS {
        let name = format!("read_faults::{}_are_right_or_refused", group.name);
        suite.add(name, Writing::needs(), move |dir| sweep(group, dir));
    }
}

fn sweep(group: Group, dir: &Path) -> Result<()> {
    let desk = group.prepare(dir)?;
    let mut tracer = Tracer::new(&desk.dir)?;
    tracer.scope = "in";
    let table = Table {
        name: "read_faults",
        columns: FAULTS.map(|(title, _)| title).into(),
        rows: titles(),
    };
    let mut broken = Vec::new();
    let only = std::env::var("ETCDSNAP_COMMANDS").ok();
    let is_wanted =
        |title| only.as_ref().is_none_or(|only| only.split(';').any(|one| one == title));
    for &reading in group.commands.iter().filter(|one| is_wanted(one.title)) {
        let compared =
            row(reading, &desk, &tracer).and_then(|cells| table.compare(reading.title, &cells));
        broken.extend(compared.err().map(|error| format!("{error:#}")));
    }
    ensure!(broken.is_empty(), "{}", broken.join("\n"));
    Ok(())
}

fn row(reading: Reading, desk: &Desk, tracer: &Tracer) -> Result<Vec<String>> {
    let mut cases = Vec::new();
    for input in reading.inputs.split(' ') {
        // Archives are never mapped.
        let is_packed = ["s.zst", "s.gz", "s.age", "shelf"].contains(&input);
        for access in if is_packed { &[""][..] } else { &["", " --no-mmap"] } {
            let words = reading.words.replace("PATH", &format!("in/{input}")) + access;
            cases.push(Case::new(desk, tracer, words)?);
        }
    }
    // A short run tries other calls for each command, but the same ones every time.
    let mut rng = fastrand::Rng::with_seed(reading.title.bytes().map(u64::from).sum());
    let (mut cells, mut broken, mut runs) = (Vec::new(), Vec::new(), 0);
    for (title, fault) in FAULTS {
        let moments = |at: usize| (1..=cases[at].calls(fault)).map(move |nth| (at, nth));
        let mut moments = Vec::from_iter((0..cases.len()).flat_map(moments));
        rng.shuffle(&mut moments);
        let (mut results, enough) = (BTreeSet::new(), runs + 1);
        for (at, nth) in moments {
            if runs >= enough
                && !is_long()
                && !ONCE_WRONG.contains(&(&cases[at].words, fault.effect))
            {
                continue;
            }
            match cases[at].attempt(fault, nth) {
                Ok(None) => continue,
                Ok(result) => results.extend(result),
                Err(error) => {
                    broken.push(format!("{}: {title} at call {nth}: {error:#}", cases[at].words))
                }
            }
            runs += 1;
        }
        cells.push(cell(&results));
    }
    eprintln!("conformance: {runs} read faults in {}", reading.title);
    ensure!(broken.is_empty(), "{}", broken.join("\n"));
    Ok(cells)
}

/// What a user takes from a run.
#[derive(PartialEq)]
struct Answer {
    code: i32,
    text: String,
    outputs: BTreeMap<PathBuf, String>,
}

/// A command with one input and one way to read it.
struct Case<'c> {
    desk: &'c Desk,
    tracer: &'c Tracer,
    words: String,
    sound: (Traced, Answer),
    /// The answers of runs that started after a file had changed.
    later: BTreeMap<(&'static str, PathBuf), Answer>,
}

fn answer(desk: &Desk, ran: Traced) -> Result<(Traced, Answer)> {
    let State { outputs, temporary } = State::of(desk)?;
    clear(&desk.dir.join("out"))?;
    ensure!(temporary.is_empty(), "it left {temporary:?}");
    // The answer of a command that writes is its output; its text has durations and ports.
    let text = match ran.code {
        2 => ran.said.clone(),
        _ if outputs.is_empty() => ran.stdout.clone(),
        _ => String::new(),
    };
    let answer = Answer { code: ran.code, text, outputs };
    Ok((ran, answer))
}

fn changes_input(fault: Fault) -> bool {
    matches!(fault.effect, "shrink" | "replace")
}

impl<'c> Case<'c> {
    fn new(desk: &'c Desk, tracer: &'c Tracer, words: String) -> Result<Self> {
        let sound = answer(desk, tracer.run(&words, Fault::default(), 0)?)?;
        ensure!(sound.0.code <= 1, "{words} without a fault: {}", sound.0.said);
        Ok(Self { desk, tracer, words, sound, later: BTreeMap::new() })
    }

    /// Returns how many calls can have the fault, at most.
    fn calls(&self, fault: Fault) -> usize {
        let input = self.desk.dir.join("in");
        let calls = self.sound.0.calls.iter().filter(|call| fault.kinds.contains(&call.kind));
        let calls = calls.filter(|call| call.path.starts_with(&input));
        calls.filter(|call| fault.effect == "EIO" || call.path.is_file()).count()
    }

    /// Returns the letter for the table, or `None` if no call got the fault.
    fn attempt(&mut self, fault: Fault, nth: usize) -> Result<Option<&'static str>> {
        let (ran, answer) = answer(self.desk, self.tracer.run(&self.words, fault, nth)?)?;
        let Some(call) = ran.calls.iter().find(|call| call.failed) else { return Ok(None) };
        let result = self.judge(fault, &call.path, &ran, &answer);
        let name = call.path.strip_prefix(&self.desk.dir)?;
        if changes_input(fault) {
            let original = self.desk.dir.join("../original").join(name);
            // A replacement is a link to the other file, which must stay as it is.
            fs::remove_file(&call.path)?;
            fs::copy(&original, &call.path)?;
            fs::File::open(&call.path)?.set_modified(original.metadata()?.modified()?)?;
        }
        result.map(Some).map_err(|error| {
            let (kind, name) = (&call.kind, name.display());
            anyhow!("{kind} {name}: {error:#}; exit code {}: {:?}", ran.code, ran.said)
        })
    }

    fn judge(
        &mut self,
        fault: Fault,
        file: &Path,
        ran: &Traced,
        answer: &Answer,
    ) -> Result<&'static str> {
        let crashes = ["internal error", "memory allocation of", "fatal runtime error"];
        ensure!(ran.code <= 2 && !crashes.iter().any(|text| ran.said.contains(text)), "it crashed");
        if *answer == self.sound.1 {
            return Ok("S");
        }
        ensure!(fault.effect != "short", "it must continue");
        let explanations: &[_] = match fault.effect {
            "EIO" => &[("Input/output error", "`dmesg`")],
            "shrink" | "replace" => &[
                ("changed while it was read", "stop"),
                ("changed while it was read", "take a snapshot of the running member"),
                ("was truncated", "`dmesg`"),
            ],
            _ => &[("the disk failed", "`dmesg`")],
        };
        let explains = |line: &str| {
            let has =
                |(reason, advice): &(&str, &str)| line.contains(reason) && line.contains(advice);
            line.contains("in/") && explanations.iter().any(has)
        };
        // `doctor` continues a long cause on an indented line.
        if ran.said.replace("\n       ", " ").lines().any(explains) {
            // `list`, `doctor` and `report` go on with their other inputs.
            if self.words.starts_with("list ") && ran.code == 0
                || self.words.starts_with("doctor in/data in/") && ran.code == 1
                || self.words.starts_with("report in/data in/") && ran.code == 1
            {
                return Ok("P");
            }
            ensure!(ran.code == 2, "a fault is neither success nor damage");
            ensure!(answer.outputs.is_empty(), "it wrote an output");
            return Ok("E");
        }
        // `prune` opens a backup twice, so its reason to keep a cut one depends on when it was cut.
        if fault.effect == "shrink" && ran.code < 2 && ran.stdout.contains("would remove: 0 of") {
            return Ok("C");
        }
        let is_later = changes_input(fault) && self.is_later(fault, file, answer)?;
        ensure!(is_later, "the answer is wrong, or the error lacks the file, the reason or advice");
        Ok("C")
    }

    /// Returns whether a run that starts now, after the change of `file`, has the same answer.
    fn is_later(&mut self, fault: Fault, file: &Path, found: &Answer) -> Result<bool> {
        let key = (fault.effect, file.to_owned());
        if self.later.get(&key) != Some(found) {
            let ran = self.tracer.run(&self.words, Fault::default(), 0)?;
            self.later.insert(key.clone(), answer(self.desk, ran)?.1);
        }
        Ok(self.later.get(&key) == Some(found))
    }
}
