//! Stops, holds, starts and inspects systemd units. A `unit` is the name of a service without
//! `.service`.

use std::{
    io,
    ops::Range,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::{Duration, SystemTime},
};

use anyhow::{Context as _, Result, ensure};
use etcdsnap_engine::internal::edited;
use etcdsnap_engine::time::Time;
use procfs::{Current as _, ProcError, Uptime, process::Process};

use super::{files, journal, process_exit::ProcessExit};

/// Returns the path of the drop-in that holds `unit`. A unit in `/etc` cannot be masked, but a
/// drop-in works for any unit, and survives a reboot.
fn drop_in(unit: &str) -> PathBuf {
    format!("/etc/systemd/system/{unit}.service.d/zz-etcdsnap-node-stop.conf").into()
}

/// Returns the path of the file that lists the units which were stopped along with `unit`.
fn dependents_file(unit: &str) -> PathBuf {
    Path::new(journal::DIRECTORY).join(format!("{unit}.dependents"))
}

pub fn is_held(unit: &str) -> bool {
    drop_in(unit).exists()
}

pub fn has_stopped_dependents(unit: &str) -> bool {
    dependents_file(unit).exists()
}

/// Fails unless systemd has loaded `unit`.
pub fn require(unit: &str) -> Result<()> {
    let state = show(unit, "LoadState")?;
    let subcommand = if state == "masked" { "unmask" } else { "status" };
    ensure!(
        state == "loaded",
        "systemd cannot run {unit}.service, which is {state}: run `systemctl {subcommand} {unit}`"
    );
    Ok(())
}

/// Returns the user that `unit` runs as, as `USER:GROUP` or `USER:`.
pub fn user(unit: &str) -> Option<String> {
    Some(format!(
        "{}:{}",
        show(unit, "User").ok().filter(|it| !it.is_empty())?,
        show(unit, "Group").ok()?
    ))
}

/// Returns when the main process of `unit` began, or `None` if it does not run. This reads `/proc`,
/// because systemd prints only whole seconds, in the local time zone.
pub fn started_at(unit: &str) -> Result<Option<Time>> {
    let pid = show(unit, "MainPID")?;
    if pid.is_empty() || pid == "0" {
        return Ok(None);
    }
    let stat = match Process::new(pid.parse()?).and_then(|process| process.stat()) {
        Err(ProcError::NotFound(_)) => return Ok(None),
        stat => stat?,
    };
    let after_boot = stat.starttime as f64 / procfs::ticks_per_second() as f64;
    let age =
        Duration::try_from_secs_f64(Uptime::current()?.uptime - after_boot).unwrap_or_default();
    Ok(SystemTime::now().checked_sub(age).map(Time::from))
}

/// Returns whether the program of `unit` exits with an error of its own. If systemd has just
/// restarted it, this waits a moment to let it fail.
pub fn keeps_failing(unit: &str) -> Result<bool> {
    const JUST_STARTED_SECONDS: f64 = 3.0;

    let micros: f64 = show(unit, "ExecMainStartTimestampMonotonic")?.parse().unwrap_or_default();
    let age = Uptime::current()?.uptime - micros / 1e6;
    if age < JUST_STARTED_SECONDS && show(unit, "NRestarts")? != "0" {
        std::thread::sleep(Duration::from_secs(2));
    }
    Ok(matches!(show(unit, "SubState")?.as_str(), "auto-restart" | "failed")
        && show(unit, "Result")? == "exit-code")
}

/// Keeps `unit` from starting, with an assertion that fails while its drop-in exists. This does not
/// stop the unit.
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

/// Removes the hold of `unit`, and queues its start. It does not wait, because etcd tells systemd
/// that it is ready only once it has a leader.
pub fn start(unit: &str) -> Result<()> {
    files::remove(&drop_in(unit))?;
    run("systemctl", &["daemon-reload"])?;
    queue_start(&format!("{unit}.service"))
}

fn queue_start(name: &str) -> Result<()> {
    // A unit that kept failing may have reached its start limit. The reset fails for a unit that
    // systemd has unloaded.
    let _not_loaded = run("systemctl", &["reset-failed", "--", name]);
    run("systemctl", &["start", "--no-block", "--", name]).map(drop)
}

/// Records the units that systemd will stop along with `unit`, and will not start again.
pub fn record_dependents(unit: &str) -> Result<()> {
    // Older releases of systemd ignore the properties that they lack.
    const STOPPED_ALONG: &str = "RequiredBy,RequisiteOf,BoundBy,ConsistsOf,PropagatesStopTo";
    // This follows the dependencies transitively, because a stop also passes through inactive
    // units.
    let mut reached = vec![format!("{unit}.service")];
    for index in 0.. {
        let Some(stopped) = reached.get(index) else { break };
        for name in properties(stopped, STOPPED_ALONG)?.split_whitespace() {
            if !reached.iter().any(|known| known == name) {
                reached.push(name.to_owned());
            }
        }
    }

    let jobs = run("systemctl", &["list-jobs", "--no-legend", "--full"])?;
    // An earlier stop may have taken others along.
    let mut names = recorded_dependents(unit)?;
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

/// Returns whether systemd runs the unit `name`, or tries to start it. `jobs` is the output of
/// `systemctl list-jobs`.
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

fn recorded_dependents(unit: &str) -> Result<Vec<String>> {
    match edited::read_text(&dependents_file(unit)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        names => Ok(names?.lines().map(str::to_owned).collect()),
    }
}

/// Starts the units that were stopped along with `unit`, and returns their names.
pub fn start_dependents(unit: &str) -> Result<Vec<String>> {
    let names = recorded_dependents(unit)?;
    for name in &names {
        queue_start(name)?;
    }
    files::remove(&dependents_file(unit))?;
    Ok(names)
}

/// Returns whether the program of `unit` has ended since its start.
pub fn has_ended(unit: &str) -> Result<bool> {
    let has_job = !show(unit, "Job")?.is_empty();
    let state = show(unit, "SubState")?;
    Ok(state == "auto-restart" || (!has_job && matches!(state.as_str(), "dead" | "failed")))
}

/// Returns how the program of `unit` has failed, unless it has started successfully since.
pub fn last_exit(unit: &str) -> Result<Option<ProcessExit>> {
    if let Some(failed) = ProcessExit::of_exec_start_pre(&show(unit, "ExecStartPre")?) {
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

/// Returns the end of the log of `unit`, only from its last run if systemd still knows that.
pub fn log(unit: &str) -> Result<String> {
    let read = |filter: String| {
        run("journalctl", &["--quiet", "--no-pager", "--output=cat", "--lines=200", &filter])
    };
    let last_run =
        read(format!("_SYSTEMD_INVOCATION_ID={}", show(unit, "InvocationID")?)).unwrap_or_default();
    if last_run.is_empty() { read(format!("--unit={unit}.service")) } else { Ok(last_run) }
}

/// Returns when `unit` last logged a line that matches `pattern` within `period`, in Unix seconds.
pub fn last_logged(unit: &str, pattern: &str, period: Range<i64>) -> Option<i64> {
    let filters = [
        format!("--unit={unit}.service"),
        format!("--since=@{}", period.start + 1),
        format!("--until=@{}", period.end),
        format!("--grep={pattern}"),
    ];
    let mut arguments = vec!["--quiet", "--no-pager", "--output=short-unix"];
    arguments.extend(filters.iter().map(String::as_str));
    run("journalctl", &arguments).ok()?.lines().next_back()?.split_once('.')?.0.parse().ok()
}

fn show(unit: &str, property: &str) -> Result<String> {
    properties(&format!("{unit}.service"), property)
}

/// Returns the values of the comma-separated properties in `names`, one on each line. It strips the
/// names itself, because systemd 219 lacks `--value`.
fn properties(unit: &str, names: &str) -> Result<String> {
    let lines = run("systemctl", &["show", "--property", names, "--", unit])?;
    Ok(Vec::from_iter(lines.lines().filter_map(|line| Some(line.split_once('=')?.1))).join("\n"))
}

/// Runs a program of systemd, and returns its stdout. If it fails, the error has its stderr.
fn run(program: &str, arguments: &[&str]) -> Result<String> {
    // In a process group of its own, it gets no signals from the terminal.
    let output =
        Command::new(program).args(arguments).stdin(Stdio::null()).process_group(0).output();
    let output = output.with_context(|| {
        format!("this command requires systemd, but {program} could not be run")
    })?;
    let [stdout, stderr] =
        [output.stdout, output.stderr].map(|it| String::from_utf8_lossy(&it).trim().to_owned());
    ensure!(
        output.status.success(),
        "{program} {}: {}",
        arguments.join(" "),
        stderr.replace('\n', " ")
    );
    Ok(stdout)
}
