//! Small dbs and logs for tables of tests, each written as a line of words.
//!
//! | word | in a log | in a db |
//! | --- | --- | --- |
//! | `a=1`, `a=1~7` | a put, and one with lease 7 | the same as the next revision |
//! | `-a`, `-a..c` | a deletion of a key or a range | a tombstone |
//! | `a=1?5`, `-a?5` | a transaction that needs the key at revision 5 | |
//! | `a=1,-b` | a transaction with several writes | |
//! | `(a=1)` | | a revision whose record is gone |
//! | `lease:7`, `user:x`, `auth`, `alarm` | creates it or switches it on; the reverse with `-` | it exists |
//! | `alarm:9` | the same for the alarm of member 9 | |
//! | `root/a=1` | a request of that user | |
//! | `.`, `force`, `term`, `gap` | an empty entry, a forced removal, a new leader, a lost entry | |
//! | `compact:5`, `bump:1000`, `index:9`, `member:1` | | what the word says |

use std::{collections::BTreeMap, io::Cursor};

use prost::Message as _;

use crate::{
    formats::bolt::{
        Db, TxId,
        write::{BucketOptions, Options, Writer},
    },
    formats::pb::{
        authpb::User,
        etcdserverpb::{AlarmMember, AlarmType},
        kvpb::{Compare, CompareTarget, DeleteRangeRequest, PutRequest, TargetUnion},
        leasepb::Lease,
        raftpb::{ConfChange, ConfChangeType, EntryType},
        requestpb::{AlarmAction, InternalRaftRequest},
        txnpb::{Request, Txn},
        wire::{EntryRef, KeyValueRef},
    },
    keyspace::schema::{RecordKey, Revision, auth, bucket, meta},
};

/// The key, the value and the lease in `a=1~7`.
fn put(word: &str) -> Option<(&str, &str, i64)> {
    let (key, rest) = word.split_once('=')?;
    let (value, lease) = rest.split_once('~').unwrap_or((rest, "0"));
    Some((key, value, lease.parse().unwrap()))
}

fn put_or_deletion(word: &str) -> Request {
    let write = request(word);
    write.put.map(Request::Put).or(write.delete_range.map(Request::DeleteRange)).unwrap()
}

pub fn request(word: &str) -> InternalRaftRequest {
    let mut it = InternalRaftRequest::default();
    let (user, word) = word.split_once('/').unwrap_or(("", word));
    let header = it.header.get_or_insert_default();
    (header.username, header.auth_revision) = (user.into(), u64::from(!user.is_empty()) * 2);
    let (word, compared) = word.split_once('?').unwrap_or((word, ""));
    match word.split_once(':').unwrap_or((word, "")) {
        ("lease", id) => it.lease_grant.get_or_insert_default().id = id.parse().unwrap(),
        ("-lease", id) => it.lease_revoke.get_or_insert_default().id = id.parse().unwrap(),
        ("user", name) => it.auth_user_add.get_or_insert_default().name = name.into(),
        ("-user", name) => it.auth_user_delete.get_or_insert_default().name = name.into(),
        ("auth", _) => it.auth_enable = Some(Default::default()),
        ("-auth", _) => it.auth_disable = Some(Default::default()),
        (verb @ ("alarm" | "-alarm"), member) => {
            let action =
                if verb == "alarm" { AlarmAction::Activate } else { AlarmAction::Deactivate };
            let alarm = it.alarm.get_or_insert_default();
            alarm.member_id = member.parse().unwrap_or_default();
            (alarm.action, alarm.alarm) = (action as i32, AlarmType::Nospace as i32);
        }
        _ if word.contains(',') => {
            let success = word.split(',').map(|write| put_or_deletion(write).into()).collect();
            it.txn = Some(Txn { success, ..Txn::default() }.into());
        }
        _ => {
            it.put = put(word).map(|(key, value, lease)| PutRequest {
                key: key.into(),
                value: value.into(),
                lease,
                ..Default::default()
            });
            it.delete_range = word.strip_prefix('-').map(|keys| {
                let (key, end) = keys.split_once("..").unwrap_or((keys, ""));
                DeleteRangeRequest { key: key.into(), range_end: end.into(), ..Default::default() }
            });
        }
    }
    if let Ok(revision) = compared.parse() {
        let put = it.put.take().map(|it| (it.key.clone(), Request::Put(it)));
        let (key, op) = put
            .or(it.delete_range.take().map(|it| (it.key.clone(), Request::DeleteRange(it))))
            .unwrap();
        let target_union = Some(TargetUnion::ModRevision(revision));
        let compare = vec![Compare {
            key,
            target: CompareTarget::Mod as i32,
            target_union,
            ..Default::default()
        }];
        it.txn = Some(Txn { compare, success: vec![op.into()], ..Txn::default() }.into());
    }
    it
}

/// One entry for each word, from the index `first` and term 2 on.
pub fn entries(first: u64, words: &str) -> Vec<EntryRef<'static>> {
    let mut term = 2;
    let removal = ConfChange {
        r#type: Some(ConfChangeType::RemoveNode as i32),
        node_id: Some(2),
        ..Default::default()
    };
    let entry = |(word, index): (&str, u64)| {
        term += u64::from(word == "term");
        let (kind, data) = match word {
            "gap" => return None,
            "." | "term" => (EntryType::Normal, Vec::new()),
            "force" => (EntryType::ConfChange, removal.encode_to_vec()),
            _ => (EntryType::Normal, request(word).encode_to_vec()),
        };
        Some(EntryRef { r#type: Some(kind as i32), term, index, data: data.leak() })
    };
    words.split_whitespace().zip(first..).filter_map(entry).collect()
}

/// The file of a db whose first write has revision 2.
pub fn file(words: &str) -> Vec<u8> {
    let mut records = BTreeMap::new();
    let mut add = |name: &'static str, key: &[u8], value: &[u8]| {
        drop(records.insert((name, key.to_vec()), value.to_vec()))
    };
    let (mut main, mut live) = (1, BTreeMap::new());
    let at =
        |main, tombstone| RecordKey { revision: Revision { main, sub: 0 }, tombstone }.encode();
    for word in words.split_whitespace() {
        let (name, text) = word.split_once(':').unwrap_or((word, ""));
        let number: i64 = text.parse().unwrap_or_default();
        match name {
            "lease" => add(
                bucket::LEASE,
                &number.to_be_bytes(),
                &Lease { id: number, ttl: 2, remaining_ttl: 0 }.encode_to_vec(),
            ),
            "user" => add(
                bucket::AUTH_USERS,
                text.as_bytes(),
                &User {
                    name: text.into(),
                    roles: Vec::from_iter((text == "root").then(|| text.into())),
                    ..User::default()
                }
                .encode_to_vec(),
            ),
            "auth" => add(bucket::AUTH, auth::ENABLED.as_bytes(), &[1]),
            "alarm" => add(
                bucket::ALARM,
                &AlarmMember { member_id: 0, alarm: AlarmType::Nospace as i32 }.encode_to_vec(),
                &[],
            ),
            "index" => add(bucket::META, meta::CONSISTENT_INDEX.as_bytes(), &number.to_be_bytes()),
            "member" => add(
                bucket::MEMBERS,
                text.as_bytes(),
                format!(r#"{{"id":{text},"peerURLs":[]}}"#).as_bytes(),
            ),
            "compact" => add(bucket::META, meta::SCHEDULED_COMPACT.as_bytes(), &at(number, false)),
            "bump" => {
                main += number;
                add(bucket::KEY, &at(main, false), &[]);
                add(bucket::META, meta::SCHEDULED_COMPACT.as_bytes(), &at(main, false));
            }
            _ => {
                main += 1;
                let write = word.trim_matches(['(', ')']);
                let (key, value, lease) =
                    put(write).unwrap_or((write.trim_start_matches('-'), "", 0));
                let mut kv = KeyValueRef {
                    key: key.as_bytes(),
                    value: value.as_bytes(),
                    lease,
                    ..Default::default()
                };
                let (created, version) = live.remove(key).unwrap_or((main, 0));
                if !write.starts_with('-') {
                    (kv.create_revision, kv.mod_revision, kv.version) =
                        (created, main, version + 1);
                    live.insert(key, (created, version + 1));
                }
                if write == word {
                    add(bucket::KEY, &at(main, kv.version == 0), &kv.encode());
                }
            }
        }
    }
    add(
        bucket::AUTH,
        auth::REVISION.as_bytes(),
        &(1 + words.matches("user:").count() as u64).to_be_bytes(),
    );
    let mut writer = Writer::new(Cursor::new(Vec::new()), Options::default()).unwrap();
    for name in bucket::always_present() {
        let mut bucket = writer.bucket(name.as_bytes(), BucketOptions::default()).unwrap();
        for ((_, key), value) in records.iter().filter(|((own, _), _)| *own == name) {
            bucket.put(key, value).unwrap();
        }
    }
    writer.finish().unwrap().seal(TxId(1)).unwrap().0.into_inner()
}

pub fn db(words: &str) -> Db<'static> {
    Db::from_bytes(file(words).leak(), Default::default()).unwrap()
}

/// Keys as one line of words.
pub fn words(keys: impl IntoIterator<Item = impl AsRef<[u8]>>) -> String {
    Vec::from_iter(keys.into_iter().map(|key| key.as_ref().escape_ascii().to_string())).join(" ")
}
