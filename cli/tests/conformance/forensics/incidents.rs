//! What the commands say has happened is compared with an audit log, a watcher and the clients' answers.
//!
//! The judges are in `testdata/lives/incidents` and `testdata/lives/blind`, which share no code with the program.

use std::ops::RangeInclusive;
use std::os::unix::fs::symlink;
use std::path::Path;

use anyhow::{Context, Result};

use crate::recovery::typed::link_peers;
use crate::support::{
    markdown::repository,
    peers::{Line, Needs, kube},
    suite::{Suite, is_long},
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&Line::ALL).and_tools(&["python3"]);
    // A seed also chooses the release of etcd. The shares of outcomes count over all seeds of a test.
    let (mut kubernetes, mut plain) = (vec![1..=1], vec![3..=3, 4..=4]);
    if is_long() {
        kubernetes.push(2..=7);
        plain.extend([5..=12, 13..=20]);
    }
    for seeds in kubernetes {
        let name = format!("incidents::the_audit_log_confirms_seeds_from_{}", seeds.start());
        suite.add(name, needs().and_kube(), move |dir| {
            link_peers(dir)?;
            link_kubernetes(dir)?;
            judge(dir, "incidents kubernetes", seeds)
        });
    }
    for seeds in plain {
        let name = format!("incidents::the_clients_confirm_seeds_from_{}", seeds.start());
        suite.add(name, needs(), move |dir| {
            link_peers(dir)?;
            judge(dir, "incidents plain", seeds)
        });
    }
    // Each run damages other pages, so it looks for new faults. The gate has recorded cases.
    if is_long() {
        suite.add("incidents::a_lost_page_makes_no_row_wrong", needs(), |dir| {
            link_peers(dir)?;
            judge(dir, "incidents damage", 1..=12)
        });
    }
    suite.add("incidents::every_change_is_listed_or_in_a_named_gap", needs(), |dir| {
        link_peers(dir)?;
        judge(dir, "incidents gaps", if is_long() { 2..=10 } else { 2..=2 })
    });
    // Any 30 seeds in a row have every kind of incident, and each third one runs an API server.
    for (mode, name) in
        [("incidents", "names_a_blind_incident"), ("quiet", "is_calm_about_routine")]
    {
        suite.add(format!("incidents::what_happened_{name}"), needs().and_kube(), move |dir| {
            link_peers(dir)?;
            link_kubernetes(dir)?;
            judge(dir, &format!("blind {mode}"), if is_long() { 1..=30 } else { 1..=5 })
        });
    }
}

fn link_kubernetes(dir: &Path) -> Result<()> {
    let folder = kube()?.apiserver.parent().context("the folder of the API server")?;
    let name = folder.file_name().context("the name of that folder")?;
    Ok(symlink(folder.canonicalize()?, dir.join("peers").join(name))?)
}

fn judge(dir: &Path, campaign: &str, seeds: RangeInclusive<u32>) -> Result<()> {
    let seeds = seeds.map(|seed| seed.to_string()).collect::<Vec<_>>().join(" ");
    let script = repository().join("testdata/lives/run.py");
    Desk::new(dir).ok(&format!(
        "python3 -B '{}' peers \"$PROGRAM\" {campaign} {seeds} --keep incidents",
        script.display()
    ))?;
    Ok(())
}
