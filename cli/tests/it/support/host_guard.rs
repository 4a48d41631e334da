//! Turns on the checks in `cli/src/host_guard.rs`.

use std::{env, fs, process::Command};

const VARIABLE: &str = "ETCDSNAP_TEST_HOST";

/// Makes every `etcdsnap` that `command` starts refuse to examine the host's own etcd, and to use
/// the default endpoint on the host's network.
pub fn guard_host(command: &mut Command) -> &mut Command {
    // An admin's shell often has variables that point to a real cluster.
    for (name, _) in env::vars_os() {
        let is_set_by_test = command.get_envs().any(|(set, _)| set == name);
        if name.as_encoded_bytes().starts_with(b"ETCDCTL_") && !is_set_by_test {
            command.env_remove(name);
        }
    }

    // A test that runs in its own network namespace has inherited the variable.
    let host_network = env::var_os(VARIABLE)
        .unwrap_or_else(|| fs::read_link("/proc/self/ns/net").unwrap_or_default().into());
    command.env(VARIABLE, host_network)
}
