//! Runs each writing command on real file systems that are full, read-only, or stop in the middle of the work.
//!
//! Guards against promises that hold only for simulated faults.
//!
//! In `tables/real_disks.tsv`, the tmpfs *fills up* just before the n-th call that changes or syncs a file. The ext4 *stops* just before
//! that call, or right after the command, and drops what it has not written. If it *commits* its journal first, names reach the disk
//! without their data. The test needs root and loop devices, and is ignored without them. It does not use dm-flakey.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::{
    faults::{
        failed_calls::Judge,
        fault_tables::{Table, cell},
        outputs::{State, Violation, check_whole},
        writing_commands::{ALL, Prepared, Writing},
    },
    support::{
        files::traces,
        machine::Ability,
        run::run,
        suite::{Suite, is_long},
        tracer::{CHANGES, Fault},
    },
};

const COLUMNS: [&str; 4] =
    ["tmpfs fills up", "read-only tmpfs", "ext4 stops", "ext4 commits and stops"];

pub const TMPFS: &str = "mount -t tmpfs -o size=512m,mode=755 none out";
pub const FORMAT: &str =
    "truncate -s 512M ../disk.img; mkfs.ext4 -q -b 4096 -N 256 -J size=4 ../disk.img";
/// Without these options, ext4 would hide a missing sync: it writes on a timer, and before a rename over a file.
pub const EXT4: &str =
    "mount -t ext4 -o loop,commit=600,noauto_da_alloc,data=writeback,noinit_itable ../disk.img out";

pub fn trials(suite: &mut Suite) {
    const ABILITIES: &[Ability] = &[Ability::Tracing, Ability::Mounting, Ability::LoopDevices];
    let needs = || Writing::needs().and_abilities(ABILITIES);
    for &writing in ALL {
        let name = format!("real_disks::{}_keeps_its_promises", writing.tag());
        suite.add(name, needs(), move |dir| sweep(writing, dir));
    }
    suite.add("real_disks::a_device_that_fails_reads_is_not_damage", needs(), unreadable);
}

/// A private mount namespace. It lasts until the input of its process closes, so the kernel removes its mounts and
/// frees its loop device even if the test is killed.
pub struct Namespace {
    holder: Child,
    /// The words of a command that runs another one inside.
    pub launcher: Vec<String>,
}

impl Namespace {
    pub fn new(dir: &Path) -> Result<Self> {
        let mut command = Command::new("unshare");
        command.args(["--mount", "--propagation", "private", "sh", "-c", "echo; read line"]);
        let holder =
            command.current_dir(dir).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let launcher = ["nsenter", "--mount", "--wd", "--target", &holder.id().to_string()]
            .map(str::to_owned)
            .into();
        let mut namespace = Self { holder, launcher };
        let out = namespace.holder.stdout.take().context("it is piped")?;
        ensure!(BufReader::new(out).read_line(&mut String::new())? > 0, "unshare failed");
        Ok(namespace)
    }

    /// Prepares a command that runs inside.
    fn with(writing: Writing, dir: &Path) -> Result<(Self, Prepared)> {
        let mut prepared = writing.prepare(dir)?;
        let namespace = Self::new(&prepared.desk.dir)?;
        prepared.tracer.launcher.clone_from(&namespace.launcher);
        prepared.tracer.scope = "out";
        prepared.desk.dir = namespace.working_dir();
        Ok((namespace, prepared))
    }

    /// A path to the working directory that shows the mounts of the namespace to the test.
    pub fn working_dir(&self) -> PathBuf {
        PathBuf::from(format!("/proc/{}/cwd", self.holder.id()))
    }

    pub fn ok(&self, script: &str) -> Result<()> {
        let ran = run(Command::new("env").args(&self.launcher).args(["sh", "-ec", script]))?;
        ensure!(ran.code == Some(0), "{ran}");
        Ok(())
    }

    /// Changes a mount. It may be busy for a moment: a child of another test has our open files until it calls exec.
    fn patiently(&self, command: &str) -> Result<()> {
        self.ok(&format!("for n in $(seq 600); do {command} && exit; sleep 0.1; done; exit 1"))
    }

    /// Mounts the image again, so that only what reached it is left.
    pub fn reboot(&self) -> Result<()> {
        self.patiently("umount out")?;
        self.patiently(EXT4)
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        // This closes its input first. An error means that the process has already ended.
        let _ = self.holder.wait();
    }
}

fn sweep(writing: Writing, dir: &Path) -> Result<()> {
    let (namespace, prepared) = Namespace::with(writing, dir)?;
    let desk = &prepared.desk;
    let (input, before) = (traces(&desk.dir.join("in"))?, State::of(desk)?);
    // The number of calls depends on the file system.
    let count_calls = || {
        let sound = prepared.run(Fault { kinds: CHANGES, effect: "" }, 0)?;
        ensure!(sound.code == 0, "without a fault: {}", sound.said);
        Ok(sound.calls.iter().filter(|call| call.counts).count())
    };
    let moments = |calls, usual| if is_long() { Vec::from_iter(1..=calls) } else { vec![usual] };

    namespace.ok(TMPFS)?;
    let calls = count_calls()?;
    let judge = Judge { prepared: &prepared, before, after: State::of(desk)? };
    let mut full = BTreeSet::new();
    for nth in moments(calls, 1) {
        let ran = prepared.run(Fault { kinds: CHANGES, effect: "fill" }, nth)?;
        let result = judge.result(Fault { kinds: "", effect: "ENOSPC" }, &ran);
        full.insert(result.with_context(|| format!("full at call {nth}: {}", ran.said))?);
        namespace.ok("mount -o remount,size=512m out")?;
    }
    prepared.reset()?;
    namespace.patiently("mount -o remount,ro out")?;
    let ran = prepared.run_again()?;
    let read_only = judge.result(Fault { kinds: "", effect: "EROFS" }, &ran).context(ran.said)?;
    let mut cells = vec![cell(&full), read_only.to_owned()];

    namespace.ok(&format!("{FORMAT}; {EXT4}"))?;
    let calls = count_calls()?;
    // The last call is the sync after the rename.
    for (effect, usual) in [("shut-down", AFTER_EXIT), ("commit-and-shut-down", calls)] {
        let moments = moments(calls, usual).into_iter().chain(is_long().then_some(AFTER_EXIT));
        let results = moments.map(|nth| {
            stop(&namespace, &judge, effect, nth).with_context(|| format!("{effect} at call {nth}"))
        });
        cells.push(cell(&results.collect::<Result<_>>()?));
    }
    ensure!(traces(&desk.dir.join("in"))? == input, "the input changed");
    Table::of_writing("real_disks", &COLUMNS).compare(writing.title, &cells)
}

/// More calls than any command makes.
const AFTER_EXIT: usize = 1_000_000;

/// Stops the file system before the `nth` call, and judges what it has after its recovery.
fn stop(
    namespace: &Namespace,
    judge: &Judge<'_>,
    effect: &'static str,
    nth: usize,
) -> Result<&'static str> {
    let Judge { prepared, before, after } = judge;
    prepared.reset()?;
    rustix::fs::syncfs(std::fs::File::open(prepared.desk.dir.join("out"))?)?;
    let ran = prepared.run_without_reset(Fault { kinds: CHANGES, effect }, nth)?;
    namespace.reboot()?;
    let now = State::of(&prepared.desk)?.outputs;
    check_whole(&now, &before.outputs, &after.outputs)?;
    if ran.code == 0 {
        ensure!(now == after.outputs, Violation::Lost);
        return Ok("S");
    }
    ensure!(
        ran.code == 2 && ran.said.contains("another disk"),
        "exit code {}: {}",
        ran.code,
        ran.said
    );
    Ok(if now == before.outputs { "N" } else { "L" })
}

/// Shrinks the loop device to nothing while the kernel knows the names of the files, but not their content.
fn unreadable(dir: &Path) -> Result<()> {
    let (namespace, prepared) = Namespace::with(ALL[0], dir)?;
    namespace.ok(&format!("{FORMAT}; {EXT4}; cp -r in/data in/s.db out"))?;
    namespace.reboot()?;
    namespace.ok(
        "ls -lR out; truncate -s 0 ../disk.img; losetup -c $(losetup -nO NAME -j ../disk.img)",
    )?;
    for command in [
        "verify out/data",
        "verify out/s.db",
        "keys out/data",
        "wal out/data",
        "save out/data tmp/s.db",
    ] {
        for access in ["", "--no-mmap"] {
            let ran = prepared.tracer.run(&format!("{command} {access}"), Fault::default(), 0)?;
            let is_explained = ran.code == 2 && ran.said.contains("`dmesg`");
            ensure!(is_explained, "{command} {access}: exit code {}: {}", ran.code, ran.said);
        }
    }
    Ok(())
}
