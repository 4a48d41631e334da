//! Inputs of many files. Guards against a part that no command looks at, while the exit code is 0.

use std::{fs, path::Path};

use serde_json::Value;

use crate::{
    inspect::facts::case,
    recovery::recover::{said, shown},
    support::program::guarded_command,
};

/// Runs a line of the shell in `dir`.
pub fn sh(dir: &Path, line: &str) {
    assert!(
        guarded_command("sh").args(["-ec", line]).current_dir(dir).status().unwrap().success(),
        "{line}"
    );
}

/// The messages of the findings about the input that have this `code`.
pub fn told(answer: &Value, code: &str) -> String {
    let all = answer["inputFindings"].as_array().into_iter().flatten();
    all.filter(|it| it["code"] == code).map(|it| it["message"].as_str().unwrap()).collect()
}

/// Restores `input` to `restored`, and checks its revision and the number of its keys.
pub fn restores(dir: &Path, input: &str, (revision, keys): (u64, u64)) -> Value {
    let _ = fs::remove_dir_all(dir.join("restored"));
    let answer = said(dir, &format!("restore {input} --data-dir restored --bump-revision 0"), 0);
    assert_eq!((&answer["revision"], &answer["keys"]), (&revision.into(), &keys.into()), "{input}");
    answer
}

#[test]
#[ignore = "slow: runs in the gate"]
fn the_deltas_that_came_during_a_compaction_are_applied() {
    let dir = case("gardener-compacted");
    let dir = dir.path();
    for (folder, right, hash) in
        [("quiet", (91, 90), 1_849_238_971_u32), ("busy", (111, 110), 3_323_027_870)]
    {
        sh(dir, &format!("tar cf packed.tar {folder}; tar czf flat.tgz -C {folder}/v2 ."));
        for input in [folder, "packed.tar", "flat.tgz"] {
            assert_eq!(restores(dir, input, right)["inputFindings"], Value::Null);
            assert_eq!(said(dir, "hashkv restored", 0)["hash"], hash);
            shown(dir, &format!("verify {input}"), 0);
        }
    }
    restores(dir, "busy --to 20", (20, 19));
    restores(dir, "busy --rev 20", (20, 19));
    restores(dir, "busy --before @1798431219", (71, 70));
    let alone = restores(dir, "busy/v2/Full-00000000-00000051-1798431221.gz", (51, 50));
    assert!(told(&alone, "deltas-left-out").contains("52 to 111"), "{alone}");
    assert!(
        told(&restores(dir, "busy --to 200", (111, 110)), "moment-not-reached").contains("111")
    );

    // `prune` removes a full snapshot with these deltas.
    let listed = &said(dir, "list busy", 0)["backups"];
    assert_eq!([&listed[0]["deltas"], &listed[1]["deltas"]], [2, 3]);
    sh(dir, "tar cf one.tar busy/v2/Full*51-*");
    assert_eq!(said(dir, "convert one.tar one.db", 0)["revision"], 51);
}

#[test]
fn a_later_history_and_other_backups_among_deltas_are_named() {
    let dir = case("gardener-compacted");
    let dir = dir.path();
    sh(dir, "cd quiet/v2; cp Full-*11-* ../by-hand.db.gz; cp Full-*11-* Full-00000000-00000011-1798500000.gz
        cp Incr-*31-* Incr-00000012-00000031-1798500001.gz");
    let named = told(&restores(dir, "quiet", (91, 90)), "part-left-out");
    assert!(["by-hand", "1798500000", "1798500001"].iter().all(|it| named.contains(it)), "{named}");
}

#[test]
fn an_unread_part_of_a_full_snapshot_stays_a_possible_loss_after_the_deltas() {
    let dir = case("gardener-compacted");
    let dir = dir.path();
    let full_snapshot = "quiet/v2/Full-00000000-00000051-1798431221.gz";
    sh(dir, &format!("zcat {full_snapshot} > snapshot.db; head -c 5000 snapshot.db > later.db"));
    sh(dir, &format!("tar czf {full_snapshot} snapshot.db later.db"));

    let told = shown(dir, "recover quiet --output recovered.db", 1);

    assert!(told.contains("POSSIBLE DATA LOSS: 90 keys") && told.contains("later.db"), "{told}");
}

#[test]
fn the_chunks_of_an_upload_are_companions() {
    let dir = case("gardener-chunks");
    let dir = dir.path();
    // A file system cannot have a file and a folder of one name. That program has this suffix for the same reason.
    sh(
        dir,
        r#"mv objects v2; for f in v2/*%*; do mkdir -p "${f%\%*}.chunk"; mv "$f" "${f%\%*}.chunk/${f#*%}"; done
        tar cf packed.tar v2"#,
    );
    assert!(shown(dir, "verify v2", 0).contains("the chunks of an upload"));
    for input in ["v2", "packed.tar"] {
        assert_eq!(restores(dir, input, (31, 30))["inputFindings"], Value::Null);
    }
    sh(dir, "rm v2/Incr*.gz");
    assert!(told(&restores(dir, "v2", (11, 10)), "part-left-out").contains("not finished"));
}

#[test]
fn a_packed_archive_is_read_whole() {
    let dir = case("archive-in-tar-or-folder");
    let dir = dir.path();
    sh(dir, "tar cf flat.tar -C backups/archive .; tar cf nested.tar archive.tgz");
    for input in ["archive.tgz", "flat.tar", "nested.tar"] {
        assert_eq!(restores(dir, input, (111, 110))["inputFindings"], Value::Null);
        assert!(shown(dir, &format!("verify {input}"), 0).contains("5 WAL chunks"));
        assert_eq!(said(dir, &format!("info {input}"), 0)["pieces"], 5);
        assert_eq!(said(dir, &format!("recover {input} --data-dir of-{input}"), 0)["keys"], 110);
    }
    // Without its last pieces, an archive only looks older. The packing shows that they are missing.
    sh(
        dir,
        "tar cf - -b1 backups/archive/*/base* backups/archive/*/*/*14-*88-* | head -c -1024 > cut.tar",
    );
    let cut = said(dir, "keys cut.tar --count-only", 1);
    assert!(cut["count"] == 84 && !told(&cut, "archive-cut").is_empty(), "{cut}");
    shown(dir, "verify cut.tar", 1);
}

#[test]
fn an_archive_beside_a_backup_is_named() {
    let dir = case("archive-in-tar-or-folder");
    let dir = dir.path();
    sh(
        dir,
        "tar cf all.tar backups; tar cf run.tar -C backups/archive/etcdsnap1* .; touch -d @1798432100 backups/nightly.db",
    );
    assert_eq!(said(dir, "doctor backups", 0)["recovery"]["keys"], 110);
    for line in ["restore backups --data-dir r", "keys backups", "keys all.tar"] {
        let text = shown(dir, line, 2);
        assert!(text.contains("backups/archive"), "{text}");
        assert!(
            !text
                .lines()
                .any(|line| line.starts_with("next: etcdsnap") && line.contains("nightly")),
            "{text}"
        );
    }
    let run = fs::read_dir(dir.join("backups/archive"))
        .unwrap()
        .map(|it| it.unwrap().path())
        .find(|it| it.is_dir())
        .unwrap();
    let base =
        run.join("base-000000000014-11-1798432167013-sent-469dedaa.db.zst").display().to_string();
    sh(dir, "cp backups/nightly.db backups/archive");
    for (input, keys, part) in [
        ("all.tar --entry nightly.db", 10, "all.tar/backups/archive"),
        ("all.tar --entry archive", 110, "nightly.db"),
        ("backups/archive", 110, "nightly.db"),
        ("run.tar", 10, ".piece"),
        (&base, 10, "log-000000000014"),
    ] {
        for answer in
            [restores(dir, input, (keys + 1, keys)), said(dir, &format!("status {input}"), 0)]
        {
            assert!(told(&answer, "part-left-out").contains(part), "{input}: {answer}");
        }
    }
}

#[test]
fn the_history_before_an_empty_start_is_named_with_the_way_to_it() {
    let dir = case("archive-newest-history-is-empty");
    let dir = dir.path();
    sh(dir, "tar cf a.tar a");
    for (input, flag, code) in
        [("a", "", 1), ("a --before @1798431671", "", 0), ("a.tar", "a.tar --entry", 1)]
    {
        let answer = said(dir, &format!("restore {input} --dry-run"), code);
        assert_eq!((&answer["sourceRevision"], &answer["keys"]), (&4.into(), &3.into()), "{input}");
        let warning = told(&answer, "archive-history");
        assert!(warning.contains("Timeline 1 ends at revision 201 with 200 keys"), "{warning}");
        assert!(shown(dir, &format!("keys {input} -q"), 0).contains("[archive-history]"));
        restores(dir, &format!("{flag} {}", warning.rsplit(' ').next().unwrap()), (201, 200));
    }
}
