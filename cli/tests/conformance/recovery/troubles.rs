//! A real server prints each message about a member in trouble, and the advice ends it. Afterwards the cluster has all of its members
//! and keys, and takes writes.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

use super::ward::{Node, Ward, eventually};
use crate::support::{
    gateway::{Reply, key, list, text},
    ours,
    peers::{ETCD_3_7_3, Line, Needs, programs},
    server::{Member, tied},
    suite::{Suite, is_long},
};

const SNAPSHOTS: &[&str] = &["--snapshot-count=15"];
/// The message that only an older patch release prints.
const V2_REQUEST: &str = "v2-request";
const JOINS: &str = "--initial-cluster-state=existing";

/// A message, a release that prints it, and the damage to the files of a stopped member.
const DAMAGE: [(&str, Line, &str); 13] = [
    ("db-behind-snapshot", Line::V35, "rm $db"),
    (
        "page-tree",
        Line::V35,
        r"perl -0777 -pi -e 's/\0{7}\x14_\0{8}/\0\0\0\0\0\0\0\x01_\0\0\0\0\0\0\0\0/g' $db",
    ),
    ("page-header", Line::V37, "dd if=/dev/zero of=$db bs=4096 seek=2 count=200 conv=notrunc"),
    ("db-header", Line::V34, "dd if=/dev/zero of=$db bs=4096 count=2 conv=notrunc"),
    (
        "db-checksum",
        Line::V35,
        "for at in 72 4168; do printf xxxx | dd of=$db bs=1 seek=$at conv=notrunc; done",
    ),
    ("db-too-small", Line::V35, "truncate -s 4096 $db"),
    ("db-cut", Line::V35, "truncate -s 8192 $db"),
    ("member-record", Line::V36, r#"perl -0777 -pi -e 's/peerURLs":/peerURLs";/g' $db"#),
    (
        "wal-checksum",
        Line::V35,
        "printf z | dd of=$wal bs=1 seek=$(grep -abom1 key20 $wal | cut -d: -f1) conv=notrunc",
    ),
    ("wal-record", Line::V35, r"printf '\17' | dd of=$wal bs=1 seek=24 conv=notrunc"),
    ("wal-length", Line::V34, r"printf '\377\377\377\177' | dd of=$wal bs=1 seek=16 conv=notrunc"),
    ("wal-empty", Line::V35, "truncate -s 0 $wal"),
    ("wal-segment", Line::V35, "mv $wal wal/0000000000000001-0000000000001000.wal"),
];

/// Gets its directory and the id of its message.
type Story = fn(&Path, &str) -> Result<Ward>;

const STORIES: [(&str, Story); 12] = [
    ("no-permission", no_permission),
    ("db-locked", db_locked),
    ("quota", quota),
    ("storage-version", storage_version),
    ("v2-keys", |dir, id| v2_keys(dir, id, SNAPSHOTS[0])),
    ("v2-wal", |dir, id| v2_keys(dir, id, "--snapshot-count=10000")),
    ("log-behind", log_behind),
    ("bootstrapped", bootstrapped),
    ("other-cluster", other_cluster),
    ("contents-differ", contents_differ),
    ("not-added", not_added),
    ("no-peers", no_peers),
];

/// These use recorded addresses, or mount a file system.
const ISOLATED: [(&str, Story); 5] = [
    ("disk-full", disk_full),
    ("downgrade", |dir, id| refused(dir, id, Line::V35, "refusing-release-unnamed", 50)),
    ("member-unknown", |dir, id| refused(dir, id, Line::V36, "healthy-but-panics", 100)),
    ("lost-promotion", lost_promotion),
    ("removed", removed),
];

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&Line::ALL);
    let name = |id: &str| format!("troubles::the_advice_ends_{}", id.replace('-', "_"));
    for damage @ (id, ..) in DAMAGE {
        suite.add(name(id), needs(), move |dir| ended(damaged(dir, damage, 1)?));
        // The other kinds of damage to a log take the id of the member with them, which the operator must then look up.
        if id == "page-tree" || is_long() && (id == "wal-checksum" || !id.starts_with("wal-")) {
            suite.add(name(id) + "_in_a_running_cluster", needs(), move |dir| {
                ended(damaged(dir, damage, 3)?)
            });
        }
    }
    for (id, story) in STORIES {
        suite.add(name(id), needs(), move |dir| ended(story(dir, id)?));
    }
    for (id, story) in ISOLATED {
        suite.add_isolated(name(id), needs(), move |dir| ended(story(dir, id)?));
    }
    suite.add_isolated(name(V2_REQUEST), needs().and_tools(&[ETCD_3_7_3]), |dir| {
        ended(v2_request(dir, V2_REQUEST)?)
    });
    suite.add_isolated(name("nospace_of_three_running_members"), needs(), nospace_of_three);
    suite.add_isolated(name("a_removal_with_all_dirs"), needs(), |dir| {
        let mut ward = one_member_down(dir)?;
        ward.follow("etcdsnap doctor DATA-DIR OTHER-DATA-DIRS")?;
        ended(ward)
    });
    suite.add("troubles::every_message_has_a_test", Needs::default(), |_| {
        let stories =
            STORIES.iter().chain(&ISOLATED).map(|(id, _)| *id).chain(super::complaints::ids());
        let others = DAMAGE.map(|(id, ..)| id).into_iter().chain([V2_REQUEST]);
        let tested = BTreeSet::from_iter(stories.chain(others).map(String::from));
        let known = BTreeSet::from_iter(list(&known()?).iter().map(|one| text(&one["id"])));
        ensure!(known == tested, "{:?}", known.symmetric_difference(&tested));
        Ok(())
    });
}

fn known() -> Result<Value> {
    Ok(serde_json::from_slice(&ours::succeed(&["explain", "--messages", "-w", "json"])?.stdout)?)
}

fn ended(mut ward: Ward) -> Result<()> {
    ward.is_well()?;
    ward.write("after")?;
    ward.is_well().map(drop)
}

/// Waits until the first member has logged the very words of the message. Returns the commands that `explain` gives for its log.
fn explained(ward: &Ward, id: &str) -> Result<Vec<String>> {
    let known = known()?;
    let words =
        text(&list(&known).iter().find(|one| one["id"] == id).context("no such message")?["text"]);
    explained_after(ward, id, &words)
}

fn explained_after(ward: &Ward, id: &str, words: &str) -> Result<Vec<String>> {
    let spec = &ward.nodes[0].spec;
    let path = spec.data_dir.with_extension(format!("{}.log", spec.line.tag()));
    eventually(|| {
        let log = std::fs::read_to_string(&path)?.replace('\\', "");
        let has = log.lines().any(|line| words.split('…').all(|part| line.contains(part)));
        ensure!(has, "no {words:?}: {:#?}", Vec::from_iter(log.lines().rev().take(8)));
        Ok(())
    })?;
    let said = ward.json(&format!("etcdsnap explain - < {}", path.display()))?;
    ensure!(said["messages"][0]["id"] == id, "{said:#}");
    Ok(list(&said["commands"]).iter().map(text).collect())
}

fn obey(ward: &mut Ward, commands: &[String]) -> Result<()> {
    commands.iter().try_for_each(|command| match command.starts_with("etcdsnap doctor ") {
        true => ward.follow(command),
        false => ward.sh(command),
    })
}

/// Starts the first member, stops it after the message, and runs the commands.
fn treated(mut ward: Ward, id: &str) -> Result<Ward> {
    ward.nodes[0].start()?;
    let commands = explained(&ward, id)?;
    ward.nodes[0].server = None;
    obey(&mut ward, &commands)?;
    Ok(ward)
}

/// A cluster whose first member is stopped.
fn stopped(dir: &Path, line: Line, size: usize) -> Result<Ward> {
    let mut ward = Ward::new(dir, line, size, SNAPSHOTS)?;
    ward.nodes[0].stop()?;
    Ok(ward)
}

fn damaged(dir: &Path, (id, line, script): (&str, Line, &str), size: usize) -> Result<Ward> {
    let mut ward = stopped(dir, line, size)?;
    if size > 1 {
        ward.write("meanwhile")?;
    }
    ward.sh(&format!("cd DATA-DIR/member; db=snap/db; wal=$(ls wal/*.wal); {script}"))?;
    treated(ward, id)
}

fn disk_full(dir: &Path, id: &str) -> Result<Ward> {
    let mut ward = stopped(dir, Line::V35, 1)?;
    ward.sh("mv DATA-DIR kept; mkdir DATA-DIR; mount -t tmpfs -o size=30m none DATA-DIR; cp -a --sparse=always kept/. DATA-DIR")?;
    ward.nodes[0].start()?;
    let commands = explained(&ward, id)?;
    ward.nodes[0].server = None;
    ward.sh("mount -o remount,size=300m DATA-DIR")?;
    obey(&mut ward, &commands)?;
    Ok(ward)
}

fn no_permission(dir: &Path, id: &str) -> Result<Ward> {
    let mut ward = stopped(dir, Line::V35, 1)?;
    // Root opens every file, unless it gives up that right.
    let plain = if rustix::process::geteuid().is_root() {
        "setpriv --bounding-set=-dac_override,-dac_read_search --inh-caps=-all"
    } else {
        ""
    };
    let start = |ward: &mut Ward| {
        let Node { spec, client_url: url, server } = &mut ward.nodes[0];
        let flags = format!(
            "--name m0 --listen-peer-urls {} --listen-client-urls {url} --advertise-client-urls {url} --data-dir",
            spec.peer_url
        );
        let mut command = tied(Path::new("env"));
        command
            .args(plain.split_whitespace())
            .arg(&programs(spec.line)?.etcd)
            .args(flags.split(' '))
            .arg(&spec.data_dir);
        *server = None;
        *server = Some(Member::spawn_command(spec.clone(), url.clone(), command)?);
        anyhow::Ok(())
    };
    ward.sh("chmod 0 DATA-DIR/member/snap/db")?;
    start(&mut ward)?;
    let commands = explained(&ward, id)?;
    obey(&mut ward, &commands)?;
    start(&mut ward)?;
    Ok(ward)
}

fn db_locked(dir: &Path, id: &str) -> Result<Ward> {
    let mut ward = stopped(dir, Line::V35, 1)?;
    let db = File::open(dir.join("m0/member/snap/db"))?;
    rustix::fs::flock(&db, rustix::fs::FlockOperation::LockExclusive)?;
    ward.nodes[0].start()?;
    let commands = explained(&ward, id)?;
    let said = ward.json(&commands[0])?.to_string();
    ensure!(said.contains(&format!("locked by process {} ", std::process::id())), "{said}");
    obey(&mut ward, &commands)?;
    rustix::fs::flock(&db, rustix::fs::FlockOperation::Unlock)?;
    Ok(ward)
}

fn quota(dir: &Path, id: &str) -> Result<Ward> {
    let mut ward = Ward::new(dir, Line::V35, 1, &["--quota-backend-bytes=1000000"])?;
    let (gateway, put) =
        (ward.nodes[0].gateway(), json!({"key": key(b"large"), "value": key(&[1; 100_000])}));
    let refusal = eventually(|| match gateway.send("kv/put", &put)? {
        Reply::Refused(why) if why.contains("database space exceeded") => Ok(why),
        _ => bail!("there is space"),
    })?;
    // The server says these words to its client, and logs the alarm.
    let told = ward.json(&format!("etcdsnap explain '{refusal}'"))?;
    ensure!(told["messages"][0]["id"] == id, "{told}");
    let commands = explained_after(&ward, id, "alarm raised")?;
    obey(&mut ward, &commands)?;
    Ok(ward)
}

fn nospace_of_three(dir: &Path) -> Result<()> {
    let mut ward = Ward::recorded(dir, Line::V35, "nospace-while-running", &["n1", "n2", "n3"])?;
    for node in &mut ward.nodes {
        node.spec.extra.push("--quota-backend-bytes=4000000".into());
        node.start()?;
    }
    ensure!(ward.is_well()? == 30);
    ensure!(ward.nodes[0].gateway().call("kv/put", &json!({"key": key(b"k")})).is_err());
    ward.follow("etcdsnap doctor DATA-DIR")?;
    ended(ward)
}

fn refused(dir: &Path, id: &str, line: Line, case: &str, keys: usize) -> Result<Ward> {
    let ward = treated(Ward::recorded(dir, line, case, &["data"])?, id)?;
    ensure!(ward.is_well()? == keys);
    Ok(ward)
}

fn v2_request(dir: &Path, id: &str) -> Result<Ward> {
    let mut ward = Ward::recorded(dir, Line::V37, "refusing-release-unnamed", &["data"])?;
    ward.nodes[0].spec.older_release = Some(ETCD_3_7_3);
    let ward = treated(ward, id)?;
    ensure!(ward.is_well()? == 50);
    Ok(ward)
}

fn storage_version(dir: &Path, id: &str) -> Result<Ward> {
    let mut ward = stopped(dir, Line::V37, 1)?;
    ward.install(Line::V36)?;
    treated(ward, id)
}

fn v2_keys(dir: &Path, id: &str, snapshots: &str) -> Result<Ward> {
    let mut ward = Ward::new(dir, Line::V35, 1, &["--enable-v2", snapshots])?;
    ureq::put(format!("{}/v2/keys/old", ward.nodes[0].client_url))
        .send_form([("value", "kept")])?;
    ward.write("later")?;
    ward.nodes[0].stop()?;
    ward.nodes[0].spec.extra.clear();
    ward.install(Line::V36)?;
    let ward = treated(ward, id)?;
    ward.sh("grep kept *-v2.json")?;
    Ok(ward)
}

fn lost_promotion(dir: &Path, id: &str) -> Result<Ward> {
    let mut ward = Ward::recorded(dir, Line::V36, "learner-promotion-3515", &["n1", "n2", "n3"])?;
    for _ in 0..3 {
        let said = ward.json("etcdsnap doctor DATA-DIR --for-etcd 3.6")?;
        ensure!(said["quorum"]["intact"] == 0, "{said}");
        ward = treated(ward, id)?;
        ward.nodes.rotate_left(1);
    }
    ward.nodes.iter_mut().try_for_each(Node::start)?;
    Ok(ward)
}

fn one_member_down(dir: &Path) -> Result<Ward> {
    Ward::recorded(dir, Line::V35, "one-member-down", &["gw-etcd-0", "gw-etcd-1", "gw-etcd-2"])
}

fn removed(dir: &Path, id: &str) -> Result<Ward> {
    let mut ward = one_member_down(dir)?;
    ward.nodes[1..].iter_mut().try_for_each(Node::start)?;
    ward.sh("etcdctl endpoint health --cluster")?;
    let ward = treated(ward, id)?;
    ensure!(ward.is_well()? == 90);
    Ok(ward)
}

fn log_behind(dir: &Path, id: &str) -> Result<Ward> {
    let mut ward = stopped(dir, Line::V35, 3)?;
    ward.sh("cp -a --sparse=always DATA-DIR older")?;
    // Only the leader that got the confirmations remembers them, so this member must not lead or disturb.
    ward.nodes[0].spec.extra.extend(
        ["--election-timeout=50000", "--initial-election-tick-advance=false"].map(String::from),
    );
    ward.nodes[0].start()?;
    ward.write("later")?;
    ward.is_well()?;
    ward.nodes[0].server = None;
    ward.sh("rm -r DATA-DIR; mv older DATA-DIR")?;
    treated(ward, id)
}

/// A cluster whose first member has lost its data dir.
fn emptied(dir: &Path) -> Result<Ward> {
    let ward = stopped(dir, Line::V35, 3)?;
    ward.sh("rm -r DATA-DIR")?;
    Ok(ward)
}

/// Starts the first member with the settings that `member add` prints.
fn joined(mut ward: Ward) -> Result<Ward> {
    // The member that it asks must have applied the change.
    for node in &ward.nodes[1..] {
        eventually(|| node.gateway().call("kv/range", &json!({"key": key(b"k")})))?;
    }
    ward.nodes[0].spec.initial_cluster = ward.nodes[1].spec.initial_cluster.clone();
    ward.nodes[0].spec.extra = vec![JOINS.into()];
    ward.nodes[0].start()?;
    Ok(ward)
}

fn bootstrapped(dir: &Path, id: &str) -> Result<Ward> {
    joined(treated(emptied(dir)?, id)?)
}

fn other_cluster(dir: &Path, id: &str) -> Result<Ward> {
    let mut ward = emptied(dir)?;
    let spec = &mut ward.nodes[0].spec;
    spec.initial_cluster = format!("{}={}", spec.name, spec.peer_url);
    ward.nodes[0].start()?;
    let commands = explained(&ward, id)?;
    ward.nodes[0].server = None;
    let said = ward.json(&commands[0])?.to_string();
    ensure!(said.contains("two-histories"), "{said}");
    // The others have a majority, so the advice is to join them.
    ward.sh("etcdctl member remove ID")?;
    ward.sh("mv DATA-DIR DATA-DIR.old")?;
    ward.sh("etcdctl member add NAME --peer-urls=PEER-URL")?;
    joined(ward)
}

fn not_added(dir: &Path, id: &str) -> Result<Ward> {
    let mut ward = emptied(dir)?;
    ward.sh("etcdctl member remove ID")?;
    ward.write("meanwhile")?;
    ward.nodes[0].spec.extra.push(JOINS.into());
    joined(treated(ward, id)?)
}

fn no_peers(dir: &Path, id: &str) -> Result<Ward> {
    let mut ward = emptied(dir)?;
    ward.nodes[1..].iter_mut().try_for_each(Node::stop)?;
    ward.nodes[0].spec.extra.push(JOINS.into());
    treated(ward, id)
}

fn contents_differ(dir: &Path, id: &str) -> Result<Ward> {
    let mut ward = stopped(dir, Line::V35, 3)?;
    ward.sh("perl -0777 -pi -e s/value20/valve20/g DATA-DIR/member/snap/db")?;
    ward.nodes[0].spec.extra.push("--experimental-initial-corrupt-check".into());
    treated(ward, id)
}
