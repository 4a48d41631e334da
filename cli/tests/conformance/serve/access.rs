//! Compares what `serve --auth` permits with what a real server permits.
//!
//! Guards against a user who reads or writes more than with etcd, and against a client that cannot sign in.

use std::fs::{self, File};
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use rustix::process::Signal;

use crate::{
    serve::answers::{Pair, shown},
    support::{
        dataset::{Dataset, loaded, with_auth},
        load::ROOT_PASSWORD,
        ours,
        peers::{Line, Needs},
        run::run,
        serving::{Serving, ask, etcdctl},
        suite::Suite,
    },
};

/// Maximum time for a client to sign in and to receive its first event.
const PATIENCE: Duration = Duration::from_secs(60);

pub fn trials(suite: &mut Suite) {
    suite.add("access::users_may_do_what_a_server_permits", Needs::lines(&[Line::V36]), |dir| {
        permissions(&*with_auth()?, dir)
    });
    suite.add("access::a_store_without_users_is_not_served", Needs::lines(&[Line::V36]), |dir| {
        disabled(&*loaded(Line::V36)?, dir)
    });
}

/// Answers that are the same, whoever asks. They write a few keys.
const REQUESTS: [&[&str]; 36] = [
    &["get", "app/0/", "--prefix", "-w=json"],
    &["get", "app/0/", "app/000"],
    &["get", "app/1"],
    &["get", "", "--prefix", "--keys-only"],
    &["get", "z", "--from-key"],
    &["put", "app/0", "new"],
    &["put", "app/0", "newer", "--prev-kv"],
    &["put", "app/1", "new"],
    &["put", "app/0/secret", "new"],
    &["put", "z/1", "new", "--prev-kv", "-w=json"],
    &["put", "z/2", "new"],
    &["del", "z/2", "--prev-kv"],
    &["del", "app/0"],
    &["del", "app/0", "--prev-kv"],
    &["del", "y", "--from-key"],
    &["del", "z/3", "--from-key"],
    &["compaction", "1"],
    &["member", "list", "-w=json"],
    &["endpoint", "hashkv", "-w=json"],
    &["alarm", "list"],
    &["user", "list"],
    &["user", "get", "root"],
    &["user", "get", "user-0"],
    &["user", "get", "user-2"],
    &["user", "get", "missing"],
    &["role", "list"],
    &["role", "get", "root"],
    &["role", "get", "role-0"],
    &["role", "get", "role-1"],
    &["role", "get", "missing"],
    &["auth", "status", "-w=json"],
    &["lease", "revoke", "7fffffff"],
    &["lease", "keep-alive", "7fffffff", "--once"],
    &["lease", "timetolive", "7fffffff"],
    &["put", "z/1", "new", "--lease=7fffffff"],
    &["get", ""],
];

/// Conditions, operations if they hold, and operations if they do not.
const TRANSACTIONS: [&str; 4] = [
    "value(\"app/0/a\") = \"1\"\n\nget z/1\n\nput z/1 txn\n\n",
    "value(\"app/1\") = \"1\"\n\nget z/1\n\nget z/1\n\n",
    "version(\"z/1\") > \"0\"\n\nput z/1 txn\n\nput app/1 txn\n\n",
    "\n\nget z/1\n\n\n\n",
];

/// Which part of an answer is the same every time.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    All,
    /// All lines in any order, without the time to live of a lease.
    Lines,
    /// The exit code and the errors.
    Errors,
}

/// `serve` and a server, and a user of both.
struct Asking<'p> {
    pair: &'p Pair,
    user: &'p str,
    /// A file with the input of the client.
    input: &'p Path,
}

impl Asking<'_> {
    fn compare(&self, args: &[&str], input: &str, part: Part) -> Result<()> {
        fs::write(self.input, input)?;
        let told = |url: &str| -> Result<String> {
            let mut command = etcdctl(Line::V36, url)?;
            command.args(args).stdin(File::open(self.input)?);
            if !self.user.is_empty() {
                command.args(["--user", self.user]);
            }
            let mut ran = run(&mut command)?;
            if part == Part::Errors {
                ran.stdout.clear();
            }
            let text = shown(&ran, url, None);
            if part != Part::Lines {
                return Ok(text);
            }
            let lines = text.lines().filter(|line| !line.contains("ttl"));
            // The last element of a list has no comma, and the order is random.
            let mut lines: Vec<_> = lines.map(|line| line.trim_end_matches(',')).collect();
            lines.sort_unstable();
            Ok(lines.join("\n"))
        };
        let ours = told(&self.pair.ours.url)?;
        let theirs = told(&self.pair.theirs.client_url)?;
        let user = self.user;
        ensure!(
            ours == theirs,
            "{user:?} {args:?} {input:?}\n--- serve\n{ours}\n--- the server\n{theirs}"
        );
        Ok(())
    }

    /// Watches a key from its last change on, and compares the first event, or why there is none.
    fn watch(&self, key: &str, revision: i64) -> Result<()> {
        let rev = format!("--rev={revision}");
        let told = |url: &str| -> Result<String> {
            let mut command = etcdctl(Line::V36, url)?;
            command.args(["watch", key, &rev]).stdin(Stdio::null());
            if !self.user.is_empty() {
                command.args(["--user", self.user]);
            }
            let out = File::create(self.input)?;
            let mut child = command.stdout(out.try_clone()?).stderr(out).spawn()?;
            let start = Instant::now();
            let mut has_ended = false;
            let mut text = String::new();
            while !has_ended && !text.contains("watched") && start.elapsed() < PATIENCE {
                std::thread::sleep(Duration::from_millis(20));
                has_ended = child.try_wait()?.is_some();
                text = fs::read_to_string(self.input)?;
            }
            // An error means that it has already ended.
            let _ = child.kill();
            child.wait()?;
            let lines = text.lines().filter(|line| !line.starts_with('{'));
            Ok(format!("{has_ended}\n{}", lines.collect::<Vec<_>>().join("\n")))
        };
        let ours = told(&self.pair.ours.url)?;
        let theirs = told(&self.pair.theirs.client_url)?;
        ensure!(ours == theirs, "{:?} watches {key}: {ours:?}, the server: {theirs:?}", self.user);
        Ok(())
    }
}

fn permissions(set: &Dataset, dir: &Path) -> Result<()> {
    let pair = Pair::start(set, dir, &["--auth", "--scratch"])?;
    let input = dir.join("input");
    let as_user = |user| Asking { pair: &pair, user, input: &input };
    let root = format!("root:{ROOT_PASSWORD}");
    for key in ["app/1", "z/watched"] {
        as_user(&root).compare(&["put", key, "watched"], "", Part::All)?;
    }
    let revision = set.content.revision + 1;
    let leases = set.content.leases.iter().filter(|(_, (_, keys))| !keys.is_empty());
    let leases: Vec<String> = leases.map(|(id, _)| format!("{id:x}")).take(4).collect();
    ensure!(!leases.is_empty(), "no lease has keys");
    let saved = dir.join("saved.db").display().to_string();
    // The first request of each user changes what the others read, in the same way on both sides.
    for user in ["user-0:password-0", "user-2:password-2", "", &root] {
        let asking = as_user(user);
        asking.watch("app/1", revision)?;
        asking.watch("z/watched", revision)?;
        for args in REQUESTS {
            asking.compare(args, "", Part::All)?;
        }
        for input in TRANSACTIONS {
            asking.compare(&["txn"], input, Part::All)?;
        }
        for lease in &leases {
            let with = format!("--lease={lease}");
            asking.compare(&["lease", "timetolive", lease], "", Part::Errors)?;
            let args = ["lease", "timetolive", lease, "--keys", "-w=json"];
            asking.compare(&args, "", Part::Lines)?;
            asking.compare(&["lease", "keep-alive", lease, "--once"], "", Part::All)?;
            asking.compare(&["put", "z/1", "leased", &with], "", Part::All)?;
            asking.compare(&["put", "z/1", "free"], "", Part::All)?;
        }
        asking.compare(&["lease", "list"], "", Part::Lines)?;
        asking.compare(&["lease", "revoke", &leases[0]], "", Part::All)?;
        asking.compare(&["snapshot", "save", &saved], "", Part::Errors)?;
        asking.compare(&["endpoint", "status"], "", Part::Errors)?;
    }
    for user in ["user-0:wrong", "user-1:password-1", "missing:x", "certificate-only:x", ":x"] {
        as_user(user).compare(&["get", "z/1"], "", Part::All)?;
    }
    pair.ours.stop(Signal::TERM)
}

/// Whoever asks for protection does not get an open server.
fn disabled(set: &Dataset, _: &Path) -> Result<()> {
    let args = ours::words(&["serve", "--listen", "127.0.0.1:0"], &set.data_dir, &["--auth"]);
    let ran = run(ours::command().args(args))?;
    ensure!(ran.code == Some(2), "{ran}");
    ensure!(ran.stderr_text().contains("authentication is disabled"), "{ran}");
    let serving = Serving::start(&set.data_dir, &[])?;
    let ran = ask(Line::V36, &serving.url, &["get", "a", "--user=root:any"])?;
    ensure!(ran.code == Some(0), "{ran}");
    serving.stop(Signal::TERM)
}
