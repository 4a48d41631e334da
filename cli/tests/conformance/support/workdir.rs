//! A directory in which a test types commands into a shell, as a user would.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::support::{
    ours,
    run::{Ran, run},
};

/// A working directory and variables. `etcdsnap` is the program under test.
pub struct Desk {
    pub dir: PathBuf,
    pub variables: Vec<(&'static str, String)>,
}

impl Desk {
    pub fn new(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), variables: Vec::new() }
    }

    /// Runs `script`, which stops at the first command that fails.
    pub fn run(&self, script: &str) -> Result<Ran> {
        let script = format!("etcdsnap() {{ \"$PROGRAM\" \"$@\"; }}; {script}");
        let mut command = Command::new("bash");
        command.args(["-eo", "pipefail", "-c", &script]).current_dir(&self.dir);
        run(command.env("PROGRAM", ours::command().get_program()).envs(self.variables.clone()))
    }

    /// Runs `script`, which must end with `code` and print all `words`. Returns its standard output.
    pub fn expect(&self, script: &str, code: i32, words: &[&str]) -> Result<String> {
        let ran = self.run(script)?;
        let said = ran.stdout_text() + &ran.stderr_text();
        let has_words = words.iter().all(|word| said.contains(word));
        ensure!(ran.code == Some(code) && has_words, "wanted {code} and {words:?}: {ran}");
        Ok(ran.stdout_text())
    }

    /// Runs `script`, which must succeed.
    pub fn ok(&self, script: &str) -> Result<String> {
        self.expect(script, 0, &[])
    }

    /// Runs a command of `etcdsnap` that must succeed, and returns its JSON.
    pub fn json(&self, words: &str) -> Result<Value> {
        self.json_with_code(words, 0)
    }

    /// Runs a command of `etcdsnap` that must exit with `code`, and returns its JSON.
    pub fn json_with_code(&self, words: &str, code: i32) -> Result<Value> {
        Ok(serde_json::from_str(&self.expect(&format!("etcdsnap {words} -w json"), code, &[])?)?)
    }

    /// Changes the byte of a file that `at` chooses from its length.
    pub fn flip(&self, name: &str, at: impl Fn(usize) -> usize) -> Result<()> {
        let path = self.dir.join(name);
        let (mut bytes, modified) = (std::fs::read(&path)?, path.metadata()?.modified()?);
        let at = at(bytes.len());
        *bytes.get_mut(at).context("a byte")? ^= 0x04;
        std::fs::write(&path, bytes)?;
        // A failing disk does not change the time of a file.
        Ok(std::fs::File::open(path)?.set_modified(modified)?)
    }
}
