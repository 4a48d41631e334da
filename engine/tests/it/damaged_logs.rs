//! Random damage to the log of a member whose db contains part of it. Guards against lost writes whose records are
//! intact, against losses that are not reported, and against next steps that give less than the files have.

use std::{fs, ops::Range, path::Path};

use etcdsnap_engine::{
    Error,
    jobs::{
        Words,
        doctor::{Task, doctor},
    },
    member::{Options, open},
    pb::{
        etcdserverpb::Metadata,
        kvpb::PutRequest,
        raftpb::{ConfChange, Entry, EntryType, HardState},
        requestpb::InternalRaftRequest,
        walpb::Snapshot,
    },
    progress::Silent,
    source::Access,
    wal::{Encoder, Payload, frame, records},
};
use fastrand::Rng;
use prost::Message as _;

use crate::sweep::{amount, sample_or};

const SEGMENT: &str = "member/wal/0000000000000000-0000000000000000.wal";
const ENTRIES: u64 = 60;
const OWN: u64 = 0x46fe_5989_70fb_6897;

/// A record of the undamaged log.
#[derive(Clone, Debug)]
struct Place {
    whole: Range<usize>,
    data: Range<usize>,
    /// The index of an entry, or the commit index of a hard state.
    entry: Option<u64>,
    commit: Option<u64>,
}

struct Member {
    log: Vec<u8>,
    places: Vec<Place>,
    /// Databases with the entries up to an index.
    dbs: Vec<(u64, Vec<u8>)>,
}

fn entry(index: u64, rng: &mut Rng) -> Entry {
    let (kind, data) = match index {
        1 => {
            let context = format!("{{\"id\":{OWN},\"peerURLs\":[\"http://a:1\"],\"name\":\"m\"}}");
            let (node_id, context) = (Some(OWN), Some(context.into_bytes()));
            let change = ConfChange { node_id, context, ..ConfChange::default() };
            (EntryType::ConfChange as i32, Some(change.encode_to_vec()))
        }
        2 => (0, None),
        _ => {
            let len = [3, 30, 90, 300, 700, 1500][rng.usize(..6)];
            // Zeros in a value are no interrupted write.
            let byte = if rng.u8(..8) == 0 { 0 } else { rng.u8(1..) };
            let key = format!("key-{index}").into_bytes();
            let put = PutRequest { key, value: vec![byte; len], ..PutRequest::default() };
            let request = InternalRaftRequest { put: Some(put), ..InternalRaftRequest::default() };
            (0, Some(request.encode_to_vec()))
        }
    };
    Entry { r#type: Some(kind), term: Some(2), index: Some(index), data }
}

fn state(commit: u64) -> HardState {
    HardState { term: Some(2), vote: Some(OWN), commit: Some(commit) }
}

/// The log of a single member, which writes a hard state after each entry up to `committed`, and its databases.
fn member(committed: u64, rng: &mut Rng) -> Member {
    let mut encoder = Encoder::new(0);
    encoder.metadata(&Metadata { node_id: Some(OWN), cluster_id: Some(0xcdf8_181e_3277_9bb7) });
    encoder.snapshot(&Snapshot { index: Some(0), term: Some(0), conf_state: None });
    for index in 1..=ENTRIES {
        encoder.entry(&entry(index, rng));
        if index <= committed {
            encoder.state(&state(index));
        }
    }
    let (mut log, _) = encoder.finish();
    let places = records(&log).map(|record| {
        let record = record.unwrap();
        let start = record.offset as usize;
        let frame::Frame::Whole { body, next, .. } = frame::read(&log, record.offset) else {
            panic!("not whole")
        };
        let end = start + 8 + body.len();
        let (entry, commit) = match record.payload().unwrap() {
            Payload::Entry(entry) => (entry.index, None),
            Payload::State(state) => (None, state.commit),
            _ => (None, None),
        };
        let data = end - record.data.map_or(0, <[u8]>::len)..end;
        Place { whole: start..next as usize, data, entry, commit }
    });
    let places = places.collect();
    log.resize(log.len() + 8192, 0);
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), &log, None);
    let dbs = (2..=ENTRIES).step_by(6).map(|to| {
        let mut options = Options::new(Access::Read);
        options.to = Some(to);
        let opened = open(dir.path(), &options, &Silent).unwrap();
        assert_eq!(opened.wal_replay().unwrap().applied_to(), to);
        (to, opened.bytes().to_vec())
    });
    let dbs = dbs.collect();
    Member { log, places, dbs }
}

fn write(dir: &Path, log: &[u8], db: Option<&[u8]>) {
    fs::create_dir_all(dir.join("member/wal")).unwrap();
    fs::create_dir_all(dir.join("member/snap")).unwrap();
    fs::write(dir.join(SEGMENT), log).unwrap();
    if let Some(db) = db {
        fs::write(dir.join("member/snap/db"), db).unwrap();
    }
}

struct Plain;

impl Words for Plain {
    fn sentence(&self, error: &Error) -> String {
        error.to_string()
    }

    fn command(&self, _: &Task) -> String {
        String::new()
    }
}

/// The verdict, the text of all findings, and the revision that the recommended command saves.
fn judged(dir: &Path) -> (String, String, Option<i64>) {
    let options = Options::new(Access::Read);
    let answer = doctor(&[dir.to_path_buf()], &[], &options, &Silent, &Plain).unwrap();
    let answer = serde_json::to_value(&answer).unwrap();
    let revision = answer["recovery"]["revision"].as_i64();
    (answer["verdict"].as_str().unwrap().to_owned(), answer.to_string(), revision)
}

/// Damages a log in one random way. Returns the changed bytes.
fn hurt(log: &mut Vec<u8>, places: &[Place], rng: &mut Rng) -> (Range<usize>, &'static str) {
    let end = places.last().unwrap().whole.end;
    let place = &places[rng.usize(..places.len())];
    let inside = rng.usize(place.whole.clone());
    let (range, what) = match rng.u8(..8) {
        0 => (inside..inside + 1, "bit"),
        1 | 2 => {
            let front = rng.usize(place.whole.start..place.data.start);
            (front..front + 1, "bit")
        }
        3 => (inside..(inside + rng.usize(1..1024)).min(end), "zeros"),
        4 => (place.whole.clone(), "zeros"),
        5 | 6 => {
            let sector = inside / 512 * 512;
            (sector..(sector + 512 * rng.usize(1..3)).min(end), "zeros")
        }
        _ => (inside..end, "cut"),
    };
    match what {
        "bit" => log[range.start] ^= 1 << rng.u8(..8),
        "zeros" => log[range.clone()].fill(0),
        _ => log.truncate(range.start),
    }
    (range, what)
}

/// What the records that `holds` returns true for prove: the last entry of the state, and the last one that is known to
/// be committed.
fn proven(places: &[Place], db: u64, holds: &dyn Fn(&Place) -> bool) -> (u64, u64) {
    let kept: Vec<&Place> = places.iter().filter(|place| holds(place)).collect();
    let lost = places.iter().filter(|place| !holds(place)).filter_map(|place| place.entry);
    let good_to = lost.filter(|index| *index > db).min().map_or(ENTRIES, |lost| lost - 1);
    // A single record after a gap proves nothing.
    let damage = places.iter().rposition(|place| !holds(place));
    let after = damage.map_or(places.len(), |at| places.len() - at - 1);
    let kept = if after == 1 { &kept[..kept.len() - 1] } else { &kept[..] };
    let last = kept.iter().filter_map(|place| place.entry).max().unwrap_or(0);
    let committed = kept.iter().filter_map(|place| place.commit).max().unwrap_or(0);
    (good_to.min(last.max(db)), committed.max(db))
}

#[test]
fn random_damage_loses_only_what_was_damaged_and_is_reported() {
    let mut rng = Rng::with_seed(15);
    let member = member(ENTRIES, &mut rng);
    let dir = tempfile::tempdir().unwrap();
    let (mut bridged, mut lossy, mut healthy) = (0, 0, 0);
    let rounds = sample_or(20, amount(100, 400));
    for round in 0..rounds {
        let (db, bytes) = &member.dbs[rng.usize(..member.dbs.len())];
        let mut log = member.log.clone();
        let (range, what) = hurt(&mut log, &member.places, &mut rng);
        write(dir.path(), &log, Some(bytes));
        let is_same =
            |range: &Range<usize>| log.get(range.clone()) == member.log.get(range.clone());
        // A flipped bit outside the data leaves a record that can be proven. A few zeros may leave one.
        let whole = |place: &Place| is_same(&place.whole) || what == "bit" && is_same(&place.data);
        let (_, committed) = proven(&member.places, *db, &whole);
        // The first record after the damage is only proven if the checksum before it has survived.
        let first_after = member.places.iter().find(|place| place.whole.start >= range.end);
        let is_checked =
            |place: &Place| what == "bit" || first_after.is_none_or(|it| it.whole != place.whole);
        let (least, _) = proven(&member.places, *db, &|place| whole(place) && is_checked(place));
        let (most, _) = proven(&member.places, *db, &|place| is_same(&place.data));
        let (verdict, said, revision) = judged(dir.path());
        let hit = member.places.iter().find(|place| place.whole.end > range.start).unwrap();
        let about = || format!("round {round}, db at {db}, {what} {range:?} in {hit:?}: {said}");
        // No recovery is offered for an empty store, whose revision is 1.
        let revision = revision.or(said.contains(r#""code":"empty-store""#).then_some(1));
        // The first put is entry 3, and gives revision 2.
        let good_to = revision.map_or(0, |revision| revision as u64 + 1);
        assert!((least.max(2)..=most.max(2)).contains(&good_to), "{least} {most}: {}", about());
        if good_to < committed {
            lossy += 1;
            assert_eq!(verdict, "recoverable-with-loss", "{}", about());
            let (first, last) = (good_to + 1, committed);
            let lost = match first == last {
                true => format!("entry {first} is lost"),
                false => format!("entries {first} to {last} are lost"),
            };
            assert!(said.contains(&lost), "{lost}: {}", about());
        } else if verdict == "healthy" {
            healthy += 1;
        } else if good_to == ENTRIES {
            assert_eq!(verdict, "recoverable", "{}", about());
            bridged += 1;
        }
    }
    let is_mixed =
        bridged > rounds / 8 && lossy > rounds / 8 && healthy >= sample_or(0, rounds / 80 + 1);
    assert!(is_mixed, "{bridged} {lossy} {healthy}");
}

#[test]
fn a_wal_that_is_truncated_in_its_first_put_does_not_prove_that_nothing_was_written() {
    let member = member(ENTRIES, &mut Rng::with_seed(15));
    let dir = tempfile::tempdir().unwrap();
    let first_put = member.places.iter().find(|place| place.entry == Some(3)).unwrap();
    let (_, db_without_keys) = &member.dbs[0];
    write(dir.path(), &member.log[..first_put.data.start + 10], Some(db_without_keys));

    let (_, answer, _) = judged(dir.path());

    assert!(answer.contains("empty-store") && answer.contains("torn-wal"), "{answer}");
    assert!(!answer.contains("ever written"), "{answer}");
}

/// A crash can leave such a log, so this is no damage. But nothing proves that a crash was the cause.
#[test]
fn zeros_before_entries_that_nothing_commits_may_hide_a_loss() {
    let member = member(20, &mut Rng::with_seed(3));
    let dir = tempfile::tempdir().unwrap();
    let place = member.places.iter().find(|place| place.entry == Some(30)).unwrap();
    let sector = place.whole.start / 512 * 512;
    let mut log = member.log.clone();
    log[sector..sector + 512].fill(0);
    let db = |index: u64| member.dbs.iter().find(|(to, _)| *to >= index).unwrap();
    write(dir.path(), &log, Some(&db(2).1));
    let (verdict, said, revision) = judged(dir.path());
    assert_eq!(verdict, "recoverable-with-loss", "{said}");
    assert!(said.contains("left out: entries 27 to 60"), "{said}");
    assert!(revision < Some(29) && said.contains("unsynced-wal"), "{revision:?}: {said}");
    assert!(
        said.contains("the WAL does not show that this data was synced")
            && !said.to_lowercase().replace('"', ".").contains("no data is lost."),
        "{said}"
    );
    // A db that contains one of the entries proves that they were synced.
    write(dir.path(), &log, Some(&db(40).1));
    let (verdict, said, revision) = judged(dir.path());
    assert_eq!((verdict.as_str(), revision), ("recoverable", Some(59)), "{said}");
}

#[test]
fn a_gap_in_the_log_does_not_make_a_snapfile_foreign() {
    let member = member(ENTRIES, &mut Rng::with_seed(4));
    let dir = tempfile::tempdir().unwrap();
    let place = member.places.iter().find(|place| place.entry == Some(30)).unwrap();
    let mut log = member.log.clone();
    log[place.whole.clone()].fill(0);
    write(dir.path(), &log, Some(&member.dbs.last().unwrap().1));
    let snapfile = dir.path().join("member/snap/0000000000000002-0000000000000032.snap");
    fs::write(snapfile, b"not read, because the log has no mark for it").unwrap();
    let (verdict, said, revision) = judged(dir.path());
    assert!(!said.contains("mixed-histories"), "{said}");
    assert_eq!((verdict.as_str(), revision), ("recoverable", Some(59)), "{said}");
}
