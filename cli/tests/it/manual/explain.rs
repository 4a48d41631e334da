//! `explain` and the codes of findings. Guards against codes that cannot be looked up, and against changes to bbolt's
//! lines.

use std::{fs, path::Path};

use etcdsnap_engine::finding::Code;
use serde_json::Value;

use crate::{
    inspect::facts::{case, etcdsnap, json, text, unpack},
    support::program::etcdsnap_command,
};

const OFFER: &str = "To learn what a [code] means, run `etcdsnap explain CODE`.\n";

fn said(args: &[&str]) -> (Option<i32>, String, String) {
    let ran = etcdsnap(args);
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (ran.status.code(), text(ran.stdout), text(ran.stderr))
}

/// Creates a snapshot with a wrong digest.
fn changed(dir: &Path) -> std::path::PathBuf {
    let mut bytes = fs::read(dir.join("snapshot.db")).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    let path = dir.join("changed.db");
    fs::write(&path, bytes).unwrap();
    path
}

#[test]
fn every_code_is_listed_and_explained() {
    let (exit, list, stderr) = said(&["explain"]);
    assert_eq!((exit, stderr.as_str()), (Some(0), ""));
    let listed: Vec<&str> = list.lines().map(|line| line.split(' ').next().unwrap()).collect();
    let all: Vec<&str> = Code::ALL.iter().map(|code| code.as_str()).collect();
    assert_eq!(listed, all);
    let all = json(&["explain", "-w", "json"]);
    for one in all.as_array().unwrap() {
        assert!(one["commands"].is_array() && !one["severities"].as_array().unwrap().is_empty());
    }
    for code in ["big-endian", "no-majority", "zombie-member"] {
        let one = json(&["explain", code, "-w", "json"]);
        assert!(all.as_array().unwrap().contains(&one));
        let (_, simple, _) = said(&["explain", code]);
        for part in ["summary", "meaning", "advice"] {
            assert!(simple.contains(one[part].as_str().unwrap()), "{simple}");
        }
    }
    let pasted = json(&["explain", "[Page-Id]", "-w", "json"]);
    assert_eq!(pasted["code"], "page-id");
}

#[test]
fn findings_and_messages_have_one_layout() {
    let labels = |question| {
        let (_, stdout, _) = said(&["explain", question]);
        let lines = stdout.lines().filter(|line| !line.starts_with(' '));
        Vec::from_iter(lines.map(|line| line.split(':').next().unwrap())).join(", ")
    };
    assert_eq!(labels("page-id"), "page-id, severity, consequence, cause, what to do, commands");
    assert_eq!(labels("compacted-end"), "compacted-end, severity, consequence, cause, what to do");
    assert_eq!(labels("walpb: crc mismatch"), "message, cause, what to do, commands");
}

#[test]
fn an_unknown_code_gets_suggestions() {
    let (exit, stdout, stderr) = said(&["explain", "multiple-reference"]);
    assert_eq!((exit, stdout.as_str()), (Some(2), ""));
    assert!(stderr.contains("'multiple-references'") && !stderr.contains("wal-"), "{stderr}");
    let (_, words, _) = said(&["completion", "bash", "--", "etcdsnap", "explain", ""]);
    assert!(Code::ALL.iter().all(|code| words.contains(code.as_str())), "{words}");
}

#[test]
fn findings_have_their_code_and_the_explain_hint_appears_once() {
    let dir = unpack("clean-36");
    let path = changed(dir.path());
    let (exit, stdout, stderr) = said(&["verify", "--verbose", text(&path), text(&path)]);
    assert_eq!((exit, stderr.as_str()), (Some(1), OFFER), "{stdout}");
    assert_eq!(stdout.matches(" [digest]\n").count(), 2, "{stdout}");
    assert_eq!(said(&["verify", text(&path)]).2, "");
    let (_, _, stderr) = said(&["verify", "--verbose", "-q", text(&path)]);
    assert_eq!(stderr, "");
    let (_, _, stderr) = said(&["verify", "--verbose", "-w", "json", text(&path)]);
    assert_eq!(stderr, "");
    let (_, _, stderr) = said(&["verify", "--verbose", text(&dir.path().join("snapshot.db"))]);
    assert_eq!(stderr, "", "nothing was found");
    let out = dir.path().join("out.db");
    let (exit, _, stderr) = said(&["save", "--verbose", text(&path), text(&out)]);
    assert_eq!(exit, Some(1));
    assert!(
        stderr.starts_with("error: ")
            && stderr.contains(" [digest]\n")
            && stderr.matches(OFFER).count() == 1,
        "{stderr}"
    );
}

#[test]
fn check_prints_bbolts_lines_unchanged_and_lists_the_codes_at_the_end() {
    let dir = case("fuzz-meta-header");
    let path = dir.path().join("p0-id7.db");
    let (exit, stdout, stderr) = said(&["check", text(&path)]);
    let theirs =
        "assertion failed: Page expected to be: 0, but self identifies as 7\n1 errors found\n";
    assert_eq!((exit, stdout.as_str()), (Some(1), theirs));
    assert!(stderr.starts_with("finding codes: meta-header; "), "{stderr}");
    assert_eq!(said(&["check", "-q", text(&path)]).2, "");
    let (_, table, _) = said(&["check", "-w", "table", text(&path)]);
    assert!(table.contains("meta-header"), "{table}");
}

/// Servers and `etcdutl hashkv` can read such a file. Only bbolt's check rejects it.
#[test]
fn a_wrong_meta_page_header_does_not_hide_keys() {
    let dir = case("fuzz-meta-header");
    let path = dir.path().join("p0-id7.db");
    let restored = dir.path().join("restored");
    assert_eq!(said(&["restore", text(&path), "--data-dir", text(&restored)]).0, Some(0));
    let keys = |path: &Path| -> Value { json(&["keys", text(path), "-w", "json"]) };
    assert_eq!(keys(&path)["kvs"], keys(&restored)["kvs"]);
    assert_eq!(said(&["hashkv", text(&path)]).0, Some(0));
    let (exit, stdout, stderr) = said(&["status", text(&path)]);
    assert!(exit == Some(1) && !stdout.is_empty() && stderr.contains("[meta-header]"), "{stderr}");
}

#[test]
fn a_message_is_recognised_in_every_form_of_a_log() {
    for (line, id) in [
        ("snapshot file doesn’t exist", "db-behind-snapshot"),
        (
            "panic: freepages: failed to get all\n  reachable pages (page 7: multiple references)",
            "page-tree",
        ),
        ("Error: etcdserver: mvcc: database space exceeded", "quota"),
        (
            "Dec 28 11:26:26 cp1 etcd[7]: 2026-12-28 11:26:26.355883 C | etcdmain: walpb: crc mismatch",
            "wal-checksum",
        ),
        (
            r#"{"log":"{\"error\":\"version \\\"3.7.0\\\" is not supported\"}\n"}"#,
            "storage-version",
        ),
        ("SIGBUS", "db-cut"),
    ] {
        let found = json(&["explain", line, "-w", "json"]);
        assert_eq!(found["messages"][0]["id"], id, "{line}");
        assert!(said(&["explain", line]).1.contains(found["commands"][0].as_str().unwrap()));
    }
}

#[test]
fn a_log_gives_each_message_once_and_the_latest_first() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let lines = [
        &b"walpb: crc mismatch"[..],
        &[0xff; 9],
        &vec![b'x'; 1_100_000],
        b"database space exceeded",
        b"crc mismatch",
    ];
    fs::write(&log, lines.join(&b'\n')).unwrap();
    let mut explain = etcdsnap_command();
    let ran = explain.args(["explain", "-", "-w", "json"]).stdin(log.reopen().unwrap()).output();
    let found: Value = serde_json::from_slice(&ran.unwrap().stdout).unwrap();
    let each = found["messages"].as_array().unwrap().iter();
    let each = Vec::from_iter(
        each.map(|one| format!("{} {} {}", one["id"], one["lines"], one["lastLine"])),
    );
    assert_eq!(each, [r#""wal-checksum" 2 5"#, r#""quota" 1 4"#]);
}

#[test]
fn unknown_text_gets_doctor() {
    for text in ["ready to serve client requests", "bash: ./run: permission denied"] {
        let (exit, stdout, _) = said(&["explain", text]);
        assert!(
            exit == Some(2) && stdout.ends_with("\nnext: etcdsnap doctor DATA-DIR\n"),
            "{stdout}"
        );
    }
}

/// The page keeps its introduction; the rest is generated. Messages with the same advice share a section.
#[test]
fn the_manual_lists_the_messages_of_the_table() {
    let page =
        fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/etcd-messages.md"))
            .unwrap();
    let mut wanted = page.split("\n## ").next().unwrap().to_owned();
    let all = json(&["explain", "--messages", "-w", "json"]);
    let word = |one: &Value, name: &str| one[name].as_str().unwrap().to_owned();
    let each = |list: &Value, between: &str| {
        let list = list.as_array().unwrap().iter();
        Vec::from_iter(list.map(|it| format!("`{}`", it.as_str().unwrap()))).join(between)
    };
    let cause = |one: &Value| match each(&one["variants"], ", ").as_str() {
        "" => word(one, "cause"),
        variants => format!("{} Also recognised: {variants}.", word(one, "cause")),
    };
    let mut left = Vec::from_iter(all.as_array().unwrap());
    while let Some(&first) = left.first() {
        let same: Vec<&Value>;
        (same, left) = left
            .into_iter()
            .partition(|one| ["advice", "commands"].iter().all(|name| one[name] == first[name]));
        wanted += &format!("\n## {}", word(first, "text"));
        if same.len() == 1 {
            wanted += &format!("\n\n{}\n", cause(first));
        } else {
            wanted += ", and related messages\n\n";
            wanted.extend(
                same.iter().map(|one| format!("- **`{}`**: {}\n", word(one, "text"), cause(one))),
            );
        }
        wanted += &format!(
            "\n{}\n\nCommands: {}\n",
            word(first, "advice"),
            each(&first["commands"], ", ")
        );
    }
    crate::support::golden::assert_golden("../../docs/reference/etcd-messages.md", &wanted);
}
