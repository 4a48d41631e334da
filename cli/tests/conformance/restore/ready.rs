//! A restored db leaves etcd nothing to do: no compaction, no search for free pages, and no read from the disk.
//!
//! Guards against a record that only one of the two compactions keeps, and against a freelist that names a page in use.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcdsnap_engine::bolt::Db;
use serde_json::json;

use crate::{
    restore::restoring::{done, three},
    support::{
        boot,
        dataset::loaded,
        facts::{content, hashkv},
        gateway::{key, list},
        machine::Ability,
        ours,
        peers::{self, Line, Needs},
        restore_flags::RestoreFlags,
        server::{Member, Spec, free_url, start_cluster},
        suite::Suite,
        workdir::Desk,
    },
};

const BUMP: &str = "--bump-revision 1000 --mark-compacted";

pub fn trials(suite: &mut Suite) {
    for line in Line::ALL {
        let needs = || Needs::lines(&[line, tool(line)]).and_bbolt();
        let name = |what| format!("ready::{what}_on_{}", line.tag());
        suite.add(name("the_db_is_what_a_server_compacts"), needs(), move |dir| {
            as_compacted(line, dir)
        });
        suite.add(name("both_tools_form_one_cluster"), needs(), move |dir| mixed(line, dir));
    }
    let needs = Needs::lines(&[Line::V37]).and_tools(&["age-keygen"]);
    suite.add("ready::every_packing_gives_the_same_db", needs, packings);
    let counted = Needs::default().and_abilities(&[Ability::CountingReads]);
    suite.add("ready::the_db_is_in_the_page_cache", counted, |_| cached());
    suite.add("ready::verify_needs_no_memory_for_each_key", Needs::default(), many_keys);
    suite.add("ready::a_compressed_snapshot_is_not_unpacked", Needs::default(), in_place);
}

/// Debian's 3.4 cannot raise the revision.
fn tool(line: Line) -> Line {
    line.max(Line::V35)
}

/// The records of the key space and the compaction marks. bbolt must accept the file.
fn records(data_dir: &Path, has_freelist: bool) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
    let path = data_dir.join("member/snap/db");
    peers::bbolt_check(&path)?;
    let bytes = std::fs::read(path)?;
    let db = Db::from_bytes(&bytes, Default::default())?;
    ensure!(db.meta().freelist.is_some() == has_freelist, "freelist: {:?}", db.meta().freelist);
    let mut records = Vec::new();
    for (name, end) in [("key", ""), ("meta", "CompactRev")] {
        for item in db.root().bucket(name.as_bytes())?.context(name)?.items() {
            let item = item?;
            records.extend(
                item.key
                    .ends_with(end.as_bytes())
                    .then(|| (item.key.to_vec(), item.value.to_vec())),
            );
        }
    }
    Ok(records)
}

fn wait_for_log(members: &[Member], words: &str, times: usize) -> Result<()> {
    let end = Instant::now() + Duration::from_secs(120);
    while members.iter().map(Member::log).collect::<Result<String>>()?.matches(words).count()
        < times
    {
        ensure!(Instant::now() < end, "no server says {words:?}");
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}

/// The input of the second round has the record of an earlier bump, and ends with a deletion.
fn as_compacted(line: Line, dir: &Path) -> Result<()> {
    let (mut snapshot, url) = (loaded(line)?.snapshot.clone(), free_url()?);
    for round in 0..2 {
        let [own, whole, peer] = ["own", "whole", "peer"].map(|name| RestoreFlags {
            bump: Some(1000),
            ..RestoreFlags::single(dir.join(format!("{name}{round}")), &url)
        });
        done(ours::restore(&snapshot, &own, &[])?)?;
        done(ours::restore(&snapshot, &whole, &["--keep-history"])?)?;
        done(peers::restore(tool(line), &snapshot, &peer)?)?;
        ensure!(
            records(&whole.data_dir, true)? == records(&peer.data_dir, false)?,
            "another history"
        );
        for flags in [&peer, &whole] {
            let member = Member::start(boot::spec(line, flags))?;
            wait_for_log(std::slice::from_ref(&member), "finished scheduled compaction", 1)?;
            // `bench` goes by these words too.
            ensure!(member.log()?.contains("resume scheduled compaction"), "{}", member.log()?);
            member.sigterm()?;
            ensure!(
                records(&own.data_dir, true)? == records(&flags.data_dir, false)?,
                "other records in round {round}"
            );
        }
        let member = Member::start(boot::spec(line, &own))?;
        for call in ["kv/put", "kv/deleterange"] {
            member.gateway().call(call, &json!({"key": key(b"gone")}))?;
        }
        ensure!(!member.log()?.contains("scheduled compaction"), "{}", member.log()?);
        member.sigterm()?;
        records(&own.data_dir, false)?;
        Desk::new(dir).ok(&format!("etcdsnap save own{round} again.db"))?;
        snapshot = dir.join("again.db");
    }
    Ok(())
}

fn mixed(line: Line, dir: &Path) -> Result<()> {
    let (set, mut flags) = (loaded(line)?, three(dir)?);
    flags.iter_mut().for_each(|one| one.bump = Some(1000));
    done(ours::restore(&set.snapshot, &flags[0], &[])?)?;
    done(peers::restore(tool(line), &set.snapshot, &flags[1])?)?;
    done(ours::restore(&set.snapshot, &flags[2], &[])?)?;
    let checks = match line < Line::V36 {
        true => {
            "--logger=zap --experimental-initial-corrupt-check --experimental-corrupt-check-time=1s"
        }
        false => "--feature-gates=InitialCorruptCheck=true --corrupt-check-time=1s",
    };
    let spec = |flags| Spec {
        extra: checks.split(' ').map(str::to_owned).collect(),
        ..boot::spec(line, flags)
    };
    let members = start_cluster(flags.iter().map(spec).collect())?;
    members[0].gateway().call("kv/put", &json!({"key": key(b"new")}))?;
    wait_for_log(&members, "finished peer corruption check", 2)?;
    let mut seen = Vec::new();
    for member in &members {
        let gateway = member.gateway();
        let alarms = gateway.call("maintenance/alarm", &json!({"action": "GET"}))?;
        ensure!(list(&alarms["alarms"]).is_empty(), "{alarms}");
        seen.push((content(&gateway)?, hashkv(line, &member.client_url, &gateway, 0)?));
    }
    ensure!(seen[0] == seen[1] && seen[1] == seen[2], "the members differ");
    Ok(())
}

fn packings(dir: &Path) -> Result<()> {
    let (set, desk) = (loaded(Line::V37)?, Desk::new(dir));
    std::fs::copy(&set.snapshot, dir.join("s.db"))?;
    desk.ok("age-keygen -o key; gzip -1k s.db; etcdsnap convert s.db s.zst
        etcdsnap convert s.db s.age --encrypt $(age-keygen -y key)")?;
    let earlier = format!("--rev {} --orphan-leases detach", set.content.revision - 5);
    for flags in
        [BUMP, "--compact --no-mmap", "--rev 0", "--drop-prefix app/ --threads 1", &earlier]
    {
        let restore = |input: &str, more: &str| {
            let cluster = "--all-members out --initial-cluster a=http://a:1,b=http://b:1";
            let said =
                desk.json(&format!("restore {input} --identity key {cluster} {flags} {more}"))?;
            anyhow::Ok(["verified", "removed", "keys", "files"].map(|name| said[name].clone()))
        };
        let wanted = restore("s.db", "")?;
        desk.ok("mv out/a/member/snap/db wanted; rm -r out")?;
        ensure!(restore("s.zst", "--dry-run")? == wanted, "a dry run with {flags} differs");
        for input in ["s.zst", "s.age", "s.db.gz", "- < s.zst"] {
            ensure!(restore(input, "")? == wanted, "{input} {flags} gives another answer");
            desk.ok("for m in a b; do cmp wanted out/$m/member/snap/db; done; rm -r out")?;
        }
    }
    // The digest fails after the db was written.
    desk.flip("s.db", |len| len - 1)?;
    desk.flip("s.zst", |len| len / 2)?;
    for input in ["s.db", "s.zst"] {
        desk.expect(
            &format!("mkdir to; etcdsnap restore {input} --data-dir to/data {BUMP}"),
            1,
            &["damaged"],
        )?;
        desk.ok("rmdir to")?;
    }
    Ok(())
}

fn cached() -> Result<()> {
    // The temporary directory of many systems is in memory.
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let desk = Desk::new(dir.path());
    desk.ok("etcdsnap bench --make s.db --size 80MiB --value-size 9000-9000")?;
    for flags in ["", BUMP] {
        desk.ok(&format!("rm -rf data; etcdsnap restore s.db --data-dir data {flags}"))?;
        let read =
            desk.ok("cksum data/member/snap/db >&2; sed -n 's/^read_bytes: //p' /proc/$$/io")?;
        ensure!(read.trim().parse::<u64>()? < 8 << 20, "{flags}: {read} bytes came from the disk");
    }
    Ok(())
}

/// No file may become much longer than a WAL segment. The values span chunks.
fn in_place(dir: &Path) -> Result<()> {
    Desk::new(dir).ok(&format!(
        "etcdsnap bench --make s.db --size 4GiB --keys 30 --value-size 1-1400000; etcdsnap convert s.db s.zst
        test $(stat -c %s s.db) -gt 70000000; ulimit -f 65000
        for s in db zst; do etcdsnap restore s.$s --data-dir $s {BUMP}; done; cmp {{db,zst}}/member/snap/db
        for flags in '' '--quota-backend-bytes 99999' '--rev 500'; do
            for s in db zst; do
                rm -r $s; etcdsnap recover s.$s --data-dir new $flags -w json > json; mv new $s
                sed -E 's/s[.](db|zst)//g; s/available.: ?[0-9]+//; s/.chunk-checksums.,//' json > $s/json
            done
            diff -r db zst >&2
        done"
    )).map(drop)
}

/// An index of these keys would take more than 30 MB.
fn many_keys(dir: &Path) -> Result<()> {
    let desk = Desk::new(dir);
    desk.ok("etcdsnap bench --make s.db --size 170MiB --keys 1000000 --value-size 1-1; etcdsnap convert s.db s.zst")?;
    for input in ["s.db", "s.zst"] {
        let peak = desk.ok(&format!(
            "$PROGRAM verify {input} --threads 1 >&2 &
            while grep -s RssAnon /proc/$!/status; do sleep 0.02; done > seen; wait $!
            tr -dc '0-9\n' < seen | sort -n | tail -1"
        ))?;
        ensure!(peak.trim().parse::<u64>()? < 30_000, "{input} takes {peak} kB");
    }
    Ok(())
}
