//! Defragments real members, and starts them again.
//!
//! Guards against a changed record, an applied WAL, a db that etcd may no longer open, and a run on a db that is in use or damaged.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcdsnap_engine::{
    limits::Limits,
    progress::Silent,
    rewrite::{ReadBack, Records, Rewrite},
    snapshot::{Form, Image, compact_file},
};
use rustix::fs::{XattrFlags, getxattr, setxattr};
use serde_json::json;

use super::stopped::{DEFRAG, StoppedMember};
use crate::support::{
    dataset::loaded,
    facts::hashkv,
    files::{copy_tree, traces},
    gateway::{Gateway, id, int, key, list},
    machine::Ability,
    peers::{Line, Needs, bbolt, bbolt_check, status},
    records::marks,
    server::{Member, Spec, start_cluster},
    suite::Suite,
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    for line in Line::ALL {
        let name = format!("defrag::{}_starts_with_the_same_data", line.tag());
        suite.add(name, Needs::lines(&[line]).and_bbolt(), move |dir| same_data(line, dir));
    }
    let needs = || Needs::lines(&[Line::V36]);
    let as_root = || needs().and_abilities(&[Ability::Mounting]);
    suite.add("defrag::an_overruled_write_is_not_applied", needs(), overruled_write);
    suite.add(
        "defrag::unknown_buckets_and_a_pending_compaction_stay",
        needs().and_bbolt(),
        unusual_records,
    );
    suite.add("defrag::a_running_member_is_refused", needs(), running_member);
    suite.add("defrag::a_damaged_or_missing_db_is_refused", needs(), damaged_db);
    suite.add("defrag::the_owner_the_mode_and_links_stay", as_root(), attributes);
    suite.add("defrag::an_open_db_is_noticed_from_a_container", as_root(), containers);
}

fn same_data(line: Line, dir: &Path) -> Result<()> {
    let (set, desk) = (loaded(line)?, Desk::new(dir));
    let data_dir = dir.join("data");
    copy_tree(&set.data_dir, &data_dir)?;
    let (db, wal_dir) = (data_dir.join("member/snap/db"), data_dir.join("member/wal"));
    let (before, wal_before) = (traces(&data_dir)?, traces(&wal_dir)?);
    let planned = desk.json("defrag --data-dir data --dry-run")?;
    ensure!(traces(&data_dir)? == before, "the dry run has changed the data dir");

    // The order of the words and the timeout are those that etcdutl accepts.
    let done = desk.json("--data-dir data --timeout 0 defrag")?;
    let (old_bytes, new_bytes) = (set.db().metadata()?.len(), db.metadata()?.len());
    ensure!(new_bytes < old_bytes, "{new_bytes} of {old_bytes} bytes are left");
    ensure!(done["sourceBytes"] == old_bytes && done["bytes"] == new_bytes, "{done}");
    ensure!(planned["bytes"] == new_bytes, "{planned}");
    ensure!(traces(&wal_dir)? == wal_before, "the WAL has changed");
    bbolt_check(&db)?;
    // This hash covers every record of every bucket.
    ensure!(status(line, &db)?.hash == status(line, &set.db())?.hash, "the records differ");
    let index_of = |file: &Path| -> Result<u64> {
        let (bbolt, file) = (bbolt()?.display(), file.display());
        let script = format!("'{bbolt}' get '{file}' meta consistent_index --format hex");
        Ok(u64::from_str_radix(desk.ok(&script)?.trim(), 16)?)
    };
    let index = index_of(&set.db())?;
    ensure!(index_of(&db)? == index && done["consistentIndex"] == index, "{index} before: {done}");

    let member = Member::start(Spec::single(line, &data_dir, &set.peer_url))?;
    let (wanted, gateway) = (set.latest(), member.gateway());
    let served = hashkv(line, &member.client_url, &gateway, wanted.hash_revision)?;
    ensure!(served == wanted, "{served:?}, and before {wanted:?}");
    gateway.call("kv/put", &json!({"key": key(b"afterwards")})).map(drop)
}

/// A former leader has a write in its WAL that the cluster has overruled. `compact` applies it, so its copy is no db for that member.
fn overruled_write(dir: &Path) -> Result<()> {
    let (line, desk) = (Line::V36, Desk::new(dir));
    let mut members = start_cluster(Spec::cluster(line, dir, 3)?)?;
    members[0].gateway().call("kv/put", &json!({"key": key(b"agreed")}))?;
    let leads = |member: &Member| {
        let status = member.gateway().call("maintenance/status", &json!({}));
        status.is_ok_and(|it| id(&it["leader"]).ok() == id(&it["header"]["member_id"]).ok())
    };
    let leader = members.remove(members.iter().position(leads).context("no leader")?);
    let leader_spec = leader.spec.clone();
    let other_specs = Vec::from_iter(members.iter().map(|member| member.spec.clone()));
    members.into_iter().try_for_each(Member::sigkill)?;
    let ghost = json!({"key": key(b"ghost")});
    let hasty = Gateway::with_timeout(&leader.client_url, Duration::from_secs(1));
    ensure!(hasty.call("kv/put", &ghost).is_err(), "a write without a quorum");
    leader.sigkill()?;
    let others = start_cluster(other_specs)?;
    let put = others[0].gateway().call("kv/put", &json!({"key": key(b"later")}))?;
    let revision = int(&put["header"]["revision"])?;

    let name = &leader_spec.name;
    let warning = ["do not replace a member's db", "etcdsnap defrag --data-dir"];
    desk.expect(&format!("etcdsnap compact --quiet {name} small.db"), 0, &warning)?;
    desk.expect("etcdsnap keys small.db", 0, &["ghost"])?;
    desk.ok(&format!("etcdsnap defrag --data-dir {name}"))?;
    let former = Member::start(leader_spec)?;
    let found = former.gateway().call("kv/range", &ghost)?;
    ensure!(list(&found["kvs"]).is_empty(), "it serves {found}");
    let hash = |member: &Member| hashkv(line, &member.client_url, &member.gateway(), revision);
    ensure!(hash(&former)? == hash(&others[0])?, "the member has diverged");
    Ok(())
}

fn unusual_records(dir: &Path) -> Result<()> {
    let member = StoppedMember::new(Line::V36, dir)?;
    let [_, finished] = marks(&member.db())?;
    let scheduled = finished.context("no compaction")? + 2;
    let bytes = fs::read(member.db())?;
    let mut rewrite = Rewrite::new(Image::split(&bytes).db(Limits::default())?);
    let mut meta = rewrite.records("meta")?;
    meta.insert(
        "scheduledCompactRev".into(),
        [&scheduled.to_be_bytes()[..], b"_", &[0; 8]].concat(),
    );
    rewrite.replace("meta", meta);
    rewrite.replace("vendor", Records::from([("name".into(), "value".into())]));
    compact_file(&rewrite, Form::Db, &member.db(), ReadBack::Ends, &Silent)?.publish(&Silent)?;

    let hash = status(Line::V36, &member.db())?.hash;
    member.desk.json(DEFRAG)?;
    ensure!(marks(&member.db())? == [Some(scheduled), finished], "the compaction has changed");
    ensure!(status(Line::V36, &member.db())?.hash == hash, "the records differ");
    let get = format!("'{}' get out/data/member/snap/db vendor name", bbolt()?.display());
    member.desk.expect(&get, 0, &["value"]).map(drop)
}

fn running_member(dir: &Path) -> Result<()> {
    let member = StoppedMember::new(Line::V36, dir)?;
    let (desk, inode) = (&member.desk, member.db().metadata()?.ino());
    let running = Member::start(member.spec.clone())?;
    for flags in ["", "--dry-run", "--timeout 200ms"] {
        let advice = ["db is locked", "Stop etcd first", "`etcdctl defrag`"];
        desk.expect(&format!("etcdsnap {DEFRAG} {flags}"), 2, &advice)?;
    }
    ensure!(member.db().metadata()?.ino() == inode, "the db was replaced");
    member.ensure_no_leftovers()?;

    // etcd has no lock on the file at the db's name, as in the middle of its own defragmentation.
    desk.ok("cd out/data/member/snap; mv db ../../../db; cp ../../../db db")?;
    desk.expect(&format!("etcdsnap {DEFRAG}"), 2, &["wal is locked"])?;
    desk.ok("mv out/db out/data/member/snap/db")?;
    running.sigterm()?;

    let locked = "flock -F out/data/member/snap/db sh -c 'touch locked; exec sleep 1' &
        until test -e locked; do sleep 0.05; done";
    desk.expect(&format!("{locked}; etcdsnap {DEFRAG} --timeout 1m"), 0, &["defragmented"])
        .map(drop)
}

fn damaged_db(dir: &Path) -> Result<()> {
    let member = StoppedMember::new(Line::V36, dir)?;
    let damages = [
        ("dd if=/dev/zero of=db bs=4096 seek=2 count=1000 conv=notrunc", 1),
        ("truncate -s 20K db", 1),
        ("truncate -s 0 db", 2),
        ("rm db", 2),
    ];
    for (damage, code) in damages {
        member.reset()?;
        member.desk.ok(&format!("cd out/data/member/snap; {damage}"))?;
        let content = || member.desk.ok("find out/data/member/snap -type f -exec cksum {} +");
        let before = content()?;
        let next = ["etcdsnap doctor"];
        member.desk.expect(&format!("etcdsnap {DEFRAG}"), code, &next).context(damage)?;
        ensure!(content()? == before, "{damage}: the files have changed");
    }
    member.desk.expect("etcdsnap defrag --data-dir ../snap/db", 2, &["is a file"]).map(drop)
}

fn attributes(dir: &Path) -> Result<()> {
    let member = StoppedMember::new(Line::V36, dir)?;
    let (desk, target) = (&member.desk, member.desk.dir.join("disk/etcd.db"));
    desk.ok("mkdir disk; mv out/data/member/snap/db disk/etcd.db; ln disk/etcd.db backup.db
        ln -s $PWD/disk/etcd.db out/data/member/snap/db; chown 1234:4321 disk/etcd.db; chmod 640 disk/etcd.db")?;
    setxattr(&target, "user.label", b"etcd", XattrFlags::empty())?;
    let old_bytes = target.metadata()?.len();
    desk.expect(&format!("etcdsnap {DEFRAG}"), 0, &["another hard link"])?;
    ensure!(
        member.db().is_symlink() && target.metadata()?.len() < old_bytes,
        "the link was replaced"
    );
    ensure!(desk.ok("stat -c '%n %u:%g %a' disk/*")? == "disk/etcd.db 1234:4321 640\n");
    let mut label = [0; 4];
    getxattr(&target, "user.label", &mut label)?;
    ensure!(&label == b"etcd", "the attribute is {label:?}");
    desk.ok("cmp backup.db ../snap/db")?;

    // An etcd could not open a db that belongs to somebody else.
    let without_chown = format!("setpriv --bounding-set -chown \"$PROGRAM\" {DEFRAG}");
    desk.expect(&without_chown, 2, &["not changed", "owner of the new file to 1234:4321"])?;
    ensure!(desk.ok("stat -c '%n %u:%g' disk/*")? == "disk/etcd.db 1234:4321\n");
    Ok(())
}

/// A container does not see the processes of the node, and by default cannot take a lease on the file of another user.
fn containers(dir: &Path) -> Result<()> {
    const OWN_PROCESSES: &str = "unshare --pid --fork --mount-proc";
    const NO_LEASES: &str = "setpriv --bounding-set -lease";
    let member = StoppedMember::new(Line::V36, dir)?;
    let desk = &member.desk;
    desk.ok("chown 1234 out/data/member/snap/db")?;
    let open_db = File::open(member.db())?;
    for launcher in [OWN_PROCESSES, NO_LEASES] {
        let script = format!("{launcher} \"$PROGRAM\" {DEFRAG}");
        desk.expect(&script, 2, &["not changed: another process has"])?;
        desk.ok("cmp out/data/member/snap/db ../snap/db")?;
        member.ensure_no_leftovers()?;
    }
    // With both limits, the process goes unnoticed. It must not be left with a db that it could serve.
    let script = format!("{OWN_PROCESSES} {NO_LEASES} \"$PROGRAM\" {DEFRAG}");
    desk.expect(&script, 0, &["visible in /proc"])?;
    ensure!(open_db.metadata()?.len() == 1, "the old file is still a db");
    Ok(())
}
