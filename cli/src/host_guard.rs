//! Keeps the project's tests away from the etcd of the machine on which they run.
//!
//! The tests set [`VARIABLE`] for every process that they start. Many of them run shell scripts or
//! advised commands, so only the program can tell what a command line will do. A release build
//! ignores the variable.

use std::{ffi::OsString, process};

/// The variable that marks a process of a test. Its value identifies the host's network namespace.
const VARIABLE: &str = "ETCDSNAP_TEST_HOST";

/// No command has this exit code, so no test can expect the refusal by accident.
const REFUSAL_EXIT_CODE: i32 = 99;

/// Ends the process if a test has started it.
pub fn before_examining_node() {
    if host_network().is_some() {
        refuse("examine the etcd of its host; use a node of testdata/lab");
    }
}

/// Ends the process if a test uses etcd's default endpoint on the host's network.
#[cfg(feature = "grpc")]
pub fn before_using_address(address: &str) {
    let Some(host_network) = host_network() else { return };
    let is_default = ["127.0.0.1:2379", "localhost:2379", "[::1]:2379"].contains(&address);
    let is_isolated = std::fs::read_link("/proc/self/ns/net").is_ok_and(|own| own != host_network);
    if is_default && !is_isolated {
        refuse("use the default endpoint of its host; use a free port or a network namespace");
    }
}

/// Returns the host's network namespace if a test has started this debug build.
fn host_network() -> Option<OsString> {
    std::env::var_os(VARIABLE).filter(|_| cfg!(debug_assertions))
}

fn refuse(action: &str) -> ! {
    eprintln!("error: a test must not {action}");
    process::exit(REFUSAL_EXIT_CODE)
}
