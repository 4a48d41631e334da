//! Guards against patterns, logs and units that exhaust the machine, and against line ends that hide a line.

use std::fs;

use crate::{backup::parts::sh, inspect::facts::case, recovery::recover::shown};

#[test]
fn a_huge_pattern_is_refused() {
    let dir = case("find-pasted-line");
    for (pattern, limit) in [
        (r"\pL".repeat(30_000), "64 KiB"),
        (r"\w".repeat(257), "256 character classes"),
        (r"\w{1000}{1000}".to_owned(), "10 MiB"),
    ] {
        assert!(
            shown(dir.path(), &format!("find backup.db {pattern}"), 2).contains(limit),
            "{limit}"
        );
    }
    shown(dir.path(), &format!("find backup.db -F {}", "[".repeat(300)), 1);
}

#[test]
fn a_log_may_have_holes_and_any_line_ends_but_no_endless_line() {
    let dir = tempfile::tempdir().unwrap();
    for (before, code, words) in [
        ("a".repeat(9 << 20), 2, "line 1 is longer than 8 MiB"),
        ("\0".repeat(9 << 20), 0, "cause:"),
        ("a\rb\r\nc\n\n".to_owned(), 0, "(line 5)"),
    ] {
        fs::write(dir.path().join("etcd.log"), before + "max entry size limit exceeded").unwrap();
        assert!(shown(dir.path(), "explain etcd.log", code).contains(words), "{words}");
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_drop_in_is_followed_or_refused() {
    let dir = case("flag-before-command");
    let dir = dir.path();
    let write = |name: &str, text: &str| {
        fs::write(dir.join(name), text.replace('@', dir.to_str().unwrap())).unwrap()
    };
    fs::create_dir(dir.join("etcd.service.d")).unwrap();
    write("etcd.service", "[Service]\nExecStart=/usr/bin/etcd --data-dir @/old\n");
    write("large.env", &format!("A={}", "a".repeat(400_000)));
    write("name.env", "# its name\rETCD_NAME=cp8\r");
    let command =
        |word: &str| format!("EnvironmentFile=@/large.env\nExecStart=etcd {}", word.repeat(6));
    for (lines, code, words) in [
        ("Environment=ETCD_NAME=cp7\r".to_owned(), 0, "member cp7"),
        ("EnvironmentFile=@/name.env\r".to_owned(), 0, "member cp8"),
        (command("${A}"), 2, "expands are larger than 2 MiB"),
        (command("$A "), 2, "expands are larger than 2 MiB"),
        ("EnvironmentFile=@/large.env\n".repeat(6), 2, "env files are larger than 2 MiB"),
        ("EnvironmentFile=-@/none\n".repeat(101), 2, "more than 100 env files"),
    ] {
        write("etcd.service.d/own.conf", &format!("[Service]\r{lines}"));
        let told = shown(dir, "restore backup.db --manifest etcd.service --dry-run", code);
        assert!(told.contains(words), "{told}");
    }
}

#[test]
fn a_folder_of_bombs_ends_the_search() {
    let dir = case("find-pasted-line");
    let dir = dir.path();
    sh(
        dir,
        "mkdir all; for n in $(seq 9); do (cat backup.db; head -c 3M /dev/zero) | gzip > all/$n.db.gz; done",
    );
    assert!(
        shown(dir, "find all web --max-unpacked 2MiB", 2)
            .contains("too many compressed files expand")
    );
}
