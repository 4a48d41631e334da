//! Stops, holds and starts units.

use std::{
    fs, io,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context as _, Result, ensure};

use super::{files, journal};

/// A unit in /etc cannot be masked. This drop-in works for any unit, and survives a boot.
fn drop_in(unit: &str) -> PathBuf {
    format!("/etc/systemd/system/{unit}.service.d/zz-etcdsnap-node-stop.conf").into()
}

/// Lists the units that a stop took along.
fn dependents_file(unit: &str) -> PathBuf {
    Path::new(journal::DIRECTORY).join(format!("{unit}.dependents"))
}

pub fn is_held(unit: &str) -> bool {
    drop_in(unit).exists()
}

pub fn require(unit: &str) -> Result<()> {
    let state = show(unit, "LoadState")?;
    ensure!(
        state == "loaded",
        "systemd cannot run {unit}.service, which is {state}: see `systemctl status {unit}`"
    );
    Ok(())
}

pub fn hold(unit: &str) -> Result<()> {
    let file = drop_in(unit);
    let text = format!(
        "# `etcdsnap node start` removes this file.\n[Unit]\nAssertPathExists=!{}\n",
        file.display()
    );
    if !is_held(unit) {
        files::write(&file, text.as_bytes(), 0o644)?;
    }
    run("systemctl", &["daemon-reload"]).map(drop)
}

pub fn enable(unit: &str) -> Result<()> {
    run("systemctl", &["enable", "--", &format!("{unit}.service")]).map(drop)
}

pub fn stop(unit: &str) -> Result<()> {
    run("systemctl", &["stop", "--", &format!("{unit}.service")]).map(drop)
}

/// Does not wait: etcd tells systemd that it is ready only once it has a leader.
pub fn start(unit: &str) -> Result<()> {
    let name = format!("{unit}.service");
    files::remove(&drop_in(unit))?;
    run("systemctl", &["daemon-reload"])?;
    // A unit that kept failing may have reached its limit of starts. This fails for one that systemd has unloaded.
    let _not_loaded = run("systemctl", &["reset-failed", "--", &name]);
    run("systemctl", &["start", "--no-block", "--", &name]).map(drop)
}

/// systemd stops the units that require `unit` along with it, and does not start them again.
pub fn note_dependents(unit: &str) -> Result<()> {
    let all = show(unit, "RequiredBy,BoundBy,ConsistsOf")?;
    let active =
        all.split_whitespace().filter(|name| run("systemctl", &["is-active", "--", name]).is_ok());
    match Vec::from_iter(active).as_slice() {
        [] => Ok(()),
        active => files::write(&dependents_file(unit), active.join("\n").as_bytes(), 0o644),
    }
}

/// Starts those units, and returns their names.
pub fn start_dependents(unit: &str) -> Result<Vec<String>> {
    let names = match fs::read_to_string(dependents_file(unit)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        names => names?,
    };
    names
        .lines()
        .try_for_each(|name| run("systemctl", &["start", "--no-block", "--", name]).map(drop))?;
    files::remove(&dependents_file(unit))?;
    Ok(names.lines().map(str::to_owned).collect())
}

/// Whether the program of `unit` has ended since its start.
pub fn has_ended(unit: &str) -> Result<bool> {
    let has_job = !show(unit, "Job")?.is_empty();
    let state = show(unit, "SubState")?;
    Ok(state == "auto-restart" || (!has_job && matches!(state.as_str(), "dead" | "failed")))
}

/// The end of what `unit` has logged, in its last run if systemd still knows that.
pub fn log(unit: &str) -> Result<String> {
    let read = |chosen: String| {
        run("journalctl", &["--quiet", "--no-pager", "--output=cat", "--lines=200", &chosen])
    };
    let last =
        read(format!("_SYSTEMD_INVOCATION_ID={}", show(unit, "InvocationID")?)).unwrap_or_default();
    if last.is_empty() { read(format!("--unit={unit}.service")) } else { Ok(last) }
}

fn show(unit: &str, properties: &str) -> Result<String> {
    run(
        "systemctl",
        &["show", "--value", "--property", properties, "--", &format!("{unit}.service")],
    )
}

fn run(program: &str, arguments: &[&str]) -> Result<String> {
    // In a group of its own, it survives the terminal.
    let ran = Command::new(program).args(arguments).stdin(Stdio::null()).process_group(0).output();
    let ran = ran.with_context(|| format!("this needs systemd, but {program} does not run"))?;
    let [out, said] =
        [ran.stdout, ran.stderr].map(|it| String::from_utf8_lossy(&it).trim().to_owned());
    ensure!(ran.status.success(), "{program} {}: {}", arguments.join(" "), said.replace('\n', " "));
    Ok(out)
}
