//! Puts keys back into real servers. The danger: a newer write is lost, or a key comes back changed.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::{eventually, put, serve};
use crate::support::{
    api_server::case,
    facts::keys_at,
    gateway::{int, key},
    peers::{Line, Needs},
    server::{Member, Spec, free_url},
    suite::Suite,
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    suite.add("undo::the_demo_needs_no_server", Needs::default(), |dir| {
        Desk::new(dir)
            .expect("etcdsnap demo -w json", 0, &[r#""created":9,"replaced":0,"kept":1"#])
            .map(drop)
    });
    for line in Line::ALL {
        let needs = Needs::lines(&[line]).and_tools(&["zstd"]);
        suite.add(
            format!("undo::keys_go_back_into_{}_within_its_limits", line.tag()),
            needs,
            move |dir| limits(line, dir),
        );
    }
    for line in Line::swept(&[Line::V34, Line::V37]) {
        let (needs, tag) = (|| Needs::lines(&[line]).and_tools(&["zstd"]), line.tag());
        suite.add(format!("undo::keys_stay_within_the_quota_of_{tag}"), needs(), move |dir| {
            quota(line, dir)
        });
        suite.add(format!("undo::a_learner_of_{tag}_is_passed_over"), needs(), move |dir| {
            learner(line, dir)
        });
    }
    suite.add(
        "undo::the_estimate_for_the_quota_covers_what_a_db_grows",
        Needs::lines(&[Line::V37]),
        growth,
    );
    suite.add(
        "undo::the_advice_after_a_compaction_works",
        Needs::lines(&[Line::V36]).and_tools(&["zstd"]),
        advice,
    );
}

fn limits(line: Line, dir: &Path) -> Result<()> {
    let mut desk = case("put-prefix-back", dir)?;
    let member = serve(line, &mut desk, &["--max-txn-ops=5", "--max-request-bytes=20000"])?;
    let gateway = member.gateway();
    // The input is missing, so even a broken guard reaches no server.
    desk.expect("etcdsnap put-back none.db --prefix p --user a:b", 2, &["pass the server"])?;
    desk.expect("etcdsnap put-back snapshot.db --prefix /gateway/routes/ $E", 0, &["31 created"])?;
    for id in [1, 2] {
        gateway.call("lease/grant", &json!({"ID": id, "TTL": 9000}))?;
        gateway.call(
            "kv/put",
            &json!({"key": key(&[b'p', 0xff, id]), "value": key(b"\0\xfe"), "lease": id}),
        )?;
    }
    for (name, len) in
        [("p-empty", 0), ("p-large-1", 15_000), ("p-large-2", 15_000), ("p-newer", 1)]
    {
        put(&gateway, name, &"x".repeat(len))?;
    }
    let all = || {
        anyhow::Ok(Vec::from_iter(
            keys_at(&gateway, 0)?.1.into_iter().map(|kv| (kv.key, kv.value, kv.lease)),
        ))
    };
    let mut wanted = all()?;
    desk.ok("etcdsnap save $E b.db")?;
    gateway.call("kv/deleterange", &json!({"key": key(b"p"), "range_end": key(b"q")}))?;
    gateway.call("lease/revoke", &json!({"ID": 2}))?;
    let (revision, back) =
        (put(&gateway, "p-newer", "newer")?, "etcdsnap put-back b.db --prefix p $E");
    let dry = desk.expect(
        &format!("{back} --dry-run"),
        1,
        &["4 created, 0 replaced, 1 kept, 1 skipped", "lease no longer exists"],
    )?;
    ensure!(keys_at(&gateway, 0)?.0 == revision && dry.starts_with(&desk.expect(back, 1, &[])?));
    desk.expect(back, 1, &["0 created, 0 replaced, 5 kept"])?;
    desk.expect(
        &format!("{back} --overwrite --detach-leases"),
        0,
        &["1 created, 1 replaced, 4 kept"],
    )?;
    wanted.last_mut().context("keys")?.2 = 0;
    ensure!(all()? == wanted);
    desk.flip("b.db", |len| len - 1)?;
    desk.expect(back, 1, &["SHA-256"]).map(drop)
}

fn delete_all(member: &Member) -> Result<i64> {
    let all = json!({"key": key(b"/"), "range_end": key(b"0")});
    int(&member.gateway().call("kv/deleterange", &all)?["header"]["revision"])
}

fn make_room(member: &Member, revision: i64) -> Result<()> {
    member.gateway().call("kv/compaction", &json!({"revision": revision, "physical": true}))?;
    member.gateway().call("maintenance/defragment", &json!({})).map(drop)
}

/// A hash commits the db, so its size then includes every write.
fn db_size(member: &Member) -> Result<i64> {
    member.gateway().call("maintenance/hash", &json!({}))?;
    int(&member.gateway().call("maintenance/status", &json!({}))?["dbSize"])
}

fn quota(line: Line, dir: &Path) -> Result<()> {
    let (mut desk, flag) = (case("put-back-quota", dir)?, "--quota-backend-bytes=16777216");
    let member = serve(line, &mut desk, &[flag])?;
    let back = format!(
        "etcdsnap put-back backup.db --prefix /shop/ $E {}",
        if line < Line::V36 { flag } else { "" }
    );
    desk.expect(&back, 0, &["100 created"])?;
    eventually(|| (db_size(&member)? > 10_000_000).then_some(()).context("a commit"))?;
    // Keys that the server has need no room.
    desk.expect(&back, 0, &["100 kept"])?;
    let revision = delete_all(&member)?;
    for more in ["--dry-run", ""] {
        desk.expect(
            &format!("{back} {more}"),
            2,
            &["nothing was written", "quota", "compacting", "defragmenting"],
        )?;
    }
    ensure!(put(&member.gateway(), "other", "client")? == revision + 1);
    make_room(&member, revision + 1)?;
    desk.expect(&back, 0, &["100 created"])?;
    put(&member.gateway(), "other", "client").map(drop)
}

/// The sizes are those that waste most of a page.
fn growth(dir: &Path) -> Result<()> {
    let mut desk = Desk::new(dir);
    let member = serve(Line::V37, &mut desk, &[])?;
    for (keys, sizes) in [
        (600, [10, 10]),
        (300, [1250, 1250]),
        (300, [2050, 2050]),
        (300, [10, 4100]),
        (6, [700_000, 700_000]),
    ] {
        for number in 0..keys {
            put(&member.gateway(), &format!("/{number:03}"), &"x".repeat(sizes[number % 2]))?;
        }
        desk.ok("rm -f b.db; etcdsnap save $E b.db")?;
        make_room(&member, delete_all(&member)?)?;
        let (before, back) = (db_size(&member)?, "etcdsnap put-back b.db --prefix / $E");
        desk.ok(back)?;
        let grown = db_size(&member)? - before;
        make_room(&member, delete_all(&member)?)?;
        let quota = db_size(&member)? + grown;
        desk.expect(&format!("{back} --quota-backend-bytes {quota}"), 2, &["quota"])
            .with_context(|| format!("{sizes:?} took {grown}"))?;
    }
    Ok(())
}

fn learner(line: Line, dir: &Path) -> Result<()> {
    let mut desk = case("put-back-learner", dir)?;
    let (voter, url) = (serve(line, &mut desk, &[])?, free_url()?);
    eventually(|| {
        voter.gateway().call("cluster/member/add", &json!({"peerURLs": [url], "isLearner": true}))
    })?;
    let learner = Member::spawn(Spec {
        name: "m2".to_owned(),
        initial_cluster: format!("{},m2={url}", voter.spec.initial_cluster),
        extra: vec!["--initial-cluster-state=existing".to_owned()],
        ..Spec::single(line, &dir.join("learner"), &url)
    })?;
    eventually(|| {
        (learner.gateway().call("maintenance/status", &json!({}))?["isLearner"] == true)
            .then_some(())
            .context("a learner")
    })?;
    let back = format!("etcdsnap put-back backup.db --prefix / --endpoints {}", learner.client_url);
    desk.expect(&back, 2, &["learner", "pass a running voting member"])?;
    desk.expect(&format!("{back},{}", voter.client_url), 0, &["created /a"])?;
    ensure!(keys_at(&voter.gateway(), 0)?.1.len() == 1);
    Ok(())
}

/// Runs the command that `question` recommends.
fn follow(desk: &Desk, question: &str, wanted: &[&str]) -> Result<String> {
    let said = desk.run(question)?.stderr_text();
    let command =
        said.lines().find_map(|line| line.strip_prefix("undo: ")).context(said.clone())?;
    desk.expect(&command.replace("--endpoints URL", "$E"), 0, wanted)
}

fn advice(dir: &Path) -> Result<()> {
    let mut desk = case("deleted-prefix-then-compaction", dir)?;
    desk.ok("etcdsnap restore cp1 --data-dir data")?;
    let member = serve(Line::V36, &mut desk, &[])?;
    desk.expect("etcdsnap get cp1 /shop/cfg/001", 0, &["entry 601", "--to 600"])?;
    desk.expect("etcdsnap get cp1 /shop/cfg/001 --rev 300", 2, &["entry 601"])?;
    let done = follow(
        &desk,
        "etcdsnap history cp1 /shop/cfg/001",
        &["199 created, 0 replaced, 1 kept", "kept /shop/cfg/007"],
    )?;
    ensure!(!done.contains("legit-deleted"));
    // The log of a restored member does not give its whole state.
    put(&member.gateway(), "late", "value")?;
    member.gateway().call("kv/deleterange", &json!({"key": key(b"late")}))?;
    member.wait_until_idle(&member.gateway())?;
    follow(&desk, "etcdsnap get data late", &["created late", "beginning of the WAL is missing"])
        .map(drop)
}
