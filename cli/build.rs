//! Finds the commit for `--version`. Without a git checkout, the variable `ETCDSNAP_COMMIT` can name it.

use std::{env, path::Path, process::Command};

fn main() {
    println!("cargo::rerun-if-env-changed=ETCDSNAP_COMMIT");
    let commit = env::var("ETCDSNAP_COMMIT").ok().or_else(head);
    println!("cargo::rustc-env=COMMIT={}", commit.as_deref().unwrap_or("unknown"));
}

fn head() -> Option<String> {
    // Every commit and checkout extends the log of HEAD.
    let log = git(&["--git-path", "logs/HEAD"])?;
    if Path::new(&log).exists() {
        println!("cargo::rerun-if-changed={log}");
    }
    git(&["--short=12", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    // A copy of the source may lie inside another project's repository, so git must not search for one.
    let output = Command::new("git")
        .args(["--git-dir=../.git", "rev-parse"])
        .args(arguments)
        .output()
        .ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
