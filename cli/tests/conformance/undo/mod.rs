//! The continuous archive, and keys that are put back.

mod changes;
mod chapter;
mod deletion_runs;
mod drill;
mod dumps;
mod failures;
mod gaps;
mod lives;
mod mounts;
mod namespace;
mod periods;
mod put_back;
mod storm;
mod writers;

use std::{
    path::{Path, PathBuf},
    process::Child,
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Context, Result, ensure};
use etcdsnap_engine::time::Time;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::support::{
    gateway::{Gateway, int, key, list, text},
    ours,
    peers::Line,
    server::{Member, Spec, free_url, tied},
    suite::Suite,
    workdir::Desk,
};

pub use chapter::CHAPTER;

pub fn trials(suite: &mut Suite) {
    chapter::trials(suite);
    storm::trials(suite);
    lives::trials(suite);
    changes::trials(suite);
    writers::trials(suite);
    deletion_runs::trials(suite);
    drill::trials(suite);
    mounts::trials(suite);
    failures::trials(suite);
    put_back::trials(suite);
    dumps::trials(suite);
    namespace::trials(suite);
    periods::trials(suite);
    gaps::trials(suite);
}

/// Starts a member on `data`. `$E` is its flag `--endpoints`.
fn serve(line: Line, desk: &mut Desk, flags: &[&str]) -> Result<Member> {
    let mut spec = Spec::single(line, &desk.dir.join("data"), &free_url()?);
    spec.extra = flags.iter().map(|flag| (*flag).to_owned()).collect();
    let member = Member::start(spec)?;
    desk.variables.push(("E", format!("--endpoints={}", member.client_url)));
    Ok(member)
}

/// Returns the revision.
fn put(gateway: &Gateway, name: &str, value: &str) -> Result<i64> {
    let request = json!({"key": key(name.as_bytes()), "value": key(value.as_bytes())});
    int(&gateway.call("kv/put", &request)?["header"]["revision"])
}

fn now() -> Time {
    SystemTime::now().into()
}

pub fn eventually<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let start = Instant::now();
    loop {
        match attempt() {
            Err(_) if start.elapsed() < Duration::from_secs(90) => {
                std::thread::sleep(Duration::from_millis(100))
            }
            done => return done,
        }
    }
}

/// The spans that `info` promises, also beside damage.
fn spans(desk: &Desk, dest: &str) -> Result<Vec<Value>> {
    let ran = desk.run(&format!("etcdsnap info {dest} -w json"))?;
    let info: Value = serde_json::from_slice(&ran.stdout).with_context(|| ran.to_string())?;
    Ok(list(&info["spans"]).to_vec())
}

/// Waits until `dest` has every write so far, and returns a time that is certainly later than they are.
fn caught_up(desk: &Desk, dest: &str) -> Result<Time> {
    let wanted = Some(now());
    eventually(|| {
        let spans = spans(desk, dest)?;
        ensure!(
            spans.last().and_then(|span| Time::parse(&text(&span["to"]))) > wanted,
            "{spans:?}"
        );
        Ok(now())
    })
}

/// A running `etcdsnap archive`. Dropping it kills it.
struct Archiver {
    child: Child,
    log: PathBuf,
}

impl Archiver {
    fn start(desk: &Desk, words: &str) -> Result<Self> {
        Self::start_with(&[], desk, words)
    }

    /// `launcher` is a command that replaces itself with its last arguments.
    fn start_with(launcher: &[String], desk: &Desk, words: &str) -> Result<Self> {
        let mut command = tied(Path::new("env"));
        command
            .args(launcher)
            .args([
                "bash",
                "-c",
                &format!("exec \"$0\" archive {words} --dial-timeout 10s 2>> archiver.log"),
            ])
            .arg(ours::command().get_program());
        let child = command.current_dir(&desk.dir).envs(desk.variables.clone()).spawn()?;
        Ok(Self { child, log: desk.dir.join("archiver.log") })
    }

    /// What all archivers of the desk have said.
    fn said(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    fn says(&self, words: &str) -> Result<()> {
        eventually(|| {
            self.said()
                .contains(words)
                .then_some(())
                .with_context(|| format!("no {words:?} in {}", self.said()))
        })
    }

    fn stop(mut self) -> Result<String> {
        kill_process(Pid::from_child(&self.child), Signal::TERM)?;
        ensure!(self.child.wait()?.success(), "{}", self.said());
        Ok(self.said())
    }
}

impl Drop for Archiver {
    fn drop(&mut self) {
        let _ended = (self.child.kill(), self.child.wait());
    }
}
