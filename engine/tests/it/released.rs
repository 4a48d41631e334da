//! Guards against deprecated items that compile but no longer work. Nothing else calls them.
#![expect(deprecated, reason = "these are the items under test")]

use std::{
    fs,
    io::{self, Cursor},
    path::Path,
};

use etcdsnap_engine::{
    ErrorKind, bolt,
    datadir::foreign,
    limits::Limits,
    member,
    mvcc::{Cut, Decision, Fate, KeySpace},
    pb::{
        kvpb::{PutRequest, RangeRequest, Request, RequestOp, TxnRequest},
        txnpb,
    },
    progress::{Progress, Silent},
    replay::{Base, Boot, Line, Refusal, kv::KeyValues, lease::Leases, txn},
    restore::{self, Contents, Plan, Prepared, Target},
    salvage::{self, Doubt, Salvage, Survey},
    schema::{RecordKey, Store},
    snapshot::{self, Image},
    source::{FaultGuard, Source},
    synthetic::{Workload, key_name},
};
use prost::Message as _;

const PAGE: usize = 4096;

struct Stopped;

impl Progress for Stopped {
    fn begin(&self, _: &'static str, _: u64) {}
    fn advance(&self, _: u64) {}
    fn interrupted(&self) -> bool {
        true
    }
}

fn workload() -> Workload {
    Workload::of_size(256 << 10, Some(100), (100, 200), 1)
}

fn database() -> Vec<u8> {
    workload().write(Cursor::new(Vec::new()), &Silent).unwrap().0.into_inner()
}

fn db(bytes: &[u8]) -> bolt::Db<'_> {
    Image::split(bytes).db(Limits::default()).unwrap()
}

fn plan(data_dir: &Path) -> Plan {
    Plan::new(&restore::Options {
        initial_cluster: "m1=http://localhost:2380".to_owned(),
        initial_cluster_token: "restored-1".to_owned(),
        target: Target::One {
            name: "m1".to_owned(),
            initial_advertise_peer_urls: "http://localhost:2380".to_owned(),
            data_dir: data_dir.to_owned(),
            wal_dir: None,
        },
        contents: Contents::default(),
        bump_revision: 0,
        mark_compacted: false,
        owner: None,
    })
    .unwrap()
}

#[test]
fn execute_asks_before_it_publishes_a_member_that_opens() {
    let (dir, bytes) = (tempfile::tempdir().unwrap(), database());
    let data = dir.path().join("data");
    let (plan, db) = (plan(&data), db(&bytes));
    let mut was_there = None;
    let outcome = Prepared::new(&plan, &db, &Silent).unwrap().execute(&Silent, || {
        was_there = Some(data.exists());
        Ok(())
    });
    assert_eq!(outcome.unwrap().revision, workload().last_revision());
    assert_eq!(was_there, Some(false));
    member::open(&data, &member::Options::default(), &Silent).unwrap();
}

#[test]
fn execute_leaves_nothing_if_the_input_changed_or_the_caller_stops() {
    let (dir, bytes) = (tempfile::tempdir().unwrap(), database());
    let (plan, db) = (plan(&dir.path().join("data")), db(&bytes));
    let prepared = Prepared::new(&plan, &db, &Silent).unwrap();
    let error = prepared.execute(&Silent, || Err(io::Error::other("changed"))).unwrap_err();
    assert!(matches!(&error, restore::Error::Unsettled(why) if why.to_string() == "changed"));
    let error = prepared.execute(&Stopped, || Ok(())).unwrap_err();
    assert!(matches!(error, restore::Error::Bolt(bolt::Error::Interrupted)), "{error:?}");
    assert!(!error.is_damage());
    assert_eq!(etcdsnap_engine::Error::from(error).kind(), ErrorKind::Interrupted);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn a_damaged_input_of_a_restore_counts_as_damage() {
    assert!(restore::Error::Damaged { findings: Vec::new() }.is_damage());
}

#[test]
fn verify_with_scratch_agrees_with_verify_and_reports_a_stop() {
    let (bytes, scratch) = (database(), tempfile::tempfile().unwrap());
    let (image, limits) = (Image::split(&bytes), Limits::default());
    let with = |progress| snapshot::verify_with_scratch(&image, limits, Some(&scratch), progress);
    assert_eq!(with(&Silent).unwrap(), snapshot::verify(&image, limits, &Silent).unwrap());
    assert_eq!(with(&Stopped), Err(bolt::Error::Interrupted));
}

#[test]
fn salvage_writes_and_reports_what_a_plan_does() {
    let mut bytes = database();
    let middle = bytes.len() / PAGE / 2 * PAGE;
    bytes[middle..middle + PAGE].fill(0);
    let options = salvage::Options::default();
    let survey = Survey::read(&bytes, &Silent).unwrap();
    let plan = salvage::Plan::new(survey, options, &Silent).unwrap();
    let mut salvage = Salvage::read(&bytes, options, &Silent).unwrap();
    assert_eq!((salvage.size_bytes(), salvage.txid()), (plan.size_bytes(), plan.txid()));
    assert_eq!((salvage.report().page_size, salvage.report().lost_pages.len()), (PAGE, 1));

    let mut expected = Cursor::new(Vec::new());
    let (_, report) = plan.write(&mut expected, &Silent).unwrap();
    for _ in 0..2 {
        let mut written = Cursor::new(Vec::new());
        drop(salvage.write(&mut written, &Silent).unwrap());
        assert!(written == expected);
        assert_eq!(*salvage.report(), report);
    }

    assert!(report.tree_leaves > 0 && report.tree_records > 0 && report.hole_count > 0);
    assert!(report.index_certain);
    assert_eq!((report.tree_records, &report.holes), (report.records.tree, &report.keys.holes));
    assert_eq!(report.doubt_below, report.keys.doubt_below);
    let before = RecordKey { revision: report.holes[0].after.unwrap(), tombstone: false };
    assert_eq!(report.doubt(before), Some(Doubt::LaterLost));

    let stopped = salvage.write(Cursor::new(Vec::new()), &Stopped);
    assert!(matches!(stopped, Err(salvage::Error::Bolt(bolt::Error::Interrupted))));
}

#[test]
fn a_doubt_has_the_name_that_json_gives_it() {
    use Doubt::{Conflict, Freed, LaterLost, Replayed, Unattached, Zeros};
    for doubt in [LaterLost, Unattached, Freed, Conflict, Zeros, Replayed] {
        assert_eq!(serde_json::to_value(doubt).unwrap(), doubt.as_str());
    }
}

#[test]
fn the_fate_of_a_record_is_the_decision_about_it() {
    let bytes = database();
    let space = KeySpace::open(&Store::new(db(&bytes))).unwrap();
    let cut = Cut::compacted(&space, space.current_revision(), &Silent).unwrap();
    let (mut goes, mut stays) = (0, 0);
    for item in space.bucket().unwrap().items() {
        let item = item.unwrap();
        match (cut.fate(&item).unwrap(), cut.decide(&item).unwrap()) {
            (Fate::Goes, Decision::Drop) => goes += 1,
            (Fate::Stays(value), _) if value == item.value => stays += 1,
            other => panic!("{other:?}"),
        }
    }
    assert!(goes > 0 && stays > 0, "{goes} go, {stays} stay");
}

fn transaction() -> TxnRequest {
    let op = |request| RequestOp { request: Some(request) };
    let read = op(Request::Range(RangeRequest::default()));
    let put = op(Request::Put(PutRequest { key: b"k".to_vec(), ..PutRequest::default() }));
    let inner = TxnRequest { success: vec![read.clone()], ..TxnRequest::default() };
    TxnRequest {
        compare: Vec::new(),
        success: vec![read.clone(), put, op(Request::Txn(inner))],
        failure: vec![read],
    }
}

#[test]
fn both_kinds_of_transactions_have_the_same_encoding() {
    let flat = txnpb::TxnRequest::decode(&*transaction().encode_to_vec()).unwrap();
    assert_eq!((flat.count(), flat.outermost().success.len()), (2, 3));
    assert_eq!(TxnRequest::decode(&*flat.encode_to_vec()).unwrap(), transaction());
}

#[test]
fn a_replay_drops_the_outermost_reads_up_to_3_6() {
    let replayed = txn::as_replayed(transaction(), Line::V3_6);
    assert_eq!((&*replayed.success, replayed.failure.len()), (&transaction().success[1..], 0));
    assert_eq!(txn::as_replayed(transaction(), Line::V3_7), transaction());
}

#[test]
fn a_put_is_refused_without_its_key_or_lease() {
    let bytes = database();
    let store = Store::new(db(&bytes));
    let keys = KeyValues::open(&KeySpace::open(&store).unwrap(), &Silent).unwrap();
    let leases = Leases::load(&store).unwrap();
    let check = |put| txn::check_put(&keys, &leases, &put).unwrap();
    let put = PutRequest { key: key_name(1_000_000), ..PutRequest::default() };
    assert_eq!(check(put.clone()), Ok(()));
    assert_eq!(check(PutRequest { ignore_value: true, ..put.clone() }), Err(Refusal::KeyNotFound));
    assert_eq!(check(PutRequest { lease: -7, ..put }), Err(Refusal::LeaseNotFound { lease: -7 }));
}

#[test]
fn a_db_that_ends_before_the_entries_needs_the_received_one() {
    let boot = Boot {
        line: Line::V3_6,
        base: Base::Received(10),
        start: 10,
        snapshot: 10,
        start_conf: Default::default(),
        v2_store: None,
        entries: Vec::new(),
        broken: None,
        without_snapfile: false,
    };
    assert!(boot.needs_received(9) && !boot.needs_received(10));
}

#[test]
fn packed_files_keep_their_released_commands() {
    let mut tar = tar::Header::new_ustar();
    tar.set_path("db").unwrap();
    tar.set_cksum();
    let released: [(&[u8], &str); 9] = [
        (b"\x1f\x8b", "gunzip -k"),
        (b"PK\x03\x04", "unzip"),
        (b"\x28\xb5\x2f\xfd", "zstd -dk"),
        (b"\xfd7zXZ\0", "xz -dk"),
        (b"BZh", "bzip2 -dk"),
        (b"\x04\x22\x4d\x18", "lz4 -dk"),
        (b"age-encryption.org/", "age --decrypt -i KEY -o OUT"),
        (tar.as_bytes(), "tar -xf"),
        (b"SQLite format 3\0", ""),
    ];
    for (bytes, command) in released {
        assert_eq!(foreign(bytes).unwrap().unpack, command);
    }
}

#[test]
fn the_advice_to_read_in_order_reaches_the_kernel() {
    let (file, bytes) = (tempfile::NamedTempFile::new().unwrap(), database());
    fs::write(&file, &bytes).unwrap();
    let source = Source::map(&file, FaultGuard::install().unwrap()).unwrap();
    source.advise_sequential();
    let maps = fs::read_to_string("/proc/self/smaps").unwrap();
    let (_, own) = maps.split_once(file.path().to_str().unwrap()).unwrap();
    let flags = own.lines().find(|line| line.starts_with("VmFlags:")).unwrap();
    assert!(flags.split(' ').any(|flag| flag == "sr"), "{flags}");
    assert!(source.bytes() == bytes);
}
