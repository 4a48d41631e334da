//! Lists the running processes of a program, and the dbs that etcd has open.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::Node;
use crate::base::os::MetadataExt as _;

/// A running program.
pub(super) struct Process {
    pub arguments: Vec<String>,
    /// The service that it belongs to, with `.service`.
    pub unit: Option<String>,
}

/// The processes of `program` that systemd has started. Any user or Pod may run a program of that name.
pub(super) fn services(program: &str) -> Vec<Process> {
    let read = |directory: &Path| {
        // The kernel shortens the name.
        let name = fs::read_to_string(directory.join("comm")).ok()?;
        if name.trim_end() != program.get(..15).unwrap_or(program) {
            return None;
        }
        let (line, groups) = (
            fs::read_to_string(directory.join("cmdline")).ok()?,
            fs::read_to_string(directory.join("cgroup")).ok()?,
        );
        let of_system = groups.lines().filter(|line| !line.contains("/user.slice/"));
        Some(Process {
            arguments: line.split_terminator('\0').skip(1).map(str::to_owned).collect(),
            unit: of_system
                .filter_map(|line| line.rsplit('/').next())
                .find(|name| name.ends_with(".service"))
                .map(str::to_owned),
        })
    };
    let all = fs::read_dir("/proc").into_iter().flatten().flatten();
    all.filter_map(|entry| read(&entry.path())).filter(|process| process.unit.is_some()).collect()
}

/// Whether a service of this machine runs `program`.
pub fn is_running(program: &str) -> bool {
    !services(program).is_empty()
}

/// A db that a process named etcd has open.
pub(super) struct OpenDb {
    /// Its path as that process sees it.
    pub path: PathBuf,
    pub is_deleted: bool,
    /// The link in `/proc` through which it can be read.
    link: PathBuf,
    /// The control groups of the process.
    groups: String,
}

impl OpenDb {
    pub fn is_of_unit(&self, unit: &str) -> bool {
        self.groups.lines().any(|line| line.ends_with(&format!("/{unit}.service")))
    }
}

pub(super) fn open_dbs() -> Vec<OpenDb> {
    let mut all = Vec::new();
    for process in fs::read_dir("/proc").into_iter().flatten().flatten().map(|entry| entry.path()) {
        if !fs::read(process.join("comm")).is_ok_and(|name| name == b"etcd\n") {
            continue;
        }
        let links = fs::read_dir(process.join("fd")).into_iter().flatten().flatten();
        for link in links.map(|entry| entry.path()) {
            let Ok(target) = fs::read_link(&link) else { continue };
            let is_deleted = target.ends_with("snap/db (deleted)");
            if is_deleted || target.ends_with("snap/db") {
                let groups = fs::read_to_string(process.join("cgroup")).unwrap_or_default();
                all.push(OpenDb { path: target.with_file_name("db"), is_deleted, link, groups });
            }
        }
    }
    all
}

impl Node {
    /// If this node's etcd serves from a db that was deleted: the link in `/proc` through which that db can still be opened.
    pub fn deleted_db(&self) -> Option<PathBuf> {
        let device = self.data_dir.ancestors().find_map(|it| it.metadata().ok())?.dev();
        let is_own = |db: &OpenDb| match &self.unit {
            Some(unit) => db.is_of_unit(unit),
            // A static pod has no unit, and its paths are those in its container.
            None => {
                db.path.ends_with("member/snap/db")
                    && !db.groups.contains("/user.slice/")
                    && db.link.metadata().is_ok_and(|file| file.dev() == device)
            }
        };
        let mut deleted = open_dbs().into_iter().filter(|db| db.is_deleted && is_own(db));
        match (deleted.next(), deleted.next()) {
            (Some(only), None) => Some(only.link),
            _ => None,
        }
    }
}

/// The last value of `flag` among `arguments`.
pub(super) fn value<'a>(arguments: &'a [String], flag: &str) -> Option<&'a str> {
    arguments.iter().enumerate().rev().find_map(|(at, word)| match word.strip_prefix(flag)? {
        "" => arguments.get(at + 1).map(String::as_str),
        rest => rest.strip_prefix('='),
    })
}
