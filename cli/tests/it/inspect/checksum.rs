//! Guards against a changed value that is printed, served or restored as if its snapshot were intact.

use std::{fs, path::Path};

use tempfile::TempDir;

use crate::{
    inspect::facts::unpack,
    recovery::recover::{run, said, shown},
    support::program::{etcdsnap_command, guarded_command},
};

const KEY: &str = "/registry/deployments/shop/shop-app0";

/// `bad.db` is `snapshot.db` with another image in one Deployment.
fn with_changed_value() -> TempDir {
    let dir = unpack("kube-36");
    let mut bytes = fs::read(dir.path().join("snapshot.db")).unwrap();
    let image = b"shop-app0:2.0";
    for at in 0..bytes.len() {
        if bytes[at..].starts_with(image) {
            bytes[at + image.len() - 1] = b'1';
        }
    }
    fs::write(dir.path().join("bad.db"), bytes).unwrap();
    dir
}

fn pack(dir: &Path, line: &str) {
    assert!(guarded_command("sh").args(["-c", line]).current_dir(dir).status().unwrap().success());
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_read_reports_a_wrong_checksum_unless_the_check_is_skipped() {
    let dir = with_changed_value();
    let dir = dir.path();
    for (line, code) in [
        ("get FILE KEY --hex", 1),
        ("get FILE KEY --hex --threads 1", 1),
        ("keys FILE KEY -w json", 1),
        ("status FILE", 1),
        ("snapshot status FILE", 1),
        ("hashkv FILE", 1),
        ("info FILE", 1),
        ("members FILE", 1),
        ("history FILE KEY", 1),
        ("log FILE --tail 1", 1),
        ("diff FILE FILE", 1),
        ("top FILE", 1),
        ("page FILE 2", 1),
        ("carve FILE --limit 1", 1),
        ("kube get FILE deployment/shop-app0 -n shop -o yaml", 1),
        // Its exit code 1 would say that the text is absent.
        ("find FILE shop-app0 --prefix KEY", 2),
    ] {
        let line = line.replace("KEY", KEY);
        let told = shown(dir, &line.replace("FILE", "bad.db"), code);
        assert!(told.contains("[digest]"), "{line}: {told}");
        let told = shown(dir, &(line.replace("FILE", "bad.db") + " --skip-hash-check"), 0);
        assert!(!told.contains("[digest]"), "{line}: {told}");
    }
    shown(dir, "status snapshot.db", 0);

    for line in [format!("get bad.db {KEY}"), "log bad.db --tail 1".to_owned()] {
        assert_eq!(said(dir, &line, 1)["inputFindings"][0]["code"], "digest", "{line}");
    }
}

#[test]
fn a_salvage_does_not_clear_a_changed_value() {
    let dir = with_changed_value();
    let dir = dir.path();
    let good = fs::read(dir.join("snapshot.db")).unwrap();

    let told = shown(dir, "salvage bad.db --output snapshot.db", 1);
    assert!(told.contains("[digest]") && !told.contains("nothing is lost"), "{told}");
    assert!(shown(dir, "verify snapshot.db", 1).contains("[partial-salvage]"));
    let files = fs::read_dir(dir).unwrap().flat_map(|entry| fs::read(entry.unwrap().path()));
    assert_eq!(files.filter(|bytes| *bytes == good).count(), 1);

    assert!(!shown(dir, "redact bad.db redacted.db", 1).contains("intact"));
}

#[test]
fn the_checksum_is_checked_in_a_packed_file_and_in_a_stream() {
    let dir = with_changed_value();
    let dir = dir.path();
    pack(dir, "gzip -1k bad.db snapshot.db && tar cf bad.tar bad.db");
    for file in ["bad.db.gz", "bad.tar"] {
        assert!(shown(dir, &format!("get {file} {KEY} --hex"), 1).contains("[digest]"), "{file}");
    }
    shown(dir, &format!("get snapshot.db.gz {KEY} --hex"), 0);

    for (file, code) in [("bad.db", 1), ("snapshot.db", 0)] {
        let stdin = fs::File::open(dir.join(file)).unwrap();
        let ran = etcdsnap_command().args(["status", "-"]).stdin(stdin).output().unwrap();
        assert_eq!(ran.status.code(), Some(code), "{ran:?}");
    }

    pack(dir, "head -c -5 snapshot.db > cut.db");
    assert!(shown(dir, "status cut.db", 1).contains("[digest-cut]"));
}

#[cfg(feature = "serve")]
#[test]
fn a_snapshot_with_a_wrong_checksum_is_not_served() {
    use std::{
        io::{BufRead as _, BufReader},
        process::Stdio,
    };

    let dir = with_changed_value();
    for (flags, is_served) in [(&[][..], false), (&["--skip-hash-check"], true)] {
        let mut serve = etcdsnap_command();
        serve.args(["serve", "bad.db", "--listen", "127.0.0.1:0"]).args(flags).current_dir(&dir);
        let mut server = serve.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let mut first_line = String::new();
        BufReader::new(server.stdout.take().unwrap()).read_line(&mut first_line).unwrap();
        if !first_line.is_empty() {
            server.kill().unwrap();
        }
        let ended = server.wait_with_output().unwrap();

        assert_eq!(first_line.contains("127.0.0.1"), is_served, "{first_line} {ended:?}");
        if !is_served {
            assert_eq!(ended.status.code(), Some(1));
            assert!(String::from_utf8_lossy(&ended.stderr).contains("[digest]"), "{ended:?}");
        }
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_restore_refuses_a_lone_file_without_a_checksum() {
    let dir = unpack("kube-36");
    let dir = dir.path();
    pack(dir, "cp data/member/snap/db copy.db && head -c -32 snapshot.db > cut.db");
    pack(dir, "gzip -1k cut.db && tar cf data.tar data");

    for file in ["copy.db", "cut.db", "cut.db.gz", "data/member/snap/db"] {
        let told = shown(dir, &format!("snapshot restore {file} --data-dir new"), 2);
        assert!(told.contains("no SHA-256 checksum"), "{told}");
        assert!(told.contains(&format!("next: etcdsnap recover {file} --data-dir new")), "{told}");
        assert!(!dir.join("new").exists());
        shown(dir, &format!("restore {file} --skip-hash-check --dry-run"), 0);
    }
    for input in ["snapshot.db", "data", "data --no-wal", "data.tar"] {
        shown(dir, &format!("restore {input} --dry-run"), 0);
    }
    assert!(run(dir, "recover copy.db --data-dir new").status.success());
}
