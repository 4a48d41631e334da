//! Lets promtool judge the alerts in simulated weeks, which are made of files that the units' commands wrote.
//!
//! Guards against silence about a backup that never worked, and against alarms that teach people to ignore them.

use std::{collections::BTreeMap, fs, path::Path};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{
    node::{Daemon, METRICS, Node},
    shipped,
    units::service,
};
use crate::{
    support::{
        files::names,
        peers::{Line, Needs, tool},
        run::run,
        suite::Suite,
        workdir::Desk,
    },
    undo::eventually,
};

/// The time of a week passes in steps of half an hour.
const STEP_SECONDS: usize = 1800;
const DAY: usize = 48;
const WEEK: usize = 7 * DAY;

pub fn trials(suite: &mut Suite) {
    let needs = Needs::lines(&[Line::V36]).and_tools(&["openssl", "promtool"]);
    suite.add("deploy::each_alert_fires_in_its_situation_and_in_no_other", needs, judged);
}

/// Files of metrics.
struct Written {
    never_saved: String,
    saved: String,
    failed: String,
    no_shelf: String,
    sound: String,
    damaged: String,
    archiving: String,
    standing_by: String,
}

fn written(dir: &Path) -> Result<Written> {
    let node = Node::start(dir)?;
    fs::create_dir_all(node.path(METRICS))?;
    let read = |folder: &str, job: &str| {
        anyhow::Ok(fs::read_to_string(node.path(&format!("{folder}/etcdsnap-{job}.prom")))?)
    };
    let after = |unit: &str, settings: &[(&str, &str)], code: i32| {
        let ran = run(&mut service(&node, unit, settings)?)?;
        ensure!(ran.code == Some(code), "{ran}");
        read(METRICS, if unit == "backup" { "save" } else { unit })
    };
    let wrong_ca = [("ETCDCTL_CACERT", "../rogue.crt")];
    let no_shelf = after("verify", &[], 2)?;
    let never_saved = after("backup", &wrong_ca, 2)?;
    let saved = after("backup", &[], 0)?;
    let failed = after("backup", &wrong_ca, 2)?;
    let sound = after("verify", &[], 0)?;
    let shelf = Desk::new(&node.path("/var/backups/etcd"));
    shelf.flip(&names(&shelf.dir)?[0], |length| length / 4)?;
    let damaged = after("verify", &[], 1)?;

    let _writer = Daemon::start(service(&node, "archive", &[])?, dir.join("writer.log"))?;
    eventually(|| node.exports("etcdsnap_archive_newest_timestamp_seconds"))?;
    let archiving = read(METRICS, "archive")?;
    let second = service(&node, "archive", &[("METRICS", "/var/tmp")])?;
    let _standby = Daemon::start(second, dir.join("standby.log"))?;
    let standing_by = eventually(|| {
        let file = read("/var/tmp", "archive")?;
        ensure!(!file.contains("lag_seconds"), "it has not yet seen the writer");
        Ok(file)
    })?;
    Ok(Written { never_saved, saved, failed, no_shelf, sound, damaged, archiving, standing_by })
}

/// What Prometheus scrapes: for each series, its value at each step.
#[derive(Clone, Default)]
struct Week(BTreeMap<String, Vec<Option<String>>>);

impl Week {
    /// `node` writes `file` at each of the `steps`. Its values stay until the end.
    fn writes(self, node: &str, file: &str, steps: impl IntoIterator<Item = usize>) -> Self {
        self.writes_ahead(node, file, steps, 0)
    }

    /// The same with a clock that is some steps `ahead`.
    fn writes_ahead(
        mut self,
        node: &str,
        file: &str,
        steps: impl IntoIterator<Item = usize>,
        ahead: usize,
    ) -> Self {
        let samples = file.lines().filter(|line| !line.starts_with('#'));
        let samples = Vec::from_iter(samples.filter_map(|line| line.rsplit_once(' ')));
        let has_failed =
            samples.iter().any(|(series, value)| series.contains("_success{") && *value == "0");
        for step in steps {
            for (series, value) in &samples {
                let labelled = series.replace('{', &format!("{{instance=\"{node}\","));
                let values = self.0.entry(labelled).or_insert_with(|| vec![None; WEEK]);
                let value = if has_failed && series.contains("_last_success_") {
                    values[step].clone()
                } else if series.contains("_timestamp_") {
                    Some(((step + ahead) * STEP_SECONDS).to_string())
                } else {
                    Some((*value).to_owned())
                };
                values[step..].fill(value);
            }
        }
        self
    }

    /// The metrics of `node` end at `step`.
    fn loses(mut self, node: &str, step: usize) -> Self {
        let own = self
            .0
            .iter_mut()
            .filter(|(series, _)| series.contains(&format!("instance=\"{node}\"")));
        own.for_each(|(_, values)| values[step..].fill(None));
        self
    }

    /// A test of promtool: exactly these `alerts` fire at some time.
    fn test(&self, name: &str, alerts: &[&str]) -> Value {
        let series = Vec::from_iter(self.0.iter().map(|(series, values)| {
            let values = Vec::from_iter(values.iter().map(|value| value.as_deref().unwrap_or("_")));
            json!({"series": series, "values": values.join(" ")})
        }));
        let fired =
            Vec::from_iter(alerts.iter().map(
                |name| json!({"labels": format!("{{alertname=\"Etcd{name}\"}}"), "value": 1}),
            ));
        json!({"name": name, "interval": format!("{STEP_SECONDS}s"), "input_series": series, "promql_expr_test": [{
            "expr": format!("max by (alertname) (max_over_time(ALERTS{{alertstate=\"firing\"}}[7d])) # {name}"),
            "eval_time": format!("{}s", (WEEK - 1) * STEP_SECONDS), "exp_samples": fired}]})
    }
}

/// The step at 02:00 of each of the `days`.
fn nights(days: impl IntoIterator<Item = usize>) -> impl Iterator<Item = usize> {
    days.into_iter().map(|day| day * DAY + 4)
}

fn of_saving(Written { never_saved, saved, failed, sound, .. }: &Written) -> Vec<Value> {
    let of_other = |file: &str| file.replace('{', "{cluster=\"other\",");
    let checked = || {
        Week::default().writes("v", sound, nights(0..7)).writes("v", &of_other(sound), nights(0..7))
    };
    let until = |day| checked().writes("a", saved, nights(0..day));
    let with_keys = |count: u32| {
        let series = "etcdsnap_save_keys{backup=\"cp1\"}";
        let others = saved.lines().filter(|line| !line.starts_with(series));
        format!("{}\n{series} {count}", Vec::from_iter(others).join("\n"))
    };
    let keys = |before, after, node| {
        checked().writes("a", &with_keys(before), nights(0..3)).writes(
            node,
            &with_keys(after),
            nights(3..7),
        )
    };
    let counting = |name: &str| {
        let series = format!("_{name}{{backup=\"cp1\"}} ");
        let raised = saved.replace(&format!("{series}0"), &format!("{series}1"));
        until(3).writes("a", &raised, nights(3..7))
    };
    let never = ["BackupFailed", "BackupNeverSucceeded"];
    vec![
        Week::default().test("no metrics", &["BackupNeverRan"]),
        Week::default().writes("a", never_saved, nights(0..7)).test("never worked", &never),
        until(7)
            .writes("b", &of_other(never_saved), nights(0..7))
            .test("one of two never worked", &never),
        until(6)
            .writes("a", failed, nights([6]))
            .writes("a", saved, [6 * DAY + 7])
            .test("a late retry", &["BackupFailed"]),
        until(3)
            .writes("a", failed, nights(3..7))
            .test("fails since", &["BackupFailed", "BackupOld"]),
        counting("revision_falls").test("an empty start", &["BackupRevisionFell"]),
        keys(400, 3, "a").test("keys were deleted", &["BackupKeysFell"]),
        keys(400, 3, "b").test("another node sees that keys were deleted", &["BackupKeysFell"]),
        keys(400, 250, "a").test("events have expired", &[]),
        keys(3, 400, "b").test("another node sees more keys", &[]),
        keys(6, 2, "a").test("a few locks were released", &[]),
        counting("uncounted_backups").test("a marked backup", &["BackupUncounted"]),
        until(3).test("no longer starts", &["BackupOld"]),
        until(3)
            .loses("a", 3 * DAY)
            .writes("b", &of_other(saved), nights(0..7))
            .test("gone with its node", &["BackupOld"]),
        until(3)
            .writes_ahead("a", saved, nights([3]), 30 * DAY)
            .test("dated in the future", &["BackupOld"]),
        until(3)
            .writes("a", failed, nights([3]))
            .writes("b", saved, nights(3..7).map(|step| step + 1))
            .test("a retry on another node", &[]),
    ]
}

fn of_checks_and_archives(written: &Written) -> Vec<Value> {
    let Written { saved, no_shelf, sound, damaged, archiving, standing_by, .. } = written;
    let saving =
        || Week::default().writes("a", saved, nights([0, 1, 6])).writes("b", saved, nights(2..6));
    let checked =
        || saving().writes("a", sound, nights([0, 1, 6])).writes("b", sound, nights(2..6));
    let archived = || checked().writes("c", archiving, 0..DAY).writes("b", standing_by, 0..WEEK);
    // No sound member gives these counts.
    let counting = |name: &str| {
        let series = format!("_{name}{{backup=\"archive\"}} ");
        archived().writes(
            "c",
            &archiving.replace(&format!("{series}0"), &format!("{series}1")),
            DAY..WEEK,
        )
    };
    vec![
        archived().writes("c", archiving, DAY..WEEK).test("a healthy week", &[]),
        archived().writes("b", archiving, DAY..WEEK).test("the standby takes over", &[]),
        checked().writes("a", damaged, nights([6])).test("damage", &["BackupDamaged"]),
        saving().writes("a", no_shelf, nights(0..7)).test("no shelf", &["BackupCheckFailed"]),
        saving().writes("a", sound, nights(0..2)).test("checks have ended", &["BackupCheckOld"]),
        saving().test("never checked", &["BackupCheckOld"]),
        saving()
            .writes("v", sound, nights(0..2))
            .loses("v", 2 * DAY)
            .test("the metrics of the checks have vanished", &["BackupCheckOld"]),
        saving().writes("v", sound, nights([1, 3, 5])).test("checks every other day", &[]),
        archived().test("a dead archiver", &["ArchiveLagging"]),
        checked()
            .writes("c", archiving, 0..DAY)
            .loses("c", DAY)
            .test("a lost archiver", &["ArchiveLagging"]),
        checked().writes("b", standing_by, 0..WEEK).test("nobody writes", &["ArchiveLagging"]),
        counting("mismatches").test("a mismatch", &["ArchiveMismatch"]),
        counting("gaps").test("a gap", &["ArchiveGap"]),
        counting("clock_steps").test("a step of the clock", &["ArchiveClockStepped"]),
    ]
}

fn judged(dir: &Path) -> Result<()> {
    let (written, rules) = (written(dir)?, shipped("alerts.yaml"));
    let tests = [of_saving(&written), of_checks_and_archives(&written)].concat();
    let file = json!({"rule_files": [rules], "evaluation_interval": format!("{STEP_SECONDS}s"), "tests": tests}).to_string();
    let readme = fs::read_to_string(shipped("README.md"))?;
    for rule in fs::read_to_string(&rules)?.split("- alert: ").skip(1) {
        let name = rule.lines().next().context("a name")?;
        ensure!(file.contains(name) && readme.contains(name), "{name} needs a test and a row");
    }
    fs::write(dir.join("weeks.json"), file)?;
    let promtool = tool("promtool")?;
    Desk::new(dir).expect(&format!("{promtool:?} test rules weeks.json"), 0, &["SUCCESS"]).map(drop)
}
