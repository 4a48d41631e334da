//! A restore without a token or a bump. The dangers: an old member joins and undoes the restore, and clients keep what
//! they cached at revisions that the new cluster uses again.

use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use serde_json::json;

use super::restoring::{done, three};
use crate::support::{
    api_server::Cluster,
    boot::{self, Expected},
    dataset::loaded,
    facts::{content, hashkv},
    gateway::{Gateway, int, key},
    ours,
    peers::{self, Line, Needs},
    restore_flags::RestoreFlags,
    run::run,
    server::{Member, Spec, free_url, start_cluster, tied},
    suite::Suite,
    workdir::Desk,
};

/// An API server writes this key at its first start.
const KUBERNETES_KEY: &str = "/registry/namespaces/kube-system";

pub fn trials(suite: &mut Suite) {
    for line in Line::ALL {
        let tag = line.tag();
        suite.add(
            format!("defaults::plain_compressed_and_encrypted_copies_form_one_cluster_{tag}"),
            Needs::lines(&[line]).and_tools(&["age-keygen"]),
            move |dir| copies_form_one_cluster(line, dir),
        );
        suite.add(
            format!("defaults::recover_finds_the_backup_and_the_bump_by_the_id_{tag}"),
            Needs::lines(&[line]),
            move |dir| recover_continues(line, dir),
        );
    }
    suite.add(
        "defaults::members_with_other_data_are_rejected",
        Needs::lines(&[Line::V36]),
        others_are_rejected,
    );
    suite.add(
        "defaults::a_running_api_server_lists_the_restored_objects",
        Needs::lines(&[Line::V36]).and_kube(),
        api_server_drops_its_cache,
    );
}

fn put(gateway: &Gateway, name: &str, value: &str) -> Result<i64> {
    let body = json!({"key": key(name.as_bytes()), "value": key(value.as_bytes())});
    int(&gateway.call("kv/put", &body)?["header"]["revision"])
}

fn save(member: &Member, out: &Path) -> Result<()> {
    let words = ["snapshot".as_ref(), "save".as_ref(), out.as_os_str()];
    let mut etcdctl = tied(&peers::programs(member.spec.line)?.etcdctl);
    done(run(etcdctl.args(["--endpoints", &member.client_url]).args(words))?).map(drop)
}

/// The flags that restore the member of `spec` to `data_dir`, without a token.
fn flags_of(spec: &Spec, data_dir: &Path) -> RestoreFlags {
    RestoreFlags {
        name: spec.name.clone(),
        initial_cluster: spec.initial_cluster.clone(),
        token: String::new(),
        ..RestoreFlags::single(data_dir.into(), &spec.peer_url)
    }
}

fn eventually(what: &str, mut holds: impl FnMut() -> Result<bool>) -> Result<()> {
    let start = Instant::now();
    while !holds()? {
        ensure!(start.elapsed() < Duration::from_secs(90), "still not true: {what}");
        std::thread::sleep(Duration::from_millis(200));
    }
    Ok(())
}

fn copies_form_one_cluster(line: Line, dir: &Path) -> Result<()> {
    let set = loaded(line)?;
    let mut all = three(dir)?;
    all.iter_mut().for_each(|flags| flags.token.clear());
    restore_three_copies(&set.snapshot, &all, &["--bump-revision=0"], dir)?;
    boot::members_serve(line, &all, &Expected::from(&*set))?;

    // A bump takes other paths, because it drops the history.
    let source =
        Member::start(boot::spec(line, &RestoreFlags::single(dir.join("k"), &free_url()?)))?;
    put(&source.gateway(), KUBERNETES_KEY, "first")?;
    let revision = put(&source.gateway(), KUBERNETES_KEY, "second")?;
    let dir = &dir.join("kubernetes");
    fs::create_dir(dir)?;
    save(&source, &dir.join("saved.db"))?;
    let mut all = three(dir)?;
    all.iter_mut().for_each(|flags| flags.token.clear());
    restore_three_copies(&dir.join("saved.db"), &all, &[], dir)?;

    let members = start_cluster(all.iter().map(|flags| boot::spec(line, flags)).collect())?;
    ensure!(put(&members[0].gateway(), "new", "value")? == revision + 1_000_000_001);
    let hash = |member: &Member| {
        // The linearizable read waits for the write.
        ensure!(content(&member.gateway())?.keys.len() == 2);
        hashkv(line, &member.client_url, &member.gateway(), 0)
    };
    let hashes = members.iter().map(hash).collect::<Result<Vec<_>>>()?;
    ensure!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
    Ok(())
}

fn restore_three_copies(
    snapshot: &Path,
    all: &[RestoreFlags],
    more: &[&str],
    dir: &Path,
) -> Result<()> {
    Desk::new(dir).ok(&format!(
        "age-keygen -o key; cp {snapshot:?} copy.db; etcdsnap convert copy.db copy.zst
        etcdsnap convert copy.db copy.age --encrypt $(age-keygen -y key)"
    ))?;
    let key = dir.join("key").display().to_string();
    for (flags, copy) in all.iter().zip(["copy.db", "copy.zst", "copy.age"]) {
        done(ours::restore(&dir.join(copy), flags, &[&["--identity", &key], more].concat())?)?;
    }
    Ok(())
}

fn others_are_rejected(dir: &Path) -> Result<()> {
    let line = Line::V36;
    let specs = Spec::cluster(line, dir, 3)?;
    let old = start_cluster(specs.clone())?;
    let (backup, later) = (dir.join("backup.db"), dir.join("later.db"));
    for n in 0..30 {
        put(&old[0].gateway(), &format!("/app/{n}"), "value")?;
    }
    save(&old[0], &backup)?;
    let deletion = json!({"key": key(b"/app/"), "range_end": key(b"/app0")});
    old[0].gateway().call("kv/deleterange", &deletion)?;
    save(&old[0], &later)?;
    ensure!(content(&old[2].gateway())?.keys.is_empty());
    old.into_iter().try_for_each(Member::sigkill)?;

    let mut restored = Vec::new();
    for spec in &specs[..2] {
        let flags = flags_of(spec, &spec.data_dir.with_extension("new"));
        done(ours::restore(&backup, &flags, &[])?)?;
        restored.push(boot::spec(line, &flags));
    }
    let restored = start_cluster(restored)?;

    let third = &specs[2];
    let (of_later, of_etcdutl) = (dir.join("of-later"), dir.join("of-etcdutl"));
    done(ours::restore(&later, &flags_of(third, &of_later), &["--bump-revision=1000000000"])?)?;
    done(peers::restore(line, &backup, &flags_of(third, &of_etcdutl))?)?;
    for data_dir in [&third.data_dir, &of_later, &of_etcdutl] {
        let other = Member::spawn(Spec { data_dir: data_dir.clone(), ..third.clone() })?;
        eventually("etcd rejects the member", || Ok(other.log()?.contains("cluster ID mismatch")))?;
        other.sigkill()?;
        for member in &restored {
            ensure!(content(&member.gateway())?.keys.len() == 30, "after {data_dir:?}");
        }
    }

    // The same backup is welcome at any later time.
    let flags = flags_of(third, &dir.join("of-backup"));
    done(ours::restore(&backup, &flags, &[])?)?;
    ensure!(content(&Member::start(boot::spec(line, &flags))?.gateway())?.keys.len() == 30);
    Ok(())
}

fn api_server_drops_its_cache(dir: &Path) -> Result<()> {
    let spec = Spec::single(Line::V36, &dir.join("old"), &free_url()?);
    let etcd = Member::start(spec.clone())?;
    let url = etcd.client_url.clone();
    let identity = r#"{"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
        "resources": [{"resources": ["secrets"], "providers": [{"identity": {}}]}]}"#;
    fs::write(dir.join("encryption.json"), identity)?;
    let cluster = Cluster::above(dir, &url)?;
    let create = |name: &str| cluster.kubectl(&["create", "configmap", name]);
    eventually("the namespace exists", || Ok(create("precious").is_ok()))?;
    save(&etcd, &dir.join("backup.db"))?;
    cluster.kubectl(&["delete", "configmap", "precious"])?;
    (0..10).try_for_each(|n| create(&format!("later-{n}")).map(drop))?;

    let flags = flags_of(&spec, &dir.join("new"));
    done(ours::restore(&dir.join("backup.db"), &flags, &[])?)?;
    etcd.sigkill()?;
    let mut etcd = Member::spawn_at(boot::spec(Line::V36, &flags), url)?;
    etcd.wait_until_healthy()?;

    // The informer of a controller lists from the API server's cache like this.
    let cached = "/api/v1/namespaces/default/configmaps?resourceVersion=0";
    eventually("the cache has the restored objects", || {
        let listed = cluster.kubectl(&["get", "--raw", cached]).unwrap_or_default();
        Ok(listed.contains("precious") && !listed.contains("later-"))
    })
}

fn recover_continues(line: Line, dir: &Path) -> Result<()> {
    let spec = Spec::single(line, &dir.join("old"), &free_url()?);
    let old = Member::start(spec.clone())?;
    fs::create_dir(dir.join("backups"))?;
    put(&old.gateway(), "counter", "0")?;
    save(&old, &dir.join("plain.db"))?;
    put(&old.gateway(), KUBERNETES_KEY, "value")?;
    save(&old, &dir.join("backups/1.db"))?;
    put(&old.gateway(), "mistake", "value")?;
    save(&old, &dir.join("backups/2.db"))?;
    old.sigkill()?;
    let desk = Desk::new(dir);
    desk.ok("mkdir out; etcdsnap convert backups/1.db copy.zst")?;

    // The restored backup, further flags, its bump, and what `recover` gets.
    let cases: [(&str, &[&str], u64, &str); 5] = [
        ("plain.db", &["--bump-revision=0"], 0, "plain.db"),
        ("backups/1.db", &[], 1_000_000_000, "copy.zst"),
        ("copy.zst", &["--initial-cluster-token=own"], 1_000_000_000, "backups/1.db plain.db"),
        ("plain.db", &["--bump-revision=4321", "--mark-compacted"], 4321, "plain.db"),
        ("backups/1.db", &["--clear-alarms"], 1_000_000_000, "backups"),
    ];
    for (n, (backup, more, bump, inputs)) in cases.into_iter().enumerate() {
        let flags = flags_of(&spec, &dir.join(format!("data-{n}")));
        done(ours::restore(&dir.join(backup), &flags, more)?)?;
        let member = Member::start(boot::spec(line, &flags))?;
        let gateway = member.gateway();
        let revision = put(&gateway, "counter", "1")?;
        // The outcome depends on the bump, but a comparison that is not exact cannot show it.
        let is_newer = json!({"key": key(b"counter"), "target": "MOD", "result": "GREATER",
            "mod_revision": (revision - 1).to_string()});
        let write = json!({"request_put": {"key": key(b"guarded"), "value": key(b"written")}});
        let txn = gateway.call("kv/txn", &json!({"compare": [is_newer], "success": [write]}))?;
        ensure!(txn["succeeded"] == true, "{txn}");
        let served = content(&gateway)?;
        member.sigkill()?;
        fs::remove_file(flags.data_dir.join("member/snap/db"))?;

        let answer =
            desk.json(&format!("recover data-{n} {inputs} --output out/recovered-{n}.db"))?;
        fs::remove_dir_all(&flags.data_dir)?;
        // The write that the restore has undone is in the directory, and is named.
        ensure!(
            answer.to_string().contains("predates a restore") == (inputs == "backups"),
            "{answer}"
        );
        ensure!(answer["recovery"]["restoredWithBump"] == bump, "{answer}");
        ensure!(!answer.to_string().contains("restore-unknown"), "{answer}");
        let recovered = ours::content(&dir.join(format!("out/recovered-{n}.db")), &[])?;
        boot::compare_content(&recovered, &served)?;
    }
    Ok(())
}
