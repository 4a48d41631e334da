//! Finds the commit for `--version`. Without a git checkout, the variable `ETCDSNAP_COMMIT` can name it.
//! Also strips the optimised program, and lets the linker merge its identical functions.

use std::{env, fs, path::PathBuf, process::Command};

/// What the program is made of. Cargo compiles the program again after each run of this script, so the script watches these and not
/// HEAD. After a commit that leaves them alone, the program still names the earlier commit, which has the same code.
const SOURCES: [&str; 9] = [
    "../Cargo.lock",
    "../Cargo.toml",
    "../benches/Cargo.toml",
    "../benches/src",
    "../engine/Cargo.toml",
    "../engine/src",
    "Cargo.toml",
    "build.rs",
    "src",
];

/// Generic code leaves many identical functions. lld, gold and mold merge them with this flag, but GNU ld refuses it.
const MERGE_FUNCTIONS: &str = "-Wl,--icf=all";

fn main() {
    println!("cargo::rerun-if-env-changed=ETCDSNAP_COMMIT");
    let commit = env::var("ETCDSNAP_COMMIT").ok().or_else(head);
    println!("cargo::rustc-env=COMMIT={}", commit.as_deref().unwrap_or("unknown"));
    println!("cargo::rustc-env=BUILD_OPT_LEVEL={}", env::var("OPT_LEVEL").unwrap_or_default());
    // `strip` in a profile would miss an install from the package, which has none of the workspace's profiles.
    let is = |name, value| env::var(name).is_ok_and(|set| set == value);
    if is("PROFILE", "release") && is("DEBUG", "false") && is("CARGO_CFG_TARGET_ENV", "gnu") {
        // The compiler driver would put a bare `-s` first, where Cargo's `--strip-debug` overrides it.
        println!("cargo::rustc-link-arg-bins=-Wl,-s");
        if linker_accepts(MERGE_FUNCTIONS) == Some(true) {
            println!("cargo::rustc-link-arg-bins={MERGE_FUNCTIONS}");
        }
    }
}

/// Whether an empty program links with this `flag`. Returns `None` if that could not be tried.
fn linker_accepts(flag: &str) -> Option<bool> {
    let dir = PathBuf::from(env::var_os("OUT_DIR")?);
    fs::write(dir.join("empty.rs"), "fn main() {}").ok()?;
    let mut rustc = Command::new(env::var_os("RUSTC")?);
    rustc.arg(dir.join("empty.rs")).arg("--out-dir").arg(&dir);
    rustc.arg("--target").arg(env::var_os("TARGET")?).arg(format!("-Clink-arg={flag}"));
    if let Ok(linker) = env::var("RUSTC_LINKER") {
        rustc.arg(format!("-Clinker={linker}"));
    }
    let flags = env::var("CARGO_ENCODED_RUSTFLAGS").ok()?;
    rustc.args(flags.split('\x1f').filter(|flag| !flag.is_empty()));
    Some(rustc.output().ok()?.status.success())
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
