//! Damaged copies repair each other. Guards against a loss although a copy survives, and against exit code 0 with a hole. The right
//! values are the clients' records.

use std::{fs, path::Path};

use serde_json::{Value, json};

use crate::{
    inspect::crashed::codes,
    inspect::facts::case,
    recovery::recover::{NOTHING_LEFT_OUT, TOO_FEW_MEMBERS, said, shown, values},
};

const PAGE: usize = 4096;

fn record(dir: &Path) -> Value {
    let read =
        |name| Some(serde_json::from_slice::<Value>(&fs::read(dir.join(name)).ok()?).unwrap());
    read("acked.json").unwrap_or_else(|| read("record.json").unwrap()["keys"].take())
}

/// Calls `change` for each place in `file` that has `text`.
fn damage(file: &Path, text: &str, change: impl Fn(&mut [u8], usize)) {
    let mut bytes = fs::read(file).unwrap();
    let used = bytes.len().min(1 << 20);
    let places = Vec::from_iter((0..used).filter(|at| bytes[*at..].starts_with(text.as_bytes())));
    assert!(!places.is_empty(), "{file:?} lacks {text}");
    places.into_iter().for_each(|at| change(&mut bytes, at));
    fs::write(file, bytes).unwrap();
}

fn zero_page(bytes: &mut [u8], at: usize) {
    bytes[at / PAGE * PAGE..][..PAGE].fill(0);
}

fn db(dir: &Path, member: &str) -> std::path::PathBuf {
    dir.join(member).join("member/snap/db")
}

/// A key whose value all three dbs of `old-backup-hides-salvage` have and its backup lacks, and the start of that value.
fn common(dir: &Path) -> (String, String) {
    let has = |file: &Path, value: &str| {
        String::from_utf8_lossy(&fs::read(file).unwrap()).contains(value)
    };
    let is_common = |value: &str| {
        ["cp1", "cp2", "cp3"].iter().all(|it| has(&db(dir, it), value))
            && !has(&dir.join("last.db"), value)
    };
    let record = record(dir);
    let mut all = record
        .as_object()
        .unwrap()
        .iter()
        .map(|(key, value)| (key.clone(), value.as_str().unwrap()[..8].to_owned()));
    all.find(|(_, value)| is_common(value)).unwrap()
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn the_step_of_doctor_recovers_every_key_that_survives_somewhere() {
    for (name, paths, keys) in [
        ("damaged-members-not-joined", "cp1 cp2 cp3", 560),
        ("old-backup-hides-salvage", "cp1 cp2 cp3 last.db", 247),
        ("salvage-skips-log", "n3", 540),
        ("wal-holes-not-joined", "cp1 cp2 cp3 last.db", 70),
    ] {
        let dir = case(name);
        let dir = dir.path();
        let found = said(dir, &format!("doctor {paths}"), 1);
        assert_eq!(
            (&found["verdict"], &found["recovery"]["keys"]),
            (&json!("recoverable"), &json!(keys)),
            "{name}"
        );
        let mut steps =
            found["next"].as_array().unwrap().iter().map(|step| step["command"].as_str().unwrap());
        let step = steps.find(|it| it.starts_with("etcdsnap recover")).unwrap();
        let reversed = Vec::from_iter(paths.rsplit(' ')).join(" ");
        let [one, other] =
            [&step["etcdsnap".len()..], &format!("recover {reversed} --all-members out")]
                .map(|it| said(dir, it, NOTHING_LEFT_OUT));
        assert_eq!(one["clusterId"], other["clusterId"], "{name}");
        assert_eq!(one["restored"].as_array().unwrap().len(), 3, "{one}");
        assert_eq!(
            json!(values(&dir.join(one["restored"][0]["dataDir"].as_str().unwrap()))),
            record(dir),
            "{name}"
        );
    }
}

#[test]
fn recover_says_what_it_took_from_where() {
    let dir = case("old-backup-hides-salvage");
    let told = shown(dir.path(), "recover cp1 cp2 cp3 --output out.db", 0);
    assert!(
        told.contains("taken: from cp1: 382 records, the leases")
            && told.contains("taken: from cp2: 30 records"),
        "{told}"
    );
    shown(dir.path(), "verify out.db", 0);
}

#[test]
fn salvage_takes_lost_records_from_a_log_without_its_beginning() {
    let dir = case("salvage-skips-log");
    let dir = dir.path();
    let saved = said(dir, "salvage n3 --output saved.db", 1);
    assert_eq!(
        (&saved["keys"], &saved["wal"]["recordsSupplied"]),
        (&json!({"live": 540, "doubtful": 0}), &json!(10))
    );
    assert_eq!(json!(values(&dir.join("saved.db"))), record(dir));
    // The log has 12 puts of this key.
    assert_eq!(said(dir, "get saved.db /hot/k0013", 0)["kvs"][0]["version"], 12);
    assert_eq!(said(dir, "salvage n3 --no-wal --output alone.db", 1)["keys"]["live"], 532);
}

#[test]
fn a_hole_in_every_copy_gives_two_ways_with_their_numbers() {
    let dir = case("old-backup-hides-salvage");
    let dir = dir.path();
    let (key, value) = common(dir);
    ["cp1", "cp2", "cp3"].iter().for_each(|member| damage(&db(dir, member), &value, zero_page));
    let found = said(dir, "doctor cp1 cp2 cp3 last.db", 1);
    let (steps, keys) = (found["next"].to_string(), &found["salvage"]["keys"]);
    assert!(codes(&found).contains(&"no-intact-copy") && keys.as_u64() > Some(200), "{found}");
    assert!(
        steps.contains("with 36 keys") && steps.contains(&format!("revision 409 with {keys} keys")),
        "{steps}"
    );
    assert!(steps.contains("etcdsnap recover cp1 cp2 cp3 last.db --salvage"), "{steps}");
    assert_eq!(said(dir, "recover cp1 cp2 cp3 last.db --output older.db", 1)["keys"], 36);
    shown(dir, "recover cp1 cp2 cp3 --output none.db", 1);
    assert!(!dir.join("none.db").exists());

    let written = said(dir, "recover cp1 cp2 cp3 last.db --salvage --all-members out", 1);
    let (right, got) = (record(dir), values(&dir.join("out/cp1")));
    let doubtful = written["recovery"]["doubtfulKeys"].as_array().unwrap();
    assert!(json!(got.len()) == *keys && json!(got.get(&key)) != right[&key]);
    for (key, _) in got.iter().filter(|(key, value)| right[*key] != **value) {
        assert!(doubtful.iter().any(|it| it["key"] == *key), "{key} is wrong, and not named");
    }
}

#[test]
fn members_outvote_a_flipped_bit_and_a_copy_adds_no_vote() {
    let dir = case("old-backup-hides-salvage");
    let dir = dir.path();
    let (key, value) = common(dir);
    damage(&db(dir, "cp1"), &value, |bytes, at| bytes[at + 20] ^= 1);
    for copy in ["one.db", "two.db"] {
        fs::copy(db(dir, "cp1"), dir.join(copy)).unwrap();
    }
    shown(dir, "recover cp1 one.db two.db cp2 cp3 --output out.db", 0);
    assert_eq!(json!(values(&dir.join("out.db"))), record(dir));
    let written = said(dir, "recover cp1 one.db two.db cp2 --output tied.db", 1);
    assert_eq!(written["recovery"]["unsettled"][0]["code"], "not-settled");
    assert_eq!(written["recovery"]["doubtfulKeys"][0]["key"], key);
}

#[test]
fn the_checksum_of_a_log_outweighs_all_members() {
    let dir = case("salvage-skips-log");
    let dir = dir.path();
    let right = record(dir);
    damage(&db(dir, "n3"), right["/new/k0030"].as_str().unwrap(), |bytes, at| bytes[at] ^= 1);
    shown(dir, "recover n3 --output out.db", TOO_FEW_MEMBERS);
    assert_eq!(json!(values(&dir.join("out.db"))), right);
}

/// A commit that a crash interrupted has used the pages of the older meta's tree.
#[test]
fn an_older_root_that_leads_to_one_new_leaf_removes_no_key() {
    let dir = case("damaged-members-not-joined");
    let dir = dir.path();
    let mut bytes = fs::read(db(dir, "cp2")).unwrap();
    let number = |at: usize| u64::from_le_bytes(bytes[at..at + 8].try_into().unwrap()) as usize;
    let older = if number(64) < number(PAGE + 64) { 0 } else { PAGE };
    let root = number(older + 32) * PAGE;
    let pointer = (root..root + PAGE).find(|at| bytes[*at..].starts_with(b"key")).unwrap() + 3;
    let mut page = number(pointer);
    while bytes[page * PAGE + 8] == 1 {
        page = number(page * PAGE + 16 * usize::from(bytes[page * PAGE + 10]) + 8);
    }
    bytes[pointer..pointer + 8].copy_from_slice(&(page as u64).to_le_bytes());
    fs::write(db(dir, "cp2"), bytes).unwrap();
    shown(dir, "recover cp1 cp2 cp3 --output out.db", 0);
    assert_eq!(json!(values(&dir.join("out.db"))), record(dir));
}
