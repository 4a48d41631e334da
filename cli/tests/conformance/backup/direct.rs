//! Snapshots that are copied directly from the db file of a running member.
//!
//! Guards against pages from another state or another file under a correct checksum. etcd is the judge: a server that
//! starts from the snapshot must have the member's HashKV.

use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use super::live_flags::{CERTIFICATES, Server, demands};
use crate::support::{
    dataset::seed,
    facts::hashkv,
    gateway::{Gateway, int, key},
    load::{ROOT_PASSWORD, leave_auth_on},
    ours,
    peers::{Line, Needs, programs},
    proxy,
    server::{Member, Spec, free_url, start_cluster, tied},
    suite::{Suite, is_long},
    workdir::Desk,
};
use crate::undo::eventually;

/// With values of 200 to 400 KB, these keys fill a db that is large enough for a direct copy.
const KEYS: usize = 100;
const FALLBACK: &str = "is not copied directly";

pub fn trials(suite: &mut Suite) {
    for line in Line::ALL {
        let (tag, needs) = (line.tag(), || Needs::lines(&[line]));
        suite.add(format!("direct::a_disturbed_copy_of_{tag}_has_its_hash"), needs(), move |dir| {
            disturbed(line, dir)
        });
        suite.add(
            format!("direct::tls_users_and_sockets_of_{tag}_work"),
            needs().and_tools(&["openssl"]),
            move |dir| secured(line, dir),
        );
    }
    let needs = || Needs::lines(&[Line::V36]);
    suite.add("direct::another_file_or_process_is_never_trusted", needs(), fallbacks);
    suite.add("direct::a_second_db_is_a_doubt", needs().and_tools(&["flock"]), second_db);
    suite.add("direct::a_received_snapshot_spoils_no_copy", needs(), received_snapshot);
}

/// Writes new values for the first `keys` keys, and returns the last revision.
fn rewrite(gateway: &Gateway, keys: usize, rng: &mut Rng) -> Result<i64> {
    (0..keys).try_fold(0, |_, number| {
        let value = key(&vec![rng.u8(..); rng.usize(200_000..400_000)]);
        let body = json!({"key": key(number.to_string().as_bytes()), "value": value});
        int(&gateway.call("kv/put", &body)?["header"]["revision"])
    })
}

fn compact(gateway: &Gateway, revision: i64) -> Result<()> {
    gateway.call("kv/compaction", &json!({"revision": revision, "physical": true})).map(drop)
}

fn filled(spec: Spec, rng: &mut Rng) -> Result<Member> {
    let member = Member::start(spec)?;
    rewrite(&member.gateway(), KEYS, rng)?;
    Ok(member)
}

/// A `save` that was suspended after it began to read the db file.
struct SuspendedSave(Child);

impl SuspendedSave {
    fn start(desk: &Desk, member: &Member, arguments: &str) -> Result<Self> {
        /// More than the program reads from other files.
        const BEGUN_BYTES: u64 = 2 << 20;

        let mut command = ours::command();
        command.args(["save", "-w", "json", "--dial-timeout", "30s", "--endpoints"]);
        command.arg(&member.client_url).arg("--data-dir").arg(&member.spec.data_dir);
        command.args(arguments.split(' ')).current_dir(&desk.dir);
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        let counters = format!("/proc/{}/io", child.id());
        let read_bytes = || {
            let counters = std::fs::read_to_string(&counters).ok()?;
            counters.lines().next()?.strip_prefix("rchar: ")?.parse::<u64>().ok()
        };
        while child.try_wait()?.is_none() {
            if read_bytes().is_some_and(|bytes| bytes > BEGUN_BYTES) {
                kill_process(Pid::from_child(&child), Signal::STOP)?;
                break;
            }
            std::thread::sleep(Duration::from_micros(200));
        }
        Ok(Self(child))
    }

    /// Lets it finish, and returns its answer and its warnings.
    fn resume(mut self) -> Result<(Value, String)> {
        if self.0.try_wait()?.is_none() {
            kill_process(Pid::from_child(&self.0), Signal::CONT)?;
        }
        let output = self.0.wait_with_output()?;
        let said = String::from_utf8(output.stderr)?;
        ensure!(output.status.success(), "{}: {said}", output.status);
        Ok((serde_json::from_slice(&output.stdout)?, said))
    }
}

/// Restores the snapshot that `saved` describes with etcdutl, and compares a server on it with `member`.
fn require_hash_of(member: &Member, saved: &Value, desk: &Desk) -> Result<()> {
    let (line, revision, peer_url) = (member.spec.line, int(&saved["revision"])?, free_url()?);
    let (etcdutl, path) = (programs(line)?.etcdutl.display(), &saved["path"]);
    desk.ok(&format!(
        "rm -rf restored plain.db; etcdsnap convert {path} plain.db; rm {path}
        {etcdutl} snapshot restore plain.db --data-dir restored --name m1 --initial-cluster m1={peer_url} --initial-advertise-peer-urls {peer_url}"
    ))?;
    let mut spec = Spec::single(line, &desk.dir.join("restored"), &peer_url);
    spec.extra = vec!["--heartbeat-interval=10".into(), "--election-timeout=100".into()];
    let restored = Member::start(spec)?;

    let hash = |of: &Member| hashkv(line, &of.client_url, &of.gateway(), revision);
    let wanted = hash(member)?;
    if hash(&restored)?.compact_revision < wanted.compact_revision {
        compact(&restored.gateway(), wanted.compact_revision)?;
    }
    let found = hash(&restored)?;
    ensure!(found == wanted, "{found:?} instead of {wanted:?}: {saved}");
    restored.sigkill()
}

/// While the copy is suspended, the member frees pages of the copied state, and needs new ones.
fn disturbed(line: Line, dir: &Path) -> Result<()> {
    const OUTPUTS: [&str; 5] = ["a.db", "a.db.zst", "a.db --compact", "./", "a.db --read-back"];

    let (desk, mut rng) = (Desk::new(dir), Rng::with_seed(seed()));
    let mut member = filled(Spec::single(line, &dir.join("data"), &free_url()?), &mut rng)?;
    let (rounds, mut repeated) = (if is_long() { 75 } else { 4 }, 0);
    for round in 0..rounds {
        let gateway = member.gateway();
        let acknowledged = rewrite(&gateway, 15, &mut rng)?;
        let save = SuspendedSave::start(&desk, &member, OUTPUTS[round % OUTPUTS.len()])?;
        if round % 4 == 1 {
            let (spec, url) = (member.spec.clone(), member.client_url.clone());
            member.sigkill()?;
            member = Member::spawn_at(spec, url)?;
            member.wait_until_healthy()?;
        }
        let gateway = member.gateway();
        compact(&gateway, acknowledged - 1)?;
        rewrite(&gateway, 15, &mut rng)?;

        let (saved, said) = std::thread::scope(|scope| {
            // A defragmentation waits for the end of the copy.
            let defragmentation = (round % 4 == 2).then(|| {
                scope.spawn(|| member.gateway().call("maintenance/defragment", &json!({})))
            });
            std::thread::sleep(Duration::from_millis(rng.u64(..200)));
            let resumed = save.resume();
            if let Some(thread) = defragmentation {
                thread.join().ok().context("the defragmentation panicked")??;
            }
            resumed
        })?;
        repeated += usize::from(said.contains("attempt 1 of 3 failed"));
        ensure!(saved["directCopy"] == true, "round {round}: {saved} {said}");
        ensure!(int(&saved["revision"])? >= acknowledged, "round {round}: {saved}");
        require_hash_of(&member, &saved, &desk).with_context(|| format!("round {round}"))?;
    }
    println!("{line}: {rounds} direct copies, of which {repeated} needed a second attempt");
    Ok(())
}

fn secured(line: Line, dir: &Path) -> Result<()> {
    let desk = Desk::new(dir);
    desk.ok(CERTIFICATES)?;
    let Server { member, secure } = Server::start(line, &desk, "data", &demands())?;
    let revision = rewrite(&member.gateway(), KEYS, &mut Rng::with_seed(seed()))?;
    let plain = &member.client_url;
    let is_copied = |connection: &str| {
        let saved = desk.json(&format!("save --endpoints {connection} --data-dir data a.db"))?;
        ensure!(saved["directCopy"] == true && saved["revision"] == revision, "{saved}");
        Ok(())
    };

    is_copied(&format!("https://{secure} --cacert ca.crt --cert good.crt --key good.key"))?;
    is_copied(&plain.replace("http://127.0.0.1", "unix://localhost"))?;
    let with_variable = format!("ETCDCTL_ENDPOINTS={plain} etcdsnap save --live --data-dir data");
    desk.expect(&format!("{with_variable} a.db"), 0, &["directly from data"])?;
    desk.ok(&format!("{with_variable} - | etcdsnap verify -"))?;
    leave_auth_on(member.gateway())?;
    desk.expect(&format!("{with_variable} a.db"), 2, &["--user"])?;
    is_copied(&format!("{plain} --user root:{ROOT_PASSWORD}"))
}

fn fallbacks(dir: &Path) -> Result<()> {
    let desk = Desk::new(dir);
    let spec = |name| anyhow::Ok(Spec::single(Line::V36, &dir.join(name), &free_url()?));
    let member = Member::start(spec("data")?)?;
    let url = &member.client_url;
    let falls_back = |url: &str, data_dir: &str, reason: &str| {
        let flags = format!("--endpoints {url} --data-dir {data_dir}");
        desk.expect(&format!("etcdsnap save {flags} a.db --dry-run"), 0, &[FALLBACK, reason])?;
        desk.expect(&format!("etcdsnap bench {flags}"), 2, &["cannot be copied directly", reason])?;
        let save = format!("etcdsnap save {flags} a.db -w json");
        let saved: Value = serde_json::from_str(&desk.expect(&save, 0, &[FALLBACK, reason])?)?;
        ensure!(saved["directCopy"] == false, "{saved}");
        require_hash_of(&member, &saved, &desk)
    };

    let small = desk.run(&format!("etcdsnap save --endpoints {url} --data-dir data small.db"))?;
    let said = small.stdout_text() + &small.stderr_text();
    ensure!(small.code == Some(0) && !said.contains("directly"), "{small}");

    // The same seed gives both members dbs of the same size.
    let _other = filled(spec("other")?, &mut Rng::with_seed(1))?;
    rewrite(&member.gateway(), KEYS, &mut Rng::with_seed(1))?;
    let flags = format!("--endpoints {url} --data-dir data");
    desk.expect(&format!("etcdsnap save {flags} a.db --dry-run"), 0, &["directly from data"])?;
    ensure!(desk.json(&format!("save {flags} a.db --dry-run"))?["directCopy"] == true);
    let job = &desk.json(&format!("bench {flags} --rounds 1"))?["files"][0]["jobs"][0];
    ensure!(job["name"] == "save-direct" && job["etcdCpuSeconds"].is_number(), "{job}");
    falls_back(url, "other", "a proxy or another member")?;
    falls_back(&proxy::start(url, |_| true)?, "data", "a proxy or another member")?;
    // This one has its own, larger window, so it reads ahead.
    let grpc_proxy = member.start_grpc_proxy()?;
    eventually(|| Ok(TcpStream::connect(grpc_proxy.client_url.trim_prefix("http://"))?))?;
    falls_back(&grpc_proxy.client_url, "data", "a proxy or another member")?;
    falls_back(url, "missing", "No such file")?;

    desk.ok("cp -r data older")?;
    rewrite(&member.gateway(), 10, &mut Rng::with_seed(2))?;
    falls_back(url, "older", "no process")?;
    desk.ok("mv older/member/snap/db data/member/snap/db")?;
    falls_back(url, "data", "no process")
}

/// A member has locked two dbs while it applies a snapshot from its leader, and may stream either.
fn second_db(dir: &Path) -> Result<()> {
    let (desk, url, peer_url) = (Desk::new(dir), free_url()?, free_url()?);
    desk.ok("etcdsnap bench --make second.db --size 1MiB")?;
    let mut command = tied(Path::new("flock"));
    command.current_dir(dir).args(["--no-fork", "second.db"]).arg(&programs(Line::V36)?.etcd);
    command.args(["--data-dir=data", "--unsafe-no-fsync", "--listen-peer-urls", &peer_url]);
    command.args(["--listen-client-urls", &url, "--advertise-client-urls", &url]);
    let spec = Spec::single(Line::V36, &dir.join("data"), &peer_url);
    let mut member = Member::spawn_command(spec, url.clone(), command)?;
    member.wait_until_healthy()?;
    rewrite(&member.gateway(), KEYS, &mut Rng::with_seed(seed()))?;

    let save = format!("etcdsnap save --endpoints {url} --data-dir data a.db");
    desk.expect(&save, 0, &[FALLBACK, "two dbs"]).map(drop)
}

/// During the copy, the member renames a snapshot from its leader over the db.
fn received_snapshot(dir: &Path) -> Result<()> {
    let (desk, mut rng) = (Desk::new(dir), Rng::with_seed(seed()));
    let mut specs = Spec::cluster(Line::V36, dir, 3)?;
    for spec in &mut specs {
        spec.extra = vec!["--snapshot-count=5".into(), "--snapshot-catchup-entries=1".into()];
    }
    let members = start_cluster(specs)?;
    rewrite(&members[0].gateway(), KEYS, &mut rng)?;
    let is_leader = |member: &&Member| {
        let status = member.gateway().call("maintenance/status", &json!({}));
        status.is_ok_and(|status| status["leader"] == status["header"]["member_id"])
    };

    for round in 0..if is_long() { 4 } else { 1 } {
        if round > 0 {
            // After it has sent a snapshot, the leader keeps its entries for 30 seconds.
            std::thread::sleep(Duration::from_secs(31));
        }
        let leader = members.iter().find(is_leader).context("no leader")?;
        let follower = members.iter().find(|it| !is_leader(it)).context("no follower")?;
        let applied = || anyhow::Ok(follower.log()?.matches("\"applied snapshot\"").count());
        let (before, save) = (applied()?, SuspendedSave::start(&desk, follower, "a.db")?);
        // The leader keeps up to 512 messages in flight, and sends a snapshot for what follows them.
        let gateway = leader.gateway();
        follower.signal(Signal::STOP)?;
        rewrite(&gateway, KEYS, &mut rng)?;
        for _ in 0..700 {
            gateway.call("kv/put", &json!({"key": key(b"small")}))?;
        }
        follower.signal(Signal::CONT)?;
        let deadline = Instant::now() + Duration::from_secs(60);
        while applied()? == before && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(50));
        }
        let (saved, _) = save.resume()?;
        ensure!(applied()? > before, "round {round}: the follower received no snapshot");
        ensure!(saved["directCopy"] == true, "round {round}: {saved}");
        require_hash_of(leader, &saved, &desk)?;
    }
    Ok(())
}
