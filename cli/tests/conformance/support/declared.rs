//! Hides from a test every program that its [`Needs`] lack. Otherwise it would pass here, and fail on a machine without that program.

use std::{
    collections::BTreeMap,
    ffi::OsStr,
    fs::{self, Permissions},
    os::unix::fs::{PermissionsExt as _, symlink},
    path::Path,
    process::Command,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};

use anyhow::{Result, ensure};
use etcdsnap_benches::compare::on_path;
use tempfile::TempDir;

use crate::support::{
    dataset,
    host_guard::guard_host,
    peers::{self, Line, Needs},
    suite::Suite,
    workdir::Desk,
};

/// What needs no declaration: programs of the smallest Debian, and the C compiler that the README asks for.
const EVERYWHERE: &str = "[ as awk base64 basename basenc bash blockdev cat cc chgrp chmod chown cksum cmp comm cp cut date dd df diff dirname du \
    echo env expr fallocate false find findmnt flock fold getent grep gunzip gzip head hostname id install ld ln losetup ls lslocks md5sum mkdir mkfifo \
    mknod mktemp mount mountpoint mv namei nice nl nohup nproc nsenter od paste perl printf prlimit readlink realpath rev rm rmdir script sed seq setpriv setsid \
    sh sha256sum shuf sleep sort split stat stty sync tac tail tar taskset tee test timeout touch tr true truncate umount uname uniq unshare wc \
    xargs yes zcat";

/// The kernel's name for this thread. Unlike a thread-local value, it passes to the threads that a test starts.
const THREAD_NAME: &str = "/proc/thread-self/comm";

/// The needs of each running test, and a directory with links to its programs, by the name of its threads.
static RUNNING: Mutex<BTreeMap<String, (Needs, TempDir)>> = Mutex::new(BTreeMap::new());

fn running<T>(work: impl FnOnce(&mut BTreeMap<String, (Needs, TempDir)>) -> T) -> T {
    work(&mut RUNNING.lock().unwrap_or_else(PoisonError::into_inner))
}

/// Runs a `test` that gets only what it `needs`. It must not use rayon's global pool, whose threads all tests share.
pub fn confined<T>(needs: Needs, test: impl FnOnce() -> T) -> Result<T> {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    let bin = tempfile::Builder::new()
        .prefix("etcdsnap-bin-")
        .permissions(Permissions::from_mode(0o755))
        .tempdir()?;
    let abilities = needs.abilities.iter().flat_map(|ability| ability.programs());
    let names = EVERYWHERE.split_whitespace().chain(needs.tools.iter().chain(abilities).copied());
    for (name, path) in BTreeMap::from_iter(names.filter_map(|name| Some((name, on_path(name)?)))) {
        symlink(path, bin.path().join(name))?;
    }
    let name = format!("test-{}", NEXT.fetch_add(1, Ordering::Relaxed));
    fs::write(THREAD_NAME, &name)?;
    running(|all| all.insert(name.clone(), (needs, bin)));
    let outcome = test();
    running(|all| all.remove(&name));
    Ok(outcome)
}

/// Looks at the test of this thread. Returns `None` while the suite itself searches for programs.
fn current<T>(look: impl FnOnce(&Needs, &Path) -> T) -> Option<T> {
    let name = fs::read_to_string(THREAD_NAME).ok()?;
    running(|all| all.get(name.trim_end()).map(|(needs, bin)| look(needs, bin.path())))
}

/// Panics unless the test has declared that it needs `program`. A test might take an error for a missing program, and skip a part.
pub fn require(program: &str, is_declared: impl FnOnce(&Needs) -> bool) {
    assert!(
        current(|needs, _| is_declared(needs)) != Some(false),
        "this test uses {program}, so add that to its `Needs`"
    );
}

/// Looks up a program that the test can do without.
pub fn optional<T: Send>(find: impl FnOnce() -> Result<T> + Send) -> Option<T> {
    thread::scope(|scope| {
        let outside = thread::Builder::new().name("optional".to_owned()).spawn_scoped(scope, find);
        outside.expect("a thread starts").join().expect("a search does not panic").ok()
    })
}

/// The `PATH` of this test.
pub fn path() -> String {
    current(|_, bin| bin.display().to_string())
        .unwrap_or_else(|| std::env::var("PATH").unwrap_or_default())
}

/// Gives `command` that `PATH`, unless the test has chosen one, and guards the host's etcd.
pub fn confine(command: &mut Command) -> &mut Command {
    guard_host(command);
    let is_chosen = command.get_envs().any(|(name, _)| name == OsStr::new("PATH"));
    if is_chosen { command } else { command.env("PATH", path()) }
}

pub fn trials(suite: &mut Suite) {
    let name = "declared::the_default_endpoint_is_refused_on_the_hosts_network";
    suite.add_isolated(name.to_owned(), Needs::default(), |dir| {
        let save = "etcdsnap snapshot save out.db --dial-timeout 100ms";
        Desk::new(dir).expect(save, 2, &["127.0.0.1:2379"])?;

        // The test's own network stands in for that of the host.
        let as_on_host = format!("ETCDSNAP_TEST_HOST=$(readlink /proc/self/ns/net) {save}");
        Desk::new(dir).expect(&as_on_host, 99, &["default endpoint"]).map(drop)
    });
    suite.add(
        "declared::a_test_gets_no_program_that_it_has_not_declared",
        Needs::default(),
        |dir| {
            let searches: [fn(); 3] = [
                || _ = peers::programs(Line::V36),
                || _ = peers::tool("sh"),
                || _ = dataset::small(),
            ];
            ensure!(
                searches.into_iter().all(|search| thread::spawn(search).join().is_err()),
                "a search was allowed"
            );
            ensure!(optional(|| peers::tool("sh")).is_some(), "an optional program is hidden");
            Desk::new(dir).expect("cargo --version", 127, &["not found"]).map(drop)
        },
    );
}
