//! Guards against a job that takes a lack of memory for damage, or for that of another job.

use std::{env, fs, process::Command};

use etcdsnap_engine::{
    ErrorKind, Reader,
    jobs::{PlainWords, doctor, recover, verify},
    progress::Silent,
};

use crate::members::{case, unpack};

/// Runs the calling test again in a process with an empty `TMPDIR`, and calls `body` there.
/// `launcher` is a shell command that runs its arguments.
pub fn in_own_process(launcher: &str, body: impl FnOnce()) {
    const INSIDE: &str = "ETCDSNAP_OWN_PROCESS";
    if env::var_os(INSIDE).is_some() {
        return body();
    }

    let temporary = tempfile::tempdir().unwrap();
    let mut shell = Command::new("sh");
    shell.args(["-ec", &format!(r#"{launcher} "$0" --include-ignored --exact "$1""#)]);
    shell.arg(env::current_exe().unwrap()).arg(std::thread::current().name().unwrap());
    shell.env(INSIDE, "1").env("TMPDIR", temporary.path()).env("RAYON_NUM_THREADS", "2");

    let ran = shell.env("RUST_BACKTRACE", "0").output().unwrap();
    assert!(String::from_utf8_lossy(&ran.stdout).contains("ok. 1 passed"), "{ran:?}");
}

fn assert_each_job_reports_its_own_shortage() {
    let dir = unpack("crashed-36");
    let backups = dir.path().join("backups");
    let [old, new] = ["old.db", "new.db"].map(|name| backups.join(name));
    fs::create_dir(&backups).unwrap();
    for (path, input) in [(&old, "data/member/snap/db"), (&new, "data")] {
        let input = Reader::open_mapped(dir.path().join(input)).unwrap();
        input.save_to(fs::File::create(path).unwrap(), &Default::default()).unwrap();
    }
    fs::File::options().write(true).open(&new).unwrap().set_len(256 << 20).unwrap();

    for paths in [vec![backups], vec![new.clone()], vec![old.clone(), new.clone()]] {
        let recovered = recover::find(&paths, &Default::default(), &Silent, &PlainWords);
        assert!(recovered.is_err_and(|error| error.is_out_of_memory()), "{paths:?}");
        let diagnosed = doctor::doctor_with(&paths, &Default::default(), &Silent, &PlainWords);
        assert!(diagnosed.is_err_and(|error| error.is_out_of_memory()), "{paths:?}");
    }
    assert!(verify::verify(&new, &Default::default(), &Silent).unwrap_err().is_out_of_memory());

    assert!(recover::find(&[old], &Default::default(), &Silent, &PlainWords).is_ok());
    let other = case("view-skips-page-check");
    let damaged = Reader::open(other.path().join("damaged.db")).unwrap();
    assert_eq!(damaged.kv().unwrap_err().kind(), ErrorKind::Damage);
}

#[test]
#[ignore = "slow: runs in the gate"]
fn an_older_backup_is_not_recovered_because_the_newest_exceeds_the_data_limit() {
    in_own_process("ulimit -d 200000;", assert_each_job_reports_its_own_shortage);
}

#[test]
#[ignore = "needs root"]
fn a_file_beyond_the_limit_of_the_cgroup_is_not_loaded() {
    in_own_process(WITH_CGROUP_LIMIT, assert_each_job_reports_its_own_shortage);
}

#[test]
#[ignore = "needs root"]
fn a_file_that_leaves_the_job_no_memory_in_the_cgroup_is_not_loaded() {
    in_own_process(WITH_CGROUP_LIMIT, || {
        use etcdsnap_engine::source::{Error, Source};
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(185_000_000).unwrap();
        assert!(matches!(Source::read(&file).map(drop), Err(Error::TooLarge { .. })));
        file.as_file().set_len(150_000_000).unwrap();
        Source::read(&file).unwrap();
    });
}

/// Starts a process that sees the files of a cgroup in a mount namespace of its own, and changes no real one.
pub const WITH_CGROUP_LIMIT: &str = r#"unshare --mount --propagation private sh -ec '
        mount -t tmpfs tmpfs /sys/fs/cgroup
        mkdir /sys/fs/cgroup/memory
        echo 200000000 | tee /sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes
        exec "$@"' -"#;
