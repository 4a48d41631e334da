//! Runs a command, and measures its time and peak memory.

use std::{
    ffi::OsString,
    fmt,
    fs::File,
    io::{BufRead as _, BufReader, Seek as _},
    os::unix::process::CommandExt as _,
    process::{Command, Stdio},
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow};
use etcdsnap_engine::progress::Progress;
use procfs::process::Process;
use rustix::{
    io::retry_on_intr,
    process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid},
};

use super::stages::Event;

/// The interval at which to read the memory and to check for cancellation.
const TICK: Duration = Duration::from_millis(3);

/// Environment variables, whose values may be secret.
#[derive(Clone, Default)]
pub struct Variables(pub Vec<(String, OsString)>);

impl fmt::Debug for Variables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.iter().map(|(name, _)| name)).finish()
    }
}

/// How to run a command.
#[derive(Clone, Copy, Default)]
pub struct Launch<'l> {
    /// Whether exit code 1 with a warning counts as success.
    pub may_warn: bool,
    /// More environment variables.
    pub variables: &'l [(String, OsString)],
    /// Whether to keep Ctrl-C from the command. It would take that and our own signal for a request to end without cleaning up.
    pub is_detached: bool,
}

/// The measurements of one command.
#[derive(Debug)]
pub struct Ran {
    pub seconds: f64,
    /// The peak of memory in bytes.
    pub anonymous: u64,
    /// The stages that it has reported.
    pub stages: Vec<Event>,
}

/// Runs `command`. If the caller cancels, terminates the command.
///
/// # Errors
/// If the command cannot be run, fails, or was terminated.
pub fn run(command: &[OsString], launch: Launch<'_>, progress: &dyn Progress) -> Result<Ran> {
    let (program, args) = command.split_first().ok_or_else(|| anyhow!("no command"))?;
    let shown = || command.iter().map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ");
    let errors = tempfile::tempfile().context("a file for what it says")?;
    // The settings for a real member would make a client use TLS or a password with our server.
    let is_setting = |name: &str| name.starts_with("ETCDCTL_") && name != "ETCDCTL_API";
    let others = std::env::vars_os().filter(|(name, _)| !is_setting(&name.to_string_lossy()));
    let mut process = Command::new(program);
    if launch.is_detached {
        process.process_group(0);
    }
    let start = Instant::now();
    let mut child = process
        .env_clear()
        .envs(others)
        .envs(launch.variables.iter().cloned())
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
    let (said, stages) = read_errors(errors)?;
    let has_only_warned =
        launch.may_warn && ended.code() == Some(1) && said.starts_with("warning:");
    if !ended.success() && !has_only_warned {
        progress.go_on()?;
        return Err(anyhow!("{} ended with {ended}: {}", shown(), said.trim()));
    }
    Ok(Ran { seconds: seconds?, anonymous: peak.into_inner(), stages })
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
    let status = Process::new(pid.as_raw_nonzero().get()).and_then(|process| process.status());
    let kib = status.ok().and_then(|status| status.rssanon);
    kib.unwrap_or_default() * 1024
}

/// Splits a command's standard error into its first messages and the ends of its stages.
fn read_errors(mut errors: File) -> Result<(String, Vec<Event>)> {
    const MOST_BYTES: usize = 2000;

    errors.rewind()?;
    let (mut said, mut stages) = (String::new(), Vec::new());
    for line in BufReader::new(errors).split(b'\n') {
        let line = String::from_utf8_lossy(&line?).into_owned();
        match Event::parse(&line) {
            Some(event) => stages.extend(event.is_end().then_some(event)),
            None if said.len() < MOST_BYTES => said += &format!("{line:.MOST_BYTES$}\n"),
            None => {}
        }
    }
    Ok((said, stages))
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
        assert!(run(&words(&["true"]), Launch::default(), &Silent).is_ok());
        let failed =
            run(&words(&["sh", "-c", "echo no room >&2; exit 3"]), Launch::default(), &Silent);
        let said = failed.unwrap_err().to_string();
        assert!(said.contains("no room") && said.contains("exit status: 3"), "{said}");
    }

    #[test]
    fn a_command_ends_when_the_caller_wants_to_stop() {
        let start = Instant::now();
        let stopped = run(&words(&["sleep", "600"]), Launch::default(), &Stopped).unwrap_err();
        assert!(stopped.is::<Interrupted>(), "{stopped}");
        assert!(start.elapsed() < Duration::from_secs(60));
    }
}
