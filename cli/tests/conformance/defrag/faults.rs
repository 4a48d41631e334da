//! Kills `defrag`, fails its system calls, fills its disk and cuts its power, at each call that changes or syncs a file.
//!
//! Guards against a db that is neither the old nor the new one, a false report of which it is, and leftovers that stay.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::stopped::{DEFRAG, StoppedMember};
use crate::{
    faults::real_disks::{EXT4, FORMAT, Namespace, TMPFS},
    support::{
        machine::Ability,
        peers::{Line, Needs},
        suite::Suite,
        tracer::{CHANGES, Fault, Traced, Tracer},
    },
};

const KILLED: i32 = 128 + 9;

pub fn trials(suite: &mut Suite) {
    let needs = |abilities| Needs::lines(&[Line::V36]).and_abilities(abilities);
    suite.add("defrag::a_kill_at_any_call_leaves_a_whole_db", needs(&[Ability::Tracing]), kills);
    suite.add("defrag::a_failed_call_leaves_a_whole_db", needs(&[Ability::Tracing]), failed_calls);
    let abilities = &[Ability::Tracing, Ability::Mounting];
    suite.add("defrag::a_full_disk_leaves_a_whole_db", needs(abilities), full_disk);
    let abilities = &[Ability::Tracing, Ability::Mounting, Ability::LoopDevices];
    suite.add("defrag::a_power_cut_leaves_a_whole_db", needs(abilities), power_cuts);
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum DbVersion {
    Old,
    New,
}

/// A member that can be defragmented any number of times.
struct Sweep {
    member: StoppedMember,
    tracer: Tracer,
    old_db: Vec<u8>,
    new_db: Vec<u8>,
}

impl Sweep {
    fn new(dir: &Path) -> Result<Self> {
        let member = StoppedMember::new(Line::V36, dir)?;
        let old_db = fs::read(member.db())?;
        member.desk.json(DEFRAG)?;
        let mut tracer = Tracer::new(&member.desk.dir)?;
        tracer.scope = "out";
        Ok(Self { new_db: fs::read(member.db())?, member, tracer, old_db })
    }

    /// Goes on in a mount namespace, where `script` mounts a disk at `out`.
    fn mount(&mut self, script: &str) -> Result<Namespace> {
        let namespace = Namespace::new(&self.member.desk.dir)?;
        namespace.ok(script)?;
        self.tracer.launcher.clone_from(&namespace.launcher);
        self.member.desk.dir = namespace.working_dir();
        Ok(namespace)
    }

    fn count_calls(&self, kinds: &'static str) -> Result<usize> {
        self.member.reset()?;
        let ran = self.tracer.run(DEFRAG, Fault { kinds, effect: "" }, 0)?;
        ensure!(ran.code == 0, "without a fault: {}", ran.said);
        Ok(ran.calls.iter().filter(|call| call.counts).count())
    }

    /// Tells which db the member has after the run, and checks what that has said about it.
    fn judge(&self, ran: &Traced) -> Result<DbVersion> {
        let found = fs::read(self.member.db())?;
        ensure!(found == self.old_db || found == self.new_db, "the db is torn: {}", ran.said);
        let version = if found == self.old_db { DbVersion::Old } else { DbVersion::New };
        let is_true = match version {
            DbVersion::Old => !ran.said.contains("defragmented") && ran.code != 0,
            DbVersion::New => !ran.said.contains("not changed"),
        };
        ensure!(is_true, "the db is {version:?} after exit code {}: {}", ran.code, ran.said);
        ensure!([0, 2, KILLED].contains(&ran.code), "exit code {}: {}", ran.code, ran.said);
        Ok(version)
    }

    /// Checks that the next run succeeds, and removes the leftovers.
    fn run_again(&self) -> Result<()> {
        let ran = self.tracer.run(DEFRAG, Fault::default(), 0)?;
        ensure!(ran.code == 0 && self.judge(&ran)? == DbVersion::New, "again: {}", ran.said);
        self.member.ensure_no_leftovers()
    }

    /// Causes `fault` at each call in turn. `afterwards` runs before the result is judged. Returns the dbs that were left.
    fn at_each_call(
        &self,
        fault: Fault,
        afterwards: impl Fn() -> Result<()>,
    ) -> Result<BTreeSet<DbVersion>> {
        let mut versions = BTreeSet::new();
        // The last round has the fault after the exit, if it can come then.
        for nth in 1..=self.count_calls(fault.kinds)? + 1 {
            self.member.reset()?;
            rustix::fs::syncfs(fs::File::open(self.member.snap_dir())?)?;
            let ran = self.tracer.run(DEFRAG, fault, nth)?;
            afterwards()?;
            let call = ran.calls.iter().find(|call| call.failed);
            let place = || format!("{} at call {nth}, {call:?}", fault.effect);
            let version = self.judge(&ran).with_context(place)?;
            if call.is_some() {
                versions.insert(version);
            }
            self.run_again().with_context(place)?;
        }
        Ok(versions)
    }
}

fn kills(dir: &Path) -> Result<()> {
    let fault = Fault { kinds: CHANGES, effect: "kill" };
    let versions = Sweep::new(dir)?.at_each_call(fault, || Ok(()))?;
    ensure!(versions.len() == 2, "every kill has left {versions:?}");
    Ok(())
}

fn failed_calls(dir: &Path) -> Result<()> {
    let sweep = Sweep::new(dir)?;
    for kinds in [CHANGES, "open,read,map,lock"] {
        let versions = sweep.at_each_call(Fault { kinds, effect: "EIO" }, || Ok(()))?;
        ensure!(versions.contains(&DbVersion::Old), "no failed call of {kinds} has stopped it");
    }
    Ok(())
}

fn full_disk(dir: &Path) -> Result<()> {
    let mut sweep = Sweep::new(dir)?;
    let namespace = sweep.mount(TMPFS)?;
    let fault = Fault { kinds: CHANGES, effect: "fill" };
    let versions = sweep.at_each_call(fault, || {
        sweep.member.ensure_no_leftovers()?;
        namespace.ok("mount -o remount,size=512m out")
    })?;
    ensure!(versions.contains(&DbVersion::Old), "the disk was never full");
    sweep.member.reset()?;
    let ran = sweep.tracer.run(DEFRAG, fault, 1)?;
    let is_explained = ran.said.contains("not changed") && ran.said.contains("free some space");
    ensure!(ran.code == 2 && is_explained, "exit code {}: {}", ran.code, ran.said);
    Ok(())
}

fn power_cuts(dir: &Path) -> Result<()> {
    let mut sweep = Sweep::new(dir)?;
    let namespace = sweep.mount(&format!("{FORMAT}; {EXT4}"))?;
    for effect in ["shut-down", "commit-and-shut-down"] {
        let versions =
            sweep.at_each_call(Fault { kinds: CHANGES, effect }, || namespace.reboot())?;
        ensure!(versions.len() == 2, "every {effect} has left {versions:?}");
    }
    Ok(())
}
