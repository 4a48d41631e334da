//! Starts the program under test, so that its answers do not depend on the host.

use std::{ffi::OsStr, path::Path, process::Command};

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

/// Copies the program to `target`, where another user can run it.
///
/// A child process writes the copy. If this process did, the child of another test could inherit
/// the open file, and running the copy would fail with "Text file busy".
pub fn copy_etcdsnap(target: &Path) {
    let status = guarded_command("install").arg(ETCDSNAP).arg(target).status().unwrap();
    assert!(status.success(), "cannot copy the program to {}", target.display());
}
