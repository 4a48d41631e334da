//! `--salvage` on the commands that only print. Guards against a refusal without a way on, against an answer that hides what it
//! lacks, and against a change that the member never made.

use std::{
    fs,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

use serde_json::{Value, json};

use crate::{
    inspect::facts::{case, state, unpack},
    recovery::recover::{run, said, shown},
};

const DB: &str = "data/member/snap/db";
const PAGE_BYTES: u64 = 4096;
const ABSENT: &str = "anything absent from this output may still have existed";

/// A member of Kubernetes at revision 596, whose WAL begins at entry 293 and whose history is compacted to 572.
fn old_member() -> tempfile::TempDir {
    case("wrong-client-named")
}

/// Pages of that member's db.
mod page {
    /// The leaf with the revisions 148 to 151, which are older than the WAL.
    pub const OLD_LEAF: u64 = 40;
    /// The leaf with the revisions 577 and 578.
    pub const NEW_LEAF: u64 = 57;
    /// The only branch page of the bucket `key`.
    pub const BRANCH: u64 = 65;
    pub const ROOT: u64 = 66;
}

fn open(file: PathBuf) -> fs::File {
    fs::File::options().write(true).open(file).unwrap()
}

fn zero(file: PathBuf, pages: &[u64]) {
    let file = open(file);
    for page in pages {
        file.write_all_at(&[0; PAGE_BYTES as usize], page * PAGE_BYTES).unwrap();
    }
}

fn stdout(dir: &Path, line: &str) -> String {
    String::from_utf8(run(dir, line).stdout).unwrap()
}

/// Runs `line`, which must fail, and returns the command that it prints.
fn printed_command(dir: &Path, line: &str) -> String {
    let refused = run(dir, line);
    let text = String::from_utf8(refused.stderr).unwrap();
    assert!(!refused.status.success(), "{line}: {text}");
    let next = text.lines().find_map(|line| line.strip_prefix("next: etcdsnap "));
    let next = next.unwrap_or_else(|| panic!("{line}: {text}"));
    assert!(next.ends_with(" --salvage"), "{next}");
    next.to_owned()
}

/// The revision, kind, key and value of each change that a `log` prints.
fn changes(dir: &Path, line: &str) -> Vec<Value> {
    let change = |line: &str| {
        let change: Value = serde_json::from_str(line).unwrap();
        json!([change["revision"], change["type"], change["key"], change["value"]])
    };
    stdout(dir, &format!("{line} -w json")).lines().map(change).collect()
}

fn without(mut changes: Vec<Value>, lost: std::ops::RangeInclusive<i64>) -> Vec<Value> {
    changes.retain(|change| !lost.contains(&change[0].as_i64().unwrap()));
    changes
}

/// Each command with a part of its right answer.
const QUESTIONS: [(&str, &str); 17] = [
    ("keys data /registry/deployments/", "/registry/deployments/shop/limits\n"),
    ("get data /registry/configmaps/shop/payments --keys-only", "/shop/payments\n"),
    ("history data /registry/deployments/shop/limits", "577/0 "),
    ("log data --from 577 --to 578", "put /registry/deployments/shop/env "),
    ("diff data --from 576 --to 577", "~ /registry/deployments/shop/limits "),
    ("find data -F pay.example", "payments: data.endpoint: https://pay.example"),
    ("top data", "/registry/deployments/"),
    ("kube get data cm/payments -n shop -o yaml", "endpoint: https://pay.example"),
    ("kube history data deployment/limits -n shop", "revision 577"),
    ("kube audit data -n shop", "\"name\":\"limits\""),
    ("kube deleted data events -n shop", "web.5"),
    ("kube diff data --from 576 --to 577", "limits"),
    ("kube top data", "deployments.apps"),
    ("kube certs data -o json", "\"certificates\""),
    ("kube encryption data", "configmaps"),
    ("kube who-can data get secrets -n shop", "system:masters"),
    ("kube can-i data ann get secrets --group system:masters", "yes\n"),
];

#[test]
#[ignore = "slow: runs in the extended checks"]
fn each_refusal_prints_a_command_that_answers_and_changes_nothing() {
    let dir = old_member();
    let dir = dir.path();
    zero(dir.join(DB), &[page::OLD_LEAF]);
    let before = state(dir);
    for (line, answer) in QUESTIONS {
        let salvaged = run(dir, &printed_command(dir, line));
        let [text, notes] =
            [salvaged.stdout, salvaged.stderr].map(|it| String::from_utf8(it).unwrap());
        // For `find`, exit code 1 means that the text is absent.
        let code = if line.starts_with("find") { 2 } else { 1 };
        assert_eq!(salvaged.status.code(), Some(code), "{line}: {notes}");
        assert!(text.contains(answer), "{line}: {text}");
        assert!(notes.contains("damage: page 40 of the db cannot be read"), "{line}: {notes}");
        assert!(notes.contains(ABSENT), "{line}: {notes}");
    }
    assert!(state(dir) == before, "the evidence has changed");
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn the_flag_changes_nothing_for_an_intact_input() {
    let dir = old_member();
    // The list of certificates has the current time.
    for (line, _) in QUESTIONS.iter().filter(|(line, _)| !line.contains("certs")) {
        let [plain, salvaged] =
            ["", " --salvage"].map(|flag| run(dir.path(), &format!("{line}{flag}")));
        assert_eq!((plain.status, plain.stdout), (salvaged.status, salvaged.stdout), "{line}");
    }
}

#[test]
fn a_purged_wal_supplies_the_records_that_it_still_has() {
    let dir = old_member();
    let dir = dir.path();
    let intact = changes(dir, "log data");
    zero(dir.join(DB), &[page::NEW_LEAF]);
    assert_eq!(changes(dir, &printed_command(dir, "log data")), intact);
    let losses = json!([{"path": "data", "complete": true, "lostPages": 1, "missingRevisions": [], "recordsFromWal": 2, "replayedAfter": null}]);
    assert_eq!(said(dir, "keys data --salvage", 1)["losses"], losses);
    assert!(!shown(dir, "keys data --salvage", 1).contains(ABSENT));
}

#[test]
fn a_db_alone_names_its_missing_revisions_and_keeps_the_earlier_ones() {
    let dir = old_member();
    let dir = dir.path();
    let (intact, earlier) =
        (changes(dir, "log data"), stdout(dir, "get data / --prefix --rev 574 --hex"));
    zero(dir.join(DB), &[page::NEW_LEAF]);
    assert_eq!(
        changes(dir, &printed_command(dir, &format!("log {DB} --no-wal"))),
        without(intact, 577..=578)
    );
    assert_eq!(
        stdout(dir, &format!("get {DB} / --prefix --rev 574 --hex --salvage --no-wal")),
        earlier
    );
    let answer =
        said(dir, &format!("history {DB} /registry/deployments/shop/limits --salvage --no-wal"), 1);
    assert_eq!(answer["compactRevision"], 572);
    assert_eq!(answer["losses"][0]["missingRevisions"], json!([[577, 578]]));
    assert_eq!(answer["losses"][0]["complete"], false);
    assert_eq!(answer["inputFindings"][0]["code"], "salvaged");
    let text = shown(dir, &format!("keys {DB} --salvage --quiet --no-wal"), 1);
    assert!(text.contains("the records from revisions 577 to 578 are lost"), "{text}");
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn a_lost_branch_root_or_pair_of_meta_pages_costs_no_record() {
    for pages in [&[page::BRANCH][..], &[page::ROOT], &[0, 1]] {
        let dir = old_member();
        let dir = dir.path();
        let intact = changes(dir, "log data");
        zero(dir.join(DB), pages);
        for input in ["data", DB] {
            let line = format!("log {input} --salvage");
            assert_eq!(changes(dir, &line), intact, "{pages:?}");
            assert!(shown(dir, &line, 1).contains(ABSENT), "{pages:?}");
        }
        assert_eq!(printed_command(dir, "log data"), "log data --salvage");
    }
}

#[test]
fn a_cut_db_gives_no_change_a_wrong_revision() {
    let dir = old_member();
    let dir = dir.path();
    let intact = changes(dir, "log data");
    for (pages, least) in [(66, 227), (49, 170), (30, 100)] {
        open(dir.join(DB)).set_len(pages * PAGE_BYTES).unwrap();
        let found = changes(dir, &printed_command(dir, "log data"));
        let wrong = Vec::from_iter(found.iter().filter(|change| !intact.contains(change)));
        assert!(wrong.is_empty() && found.len() >= least, "{pages}: {} {wrong:?}", found.len());
        assert!(shown(dir, "keys data --salvage", 1).contains("damage: the file ends at "));
    }
}

#[test]
fn nothing_is_said_to_be_absent_from_a_db_with_holes() {
    let dir = old_member();
    let dir = dir.path();
    zero(dir.join(DB), &[page::OLD_LEAF]);
    for (line, words) in [
        ("history data /none", "no record of this key in the readable data"),
        ("kube get data cm/none", "not found in the readable data"),
        ("kube history data cm/none", "found in the readable data"),
        ("kube certs data -n none", "(the input is damaged, and at most part of it can be read)"),
        ("get data /none", ABSENT),
    ] {
        let text = shown(dir, &format!("{line} --salvage"), 1);
        assert!(text.contains(words), "{line}: {text}");
    }
    // As in grep, exit code 1 without a match would mean that the text is not there.
    shown(dir, "find data -F no-such-text --salvage", 2);
}

#[test]
fn the_wal_of_a_damaged_member_shows_a_change_from_before_the_compaction() {
    let dir = old_member();
    let dir = dir.path();
    zero(dir.join(DB), &[page::OLD_LEAF]);
    let line = printed_command(dir, "kube history data cm/payments -n shop --past");
    let text = shown(dir, &line, 1);
    assert!(text.contains("https://elsewhere.example → https://pay.example"), "{text}");
    assert!(text.contains("revision 517: configmaps shop/payments changed by kubectl-edit"));
    open(dir.join(DB)).set_len(0).unwrap();
    let text = shown(dir, &line, 1);
    assert!(
        text.contains("entry 522: configmaps shop/payments changed (outcome unknown)")
            && text.contains("no record in the db"),
        "{text}"
    );
}

#[test]
fn a_complete_wal_gives_the_whole_answer_and_the_exit_code_still_shows_the_damage() {
    let dir = unpack("kube-36");
    let dir = dir.path();
    let intact = changes(dir, "log data");
    for pages in [&[100, 101, 102][..], &[0, 1]] {
        zero(dir.join(DB), pages);
        assert_eq!(changes(dir, "log data --salvage"), intact);
        assert_eq!(said(dir, "keys data --salvage", 1)["rebuilt"]["entries"], json!([1, 817]));
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_damaged_snapshot_answers_whether_or_not_it_is_compressed() {
    let dir = unpack("kube-36");
    let dir = dir.path();
    let intact = changes(dir, "log snapshot.db");
    shown(dir, "convert snapshot.db cut.db.zst", 0);
    let mut whole = said(dir, "keys cut.db.zst --salvage", 0);
    assert_eq!(whole.as_object_mut().unwrap().remove("coverage").unwrap()[0]["gaps"], json!([]));
    assert_eq!(whole, said(dir, "keys snapshot.db", 0));
    let cut = open(dir.join("cut.db.zst"));
    cut.set_len(cut.metadata().unwrap().len() * 3 / 4).unwrap();
    let found = changes(dir, &printed_command(dir, "log cut.db.zst"));
    assert!(
        found.len() > 400 && found.iter().all(|change| intact.contains(change)),
        "{}",
        found.len()
    );
    assert!(shown(dir, "keys cut.db.zst --salvage", 1).contains(" may be lost"));

    fs::copy(dir.join("snapshot.db"), dir.join("bad.db")).unwrap();
    zero(dir.join("bad.db"), &[101, 102]);
    assert_eq!(changes(dir, &printed_command(dir, "log bad.db")), without(intact, 273..=276));
    assert!(shown(dir, "keys bad.db --salvage", 1).contains("the SHA-256 checksum does not match"));
    let compared = said(dir, &printed_command(dir, "diff data bad.db"), 1);
    assert_eq!(compared["losses"][0]["path"], "bad.db");
}

#[test]
fn the_commands_that_write_or_serve_neither_take_nor_suggest_the_flag() {
    let dir = old_member();
    let dir = dir.path();
    zero(dir.join(DB), &[page::OLD_LEAF]);
    for line in ["save data out.db", "compact data out.db", "restore data", "kube export data out"]
    {
        assert!(!shown(dir, line, 1).contains("--salvage"), "{line}");
    }
    for line in ["put-back data", "save data out.db", "serve data", "kube export data out"] {
        let text = shown(dir, &format!("{line} --salvage"), 2);
        assert!(text.contains("unexpected argument '--salvage'"), "{line}: {text}");
    }
}

const INCIDENT_DB: &str = "kubernetes/member/snap/db";
const CONFIG_MAP: &str = "kubernetes cm/configmap-0 -n shop --past --salvage";

/// A member of Kubernetes at revision 592 and entry 717, whose WAL begins at entry 224 and whose history is compacted to 389.
fn incident() -> tempfile::TempDir {
    case("purged-incidents")
}

fn incident_without_db() -> tempfile::TempDir {
    let dir = incident();
    fs::remove_file(dir.path().join(INCIDENT_DB)).unwrap();
    dir
}

/// Its WAL ends at entry 495.
fn incident_with_cut_wal() -> tempfile::TempDir {
    let dir = incident();
    let segment = "kubernetes/member/wal/0000000000000001-00000000000000e0.wal";
    open(dir.path().join(segment)).set_len(300_000).unwrap();
    dir
}

#[test]
#[ignore = "slow: runs in the gate"]
fn the_flag_loses_no_deleted_object_of_the_wal() {
    let names = |dir: &Path, flag: &str| {
        let answer = said(dir, &format!("kube deleted kubernetes cm -n shop {flag}"), 1);
        Vec::from_iter(answer["deleted"].as_array().unwrap().iter().map(|it| it["name"].clone()))
    };
    let dir = incident_without_db();
    assert_eq!(names(dir.path(), "").len(), 6);
    assert_eq!(names(dir.path(), "--salvage"), names(dir.path(), ""));
    let text = shown(dir.path(), &format!("kube get {CONFIG_MAP}"), 1);
    let advice = text.lines().find_map(|line| line.strip_prefix("if it was deleted: etcdsnap "));
    assert!(stdout(dir.path(), advice.unwrap()).contains("kind: ConfigMap"));

    let dir = incident();
    for pages in [100, 60, 20] {
        open(dir.path().join(INCIDENT_DB)).set_len(pages * PAGE_BYTES).unwrap();
        assert_eq!(names(dir.path(), "--salvage"), names(dir.path(), ""), "{pages}");
    }
}

#[test]
fn a_wal_that_ends_before_its_db_is_listed_before_the_later_records() {
    let dir = incident_with_cut_wal();
    let text = shown(dir.path(), &format!("kube history {CONFIG_MAP}"), 1);
    let places = text.lines().filter_map(|line| line.split_once(": configmaps")?.0.split_once(' '));
    let places = Vec::from_iter(places.map(|(_, place)| place)).join(", ");
    assert!(places.starts_with("entry 228, entry 229, entry 299, "), "{places}");
    assert!(places.ends_with("revision 352, entry 467, revision 393, revision 427"), "{places}");
    assert!(text.contains("a change can appear twice"), "{text}");
    let tail = |flag| stdout(dir.path(), &format!("log kubernetes --salvage --tail 2 {flag}"));
    assert_eq!(tail("--past"), tail(""));
}

#[test]
fn a_state_that_several_entries_leave_open_is_not_blamed_on_the_first() {
    let dir = incident_with_cut_wal();
    let text = shown(dir.path(), &format!("kube get {CONFIG_MAP} --rev 254"), 1);
    assert!(text.contains("several WAL entries from 228 to 467"), "{text}");
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_period_ends_by_the_times_of_the_changes_if_its_revision_is_unknown() {
    for dir in [incident_without_db(), incident_with_cut_wal()] {
        let entries = |line: &str| {
            let answer = said(dir.path(), &format!("{line} --until 2026-12-31T11:37:17Z"), 1);
            let unproven = answer["unproven"].as_array().unwrap().iter();
            json!(Vec::from_iter(unproven.map(|it| &it["raftIndex"])))
        };
        let key = "kubernetes /registry/configmaps/shop/configmap-0 --past --salvage";
        for line in
            [format!("kube history {CONFIG_MAP}"), format!("history {key}"), format!("log {key}")]
        {
            assert_eq!(entries(&line), json!([228, 229, 299, 304]), "{line}");
        }
    }
}

#[test]
fn without_a_db_no_revision_is_a_number() {
    let dir = incident_without_db();
    for (line, pointers) in [
        ("keys kubernetes --salvage", &["/header/revision", "/losses/0/lostPages"][..]),
        ("history kubernetes /none --past --salvage", &["/revision", "/compactRevision"]),
        (&format!("kube history {CONFIG_MAP}"), &["/revision", "/compactRevision"]),
    ] {
        let answer = said(dir.path(), line, 1);
        for pointer in pointers.iter().chain(&["/losses/0/missingRevisions"]) {
            assert_eq!(answer.pointer(pointer), Some(&Value::Null), "{line}: {pointer}");
        }
        assert_eq!(answer["revisionCommitted"], Value::Null, "{line}");
    }
    assert_eq!(
        said(dir.path(), "find kubernetes shop --past --salvage", 2)["revision"],
        json!(null)
    );
}

#[test]
fn without_a_db_each_message_is_about_the_wal() {
    let dir = incident_without_db();
    let line = "kube history kubernetes cm -n shop";
    assert!(!shown(dir.path(), &format!("{line} --past"), 1).contains("`etcdsnap salvage`"));
    assert!(shown(dir.path(), &format!("{line} --salvage"), 1).contains("with --past"));
    let text = shown(dir.path(), &printed_command(dir.path(), &format!("{line} --past")), 1);
    assert!(text.contains("entry 228") && !text.contains("edit of the db"), "{text}");
}

#[test]
fn the_only_voter_has_no_uncommitted_entry_after_a_salvage() {
    let dir = incident();
    zero(dir.path().join(INCIDENT_DB), &[85]);
    let answer = said(dir.path(), "keys kubernetes --salvage --count-only", 1);
    assert_eq!(json!([answer["entriesUncommitted"], answer["revisionCommitted"]]), json!([0, 592]));
    assert!(!answer.to_string().contains("possibly uncommitted"), "{answer}");
}
