//! Finds out how a process has failed, according to systemd or the container runtime.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::output;

/// The way in which a process has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProcessExit {
    Code(i32),
    Signal {
        number: i32,
        memory_limit_bytes: Option<u64>,
    },
    OutOfMemory,
    /// systemd has ended it, because it took too long to start or to stop.
    Timeout,
    /// Another command of its unit has failed, such as `ExecStartPre`.
    OtherCommand(String),
}

impl ProcessExit {
    /// Interprets the exit code of a container, which is 128 + N after signal N. Returns `None` if
    /// the container has succeeded.
    pub(super) fn of_container(exit_code: i32, reason: &str) -> Option<Self> {
        Some(match exit_code {
            _ if reason == "OOMKilled" => Self::OutOfMemory,
            0 => return None,
            129..=192 => Self::Signal { number: exit_code - 128, memory_limit_bytes: None },
            _ => Self::Code(exit_code),
        })
    }

    /// Finds the last failure in systemd's own messages about a unit.
    pub(super) fn in_journal(journal: &str, memory_limit_bytes: Option<u64>) -> Option<Self> {
        journal.lines().rev().find_map(|line| {
            if let Some((_, result)) = line.split_once("Failed with result ") {
                return Self::of_unit_result(result.trim_matches(['\'', '.']));
            }

            let (process, details) = line.split_once(" process exited, code=")?;
            if process.ends_with("Control") {
                return Some(Self::OtherCommand(String::new()));
            }
            let (code, status) = details.split_once(", status=")?;
            let number = status.split('/').next()?.parse().ok()?;
            Some(match code {
                "exited" => Self::Code(number),
                _ => Self::Signal { number, memory_limit_bytes },
            })
        })
    }

    /// Finds the command that has failed in the `ExecStartPre` property of a unit.
    pub(super) fn of_exec_start_pre(property: &str) -> Option<Self> {
        property.lines().find_map(|command| {
            let field = |name: &str| command.split(" ; ").find_map(|it| it.strip_prefix(name));
            let has_failed = field("ignore_errors=")? == "no"
                && field("code=")? != "(null)"
                && !field("status=")?.starts_with('0');
            has_failed.then_some(Self::OtherCommand(field("argv[]=")?.to_owned()))
        })
    }

    /// Translates those values of a unit's `Result` that say more than its exit status.
    pub(super) fn of_unit_result(result: &str) -> Option<Self> {
        match result {
            "oom-kill" => Some(Self::OutOfMemory),
            "timeout" => Some(Self::Timeout),
            _ => None,
        }
    }

    /// Returns whether the process did not exit by itself, so that its log does not show the cause.
    pub fn was_killed(&self) -> bool {
        !matches!(self, Self::Code(_))
    }
}

/// Formats the rest of a sentence that begins with the name of the process.
impl fmt::Display for ProcessExit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::OtherCommand(ref command) if command.is_empty() => f.write_str(
                "was held up by a failure of another command in its unit, such as ExecStartPre",
            ),
            Self::OtherCommand(ref command) => {
                write!(f, "was not started, because ExecStartPre has failed: {command}")
            }
            Self::Code(code) => write!(f, "has exited with code {code}"),
            Self::Signal { number: 9, memory_limit_bytes: Some(limit) } => write!(
                f,
                "was killed by signal 9, possibly for exceeding the unit's memory limit of {}",
                output::size(limit)
            ),
            Self::Signal { number, .. } => write!(f, "was killed by signal {number}"),
            Self::OutOfMemory => f.write_str("was killed because it ran out of memory"),
            Self::Timeout => f.write_str("was killed because a timeout of its unit expired"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KILLED: ProcessExit = ProcessExit::Signal { number: 9, memory_limit_bytes: None };

    #[test]
    fn the_last_failure_in_the_journal_counts() {
        let mut journal = String::new();
        for (line, expected) in [
            ("Started etcd.service.", None),
            (
                "Main process exited, code=exited, status=2/INVALIDARGUMENT",
                Some(ProcessExit::Code(2)),
            ),
            ("Main process exited, code=killed, status=9/KILL", Some(KILLED)),
            ("Failed with result 'signal'.", Some(KILLED)),
            ("Failed with result 'oom-kill'.", Some(ProcessExit::OutOfMemory)),
        ] {
            journal += &format!("etcd.service: {line}\n");
            assert_eq!(ProcessExit::in_journal(&journal, None), expected, "{line}");
        }
    }

    #[test]
    fn a_failed_command_before_the_start_is_not_etcd() {
        let command = |words: &str, end: &str| {
            format!("{{ path=/bin/x ; argv[]={words} ; ignore_errors=no ; pid=7 ; {end} }}\n")
        };
        let property = command("/bin/true", "code=exited ; status=0")
            + &command("/bin/test -d /data", "code=exited ; status=1")
            + &command("/bin/later", "code=(null) ; status=0/0");
        let failed = ProcessExit::OtherCommand("/bin/test -d /data".into());
        assert_eq!(ProcessExit::of_exec_start_pre(&property), Some(failed));

        let journal = "etcd.service: Control process exited, code=exited, status=1/FAILURE";
        let unnamed = ProcessExit::OtherCommand(String::new());
        assert_eq!(ProcessExit::in_journal(journal, None), Some(unnamed));
    }

    #[test]
    fn a_container_reports_a_signal_in_its_exit_code() {
        assert_eq!(ProcessExit::of_container(137, "Error"), Some(KILLED));
        assert_eq!(ProcessExit::of_container(137, "OOMKilled"), Some(ProcessExit::OutOfMemory));
        assert_eq!(ProcessExit::of_container(255, "Unknown"), Some(ProcessExit::Code(255)));
        assert_eq!(ProcessExit::of_container(0, "Completed"), None);
    }
}
