//! Starts the program under test, so that its answers do not depend on the host.

use std::{ffi::OsStr, process::Command};

use super::host_guard::guard_host;

/// The path of the program, for scripts that [`guarded_command`] runs.
pub const ETCDSNAP: &str = env!("CARGO_BIN_EXE_etcdsnap");

/// Creates a command for the program, without arguments.
pub fn etcdsnap_command() -> Command {
    guarded_command(ETCDSNAP)
}

/// Creates a command for a shell, or for another `program` that may start ours.
pub fn guarded_command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    guard_host(&mut command);
    command
}
