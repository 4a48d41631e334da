//! Runs the tests. Each test gets its own directory, is ignored with a message if it needs missing programs, and
//! keeps the servers' logs if it fails.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use libtest_mimic::{Completion, Failed, Trial};

use crate::support::{
    declared::confined, levels, machine::Ability, peers::Needs, sweep::TestLevel,
};

/// Returns whether an environment variable is set to something other than `0`.
pub fn flag(name: &str) -> bool {
    std::env::var(name).is_ok_and(|value| !value.is_empty() && value != "0")
}

/// Returns whether this is a long run, which tests every byte and every combination.
pub fn is_long() -> bool {
    TestLevel::selected() == TestLevel::Long
}

/// All tests of this binary.
#[derive(Default)]
pub struct Suite {
    trials: Vec<Trial>,
}

impl Suite {
    /// Adds a test. `body` gets an empty directory, which is removed if the test succeeds.
    pub fn add(
        &mut self,
        name: impl Into<String>,
        needs: Needs,
        body: impl FnOnce(&Path) -> Result<()> + Send + 'static,
    ) {
        let name = name.into();
        let title = name.clone();
        let level = levels::level_of(&name);
        self.trials.push(Trial::ignorable_test(name, move || {
            if level > TestLevel::selected() {
                return Ok(Completion::ignored_with(match level {
                    TestLevel::Gate => "slow: runs in the gate",
                    TestLevel::Extended => "slow: runs in the extended checks",
                    _ => "slow: runs in the release checks",
                }));
            }
            if let Some(reason) = needs.unavailable() {
                return Ok(Completion::ignored_with(reason));
            }
            match needs.missing() {
                Some(reason) if flag("ETCDSNAP_REQUIRE_PEERS") => Err(reason.into()),
                Some(reason) => Ok(Completion::ignored_with(reason)),
                None => confined(needs, || run(&title, body))?.map(|()| Completion::Completed),
            }
        }));
    }

    /// Like [`Suite::add`], in a process with a network and mounts of its own. Recorded members call the ports of their
    /// recording, which others may use on this machine.
    pub fn add_isolated(
        &mut self,
        name: String,
        needs: Needs,
        body: impl FnOnce(&Path) -> Result<()> + Send + 'static,
    ) {
        const INSIDE: &str = "ETCDSNAP_ISOLATED";
        let needs = needs.and_abilities(&[Ability::OwnNetwork]).and_tools(&["ip"]);
        self.add(name.clone(), needs, move |dir| {
            if flag(INSIDE) {
                return body(dir);
            }
            let mut again = crate::support::server::tied(Path::new("unshare"));
            again.args(["--net", "--mount", "sh", "-ec", "ip link set lo up; exec \"$@\"", "-"]);
            again.arg(std::env::current_exe()?).args(["--exact", &name]).env(INSIDE, "1");
            // That process searches for the programs again, and then confines the test.
            let ran = crate::support::run::run(
                again.env("TMPDIR", dir).env("PATH", std::env::var("PATH")?),
            )?;
            anyhow::ensure!(
                ran.code == Some(0) && ran.stdout_text().contains(" 1 passed"),
                "{ran}"
            );
            ran.stderr_text().lines().skip(1).for_each(|line| eprintln!("{line}"));
            Ok(())
        });
    }

    pub fn into_trials(mut self) -> Vec<Trial> {
        let names = Vec::from_iter(self.trials.iter().map(|trial| trial.name().to_owned()));
        self.add("levels::every_pattern_selects_a_test", Needs::default(), move |_| {
            levels::require_no_unused_pattern(&names)
        });
        self.trials
    }
}

/// How long each test that ran has taken.
static TIMES: Mutex<Vec<(Duration, String)>> = Mutex::new(Vec::new());

/// Writes the times of the tests to `target/tmp/conformance-times`, the slowest first.
pub fn record_times() {
    let mut times = TIMES.lock().unwrap_or_else(PoisonError::into_inner);
    times.sort();
    let lines =
        times.iter().rev().map(|(took, name)| format!("{:.1}\t{name}\n", took.as_secs_f64()));
    let file = Path::new(env!("CARGO_TARGET_TMPDIR")).join("conformance-times");
    if let Err(error) = std::fs::write(&file, lines.collect::<String>()) {
        eprintln!("conformance: {}: {error}", file.display());
    }
}

fn run(title: &str, body: impl FnOnce(&Path) -> Result<()>) -> Result<(), Failed> {
    let dir = tempfile::Builder::new().prefix("etcdsnap-test-").tempdir()?;
    let start = Instant::now();
    let outcome = catch_unwind(AssertUnwindSafe(|| body(dir.path()))).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        Err(anyhow!("{}", text.unwrap_or_else(|| "panicked".to_owned())))
    });
    TIMES.lock().unwrap_or_else(PoisonError::into_inner).push((start.elapsed(), title.to_owned()));
    outcome.map_err(|error| {
        let kept = if flag("ETCDSNAP_KEEP") { dir.keep() } else { keep_logs(title, dir.path()) };
        Failed::from(format!(
            "{error:#}\nETCDSNAP_SEED={}; kept: {}",
            crate::support::dataset::seed(),
            kept.display()
        ))
    })
}

/// Copies the servers' logs from the test's directory before it is removed.
fn keep_logs(title: &str, dir: &Path) -> PathBuf {
    let to = Path::new(env!("CARGO_TARGET_TMPDIR")).join("conformance-logs").join(title);
    let copy = || -> Result<()> {
        std::fs::create_dir_all(&to)?;
        for name in crate::support::files::names(dir)?.iter().filter(|name| name.ends_with(".log"))
        {
            std::fs::copy(dir.join(name), to.join(name))?;
        }
        Ok(())
    };
    if let Err(error) = copy() {
        eprintln!("conformance: the logs of {title} could not be kept: {error:#}");
    }
    to
}
