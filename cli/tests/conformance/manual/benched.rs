//! Runs `bench` with the real programs of every release line. No test depends on how long something takes.
//!
//! Guards against commands that a release does not have, times of commands that failed, cold runs that were warm, and a
//! benchmark that changes the cluster or the backups that it measures.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use etcdsnap_benches::compare::names;
use etcdsnap_engine::source::{Access, FaultGuard, Source};
use serde_json::{Value, json};

use crate::backup::live_flags::{CERTIFICATES, Server};
use crate::support::{
    declared,
    gateway::{list, text},
    machine::Ability,
    meddler,
    peers::{Line, Needs, bbolt, programs},
    store_servers::{Store, s3_servers},
    suite::Suite,
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    let all = Needs::lines(&Line::ALL).and_bbolt().and_tools(&["zstd", "curl", "openssl"]);
    suite.add("benched::every_release_and_tool_is_in_one_table", all, releases);
    let unpackers = Needs::lines(&[Line::V36]).and_tools(&["zstd", "age", "age-keygen"]);
    suite.add("benched::the_tools_get_a_plain_file_of_every_input", unpackers, forms);
    suite.add("benched::a_program_that_fails_gets_no_time", Needs::default(), failing);
    let counted = Needs::default().and_abilities(&[Ability::CountingReads]);
    suite.add("benched::a_cold_run_reads_from_the_disk_or_fails", counted, |_| cold());
    suite.add("benched::threads_go_up_to_the_number_of_cores", Needs::default(), scaling);
    for (server, needs) in s3_servers() {
        let needs = needs.and_lines(&[Line::V36]).and_tools(&["age-keygen"]);
        let name =
            format!("benched::a_live_backup_changes_neither_cluster_nor_backups_in_{server}");
        suite.add(name, needs, move |dir| nightly_backup(server, dir));
    }
}

fn jobs(answer: &Value) -> &[Value] {
    list(&answer["files"][0]["jobs"])
}

/// Names the other programs of all jobs with this name; those of etcd with their release line.
fn peers_of(answer: &Value, name: &str) -> String {
    let jobs = jobs(answer).iter().filter(|job| job["name"] == name);
    let peers = jobs.flat_map(|job| list(&job["peers"])).map(|peer| match text(&peer["who"]) {
        who if who.starts_with("etcd") => format!("{who}-{:.3}", text(&peer["version"])),
        who => who,
    });
    Vec::from_iter(peers).join(" ")
}

fn releases(dir: &Path) -> Result<()> {
    let mut desk = Desk::new(dir);
    desk.variables.push(("PATH", format!("{}:{}", dir.display(), declared::path())));
    desk.variables.push(("ETCD_WAL_DIR", "real-wal".to_owned()));
    symlink(bbolt()?, dir.join("bbolt"))?;
    for line in Line::ALL {
        let (programs, installed) = (programs(line)?, dir.join(line.tag()));
        fs::create_dir(&installed)?;
        for path in BTreeSet::from([&programs.etcd, &programs.etcdctl, &programs.etcdutl]) {
            symlink(path, installed.join(path.file_name().context("a name")?))?;
        }
    }
    let digest = desk.ok("etcdsnap bench --make in.db --size 256KiB >&2; sha256sum in.db")?;
    let is_measured =
        |job: &&str| !["kube-get", "kube-export", "info", "doctor", "recover"].contains(job);
    let all = Vec::from_iter(names().into_iter().filter(is_measured)).join(",");
    let answer = desk.json(&format!("bench in.db --rounds 1 --etcd 34,35,36,37 --job {all}"))?;
    ensure!(desk.ok("sha256sum in.db")? == digest, "a program changed the input");
    ensure!(!dir.join("real-wal").exists(), "a server used the WAL dir of the environment");
    let file = &answer["files"][0];
    ensure!(file["sha256"] == digest[..64] && list(&file["failures"]).is_empty(), "{file}");
    let tools = "etcdctl-3.4 etcdutl-3.5 etcdutl-3.6 etcdutl-3.7";
    let bumping = "etcdutl-3.5 etcdutl-3.5 etcdutl-3.6 etcdutl-3.7";
    for (job, wanted) in [
        ("status", format!("{tools} cat").as_str()),
        ("hashkv", "etcdutl-3.6 etcdutl-3.7"),
        ("check", "bbolt"),
        ("verify", &format!("{tools} openssl sha256sum")),
        ("save-live", "etcdctl-3.4 curl etcdctl-3.5 curl etcdctl-3.6 curl etcdctl-3.7 curl"),
        ("first-write", bumping),
        ("compacted", bumping),
        ("first-write-3", bumping),
        ("compacted-3", bumping),
        ("etcd-start-plain", tools),
        ("restore", tools),
        ("restore-all", tools),
        ("restore-serve", tools),
        ("compact", &format!("bbolt {tools}")),
        ("compress", "zstd"),
    ] {
        ensure!(peers_of(&answer, job) == wanted, "{job} has {}", peers_of(&answer, job));
    }
    for job in jobs(&answer).iter().filter(|job| job["name"] == "restore-serve") {
        ensure!(job["etcd"] == job["peers"][0]["version"], "{job}");
    }
    fs::write(dir.join("a.json"), answer.to_string())?;
    let same = desk.json("bench --compare a.json a.json")?;
    ensure!(list(&same["jobs"]).len() == jobs(&answer).len(), "{same}");
    ensure!(list(&same["warnings"]).is_empty(), "{same}");
    Ok(())
}

fn forms(dir: &Path) -> Result<()> {
    let (desk, programs) = (Desk::new(dir), programs(Line::V36)?);
    symlink(&programs.etcd, dir.join("etcd"))?;
    symlink(&programs.etcdutl, dir.join("etcdutl"))?;
    desk.ok("etcdsnap bench --make in.db --size 64KiB && etcdsnap restore in.db --data-dir data &&
        age-keygen -o key && etcdsnap save data in.zst && etcdsnap save data in.age --encrypt $(age-keygen -y key)")?;
    let digests = "find data in.* -type f | sort | xargs sha256sum";
    let before = desk.ok(digests)?;
    let wanted = "status,hashkv,diff,restore,info,doctor,recover,first-write";
    for (input, after) in [
        ("in.zst", " after zstd -d"),
        ("in.age --identity key --dir .", " after age -d | zstd -d"),
        ("data", ""),
    ] {
        let answer = desk.json(&format!("bench {input} --rounds 1 --etcd . --job {wanted}"))?;
        ensure!(list(&answer["files"][0]["failures"]).is_empty(), "{answer}");
        ensure!(
            jobs(&answer).iter().map(|job| text(&job["name"])).eq(wanted.split(',')),
            "{answer}"
        );
        ensure!(peers_of(&answer, "status") == "etcdutl-3.6", "{answer}");
        let last = jobs(&answer).last().context("a job")?;
        ensure!(last["peers"][0]["command"] == format!("snapshot restore{after}"), "{last}");
    }
    ensure!(desk.ok(digests)? == before, "a program changed the input");
    let encrypted = "etcdsnap bench in.age --identity key --job status --rounds 1";
    desk.expect(encrypted, 2, &["decrypted copy", "--dir", "--allow-plaintext-temp"])?;
    desk.expect(&format!("{encrypted} --dir . --no-plaintext-temp"), 2, &["decrypted copy"])?;
    desk.ok(&format!("{encrypted} --allow-plaintext-temp")).map(drop)
}

fn failing(dir: &Path) -> Result<()> {
    let desk = Desk::new(dir);
    desk.ok(r"mkdir bad; printf '#!/bin/sh\necho broken >&2; exit 3\n' > bad/etcd
        chmod +x bad/etcd; cp bad/etcd bad/etcdutl")?;
    let bench = "bench --size 64KiB --rounds 2 --etcd bad --job restore-serve";
    let answer = desk.json(&format!("{bench},status"))?;
    ensure!(jobs(&answer).len() == 1 && peers_of(&answer, "status") == "cat", "{answer}");
    let wanted = ["status has no result for etcdutl", "broken", "etcd does not serve"];
    desk.expect(&format!("etcdsnap -q {bench},status"), 0, &wanted)?;
    desk.expect(&format!("etcdsnap {bench}"), 2, &["nothing was measured"]).map(drop)
}

fn cold() -> Result<()> {
    // The temporary directory of many systems is in memory.
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let desk = Desk::new(dir.path());
    desk.ok("etcdsnap bench --make in.db --size 2MiB")?;
    // This etcdutl notes how many bytes of its input came from the disk.
    let spy = "#!/bin/sh\n[ $3 ] && cksum $3 && sed -n 's/^read_bytes: //p' /proc/$$/io > read\n";
    fs::write(dir.path().join("spy"), spy)?;
    desk.ok("install spy etcdutl")?;
    let bench = "bench in.db --job status --rounds 1 --cold --etcd .";
    let answer = desk.json(bench)?;
    ensure!(jobs(&answer).iter().map(|job| text(&job["cache"])).eq(["warm", "cold"]), "{answer}");
    let read: u64 = desk.ok("cat read")?.trim().parse()?;
    let mapped = Source::open(dir.path().join("in.db"), Access::Map(FaultGuard::install()?))?;
    ensure!(read >= mapped.bytes().len() as u64 * 9 / 10, "only {read} bytes came from the disk");
    // The kernel does not evict pages that a process has mapped and read.
    std::hint::black_box(mapped.bytes().to_vec());
    let table = desk.expect(&format!("etcdsnap {bench}"), 2, &["stays in memory"])?;
    ensure!(!table.contains("cold"), "{table}");
    Ok(())
}

fn scaling(dir: &Path) -> Result<()> {
    let desk = Desk::new(dir);
    let bench = "bench --size 64KiB --job check --rounds 1 --scaling";
    let answer = desk.json(bench)?;
    let cores = std::thread::available_parallelism()?.get();
    let wanted = [1, 2, 4, 8, 16].into_iter().filter(|count| *count <= cores);
    let scaling = list(&jobs(&answer)[0]["scaling"]);
    ensure!(scaling.iter().map(|one| &one["threads"]).eq(wanted), "{answer}");
    ensure!(scaling[0]["speedup"] == 1.0, "{answer}");
    desk.expect(&format!("etcdsnap {bench}"), 0, &["1 THREAD", "(1.0)"]).map(drop)
}

fn nightly_backup(server: &str, dir: &Path) -> Result<()> {
    let (store, desk) = Store::s3(server, dir, false)?;
    desk.ok(CERTIFICATES)?;
    let tls =
        "--cert-file good.crt --key-file good.key --client-cert-auth --trusted-ca-file ca.crt";
    let etcd = Server::start(Line::V36, &desk, "m", tls)?;
    symlink(&programs(Line::V36)?.etcdctl, dir.join("etcdctl"))?;
    let connection = format!(
        "--endpoints https://{} --cacert ca.crt --cert good.crt --key good.key",
        etcd.secure
    );
    desk.ok(&format!(
        "mkdir work backups; age-keygen -o key; age-keygen -y key > public
        for out in backups/ s3://bucket/nightly/ s3://bucket/nightly/last.age; do
          etcdsnap save {connection} --encrypt public $out
        done"
    ))?;
    let state = || -> Result<_> {
        let status = etcd.member.gateway().call("maintenance/status", &json!({}))?;
        let files = desk.ok("find work backups -mindepth 1 -printf '%p %i %s %T@\n' | sort")?;
        let objects = desk.ok(&store.curl("bucket?list-type=2"))?;
        let objects = objects.split("<Contents>").skip(1).map(|it| it.split("</Contents>").take(1));
        let objects = String::from_iter(objects.flatten());
        ensure!(
            objects.contains("last.age") && !status["raftIndex"].is_null(),
            "{objects} {status}"
        );
        Ok((status["header"]["revision"].clone(), status["raftIndex"].clone(), files, objects))
    };
    let before = state()?;

    let bench = format!("bench {connection} --encrypt public --etcd . --dir work");
    for out in ["backups/", "s3://bucket/nightly/", "s3://bucket/nightly/last.age"] {
        let answer = desk.json(&format!("{bench} --rounds 1 --destination {out}"))?;
        let [job] = jobs(&answer) else { anyhow::bail!("{answer}") };
        let stages = Vec::from_iter(list(&job["stages"]).iter().map(|stage| text(&stage["name"])));
        for name in ["receive", "write", &text(&job["limitingStage"])] {
            ensure!(stages.iter().any(|stage| stage == name), "{job}");
        }
        ensure!(
            job["savedBytes"].as_u64() > Some(0) && job["peers"][0]["who"] == "etcdctl",
            "{answer}"
        );
        for reads in [&job["reads"], &job["peers"][0]["reads"]] {
            for period in [&reads["before"], &reads["during"]] {
                ensure!(period["count"].as_u64() > Some(0) && period["failed"] == 0, "{job}");
            }
        }
        ensure!(state()? == before, "{out}: {:?}", state()?);
    }

    // The signal arrives when the store has the object, and the command still waits for the answer.
    let stored = dir.join("stored");
    let slow_store = meddler::start(&store.url, move |request| {
        let answer = request.pass();
        if request.line.starts_with("PUT") {
            fs::write(&stored, &request.body)?;
            loop {
                std::thread::park();
            }
        }
        answer
    })?;
    let interrupted = format!(
        "AWS_ENDPOINT_URL={slow_store} $PROGRAM {bench} --destination s3://bucket/nightly/ &
        until test -s stored; do kill -0 $!; sleep 0.1; done; kill $!; wait $!"
    );
    desk.expect(&interrupted, 2, &["interrupted"])?;
    let uploaded = fs::read(dir.join("stored"))?;
    ensure!(uploaded.starts_with(b"age-encryption.org"), "the upload is not encrypted");
    ensure!(state()? == before, "after a signal: {:?}", state()?);

    let untrusted = format!("etcdsnap bench {connection} --encrypt public --etcd . --rounds 1");
    let table = desk.expect(&untrusted, 0, &["during etcdsnap", "no result for etcdctl"])?;
    ensure!(table.lines().all(|line| line.chars().count() <= 80), "{table}");
    desk.expect(&format!("{untrusted} --dir backups --destination backups/"), 2, &["unencrypted"])?;

    let from_bucket =
        "bench s3://bucket/nightly/last.age --identity key --rounds 1 --job verify,save";
    desk.expect(&format!("etcdsnap {from_bucket} --scale 2"), 2, &["decrypted copy"])?;
    let to_bucket = format!("etcdsnap {from_bucket} --dir work --destination s3://bucket/nightly/");
    desk.expect(&to_bucket, 2, &["add --encrypt"])?;
    desk.expect(&format!("{to_bucket} --encrypt public"), 0, &["verify", "save is limited by"])?;
    ensure!(state()? == before, "{:?}", state()?);
    Ok(())
}
