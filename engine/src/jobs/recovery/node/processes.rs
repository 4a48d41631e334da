//! Lists the running processes of a program.

use std::{fs, path::Path};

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

/// The last value of `flag` among `arguments`.
pub(super) fn value<'a>(arguments: &'a [String], flag: &str) -> Option<&'a str> {
    arguments.iter().enumerate().rev().find_map(|(at, word)| match word.strip_prefix(flag)? {
        "" => arguments.get(at + 1).map(String::as_str),
        rest => rest.strip_prefix('='),
    })
}
