//! Reads and writes the records in `testdata/released`.
//!
//! `ETCDSNAP_BLESS` has no effect here, and a record that exists is never written: a release does not change.

use std::{
    env,
    fs::{self, File},
    io::Write as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use crate::{
    support::host_guard::guard_host,
    support::program::{ETCDSNAP, guarded_command},
    support::sweep::sampled,
};

/// The passphrase of the stored files.
pub const PASSPHRASE: &str = "released";

pub fn testdata() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../testdata")
}

/// A directory of records, named after the commit of its release.
pub struct Release(pub &'static str);

/// The release whose interfaces are recorded.
pub const LAST: Release = Release("5d2552d");

/// The releases whose stored files are recorded, the oldest first. Release 0.1.0 wrote only the formats of etcd.
pub const RELEASES: [Release; 8] = [
    Release("7475492"),
    Release("68d30ab"),
    Release("35720b8"),
    Release("207240a"),
    Release("42d8be2"),
    Release("57ba02f"),
    Release("8bd0ec4"),
    LAST,
];

/// The releases that write continuous archives.
pub fn with_archives() -> &'static [Release] {
    &RELEASES[1..]
}

/// The releases that have `save DIR/`, revisions in the index of a compressed snapshot, and notes in an archive.
pub fn with_nightly_jobs() -> &'static [Release] {
    &RELEASES[2..]
}

/// The releases that have node files and the commands for a node.
pub fn with_nodes() -> &'static [Release] {
    &RELEASES[3..]
}

/// The releases that mark the id of a new cluster, have a record of tokens, and store the states of SHA-256.
pub fn with_marks() -> &'static [Release] {
    &RELEASES[4..]
}

/// The releases that keep a backup under another name when a lower revision replaces it.
pub fn with_kept_backups() -> &'static [Release] {
    &RELEASES[6..]
}

/// The releases that derive the IDs of a restored cluster from its data, and mark salvaged, redacted and suspect backups.
pub fn with_marked_backups() -> &'static [Release] {
    &RELEASES[7..]
}

/// Returns the oldest and the newest of the `releases` in the default tests, and all of them in the gate.
pub fn sample(releases: &[Release]) -> impl Iterator<Item = &Release> {
    sampled(releases.len().max(2) - 1, releases)
}

impl Release {
    pub fn path(&self, name: &str) -> PathBuf {
        testdata().join("released").join(self.0).join(name)
    }

    /// Returns the lines of a record without its comments. A missing or empty record fails the test.
    pub fn lines(&self, name: &str) -> Vec<String> {
        let text = fs::read_to_string(self.path(name));
        let text = text.unwrap_or_else(|error| panic!("{}/{name}: {error}", self.0));
        let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        let lines = Vec::from_iter(lines.map(str::to_owned));
        assert!(!lines.is_empty(), "{}/{name} is empty", self.0);
        lines
    }

    /// Writes the record `name` if it is missing and `ETCDSNAP_RECORD` names the program of this release.
    pub fn record(&self, name: &str, lines: impl FnOnce(&Program) -> Vec<String>) {
        let Some(program) = env::var_os("ETCDSNAP_RECORD") else { return };
        if self.path(name).exists() {
            return;
        }
        let program = Program(program.into());
        let version = program.command(&testdata()).arg("--version").output().unwrap().stdout;
        let version = String::from_utf8(version).unwrap();
        assert!(version.contains(&format!("(commit {}", self.0)), "{version} is not {}", self.0);
        let text = lines(&program).join("\n") + "\n";
        File::create_new(self.path(name)).unwrap().write_all(text.as_bytes()).unwrap();
    }

    /// Fails the test with all `breaks`, if there are any.
    pub fn assert_kept(&self, breaks: &[String]) {
        assert!(
            breaks.is_empty(),
            "this breaks the release {}; if that is deliberate, list it in testdata/released/breaks.txt:\n{}",
            self.0,
            breaks.join("\n")
        );
    }
}

/// A build of `etcdsnap`.
pub struct Program(PathBuf);

impl Program {
    pub fn today() -> Self {
        Self(ETCDSNAP.into())
    }

    /// Prepares a run in `dir` that does not depend on the variables or the tools of this machine.
    pub fn command(&self, dir: &Path) -> Command {
        let mut command = guarded_command(&self.0);
        command.current_dir(dir).stdin(Stdio::null()).env_clear();
        command.env("PATH", dir.join("bin")).env("TMPDIR", env::temp_dir());
        guard_host(&mut command).env("ETCDSNAP_PASSPHRASE", PASSPHRASE);
        command
    }
}

#[test]
fn every_directory_of_records_is_a_release() {
    let entries = fs::read_dir(testdata().join("released")).unwrap().map(Result::unwrap);
    let dirs = entries.filter(|entry| entry.path().is_dir() && entry.file_name() != "inputs");
    let mut found = Vec::from_iter(dirs.map(|entry| entry.file_name().into_string().unwrap()));
    let mut known = RELEASES.map(|release| release.0);
    found.sort();
    known.sort_unstable();
    assert_eq!(found, known);
}
