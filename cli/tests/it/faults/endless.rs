//! Inputs without an end. Guards against a full disk, and against a command that never answers.

use std::{fs, io::Write as _, path::Path, process::Stdio};

use age::secrecy::ExposeSecret as _;

use crate::{
    backup::parts::sh, inspect::facts::case, recovery::recover::shown,
    support::program::etcdsnap_command,
};

const MIB: usize = 1 << 20;
/// Stands in for an endless stream, so that a failing test cannot fill the disk.
const LONG: usize = 16 * MIB;

/// Pipes `input` into a command that must end with `code`. Returns whether it read all of it, and
/// both outputs.
fn piped(dir: &Path, line: &str, input: &[u8], code: i32) -> (bool, String) {
    let mut command = etcdsnap_command();
    command.args(line.split(' ')).current_dir(dir).env_remove("COLUMNS");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let has_read_all = child.stdin.take().unwrap().write_all(input).is_ok();
    let output = child.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
    (has_read_all, String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

/// A shell command that prints a zip file. In a pipe, each entry states its length only afterwards.
fn zip(method: &str, names: &str) -> String {
    format!(
        "python3 -c 'import sys, zipfile; z = zipfile.ZipFile(sys.stdout.buffer, \"w\", zipfile.ZIP_{method}); \
         [z.write(name) for name in sys.argv[1:]]; z.close()' {names}"
    )
}

/// A backup in each format, with its identity in `key`.
fn backups() -> tempfile::TempDir {
    let dir = case("put-back-learner");
    let identity = age::pq::Identity::generate();
    fs::write(dir.path().join("key"), identity.to_string().expose_secret()).unwrap();
    let snapshot = fs::read(dir.path().join("backup.db")).unwrap();
    fs::write(dir.path().join("b.age"), age::encrypt(&identity.to_public(), &snapshot).unwrap())
        .unwrap();
    shown(dir.path(), "convert backup.db b.zst --compress", 0);
    sh(dir.path(), "gzip < backup.db > b.gz; tar cf b.tar backup.db; gzip < b.tar > b.tgz");
    sh(dir.path(), &format!("{} > b.zip; {0} | cat > piped.zip", zip("DEFLATED", "backup.db")));
    dir
}

const FORMATS: [&str; 8] =
    ["backup.db", "b.zst", "b.gz", "b.age", "b.tar", "b.tgz", "b.zip", "piped.zip"];

#[test]
#[ignore = "slow: runs in the gate"]
fn a_backup_that_never_ends_is_refused() {
    let dir = backups();
    let dir = dir.path();
    let mut input = vec![0; 300 * MIB];
    for name in FORMATS {
        let backup = fs::read(dir.join(name)).unwrap();
        assert!(piped(dir, "verify - --identity key", &backup, 0).0, "{name}");

        input[..backup.len()].copy_from_slice(&backup);
        let (has_read_all, said) = piped(dir, "verify - --identity key", &input, 2);
        assert!(!has_read_all && said.contains("may be endless"), "{name}: {said}");
        assert!(said.contains("raise the limit with --max-unpacked"), "{name}: {said}");

        let line = "salvage - --output new.db --identity key --max-unpacked 2MiB";
        let (has_read_all, said) = piped(dir, line, &input[..LONG], 2);
        assert!(!has_read_all && said.contains("limit of 2097152 bytes"), "{name}: {said}");
        input[..backup.len()].fill(0);
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_packed_stream_may_be_longer_than_what_may_follow_its_end() {
    let dir = case("put-back-learner");
    let dir = dir.path();
    sh(dir, "truncate -s 140M ballast; tar cf b.tar ballast backup.db");
    sh(dir, &format!("{} > b.zip", zip("STORED", "ballast backup.db")));
    for name in ["b.tar", "b.zip"] {
        assert!(piped(dir, "status -", &fs::read(dir.join(name)).unwrap(), 0).0, "{name}");
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_compressed_stream_is_judged_by_its_content() {
    let dir = case("put-back-learner");
    let dir = dir.path();
    sh(dir, "tar cf b.tar backup.db");
    let start = |name: &str| fs::read(dir.join(name)).unwrap();
    // Each further frame stands for a MiB, so the stream expands to many gigabytes.
    let frame = zstd::encode_all(&b"no data\n".repeat(MIB / 8)[..], 1).unwrap();
    let rest = frame.repeat(LONG / frame.len());
    for (start, words) in [
        (Vec::new(), "That part is a text file"),
        (start("backup.db"), "the meta pages describe a db of"),
        (start("b.tar"), "after the last readable entry"),
    ] {
        let input = [zstd::encode_all(&start[..], 1).unwrap(), rest.clone()].concat();
        let (has_read_all, said) = piped(dir, "verify -", &input, 2);
        assert!(!has_read_all && said.contains(words), "{said}");
    }
}

#[test]
fn an_age_header_may_have_1024_recipients() {
    let dir = case("put-back-learner");
    let dir = dir.path();
    let recipient = "age1z0ncryqnxrsfzn3xfxgvahqck7dk58pg7m7x5dw0x54gvq528s4sv8jwhw\n";
    fs::write(dir.join("many"), recipient.repeat(1025)).unwrap();
    assert!(shown(dir, "convert backup.db b.age --encrypt many", 2).contains("up to 1024"));

    let stanza = format!("-> X25519 {0}\n{0}\n", "A".repeat(43));
    let header = |stanzas: &str| {
        format!("age-encryption.org/v1\n{stanzas}--- {}\n{}", "A".repeat(43), "p".repeat(4096))
    };
    for (stanzas, words) in [
        (stanza.repeat(1026), "no identity"),
        (stanza.repeat(1027), "limit of 1,024 recipients"),
        (format!("-> {}\n\n", "a".repeat(2 * MIB)), "or 2 MiB"),
    ] {
        fs::write(dir.join("b.age"), header(&stanzas)).unwrap();
        assert!(shown(dir, "status b.age", 2).contains(words), "{words}");
    }

    let (has_read_all, said) =
        piped(dir, "status -", header(&stanza.repeat(LONG / 100)).as_bytes(), 2);
    assert!(!has_read_all && said.contains("limit of 1,024 recipients"), "{said}");
}

#[test]
fn a_long_file_of_keys_or_notes_is_refused() {
    let dir = case("put-back-learner");
    let dir = dir.path();
    sh(dir, "truncate -s 65M long; mkdir all; cp backup.db all");
    for (line, words) in [
        ("status backup.db --identity long", "limit of 16 MiB"),
        ("convert backup.db b.age --encrypt long", "limit of 16 MiB"),
        ("bench --compare long long", "limit of 16 MiB"),
        ("list all --state long", "limit of 64 MiB"),
    ] {
        assert!(shown(dir, line, 2).contains(words), "{line}");
    }
}

#[test]
fn a_long_stream_of_no_supported_format_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    for (line, unit, words) in [
        ("verify -", "no backup\n", "That part is a text file"),
        ("status -", "\0", "That part is nothing but zeros"),
        ("restore - --data-dir new", "y\n", "does not begin like a supported input"),
        ("verify - --max-unpacked 2MiB", "{}\n", "limit of 2097152 bytes"),
    ] {
        let input = unit.repeat(LONG / unit.len());
        let (has_read_all, said) = piped(dir.path(), line, input.as_bytes(), 2);
        assert!(!has_read_all && said.contains(words), "{line}: {said}");
    }
}

#[test]
fn a_disk_image_is_salvaged_from_a_pipe() {
    let dir = case("put-back-learner");
    let image = [vec![0; 2 * MIB], fs::read(dir.path().join("backup.db")).unwrap()].concat();
    let (has_read_all, said) = piped(dir.path(), "salvage - --output new.db", &image, 1);
    assert!(has_read_all && dir.path().join("new.db").exists(), "{said}");
}

#[test]
#[ignore = "slow: runs in the gate"]
fn explain_stops_at_the_limit_and_explains_what_it_has_read() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let log = [b"walpb: crc mismatch\n".to_vec(), vec![0; 33 * MIB]].concat();
    fs::write(dir.join("log.zst"), zstd::encode_all(&log[..], 1).unwrap()).unwrap();

    let (has_read_all, of_pipe) = piped(dir, "explain - --max-unpacked 1MiB", &log, 2);
    assert!(!has_read_all);
    for said in [of_pipe, shown(dir, "explain log.zst", 2)] {
        assert!(said.contains("message: crc mismatch"), "{said}");
        assert!(said.contains("raise the limit with --max-unpacked"), "{said}");
    }
    shown(dir, "explain log.zst --max-unpacked 34MiB", 0);
}
