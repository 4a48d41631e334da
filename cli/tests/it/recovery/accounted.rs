//! The ledger of `recover` and `doctor`, on files of real clusters. Guards against exit code 0 without a proof, and against false
//! alarms. `record.json` in each case is what the clients saw.

use std::{fs, path::Path};

use serde_json::{Value, json};

use crate::{
    inspect::crashed::codes,
    inspect::facts::case,
    recovery::histories::append_put,
    recovery::recover::{NOTHING_LEFT_OUT, TOO_FEW_MEMBERS, said, shown, values},
};

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Recovers `paths` in both orders, and requires the record's state.
pub fn gives_the_record(dir: &Path, paths: &str, code: i32) -> Value {
    let record: Value =
        serde_json::from_slice(&fs::read(dir.join("record.json")).unwrap()).unwrap();
    let reversed = Vec::from_iter(paths.rsplit(' ')).join(" ");
    let [_, written] = [&reversed, paths].map(|paths| {
        let written = said(dir, &format!("recover {paths} --all-members out"), code);
        let out = written["restored"][0]["dataDir"].as_str().unwrap();
        assert_eq!(json!(values(&dir.join(out))), record["keys"], "{paths}");
        assert!(written["revision"].as_i64() > record["revision"].as_i64(), "{written}");
        let (leases, auth) =
            (said(dir, &format!("leases {out}"), 0), said(dir, &format!("auth {out}"), 0));
        let id =
            |lease: &Value| json!(i64::from_str_radix(lease["id"].as_str().unwrap(), 16).unwrap());
        assert_eq!(
            Vec::from_iter(list(&leases["leases"]).iter().map(id)),
            list(&record["leases"]),
            "{paths}"
        );
        assert_eq!(
            Vec::from_iter(list(&auth["users"]).iter().map(|it| it["name"].clone())),
            list(&record["users"]),
            "{paths}"
        );
        fs::remove_dir_all(dir.join("out")).unwrap();
        written
    });
    written
}

/// The lines of a ledger that forbid exit code 0.
fn open(answer: &Value) -> Vec<&Value> {
    let is_open = |line: &&Value| line["status"] == "unknown" || line["status"] == "left-out";
    list(&answer["recovery"]["ledger"]).iter().filter(is_open).collect()
}

#[test]
fn a_damaged_input_is_named_and_its_revisions_are_passed() {
    let dir = case("damaged-tail-counts-as-nothing");
    let dir = dir.path();
    shown(dir, "convert last.db last.db.zst", 0);
    fs::write(dir.join("stump.zst"), &fs::read(dir.join("last.db.zst")).unwrap()[..300]).unwrap();
    for damaged in ["cp1", "cutoff.db", "stump.zst"] {
        let written =
            said(dir, &format!("recover {damaged} last.db --all-members out-{damaged}"), 1);
        assert!(written["revision"].as_i64() > Some(1_000_000_000_000), "{written}");
        let [line] = open(&written)[..] else { panic!("{written}") };
        assert!(line["input"] == damaged && line["writes"].is_null(), "{line}");
        let found = said(dir, &format!("doctor {damaged} last.db"), 1);
        assert_eq!(found["recovery"]["ledger"], written["recovery"]["ledger"]);
        assert_eq!(found["verdict"], "recoverable-with-loss");
    }
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn two_histories_without_a_common_entry_are_refused_with_the_loss_of_each() {
    for (name, paths, keys) in [
        ("dir-from-before-restore-wins", "cp1 cp1.dead last.db", 126),
        ("same-id-never-compared", "cp1.first cp1.second", 44),
    ] {
        let dir = case(name);
        let dir = dir.path();
        if dir.join("cp1.dead").exists() {
            // As it is, the old dir has no write beyond the backup.
            gives_the_record(dir, paths, 0);
            assert!(!shown(dir, &format!("doctor {paths}"), 1).contains("systemctl start"));
            append_put(&dir.join("cp1.dead/member/wal"), b"late");
        }
        let found = said(dir, &format!("recover {paths} --all-members out"), 1);
        assert!(codes(&found).contains(&"two-histories") && !dir.join("out").exists(), "{found}");
        let choices = list(&found["choices"]);
        let loses = |choice: &Value| {
            list(&choice["ledger"]).iter().any(|it| it["keysWritten"].as_u64() > Some(0))
        };
        assert!(choices.len() == 2 && choices.iter().all(loses), "{found}");
        let right = choices.iter().find(|choice| choice["keys"] == keys).unwrap();
        let right =
            Vec::from_iter(list(&right["paths"]).iter().filter_map(Value::as_str)).join(" ");
        assert!(
            found["next"].to_string().contains(&format!("\"etcdsnap doctor {right}\"")),
            "{found}"
        );
        gives_the_record(dir, &right, 0);
    }
}

#[test]
fn an_older_copy_shows_a_flipped_value() {
    let dir = case("older-copy-has-right-value");
    for paths in ["cp1.bak cp1", "cp1 cp1.bak"] {
        let told = shown(dir.path(), &format!("recover {paths} --all-members out"), 1);
        assert!(told.contains("1 key (/bank/limit)"), "{told}");
        assert!(!told.contains("diff cp1 cp1\n"), "{told}");
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_repeated_value_does_not_hide_a_restored_log() {
    let dir = case("restored-log-repeats-a-value");
    assert_eq!(gives_the_record(dir.path(), "cp1 last.db", 0)["keys"], 99);
    gives_the_record(dir.path(), "cp1 last.db --restored-with-bump=1000000000", 0);
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn users_and_leases_are_writes() {
    let dir = case("newer-users-same-revision");
    for paths in ["cp3 arch", "mon.db tue.db", "cp3 tue.db", "mon.db arch cp3 tue.db"] {
        gives_the_record(dir.path(), paths, NOTHING_LEFT_OUT);
    }
}

#[test]
fn deletions_of_a_prefix_are_writes() {
    let dir = case("prefix-delete-not-counted");
    let written = said(dir.path(), "recover cp1 --all-members out", 1);
    let [line] = open(&written)[..] else { panic!("{written}") };
    assert_eq!((&line["entries"], &line["keysWritten"]), (&json!([53, 57]), &json!(32)));
    assert_eq!(written["recovery"]["leftOut"][0]["entries"], line["entries"]);
    for line in ["recover cp1 --output out.db", "doctor cp1"] {
        let ran = crate::recovery::recover::run(dir.path(), line);
        let told = String::from_utf8([ran.stdout, ran.stderr].concat()).unwrap();
        assert_eq!(
            (told.matches("53 to 57").count(), told.matches("offset 0x13e8").count()),
            (1, 1),
            "{told}"
        );
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn the_entry_that_a_forced_start_overrode_is_kept_or_named() {
    let dir = case("forced-entry-dropped");
    let dir = dir.path();
    assert_eq!(gives_the_record(dir, "cp1", 0)["keys"], 69);
    gives_the_record(dir, "cp1 last.db nodb", 0);
    assert_eq!(said(dir, "save --data-dir cp1 s.db", 0)["keys"], 69);
    assert_eq!(
        open(&said(dir, "recover nodb --all-members out", 1))[0]["entries"],
        json!([110, 110])
    );

    let dir = case("forced-entry-unnamed");
    let told = shown(dir.path(), "recover cp1 --all-members out", 1);
    assert!(
        told.contains("left out: 1 write in entry 60 of cp1, affecting 1 key (/jobs/last)"),
        "{told}"
    );
    assert_eq!(told.matches("/jobs/last").count(), 1, "{told}");
}

#[test]
fn an_earlier_history_of_an_archive_is_named_with_its_folder() {
    let dir = case("archive-newest-history-is-empty");
    let dir = dir.path();
    let written = said(dir, "recover a --all-members out", 1);
    let [line] = open(&written)[..] else { panic!("{written}") };
    assert_eq!((&line["revisions"][1], &line["keysWritten"]), (&json!(201), &json!(200)));
    let folder = line["path"].as_str().unwrap();
    assert_eq!(said(dir, &format!("recover {folder} --all-members first"), 0)["keys"], 200);
    assert!(!shown(dir, "doctor a", 1).contains("every write"));
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn nights_without_a_loss_raise_no_alarm() {
    for (name, paths) in [
        ("false-loss-newer-backup", "cp3 new.db"),
        ("archive-with-a-gap", "cp1 archd"),
        ("archive-with-a-gap", "cp3.early archd"),
        ("empty-second-history", "cp1 cp2 cp3 last.db"),
        ("snapfiles-deleted-34", "cp1"),
    ] {
        let dir = case(name);
        let written = gives_the_record(dir.path(), paths, NOTHING_LEFT_OUT);
        assert_eq!(written["recovery"]["bumpRevision"], 1_000_000_000, "{name}");
        for path in paths.split(' ') {
            let has_line = |line: &Value| line["input"] == path && line["status"] == "contained";
            assert!(list(&written["recovery"]["ledger"]).iter().any(has_line), "{path}: {written}");
        }
        let told =
            shown(dir.path(), &format!("recover {paths} --all-members out"), NOTHING_LEFT_OUT);
        assert!(!told.contains("left out:") && !told.contains("recover a new"), "{told}");
        let told = String::from_utf8(
            crate::recovery::recover::run(dir.path(), &format!("doctor {paths}")).stdout,
        )
        .unwrap();
        assert!(
            told.starts_with("RECOVERABLE: ") && !told.contains("no longer a member"),
            "{told}"
        );
        assert!(!(told.contains("do not start it") && told.contains("cp3: HEALTHY")), "{told}");
    }
}

#[test]
fn a_gap_that_nothing_fills_is_left_out() {
    let dir = case("archive-with-a-gap");
    let written = said(dir.path(), "recover archd --all-members out", 1);
    assert_eq!(open(&written)[0]["entries"], json!([110, 184]));
}

#[test]
fn a_bump_adds_no_key() {
    let dir = case("bump-counts-a-key");
    let dir = dir.path();
    assert_eq!(
        said(dir, "recover data --bump-revision 1000000000 --output r.db", TOO_FEW_MEMBERS)["keys"],
        101
    );
    assert_eq!(said(dir, "info r.db", 0)["totalKey"], 101);
    shown(dir, "convert r.db r.db.zst", 0);
    assert_eq!(said(dir, "info r.db.zst", 0)["totalKey"], 101);
    assert_eq!(said(dir, "recover r.db.zst --all-members new", 0)["recovery"]["keys"], 101);
}

#[test]
fn each_stray_file_has_a_line() {
    let dir = case("newer-users-same-revision");
    let dir = dir.path();
    fs::write(dir.join("cp3/member/notes.txt"), "call Bert").unwrap();
    fs::create_dir(dir.join("cp3/member/old")).unwrap();
    fs::rename(dir.join("mon.db"), dir.join("cp3/member/old/mon.db")).unwrap();
    let written = said(dir, "recover cp3 --output s.db", TOO_FEW_MEMBERS);
    let statuses =
        list(&written["recovery"]["ledger"]).iter().map(|line| line["status"].as_str().unwrap());
    assert_eq!(Vec::from_iter(statuses), ["contained", "contained", "companion", "contained"]);
    fs::write(dir.join("cp3/member/snap/db.bak"), [7; 20_000]).unwrap();
    assert_eq!(open(&said(dir, "recover cp3 --output s.db", 1))[0]["status"], "unknown");
    fs::rename(dir.join("tue.db"), dir.join("cp3/member/snap/db.bak")).unwrap();
    let told = shown(dir, "recover cp3 --output s.db", 1);
    assert!(told.contains("db.bak") && told.contains("user anna"), "{told}");
    assert!(!shown(dir, "doctor cp3 --verbose", 1).contains("rm -r -- cp3/member/snap/db.bak"));
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn the_first_line_and_the_exit_code_agree_with_the_rest() {
    let dir = case("quorum-committed-37");
    let dir = dir.path();
    assert!(
        shown(dir, "doctor n1/member/snap/db", 1)
            .starts_with("RECOVERABLE-WITH-POSSIBLE-LOSS: later writes may be missing")
    );
    assert!(
        shown(dir, "recover n1 --rev 5 --data-dir past", 0)
            .contains("without the later writes, as requested")
    );
    let past = said(dir, "recover n1 --rev 5 --bump-revision 100 --output past.db", 0);
    assert_eq!(past["revision"].as_i64(), past["recovery"]["revision"].as_i64().map(|it| it + 100));
    assert_eq!(values(&dir.join("past.db")), values(&dir.join("past")));
    let dir = case("disk-full-at-wal-cut");
    let dir = dir.path();
    for name in ["cp1", "cp2", "cp3"] {
        fs::write(dir.join(name).join("member/snap/db"), [7; 20_000]).unwrap();
    }
    let told = shown(dir, "doctor cp1 cp2 cp3", 1);
    assert!(
        told.contains("3 of 3 voters can start after the damaged files are moved away")
            && !told.contains("intact"),
        "{told}"
    );
}

#[test]
fn a_segment_that_ends_before_the_db_shows_its_damage_and_no_step_hides_it() {
    let dir = case("flipped-value-log-complete");
    let dir = dir.path();
    crate::backup::parts::sh(
        dir,
        "head -c 20000 cp1/member/wal/*.wal > cp1/old.wal; rm cp1/member/wal/*.wal",
    );
    let answer = said(dir, "recover cp1 --output o.db", 1);
    assert!(
        answer["recovery"]["ledger"].to_string().contains("contradicts this WAL segment"),
        "{answer}"
    );
    let steps = answer["settle"].as_array().unwrap().iter().map(|it| &it["command"]);
    assert_eq!(Vec::from_iter(steps), ["etcdsnap doctor cp1 COPY"]);
}

#[test]
fn entries_may_be_applied_twice_if_the_previous_commit_is_lost() {
    let dir = case("stale-root-lost-meta");
    let answer = said(dir.path(), "recover data --output o.db", 1);
    assert!(answer["recovery"]["ledger"].to_string().contains("those entries twice"), "{answer}");
}

#[test]
fn revision_zero_is_the_same_as_no_flag() {
    let dir = case("revision-zero");
    let line = "recover n1 --all-members new --dry-run";
    let [plain, zero] = [line.to_owned(), format!("{line} --rev 0")].map(|line| {
        let output = crate::recovery::recover::run(dir.path(), &line);
        (output.status.code(), String::from_utf8(output.stdout).unwrap())
    });
    assert!(plain.1.contains("other members may have later writes"), "{plain:?}");
    assert_eq!((zero.0, zero.1.lines().next()), (plain.0, plain.1.lines().next()));
}

#[test]
fn a_suggestion_changes_the_input_and_not_a_name_that_equals_it() {
    let dir = case("suggestion-rewrites-flag");
    let dir = dir.path();
    fs::create_dir_all(dir.join("cp1/var/lib")).unwrap();
    fs::rename(dir.join("copy"), dir.join("cp1/var/lib/etcd")).unwrap();
    let url = "http://127.0.0.1:2380";
    let flags = format!("--initial-cluster cp1={url} --initial-advertise-peer-urls {url}");
    let refusal = shown(dir, &format!("restore cp1 --name cp1 --data-dir new {flags}"), 2);
    let next = refusal.lines().find_map(|line| line.strip_prefix("next: etcdsnap ")).unwrap();
    assert!(next.starts_with("restore cp1/var/lib/etcd --name cp1 "), "{next}");
    shown(dir, next, 0);
}
