//! A flag that one command has taught works in the others.

use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::support::{fixtures::Fixture, peers::Needs, suite::Suite, workdir::Desk};

pub fn trials(suite: &mut Suite) {
    suite.add(
        "search::prefix_and_o_json_work_everywhere",
        Needs::default().and_fixtures(),
        spellings,
    );
    suite.add("search::flags_of_the_wal_follow_the_common_ones", Needs::default(), order);
}

fn spellings(dir: &Path) -> Result<()> {
    let mut desk = Desk::new(&Fixture::unpack("kube-36", dir)?.root);
    desk.variables = vec![("F", "snapshot.db".to_owned()), ("P", "/registry/pods/".to_owned())];
    for (habit, own) in [
        ("keys $F --prefix $P", "keys $F $P"),
        ("keys $F $P --prefix -ojson", "keys $F $P -w json"),
        ("log --prefix=$P $F -o json", "log $F $P -w json"),
        ("history $F --prefix $P", "log $F $P"),
        ("carve $F --prefix /none/", "carve $F /none/"),
        ("wal data --prefix $P", "wal data --key-prefix $P"),
        ("-o json snapshot status $F", "status $F -w json"),
        ("members $F --output=table", "members $F -w table"),
        ("find $F -liF SHOP-APP0 -n shop -o json", "find $F -l shop-app0 -w json --namespace=shop"),
    ] {
        let [one, other] = [habit, own].map(|words| desk.ok(&format!("etcdsnap {words}")));
        ensure!(one? == other?, "{habit}");
    }
    desk.expect("etcdsnap keys $F /a --prefix /b", 2, &["two prefixes"])?;
    desk.expect("etcdsnap save $F -o out.db", 2, &["unexpected argument"])?;
    desk.expect("etcdsnap -o json report $F; head -c 100 json", 0, &["<html"]).map(drop)
}

fn order(dir: &Path) -> Result<()> {
    for command in
        ["keys", "log", "find", "diff", "save", "restore", "salvage", "doctor", "kube get"]
    {
        let help = Desk::new(dir).ok(&format!("etcdsnap {command} --help"))?;
        let (common, wal) = help.split_once("\nWAL options:\n").context(command)?;
        let has_flag =
            |text: &str| text.lines().any(|line| line.trim_start().starts_with("--wal-dir <"));
        ensure!(common.contains("\nOptions:\n") && !has_flag(common) && has_flag(wal), "{help}");
    }
    Ok(())
}
