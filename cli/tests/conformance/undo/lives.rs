//! What happens to an archive in time: pauses, gaps, restores, old age, and a corrupt member.

use std::{path::Path, time::Duration};

use anyhow::{Context, Result, ensure};
use etcdsnap_engine::time::Time;
use serde_json::json;

use super::{Archiver, caught_up, eventually, now, put, serve, spans};
use crate::support::{
    api_server::case,
    fleet::Fleet,
    gateway::{int, key, text},
    peers::{Line, Needs},
    server::Member,
    serving::Serving,
    suite::Suite,
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&[Line::V36]).and_tools(&["age-keygen"]);
    suite.add("undo::a_pause_a_purge_and_a_restore_are_told_apart", needs(), breaks);
    suite.add("undo::a_period_includes_the_changes_that_a_restore_undid", needs(), rolled_back);
    suite.add("undo::a_public_key_is_enough_to_merge_resume_and_expire", needs(), encrypted);
    suite.add("undo::a_corrupt_member_raises_an_alert", needs(), mismatch);
    suite.add("undo::the_lag_of_a_member_without_quorum_rises", needs(), cut_off);
    suite.add("undo::a_leaders_snapshot_is_a_gap_and_a_forced_cluster_is_none", needs(), overtaken);
    suite.add(
        "undo::format_1_opens_and_its_damage_is_named",
        Needs::default().and_tools(&["zstd"]),
        stored,
    );
}

/// Stops the member, runs `script`, and starts it at the same address.
pub(super) fn meanwhile(member: Member, desk: &Desk, script: &str) -> Result<Member> {
    let (url, spec) = (member.client_url.clone(), member.sigterm()?);
    desk.ok(script)?;
    let mut member = Member::spawn_at(spec, url)?;
    member.wait_until_healthy().map(|()| member)
}

/// Follows the warning of a restore that goes back to `moment`, with a bump that is too small.
fn the_advised_bump_is_enough(desk: &Desk, moment: &str, code: i32) -> Result<()> {
    let restore =
        format!("restore a {moment} --data-dir r --dry-run --mark-compacted --bump-revision");
    let findings = desk.json_with_code(&format!("{restore} 20"), code)?["findings"].to_string();
    let advice = findings.split_once("raise the revision by ").context("no warning")?.1;
    let bump = advice.split(|it: char| !it.is_ascii_digit()).next().unwrap_or_default();
    let restored = desk.json_with_code(&format!("{restore} {bump}"), code)?;
    ensure!(int(&restored["revision"])? > int(&desk.json("status a")?["revision"])?, "{restored}");
    ensure!(!restored.to_string().contains("revision-lower"), "{restored}");
    Ok(())
}

fn breaks(dir: &Path) -> Result<()> {
    let mut desk = Desk::new(dir);
    let member = serve(Line::V36, &mut desk, &["--snapshot-count=5"])?;
    let (gateway, archiver) =
        (member.gateway(), Archiver::start(&desk, "data a $E --interval 1h")?);
    archiver.says("stored a base")?;
    desk.expect("etcdsnap archive data a $E", 2, &["another archiver"])?;
    put(&gateway, "gone", "first")?;
    archiver.stop()?;
    // The archive counts whole milliseconds, and must know that the put came before this time.
    std::thread::sleep(Duration::from_millis(2));
    let early = now();
    desk.expect("etcdsnap get a gone", 0, &["first"])?;

    put(&gateway, "gone", "second")?;
    std::thread::sleep(Duration::from_millis(2100));
    let (paused, archiver) = (now(), Archiver::start(&desk, "data a $E")?);
    let large = "x".repeat(1 << 20);
    let fill_segment = || (0..70).try_fold(0, |_, _| put(&gateway, "large", &large));
    fill_segment()?;
    caught_up(&desk, "a")?;
    archiver.stop()?;
    // The archiver did not run at that time, so the archive cannot tell whether the second put came before it.
    desk.expect(
        &format!("etcdsnap get a gone --before {paused}"),
        1,
        &["first", "may be missing writes made before", "an interval of"],
    )?;
    desk.expect(&format!("etcdsnap get a gone --at {paused}"), 1, &["second", "[archive-gap]"])?;
    desk.expect(
        &format!("etcdsnap diff a --from {early} --to {paused} --prefix gone --values"),
        1,
        &["first", "second", "1 changed"],
    )?;
    ensure!(spans(&desk, "a")?.len() == 1);
    the_advised_bump_is_enough(&desk, &format!("--before {paused}"), 1)?;
    the_advised_bump_is_enough(&desk, "--rev 3", 0)?;

    gateway.call("kv/deleterange", &json!({"key": key(b"gone")}))?;
    let revision = fill_segment()?;
    gateway.call("kv/compaction", &json!({"revision": revision, "physical": true}))?;
    gateway.call("maintenance/defragment", &json!({}))?;
    // As the member's own purge does, every 30 seconds.
    desk.ok("rm data/member/wal/000000000000000[01]-*")?;
    let archiver = Archiver::start(&desk, "data a $E")?;
    let old = caught_up(&desk, "a")?;
    desk.expect("etcdsnap info a", 0, &["a gap from", "no longer contained the entries"])?;
    desk.expect(&format!("etcdsnap keys a --rev {}", revision - 5), 2, &["has a gap"])?;
    desk.expect(
        "etcdsnap history a gone --values",
        0,
        &["first", "second", "delete", "is missing changes"],
    )?;

    // The same token gives the same ids.
    let (name, url) = (&member.spec.initial_cluster, &member.spec.peer_url);
    let flags = format!(
        "--name m1 --initial-cluster {name} --initial-advertise-peer-urls {url} --initial-cluster-token conformance"
    );
    let member = meanwhile(
        member,
        &desk,
        &format!(
            "rm -r data; code=0
            etcdsnap restore a --before {paused} --data-dir data --bump-revision 1000000000 --mark-compacted {flags} || code=$?
            test $code = 1"
        ),
    )?;
    put(&member.gateway(), "new", "")?;
    caught_up(&desk, "a")?;
    archiver.stop()?;
    let again =
        desk.json_with_code(&format!("recover a --before {paused} --all-members again"), 1)?;
    ensure!(int(&again["revision"])? > 2_000_000_000, "{again}");
    desk.expect(
        "etcdsnap save a s.db; etcdsnap recover a s.db --rev 3 --data-dir r",
        2,
        &["pass the continuous archive alone"],
    )?;
    let spans = spans(&desk, "a")?;
    ensure!(spans.iter().map(|span| span["history"].as_u64()).eq([1, 1, 2].map(Some)), "{spans:?}");
    ensure!(
        desk.ok("etcdsnap keys a")? == "gone\nnew\n"
            && desk.ok(&format!("etcdsnap keys a --before {old}"))? == "large\n"
    );
    Ok(())
}

fn rolled_back(dir: &Path) -> Result<()> {
    let mut desk = Desk::new(dir);
    let mut member = serve(Line::V36, &mut desk, &[])?;
    put(&member.gateway(), "mode", "good")?;
    desk.ok("mkdir b; etcdsnap save $E b/good.db")?;
    let (name, url) = (&member.spec.initial_cluster, &member.spec.peer_url);
    let restore = format!(
        "rm -r data; etcdsnap restore b/good.db --data-dir data --name m1 --initial-cluster {name} --initial-advertise-peer-urls {url}"
    );
    let archive = |member: &Member, value: &str| {
        let archiver = Archiver::start(&desk, "data a $E")?;
        caught_up(&desk, "a")?;
        put(&member.gateway(), "mode", value)?;
        put(&member.gateway(), value, "added")?;
        caught_up(&desk, "a")?;
        archiver.stop()
    };

    let since = now();
    archive(&member, "bad")?;
    member = meanwhile(member, &desk, &restore)?;
    archive(&member, "later")?;
    let history = desk.ok(&format!("etcdsnap history a mode --since {since} --values 2>&1"))?;
    let values = history.split_whitespace().filter(|it| ["good", "bad", "later"].contains(it));
    ensure!(Vec::from_iter(values).ends_with(&["bad", "good", "later"]), "{history}");
    ensure!(history.contains("the cluster was restored after revision 4"), "{history}");
    let removed = desk.expect("etcdsnap history a bad 2>&1", 0, &["1000000002/", "delete"])?;
    ensure!(!removed.contains("undo:"), "{removed}");

    // Nothing shows the first restore to the second one, which therefore repeats its revisions.
    member = meanwhile(member, &desk, &restore)?;
    archive(&member, "last")?;
    desk.expect("etcdsnap history a mode", 0, &["timeline 2 are omitted", "pass a/etcdsnap1-run"])?;
    ensure!(desk.ok("etcdsnap get a mode --quiet 2>&1")? == "mode\nlast\n");
    desk.ok("etcdsnap recover a --output recovered.db; etcdsnap restore a --data-dir restored")
        .map(drop)
}

fn encrypted(dir: &Path) -> Result<()> {
    let mut desk = Desk::new(dir);
    let member = serve(Line::V36, &mut desk, &[])?;
    desk.ok("age-keygen -o key; age-keygen -y key > public")?;
    let words = "data a $E --encrypt public --interval 20ms --base-every 1s --keep 3s";
    let archiver = Archiver::start(&desk, words)?;
    caught_up(&desk, "a")?;
    let first = int(&spans(&desk, "a")?[0]["firstIndex"])?;
    eventually(|| {
        put(&member.gateway(), "secret-key", "secret-value")?;
        ensure!(
            spans(&desk, "a")?.first().is_some_and(|span| span["firstIndex"] != first),
            "nothing has expired"
        );
        Ok(())
    })?;
    ensure!(!archiver.stop()?.contains("from the continuous archive"));
    desk.expect("etcdsnap archive data a $E", 2, &["new files would be unencrypted"])?;
    let archiver = Archiver::start(&desk, &format!("{words} --identity key"))?;
    put(&member.gateway(), "secret-key", "last")?;
    archiver.says("its HashKV matches the member's")?;
    archiver.stop()?;
    desk.expect("grep -r secret a", 1, &[])?;
    desk.expect("etcdsnap get a secret-key", 2, &["--identity"])?;
    desk.expect("etcdsnap get a secret-key --identity key", 0, &["last"])?;
    desk.expect("etcdsnap verify a", 0, &["not replayed"])?;
    desk.ok("etcdsnap verify a --identity key; etcdsnap keys a --before -2s --identity key")?;
    ensure!(spans(&desk, "a")?.len() == 1);
    Ok(())
}

fn mismatch(dir: &Path) -> Result<()> {
    let mut desk = Desk::new(dir);
    let member = serve(Line::V36, &mut desk, &[])?;
    put(&member.gateway(), "k", "right-value")?;
    let archiver = Archiver::start(&desk, "data a $E --base-every 1s --metrics m.prom")?;
    caught_up(&desk, "a")?;
    let _member = meanwhile(
        member,
        &desk,
        "LC_ALL=C sed -i s/right-value/wrong-value/g data/member/snap/db",
    )?;
    archiver.says("a different HashKV")?;
    eventually(|| desk.ok("grep -x 'etcdsnap_archive_mismatches 1' m.prom"))?;
    archiver.stop()?;
    desk.expect("etcdsnap verify a", 1, &["may be wrong"])?;
    desk.expect("etcdsnap get a k", 0, &["wrong-value"]).map(drop)
}

fn cut_off(dir: &Path) -> Result<()> {
    let (desk, mut fleet) = (Desk::new(dir), Fleet::start(Line::V36, dir, 3, &[])?);
    desk.expect(
        &format!("etcdsnap archive n2 a --endpoints {}", fleet.client_urls[0]),
        2,
        &["of the same member"],
    )?;
    let archiver = Archiver::start(
        &desk,
        &format!("n1 a --endpoints {} --metrics m.prom", fleet.client_urls[0]),
    )?;
    caught_up(&desk, "a")?;
    let lag = |test| {
        eventually(|| {
            desk.ok(&format!("awk '/^etcdsnap_archive_lag/ && $2 {test}' m.prom | grep lag"))
        })
    };
    [1, 2].into_iter().try_for_each(|other| fleet.kill(other))?;
    let cut = now();
    // By then, a read that began after the cut has failed.
    lag("> 16")?;
    let end = Time::parse(&text(&spans(&desk, "a")?[0]["to"]));
    ensure!(end.is_some_and(|end| end <= cut), "{end:?} is after {cut}");
    archiver.says("cannot confirm that its data is up to date")?;
    fleet.start_again(&[1])?;
    lag("< 3")?;
    archiver.stop().map(drop)
}

fn overtaken(dir: &Path) -> Result<()> {
    let flags = ["--snapshot-count=5", "--snapshot-catchup-entries=5"].map(str::to_owned);
    let (desk, mut fleet) = (Desk::new(dir), Fleet::start(Line::V36, dir, 3, &flags)?);
    let archiver = Archiver::start(&desk, &format!("n1 a --endpoints {}", fleet.client_urls[0]))?;
    let write =
        |fleet: &Fleet, member, value| eventually(|| put(&fleet.gateway(member), "k", value));
    write(&fleet, 0, "before")?;
    let before = caught_up(&desk, "a")?;
    fleet.kill(0)?;
    (0..300).try_for_each(|_| write(&fleet, 1, "missed").map(drop))?;
    fleet.start_again(&[0])?;
    let after = caught_up(&desk, "a")?;

    fleet.kill_all()?;
    fleet.specs[0].extra.push("--force-new-cluster".to_owned());
    fleet.start_again(&[0])?;
    write(&fleet, 0, "alone")?;
    caught_up(&desk, "a")?;
    archiver.stop()?;
    let spans = spans(&desk, "a")?;
    ensure!(spans.iter().map(|span| &span["history"]).eq(&[1, 1]), "{spans:?}");
    let get = "etcdsnap get a k --print-value-only";
    let values = desk.ok(&format!(
        "etcdsnap verify a >&2; {get} --before {before}; {get} --before {after}; {get}"
    ))?;
    ensure!(values == "before\nmissed\nalone\n", "{values}");
    Ok(())
}

/// Revision N of both archives has the value N, from 2 to 9. All but the last is compacted.
fn stored(dir: &Path) -> Result<()> {
    let desk = case("archive-format-1", dir)?;
    for input in ["plain", "encrypted --identity key"] {
        let values = desk.ok(&format!("etcdsnap verify {input} >&2; for r in {{2..9}}; do etcdsnap get {input} k --rev $r --print-value-only; done"))?;
        ensure!(values == "2\n3\n4\n5\n6\n7\n8\n9\n", "{values}");
        ensure!(desk.ok(&format!("etcdsnap history {input} k"))?.lines().count() == 8);
    }
    desk.expect("etcdsnap diff plain --from 2 --to 9", 1, &["1 changed"])?;
    desk.expect("etcdsnap recover plain --rev 4 --all-members r", 0, &["revision 4 "])?;
    let serving = Serving::start(&dir.join("plain"), &["--rev", "4"])?;
    desk.expect(
        &format!("etcdsnap save --endpoints {} s.db; etcdsnap get s.db k", serving.url),
        0,
        &["k\n4\n"],
    )?;
    for file in desk.ok("cd plain; find . -type f -size +0")?.lines() {
        desk.ok("rm -rf a; cp -r plain a")?;
        desk.flip(&format!("a/{file}"), |len| len / 2)?;
        desk.expect("etcdsnap verify a", 1, &[&file[2..]])?;
        for revision in [3, 9] {
            let ran = desk.run(&format!("etcdsnap get a k --rev {revision} --print-value-only"))?;
            ensure!(ran.code == Some(1) || ran.stdout_text() == format!("{revision}\n"), "{ran}");
        }
    }
    let third = "$(ls a/*/log*/* | awk -F/ '{split($4, n, \"-\")} n[1] != n[2]' | sed -n 3p)";
    desk.expect(
        &format!("rm -r a; cp -r plain a; rm {third} a/*/*replayed*; etcdsnap info a"),
        1,
        &["is missing the WAL chunk"],
    )?;
    desk.expect("etcdsnap restore a --data-dir new", 1, &["is missing the WAL chunk", "add --to"])?;
    desk.ok(&format!(
        "etcdsnap restore a --data-dir new --to {}",
        spans(&desk, "a")?[0]["lastIndex"]
    ))?;
    desk.expect("mkdir a/etcdsnap2-run0002; etcdsnap keys a", 2, &["format 2"]).map(drop)
}
