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

pub fn has_stopped_dependents(unit: &str) -> bool {
    dependents_file(unit).exists()
}

pub fn require(unit: &str) -> Result<()> {
    let state = show(unit, "LoadState")?;
    let way = if state == "masked" { "unmask" } else { "status" };
    ensure!(
        state == "loaded",
        "systemd cannot run {unit}.service, which is {state}: run `systemctl {way} {unit}`"
    );
    Ok(())
}

/// The user that `unit` runs as, as `USER:GROUP` or `USER:`.
pub fn user(unit: &str) -> Option<String> {
    Some(format!(
        "{}:{}",
        show(unit, "User").ok().filter(|it| !it.is_empty())?,
        show(unit, "Group").ok()?
    ))
}

/// Whether the program of `unit` ends with an error of its own. One that systemd has just restarted gets a moment to do so.
pub fn keeps_failing(unit: &str) -> Result<bool> {
    let seconds = |text: &str| {
        text.split(' ').next().and_then(|it| it.parse::<f64>().ok()).unwrap_or_default()
    };
    let age = seconds(&fs::read_to_string("/proc/uptime")?)
        - seconds(&show(unit, "ExecMainStartTimestampMonotonic")?) / 1e6;
    if age < 3.0 && show(unit, "NRestarts")? != "0" {
        std::thread::sleep(std::time::Duration::from_secs(2));
    }
    Ok(matches!(show(unit, "SubState")?.as_str(), "auto-restart" | "failed")
        && show(unit, "Result")? == "exit-code")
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
    let mut all = vec![format!("{unit}.service")];
    for at in 0.. {
        let Some(stopped) = all.get(at) else { break };
        for name in properties(stopped, "RequiredBy,BoundBy,ConsistsOf")?.split_whitespace() {
            if !all.iter().any(|known| known == name)
                && run("systemctl", &["is-active", "--", name]).is_ok()
            {
                all.push(name.to_owned());
            }
        }
    }
    match all.split_off(1).as_slice() {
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

fn show(unit: &str, property: &str) -> Result<String> {
    properties(&format!("{unit}.service"), property)
}

/// systemd 219 lacks `--value`.
fn properties(unit: &str, names: &str) -> Result<String> {
    let lines = run("systemctl", &["show", "--property", names, "--", unit])?;
    Ok(Vec::from_iter(lines.lines().filter_map(|line| Some(line.split_once('=')?.1))).join("\n"))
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
