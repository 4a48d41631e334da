//! Inputs without an end. Guards against a full disk, and against a command that never answers.

use std::{fs, io::Write as _, path::Path, process::Stdio};

use crate::{inspect::facts::case, recovery::recover::shown, support::program::etcdsnap_command};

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
