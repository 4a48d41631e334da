//! Inference must never contradict what really happened. A replay of the whole history is the judge.

use prost::Message as _;

use crate::{
    base::progress::Silent,
    formats::bolt::{
        Db, TxId,
        write::{BucketOptions, Options, Writer},
    },
    formats::pb::wire::KeyValueRef,
    formats::pb::{
        entry::Decoded,
        etcdserverpb::Metadata,
        kvpb::{Compare, DeleteRangeRequest, PutRequest, TargetUnion},
        raftpb::{Entry, HardState},
        requestpb::InternalRaftRequest,
        txnpb::{Request, RequestOp, Txn, TxnId, TxnRequest},
    },
    formats::wal::{Encoder, Log, Segment, SegmentName},
    input::replay::{Line, State},
    input::wal_changes::{
        self, EffectOnKeys, Outcome, WalChanges,
        stored::{Revisions, StoredState},
    },
    keyspace::mvcc::sketch,
    keyspace::schema::{Store, bucket},
    sweep::sampled,
};

/// A member, and the requests that it has applied.
struct Member {
    state: State<'static>,
    requests: Vec<Vec<u8>>,
}

impl Member {
    fn new() -> Self {
        let state = State::load(&Store::new(sketch::db("")), Line::V3_7, &Silent).unwrap();
        Self { state, requests: Vec::new() }
    }

    fn apply(&mut self, request: InternalRaftRequest) {
        self.requests.push(request.encode_to_vec());
        let index = self.requests.len() as u64;
        self.state.apply(index, 2, &Decoded::Request(Box::new(request))).unwrap();
    }

    fn play(words: &str) -> Self {
        let mut member = Self::new();
        words.split_whitespace().for_each(|word| member.apply(sketch::request(word)));
        member
    }

    fn mod_revision(&self, key: &str) -> i64 {
        self.state.keys().get(key.as_bytes()).unwrap().map_or(0, |kv| kv.mod_revision)
    }

    /// The requests of its WAL without the first `purged` entries.
    fn changes(&self, purged: usize, stored: Option<&StoredState<'static>>) -> WalChanges<'static> {
        let mut encoder = Encoder::new(0);
        encoder.metadata(&Metadata { node_id: Some(7), cluster_id: Some(8) });
        for (data, index) in self.requests.iter().zip(1..).skip(purged) {
            let data = Some(data.clone());
            // An entry without a type shows the replay that 3.7 wrote it.
            encoder.entry(&Entry { r#type: None, term: Some(2), index: Some(index), data });
        }
        let commit = Some(self.requests.len() as u64);
        encoder.state(&HardState { term: Some(2), vote: Some(0), commit });
        let name = SegmentName { sequence: 0, index: 0 };
        let segments = [Segment { name, bytes: encoder.finish().0.leak() }];
        WalChanges::new(
            Box::leak(Box::new(Log::read(&segments))),
            &segments,
            stored,
            super::Assumption::Allowed,
            &Silent,
        )
        .unwrap()
    }

    /// Its db after a compaction. If it `loses` any record, it counts as damaged.
    fn db(&self, compacted: i64, mut loses: impl FnMut() -> bool) -> StoredState<'static> {
        let written = self.state.keys().new_records();
        let key = |at: usize| KeyValueRef::decode(&written[at].value).unwrap().key;
        let is_old = |at: &usize| written[*at].key.revision.main <= compacted;
        let is_replaced =
            |at: usize| (at + 1..written.len()).take_while(is_old).any(|it| key(it) == key(at));
        let mut is_intact = true;
        let mut writer = Writer::new(std::io::Cursor::new(Vec::new()), Options::default()).unwrap();
        let small = self.state.changed_small_buckets();
        for name in bucket::always_present() {
            let mut records = writer.bucket(name.as_bytes(), BucketOptions::default()).unwrap();
            for (key, value) in small.iter().filter(|it| it.0 == name).flat_map(|it| &it.1) {
                records.put(key, value).unwrap();
            }
            for (at, record) in written.iter().enumerate().filter(|_| name == bucket::KEY) {
                if is_old(&at) && (record.key.tombstone || is_replaced(at)) {
                    continue;
                }
                if loses() {
                    is_intact = false;
                    continue;
                }
                records.put(&record.key.encode(), &record.value).unwrap();
            }
        }
        let bytes = writer.finish().unwrap().seal(TxId(1)).unwrap().0.into_inner();
        let store = Store::new(Db::from_bytes(bytes.leak(), Default::default()).unwrap());
        let revisions = Revisions { current: self.state.keys().revision(), compacted };
        let index = self.requests.len() as u64;
        StoredState { store, index, revisions: is_intact.then_some(revisions), report: None }
    }

    /// Infers the outcomes, checks them against the replay, and returns those of the requests with writes.
    fn judged(
        &self,
        purged: usize,
        stored: Option<&StoredState<'static>>,
        name: &str,
    ) -> Vec<Outcome> {
        let (truth, inferred) = (self.changes(0, None), self.changes(purged, stored));
        assert!(!inferred.contradicts_db(), "{name}");
        let mut outcomes = Vec::new();
        for (truth, inferred) in truth.requests().skip(purged).zip(inferred.requests()) {
            // Without a db, the replay stops at a request that depends on the patch release.
            let is_truth_unknown = truth.outcome == Outcome::Unknown;
            assert!(
                is_truth_unknown || agrees(&truth, &inferred),
                "{name}:\n{truth:?}\n{inferred:?}"
            );
            if !truth.writes.is_empty() {
                outcomes.push(inferred.outcome);
            }
        }
        outcomes
    }
}

fn agrees(truth: &wal_changes::Request<'_>, inferred: &wal_changes::Request<'_>) -> bool {
    fn fits<T: PartialEq>(truth: Option<T>, inferred: Option<T>) -> bool {
        inferred.is_none() || inferred == truth
    }
    let writes_agree = truth.writes.iter().zip(&inferred.writes).all(|(truth, it)| {
        let is_removed = |key: &wal_changes::RemovedKey<'_>| {
            truth.removed.iter().any(|real| real.key == key.key && fits(real.sub, key.sub))
        };
        [EffectOnKeys::Unknown, truth.effect].contains(&it.effect)
            && fits(truth.sub, it.sub)
            && fits(truth.version, it.version)
            && fits(truth.create_revision, it.create_revision)
            && fits(truth.value, it.value)
            && fits(truth.lease, it.lease)
            && it.removed.iter().all(is_removed)
            && (it.may_remove_others || it.removed.len() == truth.removed.len())
    });
    truth.outcome != Outcome::Unknown
        && [Outcome::Unknown, truth.outcome].contains(&inferred.outcome)
        && fits(truth.branch, inferred.branch)
        && fits(truth.revision, inferred.revision)
        && writes_agree
}

fn known_share(outcomes: &[Outcome]) -> f64 {
    outcomes.iter().filter(|it| **it != Outcome::Unknown).count() as f64 / outcomes.len() as f64
}

#[test]
fn outcomes_follow_from_the_records_that_a_compaction_left() {
    // The first request is purged, and the db is compacted to its last revision.
    for (words, expected) in [
        // A chain of comparisons, with a conflict.
        ("a=0 x=1 a=1?2 a=2?2 a=3?4", "applied applied failed applied"),
        // An object that was created and deleted.
        ("z=0 x=1 a=1?0 a=2?4 -a?5 y=1", "applied applied applied applied applied"),
        // A failed request repeats the value of a record from before the WAL.
        ("a=1 x=1 a=1?0 y=1", "applied failed applied"),
        // Here the same request may also have written that record.
        ("a=1 a=1?0 x=1", "unknown applied"),
        // A client compares with the revision that a failed put would have had.
        (
            "a=0 x=1 a=1?2 a=evil?3 a=evil?5 y=1 a=2?4",
            "applied applied failed failed applied applied",
        ),
        // Only one of two keys existed, and nothing shows which.
        ("a=0 x=1 a=1?0 b=1?0 -a -b y=1", "applied unknown unknown applied applied applied"),
        // Another alarm may have been active before, and the record of `x` may be older than the WAL.
        ("z=0 x=1 alarm a=1 -alarm b=1", "unknown refused applied"),
        ("z=0 x=1 lease:7 a=1~7 -lease:7 b=1~7 y=1", "applied applied applied refused applied"),
    ] {
        let member = Member::play(words);
        let stored = member.db(member.state.keys().revision(), || false);
        let outcomes = member.judged(1, Some(&stored), words);
        let outcomes = Vec::from_iter(outcomes.iter().map(ToString::to_string)).join(" ");
        assert_eq!(outcomes.replace("comparison ", ""), expected, "{words}");
    }
}

#[test]
fn a_db_with_other_values_proves_nothing() {
    let stored = Member::play("z=0 x=1 a=other?0 y=1").db(-1, || false);
    let changes = Member::play("z=0 x=1 a=1?0 y=1").changes(1, Some(&stored));
    assert!(changes.contradicts_db());
    assert_eq!(changes.get(1).unwrap().outcome, Outcome::Unknown);
}

#[test]
fn without_a_db_a_purged_wal_names_deleted_keys_as_unproven() {
    let member = Member::play("z=0 a=new?0 a=changed?3 a=late?3 -a?3 -a?4 a=again?0");
    let changes = member.changes(1, None);
    assert!(changes.requests().all(|request| request.outcome == Outcome::Unknown));
    let [deleted] = changes.deleted_keys() else { panic!("{:?}", changes.deleted_keys()) };
    assert_eq!((deleted.value, deleted.revision), (Some(&b"changed"[..]), Some(4)));
    assert_eq!(
        (deleted.deleted_by, deleted.is_proven, deleted.is_put_again),
        (Some(6), false, true)
    );
}

/// Requests as an API server makes them: every write compares with a revision, and some of these are outdated.
fn kubernetes(random: &mut fastrand::Rng) -> Member {
    let (mut member, mut read) = (Member::new(), Vec::new());
    for number in 0..1200 {
        let key = match random.u8(0..3) {
            0 => format!("lease{}", random.u8(0..3)),
            _ => format!("pod{}", number / 20 + random.u32(0..5)),
        };
        read.push((key.clone(), member.mod_revision(&key)));
        let age = if random.u8(0..10) == 0 { random.usize(0..4) } else { 0 };
        let (key, revision) = &read[read.len().saturating_sub(1 + age)];
        let deletes = *revision > 0 && key.starts_with("pod") && random.u8(0..3) == 0;
        let word = if deletes {
            format!("-{key}?{revision}")
        } else {
            format!("{key}={number}?{revision}")
        };
        member.apply(sketch::request(&word));
    }
    member
}

#[test]
#[ignore = "slow: runs in the gate"]
fn nearly_all_writes_of_an_api_server_get_their_outcome() {
    for seed in 0..8 {
        let member = kubernetes(&mut fastrand::Rng::with_seed(seed));
        let stored = member.db(member.state.keys().revision() - 50, || false);
        let share = known_share(&member.judged(200, Some(&stored), &format!("seed {seed}")));
        assert!(share >= 0.95, "seed {seed}: {share}");
    }
}

fn any_key(random: &mut fastrand::Rng) -> String {
    random.char('a'..='f').to_string()
}

fn any_write(random: &mut fastrand::Rng, key: &str) -> Request {
    let key = key.as_bytes().to_vec();
    match random.u8(0..12) {
        0 | 1 => Request::DeleteRange(DeleteRangeRequest { key, ..Default::default() }),
        2 => {
            let range_end = vec![key[0] + 2];
            Request::DeleteRange(DeleteRangeRequest { key, range_end, prev_kv: false })
        }
        3 => Request::Put(PutRequest { key, ignore_value: true, ..Default::default() }),
        choice => Request::Put(PutRequest {
            key,
            value: random.u8(0..4).to_string().into(),
            lease: if choice < 6 { random.i64(1..3) } else { 0 },
            ignore_lease: choice == 6,
            ..Default::default()
        }),
    }
}

/// A transaction whose numbers are right, outdated or invented.
fn any_txn(random: &mut fastrand::Rng, member: &Member) -> Txn {
    let comparison = |random: &mut fastrand::Rng| {
        let key = any_key(random);
        let near = member.mod_revision(&key) + [0, 0, 0, 0, -2, -1, 1, 2][random.usize(0..8)];
        let (target, wanted) = match random.u8(0..8) {
            0 => (0, TargetUnion::Version(random.i64(0..3))),
            1 => (1, TargetUnion::CreateRevision(0)),
            2 => (3, TargetUnion::Value(random.u8(0..4).to_string().into())),
            3 => (4, TargetUnion::Lease(random.i64(0..3))),
            _ => (2, TargetUnion::ModRevision(near)),
        };
        let result = if random.u8(0..4) == 0 { random.i32(0..4) } else { 0 };
        let range_end = if random.u8(0..20) == 0 { b"g".to_vec() } else { Vec::new() };
        Compare { result, target, key: key.into(), target_union: Some(wanted), range_end }
    };
    let count = [0, 1, 1, 1, 2][random.usize(0..5)];
    let compare: Vec<Compare> = (0..count).map(|_| comparison(random)).collect();
    let mut branch = |count: usize| -> Vec<RequestOp> {
        let write = |number| {
            let compared =
                compare.get(number).map(|it: &Compare| it.key.escape_ascii().to_string());
            let key = compared.unwrap_or_else(|| any_key(random));
            any_write(random, &key).into()
        };
        (0..count).map(write).collect()
    };
    let (success, failure) = (branch(1 + count / 2), branch(usize::from(count == 2)));
    Txn { compare, success, failure }
}

fn any_request(random: &mut fastrand::Rng, member: &Member) -> InternalRaftRequest {
    let word = match random.u8(0..40) {
        0..3 => format!("lease:{}", random.u8(1..3)),
        3..5 => format!("-lease:{}", random.u8(1..3)),
        5 if random.u8(0..8) == 0 => "alarm".to_owned(),
        5..7 if member
            .state
            .changed_small_buckets()
            .iter()
            .any(|it| it.0 == bucket::ALARM && !it.1.is_empty()) =>
        {
            "-alarm".to_owned()
        }
        5..14 => format!("{}={}", any_key(random), random.u8(..)),
        _ => {
            let mut txn = TxnRequest::from(any_txn(random, member));
            for _ in 0..[0, 0, 0, 0, 0, 0, 1, 1, 2, 9][random.usize(0..10)] {
                txn.nest(TxnId::OUTERMOST, random.bool(), any_txn(random, member));
            }
            // etcd's API rejects a transaction that deletes a key and then keeps its value.
            let ops = || {
                txn.iter().flat_map(|(_, _, own)| own.ops()).filter_map(|op| op.request.as_ref())
            };
            let keeps = ops()
                .any(|op| matches!(op, Request::Put(put) if put.ignore_value || put.ignore_lease));
            if keeps && ops().any(|op| matches!(op, Request::DeleteRange(_))) {
                return any_request(random, member);
            }
            return InternalRaftRequest { txn: Some(txn), ..Default::default() };
        }
    };
    sketch::request(&word)
}

#[test]
#[ignore = "slow: runs in the gate"]
fn no_result_contradicts_the_replay_whatever_clients_send() {
    let mut outcomes = Vec::new();
    for seed in sampled(20, 0..600) {
        let (random, mut member) = (&mut fastrand::Rng::with_seed(seed), Member::new());
        for _ in 0..random.usize(20..100) {
            member.apply(any_request(random, &member));
        }
        let (purged, compacted) =
            (random.usize(1..20), random.i64(1..=member.state.keys().revision()));
        let name = format!("seed {seed}");
        outcomes.extend(member.judged(purged, Some(&member.db(compacted, || false)), &name));
        member.judged(purged, Some(&member.db(compacted, || random.u8(0..5) == 0)), &name);
        member.judged(purged, None, &name);
    }
    assert!(known_share(&outcomes) > 0.3, "{}", known_share(&outcomes));
}
