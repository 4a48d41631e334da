//! Finds the commit for `--version`. Without a git checkout, the variable `ETCDSNAP_COMMIT` can name it.
//! Also strips the optimised program.

use std::{env, process::Command};

/// What the program is made of. Cargo compiles the program again after each run of this script, so the script watches these and not
/// HEAD. After a commit that leaves them alone, the program still names the earlier commit, which has the same code.
const SOURCES: [&str; 12] = [
    "../Cargo.lock",
    "../Cargo.toml",
    "../benches/Cargo.toml",
    "../benches/compare",
    "../benches/entries.rs",
    "../benches/etcd.rs",
    "../benches/lib.rs",
    "../engine/Cargo.toml",
    "../engine/src",
    "Cargo.toml",
    "build.rs",
    "src",
];

fn main() {
    println!("cargo::rerun-if-env-changed=ETCDSNAP_COMMIT");
    let commit = env::var("ETCDSNAP_COMMIT").ok().or_else(head);
    println!("cargo::rustc-env=COMMIT={}", commit.as_deref().unwrap_or("unknown"));
    // `strip` in a profile would miss an install from the package, which has none of the workspace's profiles.
    let is = |name, value| env::var(name).is_ok_and(|set| set == value);
    if is("PROFILE", "release") && is("DEBUG", "false") && is("CARGO_CFG_TARGET_ENV", "gnu") {
        // The compiler driver would put a bare `-s` first, where Cargo's `--strip-debug` overrides it.
        println!("cargo::rustc-link-arg-bins=-Wl,-s");
    }
}

fn head() -> Option<String> {
    let commit = git(&["rev-parse", "--short=12", "HEAD"])?;
    for source in SOURCES {
        println!("cargo::rerun-if-changed={source}");
    }
    let changes = git(&[&["status", "--porcelain", "--"][..], &SOURCES].concat())?;
    Some(if changes.is_empty() { commit } else { commit + "-dirty" })
}

fn git(arguments: &[&str]) -> Option<String> {
    // A copy of the source may lie inside another project's repository, so git must not search for one.
    let output = Command::new("git")
        .args(["--git-dir=../.git", "--work-tree=..", "--no-optional-locks"])
        .args(arguments)
        .output()
        .ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
