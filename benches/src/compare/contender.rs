//! A program that takes part in the comparison.

use std::{
    ffi::{OsStr, OsString},
    fs,
    path::{Path, PathBuf},
    time::Instant,
};

use anyhow::{Context as _, Result};
use etcdsnap_engine::progress::Progress;

use super::{
    cache::Cache,
    command::{Launch, Variables, run},
    measured::Measured,
    peers::Peer,
    saving::Output,
    server::{Member, Server},
};

/// The name of this program.
pub const OURS: &str = "etcdsnap";

/// The commands with which one program does a job.
#[derive(Clone, Debug)]
pub struct Contender {
    /// The name of the program.
    pub who: String,
    /// The version of another program; empty if it is unknown.
    pub version: String,
    /// The number of threads, if this program does not get all cores.
    pub threads: Option<usize>,
    /// The name and the words of a command that first unpacks the input.
    pub unpack: Option<(&'static str, Vec<OsString>)>,
    /// The commands to run, one after the other.
    pub commands: Vec<Vec<OsString>>,
    /// Files and directories that the commands create. They are removed before and after each run.
    pub outputs: Vec<PathBuf>,
    /// The snapshot that a `save` of this program creates. It is removed after each run.
    pub saved: Option<Output>,
    /// More environment variables for the commands.
    pub variables: Variables,
    /// A file that a command modifies, and where to copy it before each run. The copy is not timed.
    pub fresh: Option<(PathBuf, PathBuf)>,
    /// Whether exit code 1 with a warning counts as success.
    pub may_warn: bool,
    /// A last step after the commands, which is timed too.
    pub finish: Option<Finish>,
}

/// The last step of a job.
#[derive(Clone, Debug)]
pub enum Finish {
    /// Syncs this file, as etcdsnap does with its own output.
    Sync(PathBuf),
    /// Starts this server for each member, and waits until they serve.
    Serve(Peer, Vec<Member>, Until),
}

/// What to wait for after the start of the servers.
#[derive(Clone, Copy, Debug)]
pub enum Until {
    /// `/health` of the first member.
    Healthy,
    /// A write through the first member. Then, timed apart, until all members serve and have no compaction left.
    Written,
}

impl Contender {
    /// Creates a contender with a single command that creates no files.
    pub fn new(who: &str, command: Vec<OsString>) -> Self {
        Self {
            who: who.to_owned(),
            version: String::new(),
            threads: None,
            unpack: None,
            commands: vec![command],
            outputs: Vec::new(),
            saved: None,
            variables: Variables::default(),
            fresh: None,
            may_warn: false,
            finish: None,
        }
    }

    /// Whether this is etcdsnap.
    pub fn is_ours(&self) -> bool {
        self.who == OURS
    }

    /// Returns the name with the version or the number of threads.
    pub fn label(&self) -> String {
        let detail =
            self.threads.map_or(self.version.clone(), |count| format!("--threads {count}"));
        format!("{} {detail}", self.who).trim_end().to_owned()
    }

    /// Returns the same commands of this program with `count` threads.
    pub fn with_threads(&self, count: usize) -> Self {
        Self { threads: Some(count), ..self.clone() }.with(["--threads", &count.to_string()])
    }

    /// Adds a last step.
    pub fn finishing(self, finish: Finish) -> Self {
        Self { finish: Some(finish), ..self }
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

    /// Lets each restore of this program use a db file, which has no checksum and may have a WAL beside it.
    pub fn accepting_db_file(mut self) -> Self {
        let is_restore =
            |command: &&mut Vec<OsString>| command.get(1).is_some_and(|it| it == "restore");
        for command in self.commands.iter_mut().filter(is_restore) {
            command.extend(["--no-wal".into(), "--skip-hash-check".into()]);
        }
        self
    }

    /// Returns the subcommand of the first command, and what unpacks its input.
    pub fn subcommand(&self) -> String {
        let words = self.commands.first().into_iter().flatten().skip(1);
        let plain = words
            .map(|word| word.to_string_lossy())
            .take_while(|word| !word.starts_with('-') && !word.contains('/'));
        let after = self.unpack.iter().map(|(name, _)| format!("after {name}").into());
        plain.chain(after).collect::<Vec<_>>().join(" ")
    }

    /// Creates the state in which a run starts.
    ///
    /// # Errors
    /// If a file cannot be removed, copied, read or evicted.
    pub fn prepare(&self, inputs: &[&Path], cache: Cache) -> Result<()> {
        self.clear()?;
        if let Some((from, to)) = &self.fresh {
            if let Some(parent) = to.parent() {
                fs::create_dir_all(parent)?;
            }
            fs::copy(from, to).with_context(|| format!("copy {}", from.display()))?;
        }
        let fresh = self.fresh.as_ref().map(|(_, to)| to.as_path());
        // Otherwise the system could write the output of earlier runs during this one. It also evicts only clean pages.
        rustix::fs::sync();
        inputs.iter().copied().chain(fresh).try_for_each(|path| cache.prepare(path))
    }

    /// Runs the commands, and adds the results to `measured`.
    ///
    /// # Errors
    /// If a command cannot be run or fails, or if the caller cancels.
    pub fn run(&self, measured: &mut Measured, progress: &dyn Progress) -> Result<()> {
        let launch = Launch {
            may_warn: self.may_warn,
            variables: &self.variables.0,
            is_detached: self.saved.is_some(),
        };
        let (mut seconds, mut anonymous, mut stages) = (0.0, 0, Vec::new());
        for command in self.unpack.iter().map(|(_, words)| words).chain(&self.commands) {
            let ran = run(command, launch, progress)?;
            seconds += ran.seconds;
            anonymous = anonymous.max(ran.anonymous);
            stages.extend(ran.stages);
        }
        let start = Instant::now();
        let took = || start.elapsed().as_secs_f64();
        // The servers stop after the times were taken.
        let mut servers = Vec::new();
        match &self.finish {
            Some(Finish::Sync(path)) => fs::File::open(path)?.sync_all()?,
            Some(Finish::Serve(etcd, members, until)) => {
                servers =
                    members.iter().map(|one| Server::spawn(etcd, one)).collect::<Result<_>>()?;
                servers.first_mut().map_or(Ok(()), |first| match until {
                    Until::Healthy => first.wait_for_health(progress),
                    Until::Written => first.wait_for_write(progress),
                })?;
            }
            None => {}
        }
        let finished = took();
        if let Some(Finish::Serve(.., Until::Written)) = self.finish {
            for server in &mut servers {
                server.wait_for_health(progress)?;
                server.wait_for_compaction(progress)?;
            }
        }
        measured.seconds.push(seconds + finished);
        measured.starts.push(finished);
        measured.ends.push(seconds + took());
        measured.anonymous.push(anonymous);
        measured.stages.push(stages);
        Ok(())
    }

    /// Removes the outputs.
    ///
    /// # Errors
    /// If one exists and cannot be removed.
    pub fn clear(&self) -> Result<()> {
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
