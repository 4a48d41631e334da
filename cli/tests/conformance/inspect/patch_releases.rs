//! The patch releases of one line can treat the same files differently, and no file shows which of them ran.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use crate::{
    recovery::ward::Ward,
    support::{
        gateway::key,
        peers::{ETCD_3_5_35, Line, Needs},
        server::{Member, Spec, free_url},
        suite::Suite,
        workdir::Desk,
    },
};

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&[Line::V35]);
    suite.add(
        "patch_releases::a_denied_deletion_during_an_alarm_is_not_replayed",
        needs(),
        |dir| deletion_during_alarm(None, dir),
    );
    suite.add(
        "patch_releases::a_member_of_3_5_35_that_applied_it_is_intact",
        needs().and_tools(&[ETCD_3_5_35]),
        |dir| deletion_during_alarm(Some(ETCD_3_5_35), dir),
    );
    let name = "patch_releases::the_newest_3_7_starts_on_the_v2_requests_of_3_5";
    suite.add_isolated(name.to_owned(), Needs::lines(&Line::ALL), upgrade_with_v2_requests);
}

/// A user without any permission deletes the only key while the NOSPACE alarm is active.
fn deletion_during_alarm(older_release: Option<&'static str>, dir: &Path) -> Result<()> {
    let spec = Spec { older_release, ..Spec::single(Line::V35, &dir.join("data"), &free_url()?) };
    let member = Member::start(spec)?;
    let mut gateway = member.gateway();
    gateway.call("kv/put", &json!({"key": key(b"kept"), "value": key(b"value")}))?;
    for user in ["root", "app"] {
        gateway.call("auth/user/add", &json!({"name": user, "password": "secret"}))?;
    }
    gateway.call("auth/user/grant", &json!({"user": "root", "role": "root"}))?;
    gateway.call("auth/enable", &json!({}))?;
    gateway.log_in("root", "secret")?;
    let alarm = json!({"action": "ACTIVATE", "memberID": 1, "alarm": "NOSPACE"});
    gateway.call("maintenance/alarm", &alarm)?;
    gateway.log_in("app", "secret")?;
    let is_deleted = gateway.call("kv/deleterange", &json!({"key": key(b"kept")})).is_ok();
    ensure!(is_deleted == older_release.is_some(), "etcd has deleted the key: {is_deleted}");
    member.sigterm()?;

    let desk = Desk::new(dir);
    let has_key = |path| anyhow::Ok(desk.ok(&format!("etcdsnap keys {path}"))?.contains("kept"));
    desk.ok("etcdsnap verify data; etcdsnap recover data --output with-db.db")?;
    ensure!(has_key("with-db.db")? != is_deleted, "the db does not decide");
    let wrong_outcome = if is_deleted { "refused" } else { "applied" };
    let deletion = logged_deletion(&desk)?;
    ensure!(deletion["outcome"] != wrong_outcome, "{deletion}");

    desk.ok("rm data/member/snap/db")?;
    let entry = format!("WAL entry {} ", deletion["index"]);
    desk.expect("etcdsnap recover data --output without-db.db", 1, &[&entry, "3.5.35"])?;
    ensure!(has_key("without-db.db")?, "the key is lost");
    let deletion = logged_deletion(&desk)?;
    ensure!(deletion["outcome"] == "unknown", "{deletion}");
    Ok(())
}

/// Returns what `wal` says about the deletion.
fn logged_deletion(desk: &Desk) -> Result<Value> {
    let listed = desk.run("etcdsnap wal data -w json")?.stdout_text();
    let deletion = listed.lines().find(|line| line.contains(r#""kind":"delete-range""#));
    Ok(serde_json::from_str(deletion.with_context(|| format!("no deletion in {listed}"))?)?)
}

/// `troubles::the_advice_ends_v2_request` shows that 3.7.3 exits on the same files.
fn upgrade_with_v2_requests(dir: &Path) -> Result<()> {
    let mut ward = Ward::recorded(dir, Line::V37, "refusing-release-unnamed", &["data"])?;
    let said = ward.json("etcdsnap doctor DATA-DIR --for-etcd VERSION")?;
    ensure!(said["verdict"] == "healthy", "{said}");

    ward.nodes[0].start()?;
    ward.nodes[0].server.as_mut().context("it runs")?.wait_until_healthy()?;
    ensure!(ward.is_well()? == 50);
    ward.nodes[0].stop()?;
    // The db now shows that a release has run which skips those requests.
    let said = ward.json("etcdsnap doctor DATA-DIR")?;
    ensure!(said["verdict"] == "healthy", "{said}");
    Ok(())
}
