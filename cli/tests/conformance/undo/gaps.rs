//! A point in time at which the archiver was not running.
//!
//! The danger: outdated values go into a running cluster, with exit code 0.

use std::{path::Path, thread::sleep, time::Duration};

use anyhow::{Result, ensure};
use serde_json::json;

use super::{Archiver, caught_up, now, put, serve};
use crate::support::{
    gateway::{key, list, text},
    peers::{Line, Needs},
    suite::Suite,
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    let needs = Needs::lines(&[Line::V36]);
    suite.add("undo::a_time_in_a_gap_counts_only_for_the_keys_written_in_it", needs, time_in_gap);
}

fn time_in_gap(dir: &Path) -> Result<()> {
    let mut desk = Desk::new(dir);
    let member = serve(Line::V36, &mut desk, &[])?;
    let gateway = member.gateway();
    let everything = json!({"key": key(b"/cfg/"), "range_end": key(b"/cfg0")});
    let served = || -> Result<Vec<String>> {
        let found = gateway.call("kv/range", &everything)?;
        Ok(list(&found["kvs"]).iter().map(|kv| text(&kv["value"])).collect())
    };

    let archiver = Archiver::start(&desk, "data archive $E")?;
    caught_up(&desk, "archive")?;
    put(&gateway, "/other", "untouched")?;
    (0..3).try_for_each(|number| put(&gateway, &format!("/cfg/{number}"), "old").map(drop))?;
    let covered = caught_up(&desk, "archive")?;
    caught_up(&desk, "archive")?;
    archiver.stop()?;

    let first = put(&gateway, "/cfg/0", "new")?;
    (1..5).try_for_each(|number| put(&gateway, &format!("/cfg/{number}"), "new").map(drop))?;
    sleep(Duration::from_millis(2500));
    let in_gap = now();
    gateway.call("kv/deleterange", &everything)?;
    let archiver = Archiver::start(&desk, "data archive $E")?;
    caught_up(&desk, "archive")?;
    archiver.stop()?;

    let revisions = format!("revisions {first} to {}", first + 5);
    let put_back = "etcdsnap put-back archive --prefix /cfg/ $E";
    desk.expect(
        &format!("{put_back} --before {in_gap}"),
        2,
        &["nothing was written", &revisions, "--rev"],
    )?;
    ensure!(served()?.is_empty());
    for (number, flag) in ["--before", "--at"].into_iter().enumerate() {
        for command in [
            format!("restore archive --data-dir restored{number}"),
            format!("save archive saved{number}.db"),
            "get archive /cfg/0".to_owned(),
        ] {
            desk.expect(&format!("etcdsnap {command} {flag} {in_gap}"), 1, &[&revisions])?;
        }
        desk.expect(&format!("etcdsnap get archive /other {flag} {in_gap}"), 0, &["untouched"])?;
        desk.expect(
            &format!("etcdsnap get archive /cfg/0 {flag} {in_gap} -w json"),
            1,
            &[r#""integrity":"incomplete""#],
        )?;
    }

    desk.ok(&format!("{put_back} --before {covered}"))?;
    ensure!(served()? == vec![key(b"old"); 3]);
    desk.ok(&format!("{put_back} --rev {} --overwrite", first + 4))?;
    ensure!(served()? == vec![key(b"new"); 5]);
    Ok(())
}
