//! `etcdsnap` shows the same state of a crashed member as its server after a restart.
//!
//! Guards against replay rules that differ from etcd's. The expected state comes from a real server of the same
//! version, started on a copy.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use serde_json::json;

use crate::support::{
    dataset::seed,
    facts::content,
    fixtures::Fixture,
    gateway::key,
    judge::{agrees, judge, restored_serves},
    kill_under_load::{LAZY, Plan, crash},
    load::ROOT_PASSWORD,
    logged::{LEASE_CHECKPOINT, pending},
    ours,
    peers::{Line, Needs},
    server::{Member, Spec, free_url},
    suite::{Suite, is_long},
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    for line in Line::ALL {
        let tag = line.tag();
        suite.add(
            format!("crashed::every_kind_of_request_is_replayed_as_{tag}_does"),
            Needs::lines(&[line, Line::V37]),
            move |dir| every_kind(line, dir),
        );
        // No seed fixes the moment of the kill, so these look for new failures.
        suite.add(
            format!("crashed::at_random_moments_{tag}"),
            Needs::lines(&[line, Line::V37]),
            move |dir| at_random_moments(line, dir),
        );
        suite.add(
            format!("crashed::fixture_crashed_{tag}_is_what_the_server_serves"),
            Needs::lines(&[line, Line::V37]).and_fixtures(),
            move |dir| fixture(&format!("crashed-{tag}"), line, dir),
        );
    }
    suite.add(
        "crashed::a_first_compaction_at_revision_0_is_no_damage",
        Needs::lines(&[Line::V36]),
        compacted_at_0,
    );
    for line in Line::ALL {
        suite.add(
            format!("crashed::lease_checkpoints_are_replayed_as_{}_does", line.tag()),
            Needs::lines(&[line]).and_fixtures(),
            move |dir| checkpoints(line, dir),
        );
    }
    for (name, line) in [("kube-36", Line::V36), ("kube-37-secretbox", Line::V37)] {
        suite.add(
            format!("crashed::fixture_{}_is_what_the_server_serves", name.replace('-', "_")),
            Needs::lines(&[line, Line::V37]).and_fixtures(),
            move |dir| fixture(name, line, dir),
        );
    }
    suite.add(
        "crashed::a_member_upgraded_from_34_to_37_with_a_crash_in_every_step",
        Needs::lines(&Line::ALL),
        upgraded,
    );
    suite.add(
        "crashed::requests_before_an_upgrade_count_as_the_old_server_answered",
        Needs::lines(&[Line::V34, Line::V35]),
        old_rules,
    );
}

/// Returns the number of crashes for each version, including the one with every type of request.
fn crashes() -> u64 {
    if is_long() { 52 } else { 5 }
}

fn every_kind(line: Line, dir: &Path) -> Result<()> {
    let plan = Plan::whole(line, seed() ^ line as u64, dir)?;
    let spec = Spec::single(line, &dir.join("data"), &free_url()?);
    let counts = crash(spec.clone(), &plan, dir)?;
    let kinds = pending(&spec.data_dir)?;
    eprintln!("conformance: {line} {} sent, seed {}, pending: {kinds}", counts.total(), seed());
    kinds.ensure_all(line, &[LEASE_CHECKPOINT])?;
    let verdict = judge(&spec, dir)?;
    // The db without its log must have another state. Otherwise the comparison would prove nothing.
    let db_alone = ours::hashkv(&spec.data_dir, 0, &[ours::NO_WAL]);
    ensure!(db_alone.ok() != Some(verdict.hash), "the db alone has everything");
    agrees(&spec.data_dir, &verdict, dir, &[])?;
    restored_serves(&spec.data_dir, &verdict, dir, &[])
}

fn compacted_at_0(dir: &Path) -> Result<()> {
    let mut spec = Spec::single(Line::V36, &dir.join("data"), &free_url()?);
    spec.extra = LAZY.map(String::from).to_vec();
    let member = Member::start(spec.clone())?;
    let put = json!({"key": key(b"k"), "value": key(b"v")});
    for path in ["kv/put", "kv/compaction", "kv/put"] {
        let body = if path == "kv/put" { put.clone() } else { json!({"physical": true}) };
        member.gateway().call(path, &body)?;
    }
    member.sigkill()?;
    let verdict = judge(&spec, dir)?;
    ensure!(verdict.hash.compact_revision == 0, "{:?}", verdict.hash);
    agrees(&spec.data_dir, &verdict, dir, &[])
}

fn at_random_moments(line: Line, dir: &Path) -> Result<()> {
    let mut rng = Rng::with_seed(seed().wrapping_mul(41).wrapping_add(line as u64));
    for round in 1..crashes() {
        let place = dir.join(format!("round-{round}"));
        std::fs::create_dir(&place)?;
        let plan = Plan::random(line, rng.u64(..1 << 32), &place)?;
        let spec = Spec::single(line, &place.join("data"), &free_url()?);
        let what = || format!("round {round}, {plan:?}");
        crash(spec.clone(), &plan, &place).with_context(what)?;
        let kinds = pending(&spec.data_dir)?;
        let verdict = judge(&spec, &place).with_context(what)?;
        agrees(&spec.data_dir, &verdict, &place, &[])
            .with_context(|| format!("{}, pending: {kinds}", what()))?;
        if round % 10 == 1 {
            restored_serves(&spec.data_dir, &verdict, &place, &[]).with_context(what)?;
        }
        std::fs::remove_dir_all(&place)?;
    }
    Ok(())
}

fn fixture(name: &str, line: Line, dir: &Path) -> Result<()> {
    let fixture = Fixture::unpack(name, dir)?;
    let [data_dir] = &fixture.data_dirs()?[..] else { anyhow::bail!("{name} has several members") };
    let spec = Spec::single(line, data_dir, &free_url()?);
    let verdict = judge(&spec, dir)?;
    agrees(data_dir, &verdict, dir, &[])?;
    restored_serves(data_dir, &verdict, dir, &[])
}

/// Servers checkpoint leases five minutes after the grant. These members ran that long.
fn checkpoints(line: Line, dir: &Path) -> Result<()> {
    let fixture = Fixture::unpack(&format!("../checkpoints/lease-{}", line.tag()), dir)?;
    let spec = Spec::single(line, &fixture.root.join("data"), &free_url()?);
    let kinds = pending(&spec.data_dir)?;
    ensure!(kinds.count(LEASE_CHECKPOINT) > 0, "no checkpoint among {kinds}");
    let verdict = judge(&spec, dir)?;
    agrees(&spec.data_dir, &verdict, dir, &[])
}

/// Upgrades a data dir through all versions. Each version is loaded, killed and compared.
fn upgraded(dir: &Path) -> Result<()> {
    let mut rng = Rng::with_seed(seed().wrapping_mul(43));
    let (data_dir, peer_url) = (dir.join("data"), free_url()?);
    for line in Line::ALL {
        let seed = rng.u64(..1 << 32);
        let plan = Plan { requests: 250, ..Plan::random(line, seed, dir)? };
        let spec = Spec::single(line, &data_dir, &peer_url);
        crash(spec.clone(), &plan, dir)?;
        let what = || format!("{line}, {plan:?}, pending: {:?}", pending(&data_dir));
        let verdict = judge(&spec, dir).with_context(what)?;
        agrees(&data_dir, &verdict, dir, &[]).with_context(what)?;
        if line == Line::V36 {
            // 3.7 decodes all entries after the last raft snapshot, and exits at the v2 requests that 3.4 and 3.5 logged.
            // 3.6 only sometimes takes a snapshot by itself. A member can be healthy before it has applied its log, so
            // wait with a linearizable read.
            let member = Member::start(Spec { extra: vec!["--snapshot-count=1".into()], ..spec })?;
            let mut gateway = member.gateway();
            gateway.try_log_in("root", ROOT_PASSWORD)?;
            content(&gateway)?;
            member.sigterm()?;
        }
        if line == Line::V37 {
            restored_serves(&data_dir, &verdict, dir, &[]).with_context(what)?;
        }
    }
    Ok(())
}

/// Under the alarm NOSPACE, 3.4 accepts a put in a nested transaction, and 3.5 refuses it. If a crash keeps the put from the db,
/// 3.5 applies it again. Neither db is damaged, and the log alone gives what the client was told.
fn old_rules(dir: &Path) -> Result<()> {
    for (name, is_in_db) in [("stopped", true), ("crashed", false)] {
        let (data_dir, peer_url, desk) = (dir.join(name), free_url()?, Desk::new(dir));
        let spec = |line| Spec::single(line, &data_dir, &peer_url);
        let alarm = |action| json!({"action": action, "memberID": 1, "alarm": "NOSPACE"});
        let nested =
            json!({"success": [{"request_put": {"key": key(b"k"), "value": key(b"answered")}}]});
        let old = Member::start(Spec { extra: LAZY.map(Into::into).into(), ..spec(Line::V34) })?;
        old.gateway().call("maintenance/alarm", &alarm("ACTIVATE"))?;
        old.gateway().call("kv/txn", &json!({"success": [{"request_txn": nested}]}))?;
        old.gateway().call("maintenance/alarm", &alarm("DEACTIVATE"))?;
        if is_in_db {
            old.sigterm()?;
        } else {
            old.sigkill()?;
        }
        let new = Member::start(spec(Line::V35))?;
        new.gateway().call("kv/put", &json!({"key": key(b"later"), "value": key(b"<later>")}))?;
        let served = new.gateway().call("kv/range", &json!({"key": key(b"k")}))?;
        ensure!(served["kvs"].is_array() == is_in_db, "{name}: {served}");
        new.sigterm()?;
        desk.ok(&format!(
            "etcdsnap save {name} {name}.db; etcdsnap get {name} k --from-wal | grep answered"
        ))?;
        let ran = desk.run(&format!("etcdsnap verify {name} -w json"))?;
        let is_explained = ran.stdout_text().contains("patch release of etcd or on a restart");
        ensure!(ran.code == Some(0) && is_explained != is_in_db, "{ran}");
    }
    let ran = Desk::new(dir)
        .run("sed -i 's/<later>/<other>/g' stopped/member/snap/db; etcdsnap verify stopped")?;
    ensure!(ran.code == Some(1), "the upgrade hides a changed value: {ran}");
    // The rules of 3.5 explain the missing put, but no replay gives this value.
    let changed = "sed -i 's/<later>/<other>/g' crashed/member/snap/db; etcdsnap verify crashed";
    Desk::new(dir).expect(changed, 1, &["does not confirm that", "[log-differs]"])?;
    Ok(())
}
