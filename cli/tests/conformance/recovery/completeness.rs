//! Damage that one step has found must reach the exit code, whichever command reads the input.
//!
//! The danger: a later step drops the finding, and the user takes a partial result for a whole one.

use std::{collections::BTreeMap, fs, path::Path};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::support::{
    gateway::{bytes, key, list, text},
    peers::{Line, Needs},
    server::{Member, Spec, free_url},
    suite::Suite,
    workdir::Desk,
};

const SEGMENT: &str = "m1/member/wal/0000000000000000-0000000000000000.wal";
const DB: &str = "m1/member/snap/db";
/// With this, the db lags behind the WAL, as after a crash under load.
const LAGGING_DB: [&str; 2] = ["--backend-batch-interval", "1h"];

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&[Line::V36]).and_tools(&["tar", "gzip"]);
    suite.add(
        "completeness::a_truncated_tar_file_is_whole_only_with_the_end_of_its_wal",
        needs(),
        truncated_tar,
    );
    suite.add(
        "completeness::a_wrong_gzip_checksum_counts_unless_the_snapshot_is_right",
        needs(),
        wrong_gzip_checksum,
    );
    suite.add("completeness::salvage_and_find_report_a_damaged_wal", needs(), damaged_wal);
    suite.add("completeness::an_unchecked_wal_record_replaces_no_value", needs(), unchecked_record);
    suite.add("completeness::a_wrong_padding_count_is_no_interrupted_write", needs(), padding);
    suite.add("completeness::a_complete_wal_replaces_a_db_without_its_index", needs(), lost_index);
    suite.add("completeness::a_complete_wal_disproves_a_raised_index", needs(), raised_index);
    suite.add("completeness::verify_reports_an_overwritten_newest_meta_page", needs(), lost_meta);
    suite.add("completeness::a_stale_leaf_that_lacks_a_revocation_is_noticed", needs(), |dir| {
        stale_leaf(dir, ("lease/revoke", json!({"ID": "7"})))
    });
    suite.add("completeness::a_stale_leaf_that_lacks_one_put_is_noticed", needs(), |dir| {
        stale_leaf(dir, ("kv/put", json!({"key": key(b"/last")})))
    });
}

/// A member in `m1`, and the values that it has acknowledged.
struct Writer {
    member: Member,
    values: BTreeMap<String, String>,
}

impl Writer {
    fn start(dir: &Path, flags: &[&str]) -> Result<Self> {
        let mut spec = Spec::single(Line::V36, &dir.join("m1"), &free_url()?);
        spec.extra = flags.iter().map(|flag| (*flag).to_owned()).collect();
        Ok(Self { member: Member::start(spec)?, values: BTreeMap::new() })
    }

    fn put(&mut self, numbers: std::ops::Range<usize>, padding: usize) -> Result<()> {
        let gateway = self.member.gateway();
        for number in numbers {
            let name = format!("/orders/{number:03}");
            let value = format!("order {number:03} costs 100 {}", "x".repeat(padding));
            gateway.call(
                "kv/put",
                &json!({"key": key(name.as_bytes()), "value": key(value.as_bytes())}),
            )?;
            self.values.insert(name, value);
        }
        Ok(())
    }

    fn snapshot(&self, desk: &Desk, name: &str) -> Result<()> {
        desk.ok(&format!("etcdsnap save --endpoints {} {name}", self.member.client_url)).map(drop)
    }

    fn kill(self) -> Result<BTreeMap<String, String>> {
        self.member.sigkill().map(|()| self.values)
    }
}

/// Returns the keys and values that etcd serves after a restore of `snapshot`.
fn served(desk: &Desk, snapshot: &str) -> Result<BTreeMap<String, String>> {
    let (data_dir, peer_url) = (desk.dir.join(format!("{snapshot}.etcd")), free_url()?);
    let spec = Spec::single(Line::V36, &data_dir, &peer_url);
    desk.ok(&format!(
        "etcdsnap restore {snapshot} --skip-hash-check --data-dir {snapshot}.etcd --name {name} \
         --initial-cluster {name}={peer_url} --initial-advertise-peer-urls {peer_url}",
        name = spec.name
    ))?;
    let member = Member::start(spec)?;
    let all =
        member.gateway().call("kv/range", &json!({"key": key(b"/"), "range_end": key(b"0")}))?;
    let decode = |field: &Value| -> Result<String> { Ok(String::from_utf8(bytes(&text(field))?)?) };
    list(&all["kvs"])
        .iter()
        .map(|kv| Ok((decode(&kv["key"])?, decode(&kv["value"])?)))
        .collect::<Result<_>>()
}

fn offset_of(file: &[u8], needle: &str) -> Result<usize> {
    let offset = file.windows(needle.len()).position(|window| window == needle.as_bytes());
    offset.with_context(|| format!("no {needle:?} in the file"))
}

fn edit(
    desk: &Desk,
    from: &str,
    to: &str,
    change: impl FnOnce(&mut Vec<u8>) -> Result<()>,
) -> Result<()> {
    let mut file = fs::read(desk.dir.join(from))?;
    change(&mut file)?;
    Ok(fs::write(desk.dir.join(to), file)?)
}

fn truncated_tar(dir: &Path) -> Result<()> {
    let (desk, mut writer) = (Desk::new(dir), Writer::start(dir, &[])?);
    writer.put(0..200, 500)?;
    let values = writer.kill()?;
    desk.ok(&format!("tar -cf whole.tar {SEGMENT} m1/member/snap"))?;
    let cut = |name: &str, length: &dyn Fn(&[u8]) -> Result<usize>| {
        edit(&desk, "whole.tar", name, |file| length(file).map(|length| file.truncate(length)))
    };

    cut("early.tar", &|file| offset_of(file, "order 080 "))?;
    let words = ["POSSIBLE DATA LOSS", "80 keys", "early.tar", "archive-cut"];
    desk.expect("etcdsnap recover early.tar --output early.db", 1, &words)?;
    desk.expect(
        "etcdsnap doctor early.tar -w json",
        1,
        &[r#""verdict":"recoverable-with-loss""#, r#""integrity":"incomplete""#],
    )?;

    // The zeros after the last record show that the WAL ends there.
    cut("late.tar", &|file| Ok(offset_of(file, "order 199 ")? + 4096))?;
    desk.expect("etcdsnap recover late.tar --output late.db", 0, &["200 keys"])?;
    ensure!(served(&desk, "late.db")? == values);

    // A zeroed header looks like the first half of the end marker, and hides the following files.
    desk.ok(&format!("tar -cf db-first.tar m1/member/snap {SEGMENT}"))?;
    for zeros in [512, 4096] {
        edit(&desk, "db-first.tar", "zeroed.tar", |file| {
            offset_of(file, SEGMENT).map(|header| file[header..header + zeros].fill(0))
        })?;
        let recover = format!("etcdsnap recover zeroed.tar --output zeroed-{zeros}.db");
        desk.expect(&recover, 1, &["archive-cut"])?;
    }
    Ok(())
}

fn wrong_gzip_checksum(dir: &Path) -> Result<()> {
    let (desk, mut writer) = (Desk::new(dir), Writer::start(dir, &[])?);
    writer.put(0..20, 300)?;
    writer.snapshot(&desk, "old.db")?;
    writer.put(20..60, 300)?;
    writer.snapshot(&desk, "new.db")?;
    let values = writer.kill()?;

    edit(&desk, "new.db", "changed.db", |file| {
        while let Ok(offset) = offset_of(file, "order 030 costs 100") {
            file[offset + "order 030 costs ".len()] = b'9';
        }
        Ok(())
    })?;
    desk.ok(
        "gzip -k new.db changed.db; { head -c -8 changed.db.gz; tail -c 8 new.db.gz; } > bad.db.gz",
    )?;
    desk.expect("etcdsnap recover bad.db.gz old.db --output bad.db", 1, &[])?;
    desk.expect(
        "etcdsnap doctor bad.db.gz old.db -w json",
        1,
        &[r#""verdict":"recoverable-with-loss""#],
    )?;

    desk.ok("{ head -c -8 new.db.gz; tail -c 8 changed.db.gz; } > right.db.gz")?;
    desk.expect("etcdsnap recover right.db.gz old.db --output right.db", 0, &["60 keys"])?;
    ensure!(served(&desk, "right.db")? == values);
    Ok(())
}

fn damaged_wal(dir: &Path) -> Result<()> {
    let (desk, mut writer) = (Desk::new(dir), Writer::start(dir, &LAGGING_DB)?);
    writer.put(0..100, 0)?;
    writer.kill()?;
    desk.expect("etcdsnap salvage m1 --output whole.db", 0, &["100 keys, and nothing is lost"])?;
    desk.ok("etcdsnap find m1 -F 'order 0'")?;

    edit(&desk, SEGMENT, SEGMENT, |file| {
        offset_of(file, "order 060").map(|offset| file[offset] ^= 1)
    })?;
    desk.expect(
        "etcdsnap salvage m1 --output part.db",
        1,
        &["PARTLY SALVAGED: 60 keys", "wal-damaged"],
    )?;
    desk.expect("etcdsnap find m1 -F 'order 0'", 2, &["the WAL is damaged"])?;
    Ok(())
}

/// Returns the offset of the WAL frame that contains `offset`.
fn start_of_frame(segment: &[u8], offset: usize) -> Result<usize> {
    let mut start = 0;
    loop {
        let word = u64::from_le_bytes(segment[start..start + 8].try_into()?);
        let next = start + 8 + usize::try_from(word << 8 >> 8)?.next_multiple_of(8);
        if next > offset {
            return Ok(start);
        }
        start = next;
    }
}

fn start_of_previous_frame(file: &[u8], offset: usize) -> Result<usize> {
    start_of_frame(file, start_of_frame(file, offset)? - 1)
}

fn unchecked_record(dir: &Path) -> Result<()> {
    let (desk, mut writer) = (Desk::new(dir), Writer::start(dir, &[])?);
    writer.put(0..50, 0)?;
    writer.snapshot(&desk, "good.db")?;
    let values = writer.kill()?;

    edit(&desk, SEGMENT, SEGMENT, |file| {
        let value = offset_of(file, "order 030 costs 100")? + "order 030 costs ".len();
        let previous = start_of_previous_frame(file, value)?;
        let length = usize::from(file[previous]);
        file[value] = b'9';
        file[previous + 8 + length - 1] ^= 1;
        Ok(())
    })?;
    desk.ok("etcdsnap recover m1 --output alone.db; etcdsnap recover m1 good.db --output both.db")?;
    ensure!(served(&desk, "alone.db")? == values && served(&desk, "both.db")? == values);
    let listed = desk.expect("etcdsnap wal m1", 1, &["order 031 costs 100"])?;
    ensure!(!listed.contains("costs 900"), "{listed}");
    Ok(())
}

fn padding(dir: &Path) -> Result<()> {
    let (desk, mut writer) = (Desk::new(dir), Writer::start(dir, &LAGGING_DB)?);
    writer.put(0..20, 0)?;
    writer.kill()?;

    // The last entry is damaged too, so no intact entry shows that the WAL continues.
    edit(&desk, SEGMENT, SEGMENT, |file| {
        let value = offset_of(file, "order 019 ")?;
        let previous = start_of_previous_frame(file, value)?;
        let word = &mut file[previous + 7];
        *word = if *word == 0x81 { 0x82 } else { 0x81 };
        file[value..value + 4096].fill(0);
        Ok(())
    })?;
    desk.expect("etcdsnap verify m1", 1, &["wrong padding count"]).map(drop)
}

fn lost_index(dir: &Path) -> Result<()> {
    let (desk, mut writer) = (Desk::new(dir), Writer::start(dir, &[])?);
    writer.put(0..50, 0)?;
    writer.snapshot(&desk, "commits-the-db.db")?;
    let values = writer.kill()?;

    edit(&desk, DB, DB, |file| {
        while let Ok(offset) = offset_of(file, "consistent_index") {
            file[offset + "consistent_".len()] ^= 1;
        }
        Ok(())
    })?;
    desk.expect("etcdsnap verify m1", 1, &["lost its consistent index"])?;
    desk.expect("etcdsnap recover m1 --output whole.db", 0, &["50 keys"])?;
    ensure!(served(&desk, "whole.db")? == values);
    Ok(())
}

fn raised_index(dir: &Path) -> Result<()> {
    const NAME: &[u8] = b"consistent_index";
    let (desk, mut writer) = (Desk::new(dir), Writer::start(dir, &LAGGING_DB)?);
    writer.put(0..50, 0)?;
    writer.snapshot(&desk, "commits-the-db.db")?;
    writer.put(50..70, 0)?;
    let values = writer.kill()?;

    edit(&desk, DB, DB, |file| {
        let names = file.windows(NAME.len()).enumerate().filter(|(_, it)| *it == NAME);
        for offset in Vec::from_iter(names.map(|(offset, _)| offset)) {
            file[offset + NAME.len() + 4] ^= 1;
        }
        Ok(())
    })?;
    desk.expect("etcdsnap verify m1", 1, &["lacks the writes of earlier WAL entries"])?;
    desk.expect("etcdsnap recover m1 --output whole.db", 0, &["70 keys"])?;
    ensure!(served(&desk, "whole.db")? == values);
    Ok(())
}

fn lost_meta(dir: &Path) -> Result<()> {
    const PAGE: usize = 4096;
    const TXID: usize = 64;
    let (desk, mut writer) = (Desk::new(dir), Writer::start(dir, &[])?);
    writer.put(0..50, 0)?;
    writer.snapshot(&desk, "commits-the-db.db")?;
    writer.kill()?;

    edit(&desk, DB, "lone.db", |file| {
        let txid =
            |meta: usize| file[meta + TXID..].first_chunk().map(|it| u64::from_le_bytes(*it));
        let newest = if txid(0) > txid(PAGE) { 0 } else { PAGE };
        file.copy_within(2 * PAGE..3 * PAGE, newest);
        Ok(())
    })?;
    desk.ok("mkdir -p lone/member/snap; cp lone.db lone/member/snap/db")?;
    for words in ["verify lone.db", "defrag --data-dir lone"] {
        desk.expect(&format!("etcdsnap {words}"), 1, &["the latest writes may be missing"])?;
    }
    desk.ok("cmp lone.db lone/member/snap/db").map(drop)
}

fn stale_leaf(dir: &Path, (path, lost): (&str, Value)) -> Result<()> {
    const PAGE: usize = 4096;
    const PAGE_ID: usize = 8;
    let (desk, mut writer) = (Desk::new(dir), Writer::start(dir, &LAGGING_DB)?);
    let gateway = writer.member.gateway();
    gateway.call("lease/grant", &json!({"ID": "7", "TTL": "3600"}))?;
    gateway.call("kv/put", &json!({"key": key(b"/lock"), "lease": "7"}))?;
    writer.put(0..5, 300)?;
    writer.snapshot(&desk, "old.db")?;
    gateway.call(path, &lost)?;
    writer.member.sigterm()?;

    let old = fs::read(dir.join("old.db"))?;
    let old_leaf = &old[offset_of(&old, "order 004 ")? / PAGE * PAGE..][PAGE_ID..PAGE];
    edit(&desk, DB, DB, |file| {
        for page in file.chunks_mut(PAGE).filter(|page| offset_of(page, "order 004 ").is_ok()) {
            page[PAGE_ID..].copy_from_slice(old_leaf);
        }
        Ok(())
    })?;
    ensure!(desk.ok("etcdsnap keys m1 --no-wal")?.starts_with("/lock\n"));
    desk.expect("etcdsnap log m1 --past -w json", 1, &["lost-records"])?;
    desk.expect("etcdsnap keys m1", 1, &["write-not-in-db"]).map(drop)
}
