//! Finds the real programs to compare with, and runs them.
//!
//! Some of them write to their input (`etcdutl hashkv` commits a transaction), so each call gets its own copy.

use std::ffi::OsStr;
use std::fmt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use anyhow::{Context, Result, bail, ensure};
use etcdsnap_benches::compare::on_path;
use serde::Deserialize;
use serde_json::Value;

use crate::support::{
    declared::require,
    fixtures,
    machine::Ability,
    restore_flags::RestoreFlags,
    run::{Ran, run},
    suite::{flag, is_long},
};

/// A minor release line of etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Line {
    V34,
    V35,
    V36,
    V37,
}

impl Line {
    /// All supported lines, oldest first.
    pub const ALL: [Line; 4] = [Line::V34, Line::V35, Line::V36, Line::V37];

    /// Returns all lines in a long run, and otherwise `usual`. For slow tests that hardly depend on the line.
    pub fn swept(usual: &[Line]) -> Vec<Line> {
        if is_long() { Line::ALL.to_vec() } else { usual.to_vec() }
    }

    /// Returns the name of the folder in `target/peers`.
    pub fn folder(self) -> &'static str {
        match self {
            Line::V34 => "etcd-3.4",
            Line::V35 => "etcd-3.5",
            Line::V36 => "etcd-3.6",
            Line::V37 => "etcd-3.7",
        }
    }

    /// Returns the release to compare with. For 3.4, any patch is accepted.
    pub fn release(self) -> &'static str {
        match self {
            Line::V34 => "3.4.",
            Line::V35 => "3.5.37",
            Line::V36 => "3.6.18",
            Line::V37 => "3.7.5",
        }
    }

    /// Returns a short name for tests.
    pub fn tag(self) -> &'static str {
        match self {
            Line::V34 => "34",
            Line::V35 => "35",
            Line::V36 => "36",
            Line::V37 => "37",
        }
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.folder())
    }
}

/// The programs of a release line.
#[derive(Clone, Debug)]
pub struct Programs {
    pub etcd: PathBuf,
    pub etcdctl: PathBuf,
    /// The tool with `snapshot status` and `snapshot restore`, which is etcdctl in 3.4.
    pub etcdutl: PathBuf,
}

/// The programs that were found, or the reasons why not.
struct Found {
    lines: [Result<Programs, String>; 4],
    bbolt: Result<PathBuf, String>,
    kube_audit: Result<PathBuf, String>,
    kube: Result<Kube, String>,
}

/// The programs of Kubernetes.
#[derive(Clone, Debug)]
pub struct Kube {
    pub apiserver: PathBuf,
    pub controller_manager: PathBuf,
    pub kubectl: PathBuf,
}

fn found() -> &'static Found {
    static FOUND: OnceLock<Found> = OnceLock::new();
    FOUND.get_or_init(|| Found {
        lines: Line::ALL.map(find_line),
        bbolt: find_tool("bbolt"),
        kube_audit: find_tool("kube-audit"),
        kube: find_kube(),
    })
}

/// Returns `target/peers` of the workspace, or the directory from the environment.
fn peers_dir() -> PathBuf {
    if let Some(dir) = std::env::var_os("ETCDSNAP_PEERS") {
        return dir.into();
    }
    // CARGO_TARGET_TMPDIR is `tmp` in the current target directory.
    Path::new(env!("CARGO_TARGET_TMPDIR")).parent().unwrap_or(Path::new("target")).join("peers")
}

fn find_line(line: Line) -> Result<Programs, String> {
    let dir = peers_dir().join(line.folder());
    if dir.join("etcd").is_file() {
        let tool = if line == Line::V34 { "etcdctl" } else { "etcdutl" };
        return checked(
            line,
            Programs {
                etcd: dir.join("etcd"),
                etcdctl: dir.join("etcdctl"),
                etcdutl: dir.join(tool),
            },
        );
    }
    if let (Line::V34, Some(etcd), Some(etcdctl)) = (line, on_path("etcd"), on_path("etcdctl")) {
        return checked(line, Programs { etcd, etcdutl: etcdctl.clone(), etcdctl });
    }
    Err(format!("{line} is not in {} (testdata/peers/build makes it)", dir.display()))
}

/// Checks the versions, because other releases may behave differently.
fn checked(line: Line, programs: Programs) -> Result<Programs, String> {
    let ran =
        run(Command::new(&programs.etcd).arg("--version")).map_err(|error| format!("{error:#}"))?;
    let wanted = format!("etcd Version: {}", line.release());
    if ran.stdout_text().starts_with(&wanted) {
        return Ok(programs);
    }
    Err(format!(
        "{} is not {wanted} but {}",
        programs.etcd.display(),
        ran.stdout_text().lines().next().unwrap_or("silent")
    ))
}

/// The last release of 3.5 that skips the permission check after an alarm was raised.
pub const ETCD_3_5_35: &str = "etcd-3.5.35/etcd";
/// The last release of 3.7 that exits at the v2 requests of older servers.
pub const ETCD_3_7_3: &str = "etcd-3.7.3/etcd";

/// Finds a program by its path among the peers, or by its name if its directory has the same name.
fn find_tool(name: &str) -> Result<PathBuf, String> {
    let path = match name {
        "kubeadm" => peers_dir().join("kube-1.34/bin/kubeadm"),
        _ if name.contains('/') => peers_dir().join(name),
        _ => peers_dir().join(name).join(name),
    };
    if path.is_file() {
        Ok(path)
    } else {
        Err(format!("{name} is not at {} (testdata/peers/build makes it)", path.display()))
    }
}

/// Returns a program from the peers or from `PATH`.
pub fn tool(name: &str) -> Result<PathBuf> {
    require(name, |needs| needs.tools.contains(&name));
    find_tool(name).or_else(|missing| on_path(name).ok_or_else(|| anyhow::anyhow!("{missing}")))
}

/// Prefers the build from Go modules to conda-forge's older release.
fn find_kube() -> Result<Kube, String> {
    kube_release(36).or_else(|_| kube_release(34)).map_err(|missing| missing.to_string())
}

/// Returns the programs of Kubernetes 1.`minor`.
pub fn kube_release(minor: u32) -> Result<Kube> {
    require("that release of Kubernetes", |needs| needs.kube_release == Some(minor));
    let dir = peers_dir().join(format!("kube-1.{minor}"));
    let all = ["kube-apiserver", "kube-controller-manager", "kubectl"].map(|name| dir.join(name));
    let is_there = all.iter().all(|path| path.is_file());
    ensure!(is_there, "Kubernetes is not in {} (testdata/peers/build makes it)", dir.display());
    let [apiserver, controller_manager, kubectl] = all;
    Ok(Kube { apiserver, controller_manager, kubectl })
}

/// Returns the program that prints objects with the code of kubectl 1.36, without a server. It is the last one that
/// `testdata/peers/build --kube` builds, so [`kube`] is of that release too.
pub fn exact_kube() -> Result<PathBuf> {
    require("Kubernetes 1.36", |needs| needs.exact_kube);
    let path = peers_dir().join("kube-1.36/ask");
    ensure!(path.is_file(), "no {} (testdata/peers/build --kube makes it)", path.display());
    Ok(path)
}

/// These make the key and unpack the data for an API server.
const KUBE_TOOLS: &[&str] = &["openssl", "zstd"];

/// What a test needs.
#[derive(Clone, Debug, Default)]
pub struct Needs {
    pub lines: Vec<Line>,
    pub bbolt: bool,
    pub kube_audit: bool,
    /// Any release of Kubernetes that `testdata/peers/build` provides.
    pub kube: bool,
    /// Kubernetes 1.36, which wrote the fixtures, and whose output `etcdsnap` reproduces to the byte.
    pub exact_kube: bool,
    /// The minor version of a release of Kubernetes that only long runs install.
    pub kube_release: Option<u32>,
    /// Other programs, which [`tool`] finds.
    pub tools: Vec<&'static str>,
    /// Whether the test needs the feature `stores`.
    pub stores: bool,
    pub fixtures: bool,
    pub abilities: &'static [Ability],
}

impl Needs {
    pub fn lines(lines: &[Line]) -> Self {
        Needs { lines: lines.to_vec(), ..Needs::default() }
    }

    pub fn and_lines(self, lines: &[Line]) -> Self {
        Needs { lines: [&self.lines, lines].concat(), ..self }
    }

    pub fn and_bbolt(self) -> Self {
        Needs { bbolt: true, ..self }
    }

    pub fn and_kube_audit(self) -> Self {
        Needs { kube_audit: true, ..self }
    }

    pub fn and_kube(self) -> Self {
        Needs { kube: true, ..self }.and_tools(KUBE_TOOLS)
    }

    pub fn and_exact_kube(self) -> Self {
        Needs { exact_kube: true, ..self.and_kube() }
    }

    pub fn and_kube_release(self, minor: u32) -> Self {
        Needs { kube_release: Some(minor), ..self }.and_tools(KUBE_TOOLS)
    }

    pub fn and_abilities(self, abilities: &'static [Ability]) -> Self {
        Needs { abilities, ..self }
    }

    pub fn and_tools(self, tools: &[&'static str]) -> Self {
        Needs { tools: [&self.tools, tools].concat(), ..self }
    }

    pub fn and_fixtures(self) -> Self {
        Needs { fixtures: true, ..self }
    }

    /// Returns why the test cannot run here, whatever CI installs.
    pub fn unavailable(&self) -> Option<String> {
        let needs_server = !self.lines.is_empty() || self.kube || self.stores;
        if needs_server && flag("ETCDSNAP_NO_SERVERS") {
            return Some("it needs a server".to_owned());
        }
        if self.kube_release.is_some() && !is_long() {
            return Some("it only runs with ETCDSNAP_LONG=1".to_owned());
        }
        // Only long runs build that release.
        let exact = || exact_kube().err().filter(|_| self.exact_kube && !is_long());
        let lacking = self.abilities.iter().find_map(|ability| ability.missing());
        lacking.or_else(|| Some(exact()?.to_string()))
    }

    /// Lists the missing programs and files in one sentence.
    pub fn missing(&self) -> Option<String> {
        let lines = self.lines.iter().filter_map(|line| programs(*line).err());
        let others = [
            bbolt().err().filter(|_| self.bbolt),
            kube().err().filter(|_| self.kube),
            exact_kube().err().filter(|_| self.exact_kube),
            self.kube_release.and_then(|minor| kube_release(minor).err()),
        ];
        let tools = self.tools.iter().filter_map(|name| tool(name).err());
        let programs = lines.chain(others.into_iter().flatten()).chain(tools);
        let audit = found().kube_audit.as_ref().err().filter(|_| self.kube_audit).cloned();
        let lacks_stores = self.stores && !cfg!(feature = "stores");
        let stores = lacks_stores.then(|| "the feature etcdsnap/stores is off".to_owned());
        let fixtures = self.fixtures.then(fixtures::missing).flatten();
        let all =
            programs.map(|error| error.to_string()).chain(audit).chain(stores).chain(fixtures);
        let all: Vec<String> = all.collect();
        (!all.is_empty()).then(|| all.join("; "))
    }
}

/// Returns the programs of `line`.
pub fn programs(line: Line) -> Result<&'static Programs> {
    require(line.folder(), |needs| needs.lines.contains(&line));
    let [v34, v35, v36, v37] = &found().lines;
    let programs = match line {
        Line::V34 => v34,
        Line::V35 => v35,
        Line::V36 => v36,
        Line::V37 => v37,
    };
    programs.as_ref().map_err(|missing| anyhow::anyhow!("{missing}"))
}

/// Returns the programs of Kubernetes.
pub fn kube() -> Result<&'static Kube> {
    require("Kubernetes", |needs| needs.kube);
    found().kube.as_ref().map_err(|missing| anyhow::anyhow!("{missing}"))
}

/// The output of `snapshot status -w json`.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Status {
    pub hash: u32,
    pub revision: i64,
    /// Number of live keys from 3.6 on, and of pairs in all buckets before.
    pub total_key: u64,
    pub total_size: u64,
    /// Absent before 3.6.
    #[serde(default)]
    pub version: String,
}

/// A hash of the key space, and what it covers. Hashes are only comparable at equal revisions.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct HashKv {
    pub hash: u32,
    pub hash_revision: i64,
    /// −1 if the history was never compacted.
    pub compact_revision: i64,
}

/// Copies `file` to `copy.db`, which a program may modify. The copy exists as long as the guard.
pub fn own_copy(file: &Path) -> Result<tempfile::TempDir> {
    let dir = tempfile::tempdir()?;
    std::fs::copy(file, dir.path().join("copy.db"))
        .with_context(|| format!("copying {}", file.display()))?;
    Ok(dir)
}

/// Runs a tool of `line` with a copy of `file`, whose path replaces `"FILE"` in `args`.
pub fn ask(line: Line, file: &Path, args: &[&str]) -> Result<Ran> {
    let dir = own_copy(file)?;
    let copy = dir.path().join("copy.db");
    let args =
        args.iter().map(|arg| if *arg == "FILE" { copy.as_os_str() } else { OsStr::new(arg) });
    run(Command::new(&programs(line)?.etcdutl).env("ETCDCTL_API", "3").args(args))
}

/// Runs `snapshot status` with the tool of `line`.
pub fn status(line: Line, file: &Path) -> Result<Status> {
    let ran = ask(line, file, &["snapshot", "status", "FILE", "-w", "json"])?;
    ensure!(ran.code == Some(0), "{line} snapshot status: {ran}");
    serde_json::from_str(&ran.stdout_text()).with_context(|| format!("{line}: {ran}"))
}

/// Runs `hashkv` with etcdutl 3.7, because that of 3.6 panics if a live key has a lease. Revision 0 is the latest.
pub fn hashkv(file: &Path, revision: i64) -> Result<HashKv> {
    let revision = revision.to_string();
    let ran = ask(Line::V37, file, &["hashkv", "FILE", "--rev", &revision, "-w", "json"])?;
    ensure!(ran.code == Some(0), "etcdutl hashkv --rev {revision}: {ran}");
    serde_json::from_str(&ran.stdout_text()).with_context(|| format!("etcdutl hashkv: {ran}"))
}

/// Returns the path of bbolt's program.
pub fn bbolt() -> Result<&'static Path> {
    require("bbolt", |needs| needs.bbolt);
    found().bbolt.as_deref().map_err(|missing| anyhow::anyhow!("{missing}"))
}

/// Reads an audit log as API servers do, and returns how many events it has.
pub fn audit_events(file: &Path) -> Result<usize> {
    require("kube-audit", |needs| needs.kube_audit);
    let program = found().kube_audit.as_ref().map_err(|missing| anyhow::anyhow!("{missing}"))?;
    let ran = run(Command::new(program).arg(file))?;
    ensure!(ran.code == Some(0), "{ran}");
    Ok(ran.stdout_text().trim().parse()?)
}

/// Runs `bbolt check`, which may crash after it has printed OK. Returns an error if it finds something.
pub fn bbolt_check(file: &Path) -> Result<()> {
    let dir = own_copy(file)?;
    let ran = run(Command::new(bbolt()?).arg("check").arg(dir.path().join("copy.db")))?;
    if ran.code == Some(0) && ran.stdout_text().trim() == "OK" {
        return Ok(());
    }
    bail!("bbolt check: {ran}")
}

/// Runs `snapshot restore` with the tool of `line`.
pub fn restore(line: Line, snapshot: &Path, flags: &RestoreFlags) -> Result<Ran> {
    let dir = own_copy(snapshot)?;
    run(Command::new(&programs(line)?.etcdutl)
        .env("ETCDCTL_API", "3")
        .args(["snapshot", "restore"])
        .arg(dir.path().join("copy.db"))
        .args(flags.args()))
}

/// Runs `etcdctl` of `line` with a live server, and returns its JSON.
pub fn etcdctl(line: Line, endpoint: &str, user: Option<&str>, args: &[&OsStr]) -> Result<Value> {
    let mut command = Command::new(&programs(line)?.etcdctl);
    command.env("ETCDCTL_API", "3").args(["--endpoints", endpoint, "-w", "json"]);
    if let Some(user) = user {
        command.args(["--user", user]);
    }
    let ran = run(command.args(args))?;
    ensure!(ran.code == Some(0), "{line} etcdctl {args:?}: {ran}");
    // `snapshot save` prints text in every format.
    Ok(serde_json::from_str(&ran.stdout_text()).unwrap_or(Value::Null))
}
