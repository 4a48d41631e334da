//! Runs `doctor` and the commands that it prints, in a shell and with the real programs.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use crate::support::{
    gateway::{list, text},
    ours,
    peers::{Line, programs},
    run::{Ran, run},
    server::{Member, Spec, free_url, tied},
};

/// How a member is started on its own node.
const START: &str = "systemctl start etcd";

/// The beginning of the first command that creates a new cluster.
const OURS: &str = "etcdsnap recover ";

/// The situation of the steps for one member of a running cluster.
pub const OTHERS_RUN: &str = "only if the other members still run";

/// The answer of `doctor -w json`.
#[derive(Clone, Debug)]
pub struct Advice {
    pub ran: Ran,
    pub verdict: String,
    pub recover_from: Option<PathBuf>,
    pub quorum: Quorum,
    /// The dirs that count for the majority.
    pub counting: Vec<PathBuf>,
    pub codes: Vec<String>,
    /// The steps if no other member runs.
    pub next: Vec<Next>,
    /// The paths that lack something, each with the path that has it.
    pub lacking: Vec<(PathBuf, PathBuf)>,
    /// The paths whose revision is lower than that of the recovered data.
    pub behind: Vec<PathBuf>,
    /// The paths whose WAL ends with entries that a later leader replaced.
    pub overruled: Vec<PathBuf>,
    /// The files to move away before a server starts, if `doctor` lists any.
    pub in_the_way: Option<Vec<PathBuf>>,
}

/// Number of voters, how many of them were given, and how many of these are intact; zeros if unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quorum {
    pub voters: usize,
    pub here: usize,
    pub intact: usize,
}

/// A step.
#[derive(Clone, Debug)]
pub struct Next {
    pub why: String,
    /// `None` if the step has no command.
    pub command: Option<String>,
}

/// Runs `doctor` with these paths.
pub fn doctor(paths: &[impl AsRef<Path>]) -> Result<Advice> {
    let mut args: Vec<OsString> = ["doctor", "-w", "json"].map(OsString::from).to_vec();
    args.extend(paths.iter().map(|path| path.as_ref().as_os_str().to_owned()));
    let ran = ours::etcdsnap(&args)?;
    let said: Value = serde_json::from_slice(&ran.stdout).with_context(|| format!("{ran}"))?;
    let count = |value: &Value| -> Result<usize> {
        match value {
            Value::Null => Ok(0),
            Value::Array(all) => Ok(all.len()),
            other => Ok(usize::try_from(other.as_u64().context("not a count")?)?),
        }
    };
    let quorum = &said["quorum"];
    let quorum = Quorum {
        voters: count(&quorum["voters"]).with_context(|| format!("quorum.voters: {ran}"))?,
        here: count(&quorum["here"]).with_context(|| format!("quorum.here: {ran}"))?,
        intact: count(&quorum["intact"]).with_context(|| format!("quorum.intact: {ran}"))?,
    };
    let next = |next: &Value| Next {
        why: text(&next["why"]),
        command: next["command"].as_str().map(str::to_owned).filter(|line| !line.is_empty()),
    };
    Ok(Advice {
        verdict: text(&said["verdict"]),
        recover_from: said["recoverFrom"].as_str().map(PathBuf::from),
        quorum,
        counting: list(&said["members"])
            .iter()
            .filter(|one| one["counts"] == true)
            .map(|one| text(&one["path"]).into())
            .collect(),
        codes: list(&said["findings"]).iter().map(|finding| text(&finding["code"])).collect(),
        next: list(&said["next"])
            .iter()
            .filter(|step| !text(&step["onlyIf"]).starts_with(OTHERS_RUN))
            .map(next)
            .collect(),
        lacking: list(&said["lacking"])
            .iter()
            .map(|one| (text(&one["path"]).into(), text(&one["heldBy"]).into()))
            .collect(),
        behind: list(&said["members"])
            .iter()
            .filter(|one| one["revisionsBehind"].as_u64() > Some(0))
            .map(|one| text(&one["path"]).into())
            .collect(),
        overruled: list(&said["recovery"]["ledger"])
            .iter()
            .filter(|part| part["status"] == "overruled")
            .map(|part| text(&part["input"]).into())
            .collect(),
        in_the_way: in_the_way(&String::from_utf8_lossy(&ran.stdout)),
        ran,
    })
}

/// Returns the files that a finding lists because a server starts without them. Their names have no spaces here.
fn in_the_way(answer: &str) -> Option<Vec<PathBuf>> {
    let (_, files) = answer.split_once("etcd starts once these files are moved away: ")?;
    let (files, _) = files.split_once('"')?;
    Some(files.split(' ').map(PathBuf::from).collect())
}

impl Advice {
    /// Returns the commands in order.
    pub fn commands(&self) -> impl Iterator<Item = &str> {
        self.next.iter().filter_map(|next| next.command.as_deref())
    }

    /// Returns whether the first step is to start members on their own nodes.
    pub fn starts(&self) -> bool {
        let first = self.next.first();
        first.is_some_and(|first| first.why.to_lowercase().contains("start"))
            && self.before_start().is_some()
    }

    /// Returns the commands to run before the members are started on their nodes, or `None` if they are not started.
    pub fn before_start(&self) -> Option<Vec<&str>> {
        let before: Vec<&str> =
            self.commands().take_while(|line| *line != START && !line.starts_with(OURS)).collect();
        (self.commands().nth(before.len()) == Some(START)).then_some(before)
    }

    /// Returns whether the first step is to create a new cluster, after a look at files that may have more data.
    pub fn recovers(&self) -> bool {
        let first = self.commands().find(|line| !line.starts_with("etcdsnap doctor "));
        first.is_some_and(|line| line.starts_with(OURS)) && !self.recovery().is_empty()
    }

    /// Returns whether the first step is to find missing logs, and the next one creates a new cluster without them.
    pub fn asks_for_logs(&self) -> bool {
        let mut commands = self.commands();
        commands.next().is_some_and(|line| line.contains(" --wal-dir "))
            && commands.next().is_some_and(|line| line.starts_with(OURS))
    }

    /// Returns the commands that create a new cluster.
    pub fn recovery(&self) -> Vec<&str> {
        self.commands().skip_while(|line| !line.starts_with(OURS)).collect()
    }

    /// Returns the commands that replace lost members after the others have started.
    pub fn replacement(&self) -> Vec<&str> {
        let commands: Vec<&str> = self.commands().collect();
        let started = commands.iter().rposition(|line| *line == START).map_or(0, |at| at + 1);
        let behind = commands.into_iter().skip(started);
        behind.take_while(|line| !line.starts_with(OURS)).collect()
    }
}

/// An environment for commands: an empty working directory, and a `PATH` with the programs of one version.
pub struct Desk {
    line: Line,
    dir: PathBuf,
    path: OsString,
}

impl Desk {
    pub fn new(line: Line, place: &Path) -> Result<Self> {
        let (dir, bin) = (place.join("desk"), place.join("bin"));
        fs::create_dir_all(&dir)?;
        fs::create_dir_all(&bin)?;
        let programs = programs(line)?;
        for (name, program) in [
            ("etcdsnap", Path::new(ours::command().get_program())),
            ("etcd", &programs.etcd),
            ("etcdctl", &programs.etcdctl),
        ] {
            std::os::unix::fs::symlink(program, bin.join(name))?;
        }
        let mut path = bin.into_os_string();
        path.push(format!(":{}", crate::support::declared::path()));
        Ok(Desk { line, dir, path })
    }

    fn set(&self, command: &mut Command) {
        // Syncing and slow hashes would only cost time here.
        command
            .current_dir(&self.dir)
            .env("PATH", &self.path)
            .env("ETCD_UNSAFE_NO_FSYNC", "true")
            .env("ETCD_BCRYPT_COST", "4");
    }

    /// Runs a command, which may fail.
    pub fn output(&self, line: &str) -> Result<Ran> {
        let finds_etcd = line.split(" -").next() == Some("etcdsnap doctor");
        ensure!(
            !(finds_etcd || line.contains("etcdsnap node") || line.contains("--apply")),
            "{line} would act on this machine's etcd"
        );
        let mut shell = Command::new("sh");
        self.set(&mut shell);
        run(shell.args(["-e", "-c", line]))
    }

    /// Runs a command and waits for it.
    pub fn run(&self, line: &str) -> Result<()> {
        let ran = self.output(line)?;
        // A record that is damaged at the end of a log may have been a write. The caller's ledger judges what is served.
        let names_loss = ran.stdout.starts_with(b"RECOVERED WITH LOSS");
        let may_lack_last_writes = ran.stdout.starts_with(b"RECOVERED WITH POSSIBLE DATA LOSS")
            && ["[wal-behind]", "[torn-wal]", "[no-majority]"]
                .iter()
                .any(|code| ran.stdout_text().contains(code));
        // Advice may ask for the snapshot of a corrupt or diverged member, as evidence.
        let is_suspect = ran.stderr_text().contains("does not count as a backup and nothing");
        let expected = names_loss || may_lack_last_writes || is_suspect;
        ensure!(ran.code == Some(i32::from(expected)), "{ran}");
        Ok(())
    }

    /// Starts the server for a command line.
    pub fn serve(&self, line: &str) -> Result<Member> {
        // A member that never ran gets etcd's usual address, which other tests and programs may use.
        let line = &format!("{line} ").replace("http://127.0.0.1:2379 ", &(free_url()? + " "));
        // Let a shell split the words, one per line. No flag has a value with a line break.
        let words = run(Command::new("sh").args(["-c", &format!("printf '%s\\n' {line}")]))?;
        let words = words.stdout_text();
        let value = |flag: &str| -> Result<String> {
            let mut words = words.lines();
            words.find(|word| *word == flag).with_context(|| format!("no {flag} in {line}"))?;
            let word = words.next().with_context(|| format!("no value of {flag} in {line}"))?;
            Ok(word.to_owned())
        };
        let data_dir = self.dir.join(value("--data-dir")?);
        let peer_url = value("--initial-advertise-peer-urls")?;
        let client_url = value("--advertise-client-urls")?;
        let mut spec = Spec::single(self.line, &data_dir, &peer_url);
        spec.name = value("--name")?;
        let mut shell = tied(Path::new("/bin/sh"));
        self.set(&mut shell);
        shell.args(["-c", &format!("exec {line}")]);
        Member::spawn_command(spec, client_url, shell)
    }

    /// Runs commands in order and starts every server in them. Returns the members after they have become healthy.
    pub fn follow(&self, commands: &[&str]) -> Result<Vec<Member>> {
        let mut members = Vec::new();
        for command in commands {
            if command.starts_with("etcd ") {
                members.push(self.serve(command).with_context(|| (*command).to_owned())?);
            } else {
                self.run(command)?;
            }
        }
        if members.is_empty() {
            bail!("no command starts a server: {commands:#?}");
        }
        members.iter_mut().try_for_each(Member::wait_until_healthy)?;
        Ok(members)
    }
}
