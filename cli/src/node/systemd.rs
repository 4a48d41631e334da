//! Stops, holds and starts units.

use std::{
    fs, io,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::{Duration, SystemTime},
};

use anyhow::{Context as _, Result, ensure};
use etcdsnap_engine::time::Time;
use procfs::{Current as _, ProcError, Uptime, process::Process};

use super::{files, journal, process_exit::ProcessExit};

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

/// When the main process of `unit` began, or `None` if it does not run. systemd itself prints only whole seconds, in the local zone.
pub fn started_at(unit: &str) -> Result<Option<Time>> {
    let process = show(unit, "MainPID")?;
    if process.is_empty() || process == "0" {
        return Ok(None);
    }
    let stat = match Process::new(process.parse()?).and_then(|process| process.stat()) {
        Err(ProcError::NotFound(_)) => return Ok(None),
        stat => stat?,
    };
    let after_boot = stat.starttime as f64 / procfs::ticks_per_second() as f64;
    let age =
        Duration::try_from_secs_f64(Uptime::current()?.uptime - after_boot).unwrap_or_default();
    Ok(SystemTime::now().checked_sub(age).map(Time::from))
}

/// Whether the program of `unit` ends with an error of its own. One that systemd has just restarted gets a moment to do so.
pub fn keeps_failing(unit: &str) -> Result<bool> {
    let micros: f64 = show(unit, "ExecMainStartTimestampMonotonic")?.parse().unwrap_or_default();
    let age = Uptime::current()?.uptime - micros / 1e6;
    if age < 3.0 && show(unit, "NRestarts")? != "0" {
        std::thread::sleep(Duration::from_secs(2));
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
    files::remove(&drop_in(unit))?;
    run("systemctl", &["daemon-reload"])?;
    queue_start(&format!("{unit}.service"))
}

fn queue_start(name: &str) -> Result<()> {
    // A unit that kept failing may have reached its limit of starts. This fails for one that systemd has unloaded.
    let _not_loaded = run("systemctl", &["reset-failed", "--", name]);
    run("systemctl", &["start", "--no-block", "--", name]).map(drop)
}

/// Notes the units that systemd will stop along with `unit`, and will not start again.
pub fn note_dependents(unit: &str) -> Result<()> {
    // Older releases of systemd ignore the properties that they lack.
    const STOPPED_ALONG: &str = "RequiredBy,RequisiteOf,BoundBy,ConsistsOf,PropagatesStopTo";
    // A stop also passes through units that are inactive.
    let mut reached = vec![format!("{unit}.service")];
    for at in 0.. {
        let Some(stopped) = reached.get(at) else { break };
        for name in properties(stopped, STOPPED_ALONG)?.split_whitespace() {
            if !reached.iter().any(|known| known == name) {
                reached.push(name.to_owned());
            }
        }
    }
    let jobs = run("systemctl", &["list-jobs", "--no-legend", "--full"])?;
    // An earlier stop may have taken others along.
    let mut names = noted_dependents(unit)?;
    for name in reached.into_iter().skip(1) {
        if !names.contains(&name) && is_meant_to_run(&name, &jobs)? {
            names.push(name);
        }
    }
    if names.is_empty() {
        return Ok(());
    }
    files::write(&dependents_file(unit), names.join("\n").as_bytes(), 0o644)
}

/// Whether systemd runs the unit `name`, or tries to start it. `jobs` is the output of `systemctl list-jobs`.
fn is_meant_to_run(name: &str, jobs: &str) -> Result<bool> {
    let job = jobs.lines().find_map(|line| {
        let mut columns = line.split_whitespace().skip(1);
        if columns.next()? == name { columns.next() } else { None }
    });
    Ok(match (job, properties(name, "ActiveState")?.as_str()) {
        (Some("stop"), _) => false,
        // A unit is inactive while its start waits for etcd.
        (Some("start" | "restart"), _) => true,
        (_, "inactive" | "failed") => false,
        // Its program has just ended by itself.
        (_, "deactivating") => !matches!(properties(name, "Restart")?.as_str(), "" | "no"),
        _ => true,
    })
}

fn noted_dependents(unit: &str) -> Result<Vec<String>> {
    match fs::read_to_string(dependents_file(unit)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        names => Ok(names?.lines().map(str::to_owned).collect()),
    }
}

/// Starts those units, and returns their names.
pub fn start_dependents(unit: &str) -> Result<Vec<String>> {
    let names = noted_dependents(unit)?;
    for name in &names {
        queue_start(name)?;
    }
    files::remove(&dependents_file(unit))?;
    Ok(names)
}

/// Whether the program of `unit` has ended since its start.
pub fn has_ended(unit: &str) -> Result<bool> {
    let has_job = !show(unit, "Job")?.is_empty();
    let state = show(unit, "SubState")?;
    Ok(state == "auto-restart" || (!has_job && matches!(state.as_str(), "dead" | "failed")))
}

/// How the program of `unit` has failed, unless it has started successfully since.
pub fn last_exit(unit: &str) -> Result<Option<ProcessExit>> {
    if let Some(failed) = ProcessExit::of_commands_before_start(&show(unit, "ExecStartPre")?) {
        return Ok(Some(failed));
    }

    let limits = show(unit, "MemoryMax,MemoryLimit")?;
    let memory_limit_bytes =
        limits.lines().filter_map(|limit| limit.parse().ok()).find(|limit| *limit < u64::MAX);
    let number = show(unit, "ExecMainStatus")?.parse().unwrap_or_default();

    Ok(match show(unit, "Result")?.as_str() {
        "exit-code" if number > 0 => Some(ProcessExit::Code(number)),
        "signal" | "core-dump" if number > 0 => {
            Some(ProcessExit::Signal { number, memory_limit_bytes })
        }
        "success" if show(unit, "SubState")? != "start" || show(unit, "NRestarts")? == "0" => None,
        result @ ("oom-kill" | "timeout") => ProcessExit::of_unit_result(result),
        // An automatic restart has reset the properties.
        _ => {
            let filter = format!("UNIT={unit}.service");
            let journal =
                run("journalctl", &["--quiet", "--output=cat", "--lines=20", "_PID=1", &filter])?;
            ProcessExit::in_journal(&journal, memory_limit_bytes)
        }
    })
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
    let ran = ran.with_context(|| {
        format!("this command requires systemd, but {program} could not be run")
    })?;
    let [out, said] =
        [ran.stdout, ran.stderr].map(|it| String::from_utf8_lossy(&it).trim().to_owned());
    ensure!(ran.status.success(), "{program} {}: {}", arguments.join(" "), said.replace('\n', " "));
    Ok(out)
}
