//! Runs `bench` with the real programs of every release line. No test depends on how long something takes.
//!
//! Guards against commands that a release does not have, times of commands that failed, and cold runs that were warm.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use etcdsnap_engine::source::{Access, FaultGuard, Source};
use serde_json::Value;

use crate::support::{
    declared,
    gateway::{list, text},
    machine::Ability,
    peers::{Line, Needs, bbolt, programs},
    suite::Suite,
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    let all = Needs::lines(&Line::ALL).and_bbolt().and_tools(&["zstd", "curl", "openssl"]);
    suite.for_release().add("benched::every_release_and_tool_is_in_one_table", all, releases);
    let unpackers = Needs::lines(&[Line::V36]).and_tools(&["zstd", "age", "age-keygen"]);
    suite.add("benched::the_tools_get_a_plain_file_of_every_input", unpackers, forms);
    suite.add("benched::a_program_that_fails_gets_no_time", Needs::default(), failing);
    let counted = Needs::default().and_abilities(&[Ability::CountingReads]);
    suite.add("benched::a_cold_run_reads_from_the_disk_or_fails", counted, |_| cold());
    suite.add("benched::threads_go_up_to_the_number_of_cores", Needs::default(), scaling);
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
    let answer = desk.json("bench in.db --rounds 1 --etcd 34,35,36,37")?;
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
