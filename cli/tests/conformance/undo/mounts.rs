//! Archivers that see their member's files through a bind mount, as in a Pod, while a recovery replaces these files.
//!
//! The danger: an archiver reads the old WAL for ever and looks healthy, or it exits although its mount is still right.

use std::{
    path::Path,
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};

use super::{Archiver, caught_up, eventually, lives::meanwhile, put, spans};
use crate::support::{
    gateway::int,
    machine::Ability,
    peers::{Line, Needs},
    server::{Member, Spec, free_url},
    suite::Suite,
    workdir::Desk,
};

/// How long an archiver bears a WAL that is not its member's.
const PATIENCE: Duration = Duration::from_secs(10);

pub fn trials(suite: &mut Suite) {
    let needs = |line| Needs::lines(&[line]).and_abilities(&[Ability::Mounting]);
    // The member has the token `conformance`, so that one repeats its ids.
    for (name, wal_dir, token, script, why) in [
        ("another_cluster", false, "new", "mv data old; mv new data", "the WAL belongs to member"),
        (
            "the_same_ids",
            false,
            "conformance",
            "mv data old; mv new data",
            "the member is at entry",
        ),
        (
            "a_removed_wal_dir",
            true,
            "new",
            "rm -r wal data/member; mv new/member/wal .; mv new/member data",
            "the WAL no longer exists",
        ),
    ] {
        let name = format!("undo::archivers_on_an_old_mount_exit::{name}");
        suite.add(name, needs(Line::V36), move |dir| abandoned(dir, wal_dir, token, script, why));
    }
    for line in Line::swept(&[Line::V36]) {
        for (name, wal_dir) in [("member", false), ("wal_dir", true)] {
            let name =
                format!("undo::an_exchange_inside_the_mount_is_followed::{name}::{}", line.tag());
            let needs = needs(line).and_tools(&["age-keygen"]);
            suite.add(name, needs, move |dir| exchanged(dir, line, wal_dir));
        }
    }
}

/// Starts a member at revision 21, which `b.db` has too. `older.db` has no keys. `$RESTORE` are the flags for its new data dir.
fn node(dir: &Path, line: Line, wal_dir: bool) -> Result<(Desk, Member)> {
    let (mut desk, mut spec) =
        (Desk::new(dir), Spec::single(line, &dir.join("data"), &free_url()?));
    spec.wal_dir = wal_dir.then(|| dir.join("wal"));
    let member = Member::start(spec)?;
    let url = &member.spec.peer_url;
    let restore = format!(
        "--data-dir new --name m1 --initial-cluster m1={url} --initial-advertise-peer-urls {url}"
    );
    desk.variables.extend([
        ("E", format!("--endpoints={}", member.client_url)),
        ("WAL", if wal_dir { "--wal-dir=pod/wal" } else { "" }.to_owned()),
        ("RESTORE", restore),
    ]);
    desk.ok("mkdir -p wal pod/data pod/wal; etcdsnap save $E older.db")?;
    (0..20)
        .try_for_each(|number| put(&member.gateway(), &format!("/app/{number}"), "").map(drop))?;
    desk.ok("etcdsnap save $E b.db")?;
    Ok((desk, member))
}

/// Starts an archiver with mounts of its own.
fn pod(desk: &Desk, flags: &str) -> Result<Archiver> {
    let script = "mount --bind data pod/data; mount --bind wal pod/wal; exec \"$@\"";
    let launcher = ["unshare", "--mount", "--propagation", "private", "sh", "-ec", script, "sh"];
    Archiver::start_with(&launcher.map(str::to_owned), desk, &format!("pod/data a $E $WAL {flags}"))
}

fn abandoned(dir: &Path, wal_dir: bool, token: &str, script: &str, why: &str) -> Result<()> {
    let (desk, member) = node(dir, Line::V36, wal_dir)?;
    let writer = pod(&desk, "")?;
    caught_up(&desk, "a")?;
    let standby = pod(&desk, "--standby")?;
    standby.says("standing by")?;
    desk.ok(&format!(
        "etcdsnap restore b.db $RESTORE --initial-cluster-token {token} --bump-revision 0"
    ))?;
    let (stopped, member) = (Instant::now(), meanwhile(member, &desk, script)?);
    put(&member.gateway(), "/after", "")?;
    for mut archiver in [writer, standby] {
        let status = eventually(|| {
            archiver
                .child
                .try_wait()?
                .with_context(|| format!("it still runs: {}", archiver.said()))
        })?;
        ensure!(status.code() == Some(2) && stopped.elapsed() > PATIENCE, "{}", archiver.said());
    }
    let ends = desk.ok("grep \"no longer the member's WAL\" archiver.log")?;
    ensure!(ends.matches(why).count() == 2, "{ends}");

    let archiver = pod(&desk, "--standby")?;
    caught_up(&desk, "a")?;
    archiver.stop()?;
    desk.expect("etcdsnap verify a; etcdsnap keys a", 0, &["/after"])?;
    ensure!(int(&desk.json("status a")?["revision"])? == 22 && spans(&desk, "a")?.len() == 2);
    Ok(())
}

/// Restores one backup twice and then an older one, and goes back. The archiver cannot read its archive.
fn exchanged(dir: &Path, line: Line, wal_dir: bool) -> Result<()> {
    let (desk, mut member) = node(dir, line, wal_dir)?;
    desk.ok("age-keygen -o key; age-keygen -y key > public")?;
    let archiver = pod(&desk, "--standby --encrypt public")?;
    caught_up(&desk, "a")?;
    let too_long = PATIENCE + Duration::from_secs(2);
    for (round, backup) in (1..).zip([Some("b.db"), Some("b.db"), Some("older.db"), None]) {
        desk.ok(&backup.map_or("mv data/etcdsnap/1 new".to_owned(), |backup| format!(
            "etcdsnap restore {backup} $RESTORE --initial-cluster-token {round} --bump-revision {round}000000000 --mark-compacted"
        )))?;
        let pause = if round == 1 { too_long.as_secs() } else { 0 };
        let script = format!(
            "aside=data/etcdsnap/{round}; mkdir -p $aside; mv data/member $aside
            if {wal_dir}; then mkdir -p $aside/member/wal; mv wal/* $aside/member/wal; fi
            sleep {pause}
            if {wal_dir}; then mv new/member/wal/* wal; rmdir new/member/wal; fi
            mv new/member data; rm -r new"
        );
        member = meanwhile(member, &desk, &script)?;
        caught_up(&desk, "a").with_context(|| archiver.said())?;
        let revision = put(&member.gateway(), "/after", "")?;
        caught_up(&desk, "a")?;
        ensure!(int(&desk.json("status a --identity key")?["revision"])? == revision);
    }
    sleep(too_long);
    archiver.stop()?;

    // What was set aside does not mislead a new process.
    let archiver = pod(&desk, "--encrypt public")?;
    caught_up(&desk, "a")?;
    archiver.stop()?;
    let spans = spans(&desk, "a")?;
    ensure!(spans.iter().map(|span| &span["history"]).eq(&[1, 2, 3, 4, 5]), "{spans:?}");
    desk.ok("etcdsnap verify a --identity key").map(drop)
}
