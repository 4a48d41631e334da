//! `recover`, and the commands that share its judgement, on nights of real clusters. The right values are those that the
//! servers and their clients reported.

use std::{collections::BTreeMap, fs, path::Path, process::Output};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::Value;

use crate::{
    inspect::crashed::{codes, rewrite},
    inspect::facts::case,
    recovery::doctor::{keys, run_next},
    support::program::etcdsnap_command,
};

/// Runs the program in `dir`.
pub fn run(dir: &Path, line: &str) -> Output {
    let mut program = etcdsnap_command();
    program.args(line.split_whitespace()).current_dir(dir).env_remove("COLUMNS").output().unwrap()
}

/// Stands for exit code 1 of a `recover` that has every write of its inputs, but too few members.
pub const TOO_FEW_MEMBERS: i32 = -1;

/// Stands for exit code 0 or [`TOO_FEW_MEMBERS`], in a test whose cases differ in that.
pub const NOTHING_LEFT_OUT: i32 = -2;

#[track_caller]
pub fn assert_exit(line: &str, output: &Output, code: i32) {
    if code == NOTHING_LEFT_OUT {
        return assert_exit(
            line,
            output,
            if output.status.success() { 0 } else { TOO_FEW_MEMBERS },
        );
    }
    assert_eq!(output.status.code(), Some(code.abs()), "{line}: {output:?}");
    if code == TOO_FEW_MEMBERS {
        let said =
            String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned();
        assert!(said.contains("but other members may have later writes"), "{line}: {said}");
    }
}

/// Returns the JSON of a command that must end with `code`.
pub fn said(dir: &Path, line: &str, code: i32) -> Value {
    let output = run(dir, &format!("{line} -w json"));
    assert_exit(line, &output, code);
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Returns both outputs of a command that must end with `code`.
pub fn shown(dir: &Path, line: &str, code: i32) -> String {
    let output = run(dir, line);
    assert_exit(line, &output, code);
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

pub fn values(path: &Path) -> BTreeMap<String, String> {
    let word = |value: &Value| {
        String::from_utf8(STANDARD.decode(value.as_str().unwrap_or_default()).unwrap()).unwrap()
    };
    keys(path).iter().map(|kv| (word(&kv["key"]), word(&kv["value"]))).collect()
}

#[test]
#[ignore = "slow: runs in the gate"]
fn the_log_of_a_restored_cluster_continues_its_backup() {
    let dir = case("restored-cluster-db-lost");
    let dir = dir.path();
    let value = |number: u32| match number {
        0..50 => Some("v2"),
        50..90 => Some("v1"),
        90..100 => None,
        100..110 => Some("new2"),
        _ => Some("new1"),
    };
    let numbered = (0..120)
        .filter_map(|number| Some((format!("/obj/{number:03}"), value(number)?.to_owned())));
    let right: BTreeMap<String, String> = numbered.chain([("/plain".into(), "p".into())]).collect();

    let found = said(dir, "doctor cp1 lastweek.db", 1);
    assert_eq!(
        (&found["verdict"], &found["recovery"]["restoredWithBump"]),
        (&"recoverable".into(), &1_000_000_000.into())
    );
    let recovered = run_next(&found, dir).pop().unwrap();
    assert_eq!(values(&dir.join(recovered.rsplit(' ').next().unwrap()).join("cp1")), right);

    let written = said(dir, "recover lastweek.db cp1 --data-dir new", 0);
    assert_eq!(
        (&written["sourceRevision"], &written["revision"]),
        (&1_000_000_192.into(), &2_000_000_192.into())
    );
    assert_eq!((&written["name"], &written["keys"]), (&"cp1".into(), &111.into()));
    assert_eq!(
        said(dir, "save lastweek.db --wal-dir cp1/member/wal out.db", 0)["revision"],
        1_000_000_192
    );
    assert_eq!(values(&dir.join("out.db")), right);
    for wrong in ["0", "5000", "2000000000"] {
        let told = shown(
            dir,
            &format!("recover cp1 lastweek.db --restored-with-bump {wrong} --output wrong.db"),
            1,
        );
        assert!(
            told.contains("began at revision 1000000101") && !dir.join("wrong.db").exists(),
            "{told}"
        );
    }
}

#[test]
fn only_recover_writes_a_member_whose_value_was_flipped() {
    let dir = case("flipped-value-log-complete");
    let dir = dir.path();
    assert!(shown(dir, "verify cp1", 1).contains("/bank/old"));
    for (line, next) in [
        ("save --data-dir cp1 new", "next: etcdsnap recover cp1 --output recovered.db"),
        ("restore cp1 --data-dir new", "next: etcdsnap recover cp1 --data-dir new"),
        ("compact cp1 new", "next: etcdsnap recover cp1 "),
    ] {
        let told = shown(dir, line, 1);
        assert!(told.contains(next) && !dir.join("new").exists(), "{told}");
    }
    let written = said(dir, "recover cp1 --output s.db", 0);
    assert_eq!((&written["revision"], &written["keys"]), (&658.into(), &657.into()));
    assert!(written["recovery"]["repairs"].to_string().contains("/bank/old"), "{written}");
    assert_eq!(values(&dir.join("s.db"))["/bank/old"], "balance=1000;OLDMARK");
}

#[test]
fn a_backup_of_the_v2_api_is_not_taken_for_the_store() {
    let dir = case("v2-backup-folder");
    let dir = dir.path();
    for line in [
        "restore backup --data-dir new",
        "keys backup --count-only",
        "save backup/member new",
        "verify backup",
    ] {
        let told = shown(dir, line, 2);
        assert!(told.contains("backup/snapshot.db") && !dir.join("new").exists(), "{told}");
    }
    assert_eq!(said(dir, "doctor backup", 0)["recoverFrom"], "backup/snapshot.db");
    assert_eq!(said(dir, "recover backup --output s.db", 0)["keys"], 45);
    assert_eq!(said(dir, "hashkv s.db", 0)["hash"], 1_521_182_497);

    fs::remove_file(dir.join("backup/snapshot.db")).unwrap();
    assert!(
        codes(&said(dir, "recover backup --data-dir new", 1)).contains(&"empty-store")
            && !dir.join("new").exists()
    );
    assert!(!shown(dir, "doctor backup", 1).contains("etcdsnap recover"));
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn a_disk_that_filled_at_a_new_segment_has_lost_nothing() {
    let dir = case("disk-full-at-wal-cut");
    let found = said(dir.path(), "doctor cp1 cp2 cp3", 0);
    assert_eq!(
        (&found["verdict"], &found["quorum"]["intact"]),
        (&"recoverable".into(), &3.into()),
        "{found}"
    );
    assert_eq!(
        (&found["recovery"]["revision"], &found["recovery"]["keys"]),
        (&649.into(), &393.into())
    );
    assert_eq!(found["nextStep"], "free 64 MB or more, then start cp1, cp2 and cp3 on their nodes");
    assert_eq!(
        (&found["members"][0]["version"], &found["members"][0]["lastIndex"]),
        (&"3.6".into(), &741.into())
    );
    assert!(codes(&found).contains(&"disk-full"), "{found}");
}

#[test]
fn the_history_that_filled_the_quota_is_left_out() {
    let dir = case("nospace-restore-over-quota");
    let dir = dir.path();
    let written = said(dir, "recover cp1 --data-dir new --quota-backend-bytes 8388608", 0);
    assert_eq!((&written["sourceRevision"], &written["keys"]), (&412.into(), &6.into()));
    assert!(fs::metadata(dir.join("new/member/snap/db")).unwrap().len() < 200_000);
    assert!(
        written["start"].to_string().contains("8388608")
            && !written.to_string().contains("over-quota"),
        "{written}"
    );
    assert_eq!(said(dir, "alarms new", 0)["alarms"], Value::Array(Vec::new()));
    assert!(
        shown(dir, "recover cp1 --data-dir small --quota-backend-bytes 100000", 0)
            .contains("[over-quota]")
    );
    assert!(
        shown(dir, "recover cp1 --data-dir usual --dry-run --verbose", 0).contains("2 GiB")
            && !dir.join("usual").exists()
    );
}

#[test]
#[ignore = "slow: runs in the gate"]
fn two_of_five_members_are_no_majority() {
    let dir = case("no-majority-called-healthy");
    let dir = dir.path();
    let found = said(dir, "doctor cp2 cp3", 0);
    assert_eq!(
        (&found["verdict"], &found["quorum"]["majority"]),
        (&"recoverable".into(), &false.into())
    );
    assert!(shown(dir, "doctor cp2 cp3", 0).lines().next().unwrap().contains("to form a quorum"));
    assert!(
        shown(dir, "report cp2 cp3 -o -", 0)
            .contains("These files are not enough to form a quorum")
    );
    let written = said(dir, "recover cp2 cp3 --all-members new", TOO_FEW_MEMBERS);
    assert_eq!((&written["sourceRevision"], &written["keys"]), (&591.into(), &590.into()));
    assert_eq!(
        (written["restored"].as_array().unwrap().len(), &written["warnings"][0]["code"]),
        (5, &"no-majority".into())
    );

    let mistyped = shown(dir, "doctor cp2 cp33 --verbose", 1);
    assert!(
        mistyped.lines().next().unwrap().contains("cp33") && !mistyped.contains("etcdsnap recover"),
        "{mistyped}"
    );
    assert!(
        shown(dir, "recover cp2 cp33 --all-members other", 2).contains("cp33")
            && !dir.join("other").exists()
    );
}

#[test]
#[ignore = "slow: runs in the gate"]
fn the_printed_command_has_the_key_of_an_encrypted_backup() {
    use age::secrecy::ExposeSecret as _;
    let dir = case("encrypted-backup-and-wal");
    let (dir, identity) = (dir.path(), age::pq::Identity::generate());
    fs::write(dir.join("key.txt"), identity.to_string().expose_secret()).unwrap();
    shown(dir, &format!("convert last.db last.db.zst.age --encrypt {}", identity.to_public()), 0);
    let found = said(dir, "doctor cp1 last.db.zst.age --identity key.txt", 1);
    assert_eq!(
        (&found["verdict"], &found["members"][0]["verdict"]),
        (&"recoverable".into(), &"recoverable".into())
    );
    assert_eq!(
        (&found["recovery"]["entriesApplied"], &found["recovery"]["revision"]),
        (&422.into(), &910.into())
    );
    let recovered = run_next(&found, dir).pop().unwrap();
    assert_eq!(keys(&dir.join(recovered.rsplit(' ').next().unwrap()).join("cp1")).len(), 839);
    // Without the key, the backup may hold anything.
    shown(dir, "recover cp1 last.db.zst.age --output s.db", 2);
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn equal_states_form_one_cluster_and_different_ones_do_not() {
    let dir = case("quorum-committed-37");
    let dir = dir.path();
    let id = |line: &str| {
        said(dir, &format!("recover {line} --dry-run --data-dir new"), NOTHING_LEFT_OUT)["clusterId"].clone()
    };
    assert_eq!(id("n1"), id("n2"));
    assert_eq!(id("n1"), id("n3 n1 --name n2"));
    assert_eq!(
        id("n1"),
        said(dir, "recover n2 --all-members all --dry-run", TOO_FEW_MEMBERS)["clusterId"]
    );
    for other in [
        "n1 --rev 8",
        "n1 --drop-prefix k1",
        "n1 --bump-revision 7",
        "n1 --initial-advertise-peer-urls http://a:1",
    ] {
        assert_ne!(id("n1"), id(other), "{other}");
    }
    shown(dir, "save n1 a.db", 0);
    shown(dir, "save n1 b.db --to 18", 0);
    assert_ne!(id("a.db --name n1"), id("b.db --name n1"));
    assert!(shown(dir, "recover a.db --data-dir new", 2).contains("n1, n2, n3"));
    assert!(
        shown(dir, "recover n1 --name n4 --data-dir new", 2)
            .contains("\"n4\" was not a voting member")
    );
}

#[test]
fn two_histories_are_not_recovered() {
    let dir = case("forced-new-cluster-37");
    let found = said(dir.path(), "recover n1 n2 n3 --all-members new", 1);
    assert!(
        codes(&found).contains(&"two-histories") && !dir.path().join("new").exists(),
        "{found}"
    );
}

#[test]
fn writes_that_no_db_connects_to_are_counted_and_named() {
    let dir = crate::inspect::facts::unpack("cluster3-36");
    let dir = dir.path();
    shown(dir, "save n0 old.db --from-wal --to 300", 0);
    // The log of this learner begins at entry 1482.
    fs::remove_file(dir.join("n3/member/snap/db")).unwrap();
    let written = said(dir, "recover n3 old.db --output s.db", 1);
    let left_out = &written["recovery"]["leftOut"][0];
    assert!(
        left_out["heldBy"] == "n3"
            && left_out["writes"].as_u64() > Some(0)
            && left_out["keys"][0].is_object(),
        "{written}"
    );
    assert_eq!(said(dir, "doctor n3 old.db", 1)["verdict"], "recoverable-with-loss");
}

#[test]
fn a_log_without_its_beginning_gives_the_value_that_it_proves() {
    let dir = crate::inspect::facts::unpack("cluster3-36");
    let dir = dir.path();
    let right = said(dir, "hashkv n3", 0)["hash"].clone();
    rewrite(&dir.join("n3"), "key", |records| {
        let puts =
            records.iter_mut().rev().filter(|(key, _)| key.len() == 17).map(|(_, value)| value);
        let value = puts.into_iter().nth(2).unwrap();
        // Before the lease, which is the last field.
        let at = value.len() - 12;
        value[at] ^= 1;
    });
    assert_ne!(said(dir, "hashkv n3", 0)["hash"], right);
    shown(dir, "save n3 s.db", 1);
    let written = said(dir, "recover n3 --output s.db", TOO_FEW_MEMBERS);
    assert_eq!(written["recovery"]["repairs"].as_array().unwrap().len(), 1, "{written}");
    assert_eq!(said(dir, "hashkv s.db", 0)["hash"], right);
}

#[test]
fn a_healthy_cluster_takes_a_few_lines() {
    let dir = case("quorum-committed-37");
    let dir = dir.path();
    let short = shown(dir, "doctor n1 n2 n3", 0);
    let lines: Vec<&str> = short.lines().collect();
    assert!(
        lines.len() <= 10
            && lines[0].starts_with("HEALTHY: ")
            && short.contains(" on their nodes.\nnext: systemctl start etcd\n"),
        "{short}"
    );
    assert!(
        short.matches("note: ").count() == 1
            && short.contains("[newly-founded]")
            && shown(dir, "doctor n1 n2 n3 --verbose", 0).matches("note: ").count() > 1
    );

    let _locks = crate::recovery::health::as_if_running(&dir.join("n1"));
    let running = shown(dir, "doctor n1", 0);
    assert!(
        running.starts_with("QUORUM UNKNOWN: 1 member is running") && !running.contains("lost"),
        "{running}"
    );
    assert!(shown(dir, "recover n1 n2 --all-members new", 2).contains("a server is running"));
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_data_dir_of_k3s_or_rke2_gets_their_steps() {
    for (program, unit) in [("k3s", "k3s"), ("rke2", "rke2-server")] {
        let dir = case("quorum-committed-37");
        let dir = dir.path();
        fs::write(dir.join("n1/name"), "n1").unwrap();
        fs::write(
            dir.join("n1/config"),
            format!("name: n1\ndata-dir: /var/lib/rancher/{program}/server/db/etcd\n"),
        )
        .unwrap();
        assert_eq!(
            said(dir, "doctor n1 n2 n3", 0)["next"][0]["command"],
            format!("systemctl start {unit}")
        );
        let found = said(dir, "doctor n1", 0);
        let snapshot = dir.join(run_next(&found, dir)[0].rsplit(' ').next().unwrap());
        assert_eq!(
            said(dir, &format!("status {}", snapshot.display()), 0)["revision"],
            1_000_000_009
        );
        let reset = format!("{program} server --cluster-reset --cluster-reset-restore-path=");
        assert!(
            found["next"].to_string().contains(&reset)
                && !found["next"].to_string().contains("etcd --name"),
            "{found}"
        );
        assert!(shown(dir, "recover n1 --manifest n1/config", 2).contains(program));
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_flipped_compaction_mark_is_damage_that_the_log_repairs() {
    let dir = crate::inspect::facts::unpack("clean-35");
    let dir = dir.path();
    let right = said(dir, "hashkv data", 0)["hash"].clone();
    let (db, name) = (dir.join("data/member/snap/db"), b"scheduledCompactRev");
    let mut bytes = fs::read(&db).unwrap();
    for at in 0..1 << 20 {
        if bytes[at..].starts_with(name) {
            bytes[at + name.len() + 7] ^= 2;
        }
    }
    fs::write(db, bytes).unwrap();
    assert!(shown(dir, "verify data", 1).contains("compacted to revision 1146"));
    shown(dir, "recover data --output whole.db --bump-revision 0", 0);
    assert_eq!(said(dir, "hashkv whole.db", 0)["hash"], right);
}
