//! Every command that reads a PATH, and the small inputs with which its reads are made to fail.

use std::path::Path;

use anyhow::{Result, ensure};

use crate::support::{files::names, markdown::repository, workdir::Desk};

#[derive(Clone, Copy)]
pub struct Reading {
    pub title: &'static str,
    /// `PATH` stands for each of the inputs.
    pub words: &'static str,
    /// Names in the directory `in`.
    pub inputs: &'static str,
}

const fn row(title: &'static str, words: &'static str, inputs: &'static str) -> Reading {
    Reading { title, words, inputs }
}

/// Commands that share their inputs.
#[derive(Clone, Copy)]
pub struct Group {
    pub name: &'static str,
    pub commands: &'static [Reading],
    /// A script that creates the inputs. It runs with `n` set to 2 for the originals, and to 1 for their replacements.
    setup: &'static str,
}

const EACH: &str = "data s.db s.zst";

/// The db of `n2` lacks 16 entries of its WAL, so a command that overlooks a part of the WAL gives another answer.
const MEMBER: &str = r#"tar xf "$TESTDATA/cases/forced-36/forced-36.tar.zst" -C ..; mv ../n$n data; mv ../n3 peer
    etcdsnap save data s.db; etcdsnap save s.db s.zst; gzip < s.db > s.gz
    test -e ../../key || age-keygen -o ../../key; etcdsnap save s.db s.age --encrypt $(age-keygen -y ../../key)
    mkdir shelf; for day in 1 2; do SOURCE_DATE_EPOCH=$day etcdsnap save s.db shelf/$day.zst; done"#;
const SNAPFILES: &str = r#"tar xf "$TESTDATA"/cases/learner-promotion-3515/*.zst --exclude '*.tmp' n$n; mv n$n learners
    tar xf "$TESTDATA"/cases/v2store-35/*.zst --exclude '*.tmp'; mv d v2; truncate -s 64K */member/{snap/db,wal/*}"#;
const OBJECTS: &str = r#"tar xf "$TESTDATA/members/kube-36.tar.zst" -C .. --exclude data
    etcdsnap restore ../snapshot.db --data-dir data --bump-revision $n --mark-compacted \
        --keep-prefix=/registry/{namespaces/default,configmaps/shop/shop,clusterrole{,binding}s/cluster-admin}
    truncate -s 16K data/member/wal/*; etcdsnap save data s.db; etcdsnap save s.db s.zst"#;

#[rustfmt::skip]
pub const GROUPS: &[Group] = &[
    Group { name: "checks", setup: MEMBER, commands: &[
        row("status", "status PATH", EACH),
        row("verify", "verify PATH --identity ../key", "data s.db s.zst s.gz s.age"),
        row("verify --against-wal", "verify PATH --against-wal", "data"),
        row("hashkv", "hashkv PATH", EACH),
        row("check", "check PATH", EACH),
        row("doctor", "doctor PATH", EACH),
        row("doctor, of two", "doctor PATH in/peer", "data"),
    ] },
    Group { name: "questions", setup: MEMBER, commands: &[
        row("info", "info PATH", EACH),
        row("keys", "keys PATH -w json", EACH),
        row("get", "get PATH k/8540947/7/00012", EACH),
        row("find", "find PATH /7/0001", EACH),
        row("history", "history PATH k/8540947/7/00012", EACH),
        row("log", "log PATH", EACH),
        row("what-happened", "what-happened PATH", EACH),
        row("diff", "diff PATH in/peer", EACH),
        row("top", "top PATH", EACH),
        row("leases", "leases PATH", EACH),
        row("auth", "auth PATH", EACH),
        row("alarms", "alarms PATH", EACH),
        row("members", "members PATH", EACH),
    ] },
    Group { name: "structures", setup: MEMBER, commands: &[
        row("pages", "pages PATH", EACH),
        row("page", "page PATH 10", EACH),
        row("buckets", "buckets PATH", EACH),
        row("wal", "wal PATH", "data"),
        row("carve", "carve PATH", EACH),
    ] },
    Group { name: "copies", setup: MEMBER, commands: &[
        row("save", "save PATH out/s.db", EACH),
        row("convert", "convert PATH out/s.zst", "s.db s.zst"),
        row("compact", "compact PATH out/s.db", EACH),
        row("restore", "restore PATH --data-dir out/data --bump-revision 0", EACH),
        row("restore --mark-compacted", "restore PATH --data-dir out/data --bump-revision 9 --mark-compacted", EACH),
        row("recover", "recover PATH --all-members out/all", EACH),
        row("salvage", "salvage PATH --output out/s.db", EACH),
        row("redact", "redact PATH out/s.db --seed a", EACH),
        row("report", "report PATH -o out/r.html", EACH),
        row("report, of two", "report PATH in/peer -o out/r.html", "data"),
        row("serve", "serve PATH --listen 127.0.0.1:0 --scratch --save out/s.db", EACH),
    ] },
    Group { name: "shelves", setup: MEMBER, commands: &[
        row("list", "list PATH", "shelf"),
        row("verify, a shelf", "verify PATH --verbose", "shelf"),
        row("prune --dry-run", "prune PATH --keep-last 1 --dry-run", "shelf"),
    ] },
    Group { name: "older_members", setup: SNAPFILES, commands: &[
        row("export-v2", "export-v2 PATH", "v2"),
        row("repair-membership", "repair-membership PATH out/data", "learners"),
    ] },
    Group { name: "objects", setup: OBJECTS, commands: &[
        row("kube get", "kube get PATH -A -o yaml", EACH),
        row("kube deleted", "kube deleted PATH -A", EACH),
        row("kube check", "kube check PATH", EACH),
        row("kube top", "kube top PATH", EACH),
        row("kube export", "kube export PATH out/objects", EACH),
        row("kube history", "kube history PATH -A", EACH),
        row("kube diff", "kube diff PATH ../original/in/s.db", EACH),
        row("kube audit", "kube audit PATH", EACH),
        row("kube certs", "kube certs PATH", EACH),
        row("kube who-can", "kube who-can PATH get secrets", EACH),
        row("kube can-i", "kube can-i PATH ann --group system:masters --list", EACH),
        row("kube encryption", "kube encryption PATH", EACH),
    ] },
];

pub fn titles() -> Vec<&'static str> {
    GROUPS.iter().flat_map(|group| group.commands).map(|one| one.title).collect()
}

impl Group {
    /// Creates `original/in`, `other/in`, and a working directory with a copy of the first.
    pub fn prepare(self, dir: &Path) -> Result<Desk> {
        let mut desk = Desk::new(dir);
        desk.variables.push(("TESTDATA", repository().join("testdata").display().to_string()));
        for (name, n) in [("original", 2), ("other", 1)] {
            desk.ok(&format!("mkdir -p {name}/in; cd {name}/in; n={n}; {}", self.setup))?;
        }
        desk.ok("cp -a original work; mkdir work/out work/tmp")?;
        Ok(Desk::new(&dir.canonicalize()?.join("work")))
    }
}

#[rustfmt::skip]
const WITHOUT_ROW: &[&str] = &[
    // They read no input, or only text.
    "demo", "version", "completion", "man", "explain",
    // They run other commands. `kube up` reads and saves with the code of `serve`.
    "snapshot", "bench", "kube-up",
    // One never ends, and the other writes to a server. `undo::failures` tests them.
    "archive", "put-back",
    // It changes its input. `defrag::faults` makes its reads fail.
    "defrag",
    // They only run on the real nodes of `testdata/lab`, where no read fails.
    "node", "node-stop", "node-start", "node-rejoin",
];

/// Checks that each command has a row, or a reason to have none.
pub fn are_complete(dir: &Path) -> Result<()> {
    Desk::new(dir).ok("etcdsnap man .")?;
    for page in names(dir)? {
        let Some(name) = page.strip_prefix("etcdsnap-") else { continue };
        let name = name.trim_start_matches("snapshot-").trim_end_matches(".1");
        let is_row =
            |title: &&str| (title.replace(' ', "-") + "-").starts_with(&format!("{name}-"));
        ensure!(titles().iter().any(is_row) || WITHOUT_ROW.contains(&name), "{name} has no row");
    }
    Ok(())
}
