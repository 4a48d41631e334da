//! Every file below an input counts, alike in a directory and in its tar. Guards against exit code 0 beside data that nobody
//! looked at, and against alarms for harmless files.

use std::{fs, path::Path};

use serde_json::Value;

use crate::{
    backup::parts::sh,
    inspect::facts::case,
    recovery::recover::{TOO_FEW_MEMBERS, said, shown},
    support::permissions::unprivileged_prefix,
    support::program::{copy_etcdsnap, guarded_command},
};

/// The statuses of the ledger's lines for the path with this `end`.
pub fn statuses<'a>(answer: &'a Value, end: &str) -> Vec<&'a str> {
    let lines = answer["recovery"]["ledger"].as_array().unwrap().iter();
    let own = lines.filter(|line| line["path"].as_str().unwrap().ends_with(end));
    own.map(|line| line["status"].as_str().unwrap()).collect()
}

pub fn state(answer: &Value) -> (u64, u64) {
    let number = |name: &str| answer["recovery"][name].as_u64().unwrap();
    (number("revision"), number("keys"))
}

/// The arguments of a printed command.
pub fn arguments(step: &Value) -> &str {
    step["command"].as_str().unwrap().strip_prefix("etcdsnap ").unwrap()
}

/// Recovers `data` as a directory and as two kinds of tar.
fn in_all_forms(dir: &Path, more: &str, code: i32) -> [Value; 3] {
    sh(dir, "tar cSf outer.tar data; tar cSf inner.tar -C data .");
    ["data", "outer.tar", "inner.tar"]
        .map(|input| said(dir, &format!("recover {input} {more} --output o.db"), code))
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn a_renamed_member_is_named_and_the_steps_lead_to_its_data() {
    for (name, more, revision) in
        [("member-set-aside", "backup.db", 1203), ("member-set-aside-no-backup", "", 61)]
    {
        let dir = case(name);
        let dir = dir.path();
        for answer in in_all_forms(dir, more, 1) {
            assert_eq!(statuses(&answer, "member.bak"), ["left-out"], "{answer}");
        }
        for input in ["data", "outer.tar"] {
            let found = said(dir, &format!("doctor {input}"), 1);
            assert!(found["summary"].as_str().unwrap().contains("data/member.bak"), "{found}");
            // A start would serve the empty member.
            let next = &said(dir, arguments(&found["next"][0]), 0)["next"][0];
            assert_eq!(state(&said(dir, &format!("{} --dry-run", arguments(next)), 0)).0, revision);
        }
        for (command, code) in [("verify data", 0), ("restore data --data-dir new", 1)] {
            assert!(shown(dir, command, code).contains("data/member.bak"), "{command}");
        }
        sh(dir, "rm -r data/member");
        assert_eq!(in_all_forms(dir, "", 0).map(|it| state(&it).0), [revision; 3]);
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_member_without_a_db_is_found_alike_in_a_directory_and_a_tar() {
    for member in ["data/member", "data/member.old", "data"] {
        let dir = case("member-set-aside-no-backup");
        let dir = dir.path();
        shown(dir, "save data/member.bak copy.db", 0);
        sh(
            dir,
            &format!(
                "mv data/member.bak old; rm -r data old/snap/db; mkdir -p {member}; mv old/* copy.db {member}"
            ),
        );
        // A tar reader sees no empty folder.
        sh(dir, &format!("touch {member}/snap/unused.snap; tar cSf data.tar data"));
        for input in [member, "data.tar"] {
            let keys = shown(dir, &format!("keys {input}"), 0);
            assert!(keys.lines().count() >= 60, "{member}: {keys}");
        }
        assert_eq!(in_all_forms(dir, "", 0).map(|it| state(&it)), [(61, 60); 3], "{member}");
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_snapshot_beside_the_member_counts_only_if_it_is_newer() {
    let dir = case("newer-users-same-revision");
    let dir = dir.path();
    sh(
        dir,
        "mv cp3 data; gzip < mon.db > data/monday; echo x | tee data/ca.key > data/db.sha256; ln -s . data/here",
    );
    for answer in in_all_forms(dir, "", TOO_FEW_MEMBERS) {
        assert_eq!(statuses(&answer, "monday"), ["contained"]);
    }
    assert!(!shown(dir, "doctor data --verbose", 0).contains("rm -r"));
    sh(dir, "mkdir -p data/.keep/deep; gzip < tue.db > data/.keep/deep/notes.txt");
    for answer in in_all_forms(dir, "", 1) {
        assert_eq!(statuses(&answer, "notes.txt"), ["left-out"]);
    }
    sh(dir, "mv data/.keep kept; ln -s ../kept data/linked");
    assert_eq!(statuses(&said(dir, "doctor data", 1), "linked/deep/notes.txt"), ["left-out"]);
}

#[test]
fn what_our_commands_set_aside_is_a_note() {
    let dir = case("member-set-aside-no-backup");
    let dir = dir.path();
    let old = "etcdsnap-old-20261229T050907Z";
    sh(dir, &format!("mkdir data/{old}; mv data/member.bak data/{old}/member"));
    for answer in in_all_forms(dir, "", 0) {
        assert_eq!((state(&answer), statuses(&answer, old)), ((3, 2), vec!["skipped"]));
    }
    let told = shown(dir, "doctor data --verbose", 0);
    assert!(told.contains(&format!("note: data/{old}")) && !told.contains("rm -r"), "{told}");
    assert_eq!(state(&said(dir, &format!("recover data/{old} --output o.db"), 0)), (61, 60));
    sh(dir, "rm -r data/member");
    assert!(shown(dir, "recover data --output o.db", 2).contains(old));
}

#[test]
#[ignore = "slow: runs in the gate"]
fn leaving_out_a_stray_file_keeps_the_old_dir_that_the_data_comes_from() {
    let layouts = [
        ("data/etcdsnap-old-20261229T050907Z", "data/db.copy"),
        ("data/member.old", "data/member.old/db.copy"),
    ];
    for (old_dir, stray_file) in layouts {
        let dir = case("restored-cluster-db-lost");
        let dir = dir.path();
        shown(dir, "recover cp1 lastweek.db --data-dir data", 0);
        sh(dir, &format!("rm data/member/snap/db; mv cp1 {old_dir}"));
        sh(dir, &format!("head -c 12288 lastweek.db > {stray_file}"));
        let with_stray_file = said(dir, "recover data lastweek.db --output first.db", 1);
        let steps = with_stray_file["settle"].as_array().unwrap();
        let advised_recovery =
            steps.iter().map(arguments).find(|line| line.starts_with("recover "));

        let without_stray_file = said(dir, advised_recovery.unwrap(), 0);

        assert_eq!(without_stray_file["keys"], 111, "{old_dir}");
    }
}

#[test]
fn a_tar_shows_the_log_that_a_server_cut() {
    let dir = case("tar-hides-broken-log");
    let dir = dir.path();
    for input in ["data", "data.tar.gz"] {
        let told = shown(dir, &format!("recover {input} --output o.db"), 1);
        assert_eq!(told.matches("entries 15 to 35").count(), 1, "{told}");
        assert!(told.contains("21 writes in entries 15 to 35"), "{told}");
        for command in ["verify", "doctor", "restore --data-dir new"] {
            let told = shown(dir, &format!("{command} {input}"), 1);
            assert_eq!(told.matches("entries 15 to 35").count(), 1, "{told}");
        }
    }
}

#[test]
fn what_cannot_be_read_is_named() {
    let dir = case("unreadable-counts-as-absent");
    let dir = dir.path();
    let first = &said(dir, "doctor data", 1)["next"][0];
    assert_eq!(state(&said(dir, arguments(first), 0)).0, 33);

    copy_etcdsnap(&dir.join("etcdsnap"));
    said(dir, "restore backup/snapshot.db --data-dir intact", 0);
    // A shell cannot expand a pattern in a directory that its user may not list.
    let full_snapshot = fs::read_dir(dir.join("chain"))
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .find(|name| name.starts_with("Full-") && name.contains("51-"))
        .unwrap();
    sh(
        dir,
        "chmod -R a+rwX .; mkdir -m 0 intact/old; chmod 0 backup/snapshot.db; chmod 644 data/member/wal.bak; chmod 311 chain",
    );
    let as_user = unprivileged_prefix().join(" ");
    for (line, code, words) in [
        ("restore backup --data-dir x", 2, "backup/snapshot.db"),
        ("recover backup --data-dir x", 2, "backup/snapshot.db"),
        ("recover data --output o.db", 1, "data/member/wal.bak: it cannot be read"),
        ("verify data", 1, "data/member/wal.bak cannot be read"),
        ("verify intact", 2, "intact/old: read: Permission denied"),
        (
            &format!("recover chain/{full_snapshot} --output p.db"),
            1,
            "chain: cannot search the directory",
        ),
        (&format!("status chain/{full_snapshot}"), 0, "chain: cannot search the directory"),
    ] {
        let script = format!("{as_user} ./etcdsnap {line} 2>&1");
        let output = guarded_command("sh").args(["-c", &script]).current_dir(dir).output().unwrap();
        let told = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.code() == Some(code) && told.contains(words), "{line}: {output:?}");
    }
    sh(dir, "chmod 755 chain intact/old data/member/wal.bak");
}

#[test]
fn the_only_db_is_to_be_kept() {
    let dir = case("advice-removes-only-copy");
    let dir = dir.path();
    let found = said(dir, "doctor data", 1);
    assert!(found["findings"].to_string().contains("data/member/snap.bak/db"), "{found}");
    let both = said(dir, arguments(&found["next"][0]), 1);
    assert_eq!(state(&both), (185, 18));
    assert!(!format!("{found}{both}").contains("rm -r"), "{found}{both}");
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn a_segment_that_its_member_repaired_long_ago_is_no_alarm() {
    let dir = case("old-broken-segment");
    let dir = dir.path();
    sh(dir, "mv cp1 data");
    assert_eq!(said(dir, "doctor data", 0)["verdict"], "healthy");
    for answer in in_all_forms(dir, "", 0) {
        assert_eq!(state(&answer), (635, 102));
        assert_eq!(answer["recovery"]["bumpRevision"], 1_000_000_000);
    }
    // In any other place, it may come from another life of this member.
    sh(dir, "mv data/member/wal/*.broken data");
    let found = said(dir, "doctor data", 1);
    sh(dir, found["settle"][0]["command"].as_str().unwrap());
    assert_eq!(said(dir, "doctor data", 0)["doubt"], false);
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_doubt_is_not_called_a_loss_and_its_command_settles_it() {
    let dir = case("members-replaced-since-backup");
    let dir = dir.path();
    // The state lists all members of the backup as removed.
    assert_eq!(statuses(&said(dir, "doctor cp1 cp2 cp3 last.db", 0), "last.db"), ["contained"]);
    sh(dir, "truncate -s 9000 last.db");
    let found = said(dir, "doctor cp1 cp2 cp3 last.db", 1);
    assert!(found["verdict"] == "recoverable-with-loss" && found["doubt"] == true, "{found}");
    for command in ["doctor", "recover --all-members new"] {
        let told = shown(dir, &format!("{command} cp1 cp2 cp3 last.db"), 1);
        let first = told.lines().next().unwrap();
        assert!(first.replace('-', " ").contains(" WITH POSSIBLE "), "{told}");
        let next = told.lines().skip_while(|line| !line.starts_with("to resolve this")).nth(1);
        let next = next.unwrap().trim().strip_prefix("etcdsnap ").unwrap();
        assert_eq!(state(&said(dir, next, 0)), (786, 183));
    }
}

#[test]
fn a_renamed_log_leads_to_a_recovery_and_not_to_a_start() {
    let dir = case("member-set-aside-no-backup");
    let dir = dir.path();
    sh(dir, "cd data; rm -r member; mv member.bak member; mv member/wal member/wal.old");
    let found = said(dir, arguments(&said(dir, "doctor data", 1)["next"][0]), 0);
    assert_eq!(state(&said(dir, arguments(&found["next"][0]), 0)), (61, 60));
}

#[test]
fn each_choice_between_a_member_and_a_snapshot_in_its_data_dir_ends_the_alarm() {
    let dir = case("member-set-aside-no-backup");
    let dir = dir.path();
    shown(dir, "save data/member.bak data/snapshot.db", 0);
    sh(dir, "rm -r data/member.bak");
    let both = said(dir, arguments(&said(dir, "doctor data", 1)["next"][0]), 1);
    let steps = both["next"].as_array().unwrap().iter().map(arguments);
    let states = steps.filter(|it| it.starts_with("doctor")).map(|it| state(&said(dir, it, 0)));
    assert_eq!(Vec::from_iter(states), [(3, 2), (61, 60)]);
}
