//! Guards against applying a log to a db with another history, although ids and indexes match.

use etcdsnap_engine::{
    limits::Limits,
    pb::{
        etcdserverpb::Metadata,
        kvpb::{DeleteRangeRequest, PutRequest},
        raftpb::{Entry, HardState},
        requestpb::InternalRaftRequest,
    },
    progress::Silent,
    replay::{BootError, Error, Line, Until, replay},
    snapshot::Image,
    source::Source,
    testkit::replay::require_kin,
    wal::{Encoder, Log, Segment, SegmentName},
};
use prost::Message as _;

use crate::replay::made::{empty, from_empty};

/// Creates a log in the term `term` that writes 20 keys with values from `world`, deletes one key, and then has
/// `more` entries.
fn log(world: &str, term: u64, more: u64) -> Vec<u8> {
    let mut encoder = Encoder::new(0);
    encoder.metadata(&Metadata { node_id: Some(1), cluster_id: Some(2) });
    let last = 21 + more;
    for index in 1..=last {
        let request = if index == 21 {
            let delete = DeleteRangeRequest { key: b"key 7".to_vec(), ..Default::default() };
            InternalRaftRequest { delete_range: Some(delete), ..Default::default() }
        } else {
            let (key, value) = (format!("key {index}"), format!("{world} {index}"));
            let put = PutRequest { key: key.into(), value: value.into(), ..Default::default() };
            InternalRaftRequest { put: Some(put), ..Default::default() }
        };
        let data = Some(request.encode_to_vec());
        encoder.entry(&Entry { r#type: Some(0), term: Some(term), index: Some(index), data });
    }
    encoder.state(&HardState { term: Some(term), vote: Some(1), commit: Some(last) });
    encoder.finish().0
}

fn read(bytes: &[u8]) -> Log<'_> {
    Log::read(&[Segment { name: SegmentName { sequence: 0, index: 0 }, bytes }])
}

/// Creates the db that contains the first 21 entries of `log`.
fn db(log: &Log<'_>) -> Source {
    let bytes = empty();
    let boot = from_empty(Line::V3_6, log);
    let until = Until { to: Some(21), ..Until::default() };
    let image = Image::split(&bytes);
    let replayed = replay(&image.db(Limits::default()).unwrap(), log, &boot, until, &Silent);
    let patched = replayed.unwrap().patched.unwrap();
    Source::from_bytes(bytes.clone()).overlaid(patched.offset, &patched.writes()).unwrap()
}

fn kin(db: &Source, log: &[u8]) -> Result<(), Error> {
    let db = Image::without_trailer(db.bytes()).db(Limits::default()).unwrap();
    require_kin(&db, &read(log), &Silent)
}

#[test]
fn a_log_continues_from_a_db_with_its_own_writes() {
    let own = log("one", 2, 5);
    let db = db(&read(&own));
    kin(&db, &own).unwrap();
    // A different history with the same ids, terms and indexes.
    match kin(&db, &log("two", 2, 5)) {
        Err(Error::Boot(BootError::NotKin { index: 21, keys: 19, found: 0 })) => {}
        other => panic!("{other:?}"),
    }
    match kin(&db, &log("one", 1, 5)) {
        Err(Error::Boot(BootError::OtherTerm { index: 21, db: 2, log: 1 })) => {}
        other => panic!("{other:?}"),
    }
    // An older term in the db is not a contradiction, because 3.5 only updated the index.
    kin(&db, &log("one", 3, 5)).unwrap();
}
