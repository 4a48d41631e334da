//! A restored copy brings the archiver along. Guards against a drill that takes over production's archive.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};

use super::{Archiver, caught_up, eventually, put, serve, spans};
use crate::support::{
    peers::{Line, Needs},
    server::{Member, Spec, free_url},
    suite::Suite,
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    suite.add("undo::the_archiver_of_a_drill_is_refused", Needs::lines(&[Line::V36]), drill);
}

fn drill(dir: &Path) -> Result<()> {
    let mut desk = Desk::new(dir);
    let production = serve(Line::V36, &mut desk, &[])?;
    put(&production.gateway(), "/app", "x")?;
    let writer = Archiver::start(&desk, "data arch $E --standby")?;
    caught_up(&desk, "arch")?;
    let peer = free_url()?;
    let spec = Spec::single(Line::V36, &dir.join("drill"), &peer);
    desk.ok(&format!(
        "etcdsnap save $E b.db; etcdsnap restore b.db --data-dir drill --name {} --initial-cluster {} --initial-advertise-peer-urls {peer}",
        spec.name, spec.initial_cluster
    ))?;
    let copy = Member::start(spec)?;
    let words = format!("drill arch --endpoints {} --standby", copy.client_url);
    let refused = || {
        let mut archiver = Archiver::start(&desk, &words)?;
        let status = eventually(|| archiver.child.try_wait()?.context("it runs"))?;
        ensure!(status.code() == Some(2) && archiver.said().contains("two clusters use"));
        Ok(archiver.said())
    };
    refused()?;
    (0..20).try_for_each(|n| put(&production.gateway(), &format!("/prod/{n}"), "x").map(drop))?;
    // Its Pod starts again while the lock is free.
    drop(writer);
    let said = refused()?;
    let writer = Archiver::start(&desk, "data arch $E --standby")?;
    put(&production.gateway(), "/late", "x")?;
    caught_up(&desk, "arch")?;
    drop(writer);
    let keys = desk.expect("etcdsnap keys arch", 0, &["/late"])?;
    ensure!(keys.matches("/prod/").count() == 20 && spans(&desk, "arch")?.len() == 1, "{keys}");
    desk.ok("etcdsnap verify arch; etcdsnap doctor arch")?;

    let flag = said.lines().find_map(|line| line.split_once(", add ")).context("a flag")?.1;
    Archiver::start(&desk, &format!("{words} {flag}"))?.says("a new timeline begins")
}
