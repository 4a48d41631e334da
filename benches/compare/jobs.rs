//! The jobs, and the commands of each program for them.

use std::{
    ffi::{OsStr, OsString},
    path::{Path, PathBuf},
};

use super::{contender::Contender, server::Server};

/// A job with all programs that can do it.
pub struct Job {
    /// The name of this program's command.
    pub name: &'static str,
    /// This program.
    pub ours: Contender,
    /// The other programs.
    pub peers: Vec<Contender>,
}

/// Paths of the other programs; `None` if one is not installed.
#[derive(Clone, Debug, Default)]
pub struct Peers {
    /// etcdutl.
    pub etcdutl: Option<PathBuf>,
    /// bbolt.
    pub bbolt: Option<PathBuf>,
    /// etcd and etcdctl.
    pub server: Option<(PathBuf, PathBuf)>,
}

impl Peers {
    /// Finds the programs on `PATH`.
    pub fn on_path() -> Self {
        let [etcdutl, bbolt, etcd, etcdctl] = ["etcdutl", "bbolt", "etcd", "etcdctl"].map(on_path);
        Self { etcdutl, bbolt, server: etcd.zip(etcdctl) }
    }

    /// Returns the programs' names and paths.
    pub fn named(&self) -> [(&'static str, Option<&Path>); 3] {
        [
            ("etcdutl", self.etcdutl.as_deref()),
            ("bbolt", self.bbolt.as_deref()),
            ("etcd and etcdctl", self.server.as_ref().map(|(etcd, _)| etcd.as_path())),
        ]
    }
}

/// Finds a program on `PATH`.
pub fn on_path(name: &str) -> Option<PathBuf> {
    let dirs = std::env::var_os("PATH")?;
    std::env::split_paths(&dirs).map(|dir| dir.join(name)).find(|file| file.is_file())
}

/// The input of the jobs.
#[derive(Clone, Copy, Debug)]
pub struct Input<'i> {
    /// The path as the caller gave it.
    pub given: &'i Path,
    /// The same database without a digest, like a member's db, for bbolt and `etcdutl defrag`.
    pub db: &'i Path,
}

/// The names of all jobs, in the order in which they run.
pub const NAMES: [&str; 13] = [
    "status",
    "hashkv",
    "check",
    "verify",
    "top",
    "carve",
    "diff",
    SAVE,
    "restore",
    "restore-all",
    "compact",
    KUBE[0],
    KUBE[1],
];

/// The jobs for files of Kubernetes clusters. They only run if they are requested.
pub const KUBE: [&str; 2] = ["kube-get", "kube-export"];

/// The job that is also compared with a running server.
pub const SAVE: &str = "save";

/// The members of the cluster that `restore-all` creates.
const CLUSTER: &str = "a=http://h:1,b=http://h:2,c=http://h:3";

/// Returns a contender that saves a snapshot of `server` to `work` with `etcdctl`.
pub fn live(etcdctl: &Path, server: &Server, work: &Path) -> Contender {
    let out = work.join("out.db");
    let words = ["snapshot", "save", "--endpoints", &server.endpoint, "--command-timeout", "1h"];
    Contender::new("etcdctl", words_of(etcdctl, &words, &[&out]))
        .making(vec![out, work.join("out.db.part")])
}

/// Returns all jobs for `input`. They write to `work`. `program` is the path of this program, and [`live`] is an
/// additional contender for [`SAVE`].
pub fn jobs(program: &Path, peers: &Peers, input: Input<'_>, work: &Path) -> Vec<Job> {
    let all = Commands { program, peers, input, work };
    let Input { given, db } = input;
    let status = || all.etcdutl(&["snapshot", "status"], &[given]);
    let out = work.join("out.db");
    let ours = |name| all.ours(name, &[given]);
    let job = |name, ours, peers: Vec<Option<Contender>>| Job {
        name,
        ours,
        peers: peers.into_iter().flatten().collect(),
    };
    vec![
        job("status", ours("status"), vec![status()]),
        job("hashkv", ours("hashkv"), vec![all.hashkv()]),
        job("check", ours("check"), vec![all.bbolt(&["check"], &[given])]),
        job("verify", ours("verify"), vec![status()]),
        job("top", ours("top"), vec![]),
        job("carve", ours("carve"), vec![]),
        // Both files have the same keys, so every record is compared with another one.
        job("diff", all.ours("diff", &[given, db]), vec![]),
        job(
            SAVE,
            all.ours("save", &[]).with(["--data-dir".as_ref(), db, &out]).making(vec![out.clone()]),
            vec![],
        ),
        job(
            "restore",
            all.restored(ours("restore")),
            vec![all.etcdutl(&["snapshot", "restore"], &[given]).map(|peer| all.restored(peer))],
        ),
        job("restore-all", all.restore_all(), vec![all.three_restores()]),
        job(
            "compact",
            all.ours("compact", &[db, &out]).making(vec![out.clone()]),
            vec![
                all.bbolt(&["compact", "-o"], &[&out, db])
                    .map(|bbolt| bbolt.making(vec![out.clone()])),
                all.defrag(),
            ],
        ),
        job(KUBE[0], all.kube("get").with(["pods", "-A"]), vec![]),
        job(KUBE[1], all.kube("export").with([&out]).making(vec![out.clone()]), vec![]),
    ]
}

/// Everything that the commands are built from.
struct Commands<'c> {
    program: &'c Path,
    peers: &'c Peers,
    input: Input<'c>,
    work: &'c Path,
}

impl Commands<'_> {
    fn ours(&self, name: &str, paths: &[&Path]) -> Contender {
        Contender::new("etcdsnap", words_of(self.program, &[name], paths))
    }

    fn kube(&self, name: &str) -> Contender {
        let words = words_of(self.program, &["kube", name], &[self.input.given]);
        // Without the key of encrypted Secrets, these commands do all other work and warn.
        Contender { may_warn: true, ..Contender::new("etcdsnap", words) }
    }

    fn etcdutl(&self, args: &[&str], paths: &[&Path]) -> Option<Contender> {
        let etcdutl = self.peers.etcdutl.as_deref()?;
        Some(Contender::new("etcdutl", words_of(etcdutl, args, paths)))
    }

    fn bbolt(&self, args: &[&str], paths: &[&Path]) -> Option<Contender> {
        let bbolt = self.peers.bbolt.as_deref()?;
        Some(Contender::new("bbolt", words_of(bbolt, args, paths)))
    }

    /// Adds the flags to restore to a data dir, and the data dir as an output.
    fn restored(&self, contender: Contender) -> Contender {
        let data = self.work.join("data");
        contender.with(["--data-dir".as_ref(), data.as_path()]).making(vec![data])
    }

    /// Restores three members with one command.
    fn restore_all(&self) -> Contender {
        let data = self.work.join("data");
        self.ours("restore", &[self.input.given])
            .with(["--all-members".as_ref(), data.as_path()])
            .with(["--initial-cluster", CLUSTER])
            .making(vec![data])
    }

    /// Restores three members with three commands, as an administrator does with etcdutl.
    fn three_restores(&self) -> Option<Contender> {
        let one = self.etcdutl(&["snapshot", "restore"], &[self.input.given])?;
        let members = CLUSTER.split(',').filter_map(|member| member.split_once('='));
        let (commands, outputs) = members
            .map(|(name, url)| {
                let dir = self.work.join(format!("data-{name}"));
                let member = one
                    .clone()
                    .with(["--name", name, "--initial-cluster", CLUSTER])
                    .with(["--initial-advertise-peer-urls", url])
                    .with(["--data-dir".as_ref(), dir.as_path()]);
                (member.commands.concat(), dir)
            })
            .unzip();
        Some(Contender { commands, outputs, ..one })
    }

    /// etcdutl's hashkv writes to its input, so it gets a new copy each time.
    fn hashkv(&self) -> Option<Contender> {
        let (_, db) = self.own();
        self.etcdutl(&["hashkv"], &[&db]).map(|peer| self.fresh(peer))
    }

    /// etcdutl defragments a data dir in place, so it gets a new copy each time.
    fn defrag(&self) -> Option<Contender> {
        let (dir, _) = self.own();
        self.etcdutl(&["defrag", "--data-dir"], &[&dir]).map(|peer| self.fresh(peer))
    }

    fn fresh(&self, contender: Contender) -> Contender {
        let (dir, db) = self.own();
        let fresh = Some((self.input.db.to_owned(), db));
        Contender { fresh, outputs: vec![dir], ..contender }
    }

    /// Returns the data dir for a program that modifies its input, and the path of the db in it.
    fn own(&self) -> (PathBuf, PathBuf) {
        let dir = self.work.join("own");
        let db = dir.join("member").join("snap").join("db");
        (dir, db)
    }
}

fn words_of(program: &Path, args: &[&str], paths: &[&Path]) -> Vec<OsString> {
    let args = args.iter().map(OsStr::new).chain(paths.iter().map(|path| path.as_os_str()));
    [program.as_os_str()].into_iter().chain(args).map(OsStr::to_owned).collect()
}
