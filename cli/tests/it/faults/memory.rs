//! Commands under a memory limit. Guards against an abort, and against an intact file that is called damaged.

use std::{
    fs::{self, File},
    io::Write as _,
    os::unix::fs::FileExt as _,
    path::Path,
};

use crate::{
    inspect::facts::case,
    support::program::{ETCDSNAP, guarded_command},
    support::sweep::amount,
};

/// A compressed snapshot of 8 MiB with all sections.
const COMPRESSED: &[u8] =
    include_bytes!("../../../../testdata/released/42d8be2/files/chunks.db.zst");
const PLAIN: &[u8] = include_bytes!("../../../../testdata/released/42d8be2/files/plain.db");

/// Runs a command under a `limit` of `ulimit`. Returns its exit code, or `None` after a signal, and both outputs.
fn limited(dir: &Path, limit: &str, line: &str) -> (Option<i32>, String) {
    let script = format!("ulimit -c 0; ulimit {limit}; exec \"$0\" --threads 1 {line} 2>&1");
    let mut shell = guarded_command("sh");
    shell.args(["-ec", &script, ETCDSNAP]).current_dir(dir);
    // glibc would otherwise reserve 64 MiB of address space for each thread, if it can.
    let ran = shell.env("MALLOC_ARENA_MAX", "1").env_remove("COLUMNS").output().unwrap();
    (ran.status.code(), String::from_utf8(ran.stdout).unwrap())
}

fn assert_blames_memory((code, said): &(Option<i32>, String), what: &str) {
    let blames_file =
        ["damage", "internal error"].iter().any(|it| said.to_lowercase().contains(it));
    assert!(*code == Some(2) && said.contains("memory") && !blames_file, "{what}: {code:?} {said}");
}

/// Raises the limit `flag` by `step_kib` until the command succeeds, beginning where the program can start. Every failure
/// must blame the memory. Returns what the failures said.
fn raise_until_success(dir: &Path, (flag, step_kib): (&str, usize), line: &str) -> Vec<String> {
    let limits = (step_kib..2_000_000).step_by(step_kib).map(|kib| format!("{flag} {kib}"));
    let mut failures = Vec::new();
    for limit in limits.skip_while(|limit| limited(dir, limit, "--version").0 != Some(0)) {
        let ran = limited(dir, &limit, line);
        if ran.0 == Some(0) {
            assert!(!failures.is_empty(), "{line} never lacked memory");
            return failures;
        }
        assert_blames_memory(&ran, &format!("ulimit {limit}; {line}"));
        failures.push(ran.1);
    }
    panic!("{line} never succeeded");
}

/// Writes [`COMPRESSED`] as a sparse file in which the frame at `from_end`, counted from the last section, has 3 GiB.
fn write_with_long_section(path: &Path, from_end: usize) {
    const LENGTH: u32 = 3 << 30;
    let number =
        |at: usize| u32::from_le_bytes(COMPRESSED[at..at + 4].try_into().unwrap()) as usize;
    let footer = COMPRESSED.len() - 9;
    let (first_entry, entry) = (footer - 8 * number(footer), footer - 8 * (from_end + 1));
    let start: usize = (first_entry..entry).step_by(8).map(number).sum();
    let mut bytes = COMPRESSED.to_vec();
    bytes[start + 4..start + 8].copy_from_slice(&(LENGTH - 8).to_le_bytes());
    bytes[entry..entry + 4].copy_from_slice(&LENGTH.to_le_bytes());
    let (head, tail) = bytes.split_at(start + number(entry));
    let file = File::create(path).unwrap();
    file.write_all_at(head, 0).unwrap();
    file.write_all_at(tail, start as u64 + u64::from(LENGTH)).unwrap();
}

#[test]
fn a_section_that_is_far_too_long_is_damaged_and_is_not_read() {
    let dir = tempfile::tempdir().unwrap();
    let sections = [
        "the metadata",
        "the list of chunk checksums",
        "the list of page checksums",
        "the directory of the key index",
        "a block of the key index",
    ];
    for (from_end, section) in sections.into_iter().enumerate() {
        write_with_long_section(&dir.path().join("long.db.zst"), from_end);
        let (code, said) = limited(dir.path(), "-v 2000000", "verify long.db.zst");
        assert!(code == Some(1) && said.contains(&format!("{section} is damaged")), "{said}");
        assert!(said.contains("the snapshot in it is complete"), "{said}");
    }
}

#[test]
fn a_zstd_window_beyond_the_limit_is_not_damage() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let mut encoder = zstd::Encoder::new(Vec::new(), 1).unwrap();
    encoder.write_all(PLAIN).unwrap();
    let mut frame = encoder.finish().unwrap();
    // This window descriptor says 2 GiB, as `zstd --long=31` writes it into a pipe.
    frame[5] = (31 - 10) << 3;
    fs::create_dir(dir.join("backups")).unwrap();
    fs::write(dir.join("backups/older.db"), PLAIN).unwrap();
    fs::write(dir.join("backups/window.db.zst"), frame).unwrap();
    assert_eq!(limited(dir, "-v unlimited", "verify backups").0, Some(0));
    for line in [
        "verify backups/window.db.zst",
        "verify backups",
        "status backups/window.db.zst",
        "restore backups/window.db.zst --data-dir out",
        "doctor backups/older.db backups/window.db.zst",
        "recover backups --data-dir out",
    ] {
        let (code, said) = limited(dir, "-v 2000000", line);
        assert_blames_memory(&(code, said.replace("0 damaged", "")), line);
        assert!(!dir.join("out").exists(), "{line}");
    }
}

#[test]
fn a_block_of_a_continuous_archive_beyond_the_limit_is_not_damage() {
    // One of its entries has a value of 48 MiB.
    let dir = case("short-of-memory");
    assert_eq!(limited(dir.path(), "-d unlimited", "keys archive").0, Some(0));
    for line in ["verify archive", "keys archive", "restore archive --data-dir out"] {
        assert_blames_memory(&limited(dir.path(), "-d 40000", line), line);
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn no_limit_makes_a_decompressor_find_damage() {
    let dir = case("short-of-memory");
    for (input, cause) in [("backup.db.bz2", "bzip2 cannot"), ("backup.db.xz", "out of memory")] {
        let line = format!("status {input}");
        let failures = raise_until_success(dir.path(), ("-d", amount(1500, 200)), &line);
        assert!(failures.iter().any(|said| said.contains(cause)), "{failures:?}");
    }
}

#[test]
fn a_failed_allocation_or_thread_ends_with_exit_code_2() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("in.db.zst"), COMPRESSED).unwrap();
    let line = "convert in.db.zst out.db.zst";
    let failures = raise_until_success(dir.path(), ("-d", amount(1000, 200)), line).concat();
    assert!(failures.contains("memory allocation of") && failures.contains("thread"), "{failures}");
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_member_that_cannot_be_mapped_is_not_judged() {
    let dir = case("quorum-committed-37");
    for line in ["verify n1", "doctor n1 n2 n3", "recover n1 n2 n3 --all-members out --dry-run"] {
        raise_until_success(dir.path(), ("-v", amount(40_000, 4000)), line);
    }
}
