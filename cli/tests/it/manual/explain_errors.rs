//! `explain` on errors that do not come from a damaged member. The danger: somebody stops a healthy etcd, or follows a symptom.

use std::{
    fs,
    io::Write as _,
    process::Stdio,
    thread,
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process};

use crate::{
    backup::parts::sh,
    inspect::facts::{case, etcdsnap, json, text},
    recovery::recover::shown,
    support::program::{ETCDSNAP, etcdsnap_command},
};

fn ids(said: &str) -> Vec<String> {
    let found = json(&["explain", "-w", "json", "--", said]);
    let each = found["messages"].as_array().unwrap().iter();
    each.map(|one| one["id"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn an_unreadable_object_leads_to_kube_check() {
    let dir = case("explain-api-server-error");
    let errors = fs::read_to_string(dir.path().join("errors.txt")).unwrap();
    assert_eq!(errors.lines().count(), 5);
    for error in errors.lines().flat_map(|line| [line, line.split_once(": ").unwrap().1]) {
        let found = json(&["explain", error, "-w", "json"]);
        assert!(
            found["commands"][0].as_str().unwrap().starts_with("etcdsnap kube check "),
            "{error}"
        );
        assert!(!found.to_string().to_lowercase().contains("stop"), "{found}");
    }
    let typo = "Error from server (BadRequest): illegal base64 data at input byte 4";
    assert_eq!(etcdsnap(&["explain", typo]).status.code(), Some(2));
}

#[test]
fn the_text_around_an_error_tells_who_printed_it() {
    let (page, field) = ("panic: invalid page type: 7", "proto: wrong wireType = 7 for field Key");
    for (said, id) in [
        (page.to_owned(), "page-header"),
        (format!("$ etcdutl snapshot status a.db\n{page}"), "backup-damaged"),
        (format!("{page}\n\ngo.etcd.io/bbolt.(*Tx).check(0x1)"), "backup-damaged"),
        (format!("restoring snapshot\nI | etcdmain: etcd Version\n{page}"), "page-header"),
        (format!("restoring snapshot\n{page}\netcdserver.NewServer()"), "page-header"),
        (format!("{page}\n$ etcdutl snapshot restore a.db"), "page-header"),
        (field.to_owned(), "wal-record"),
        (format!("cacher (pods): {field}"), "object-undecodable"),
        ("write /backups/a.db.part: no space left on device".to_owned(), "backup-unwritable"),
    ] {
        assert_eq!(ids(&said), [id], "{said}");
    }
}

#[test]
fn the_errors_that_snapshot_status_lists_are_about_the_backup() {
    let failed =
        |count| format!("Error: snapshot file integrity check failed. {count} errors found.\n");
    let panic = "panic: assertion failed: Page expected to be: 10, but self identifies as 0\n";
    let pages = "page 7: unreachable unfreed\n".repeat(300);
    for (said, wanted) in [
        (failed(1) + panic, "backup-damaged"),
        (failed(301) + &pages + panic, "backup-damaged"),
        // The user has shortened the list, and has added the log of a server.
        (failed(301) + "I | etcdmain: etcd Version\n" + panic, "page-header backup-damaged"),
        (failed(301) + panic + "etcdserver.NewServer()", "page-header backup-damaged"),
        (failed(1) + &"other\n".repeat(300) + panic, "page-header backup-damaged"),
    ] {
        assert_eq!(ids(&said).join(" "), wanted, "{said}");
    }
}

#[test]
fn symptoms_follow_their_cause() {
    let log = "walpb: crc mismatch\netcdserver: no leader\nError:  context deadline exceeded";
    assert_eq!(ids(log), ["wal-checksum", "no-leader", "no-answer"]);
    assert_eq!(ids("cannot allocate memory\npanic: failed to open database"), ["no-memory"]);
    let no_cause = etcdsnap(&["explain", "started\nslow fdatasync\npanic: something new"]);
    assert!(no_cause.stdout.ends_with(b"\nnext: etcdsnap doctor DATA-DIR\n"));
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn no_wording_is_hidden_by_an_earlier_message() {
    for one in json(&["explain", "--messages", "-w", "json"]).as_array().unwrap() {
        let all = one["variants"].as_array().unwrap().iter().chain([&one["text"]]);
        let log = String::from_iter(all.map(|words| format!("{}\n", words.as_str().unwrap())));
        assert_eq!(ids(&log), [one["id"].as_str().unwrap()]);
    }
}

#[test]
fn a_file_is_read_if_it_is_a_log() {
    let dir = case("explain-backup-errors");
    let log = dir.path().join("last night");
    fs::write(&log, "started\nError: expected sha256 [1], got [2]\n").unwrap();
    assert_eq!(ids(text(&log)), ["backup-hash"]);
    for (name, words) in [
        ("good.db", "etcdsnap verify"),
        ("z.db.gz", "unpack"),
        (".", "etcdsnap doctor"),
        ("none", "none: "),
    ] {
        let ran = etcdsnap(&["explain", text(&dir.path().join(name))]);
        let said = String::from_utf8_lossy(&ran.stderr);
        assert!(ran.status.code() == Some(2) && said.contains(words), "{said}");
    }
}

#[test]
fn members_that_cannot_join_lead_to_doctor() {
    let apart = json(&["explain", "request cluster ID mismatch", "-w", "json"]);
    assert_eq!(apart["commands"], serde_json::json!(["etcdsnap doctor DATA-DIR OTHER-DATA-DIRS"]));
    let emptied = json(&["explain", "tocommit(163) is out of range [lastIndex(0)]", "-w", "json"]);
    assert_eq!(emptied["commands"][0], "etcdsnap doctor DATA-DIR");
    assert!(emptied.to_string().contains("do not just empty the data dir"));
}

#[test]
fn no_finding_sends_a_damaged_member_straight_to_a_backup() {
    for one in json(&["explain", "-w", "json"]).as_array().unwrap() {
        let advice = one["advice"].as_str().unwrap();
        assert!(!advice.contains("Restore the newest"), "{one}");
        assert!(!advice.contains("your backups") || one["commands"][0] == "etcdsnap doctor PATH");
    }
}

#[test]
fn a_rotated_log_is_unpacked_from_a_file_or_a_pipe() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let log = b"started\nwalpb: crc mismatch\n";
    fs::write(dir.join("log"), log).unwrap();
    fs::write(dir.join("log.zst"), zstd::encode_all(&log[..], 1).unwrap()).unwrap();
    sh(dir, "(echo first | gzip; gzip < log) > log.gz; head -c -12 log.gz > cut.gz");
    for name in ["log.gz", "log.zst"] {
        assert_eq!(ids(text(&dir.join(name))), ["wal-checksum"]);
        let program = ETCDSNAP;
        sh(dir, &format!("cat {name} | {program:?} explain - | grep -q 'message: crc mismatch'"));
    }
    assert!(shown(dir, "explain cut.gz", 2).contains("failed to read the input to the end"));
}

#[test]
fn elections_and_panics_count_only_with_the_right_lines_after_them() {
    let election = "raft2026/12/30 INFO: 8e9e is starting a new election at term 7\n";
    let won = "INFO: raft.node: 8e9e elected leader 8e9e at term 8\n";
    let panic = "panic: runtime error: index out of range [0] with length 0\n";
    let stack = |frame| format!("\ngoroutine 1 [running]:\n{frame}(0x1)\n");
    let (bolt, other) = (stack("go.etcd.io/bbolt.(*Cursor).searchPage"), stack("main.parse"));
    for (said, wanted) in [
        (election.repeat(3), "elections"),
        (format!("{election}{won}"), ""),
        (format!("{won}{election}"), "elections"),
        (panic.to_owned(), "page-index"),
        (format!("{panic}{bolt}go.etcd.io/bbolt.Open(0x1)\n"), "page-index"),
        (format!("restoring snapshot\n{panic}{bolt}"), "backup-damaged"),
        (format!("{panic}{other}"), ""),
        (format!("{panic}{other}{bolt}"), ""),
        ("panic: unexpected removal of unknown remote peer\n".to_owned(), "member-unknown"),
        ("rafthttp: unexpected removal of unknown peer '49'\n".to_owned(), "member-unknown"),
    ] {
        let found = ids(&format!("{said}slow fdatasync"));
        assert_eq!(found.join(" "), format!("{wanted} slow").trim(), "{said}");
    }
}

#[test]
fn the_first_signal_ends_the_wait_for_a_pipe_and_an_endless_line() {
    // More than a pipe can buffer: once this is written, `explain` has installed its handlers and is reading.
    let zeros = vec![0; 2 << 20];
    for (source, signal, is_endless) in [
        ("-", Signal::INT, false),
        ("-", Signal::TERM, true),
        ("/dev/stdin", Signal::TERM, false),
        ("/dev/stdin", Signal::INT, true),
    ] {
        let mut command = etcdsnap_command();
        let mut child = command.args(["explain", source]).stdin(Stdio::piped()).spawn().unwrap();
        let mut pipe = child.stdin.take().unwrap();
        pipe.write_all(&zeros).unwrap();
        thread::scope(|scope| {
            if is_endless {
                scope.spawn(|| while pipe.write_all(&zeros).is_ok() {});
            }
            kill_process(Pid::from_child(&child), signal).unwrap();
            let deadline = Instant::now() + Duration::from_secs(60);
            while child.try_wait().unwrap().is_none() && Instant::now() < deadline {
                thread::sleep(Duration::from_millis(10));
            }
            child.kill().unwrap();
        });
        assert_eq!(child.wait().unwrap().code(), Some(2), "{source}, {signal:?}, {is_endless}");
    }
}

#[test]
fn a_read_that_waits_for_a_quorum_is_not_blamed_on_the_disk() {
    let retry = r#"{"msg":"waiting for ReadIndex response took too long, retrying"}"#;
    let read = |end: &str| {
        format!(r#"{{"msg":"apply request took too long","prefix":"read-only range ",{end}}}"#)
    };

    let failed = read(r#""response":"","error":"context canceled""#);
    assert_eq!(ids(&format!("{retry}\n{failed}")), ["read-index"]);
    assert_eq!(ids(&read(r#""response":"range_response_count:9000""#)), ["slow"]);
}

#[test]
fn an_old_auth_revision_leads_to_a_comparison_of_the_members() {
    for said in [
        r#"{"msg":"failed to apply request","error":"auth: revision in header is old"}"#,
        "Error: etcdserver: revision of auth store is old",
    ] {
        let found = json(&["explain", said, "-w", "json"]);
        assert_eq!(found["messages"][0]["id"], "auth-revision-old", "{said}");
        assert_eq!(found["commands"][0], "etcdsnap doctor DATA-DIR OTHER-DATA-DIRS");
    }
}
