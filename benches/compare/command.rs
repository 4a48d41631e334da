//! Runs a command, and measures its time and peak memory.

use std::{
    ffi::OsString,
    fs::{self, File},
    io::{Read as _, Seek as _},
    process::{Command, Stdio},
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow};
use etcdsnap_engine::progress::Progress;
use rustix::{
    io::retry_on_intr,
    process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid},
};

/// The interval at which to read the memory and to check for cancellation.
const TICK: Duration = Duration::from_millis(3);

/// Runs `command`. Returns its time in seconds and its peak memory in bytes. If the caller cancels, terminates the
/// command. With `may_warn`, exit code 1 with a warning counts as success.
///
/// # Errors
/// If the command cannot be run, fails, or was terminated.
pub fn run(command: &[OsString], may_warn: bool, progress: &dyn Progress) -> Result<(f64, u64)> {
    let (program, args) = command.split_first().ok_or_else(|| anyhow!("no command"))?;
    let shown = || command.iter().map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ");
    let errors = tempfile::tempfile().context("a file for what it says")?;
    // The settings for a real member would make a client use TLS or a password with our server.
    let is_setting = |name: &str| name.starts_with("ETCDCTL_") && name != "ETCDCTL_API";
    let others = std::env::vars_os().filter(|(name, _)| !is_setting(&name.to_string_lossy()));
    let start = Instant::now();
    let mut child = Command::new(program)
        .env_clear()
        .envs(others)
        .args(args)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(errors.try_clone()?)
        .spawn()
        .with_context(|| format!("run {}", shown()))?;
    let (peak, done, pid) = (AtomicU64::new(0), AtomicBool::new(false), Pid::from_child(&child));
    let seconds = thread::scope(|scope| {
        scope.spawn(|| watch(pid, &peak, &done, progress));
        // Leave the process as a zombie until the `wait` below, so that `watch` cannot signal another process with
        // the same id.
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        let ended = retry_on_intr(|| waitid(WaitId::Pid(pid), options));
        let seconds = start.elapsed().as_secs_f64();
        done.store(true, Ordering::Relaxed);
        ended.map(|_| seconds)
    });
    let ended = child.wait().with_context(|| format!("wait for {}", shown()))?;
    let said = beginning(errors);
    let has_only_warned = may_warn && ended.code() == Some(1) && said.starts_with("warning:");
    if !ended.success() && !has_only_warned {
        progress.go_on()?;
        return Err(anyhow!("{} ended with {ended}: {}", shown(), said.trim()));
    }
    Ok((seconds?, peak.into_inner()))
}

/// Records the peak memory until `done` is set, and terminates the process if the caller cancels.
fn watch(pid: Pid, peak: &AtomicU64, done: &AtomicBool, progress: &dyn Progress) {
    let mut told = false;
    while !done.load(Ordering::Relaxed) {
        peak.fetch_max(anonymous(pid), Ordering::Relaxed);
        if !told && progress.interrupted() {
            told = true;
            // An error means that the process has already ended.
            let _ended = kill_process(pid, Signal::TERM);
        }
        thread::sleep(TICK);
    }
}

/// Returns the memory of a process in bytes, without mapped files, or 0 if the process has ended.
pub fn anonymous(pid: Pid) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    kib.unwrap_or_default() * 1024
}

/// Returns the first 2,000 bytes of a command's errors.
fn beginning(mut errors: File) -> String {
    let mut said = String::new();
    let read = errors.rewind().and_then(|()| errors.take(2000).read_to_string(&mut said));
    read.map(|_| said).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use etcdsnap_engine::progress::{Interrupted, Silent};

    use super::*;

    /// Cancels immediately.
    struct Stopped;

    impl Progress for Stopped {
        fn begin(&self, _stage: &'static str, _total_bytes: u64) {}
        fn advance(&self, _bytes: u64) {}
        fn interrupted(&self) -> bool {
            true
        }
    }

    fn words(words: &[&str]) -> Vec<OsString> {
        words.iter().map(OsString::from).collect()
    }

    #[test]
    fn a_command_that_fails_says_why() {
        assert!(run(&words(&["true"]), false, &Silent).is_ok());
        let failed = run(&words(&["sh", "-c", "echo no room >&2; exit 3"]), false, &Silent);
        let said = failed.unwrap_err().to_string();
        assert!(said.contains("no room") && said.contains("exit status: 3"), "{said}");
    }

    #[test]
    fn a_command_ends_when_the_caller_wants_to_stop() {
        let start = Instant::now();
        let stopped = run(&words(&["sleep", "600"]), false, &Stopped).unwrap_err();
        assert!(stopped.is::<Interrupted>(), "{stopped}");
        assert!(start.elapsed() < Duration::from_secs(60));
    }
}
