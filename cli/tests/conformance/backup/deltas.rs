//! The deltas of gardener's etcd-backup-restore, made of the events that a real server sends to etcdctl. Both programs write
//! an event with Go's encoding/json.
//!
//! Guards against writes that a restore leaves out in silence.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::{
    backup::packings::PACKERS,
    support::{
        facts::latest_hashkv,
        files::names,
        peers::{self, Line, Needs},
        server::{Member, Spec, free_url, tied},
        suite::Suite,
        workdir::Desk,
    },
};

pub fn trials(suite: &mut Suite) {
    for line in Line::swept(&[Line::V35]) {
        let needs = Needs::lines(&[line]).and_tools(&["gzip", "python3", "tar"]);
        suite.add(
            format!("deltas::a_chain_of_{}_is_restored_whole", line.tag()),
            needs,
            move |dir| chain(line, dir),
        );
    }
}

/// The events from revision 2 to `last`.
fn events(etcdctl: &Path, member: &Member, last: u64) -> Result<Vec<Value>> {
    let mut watch = tied(etcdctl);
    watch.args([
        "--endpoints",
        &member.client_url,
        "watch",
        "",
        "--prefix",
        "--rev=2",
        "-w",
        "json",
    ]);
    let mut watch = watch.stdout(Stdio::piped()).spawn()?;
    let (mut lines, mut events) =
        (BufReader::new(watch.stdout.take().context("a pipe")?).lines(), Vec::<Value>::new());
    while events.last().is_none_or(|event| event["kv"]["mod_revision"] != last) {
        let response: Value = serde_json::from_str(&lines.next().context("the watch ended")??)?;
        events.extend(response["Events"].as_array().context("events")?.iter().cloned());
    }
    watch.kill()?;
    watch.wait()?;
    Ok(events)
}

fn chain(line: Line, dir: &Path) -> Result<()> {
    let (mut desk, etcdctl) = (Desk::new(dir), &peers::programs(line)?.etcdctl);
    let member = Member::start(Spec::single(line, &dir.join("data"), &free_url()?))?;
    desk.variables = vec![
        ("ETCDCTL_ENDPOINTS", member.client_url.clone()),
        ("CTL", etcdctl.display().to_string()),
    ];
    desk.ok(r#"mkdir -p main/v2; lease() { $CTL lease grant 3600 | cut -d' ' -f2; }; old=$(lease)
        $CTL put a 1; $CTL snapshot save main/v2/Full-00000000-00000002-1000; $CTL put b/1 1; $CTL put b/2 1 --lease $old
        $CTL snapshot save full; gzip < full > main/v2/Full-00000000-00000003-2000.gz
        $CTL put a ''; printf '\nput c 1\nput d 2\ndel a\n\n\n' | $CTL txn; $CTL put e 1 --lease $(lease); $CTL lease revoke $old
        $CTL put b/3 1; $CTL del b/ --prefix; $CTL put a again"#)?;
    let (events, right) =
        (events(etcdctl, &member, 11)?, latest_hashkv(&member, &member.gateway(), false)?);
    // The name of the full snapshot is behind its content, so its first delta overlaps it.
    for (first, last, time, packer) in [
        (3, 3, 1500, ""),
        (4, 6, 2020, ".gz"),
        (7, 8, 2040, ".zlib"),
        (9, 9, 2060, ".Z"),
        (10, 11, 2080, ""),
    ] {
        let within = |event: &&Value| {
            event["kv"]["mod_revision"].as_u64().is_some_and(|it| (first..=last).contains(&it))
        };
        let timed = events
            .iter()
            .filter(within)
            .map(|event| json!({"etcdEvent": event, "time": "2026-11-28T04:44:20.5Z"}));
        let json = serde_json::to_vec(&timed.collect::<Vec<_>>())?;
        std::fs::write(dir.join("delta"), [&json[..], &Sha256::digest(&json)].concat())?;
        let pack = match packer {
            ".gz" => "gzip",
            ".zlib" => "zlib",
            ".Z" => "lzw",
            _ => "cat",
        };
        desk.ok(&format!(
            "{PACKERS} {pack} < delta > main/v2/Incr-{first:08}-{last:08}-{time}{packer}"
        ))?;
    }
    desk.variables.clear();

    let url = free_url()?;
    let flags = format!(
        "--name default --initial-cluster default={url} --initial-advertise-peer-urls {url}"
    );
    desk.expect(
        &format!("etcdsnap restore main --data-dir new --bump-revision 0 {flags}"),
        0,
        &["applied 4 deltas", "1 lease was granted"],
    )?;
    let restored = Member::start(Spec::single(line, &dir.join("new"), &url))?;
    ensure!(latest_hashkv(&restored, &restored.gateway(), false)? == right, "another HashKV");
    desk.expect("etcdsnap verify main --verbose", 0, &["applied 1 delta ", "applied 4 deltas"])?;
    desk.expect(
        "etcdsnap status main/v2/Full*.gz",
        0,
        &["4 deltas are next to", "revisions 5 to 11"],
    )?;
    ensure!(desk.json("status main/v2/Incr-*-1500")?["revision"] == 3, "a delta names its chain");
    desk.expect(
        "tar cf main.tar main; etcdsnap status main.tar --entry $(ls main/v2/Full*.gz)",
        0,
        &["not applied: main.tar/main"],
    )?;
    if cfg!(feature = "stores") {
        ensure!(
            desk.json("hashkv file://$PWD/main")?["hash"] == right.hash,
            "another hash in a store"
        );
    }

    desk.ok("cp -r main/v2 gap; rm gap/*.zlib; cp -r main/v2 flipped")?;
    desk.flip("flipped/Incr-00000010-00000011-2080", |len| len / 2)?;
    for (folder, words, good) in
        [("gap", "revisions 7 to 8 are missing", 6), ("flipped", "does not match its SHA-256", 9)]
    {
        desk.expect(&format!("etcdsnap verify {folder}"), 1, &[words])?;
        desk.expect(
            &format!("etcdsnap save {folder} out.db"),
            1,
            &[words, &format!("--to {good}")],
        )?;
        ensure!(
            desk.json(&format!("save {folder} out.db --to {good}"))?["revision"] == good,
            "{folder}"
        );
        desk.expect(
            &format!("etcdsnap recover {folder} --data-dir of-{folder}"),
            1,
            &[&format!("revisions {} to 11", good + 1)],
        )?;
    }

    desk.expect("etcdsnap prune main/v2 --keep-last 1", 0, &["removed: 0 of 2"])?;
    desk.expect(
        "touch main/v2/*-1000; etcdsnap prune main/v2 --keep-last 1 --by-file-time",
        0,
        &["removed: 1 of 2"],
    )?;
    let left = names(&dir.join("main/v2"))?;
    ensure!(left.len() == 5 && left.iter().all(|name| name.contains("-20")), "{left:?}");
    Ok(())
}
