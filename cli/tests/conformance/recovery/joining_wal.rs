//! A member joins on the WAL that `node rejoin` writes, although its settings would found a cluster.
//!
//! Guards against a release that needs more than the two ids. The drills of `testdata/lab` run the command itself.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use etcdsnap_engine::{
    ids::{ClusterId, MemberId},
    internal::node::write_joining,
};
use serde_json::{Value, json};

use crate::support::{
    facts::{keys_at, members},
    gateway::{id, key},
    peers::{Line, Needs},
    server::{Member, Spec, free_url},
    suite::Suite,
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    for line in Line::ALL {
        for (way, is_restored) in [("the_log", false), ("a_snapshot", true)] {
            let name = format!("joining_wal::{}_catches_up_by_{way}", line.tag());
            suite.add(name, Needs::lines(&[line]), move |dir| joined(line, is_restored, dir));
        }
    }
}

fn joined(line: Line, is_restored: bool, dir: &Path) -> Result<()> {
    let mut first = Member::start(Spec::single(line, &dir.join("first"), &free_url()?))?;
    patiently(&first, "kv/put", &json!({ "key": key(b"before") }))?;
    // The log of a restored cluster has no beginning, so its leader must send the db.
    if is_restored {
        let spec = first.sigterm()?;
        Desk::new(dir).ok("etcdsnap recover first --data-dir restored")?;
        first = Member::start(Spec { data_dir: dir.join("restored"), ..spec })?;
    }
    let spec = Spec::single(line, &dir.join("second"), &free_url()?);
    let added = patiently(
        &first,
        "cluster/member/add",
        &json!({ "peerURLs": [spec.peer_url], "isLearner": true }),
    )?;
    let (cluster, member) = (id(&added["header"]["cluster_id"])?, &added["member"]["ID"]);
    write_joining(&spec.data_dir, ClusterId(cluster), MemberId(id(member)?))?;
    let mut second = Member::spawn(spec)?;
    patiently(&second, "maintenance/status", &json!({}))?;
    patiently(&first, "cluster/member/promote", &json!({ "ID": member }))?;
    second.wait_until_healthy()?;

    let second = second.restart()?;
    patiently(&second, "kv/put", &json!({ "key": key(b"after") }))?;
    let (found, listed) = members(&second.gateway())?;
    ensure!(found == cluster && listed.len() == 2, "{found:x}: {listed:?}");
    let keys =
        keys_at(&second.gateway(), 0)?.1.into_iter().map(|kv| kv.key).filter(|key| !key.is_empty());
    ensure!(Vec::from_iter(keys) == [key(b"after"), key(b"before")]);
    Ok(())
}

/// A cluster refuses a change until it is settled.
fn patiently(member: &Member, path: &str, body: &Value) -> Result<Value> {
    let began = Instant::now();
    loop {
        match member.gateway().call(path, body) {
            Err(_) if began.elapsed().as_secs() < 90 => {
                std::thread::sleep(Duration::from_millis(200))
            }
            answer => return answer,
        }
    }
}
