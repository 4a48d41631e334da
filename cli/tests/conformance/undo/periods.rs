//! Questions about a part of a long archive. The danger: they read or copy all of it, or miss what an earlier base had.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::{Archiver, caught_up, eventually, put, serve};
use crate::support::{
    gateway::{key, list},
    peers::{Line, Needs},
    suite::Suite,
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    suite.add(
        "undo::a_question_reads_only_its_keys_and_its_period",
        Needs::lines(&[Line::V36]),
        parts,
    );
}

fn parts(dir: &Path) -> Result<()> {
    let mut desk = Desk::new(dir);
    let member = serve(Line::V36, &mut desk, &[])?;
    let gateway = member.gateway();
    let write = |namespace: &str, name: &str, value: &str| {
        let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "namespace": namespace}, "data": {"v": value}});
        put(&gateway, &format!("/registry/configmaps/{namespace}/{name}"), &object.to_string())
    };
    (0..8).try_for_each(|round| write("quiet", &format!("c{round}"), "old").map(drop))?;
    let archiver = Archiver::start(&desk, "data a $E --interval 100ms --base-every 100ms")?;
    archiver.says("stored a base")?;
    let mut times = Vec::new();
    for round in 0..8 {
        times.push(caught_up(&desk, "a")?);
        gateway.call(
            "kv/deleterange",
            &json!({"key": key(format!("/registry/configmaps/quiet/c{round}").as_bytes())}),
        )?;
        (0..5).try_for_each(|_| write("busy", "large", &"x".repeat(100_000)).map(drop))?;
        gateway.call(
            "kv/compaction",
            &json!({"revision": put(&gateway, "tick", "")?, "physical": true}),
        )?;
        let revision = put(&gateway, "tick", "")?;
        eventually(|| desk.ok(&format!("ls a/*/base-*-{revision}-*")))
            .with_context(|| archiver.said())?;
    }
    archiver.stop()?;

    // No file may have more than 3 MB, and all writes have 4 MB.
    let limited = |words: &str| format!("trap '' XFSZ; ulimit -f 3000; etcdsnap kube {words}");
    desk.expect(&limited("deleted a"), 2, &["too large"])?;
    ensure!(desk.ok(&limited("deleted a -n quiet -o name"))?.lines().count() == 8);
    desk.expect(&limited("history a cm/c3 -A"), 0, &["created", "deleted"])?;
    desk.expect(&limited("deleted a secrets"), 0, &["no deleted objects"])?;

    desk.ok("bases=(a/*/base-*); echo damaged > ${bases[0]}")?;
    desk.expect("etcdsnap kube deleted a", 0, &["damaged"])?;
    for (round, time) in times.iter().enumerate().skip(2) {
        let found = desk.json(&format!("kube deleted a --since {time}"))?;
        let names = list(&found["deleted"]).iter().map(|one| one["name"].clone());
        ensure!(names.eq((round..8).map(|round| format!("c{round}"))), "{round}: {found}");
        ensure!(found["lost"] == 0 && !found.to_string().contains("damaged"), "{found}");
    }
    Ok(())
}
