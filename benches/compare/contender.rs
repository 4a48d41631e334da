//! A program that takes part in the comparison.

use std::{
    ffi::{OsStr, OsString},
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use etcdsnap_engine::progress::Progress;

use super::{command::run, measured::Measured};

/// The commands with which one program does a job.
#[derive(Clone, Debug)]
pub struct Contender {
    /// The name of the program.
    pub who: String,
    /// The commands to run, one after the other.
    pub commands: Vec<Vec<OsString>>,
    /// Files and directories that the commands create. They are removed before and after each run.
    pub outputs: Vec<PathBuf>,
    /// A file that a command modifies, and where to copy it before each run. The copy is not timed.
    pub fresh: Option<(PathBuf, PathBuf)>,
    /// Whether exit code 1 with a warning counts as success.
    pub may_warn: bool,
}

impl Contender {
    /// Creates a contender with a single command that creates no files.
    pub fn new(who: &str, command: Vec<OsString>) -> Self {
        Self {
            who: who.to_owned(),
            commands: vec![command],
            outputs: Vec::new(),
            fresh: None,
            may_warn: false,
        }
    }

    /// Adds the files and directories that the commands create.
    pub fn making(mut self, outputs: Vec<PathBuf>) -> Self {
        self.outputs = outputs;
        self
    }

    /// Appends `args` to each command.
    pub fn with<W: AsRef<OsStr>>(mut self, args: impl IntoIterator<Item = W> + Clone) -> Self {
        for command in &mut self.commands {
            command.extend(args.clone().into_iter().map(|arg| arg.as_ref().to_owned()));
        }
        self
    }

    /// Returns the subcommand of the first command.
    pub fn subcommand(&self) -> String {
        let words = self.commands.first().into_iter().flatten().skip(1);
        let plain = words
            .map(|word| word.to_string_lossy())
            .take_while(|word| !word.starts_with('-') && !word.contains('/'));
        plain.collect::<Vec<_>>().join(" ")
    }

    /// Runs the commands with `inputs` in the page cache, and adds the results to `measured`.
    ///
    /// # Errors
    /// If a command cannot be run or fails, or if the caller cancels.
    pub fn run(
        &self,
        inputs: &[&Path],
        measured: &mut Measured,
        progress: &dyn Progress,
    ) -> Result<()> {
        self.clear()?;
        if let Some((from, to)) = &self.fresh {
            if let Some(parent) = to.parent() {
                fs::create_dir_all(parent)?;
            }
            fs::copy(from, to).with_context(|| format!("copy {}", from.display()))?;
        }
        let fresh = self.fresh.as_ref().map(|(_, to)| to.as_path());
        for read in inputs.iter().copied().chain(fresh) {
            warm(read).with_context(|| format!("read {}", read.display()))?;
        }
        // Otherwise the system could write the output of earlier runs during this one.
        rustix::fs::sync();
        let (mut seconds, mut anonymous) = (0.0, 0);
        for command in &self.commands {
            let (took, peak) = run(command, self.may_warn, progress)?;
            seconds += took;
            anonymous = anonymous.max(peak);
        }
        measured.seconds.push(seconds);
        measured.anonymous.push(anonymous);
        self.clear()
    }

    fn clear(&self) -> Result<()> {
        for output in &self.outputs {
            let removed =
                if output.is_dir() { fs::remove_dir_all(output) } else { fs::remove_file(output) };
            match removed {
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                    return Err(error).with_context(|| format!("remove {}", output.display()));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Reads a file to load it into the page cache.
fn warm(path: &Path) -> std::io::Result<()> {
    std::io::copy(&mut fs::File::open(path)?, &mut std::io::sink()).map(drop)
}
