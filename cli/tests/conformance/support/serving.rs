//! Runs `etcdsnap serve`, and a real server on a copy of the same files.

use std::ffi::OsStr;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use etcdsnap_benches::compare::anonymous;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::support::{
    ours,
    peers::{Line, programs},
    run::{Ran, run},
};

/// Maximum time to wait for something that takes less than a second on an idle machine.
const PATIENCE: Duration = Duration::from_secs(60);

/// A running `etcdsnap serve`.
pub struct Serving {
    pub url: String,
    child: Child,
}

impl Serving {
    /// Serves `path` on a free port, and waits until clients can connect.
    pub fn start(path: &Path, more: &[&str]) -> Result<Self> {
        let args = ours::words(&["serve", "--listen", "127.0.0.1:0", "-w", "json"], path, more);
        let (mut serving, line) = Self::run(&args, path)?;
        let line: Value = serde_json::from_str(&line).context("serve ended at once")?;
        line["url"].as_str().context("no URL")?.clone_into(&mut serving.url);
        Ok(serving)
    }

    /// Starts `etcdsnap` with a command that does not end, and returns its first line. The URL stays empty.
    pub fn run(args: &[&OsStr], path: &Path) -> Result<(Self, String)> {
        Self::spawn(ours::command().args(args), path)
    }

    /// Like [`Serving::run`], for a command with its own directory or variables.
    pub fn spawn(command: &mut Command, path: &Path) -> Result<(Self, String)> {
        let log = fs::File::create(path.with_extension("serve.log"))?;
        let mut child = command.stdout(Stdio::piped()).stderr(log).spawn()?;
        let out = child.stdout.take().context("it is piped")?;
        let serving = Self { url: String::new(), child };
        let mut line = String::new();
        BufReader::new(out).read_line(&mut line)?;
        Ok((serving, line))
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns its memory in bytes, without mapped files, or 0 if it has ended.
    pub fn memory(&self) -> u64 {
        anonymous(Pid::from_child(&self.child))
    }

    /// Returns the size of the unnamed files that it has open, in bytes.
    pub fn unnamed_bytes(&self) -> Result<u64> {
        let open = fs::read_dir(format!("/proc/{}/fd", self.child.id()))?.flatten();
        let files = open.filter_map(|entry| entry.path().metadata().ok());
        Ok(files.filter(|file| file.nlink() == 0).map(|file| file.len()).sum())
    }

    /// Ends it with `signal`, and checks that it ends well.
    pub fn stop(mut self, signal: Signal) -> Result<()> {
        kill_process(Pid::from_child(&self.child), signal)?;
        let start = Instant::now();
        while start.elapsed() < PATIENCE {
            if let Some(status) = self.child.try_wait()? {
                ensure!(status.code() == Some(0), "serve ended with {status}");
                return Ok(());
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        bail!("serve does not end on {signal:?}")
    }
}

impl Drop for Serving {
    fn drop(&mut self) {
        // An error means that the process has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns a command for `etcdctl` of `line`.
pub fn etcdctl(line: Line, url: &str) -> Result<Command> {
    let mut command = Command::new(&programs(line)?.etcdctl);
    command.env("ETCDCTL_API", "3").args(["--endpoints", url]);
    Ok(command)
}

/// Runs `etcdctl` of `line`, whatever its exit code is.
pub fn ask(line: Line, url: &str, args: &[&str]) -> Result<Ran> {
    run(etcdctl(line, url)?.args(args))
}

/// Runs a command of `etcdctl` that does not end, until it has printed a line with `last`, or for a second if nothing is
/// expected.
pub fn overhear(
    line: Line,
    url: &str,
    args: &[&str],
    last: Option<&str>,
    to: &Path,
) -> Result<String> {
    let mut command = etcdctl(line, url)?;
    command.args(args).stdin(Stdio::null()).stdout(fs::File::create(to)?).stderr(Stdio::null());
    let mut child = command.spawn()?;
    let start = Instant::now();
    let patience = if last.is_some() { PATIENCE } else { Duration::from_secs(1) };
    let read = || Ok::<_, anyhow::Error>(String::from_utf8_lossy(&fs::read(to)?).into_owned());
    while start.elapsed() < patience && child.try_wait()?.is_none() {
        std::thread::sleep(Duration::from_millis(50));
        let text = read()?;
        if last.is_some_and(|last| text.ends_with('\n') && text.contains(last)) {
            break;
        }
    }
    // An error means that it has already ended.
    let _ = child.kill();
    child.wait()?;
    read()
}
