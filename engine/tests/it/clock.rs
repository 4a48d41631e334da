//! Times of revisions. Guards against wrong bounds, which are worse than none, and against attributing a revision to
//! the wrong log entry.

use std::{fs, path::Path, time::Duration};

use etcdsnap_engine::{
    clock::{Bounds, Clock},
    finding::Code,
    jobs::{Change, Input, at::at, log},
    member::Options,
    pb::{
        etcdserverpb::Metadata,
        kvpb::PutRequest,
        raftpb::{Entry, HardState},
        requestpb::{InternalRaftRequest, RequestHeader},
    },
    progress::Silent,
    time::Time,
    wal::Encoder,
};
use prost::Message as _;
use serde_json::Value;

use crate::members::unpack;

fn changes(path: &Path) -> Vec<Change> {
    let changes = log::log(path, &log::Options::default(), &Silent, |change| change, Vec::new);
    changes.unwrap().answer.sink
}

fn ends(written: &Bounds) -> (Option<Time>, Option<Time>) {
    (written.not_before.map(|bound| bound.time), written.not_after.map(|bound| bound.time))
}

/// Secrets are encrypted in these files, so the file itself does not show when they were written. The expected times
/// come from `kubectl get`.
#[test]
fn times_of_encrypted_secrets_agree_with_kubectl() {
    for name in ["kube-36", "kube-37-secretbox"] {
        let dir = unpack(name);
        let changes = changes(&dir.path().join("data"));
        let kubectl = fs::read(dir.path().join("kubectl-get-all.json")).unwrap();
        let kubectl: Value = serde_json::from_slice(&kubectl).unwrap();
        let mut compared = 0;
        for secret in kubectl["secrets"].as_array().unwrap() {
            let metadata = &secret["metadata"];
            let revision: i64 = metadata["resourceVersion"].as_str().unwrap().parse().unwrap();
            let change = changes.iter().find(|change| change.revision == revision).unwrap();
            assert_eq!(change.record.as_ref().unwrap().version, 1, "only created");
            let created = Time::parse(metadata["creationTimestamp"].as_str().unwrap()).unwrap();
            let (from, to) = ends(&change.written);
            // kubectl omits fractions of a second.
            assert!(from.unwrap() < created.plus(Duration::from_secs(1)), "{metadata}: {from:?}");
            assert!(to.unwrap() >= created, "{metadata}: {to:?}");
            compared += 1;
        }
        assert!(compared > 5, "{compared}");
        let mut widths: Vec<Duration> = changes
            .iter()
            .filter_map(|change| ends(&change.written).1.zip(ends(&change.written).0))
            .map(|(to, from)| to.since(from))
            .collect();
        widths.sort_unstable();
        let (median, all) = (widths[widths.len() / 2], widths.len());
        println!("{name}: {all} of {} revisions, median width {median:?}", changes.len());
        assert!(median < Duration::from_secs(15) && all * 10 > changes.len() * 9);
        assert!(changes.iter().all(|change| change.written.not_before.is_some()));
        assert!(changes.iter().all(|change| change.raft_index.is_some()));
    }
}

/// The replay serves as the oracle. The conformance tests compare it with real servers.
#[test]
#[ignore = "slow: runs in the extended checks"]
fn revisions_are_assigned_to_the_entries_that_created_them() {
    let dir = unpack("crashed-36");
    let data = dir.path().join("data");
    let changes = changes(&data);
    let newest = changes.last().unwrap();
    for back in [0, 1, 700, 1500] {
        let change = &changes[changes.len() - 1 - back];
        let index = change.raft_index.unwrap();
        assert!(index > 3946, "the db contains what came before: {index}");
        for (to, expected) in [(index, change.revision), (index - 1, change.revision - 1)] {
            let mut options = Options::default();
            options.to = Some(to);
            let input = Input::open(&data, &options, &Silent);
            assert_eq!(input.unwrap().committed().revision_committed, Some(expected), "{to}");
        }
    }
    assert_eq!(newest.proposer.unwrap().to_string(), "be7486db396cab22");
}

/// Writes a member with puts of a single process, which started on 23 November 2026 at 21:24:54.229.
fn member(root: &Path, values: &[&str]) {
    let mut encoder = Encoder::new(0);
    encoder.metadata(&Metadata { node_id: Some(0xca17_fdb0_abfc_a854), cluster_id: Some(2) });
    for (index, value) in (1..).zip(values) {
        let (key, value) = (format!("/registry/things/{}", index % 3).into(), value.as_bytes());
        let put = PutRequest { key, value: value.to_vec(), ..PutRequest::default() };
        let header = RequestHeader { id: 0xa854_a20a_4c2d_5500 + index, ..Default::default() };
        let request =
            InternalRaftRequest { header: Some(header), put: Some(put), ..Default::default() };
        let data = Some(request.encode_to_vec());
        encoder.entry(&Entry { r#type: Some(0), term: Some(1), index: Some(index), data });
    }
    let commit = Some(values.len() as u64);
    encoder.state(&HardState { term: Some(1), vote: Some(1), commit });
    let wal = root.join("member/wal");
    fs::create_dir_all(&wal).unwrap();
    fs::write(wal.join("0000000000000000-0000000000000000.wal"), encoder.finish().0).unwrap();
}

/// Creates an object with these times of creation and last change.
fn object(created: &str, changed: &str) -> String {
    format!(
        r#"{{"kind":"Thing","metadata":{{"creationTimestamp":"{created}","managedFields":[{{"time":"{changed}"}}]}}}}"#
    )
}

#[test]
fn contradictory_times_are_reported_and_bounds_stay_ordered() {
    let right =
        |minute: u32| object("2026-11-23T21:25:00Z", &format!("2026-11-23T21:{minute}:00Z"));
    let values = [
        right(25),
        object("1970-01-01T00:00:07Z", "1970-01-01T00:00:09Z"),
        object("9999-12-31T23:59:59Z", "9999-12-31T23:59:59Z"),
        right(26),
        right(27),
        object("2026-11-23T21:25:00Z", "2026-11-23T23:00:00Z"),
        right(28),
        right(29),
        right(30),
        right(31),
    ];
    let dir = tempfile::tempdir().unwrap();
    member(dir.path(), &values.each_ref().map(String::as_str));
    let input = Input::open(dir.path(), &Options::default(), &Silent).unwrap();
    let clock = Clock::read(&input, &Silent).unwrap();
    let found: Vec<&str> = clock.findings().iter().map(|found| found.message.as_str()).collect();
    assert!(clock.findings().iter().all(|finding| finding.code == Code::ClockSkew));
    assert!(found.iter().any(|message| message.contains("1970-01-01T00:00:07Z")), "{found:?}");
    assert!(found.iter().any(|message| message.contains("2026-11-23T23:00:00Z")), "{found:?}");
    let mut last = (None, None);
    for revision in 2..12 {
        let (from, to) = ends(&clock.written(revision));
        assert!(from.is_some() && from >= last.0, "{revision}");
        assert!(to.is_none_or(|to| Some(to) >= from && Some(to) >= last.1), "{revision}");
        assert!(from.unwrap() < Time::parse("2026-11-23T21:32:00Z").unwrap(), "{revision}");
        last = (from, to);
    }
}

#[test]
fn without_kubernetes_only_server_starts_are_known() {
    let dir = tempfile::tempdir().unwrap();
    member(dir.path(), &["a", "b", "c"]);
    let start = Time::parse("2026-11-23T21:24:54.229Z").unwrap();
    for change in changes(dir.path()) {
        assert_eq!(ends(&change.written), (Some(start), None));
        assert_eq!(change.raft_index, Some(change.revision as u64 - 1));
    }
    let at = |time: Time| at(dir.path(), &Options::default(), time, &Silent);
    let found = at(start).unwrap().answer;
    assert_eq!((found.revision, found.certain, found.next), (4, None, None));
    let refused = at(start.minus(Duration::from_millis(1))).unwrap_err().to_string();
    assert!(refused.contains("no revision at 2026-11-23T21:24:54.228Z"), "{refused}");
}
