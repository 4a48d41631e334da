//! Executes the steps that `--manifest` and `--plan-from` print, and interrupts and repeats each line.
//!
//! Guards against an etcd that starts on an empty dir, on a new db with an old log, or on the old data after an upgrade.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::{
    manual::estate::PATIENCE,
    restore::machines::{Machine, Setup, machines},
    support::{
        facts::{keys_at, members},
        gateway::{Gateway, key, list, text},
        machine::Ability,
        markdown::repository,
        peers::{Line, Needs},
        suite::Suite,
        workdir::Desk,
    },
};

pub fn trials(suite: &mut Suite) {
    for (name, line, setup, is_together) in [
        ("kubeadm_node_by_node", Line::V36, Setup::Kubeadm, false),
        ("kubeadm_from_one_machine", Line::V36, Setup::Kubeadm, true),
        ("debians_unit_with_a_drop_in", Line::V34, Setup::Unit, false),
        ("wal_dirs_node_by_node", Line::V35, Setup::UnitWithWalDir, false),
        ("wal_dirs_from_one_machine", Line::V37, Setup::UnitWithWalDir, true),
    ] {
        let mut needs = Needs::lines(&[line]).and_tools(&["openssl", "flock"]);
        if setup == Setup::Kubeadm {
            needs = needs
                .and_tools(&["openssl", "flock", "kubeadm"])
                .and_abilities(&[Ability::Isolating]);
        }
        suite.add(format!("steps::{name}"), needs, move |dir| lived(line, setup, is_together, dir));
    }
    let needs = Needs::default().and_abilities(&[Ability::Mounting]).and_tools(&["flock"]);
    suite.add("steps::mount_points_stay", needs, mounted);
}

fn lived(line: Line, setup: Setup, is_together: bool, dir: &Path) -> Result<()> {
    let nodes = &mut machines(line, setup, dir)?;
    nodes.iter_mut().try_for_each(Machine::supervise)?;
    let old_id = serve(nodes, &[])?;
    put(nodes, "saved")?;
    let save = format!("etcdctl --endpoints {} snapshot save ../last.db", nodes[0].door());
    patiently(|| succeed(&mut nodes[0], &save))?;
    put(nodes, "accident")?;
    // The directories of cp2 are on other disks, and cp3 keeps a file in its data dir.
    for path in ["srv/etcd", "srv/wal"].map(|name| nodes[1].root.join(name)) {
        if path.exists() {
            fs::rename(&path, path.with_extension("disk"))?;
            symlink(path.with_extension("disk"), &path)?;
        }
    }
    fs::write(nodes[2].root.join("srv/etcd/own.crt"), "")?;
    nodes.iter_mut().try_for_each(Machine::remember)?;

    let answers = recover(nodes, is_together, dir)?;
    let next = lines(nodes, &answers, "next");
    forward(nodes, &next)?;
    put(nodes, "later")?;
    // Somebody begins again at the first step.
    forward(nodes, &next)?;
    for node in nodes.iter_mut() {
        node.etcd = None;
        if setup == Setup::Kubeadm {
            ensure!(node.settings().with_file_name("kube-apiserver.yaml").exists());
            node.kubeadm(None)?;
        }
    }
    nodes.iter_mut().try_for_each(Machine::supervise)?;
    let id = format!("{:x}", serve(nodes, &["saved", "later"])?);
    ensure!(answers.iter().all(|answer| answer["clusterId"] == id), "{id}: {answers:?}");
    ensure!(
        nodes[1].root.join("srv/etcd").is_symlink()
            && nodes[2].root.join("srv/etcd/own.crt").exists()
    );

    for (node, steps) in nodes.iter_mut().zip(&next) {
        node.expects_old = true;
        steps[0].iter().try_for_each(|line| stubbornly(node, line, ":"))?;
    }
    let back = lines(nodes, &answers, "back");
    for (node, steps) in nodes.iter_mut().zip(&back) {
        let start = steps[0].last().context("no start")?;
        steps[0].iter().try_for_each(|line| stubbornly(node, line, start))?;
    }
    ensure!(serve(nodes, &["saved", "accident"])? == old_id);
    let ran = nodes[0].run(&next[0].last().context("no check")?[0], false)?;
    ensure!(ran.code == Some(1) && ran.stdout_text() == "NOT RESTORED\n", "{ran}");
    Ok(())
}

/// The answer for each node.
fn recover(nodes: &[Machine], is_together: bool, dir: &Path) -> Result<Vec<Value>> {
    let files: Vec<String> =
        nodes.iter().map(|node| node.settings().display().to_string()).collect();
    let desk = Desk::new(dir);
    if is_together {
        let line =
            format!("recover last.db --plan-from {} --all-members $PWD/all", files.join(" "));
        return Ok(vec![desk.json(&line)?; nodes.len()]);
    }
    files.iter().map(|file| desk.json(&format!("recover last.db --manifest {file}"))).collect()
}

/// For each node, the lines of each of its steps. A line that copies to a node counts as its own.
fn lines(nodes: &[Machine], answers: &[Value], field: &str) -> Vec<Vec<Vec<String>>> {
    let of_node = |(node, answer): (&Machine, &Value)| {
        let own = |step: &Value| -> Vec<String> {
            let (on, root) = (list(&step["on"]), node.root.display().to_string());
            let is_own = |line: &String| {
                on.contains(&json!(node.name)) || on.is_empty() && line.contains(&root)
            };
            list(&step["commands"]).iter().map(text).filter(is_own).collect()
        };
        list(&answer[field]).iter().map(own).filter(|lines| !lines.is_empty()).collect()
    };
    nodes.iter().zip(answers).map(of_node).collect()
}

/// Does each step on all nodes, with a user who tries the later ones too early.
fn forward(nodes: &mut [Machine], next: &[Vec<Vec<String>>]) -> Result<()> {
    let check = next[0].len() - 1;
    for step in 0..=check {
        for (node, steps) in nodes.iter_mut().zip(next) {
            let (swap, start) = (steps[check - 2].join("\n"), &steps[check - 1][0]);
            if step == 0 && node.expects_old {
                let ran = node.run(&swap, false)?;
                ensure!(ran.code != Some(0), "the data moved under a running server: {ran}");
                node.expects_old = false;
            }
            let too_early = match check - step {
                _ if step == 0 => ":".to_owned(),
                3 => format!("{swap}\n{start}"),
                _ => start.clone(),
            };
            for line in &steps[step] {
                match step == check {
                    true => patiently(|| succeed(node, line))?,
                    false => stubbornly(node, line, &too_early)?,
                }
            }
        }
    }
    Ok(())
}

/// Runs `line` until nothing interrupts it, with `too_early` after each interruption, and then once more.
fn stubbornly(node: &mut Machine, line: &str, too_early: &str) -> Result<()> {
    if line.contains("# wait until") {
        ensure!(node.etcd.is_none(), "{} still runs", node.name);
        return Ok(());
    }
    fs::write(node.root.join("seen"), "")?;
    while node.run(line, true).with_context(|| line.to_owned())?.signal.is_some() {
        node.run(too_early, false).with_context(|| format!("within {line}"))?;
    }
    succeed(node, line)
}

fn succeed(node: &mut Machine, line: &str) -> Result<()> {
    let ran = node.run(line, false)?;
    ensure!(ran.code == Some(0), "on {}: {ran}", node.name);
    Ok(())
}

/// An election may come at any time.
fn patiently<T>(mut work: impl FnMut() -> Result<T>) -> Result<T> {
    let start = Instant::now();
    loop {
        match work() {
            Err(_) if start.elapsed() < PATIENCE => std::thread::sleep(Duration::from_millis(300)),
            result => return result,
        }
    }
}

/// What the clients write under `prefix`.
fn record(prefix: &str) -> impl Iterator<Item = (String, String)> {
    (0..10).map(move |n| (key(format!("/{prefix}/{n}").as_bytes()), key(&[n])))
}

fn put(nodes: &[Machine], prefix: &str) -> Result<()> {
    let gateway = Gateway::new(&nodes[0].door());
    for (key, value) in record(prefix) {
        patiently(|| gateway.call("kv/put", &json!({ "key": key, "value": value })))?;
    }
    Ok(())
}

/// Checks that the nodes are one cluster with exactly these records. Returns its id.
fn serve(nodes: &mut [Machine], prefixes: &[&str]) -> Result<u64> {
    let right: BTreeSet<_> = prefixes.iter().flat_map(|prefix| record(prefix)).collect();
    let mut ids = Vec::new();
    for node in nodes {
        let etcd = node.etcd.as_mut().context("no etcd runs")?;
        etcd.wait_until_healthy()?;
        let (_, keys) = patiently(|| keys_at(&etcd.gateway(), 0))?;
        let keys = keys.into_iter().filter(|kv| !kv.key.is_empty()).map(|kv| (kv.key, kv.value));
        let keys: BTreeSet<_> = keys.collect();
        let (id, listed) = patiently(|| members(&etcd.gateway()))?;
        ensure!(keys == right && listed.len() == 3, "{}: {keys:?}, {listed:?}", node.name);
        ids.push(id);
    }
    ensure!(ids.iter().all(|id| *id == ids[0]), "{ids:?}");
    Ok(ids[0])
}

/// Restores a node whose data dir and WAL dir are mount points from `$@`, and pastes the lines that test and move its files.
const MOUNTED: &str = r#"mkdir -p data wal etc/systemd/system/etcd.service.d; mount -t tmpfs none data; mount -t tmpfs none wal
printf '[Service]\nExecStart=/usr/bin/etcd --data-dir %s/data --wal-dir %s/wal\n' "$PWD" "$PWD" > etc/systemd/system/etcd.service
echo held > etc/systemd/system/etcd.service.d/zz-restore.conf
"$PROGRAM" restore backup.db --data-dir data --wal-dir wal
id() { "$PROGRAM" info data --wal-dir wal | sed -n 's/^Cluster id: *//p' | grep .; }
paste() { sed -n "$1" told | grep '^       .* mv -T ' | sed 's| /etc/| ./etc/|g' > lines; sh -e lines; sh -e lines; }
old=$(id); "$PROGRAM" restore "$@" --manifest etc/systemd/system/etcd.service > told; cat told
paste '1,/^only to go back/p'; new=$(id); test "$new" != "$old"; grep -q "serves cluster $new" told
test -f data/member.old-*/snap/db; test -f wal/wal.old-*/*.wal
paste '/^only to go back/,$p'; test "$(id)" = "$old"; test -f data/member.undone-*/snap/db"#;

fn mounted(dir: &Path) -> Result<()> {
    let (desk, case) = (Desk::new(dir), repository().join("testdata/cases/unit-name-guessed"));
    desk.ok(&format!("tar xf '{}/input.tar.zst'", case.display()))?;
    fs::write(dir.join("script"), MOUNTED)?;
    // The restore writes nothing into its input, so there the steps must copy.
    for (input, copies) in [("backup.db", false), ("data --source-wal-dir wal", true)] {
        let told =
            desk.ok(&format!("unshare --mount --propagation private sh -ex script {input}"))?;
        ensure!(told.contains("cp -aT") == copies, "{told}");
    }
    Ok(())
}
