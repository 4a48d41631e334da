//! Compressed snapshots that commands read without unpacking them.
//!
//! Guards against a temporary copy, against memory that grows with the values, and against an answer that has the place
//! of a value instead of the value.

use std::path::Path;

use anyhow::{Result, ensure};
use rustix::process::Signal;

use crate::support::{
    dataset::{loaded, seed},
    fixtures::Fixture,
    peers::{Line, Needs, programs},
    server::{Member, Spec, free_url},
    serving::Serving,
    suite::Suite,
    workdir::Desk,
};

/// After this, a process cannot write to any file, not even to one in memory.
const NO_FILES: &str = "ulimit -f 0";

pub fn trials(suite: &mut Suite) {
    let needs = Needs::default().and_fixtures().and_tools(&["age-keygen"]);
    suite.add("in_place::reading_commands_write_no_file", needs, reading);
    suite.add("in_place::serve_answers_as_a_server", Needs::lines(&[Line::V37]), serving);
    suite.add("in_place::a_large_snapshot_needs_no_copy", Needs::lines(&[Line::V37]), large);
}

fn reading(dir: &Path) -> Result<()> {
    let (desk, data) = (Desk::new(dir), Fixture::unpack("kube-36", dir)?.root.join("data"));
    desk.ok(&format!(
        "age-keygen -o key; etcdsnap save {} s.db; etcdsnap convert s.db s.zst
        etcdsnap convert s.db s.age --encrypt $(age-keygen -y key)",
        data.display()
    ))?;
    let answers = |file: &str| {
        let mut info: serde_json::Map<_, _> = serde_json::from_str(
            &desk.ok(&format!("{NO_FILES}; etcdsnap info {file} --identity key -w json"))?,
        )?;
        info.retain(|name, _| !["kind", "path", "manifest", "fileSize"].contains(&name.as_str()));
        let others = desk.ok(&format!(
            "{NO_FILES}; e() {{ etcdsnap --identity key \"$@\"; }}; F={file}
            e status $F; e keys $F --rev 700 -w table; e get $F /registry/c --prefix --rev 700 -w json
            e keys $F --at 2100-01-01T00:00:00Z 2>&1; e kube get $F -A -o name --show-secrets || test $? = 1
            e kube get $F pods,crds,widgets -A -o yaml; e kube get $F deployments -n shop --rev 700 -o json
            e kube get $F clusterroles -l kubernetes.io/bootstrapping --sort-by .metadata.uid
            e kube get $F pods -A | cut -c-60"
        ))?;
        anyhow::Ok((info, others))
    };
    let wanted = answers("s.db")?;
    for file in ["s.zst", "s.age"] {
        let found = answers(file)?;
        ensure!(found.0 == wanted.0, "{file}: {:?}, wanted {:?}", found.0, wanted.0);
        ensure!(found.1 == wanted.1, "{file} gives other answers");
    }
    Ok(())
}

/// A real server on the restored snapshot gets the same random reads, writes and watches.
fn serving(dir: &Path) -> Result<()> {
    let (set, desk, peer) = (loaded(Line::V37)?, Desk::new(dir), free_url()?);
    desk.ok(&format!(
        "etcdsnap save {} s.zst
        etcdsnap restore s.zst --data-dir data --name m1 --initial-cluster m1={peer} --initial-advertise-peer-urls {peer}
        etcdsnap save data same.zst",
        set.data_dir.display()
    ))?;
    let server = Member::start(Spec::single(Line::V37, &dir.join("data"), &peer))?;
    let serving = Serving::start(&dir.join("same.zst"), &["--scratch"])?;
    let twin = programs(Line::V37)?.etcd.with_file_name("twin");
    let (least, urls) = (set.latest().compact_revision.max(1), [&*serving.url, &server.client_url]);
    desk.ok(&format!(
        "{} -seed {} -requests 1000 -least {least} -3.7=true {}",
        twin.display(),
        seed(),
        urls.join(" ")
    ))?;
    serving.stop(Signal::TERM)
}

fn large(dir: &Path) -> Result<()> {
    let desk = Desk::new(dir);
    desk.ok("etcdsnap bench --make s.db --size 160MiB; etcdsnap convert s.db s.zst")?;
    let size = dir.join("s.db").metadata()?.len();
    // The shell's counter includes its children. A temporary copy would double it.
    let written =
        desk.ok("etcdsnap restore s.zst --data-dir ours >&2; sed -n 's/wchar: //p' /proc/$$/io")?;
    ensure!(written.trim().parse::<u64>()? < size * 5 / 4, "restore wrote {written} bytes");
    desk.ok("etcdsnap restore s.db --data-dir plain; cmp {ours,plain}/member/snap/db")?;
    // A bump rewrites the db, so only a restore without one can keep the file that it has received.
    desk.ok("etcdsnap restore s.db --data-dir copied --bump-revision 0")?;
    let written = desk.ok("etcdsnap restore - --data-dir piped --bump-revision 0 < s.db >&2; sed -n 's/wchar: //p' /proc/$$/io; cmp {piped,copied}/member/snap/db")?;
    ensure!(written.trim().parse::<u64>()? < size * 5 / 4, "restore - wrote {written} bytes");
    let etcdctl = programs(Line::V37)?.etcdctl.display();
    let ask = |serving: &Serving, script: &str| {
        let url = &serving.url;
        desk.ok(&format!("c() {{ {etcdctl} --endpoints {url} --command-timeout 2m \"$@\" -w fields | grep -av Endpoint; }}; {script}"))
    };
    let start = |file: &str| Serving::start(&dir.join(file), &["--scratch", "--threads", "2"]);
    let (plain, packed) = (start("s.db")?, start("s.zst")?);
    let records = "c endpoint status; c get '' --prefix --limit 300
        set -- $(etcdsnap keys s.db --limit 3); c put $1 --ignore-value --prev-kv; c get $1; c del $2 --prev-kv";
    ensure!(ask(&packed, records)? == ask(&plain, records)?, "other records");
    ensure!(
        packed.unnamed_bytes()? == 0 && packed.memory() < size * 2 / 3,
        "{} bytes",
        packed.memory()
    );
    let whole = "c get /registry/p --prefix --limit 30 --sort-by VALUE; c endpoint hashkv";
    ensure!(ask(&packed, whole)? == ask(&plain, whole)?, "another order or hash");
    ensure!(packed.unnamed_bytes()? == size, "a hash needs the pages, so the test must see a copy");
    desk.ok("printf changed | dd of=s.zst bs=1 seek=100000 conv=notrunc")?;
    ensure!(ask(&packed, "c get any").is_err(), "a changed file is still served");
    Ok(())
}
