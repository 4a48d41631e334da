//! `what-happened`, and the counts and first revisions of other commands after a compaction. The expected values are those that the
//! clients received when the cases were recorded. The campaign `blind` plays further incidents on real servers.

use std::{
    fs::{self, File},
    os::unix::fs::FileExt as _,
    path::Path,
    time::{Duration, SystemTime},
};

use serde_json::{Value, json};

use crate::{
    inspect::facts::{case, unpack},
    recovery::recover::{run, said, shown},
};

const SEGMENT: &str = "m1/member/wal/0000000000000000-0000000000000000.wal";

fn standing_out(dir: &Path, arguments: &str, code: i32) -> Vec<Value> {
    let answer = said(dir, &format!("what-happened {arguments}"), code);
    answer["events"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|it| it["standsOut"] == true)
        .cloned()
        .collect()
}

fn fields(event: &Value, pointers: &str) -> Value {
    pointers.split(' ').map(|it| event.pointer(it).cloned().unwrap_or_default()).collect()
}

fn output_of_command(dir: &Path, event: &Value) -> String {
    shown(dir, event["command"].as_str().unwrap().strip_prefix("etcdsnap ").unwrap(), 0)
}

#[test]
fn a_compacted_mass_deletion_stands_out_among_the_deletions_of_a_queue() {
    let dir = case("report-omits-the-incident");
    let dir = dir.path();
    let [event] = standing_out(dir, "m1", 0).try_into().unwrap();
    assert_eq!(
        fields(&event, "/kind /firstRevision /changes/keys/prefix /changes/deletions /keysBefore"),
        json!(["deletion", 197, "/config/payments/", 40, 85])
    );
    assert_eq!(output_of_command(dir, &event).matches(" delete /config/payments/").count(), 40);
    let sentence = "one request deleted 40 keys under /config/payments/, 47% of all keys";
    assert!(shown(dir, "what-happened m1", 0).contains(sentence));

    shown(dir, "report m1 -o report.html", 0);
    let page = fs::read_to_string(dir.join("report.html")).unwrap();
    assert!(page.find(sentence).unwrap() < page.find("What to do next").unwrap_or(usize::MAX));
    assert!(page.contains("<summary>Page map</summary>"));

    // The db alone has lost the deletion, and the answer says how little it covers.
    shown(dir, "save m1 last.db", 0);
    let text = shown(dir, "what-happened last.db", 0);
    assert!(
        text.starts_with("NOTHING STANDS OUT") && text.contains("since the last compaction"),
        "{text}"
    );
}

#[test]
fn each_incident_is_one_event_with_its_user() {
    let dir = case("several-incidents");
    let dir = dir.path();
    let events = standing_out(dir, "m1", 0);
    let expected = [
        ("/kind /users /count /keys/prefix", json!(["refusals", ["worker"], 12, "/secrets/"])),
        (
            "/kind /users /changes/keys/key /changes/users /changes/firstRevision",
            json!(["access", ["root"], "/secrets/mail", ["worker"], 133]),
        ),
        (
            "/kind /users /changes/keys/key /changes/puts /firstRevision /lastRevision",
            json!(["frequent-writes", ["deployer"], "/config/geo/option-03", 100, 174, 273]),
        ),
        (
            "/kind /changes/keys/prefix /changes/deletions /firstRevision",
            json!(["lease-end", "/services/geo/", 12, 336]),
        ),
        (
            "/kind /changes/keys/key /changes/largestValue /firstRevision",
            json!(["large-values", "/config/blob", 300_000, 377]),
        ),
    ];
    assert_eq!(events.len(), expected.len(), "{events:?}");
    for (event, (pointers, values)) in events.iter().zip(expected) {
        assert_eq!(fields(event, pointers), values);
        let keys =
            if event["changes"].is_null() { &event["keys"] } else { &event["changes"]["keys"] };
        let name = keys["key"].as_str().or(keys["prefix"].as_str()).unwrap();
        assert!(output_of_command(dir, event).contains(name), "{event}");
    }

    let text = shown(dir, "what-happened m1", 0);
    assert!(text.starts_with("5 EVENTS STAND OUT in revisions 2 to 400"), "{text}");
    assert!(text.lines().map(|line| line.len().div_ceil(80).max(1)).sum::<usize>() <= 24, "{text}");
    assert!(!shown(dir, "what-happened m1 --verbose", 0).contains("xxxx"));
    assert_eq!(standing_out(dir, "m1 --until 2020-01-01T00:00:00Z", 0), [] as [Value; 0]);
}

#[test]
fn file_times_narrow_the_times_unless_a_copy_has_replaced_them() {
    let dir = case("several-incidents");
    let dir = dir.path();
    let end_of_event = || fields(&standing_out(dir, "m1", 0)[2], "/notAfter /notAfterSource");
    let date = |path: &str, seconds: u64| {
        let time = SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        File::open(dir.join(path)).unwrap().set_modified(time).unwrap();
    };
    // etcd started at 2027-01-09T18:39:17Z.
    const START: u64 = 1_799_519_957;

    date("m1/member", START);
    [SEGMENT, "m1/member/snap/db"].iter().for_each(|file| date(file, START + 60));
    assert_eq!(end_of_event(), json!(["2027-01-09T18:40:18.010Z", "file"]));
    assert_eq!(standing_out(dir, "m1 --since 2027-01-09T18:41:00Z", 0), [] as [Value; 0]);

    date("m1/member", START + 60);
    assert_eq!(end_of_event(), json!([null, null]));
    date("m1/member", START - 600);
    date(SEGMENT, START - 60);
    assert_eq!(end_of_event(), json!([null, null]));
}

#[test]
fn a_changed_value_is_damage_and_hides_no_event() {
    let dir = case("several-incidents");
    let path = dir.path().join("m1/member/snap/db");
    let (bytes, db) = (fs::read(&path).unwrap(), File::options().write(true).open(&path).unwrap());
    for (offset, _) in bytes.array_windows().enumerate().filter(|(_, it)| *it == b"changed") {
        db.write_all_at(b"C", offset as u64).unwrap();
    }
    let events = standing_out(dir.path(), "m1", 1);
    assert_eq!(
        fields(events.last().unwrap(), "/kind /keys/0/key"),
        json!(["damage", "/secrets/mail"])
    );
    assert_eq!(events.len(), 6, "{events:?}");
}

#[test]
fn a_snapshot_from_the_leader_stands_out_before_any_compaction() {
    let dir = case("received-snapshot-is-missed");
    let [event] = standing_out(dir.path(), "m3", 0).try_into().unwrap();
    assert_eq!(
        fields(&event, "/kind /firstEntry /lastEntry"),
        json!(["received-snapshot", 606, 797])
    );
}

#[test]
fn a_member_that_joined_late_does_not_repeat_a_change_of_the_membership() {
    let dir = unpack("cluster3-36");
    let [event] = standing_out(dir.path(), "n3 n0", 0).try_into().unwrap();
    assert_eq!(fields(&event, "/kind /firstEntry /lastEntry"), json!(["membership", 1481, 1483]));
}

#[test]
fn kubernetes_events_are_about_objects_and_clients() {
    let dir = unpack("kube-36");
    for input in ["data", "snapshot.db", "data snapshot.db"] {
        let [event] = standing_out(dir.path(), input, 0).try_into().unwrap();
        assert_eq!(fields(&event, "/kind /name"), json!(["namespace-deletion", "monitoring"]));
        // Without their key, the encrypted Secrets make the list incomplete.
        let command = event["command"].as_str().unwrap().strip_prefix("etcdsnap ").unwrap();
        assert!(shown(dir.path(), command, 1).contains("monitoring-app0-cfg"));
    }

    let dir = case("wrong-client-named");
    let binding = standing_out(dir.path(), "data", 0).pop().unwrap();
    assert_eq!(
        fields(&binding, "/kind /role /subjects /firstRevision /lastRevision /changes/clients"),
        json!(["binding", "cluster-admin", ["User mallory"], 515, 522, ["kubectl-create"]])
    );
}

#[test]
fn an_archive_names_the_user_of_a_change() {
    let dir = case("archive-hides-the-user");
    let dir = dir.path();
    let history = said(dir, "history archive /config/3", 0);
    assert_eq!(fields(&history, "/changes/1/type /changes/1/user"), json!(["delete", "oncall"]));
    assert_eq!(shown(dir, "log archive", 0).matches("(etcd user oncall)").count(), 5);
    let [event] = standing_out(dir, "archive", 0).try_into().unwrap();
    assert_eq!(
        fields(&event, "/users /changes/deletions /notAfterSource"),
        json!([["oncall"], 5, "archive"])
    );
}

#[test]
fn a_backup_lacks_the_compacted_revisions_and_the_deleted_keys_too() {
    let dir = case("backup-lag-is-undercounted");
    let dir = dir.path();
    assert!(shown(dir, "doctor m1 old.db -v", 0).contains("is missing 202 revisions: 31 keys"));

    fs::create_dir(dir.join("backups")).unwrap();
    fs::rename(dir.join("old.db"), dir.join("backups/old.db")).unwrap();
    shown(dir, "save m1 backups/new.db", 0);
    let [event] = standing_out(dir, "backups", 0).try_into().unwrap();
    assert_eq!(
        fields(&event, "/kind /keys/prefix /before /after"),
        json!(["fewer-keys", "/users/", 30, 0])
    );

    // The file times give the order, so a return to the old state is no further loss.
    fs::create_dir(dir.join("nights")).unwrap();
    for (name, day) in [("old", 1), ("new", 2), ("old", 3)] {
        let night = format!("nights/etcd-2027-01-0{day}.db");
        fs::copy(dir.join(format!("backups/{name}.db")), dir.join(&night)).unwrap();
        let time = SystemTime::UNIX_EPOCH + Duration::from_hours(500_000 - 24 * (9 - day));
        File::open(dir.join(night)).unwrap().set_modified(time).unwrap();
    }
    let events =
        Vec::from_iter(standing_out(dir, "nights", 0).iter().map(|it| fields(it, "/kind /path")));
    assert_eq!(
        json!(events),
        json!([
            ["fewer-keys", "nights/etcd-2027-01-02.db"],
            ["rollback", "nights/etcd-2027-01-03.db"]
        ])
    );
}

#[test]
fn a_divergence_is_dated_before_the_compaction() {
    let dir = case("divergence-is-dated-too-late");
    let dir = dir.path();
    assert!(shown(dir, "doctor m1 m2 m3", 1).contains("first at revision 22 or earlier"));
    assert!(shown(dir, "verify m3", 1).contains("start at revision 22 or earlier"));
    let events = standing_out(dir, "m1 m2 m3", 1);
    let event = events.iter().find(|event| event["kind"] == "divergence").unwrap();
    assert_eq!(fields(event, "/member/name /differsByRevision"), json!(["m3", 22]));
}

#[test]
fn a_key_prefix_keeps_the_end_of_the_lease_of_its_keys() {
    let dir = case("wal-prefix-hides-lease-deletions");
    let text = shown(dir.path(), "wal m1 --key-prefix /services/geo/", 0);
    assert_eq!(text.matches("lease-revoke").count(), 1, "{text}");
    assert!(!text.contains("/services/mail/"), "{text}");
}

#[test]
fn a_transaction_that_deletes_and_puts_a_key_is_listed_in_its_order() {
    let dir = case("several-incidents");
    let output = run(dir.path(), "log m1 /zone/ --past");
    let text = String::from_utf8(output.stdout).unwrap();
    let rows = Vec::from_iter(text.lines().map(|line| Vec::from_iter(line.split(' '))));
    let rows = Vec::from_iter(rows.iter().map(|words| (words[0], words[2])));
    assert_eq!(rows, [("378/0", "put"), ("379/0", "delete"), ("379/1", "put")]);
    assert!(!text.contains("missing"), "{text}");
}
