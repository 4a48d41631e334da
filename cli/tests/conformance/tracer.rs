//! Builds `testdata/tracer.c`, and runs the program under it.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};

use crate::markdown::repository;
use crate::ours;
use crate::run::run;

/// The kinds of calls that change or sync something.
pub const CHANGES: &str = "create,write,sync,rename,mkdir,remove";

/// Which kinds of calls fail, and how.
#[derive(Clone, Copy, Default)]
pub struct Fault {
    pub kinds: &'static str,
    pub effect: &'static str,
}

#[derive(Debug)]
pub struct Call {
    pub kind: String,
    pub path: PathBuf,
    /// Whether the fault applies to such a call.
    pub counts: bool,
    pub failed: bool,
}

pub struct Traced {
    pub code: i32,
    /// Standard output, then standard error.
    pub said: String,
    pub calls: Vec<Call>,
}

pub struct Tracer(PathBuf);

impl Tracer {
    /// Returns whether the tracer works on this processor. If not, says that `tests` are skipped.
    pub fn is_supported(tests: &str) -> bool {
        let is_supported = cfg!(target_arch = "x86_64");
        if !is_supported {
            eprintln!("conformance: SKIPPED {tests}: the tracer needs x86-64");
        }
        is_supported
    }

    pub fn build(dir: &Path) -> Result<Self> {
        let (source, program) = (repository().join("testdata/tracer.c"), dir.join("tracer"));
        let ran = run(Command::new("cc").arg(source).arg("-o").arg(&program))?;
        ensure!(ran.code == Some(0), "{ran}");
        Ok(Self(program))
    }

    /// Runs `etcdsnap` in `dir` with a umask of 0. The `nth` call gets the fault; 0 means none.
    pub fn run(&self, dir: &Path, words: &str, fault: Fault, nth: usize) -> Result<Traced> {
        let log = self.0.with_extension("log");
        let mut command = Command::new("sh");
        command.args(["-c", "umask 0; exec \"$@\"", "sh"]).args([&self.0, &log]);
        command.args([fault.kinds, &nth.to_string(), fault.effect]);
        command.arg(ours::command().get_program()).args(words.split_whitespace()).current_dir(dir);
        command.env("TMPDIR", dir.join("tmp")).env("SOURCE_DATE_EPOCH", "1");
        let mut child =
            command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        if words.starts_with("serve ") {
            // It prints a line when it is ready, and saves when it ends.
            let out = child.stdout.as_mut().context("it is piped")?;
            if BufReader::new(out).read_line(&mut String::new())? > 0 {
                kill_process(Pid::from_child(&child), Signal::TERM)?;
            }
        }
        let output = child.wait_with_output()?;
        let calls = fs::read_to_string(log)?;
        let calls = calls.lines().filter_map(|line| {
            let (mark, rest) = line.split_once(' ')?;
            let (kind, path) = rest.split_once(' ')?;
            Some(Call {
                kind: kind.into(),
                path: path.into(),
                counts: mark != "-",
                failed: mark == "!",
            })
        });
        Ok(Traced {
            code: output.status.code().context("the tracer was killed")?,
            said: String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
            calls: calls.collect(),
        })
    }
}
