//! Answers to etcd's clients. Guards against an index that disagrees with the functions that read the file themselves,
//! and against answers from a file that has changed.

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path};

use etcdsnap_engine::{
    Reader,
    archive::Recipients,
    jobs::{
        keys::{self, KeyValue},
        log,
        serve::{Options, save, serve},
    },
    mvcc::log::Span,
    pb::{
        kvpb::{DeleteRangeRequest, PutRequest, RangeRequest},
        mvccpb,
        requestpb::LeaseGrantRequest,
        rpcpb::{EventType, LeaseKeepAliveRequest, WatchCreateRequest},
        txnpb::{Request, Txn},
    },
    progress::Silent,
    serve::{Error, Served, Watched, access},
    source::{Access, FaultGuard},
};
use prost::Message as _;

use crate::members::unpack;

fn served(path: &Path, revision: i64) -> Served {
    let mut options = Options::default();
    options.revision = revision;
    serve(path, &options, &Silent).unwrap().answer
}

fn mapped() -> Options {
    let mut options = Options::default();
    options.reading.access = Access::Map(FaultGuard::install().unwrap());
    options
}

fn all_at(revision: i64) -> RangeRequest {
    RangeRequest { key: vec![0], range_end: vec![0], revision, ..RangeRequest::default() }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn keys_at_any_revision_are_those_of_another_index() {
    let dir = unpack("clean-36");
    let path = dir.path().join("data");
    let served = served(&path, 0);
    let newest = served.revision();
    let oldest = served.compacted(0).unwrap();
    for eighth in 0..=8 {
        let revision = oldest + (newest - oldest) * eighth / 8;
        let mut options = keys::Options::default();
        options.revision = revision;
        let known = keys::keys(&path, &options, &Silent, |kv| kv, |_| Vec::new()).unwrap();
        let known: Vec<KeyValue> = known.answer.sink;
        let found = served.range(&all_at(revision)).unwrap();
        assert_eq!(usize::try_from(found.count).unwrap(), known.len());
        for (found, known) in found.kvs.iter().zip(&known) {
            let found = mvccpb::KeyValue::decode(found.as_slice()).unwrap();
            assert_eq!((&found.key, &found.value), (&known.key, &known.value));
            assert_eq!((found.mod_revision, found.version), (known.mod_revision, known.version));
            let one = RangeRequest { key: found.key, revision, ..RangeRequest::default() };
            assert_eq!(served.range(&one).unwrap().count, 1);
        }
    }
    assert!(matches!(served.range(&all_at(oldest - 1)), Err(Error::Compacted)));
    assert!(matches!(served.range(&all_at(newest + 1)), Err(Error::Future)));
}

#[test]
fn a_watch_gets_every_change_once() {
    let dir = unpack("clean-36");
    let path = dir.path().join("data");
    let served = served(&path, 0);
    let from = served.compacted(0).unwrap() + 3;
    let mut options = log::Options::default();
    options.span = Span { from: Some(from), to: None };
    let known = log::log(&path, &options, &Silent, |change| change, Vec::new).unwrap();
    let watched = WatchCreateRequest { range_end: vec![0], ..WatchCreateRequest::default() };
    let watched = Watched::new(&watched).unwrap();
    let (mut found, mut next, mut batches) = (Vec::new(), from, 0);
    while next <= served.revision() {
        let batch = served.events(&watched, next).unwrap();
        assert!(batch.next > next);
        found.extend(batch.events);
        (next, batches) = (batch.next, batches + 1);
    }
    assert_eq!(found.len(), known.answer.sink.len());
    assert!(batches > 1, "all events came at once");
    let revisions: Vec<i64> = found
        .iter()
        .map(|event| mvccpb::KeyValue::decode(event.kv.as_slice()).unwrap().mod_revision)
        .collect();
    assert!(revisions.is_sorted() && revisions[0] >= from);
    assert!(found.iter().any(|event| event.r#type == EventType::Delete as i32));
}

#[test]
fn an_earlier_revision_hides_later_ones() {
    let dir = unpack("clean-36");
    let path = dir.path().join("data");
    let newest = served(&path, 0).revision();
    let earlier = served(&path, newest - 100);
    assert_eq!(earlier.header().revision, newest - 100);
    assert!(matches!(earlier.range(&all_at(newest)), Err(Error::Future)));
    let snapshot = earlier.snapshot(|_, _| Vec::new(), &Silent);
    assert!(matches!(snapshot, Err(Error::PastSnapshot)));
}

#[test]
fn a_file_that_changed_is_not_served() {
    let dir = unpack("clean-36");
    let path = dir.path().join("snapshot.db");
    let served = serve(&path, &mapped(), &Silent).unwrap().answer;
    assert!(served.range(&all_at(0)).is_ok());
    let bytes = fs::read(&path).unwrap();
    fs::write(&path, [&bytes[..], &[0; 512]].concat()).unwrap();
    assert!(matches!(served.range(&all_at(0)), Err(Error::Moved(_))));
    assert!(matches!(served.status(), Err(Error::Moved(_))));
}

fn put(served: &Served, key: &str) {
    let request = PutRequest { key: key.into(), value: b"repaired".into(), ..Default::default() };
    served.put(&request).unwrap();
}

fn has_repair(snapshot: &Path, key: &str) -> bool {
    let found = Reader::open(snapshot).unwrap().kv().unwrap().get(key).unwrap();
    found.is_some_and(|found| found.value == b"repaired")
}

#[test]
fn a_file_that_lost_its_name_is_still_served() {
    let dir = unpack("clean-36");
    let path = dir.path().join("snapshot.db");
    let served = serve(&path, &mapped(), &Silent).unwrap().answer;
    let before = served.range(&all_at(0)).unwrap().kvs;
    fs::remove_file(&path).unwrap();
    assert_eq!(served.range(&all_at(0)).unwrap().kvs, before);
}

#[test]
fn writes_are_saved_whatever_happens_to_the_input() {
    let mishaps: [fn(&Path); 6] = [
        |input| fs::write(input, "overwritten in place").unwrap(),
        |input| fs::rename(input, input.with_extension("old")).unwrap(),
        |input| fs::remove_file(input).unwrap(),
        |input| fs::set_permissions(input, fs::Permissions::from_mode(0o400)).unwrap(),
        |input| fs::hard_link(input, input.with_extension("link")).unwrap(),
        |input| {
            fs::write(input.with_extension("new"), "the next backup").unwrap();
            fs::rename(input.with_extension("new"), input).unwrap();
        },
    ];
    for mishap in mishaps {
        let dir = unpack("clean-36");
        let (path, out) = (dir.path().join("snapshot.db"), dir.path().join("repaired.db"));
        let mut options = mapped();
        (options.scratch, options.save) = (true, Some(out.clone()));
        let served = serve(&path, &options, &Silent).unwrap().answer;
        put(&served, "before");
        mishap(&path);
        put(&served, "after");
        save(&path, &options, &served, &out, &Silent).unwrap();
        assert!(has_repair(&out, "before") && has_repair(&out, "after"));
    }
}

#[test]
fn an_encrypted_output_is_refused_before_clients_write() {
    let dir = unpack("clean-36");
    let (path, out) = (dir.path().join("snapshot.db"), dir.path().join("last.db"));
    let mut encrypted = etcdsnap_engine::jobs::save::Options::default();
    let recipient = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p".to_owned();
    encrypted.packing.recipients = Some(Recipients::parse(&[recipient]).unwrap());
    etcdsnap_engine::jobs::save::save(&path, &out, &encrypted, &Silent).unwrap();

    let mut options = Options::default();
    (options.scratch, options.save) = (true, Some(out));
    let error = serve(&path, &options, &Silent).unwrap_err().to_string();
    assert!(error.contains("the existing backup is encrypted"), "{error}");
}

#[test]
fn writes_are_saved_elsewhere_if_the_output_cannot_be_written() {
    for is_directory_gone in [true, false] {
        let dir = unpack("clean-36");
        let (path, outputs) = (dir.path().join("snapshot.db"), dir.path().join("outputs"));
        let out = outputs.join("repaired.db");
        fs::create_dir(&outputs).unwrap();
        let mut options = mapped();
        (options.scratch, options.save) = (true, Some(out.clone()));
        let served = serve(&path, &options, &Silent).unwrap().answer;
        put(&served, "key");
        if is_directory_gone { fs::remove_dir(&outputs) } else { fs::create_dir(&out) }.unwrap();

        let error = save(&path, &options, &served, &out, &Silent).unwrap_err().to_string();
        let (_, rest) = error.split_once("the snapshot is in ").unwrap();
        let rescued = Path::new(rest.split_once(" instead").unwrap().0);
        assert!(has_repair(rescued, "key"));
        assert!(rescued.starts_with(std::env::temp_dir()) && !rescued.starts_with(&outputs));
        fs::remove_dir_all(rescued.parent().unwrap()).unwrap();
    }
}

/// Deletes all keys from `from` on, and puts the last one again with its old value.
#[test]
fn a_transaction_that_fails_in_the_middle_changes_nothing() {
    let dir = unpack("clean-36");
    let mut options = Options::default();
    options.scratch = true;
    let served = serve(&dir.path().join("data"), &options, &Silent).unwrap().answer;
    let before = served.range(&all_at(0)).unwrap();
    let key = mvccpb::KeyValue::decode(before.kvs.last().unwrap().as_slice()).unwrap().key;
    let deletion = DeleteRangeRequest { key: vec![0], range_end: vec![0], prev_kv: false };
    let put = PutRequest { key, ignore_value: true, ..PutRequest::default() };
    let success = vec![Request::DeleteRange(deletion.clone()).into(), Request::Put(put).into()];
    let txn = Txn { success, ..Txn::default() };
    assert!(matches!(served.txn(&txn.into()), Err(Error::NoKey)));
    assert_eq!(served.range(&all_at(0)).unwrap(), before);
    let deleted = served.delete(&deletion).unwrap();
    assert_eq!(deleted.deleted, before.count);
    assert_eq!(served.range(&all_at(0)).unwrap().count, 0);
    assert_eq!(served.range(&all_at(before.header.unwrap().revision)).unwrap().kvs, before.kvs);
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_transaction_that_returns_too_much_is_refused_and_undone() {
    let dir = unpack("clean-36");
    let served = served(&dir.path().join("data"), 0).writable().unwrap();
    let put = |key: String| PutRequest {
        key: key.into(),
        value: vec![7; 1 << 20],
        ..PutRequest::default()
    };
    for number in 0..4 {
        served.put(&put(format!("large/{number}"))).unwrap();
    }
    let range = RangeRequest { key: "large/".into(), range_end: "large0".into(), ..all_at(0) };
    let txn = |ranges: usize| {
        let mut success = vec![Request::Put(put("other".to_owned())).into()];
        success.extend((0..ranges).map(|_| Request::Range(range.clone()).into()));
        served.txn(&Txn { success, ..Txn::default() }.into())
    };

    // Each range returns a little more than 4 MiB.
    let revision = served.revision();
    assert!(matches!(txn(65), Err(Error::LargeAnswer)));
    assert_eq!(served.revision(), revision);
    assert_eq!(txn(64).unwrap().responses.len(), 65);
}

/// The users of this member are root, with the password `rootpw`, and alice.
#[test]
fn only_users_with_permission_are_answered() {
    let dir = unpack("authon-36");
    let mut options = Options::default();
    options.auth = true;
    let served = serve(&dir.path().join("data"), &options, &Silent).unwrap().answer;
    served.authenticate("root", "rootpw").unwrap();
    for (name, password) in [("root", "wrong"), ("alice", "rootpw"), ("nobody", "rootpw")] {
        assert!(matches!(served.authenticate(name, password), Err(Error::Password)), "{name}");
    }
    let all = all_at(0);
    served.permits(Some("root"), access::range, &all).unwrap();
    let refused = served.permits(Some("alice"), access::range, &all);
    assert!(matches!(refused, Err(Error::PermissionDenied)), "{refused:?}");
    for check in [access::range, access::user, access::root] {
        assert!(matches!(served.permits(None, check, &all), Err(Error::UserEmpty)));
    }
    served.permits(None, access::anyone, &all).unwrap();
}

#[test]
fn a_store_without_authentication_has_no_users_to_check() {
    let dir = unpack("clean-36");
    let mut options = Options::default();
    options.auth = true;
    let error = serve(&dir.path().join("data"), &options, &Silent).unwrap_err();
    assert!(error.to_string().contains("authentication is disabled"), "{error}");
}

#[test]
fn leases_expire_only_on_request_and_unless_they_are_renewed() {
    let dir = unpack("clean-36");
    let mut options = Options::default();
    options.scratch = true;
    let [frozen, running] = [false, true].map(|expires| {
        let served = serve(&dir.path().join("data"), &options, &Silent).unwrap().answer;
        for (id, key) in [(71, "left"), (72, "renewed")] {
            served.grant(&LeaseGrantRequest { id, ttl: 3 }).unwrap();
            served
                .put(&PutRequest { key: key.into(), lease: id, ..PutRequest::default() })
                .unwrap();
        }
        if expires {
            served.start_leases().unwrap();
        }
        served
    });
    std::thread::sleep(std::time::Duration::from_secs(3));
    for (served, wanted) in [(frozen, [1, 1]), (running, [0, 1])] {
        served.keep_alive(&LeaseKeepAliveRequest { id: 72 }).unwrap();
        served.expire_leases().unwrap();
        let count = |key: &str| {
            served
                .range(&RangeRequest { key: key.into(), ..RangeRequest::default() })
                .unwrap()
                .count
        };
        assert_eq!(["left", "renewed"].map(count), wanted);
    }
}
