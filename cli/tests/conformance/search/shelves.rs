//! Reads a week of backups as a history. Guards against a key that seems absent because its backup is unreadable, or another cluster's.

use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::serve;
use crate::support::{
    peers::{Line, Needs},
    store_servers::{Store, s3_servers},
    suite::Suite,
    workdir::Desk,
};

/// Neither the names nor the packings show the order.
const WEEK: &str = r#"mkdir b; day=0
    night() { day=$((day + 86400)); SOURCE_DATE_EPOCH=$day etcdsnap save --endpoints $URL b/$1; touch -d @$day b/$1; }
    $CTL put stays same; night mon.zst
    $CTL put 'a key' first; night tue.db; gzip b/tue.db
    $CTL put 'a key' second; $CTL put brief lived; $CTL del brief; night wed.zst
    night thu.db
    $CTL del 'a key'; night fri.zst"#;

pub fn trials(suite: &mut Suite) {
    suite.add(
        "search::a_shelf_shows_the_life_of_a_key_and_gets_it_back",
        Needs::lines(&[Line::V36]),
        week,
    );
    for (name, needs) in s3_servers() {
        suite.add(format!("search::a_prefix_in_{name}_is_a_shelf"), needs, move |dir| {
            bucket(name, dir)
        });
    }
}

/// Requires these events, and returns the whole output.
fn events(desk: &Desk, words: &str, code: i32, wanted: &str) -> Result<String> {
    let printed = desk.expect(&format!("etcdsnap {words}"), code, &[])?;
    let rows = printed.lines().filter(|line| line.starts_with("  1970-"));
    let rows = rows.map(|line| Vec::from_iter(line.split_whitespace().skip(1)).join(" "));
    ensure!(Vec::from_iter(rows).join(", ").replace("b/", "") == wanted, "{words}:\n{printed}");
    Ok(printed)
}

fn undo(desk: &Desk, printed: &str, key: &str) -> Result<String> {
    desk.ok(&printed.split_once("undo: ").context("no command")?.1.replace(" URL", " $URL"))?;
    desk.ok(&format!("$CTL get '{key}' --print-value-only"))
}

fn week(dir: &Path) -> Result<()> {
    let (member, desk) = serve(dir)?;
    desk.ok(WEEK)?;
    let life = "appeared tue.db.gz, changed wed.zst, last seen thu.db, gone fri.zst";
    ensure!(undo(&desk, &events(&desk, "history b 'a key'", 0, life)?, "a key")? == "second\n");
    let matched = events(
        &desk,
        "find b first",
        0,
        "appeared tue.db.gz, last seen tue.db.gz, no match wed.zst",
    )?;
    ensure!(!matched.contains("undo:"), "{matched}");
    let deleted = desk.ok("$CTL del 'a key'; etcdsnap find b second")?;
    ensure!(undo(&desk, &deleted, "a key")? == "second\n");
    desk.expect(
        "etcdsnap history b brief",
        0,
        &["compared 5 backups", "only the latest revision of each", "none of the backups"],
    )?;
    let brief = events(
        &desk,
        "history b brief --past",
        0,
        "appeared wed.zst, last seen wed.zst, gone wed.zst",
    )?;
    ensure!(undo(&desk, &brief, "brief")? == "lived\n");
    member.sigterm()?;

    events(&desk, "history b a --prefix --past", 0, life)?;
    events(
        &desk,
        "history b stays --since @172800 --before @345600",
        0,
        "first seen tue.db.gz, still there wed.zst",
    )?;
    events(&desk, "find b lived", 1, "")?;
    desk.expect("etcdsnap find b lived --past", 0, &["(revision 5): value: lived"])?;
    desk.expect("etcdsnap history b stays --rev 2", 2, &["for a single backup"])?;
    let json = desk.json("history b 'a key'")?;
    let last = &json["traces"][0]["versions"][1];
    ensure!(last["valueBase64"] == "c2Vjb25k" && last["last"] == 3 && last["gone"] == 4, "{json}");

    desk.ok("etcdsnap restore b/mon.zst --data-dir other; SOURCE_DATE_EPOCH=300000 etcdsnap save other b/other.zst")?;
    events(&desk, "history b 'a key'", 0, life)?;
    desk.ok("truncate -s 100 b/mon.zst b/fri.zst; touch -d @86400 b/mon.zst; touch -d @432000 b/fri.zst")?;
    let unsure =
        "unknown mon.zst, first seen tue.db.gz, changed wed.zst, last seen thu.db, unknown fri.zst";
    events(&desk, "history b 'a key'", 1, unsure)?;
    desk.expect("etcdsnap find b lived -q", 2, &["gap: b/mon.zst", "gap: b/fri.zst"]).map(drop)
}

fn bucket(name: &str, dir: &Path) -> Result<()> {
    let (_store, desk) = Store::s3(name, dir, false)?;
    desk.ok(
        "etcdsnap bench --make s.db --size 64KiB; etcdsnap keys s.db --limit 1 > key
        for day in 1 2; do SOURCE_DATE_EPOCH=$day etcdsnap save s.db s3://bucket/s/$day.zst; done",
    )?;
    let life = "first seen s3://bucket/s/1.zst, still there s3://bucket/s/2.zst";
    events(&desk, "history s3://bucket/s $(cat key)", 0, life)?;
    events(&desk, "find s3://bucket/s/ ^$(cat key)$", 0, life).map(drop)
}
