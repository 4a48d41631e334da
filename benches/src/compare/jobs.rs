//! The jobs, and the commands of each program for them.

use std::{
    ffi::{OsStr, OsString},
    path::{Path, PathBuf},
};

use super::{
    contender::{Contender, Finish, OURS},
    form::Form,
    live::LIVE,
    peers::{Peer, Peers},
    server::Member,
};

/// A job with all programs that can do it.
pub struct Job {
    /// The name of this program's command.
    pub name: &'static str,
    /// This program.
    pub ours: Contender,
    /// The other programs.
    pub peers: Vec<Contender>,
    /// The names of the job's further rows; see `Measured::row`.
    pub more: &'static [&'static str],
    /// A server that runs during the job, and the command that gives it its data.
    pub beside: Option<(Peer, Member, Vec<OsString>)>,
    /// The level of compression, if the user has chosen it.
    pub level: Option<i32>,
    /// The data dir of the server whose CPU time is measured.
    pub server_data_dir: Option<PathBuf>,
}

impl Job {
    /// A job with one row, and without a server beside it.
    pub fn new(name: &'static str, ours: Contender, peers: Vec<Contender>) -> Self {
        Self { name, ours, peers, more: &[], beside: None, level: None, server_data_dir: None }
    }

    /// The names of its rows.
    pub fn rows(&self) -> impl Iterator<Item = &'static str> {
        [self.name].into_iter().chain(self.more.iter().copied())
    }

    /// Returns the version of the server that the job starts, if it starts one.
    pub fn etcd(&self) -> Option<&str> {
        match &self.ours.finish {
            Some(Finish::Serve(etcd, ..)) => Some(etcd.version()),
            _ => self.beside.as_ref().map(|(etcd, ..)| etcd.version()),
        }
    }
}

/// The input of the jobs.
#[derive(Clone, Copy, Debug)]
pub struct Input<'i> {
    /// The path as the caller gave it.
    pub given: &'i Path,
    /// The same database without a digest, like a member's db, for bbolt and `etcdutl defrag`.
    pub db: &'i Path,
    /// The form of `given`.
    pub form: &'i Form,
}

/// The names of the jobs on files, and `restore-serve`. [`names`](super::names) has all.
pub const NAMES: [&str; 17] = [
    "status",
    "status-skip-hash",
    "hashkv",
    "hashkv-skip-hash",
    "check",
    "verify",
    "top",
    "carve",
    "diff",
    "save",
    "restore",
    "restore-all",
    "compact",
    COMPRESS,
    "restore-serve",
    KUBE[0],
    KUBE[1],
];

/// The jobs that run unless others are named: a backup, its check, its restore, and the whole outage.
pub const DEFAULT: [&str; 4] = [LIVE, "verify", "restore", "first-write"];

/// The job that saves a snapshot of a file.
pub const SAVE: &str = "save";

/// The job that compresses a file, once for each level.
pub const COMPRESS: &str = "compress";

/// The jobs for files of Kubernetes clusters.
pub const KUBE: [&str; 2] = ["kube-get", "kube-export"];

/// The jobs after a crash.
pub const CRASH: [&str; 3] = ["info", "doctor", "recover"];

/// The flags with which Kubernetes is restored.
pub(super) const BUMP: &[&str] = &["--bump-revision", "1000000000", "--mark-compacted"];

/// Keeps the history of Kubernetes data, as etcdutl does without a bump.
pub(super) const NO_BUMP: &str = "--bump-revision=0";

/// etcd's tools check the SHA-256 checksum only in a restore, so this gives the same work.
const SKIP_HASH_CHECK: &str = "--skip-hash-check";

/// The members of the cluster that `restore-all` creates.
const CLUSTER: &str = "a=http://h:1,b=http://h:2,c=http://h:3";

/// Returns all jobs for `input` that need no server. They write to `work`, except [`SAVE`], whose command still lacks its
/// output. `program` is the path of this program, and `levels` are those of [`COMPRESS`].
pub fn jobs(
    program: &Path,
    peers: &Peers,
    input: Input<'_>,
    levels: &[i32],
    work: &Path,
) -> Vec<Job> {
    // All programs must do the same work, so one old tool takes the bump from all.
    let bump = if peers.tools().all(Peer::can_bump) { BUMP } else { &[] };
    let all = Commands { program, peers, input, work, bump };
    let Input { given, db, .. } = input;
    let out = work.join("out.db");
    let writing = |contender: Contender| contender.making(vec![out.clone()]);
    let ours = |name| all.ours(name, &[given]);
    let tools = |each: &dyn Fn(&Peer) -> Contender| Vec::from_iter(peers.tools().map(each));
    let named = |name, args: &[&str], paths: &[&Path]| {
        Vec::from_iter(peers.named(name).map(|peer| other(peer, args, paths)))
    };
    let status = || tools(&|tool| other(tool, &["snapshot", "status"], &[given]));
    let cat = || named("cat", &[], &[given]);
    let job = |name, ours, peers: &[Vec<Contender>]| Job::new(name, ours, peers.concat());
    let bbolt_compact = named("bbolt", &["compact", "-o"], &[&out, db]).into_iter().map(writing);
    // `recover` has no such flag, because it always marks the history as compacted.
    let recover_bump = all.our_bump().iter().filter(|flag| **flag != "--mark-compacted");
    let mut jobs = vec![
        job("status", ours("status"), &[status(), cat()]),
        job("status-skip-hash", ours("status").with([SKIP_HASH_CHECK]), &[status(), cat()]),
        job("hashkv", ours("hashkv"), &[all.hashkv()]),
        job("hashkv-skip-hash", ours("hashkv").with([SKIP_HASH_CHECK]), &[all.hashkv()]),
        job("check", ours("check"), &[named("bbolt", &["check"], &[given])]),
        job(
            "verify",
            ours("verify"),
            &[
                status(),
                named("openssl", &["dgst", "-sha256"], &[given]),
                named("sha256sum", &[], &[given]),
            ],
        ),
        job("top", ours("top"), &[cat()]),
        job("carve", ours("carve"), &[cat()]),
        // Both files have the same keys, so every record is compared with another one.
        job("diff", all.ours("diff", &[given, db]), &[named("cat", &[], &[given, db])]),
        job(SAVE, all.ours("save", &[]).with(["--data-dir".as_ref(), db]), &[]),
        job(
            "restore",
            all.restored(ours("restore").with(all.our_bump())),
            &[tools(&|tool| all.restore(tool))],
        ),
        job("restore-all", all.restore_all(), &[tools(&|tool| all.three_restores(tool))]),
        job(
            "compact",
            writing(all.ours("compact", &[db, &out])),
            &[bbolt_compact.collect(), tools(&|tool| all.defrag(tool))],
        ),
        job("info", ours("info"), &[status()]),
        job("doctor", ours("doctor"), &[status()]),
        job(
            "recover",
            all.restored(ours("recover").with(recover_bump)),
            &[tools(&|tool| all.restore(tool))],
        ),
    ];
    let levels = levels.iter().copied().map(Some).chain(levels.is_empty().then_some(None));
    jobs.extend(levels.map(|level| all.compress(level)));
    jobs.push(job(KUBE[0], all.kube("get").with(["pods", "-A"]), &[cat()]));
    jobs.push(job(KUBE[1], writing(all.kube("export").with([&out])), &[]));
    jobs
}

/// Everything that the commands are built from.
struct Commands<'c> {
    program: &'c Path,
    peers: &'c Peers,
    input: Input<'c>,
    work: &'c Path,
    /// The flags of every restore.
    bump: &'static [&'static str],
}

impl Commands<'_> {
    fn ours(&self, name: &str, paths: &[&Path]) -> Contender {
        Contender::new(OURS, words_of(self.program, &[name], paths))
    }

    /// Without a flag, this program would choose a bump by itself.
    fn our_bump(&self) -> &'static [&'static str] {
        if self.bump.is_empty() { &[NO_BUMP] } else { self.bump }
    }

    fn kube(&self, name: &str) -> Contender {
        let words = words_of(self.program, &["kube", name], &[self.input.given]);
        // Without the key of encrypted Secrets, these commands do all other work and warn.
        Contender { may_warn: true, ..Contender::new(OURS, words) }
    }

    /// Both programs compress with all cores, by default at level 1. Without `-f`, zstd refuses a symlink.
    fn compress(&self, chosen_level: Option<i32>) -> Job {
        let level = chosen_level.unwrap_or(1);
        let (given, out) = (self.input.given, self.work.join("out.zst"));
        let zstd = self.peers.named("zstd").map(|zstd| {
            other(zstd, &["--ultra", &format!("-{level}"), "-T0", "-q", "-f", "-o"], &[&out, given])
                .making(vec![out.clone()])
                .finishing(Finish::Sync(out.clone()))
        });
        let ours = self
            .ours("save", &[given, &out])
            .with([format!("--compress={level}")])
            .making(vec![out]);
        Job { level: chosen_level, ..Job::new(COMPRESS, ours, zstd.into_iter().collect()) }
    }

    fn restore(&self, tool: &Peer) -> Contender {
        self.restored(other(tool, &["snapshot", "restore"], &[self.input.given]).with(self.bump))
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
            .with(self.our_bump())
            .making(vec![data])
    }

    /// Restores three members with three commands, as an administrator does with etcdutl.
    fn three_restores(&self, tool: &Peer) -> Contender {
        let one = other(tool, &["snapshot", "restore"], &[self.input.given]).with(self.bump);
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
        Contender { commands, outputs, ..one }
    }

    /// etcdutl's hashkv exists since 3.6. It writes to its input, so it gets a new copy each time.
    fn hashkv(&self) -> Vec<Contender> {
        let (_, db) = self.own();
        let tools = self.peers.tools().filter(|tool| !tool.is_of_line(4) && !tool.is_of_line(5));
        tools.map(|tool| self.fresh(other(tool, &["hashkv"], &[&db]))).collect()
    }

    /// etcdutl defragments a data dir in place, so it gets a new copy each time.
    fn defrag(&self, tool: &Peer) -> Contender {
        let (dir, _) = self.own();
        self.fresh(other(tool, &["defrag", "--data-dir"], &[&dir]))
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

pub fn other(peer: &Peer, args: &[&str], paths: &[&Path]) -> Contender {
    let contender = Contender::new(peer.name, words_of(&peer.path, args, paths));
    Contender { version: peer.version().to_owned(), ..contender }
}

pub fn words_of(program: &Path, args: &[&str], paths: &[&Path]) -> Vec<OsString> {
    let args = args.iter().map(OsStr::new).chain(paths.iter().map(|path| path.as_os_str()));
    [program.as_os_str()].into_iter().chain(args).map(OsStr::to_owned).collect()
}
