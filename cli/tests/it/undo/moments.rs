//! Kinds of inputs, moments and `--wal-dir`, in every combination. Guards against a state that has the mistake after its moment.

use std::fs;

use serde_json::Value;

use crate::{
    backup::parts::{restores, sh, told},
    inspect::facts::case,
    recovery::recover::{run, said, shown},
    support::sweep::amount,
};

/// The revisions 2 to 52 have put one key each by this time. Two seconds later, revision 53 deletes 50 of them.
const TIME: &str = "2026-12-28T04:29:30.075Z";

/// That life in each kind of input. `short` and `early.db` end at revision 49, and `holed` lacks the piece after that.
fn kinds() -> tempfile::TempDir {
    let dir = case("archive-before-with-wal-dir");
    for line in ["save a whole.db", "save a whole.db.zst", "save a early.db --to 52"] {
        shown(dir.path(), line, 0);
    }
    sh(dir.path(), "cp -r a short; rm short/*/log*/00000000005*; cp -r a holed; rm holed/*/log*/000000000052-*
        mkdir -p apart/member/snap; head -c -32 early.db > apart/member/snap/db; cp -r apart data; cp -r wal data/member
        for name in a short data; do tar czf $name.tgz $name; done");
    dir
}

#[test]
#[ignore = "slow: runs in the gate"]
fn every_command_reads_the_same_state_for_each_kind_and_moment() {
    const REFUSED: u64 = 0;
    let dir = kinds();
    let dir = dir.path();
    let moments = [
        String::new(),
        "--rev 20".into(),
        "--rev 52".into(),
        format!("--before {TIME}"),
        format!("--at {TIME}"),
    ];
    // The numbers of keys. Only an archive knows that the deletion came later.
    let table = [
        ("a", [1, 19, 51, 51, 51]),
        ("a --wal-dir wal", [1, 19, 51, 51, 51]),
        ("a.tgz", [1, 19, 51, 51, 51]),
        ("a.tgz --wal-dir wal", [1, 19, 51, 51, 51]),
        ("short", [48, 19, REFUSED, 48, 48]),
        ("short --wal-dir wal", [1, 19, 51, 48, 1]),
        ("short.tgz --wal-dir wal", [1, 19, 51, 48, 1]),
        ("whole.db", [1, 19, 51, REFUSED, REFUSED]),
        ("whole.db.zst", [1, 19, 51, REFUSED, REFUSED]),
        ("early.db", [48, 19, REFUSED, REFUSED, REFUSED]),
        ("early.db --wal-dir wal", [1, 19, 51, REFUSED, 1]),
        ("data", [1, 19, 51, REFUSED, 1]),
        ("data.tgz", [1, 19, 51, REFUSED, 1]),
        ("apart --wal-dir wal", [1, 19, 51, REFUSED, 1]),
    ];
    let mut wrong = Vec::new();
    // Seven divides neither the commands nor the moments, so every pair of them gets its turn.
    let mut turns = (0..amount(7, 1)).cycle();
    for (input, row) in table {
        let source = input.replace("--wal-dir", "--source-wal-dir");
        for (moment, right) in moments.iter().zip(row) {
            for (line, field) in [
                (format!("keys {input} --count-only"), "count"),
                (format!("status {input}"), "totalKey"),
                (format!("save {input} out.db --dry-run"), "keys"),
                (format!("restore {source} --data-dir out --dry-run"), "keys"),
                (format!("recover {input} --data-dir out --dry-run"), "keys"),
                (format!("recover {input} --output out.db --dry-run"), "keys"),
            ] {
                if turns.next() != Some(0) {
                    continue;
                }
                let ran = run(dir, &format!("{line} {moment} -w json"));
                let answer: Value = serde_json::from_slice(&ran.stdout).unwrap_or_default();
                let is_inexact = moment.contains(TIME) && right != 51;
                let is_right = match ran.status.code() {
                    Some(2) => right == REFUSED,
                    Some(1) if !(is_inexact && line.starts_with("recover")) => false,
                    _ => {
                        let is_told = ["moment-", "archive-gap"]
                            .iter()
                            .any(|code| answer.to_string().contains(code));
                        answer[field] == right && (is_told || !is_inexact)
                    }
                };
                let stderr = String::from_utf8_lossy(&ran.stderr);
                wrong.extend((!is_right).then(|| {
                    format!("{line} {moment}: {}, {}: {stderr}", ran.status, answer[field])
                }));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_wal_continues_an_archive_and_replaces_its_lost_piece() {
    let dir = kinds();
    let dir = dir.path();
    restores(dir, "a --source-wal-dir wal", (53, 1));
    shown(dir, "restore holed --data-dir r", 1);
    let mended = restores(dir, "holed --source-wal-dir wal", (53, 1));
    assert!(told(&mended, "archive-lost").contains("the WAL has these entries"), "{mended}");
    let log = |input: &str| {
        run(dir, &format!("log {input} -w json")).stdout.split(|it| *it == b'\n').count() - 1
    };
    assert_eq!(
        [
            log("short --wal-dir wal"),
            log(&format!("a --wal-dir wal --before {TIME}")),
            log("whole.db --rev 20")
        ],
        [101, 51, 19]
    );
}

#[test]
fn among_several_inputs_the_wal_belongs_to_the_data_dir() {
    let dir = kinds();
    let dir = dir.path();
    assert_eq!(said(dir, "recover short apart --wal-dir wal --data-dir r", 0)["keys"], 1);
    assert_eq!(said(dir, "diff a apart --wal-dir wal", 0)["equal"], 1);
    for archive in ["a", "a.tgz"] {
        let refusal =
            shown(dir, &format!("recover {archive} data --before {TIME} --data-dir back"), 2);
        assert!(
            refusal.contains("pass the continuous archive alone") && !dir.join("back").exists(),
            "{refusal}"
        );
        assert_eq!(
            said(dir, &format!("diff {archive} --from {TIME} --wal-dir wal"), 1)["removed"],
            50
        );
    }
}

#[test]
fn a_saved_moment_is_a_sound_snapshot_and_hides_no_damage() {
    let dir = kinds();
    let dir = dir.path();
    let right = said(dir, "hashkv whole.db --rev 20", 0);
    for (command, out) in [
        ("save whole.db", "1.db"),
        ("save data", "2.db.zst"),
        ("save a", "3.db"),
        ("compact data", "4.db"),
    ] {
        assert_eq!(said(dir, &format!("{command} {out} --rev 20"), 0)["revision"], 20);
        shown(dir, &format!("verify {out}"), 0);
        assert_eq!(said(dir, &format!("hashkv {out}"), 0)["hash"], right["hash"]);
    }
    let mut bytes = fs::read(dir.join("whole.db")).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(dir.join("whole.db"), bytes).unwrap();
    shown(dir, "save whole.db wrong.db --rev 20", 1);
}

#[test]
#[ignore = "slow: runs in the gate"]
fn what_has_no_revisions_needs_a_log_to_go_back() {
    let dir = kinds();
    let dir = dir.path();
    for command in ["leases", "auth", "members", "alarms", "info"] {
        for input in [
            &format!("a --before {TIME}"),
            "a.tgz --rev 52",
            "data --rev 52",
            "short --wal-dir wal --rev 52",
        ] {
            assert_eq!(
                said(dir, &format!("{command} {input}"), 0)["revisionCommitted"],
                52,
                "{command} {input}"
            );
        }
        for input in ["whole.db --rev 52", &format!("data --at {TIME}")] {
            assert!(shown(dir, &format!("{command} {input}"), 2).contains("no history of leases"));
        }
    }
}

#[test]
fn a_comparison_from_a_time_lists_every_change_that_may_be_later() {
    let dir = case("diff-from-time");
    let line = "diff from-a.db --from 2026-12-28T04:18:12Z";
    let text = shown(dir.path(), &format!("kube {line} -n orchard"), 1);
    assert!(["prices", "1 deleted", "uncertain"].iter().all(|it| text.contains(it)), "{text}");
    for line in [line, &format!("kube {line}")] {
        assert!(!told(&said(dir.path(), line, 1), "moment-uncertain").is_empty());
    }
}
