//! Passphrases under a memory limit. Guards against an abort, and against a backup that is called damaged for it.

use std::{fs, path::Path};

use crate::{
    inspect::facts::case,
    support::program::{ETCDSNAP, guarded_command},
};

/// Runs a command that must be refused under a `limit` of `ulimit`, and returns what it prints.
fn refused(dir: &Path, limit: &str, line: &str) -> String {
    let script = format!("ulimit {limit}; exec \"$0\" --threads 1 {line} 2>&1");
    let mut shell = guarded_command("sh");
    shell.args(["-ec", &script, ETCDSNAP]).current_dir(dir);
    let ran = shell.env("ETCDSNAP_PASSPHRASE", "released").output().unwrap();
    assert_eq!(ran.status.code(), Some(2), "{line}: {ran:?}");
    String::from_utf8(ran.stdout).unwrap()
}

#[test]
fn a_work_factor_beyond_the_memory_is_refused() {
    let dir = case("flag-before-command");
    let dir = dir.path();
    let mut bytes =
        include_bytes!("../../../../testdata/released/207240a/files/passphrase.db.zst.age")
            .to_vec();
    let at = bytes.windows(4).position(|it| it == b" 18\n").unwrap() + 1;
    for (factor, limit, needs) in [
        (b"21", "-v 2000000", "2048 MiB"),
        (b"22", "-v 2000000", "4096 MiB"),
        (b"18", "-d 200000", "256 MiB"),
    ] {
        bytes[at..at + 2].copy_from_slice(factor);
        fs::write(dir.join("in.age"), &bytes).unwrap();
        for line in ["status in.age", "verify in.age", "restore in.age --data-dir out"] {
            let said = refused(dir, limit, line);
            assert!(said.contains(needs) && said.contains("raise its memory limit"), "{said}");
        }
    }
    let said = refused(dir, "-d 200000", "convert backup.db out.age --passphrase");
    assert!(said.contains("256 MiB") && !dir.join("out.age").exists(), "{said}");
}
