//! The backup folders of distributions and tools, each built around a real snapshot as its source lays it out.
//!
//! Guards against a row of the manual's table whose command fails, and against a nightly check that is always red or green.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};

use crate::{
    backup::packings::{PACKERS, with_snapshot},
    support::{markdown::repository, peers::Needs, suite::Suite},
};

/// The name in the manual, the number of companions in two nights, and a script for night `$n` that sets `f` to its backup.
#[rustfmt::skip]
const LAYOUTS: [(&str, usize, &str); 10] = [
    // k3s-io/k3s, pkg/etcd/snapshot.go
    ("k3s", 0, "f=etcd-snapshot-node1-179584${n}060; cp $s $f"),
    ("RKE2", 0, "f=etcd-snapshot-node1-179584${n}060; cp $s $f; zip $f.zip $f; rm $f; f=$f.zip"),
    // rancher/rke-tools, main.go
    ("RKE1", 1, r#"f=2026-11-0${n}T00:00:00Z_etcd; tar czf pki.bundle.tar.gz -C .. notes; python3 -c 'import sys, zipfile as z
with z.ZipFile(sys.argv[1] + ".zip", "w") as out:
    out.writestr(z.ZipInfo("/backup/" + sys.argv[1]), open(sys.argv[2], "rb").read(), z.ZIP_DEFLATED)
    out.writestr(z.ZipInfo("/etc/kubernetes/" + sys.argv[1] + ".rkestate"), "{}", z.ZIP_DEFLATED)' $f $s; f=$f.zip"#),
    // k0sproject/k0s, pkg/backup/manager.go
    ("k0s", 0, "f=k0s_backup_2026-11-0${n}T12_30_45_000Z.tar.gz; mkdir -p t/pki; cp $s t/etcd-snapshot.db; echo x | tee t/pki/ca.crt t/k0s.yaml
        tar czf $f -C t etcd-snapshot.db pki k0s.yaml; rm -r t"),
    // openshift/cluster-etcd-operator, bindata/etcd/cluster-backup.sh
    ("OpenShift", 2, "f=snapshot_2026-11-0${n}_123045.db; cp $s $f; tar czf static_kuberesources_2026-11-0${n}_123045.tar.gz -C .. notes"),
    // siderolabs/talos-backup, cmd/talos-backup/service/service.go
    ("Talos", 0, "mkdir -p prod; f=prod/prod-2026-11-0${n}T00:00:00Z.snap.zst.age; zstd < $s | age -r $(age-keygen -y ../key) > $f"),
    // kubernetes-sigs/etcd-manager, pkg/backup/vfs.go
    ("kOps", 4, "d=main/2026-11-0${n}T00:00:00Z-00000$n; mkdir -p $d main/control; f=$d/etcd.backup.gz; gzip < $s > $f
        echo '{}' | tee $d/_etcd_backup.meta main/control/etcd-cluster-{spec,created}"),
    // kubernetes-sigs/kubespray, roles/etcd/handlers/backup.yml
    ("kubespray", 2, "d=etcd-2026-11-0${n}_12:30:45; mkdir $d; cp -r ../v2/*/member $d; f=$d/snapshot.db; cp $s $f"),
    // gardener/etcd-backup-restore, pkg/types/snapstore.go; `deltas::` covers the deltas.
    ("gardener", 0, "mkdir -p v2; f=v2/Full-00000000-0000000$n-179584${n}060.gz; gzip < $s > $f"),
    // bitnami/containers, etcd/snapshot.sh
    ("Bitnami", 0, "f=db-2026-11-0${n}_12-30; cp $s $f"),
];

pub fn trials(suite: &mut Suite) {
    let needs =
        Needs::default().and_tools(&["age", "age-keygen", "gzip", "python3", "tar", "zstd"]);
    suite.add("layouts::each_row_of_the_manual_reads_its_folder", needs.and_fixtures(), all);
}

fn all(dir: &Path) -> Result<()> {
    let desk = with_snapshot(dir)?;
    let manual = std::fs::read_to_string(repository().join("cli/docs/packed.md"))?;
    let v2 = repository().join("testdata/cases/v2-backup-folder/input.tar.zst");
    desk.ok(&format!("mkdir v2; tar xf '{}' -C v2", v2.display()))?;
    let right = desk.json("hashkv s.db")?["hash"].clone();
    for (name, companions, night) in LAYOUTS {
        let script = format!(
            "{PACKERS} rm -rf DIR new; mkdir DIR; cd DIR; s=../s.db; for n in 1 2; do {night}; done; echo; echo DIR/$f"
        );
        let built = desk.ok(&script)?;
        let newest = built.lines().last().context("a path")?;
        let row =
            manual.lines().find(|row| row.starts_with(&format!("| {name} |"))).context(name)?;
        let command = row
            .rsplit('`')
            .nth(1)
            .context("a command")?
            .replace("FILE", newest)
            .replace("KEY", "key");
        desk.ok(&format!("{command} --data-dir new --bump-revision 0"))?;
        ensure!(desk.json("hashkv new")?["hash"] == right, "{name}: another hash");

        let listed = desk.json("list DIR --identity key")?;
        let count = |field: &str| listed[field].as_array().map(Vec::len);
        ensure!(
            (count("backups"), count("companions")) == (Some(2), Some(companions)),
            "{name}: {listed}"
        );
        ensure!(
            desk.ok("etcdsnap verify DIR --identity key --verbose")?.matches(": OK").count() == 2,
            "{name}"
        );
        if name != "gardener" {
            desk.expect("etcdsnap doctor DIR --identity key", 0, &[&format!("recover {newest}")])?;
            desk.expect(
                "etcdsnap restore DIR --identity key --data-dir other",
                2,
                &[&format!("the newest intact one is {newest}")],
            )?;
        }
        desk.expect(
            &format!("echo 'Access denied' > {newest}; etcdsnap verify DIR --identity key"),
            2,
            &[newest],
        )?;
    }
    Ok(())
}
