//! Ordinary work that a safety rule must not refuse, and whose advice must succeed.

use std::{fs, path::Path};

use anyhow::{Context, Result, ensure};
use etcdsnap_engine::wal::{Encoder, Payload, SegmentName, records};
use serde_json::json;

use crate::support::{
    gateway::key,
    peers::{Line, Needs},
    server::{Member, Spec, start_cluster},
    suite::Suite,
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&[Line::V36]);
    suite.add("ordinary::a_compacted_data_dir_is_restored", needs(), compacted);
    suite.add("ordinary::a_backup_in_the_snap_directory_is_replaced", needs(), in_snap_directory);
    suite.add("ordinary::the_advice_for_a_copied_db_works", needs(), copied_db);
    suite.add("ordinary::a_key_before_the_input_is_explained", needs(), key_first);
    suite.add("ordinary::a_wal_with_many_segments_is_read", needs(), many_segments);
}

/// Starts a cluster with one key.
fn start(dir: &Path, size: usize) -> Result<(Desk, Vec<Member>)> {
    let members = start_cluster(Spec::cluster(Line::V36, dir, size)?)?;
    members[0].gateway().call("kv/put", &json!({"key": key(b"/app/a"), "value": key(b"one")}))?;
    let desk = Desk::new(dir);
    desk.ok(&format!("etcdsnap save --endpoints {} backup.db", members[0].client_url))?;
    Ok((desk, members))
}

fn compacted(dir: &Path) -> Result<()> {
    let (desk, _) = start(dir, 1)?;
    desk.ok("etcdsnap compact m0 small.db; etcdsnap restore small.db --data-dir new")?;
    ensure!(desk.ok("etcdsnap keys new")? == "/app/a\n");
    Ok(())
}

fn in_snap_directory(dir: &Path) -> Result<()> {
    let (desk, members) = start(dir, 1)?;
    let save = format!("etcdsnap save --endpoints {} m0/member/snap", members[0].client_url);
    desk.ok(&format!("for night in 1 2; do {save}/backup.db; {save}/backup.db.zst; done"))?;

    desk.ok("cp m0/member/snap/db m0/member/snap/db.old")?;
    desk.ok("cp backup.db m0/member/snap/0000000000000009.snap.db")?;
    for name in ["db", "db.old", "0000000000000009.snap.db"] {
        desk.expect(&format!("{save}/{name}"), 2, &["belongs to a member"])?;
    }
    Ok(())
}

fn copied_db(dir: &Path) -> Result<()> {
    let (desk, _) = start(dir, 3)?;
    desk.ok("cp m0/member/snap/db copy.db")?;
    let refusal = desk.expect("etcdsnap restore copy.db --data-dir new 2>&1", 2, &["next: "])?;
    let next = refusal.lines().find_map(|line| line.strip_prefix("next: ")).context("no advice")?;
    desk.ok(next)?;
    ensure!(desk.ok("etcdsnap keys new")? == "/app/a\n");
    Ok(())
}

fn key_first(dir: &Path) -> Result<()> {
    let (desk, _) = start(dir, 1)?;
    desk.expect("etcdsnap keys /app/ backup.db", 2, &["data dir comes first"]).map(drop)
}

/// Continues a WAL of one segment with `count` segments that have no entries.
fn append_segments(wal: &Path, count: u64) -> Result<()> {
    let first = wal.join(SegmentName { sequence: 0, index: 0 }.to_string());
    let bytes = fs::read(&first)?;
    let mut records = records(&bytes);
    let (mut metadata, mut state, mut index) = Default::default();
    for record in records.by_ref() {
        match record?.payload()? {
            Payload::Metadata(it) => metadata = it,
            Payload::State(it) => state = it,
            Payload::Entry(it) => index = it.index() + 1,
            Payload::Crc | Payload::Snapshot(_) => {}
        }
    }
    fs::write(&first, &bytes[..records.offset().try_into()?])?;

    let (mut crc, mut last) = (records.crc(), first);
    for sequence in 1..=count {
        let mut encoder = Encoder::new(crc);
        encoder.metadata(&metadata);
        encoder.state(&state);
        let segment;
        (segment, crc) = encoder.finish();
        last = wal.join(SegmentName { sequence, index }.to_string());
        fs::write(&last, segment)?;
    }
    // etcd allocates the whole of its last segment.
    Ok(fs::File::options().write(true).open(last)?.set_len(64_000_000)?)
}

fn many_segments(dir: &Path) -> Result<()> {
    let (desk, members) = start(dir, 1)?;
    members.into_iter().try_for_each(|member| member.sigterm().map(drop))?;
    append_segments(&dir.join("m0/member/wal"), 1100)?;
    desk.ok(
        "rm -f m0/member/wal/*.tmp; tar cf m0.tar m0; cp -a m0 apart; mv apart/member/wal wal",
    )?;

    desk.ok("ulimit -Sn 1024; etcdsnap salvage m0 --output saved")?;
    for input in ["saved", "m0.tar", "apart --wal-dir wal"] {
        ensure!(desk.ok(&format!("ulimit -Sn 1024; etcdsnap keys {input}"))? == "/app/a\n");
    }
    Ok(())
}
