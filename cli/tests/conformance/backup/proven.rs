//! The nightly job against real servers: `save` to a shelf, and `verify` with `--rehearse` and `--shard`.
//!
//! Guards against a rehearsal that passes without a proof or leaves something behind, and against pruning beside a bad backup.

use std::path::Path;

use anyhow::{Result, ensure};

use crate::support::{
    gateway::text,
    peers::{Line, Needs, programs},
    server::{Member, Spec, free_url},
    store_servers::{Store, s3_servers},
    suite::{Suite, is_long},
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    for line in Line::ALL {
        let name = format!("proven::a_backup_of_{}_boots_with_authentication_on", line.tag());
        suite.add(name, Needs::lines(&[line]), move |dir| boots(line, dir));
    }
    suite.add(
        "proven::a_failed_rehearsal_has_the_reason",
        Needs::lines(&[Line::V36, Line::V37]),
        failures,
    );
    suite.add(
        "proven::the_server_is_private_and_ends_with_the_command",
        Needs::lines(&[Line::V36]).and_tools(&["age-keygen"]),
        private,
    );
    for (name, needs) in s3_servers().into_iter().take(1) {
        let needs = needs.and_lines(&[Line::V36]).and_tools(&["age-keygen"]);
        suite.add("proven::a_fleet_in_a_bucket_is_pruned_and_shared", needs, move |dir| {
            fleet(name, dir)
        });
    }
}

/// Starts a member with two revisions of a key. Commands on the desk find it by their variables.
fn member(line: Line, desk: &mut Desk) -> Result<Member> {
    let member = Member::start(Spec::single(line, &desk.dir.join("data"), &free_url()?))?;
    // No socket can have so long a path.
    let temporary = desk.dir.join("t".repeat(110));
    let programs = programs(line)?;
    let paths = [
        ("SERVER", &programs.etcd),
        ("CTL", &programs.etcdctl),
        ("TMPDIR", &temporary),
        ("XDG_RUNTIME_DIR", &temporary),
    ];
    desk.variables.extend(paths.map(|(name, path)| (name, path.display().to_string())));
    desk.variables.push(("ETCDCTL_ENDPOINTS", member.client_url.clone()));
    desk.ok("mkdir shelf $TMPDIR; $CTL put a 1; $CTL put a 2")?;
    Ok(member)
}

fn boots(line: Line, dir: &Path) -> Result<()> {
    let mut desk = Desk::new(dir);
    let _member = member(line, &mut desk)?;
    desk.ok("etcdsnap save shelf/; $CTL put b 1; $CTL compact 4 --physical; $CTL user add root:pw; $CTL auth enable")?;
    let saved = desk.json("save shelf/ --keep-last 1 --user root:pw")?;
    desk.expect(
        "sha256sum shelf/*; [ $(ls shelf | wc -l) = 1 ]",
        0,
        &[&text(&saved["fileSha256"]), "-r4.db.zst"],
    )?;
    desk.variables.extend([
        ("ETCD_WAL_DIR", dir.join("wal").display().to_string()),
        ("ETCD_QUOTA_BACKEND_BYTES", "1".to_owned()),
    ]);
    let verified = desk.json("verify shelf --max-age 1h --rehearse $SERVER")?;
    let rehearsal = &verified["rehearsal"];
    ensure!(
        rehearsal["passed"] == true
            && rehearsal["hashRevision"] == 4
            && rehearsal["fileSha256"] == saved["fileSha256"]
            && rehearsal["seconds"].as_f64() > Some(0.0),
        "{verified}"
    );
    desk.expect(
        "$CTL --user root:pw endpoint hashkv; rmdir $TMPDIR; [ ! -e wal ]",
        0,
        &[&rehearsal["hash"].to_string()],
    )
    .map(drop)
}

fn failures(dir: &Path) -> Result<()> {
    let mut desk = Desk::new(dir);
    let member = member(Line::V37, &mut desk)?;
    desk.ok("until etcdsnap save s.db && etcdsnap status s.db -w json | grep '\"3.7'; do sleep 0.5; done")?;
    let older = format!(
        "etcdsnap verify s.db --metrics m.prom --rehearse {}",
        programs(Line::V36)?.etcd.display()
    );
    desk.expect(&older, 1, &["TEST RESTORE FAILED", "3.7.0"])?;
    desk.expect("cat m.prom", 0, &["_success 0", "_failed_rehearsals 1"])?;
    desk.expect("etcdsnap verify s.db --rehearse ./none", 2, &["pass an etcd server binary"])?;
    desk.ok(r#"printf '#!/bin/sh\n[ "$1" = --version ] || rm -r data\nexec $SERVER "$@"' > forgetful
        printf '#!/bin/sh\n[ "$1" = --version ] || sed -i s/marker/market/ data/member/snap/db\nexec $SERVER "$@"' > sloppy
        chmod +x forgetful sloppy; $CTL put b marker; etcdsnap save s.db"#)?;
    desk.expect(
        "etcdsnap verify s.db --rehearse ./forgetful",
        1,
        &["the server has revision 1, but the backup has revision 4"],
    )?;
    desk.expect("etcdsnap verify s.db --rehearse ./sloppy", 1, &["the server has HashKV"])?;
    member.gateway().call(
        "maintenance/alarm",
        &serde_json::json!({"action": "ACTIVATE", "memberID": "1", "alarm": "NOSPACE"}),
    )?;
    // A restore clears this alarm, so the test restore can write.
    desk.expect(
        "etcdsnap save s.db; etcdsnap verify s.db --rehearse $SERVER",
        0,
        &["test restore passed"],
    )?;
    desk.ok("rmdir $TMPDIR").map(drop)
}

fn private(dir: &Path) -> Result<()> {
    let mut desk = Desk::new(dir);
    let _member = member(Line::V36, &mut desk)?;
    // This server is a grandchild, and listens on another socket, so the command waits for it.
    desk.ok(r#"etcdsnap save s.db
        printf '#!/bin/sh\n[ "$1" = --version ] && exit\n$SERVER "$@" --listen-client-urls unix://localhost:3 & echo $! > pid; wait' > wrapped
        chmod +x wrapped
        for signal in KILL TERM; do
            "$PROGRAM" verify s.db --rehearse ./wrapped & command=$!
            until [ -S $TMPDIR/*/localhost:3 ] && [ -s $TMPDIR/*/pid ]; do kill -0 $command; sleep 0.1; done
            server=$(cat $TMPDIR/*/pid)
            [ $(stat -c %a $TMPDIR/*) = 700 ]
            for socket in $(readlink /proc/$server/fd/* | sed -n 's/socket:.\([0-9]*\).*/\1/p'); do
                [ -z "$(awk -v inode=$socket '$10 == inode' /proc/net/tcp*)" ]
            done
            kill -$signal $command
            while [ -e /proc/$server/exe ] || [ -n "$(ls $TMPDIR)" ]; do sleep 0.1; done
        done"#)?;
    desk.ok("age-keygen -o key; etcdsnap save s.age --encrypt $(age-keygen -y key)")?;
    let is_in_memory = desk.ok("stat -f -c %T $TMPDIR")? == "tmpfs\n";
    let line = "etcdsnap verify s.age --identity key --rehearse $SERVER -q";
    let (code, said) = if is_in_memory { (0, "passed") } else { (2, "--allow-plaintext-temp") };
    desk.expect(line, code, &[said])?;
    desk.expect(&format!("{line} --allow-plaintext-temp"), 0, &["test restore passed: "]).map(drop)
}

fn fleet(server: &str, dir: &Path) -> Result<()> {
    let (store, mut desk) = Store::s3(server, dir, false)?;
    let _member = member(Line::V36, &mut desk)?;
    desk.ok("age-keygen -o key; for night in 1 2 3; do
        $CTL put a $night; etcdsnap save s3://bucket/own/ --keep-last 2 --encrypt $(age-keygen -y key); done")?;
    let listed = desk.expect(&store.curl("bucket"), 0, &["-r5.db.zst.age", "-r6.db.zst.age"])?;
    ensure!(listed.matches("<Key>").count() == 2, "{listed}");

    let (clusters, shards) = if is_long() { (1000, 8) } else { (12, 3) };
    desk.ok(&format!(
        "etcdsnap save s.zst; {} -T s.zst",
        store.curl(&format!("bucket/fleet/c[1-{clusters}]/night.db.zst"))
    ))?;
    let mut verified = Vec::new();
    for shard in 0..shards {
        let before = std::fs::read_to_string(dir.join("server.log"))?.len();
        let said = desk.ok(&format!(
            "etcdsnap verify s3://bucket/fleet --max-age 1d --shard {shard}/{shards} --verbose"
        ))?;
        let own =
            Vec::from_iter(said.lines().filter_map(|line| {
                Some(line.strip_prefix("s3:/")?.strip_suffix(": OK")?.to_owned())
            }));
        let log = std::fs::read_to_string(dir.join("server.log"))?.split_off(before);
        let read = Vec::from_iter(log.lines().filter(|line| line.contains("GET /bucket/fleet/")));
        ensure!(
            read.len() >= own.len()
                && read.iter().all(|line| own.iter().any(|path| line.contains(path))),
            "{log}"
        );
        ensure!(!is_long() || own.len() <= 162, "{} of 1000", own.len());
        verified.extend(own);
    }
    ensure!(
        verified.len() == clusters
            && std::collections::BTreeSet::from_iter(&verified).len() == clusters,
        "{verified:?}"
    );
    Ok(())
}
