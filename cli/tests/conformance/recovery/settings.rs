//! Members run with settings that change what an entry writes, and that no file records.
//!
//! The dangers: an intact member is called damaged, or tolerance hides real damage.

use std::{fs, path::Path};

use anyhow::{Result, ensure};
use serde_json::json;

use crate::support::{
    gateway::{int, key},
    peers::{Line, Needs},
    server::{Member, Spec},
    suite::Suite,
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    suite.add("settings::a_raised_ttl_is_no_damage", Needs::lines(&[Line::V36]), raised_ttl);
}

fn raised_ttl(dir: &Path) -> Result<()> {
    let mut spec = Spec::cluster(Line::V36, dir, 1)?.remove(0);
    spec.extra = vec!["--election-timeout=10000".into(), "--heartbeat-interval=100".into()];
    let member = Member::start(spec)?;
    let (desk, gateway) = (Desk::new(dir), member.gateway());
    let granted = gateway.call("lease/grant", &json!({"ID": "7", "TTL": "10"}))?;
    ensure!(int(&granted["TTL"])? == 15, "{granted}");
    gateway.call("kv/put", &json!({"key": key(b"/leader"), "value": key(b"one"), "lease": "7"}))?;
    desk.ok(&format!("etcdsnap save --endpoints {} online.db", member.client_url))?;
    member.sigterm()?;

    for words in ["verify m0", "doctor m0", "save m0 backup.db", "restore m0 --data-dir restored"] {
        desk.ok(&format!("etcdsnap {words}"))?;
    }
    desk.ok("cp -a m0 no-db; rm no-db/member/snap/db")?;
    let recovered = desk.json("recover no-db online.db --data-dir recovered")?;
    ensure!(recovered["keys"] == 1, "{recovered}");

    // No setting gives less than the request, or more than 75 seconds.
    let path = dir.join("m0/member/snap/db");
    let intact = fs::read(&path)?;
    for ttl in [9, 76] {
        let mut damaged = intact.clone();
        for (at, _) in intact.windows(4).enumerate().filter(|(_, it)| *it == [0x08, 7, 0x10, 15]) {
            damaged[at + 3] = ttl;
        }
        fs::write(&path, damaged)?;
        desk.expect("etcdsnap verify m0", 1, &["value-changed"])?;
    }
    Ok(())
}
