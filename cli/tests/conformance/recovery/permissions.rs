//! A real etcd, started as the owner of its data dir, judges whether it may use its files.

use std::{os::unix::process::CommandExt as _, path::Path, process::Command};

use anyhow::{Context as _, Result, ensure};

use super::wiped::put_keys;
use crate::support::{
    machine::Ability,
    peers::{Line, Needs, programs},
    server::{Member, Spec, free_url},
    suite::Suite,
    workdir::Desk,
};

const USER: u32 = 54321;

pub fn trials(suite: &mut Suite) {
    let needs = Needs::lines(&[Line::V36]).and_abilities(&[Ability::OtherUsers]);
    suite.add("permissions::the_first_step_makes_the_files_writable", needs, repaired);
}

fn starts_as_user(dir: &Path, spec: &Spec) -> Result<bool> {
    let url = free_url()?;
    let mut etcd = Command::new("./etcd");
    etcd.current_dir(dir).uid(USER).gid(USER);
    etcd.args(["--name=m1", "--data-dir=data", "--listen-peer-urls", &spec.peer_url]);
    etcd.args(["--listen-client-urls", &url, "--advertise-client-urls", &url]);
    Ok(Member::spawn_command(spec.clone(), url, etcd)?.wait_until_healthy().is_ok())
}

fn repaired(_: &Path) -> Result<()> {
    // The user may not be allowed to enter the checkout.
    let dir = tempfile::tempdir_in("/tmp")?;
    let dir = dir.path();
    std::fs::copy(&programs(Line::V36)?.etcd, dir.join("etcd"))?;
    let member = Member::start(Spec::single(Line::V36, &dir.join("data"), &free_url()?))?;
    put_keys(&member, "/app/", 3)?;
    let spec = member.sigterm()?;
    let desk = Desk::new(dir);
    desk.ok(&format!("chmod 755 .; chown -R {USER}:{USER} data"))?;

    for change in [
        "chown 0:0 data/member/snap/db",
        "chown -R 0:0 data/member; chmod -R a+rX data/member",
        "chmod a-w data/member/snap/db",
        "chmod a-w data/member/wal/*.wal",
        "chmod a-w data",
    ] {
        desk.ok(change)?;
        let answer = desk.json("doctor data")?;
        ensure!(answer["members"][0]["start"]["outcome"] == "unknown", "{change}: {answer}");
        ensure!(!desk.json("info data")?.to_string().contains(r#""outcome":"starts""#), "{change}");
        ensure!(!starts_as_user(dir, &spec)?, "{change}");

        desk.ok(answer["next"][0]["command"]
            .as_str()
            .filter(|it| it.starts_with("ch"))
            .context("no repair")?)?;
        ensure!(
            desk.json("doctor data")?["members"][0]["start"]["outcome"] == "starts",
            "{change}"
        );
        ensure!(starts_as_user(dir, &spec)?, "{change}");
    }
    Ok(())
}
