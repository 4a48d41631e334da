//! Archives a cluster under load while members, leaders and the archiver are killed, and restores random moments.
//!
//! The danger: a moment has an entry that was overruled, lacks one, or has a write that came later.

use std::{
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use etcdsnap_engine::time::Time;
use serde_json::{Value, json};

use super::{Archiver, caught_up, eventually, now};
use crate::support::{
    boot::compare_content,
    dataset::seed,
    facts::{self, Content},
    fleet::Fleet,
    gateway::{Gateway, int, key},
    ours,
    peers::{HashKv, Line, Needs},
    suite::{Suite, is_long},
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    for line in Line::ALL {
        suite.add(
            format!("undo::moments_of_{}_survive_kills", line.tag()),
            Needs::lines(&[line]),
            move |dir| storm(line, dir),
        );
    }
}

/// What a client saw after one of its writes, which it `sent` at that time.
struct Seen {
    sent: Time,
    content: Content,
    hash: HashKv,
}

/// Writes, and reads all back. Fails if anything else was applied meanwhile.
fn step(line: Line, url: &str, random: &mut fastrand::Rng) -> Result<Seen> {
    let gateway = Gateway::with_timeout(url, Duration::from_secs(2));
    let applied = || int(&gateway.call("maintenance/status", &json!({}))?["raftAppliedIndex"]);
    for _ in 0..10 {
        let (name, id) = (key(format!("/k/{}", random.u8(..30)).as_bytes()), random.u8(1..4));
        let put = json!({"key": name, "value": key(&vec![random.u8(..); random.usize(..300)]), "lease": random.u8(..2) * id});
        let (path, request) = match random.u8(..12) {
            0 => ("lease/grant", json!({"ID": id, "TTL": 9000})),
            1 => ("lease/revoke", json!({"ID": id})),
            2 => (
                "auth/user/add",
                json!({"name": format!("u{id}"), "options": {"no_password": true}}),
            ),
            3 => ("auth/user/delete", json!({"name": format!("u{id}")})),
            4 => {
                ("kv/compaction", json!({"revision": (facts::keys_at(&gateway, 0)?.0 - 3).max(1)}))
            }
            5..8 => {
                let compare =
                    json!({"key": name, "target": "VERSION", "result": "LESS", "version": 2});
                (
                    "kv/txn",
                    json!({"compare": [compare], "success": [{"request_put": put}], "failure": [{"request_delete_range": {"key": name}}]}),
                )
            }
            _ => ("kv/put", put),
        };
        // A restarted 3.4 repeats the entries since its last write to a key. A put that it refused for a missing lease would then
        // find this lease, and the members would differ.
        if line == Line::V34 && path == "lease/grant" {
            super::put(&gateway, "/before-grant", "")?;
        }
        gateway.send(path, &request)?;
    }
    // A request that timed out can still be applied. The state before the last write must equal that after it.
    let (before, index) = (facts::content(&gateway)?, applied()?);
    let (sent, revision) = (now(), super::put(&gateway, "/last", "")?);
    let hash = facts::hashkv(line, url, &gateway, 0)?;
    let is_alone = applied()? == index + 1;
    let content = facts::content(&gateway)?;
    ensure!(
        is_alone
            && content.revision == revision
            && (&before.leases, &before.users) == (&content.leases, &content.users)
    );
    Ok(Seen { sent, content, hash })
}

fn storm(line: Line, dir: &Path) -> Result<()> {
    let (desk, mut fleet, mut random) =
        (Desk::new(dir), Fleet::start(line, dir, 3, &[])?, fastrand::Rng::with_seed(seed()));
    let (urls, moments) = (fleet.client_urls.clone(), if is_long() { 200 } else { 24 });
    let words = format!("n1 a --endpoints {} --interval 50ms --base-every 1s", urls[0]);
    let mut archiver = Some(Archiver::start(&desk, &words)?);
    caught_up(&desk, "a")?;
    let (is_over, mut own) = (AtomicBool::new(false), random.fork());
    let mut seen = std::thread::scope(|scope| {
        let client = scope.spawn(|| {
            let mut seen = Vec::new();
            while !is_over.load(Ordering::Relaxed) || seen.len() < moments {
                seen.push(eventually(|| step(line, &urls[own.usize(..3)], &mut own))?);
            }
            anyhow::Ok(seen)
        });
        let killed = (0..moments / 8).try_for_each(|round| {
            std::thread::sleep(Duration::from_millis(random.u64(300..1200)));
            let victim = [fleet.leader()?, 0, random.usize(..3)][round % 3];
            fleet.kill(victim)?;
            archiver.take_if(|_| round == 0 || random.bool());
            std::thread::sleep(Duration::from_millis(random.u64(..1000)));
            archiver = Some(archiver.take().map_or_else(|| Archiver::start(&desk, &words), Ok)?);
            fleet.start_again(&[victim])
        });
        is_over.store(true, Ordering::Relaxed);
        killed.and(client.join().expect("the client does not panic"))
    })?;
    caught_up(&desk, "a")?;
    let archiver = archiver.context("it runs")?;
    archiver.says("its HashKV matches the member's")?;
    let said = archiver.stop()?;
    drop(fleet);
    ensure!(super::spans(&desk, "a")?.len() == 1 && !said.contains("a different HashKV"), "{said}");
    desk.ok("etcdsnap verify a")?;
    random.shuffle(&mut seen);
    let mut moments_in_gaps = 0;
    for Seen { sent, content, hash } in &seen[..moments] {
        let revision = content.revision;
        desk.ok(&format!(
            "rm -rf r; etcdsnap restore a --rev {revision} --data-dir r --bump-revision 0"
        ))?;
        compare_content(&ours::content(&dir.join("r"), &[])?, content)
            .with_context(|| format!("revision {revision}"))?;
        ensure!(ours::hashkv(&dir.join("r"), 0, &[])? == *hash, "not {hash:?}");
        // A killed archiver may take so long to start again that the archive has a gap at that time.
        let ran = desk.run(&format!("etcdsnap hashkv a --before {sent} -w json"))?;
        let is_in_gap = ran.code == Some(1) && ran.stderr_text().contains("[archive-gap]");
        ensure!(ran.code == Some(0) || is_in_gap, "{ran}");
        moments_in_gaps += usize::from(is_in_gap);
        let before: Value = serde_json::from_str(&ran.stdout_text())?;
        ensure!(
            int(&before["hashRevision"])? < revision,
            "{before} has the later revision {revision}"
        );
    }
    ensure!(
        moments_in_gaps < moments,
        "the archiver ran most of the time, but every moment is in a gap"
    );
    Ok(())
}
