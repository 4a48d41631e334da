//! Guards against a "no" that comes from damage or a misspelt name, and against blaming a sound version.

use std::{fs, path::Path};

use anyhow::{Context, Result, ensure};

use super::serve;
use crate::support::{
    fixtures::Fixture,
    peers::{Line, Needs},
    suite::Suite,
    workdir::Desk,
};

const KEYS: &str = "--encryption-config encryption.json";
const SECRET: &str = "/registry/secrets/shop/shop-app0-secret";

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&[Line::V36]).and_fixtures();
    suite.add("search::a_wrong_digest_proves_no_absence", needs(), digest);
    suite.add("search::a_namespace_that_does_not_exist_is_named", needs(), namespace);
    suite.add("search::a_spoiled_secret_is_blamed_alone_and_undone", needs(), spoiled);
}

/// Runs `script` against a member with the Secret `$KEY`. The file `value` has its value, and `night N` saves `b/N.db`.
fn live(dir: &Path, script: &str) -> Result<Desk> {
    let root = Fixture::unpack("kube-36", dir)?.root;
    let (member, desk) = serve(dir)?;
    let value =
        desk.run(&format!("etcdsnap get {root:?}/snapshot.db {SECRET} --print-value-only"))?.stdout;
    fs::write(dir.join("value"), value.strip_suffix(b"\n").context("a value")?)?;
    desk.ok(&format!(
        r#"cp {root:?}/encryption.json .; mkdir b; KEY={SECRET}; $CTL put $KEY < value
        night() {{ etcdsnap save --endpoints $URL b/$1.db; touch -d @$1 b/$1.db; }}
        {script}"#
    ))?;
    member.sigterm()?;
    Ok(desk)
}

fn digest(dir: &Path) -> Result<()> {
    let desk = live(dir, "$CTL put /app/host needle; $CTL put /app/stays same; night 1; night 2")?;
    let edit = |change: &str| desk.ok(&format!("LC_ALL=C sed '{change}' b/1.db > b/2.db"));
    let gap = ["gap: b/2.db", "SHA-256", "unknown"];
    edit("s/needle/noodle/g")?;
    desk.expect("etcdsnap find b/1.db noodle --prefix /app", 1, &[])?;
    for flags in ["-q", "--past", "--rev 3"] {
        desk.expect(
            &format!("etcdsnap find b/2.db needle --prefix /app {flags}"),
            2,
            &["SHA-256"],
        )?;
    }
    desk.expect("gzip < b/2.db > 2.gz; etcdsnap find 2.gz needle --prefix /app", 2, &["SHA-256"])?;
    desk.expect("etcdsnap find b/2.db same", 2, &["/app/stays", "SHA-256"])?;
    desk.expect("etcdsnap history b /app/stays", 1, &gap)?;
    ensure!(!desk.expect("etcdsnap find b needle", 0, &gap)?.contains("no match"));
    desk.expect("etcdsnap find b absent --prefix /app", 2, &gap[..2])?;
    desk.expect("etcdsnap history b /app/host", 1, &gap)?;
    desk.ok(&format!("etcdsnap kube check b/1.db {KEYS}"))?;
    desk.expect(&format!("etcdsnap kube check b/2.db {KEYS}"), 1, &["SHA-256", "0 broken"])?;
    edit("s/app0-secret/app0-sacred/g")?;
    let by_name = format!("kube history b secret/shop-app0-secret -n shop {KEYS}");
    for words in ["history b / --prefix", by_name.as_str()] {
        ensure!(!desk.expect(&format!("etcdsnap {words}"), 1, &gap)?.contains("gone"));
    }
    desk.ok("etcdsnap save b/1.db 3.zst; head -c 200 3.zst > b/3.zst")?;
    desk.expect("etcdsnap history b /app/host", 1, &["gap: b/3.zst", "truncated"]).map(drop)
}

fn namespace(dir: &Path) -> Result<()> {
    // No Secret, because its remains on a free page would count as not searched.
    let (member, desk) = serve(dir)?;
    desk.ok("mkdir b; $CTL put /registry/pods/shop/a x; etcdsnap save --endpoints $URL b/1.db
        $CTL del /registry/pods/shop/a; etcdsnap save --endpoints $URL b/2.db")?;
    member.sigterm()?;
    for (words, code, is_named) in [
        ("b/1.db -n shop --prefix /other", 1, false),
        ("b/1.db -n shopp", 2, true),
        ("b/2.db -n shop", 2, true),
        ("b/2.db -n shop --rev 2", 1, false),
        ("b/2.db -n shop --past", 1, false),
        ("b/2.db -n shopp --past", 1, true),
        ("b -n shop", 1, false),
        ("b -n shopp", 1, true),
    ] {
        let said = desk.expect(&format!("etcdsnap find {words} absent -q 2>&1"), code, &[])?;
        ensure!(said.contains("there is no namespace") == is_named, "{words}: {said}");
    }
    Ok(())
}

fn spoiled(dir: &Path) -> Result<()> {
    let script =
        "night 1; head -c -3 value | $CTL put $KEY; night 2; $CTL put $KEY < value; night 3";
    let desk = live(dir, script)?;
    for input in ["b/3.db", "b"] {
        let history =
            format!("etcdsnap kube history {input} secret/shop-app0-secret -n shop {KEYS}");
        let said = desk.expect(&history, 1, &[])?;
        let (before, last) = said.split_once("revision 4").context("the last version")?;
        ensure!(before.contains("cannot be read") && !last.contains("cannot be read"), "{said}");
        ensure!(last.contains("not compared:"), "{said}");
    }
    let said =
        desk.expect(&format!("etcdsnap history b {SECRET} --until @2"), 0, &["replace FILE"])?;
    let undo = said.split_once("undo: ").and_then(|it| it.1.split_once('|')).context("an undo")?.0;
    desk.expect(&undo.replace("FILE", "encryption.json"), 0, &["password"]).map(drop)
}
