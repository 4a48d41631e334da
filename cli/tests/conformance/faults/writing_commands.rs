//! Every command that writes files, with small inputs in `in` and its outputs in `out`.

use std::fs;
use std::path::Path;

use anyhow::Result;

use crate::support::{
    files::{clear, copy_tree},
    machine::Ability,
    markdown::repository,
    peers::Needs,
    serving::Serving,
    tracer::{Fault, Traced, Tracer},
    workdir::Desk,
};

#[derive(Clone, Copy)]
pub struct Writing {
    pub title: &'static str,
    pub words: &'static str,
    /// A script that creates further inputs, and what is in `out` before the command.
    setup: &'static str,
}

const fn row(title: &'static str, words: &'static str, setup: &'static str) -> Writing {
    Writing { title, words, setup }
}

/// The db of `in/data` lacks 16 entries of its WAL, so a command that overlooks the WAL writes other bytes.
const SETUP: &str = r#"
    mkdir in out tmp; tar xf "$TESTDATA/cases/forced-36/forced-36.tar.zst" -C ..; mv ../n2 in/data
    etcdsnap save in/data in/s.db; age-keygen -o in/key; age-keygen -y in/key > in/public"#;
const OLDER: &str = "etcdsnap save --no-wal in/data out/s.db; chmod 644 out/s.db";
const MANIFESTS: &str = r#"for n in 1 2; do
    sed "s|/var/lib/etcd|$PWD/out/etcd|" "$TESTDATA/kubeadm/1.36.3-cp$n.yaml" > in/cp$n.yaml; done; chmod 640 in/*.yaml"#;
const LEARNERS: &str = r#"tar xf "$TESTDATA"/cases/learner-promotion-3515/*.zst -C in --exclude '*.tmp' n1
    truncate -s 64K in/n1/member/*/*"#;
const OBJECTS: &str = r#"tar xf "$TESTDATA/members/kube-36.tar.zst" -C .. --exclude data
    etcdsnap restore ../snapshot.db --data-dir ../few --keep-prefix /registry/namespaces/default --keep-prefix /registry/configmaps/shop/shop
    etcdsnap save ../few in/kube.db"#;

#[rustfmt::skip]
pub const ALL: &[Writing] = &[
    row("save", "save in/data out/s.db", ""),
    row("save, over a file", "save in/data out/s.db --no-mmap", OLDER),
    row("save --compact", "save in/data out/s.db --compact", OLDER),
    row("save --compress", "save in/s.db out/s.db --compress", OLDER),
    row("save --encrypt", "save in/s.db out/s.age --encrypt in/public", "etcdsnap save --no-wal in/data out/s.age --encrypt in/public"),
    row("save --metrics", "save in/s.db out/s.db --metrics out/m.prom", ""),
    row("save --endpoints", "save --endpoints URL out/s.db", OLDER),
    row("save --endpoints --compress", "save --endpoints URL out/s.db --compress", OLDER),
    row("convert, to pack", "convert in/s.db out/s.zst", ""),
    row("convert, to unpack", "convert in/s.age out/s.db --identity in/key", "etcdsnap save in/s.db in/s.age --encrypt in/public"),
    row("compact", "compact in/s.db out/s.db --compaction 100", OLDER),
    row("restore", "restore in/data --data-dir out/data --bump-revision 0", ""),
    row("recover", "recover in/data in/n3 in/s.db --all-members out/all", "mv ../n3 in"),
    row("restore, into an empty dir", "restore in/s.db --data-dir out/data --compact", "mkdir -m 700 out/data"),
    row("restore, compressed", "restore in/s.zst --data-dir out/data", "etcdsnap save in/s.db in/s.zst"),
    row("restore --mark-compacted", "restore in/s.db --data-dir out/data --bump-revision 9 --mark-compacted", ""),
    row("restore --mark-compacted, compressed", "restore in/s.zst --data-dir out/data --bump-revision 9 --mark-compacted", "etcdsnap save in/s.db in/s.zst"),
    row("restore --wal-dir", "restore in/s.db --data-dir out/data --wal-dir out/wal", ""),
    row("restore --wal-dir, into empty dirs", "restore in/s.db --data-dir out/data --wal-dir out/wal", "mkdir -m 700 out/data out/wal"),
    row("restore, with new parents", "restore in/s.db --data-dir out/parent-a/parent-b/data --wal-dir out/parent-c/wal", ""),
    row("restore --all-members", "restore in/s.db --all-members out/all --initial-cluster a=http://a:1,b=http://b:1", ""),
    row("restore --manifest", "restore in/s.db --manifest in/cp1.yaml --initial-cluster-token t", MANIFESTS),
    row("restore --plan-from", "restore in/s.db --plan-from in/cp1.yaml in/cp2.yaml --all-members out/all --initial-cluster-token t", MANIFESTS),
    row("salvage, to a db", "salvage in/data --output out/s.db", ""),
    row("salvage, to a data dir", "salvage in/s.db --output out/data", ""),
    row("repair-membership", "repair-membership in/n1 out/data", LEARNERS),
    row("redact", "redact in/s.db out/s.db --seed a", "etcdsnap redact in/data out/s.db; chmod 644 out/s.db"),
    row("report", "report in/s.db -o out/r.html", "etcdsnap report in/data -o out/r.html"),
    // With several threads, the number of calls depends on which of them creates a directory.
    row("kube export", "kube export in/kube.db out/objects --threads 1", OBJECTS),
    row("serve --save", "serve in/s.db --listen 127.0.0.1:0 --scratch --save out/s.db", ""),
    row("verify --state", "verify in/shelf --state out/state.json", "mkdir in/shelf; etcdsnap save in/s.db in/shelf/a.zst; echo '{\"backups\":{}}' > out/state.json"),
    row("prune", "prune out --keep-last 2", "for n in 1 2 3 4; do SOURCE_DATE_EPOCH=$n etcdsnap save in/s.db out/$n.zst; done"),
    row("bench --make", "bench --make out/s.db --size 100KiB", ""),
];

/// A command that is ready to run any number of times.
pub struct Prepared {
    pub desk: Desk,
    words: String,
    pub tracer: Tracer,
    _endpoint: Option<Serving>,
}

impl Writing {
    pub fn needs() -> Needs {
        Needs::default()
            .and_tools(&["cc", "zstd", "age", "age-keygen"])
            .and_abilities(&[Ability::Tracing])
    }

    /// Returns the title as part of a test's name.
    pub fn tag(self) -> String {
        self.title.replace("--", "").replace(',', "").replace([' ', '-'], "_")
    }

    pub fn prepare(self, dir: &Path) -> Result<Prepared> {
        let mut desk = Desk::new(&dir.canonicalize()?.join("work"));
        fs::create_dir(&desk.dir)?;
        desk.variables.push(("TESTDATA", repository().join("testdata").display().to_string()));
        desk.ok(&format!("{SETUP}\n{}\ncp -a out ../before", self.setup))?;
        let serve = || Serving::start(&dir.join("n1"), &[]);
        let endpoint = self.words.contains("URL").then(serve).transpose()?;
        let words = self.words.replace("URL", endpoint.as_ref().map_or("", |one| &one.url));
        Ok(Prepared { tracer: Tracer::new(&desk.dir)?, desk, words, _endpoint: endpoint })
    }
}

impl Prepared {
    /// Makes `out` as it was at the beginning.
    pub fn reset(&self) -> Result<()> {
        let out = self.desk.dir.join("out");
        clear(&out)?;
        copy_tree(&self.desk.dir.join("../before"), &out)
    }

    /// Runs the command on `out` as it was at the beginning.
    pub fn run(&self, fault: Fault, nth: usize) -> Result<Traced> {
        self.reset()?;
        self.run_without_reset(fault, nth)
    }

    pub fn run_without_reset(&self, fault: Fault, nth: usize) -> Result<Traced> {
        self.tracer.run(&self.words, fault, nth)
    }

    /// Runs the command without a fault on what the last run left.
    pub fn run_again(&self) -> Result<Traced> {
        self.run_without_reset(Fault::default(), 0)
    }
}
