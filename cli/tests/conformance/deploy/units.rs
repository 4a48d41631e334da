//! Guards against a systemd unit that does not load, whose command fails on a new node, or that writes below a missing mount.

use std::{collections::BTreeMap, fs, path::Path, process::Command};

use anyhow::{Context, Result, ensure};

use super::{
    node::{Daemon, METRICS, Node},
    shipped,
};
use crate::support::{
    host_guard::guard_host,
    ours,
    peers::{Line, Needs},
    run::run,
    server::tied,
    suite::Suite,
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    let needs = Needs::default().and_tools(&["systemd-analyze"]);
    suite.add("deploy::systemd_accepts_the_units", needs, accepted);
    let needs = Needs::lines(&[Line::V36]).and_tools(&["openssl"]);
    suite.add("deploy::the_units_work_on_a_node_without_an_exporter", needs, without_exporter);
}

fn accepted(dir: &Path) -> Result<()> {
    // The program must exist. An unknown setting is only a warning, so there must be no output.
    let said = Desk::new(dir).ok(&format!(
        r#"cp {:?}/* .; sed -i "s|^ExecStart=etcdsnap |ExecStart=$PROGRAM |" *.service
        systemd-analyze verify --man=no --recursive-errors=no ./* 2>&1"#,
        shipped("systemd")
    ))?;
    ensure!(said.is_empty(), "{said}");
    // The archiver exits with 2 to get a new view of the data dir, which may be missing for a long time.
    let unit = fs::read_to_string(shipped("systemd/etcdsnap-archive.service"))?;
    let restarts = unit.lines().filter(|line| line.starts_with("Restart"));
    ensure!(restarts.eq(["Restart=always", "RestartSec=5"]), "{unit}");
    // Each retry may add a backup that nothing prunes.
    Desk::new(dir).ok(
        "grep -q ^StartLimitBurst= *backup.service; grep -q ^RandomizedDelaySec= *backup.timer",
    )?;
    Ok(())
}

fn without_exporter(dir: &Path) -> Result<()> {
    let (node, desk) = (Node::start(dir)?, Desk::new(dir));
    ensure!(!node.path(METRICS).exists());
    for name in ["backup", "verify"] {
        let ran = run(&mut service(&node, name, &[])?)?;
        ensure!(ran.code == Some(0), "{ran}");
    }
    desk.expect("etcdsnap get node/var/backups/etcd/* k", 0, &["first"])?;
    let archiver = Daemon::start(service(&node, "archive", &[])?, dir.join("archiver.log"))?;
    node.archives("second", &desk, "node/var/backups/etcd-archive")?;
    archiver.stop()
}

/// Prepares the command of `etcdsnap-NAME.service` on `node`. `settings` are those of `/etc/default/etcdsnap`.
pub fn service(node: &Node, name: &str, settings: &[(&str, &str)]) -> Result<Command> {
    let unit = fs::read_to_string(shipped(&format!("systemd/etcdsnap-{name}.service")))?;
    let unit = node.addressed(&unit).replace("%H", "cp1");
    let values = |key: &'static str| unit.lines().filter_map(move |line| line.strip_prefix(key));
    let mounts = Vec::from_iter(values("RequiresMountsFor=").flat_map(str::split_whitespace));
    let defaults = values("Environment=").filter_map(|pair| pair.trim_matches('"').split_once('='));
    let mut variables = BTreeMap::new();
    for (name, value) in defaults.chain(settings.iter().copied()) {
        let is_data = ["BACKUPS", "ARCHIVE", "DATA_DIR"].contains(&name);
        ensure!(!is_data || mounts.contains(&value), "the unit does not wait for {value}");
        let moved = value.starts_with('/').then(|| node.path(value).display().to_string());
        variables.insert(name, moved.unwrap_or_else(|| value.to_owned()));
    }
    for line in values("ExecStartPre=") {
        Desk::new(&node.path("/")).ok(&line.replace(" /", " ./"))?;
    }
    let mut command = tied(ours::command().get_program().as_ref());
    for word in values("ExecStart=etcdsnap ").next().context("a command")?.split(' ') {
        // systemd splits `$NAME` into words, and keeps `${NAME}` whole.
        match word.strip_prefix('$').filter(|name| !name.starts_with('{')) {
            Some(name) => {
                command.args(variables.get(name).map_or("", String::as_str).split_whitespace())
            }
            None => command.arg(variables.iter().fold(word.to_owned(), |word, (name, value)| {
                word.replace(&format!("${{{name}}}"), value)
            })),
        };
    }
    guard_host(command.env_clear()).envs(variables).current_dir(node.path("/"));
    Ok(command)
}
