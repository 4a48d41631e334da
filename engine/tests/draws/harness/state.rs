//! Reads a db into the form in which the clients recorded their state.

use std::collections::BTreeMap;

use etcdsnap_engine::{
    bolt::Db,
    pb::{authpb, leasepb::Lease, wire::KeyValueRef},
    schema::{RecordKey, auth, bucket, meta},
};
use prost::Message as _;
use sha2::{Digest as _, Sha256};

/// Items such as `key /a`, `version /a`, `lease 7`, `user u`, `role r` and `auth`, with their values.
///
/// The version shows a lost put of a repeated value. Unlike a revision, it does not depend on a bump.
pub type State = BTreeMap<String, String>;

/// The items in which two states differ.
pub fn differences<'s>(one: &'s State, other: &'s State) -> impl Iterator<Item = &'s String> {
    let changed = one.iter().filter(|(item, value)| other.get(*item) != Some(value));
    changed.map(|(item, _)| item).chain(other.keys().filter(|item| !one.contains_key(*item)))
}

/// What a db holds without its log.
pub struct Stored {
    pub state: State,
    pub revision: i64,
    /// The revision of the last compaction, or 0.
    pub compacted: i64,
    /// The consistent index.
    pub index: u64,
    /// The items of each record of the key space, by its main revision.
    pub history: BTreeMap<i64, State>,
}

impl Stored {
    /// Returns `None` if a page or a record cannot be read.
    pub fn read(bytes: &[u8]) -> Option<Self> {
        let db = Db::from_bytes(bytes, Default::default()).ok()?;
        let (mut state, mut history, mut revision) = (State::new(), BTreeMap::new(), 1);
        for (key, value) in records(&db, bucket::KEY)? {
            let (at, kv) = (RecordKey::parse(key).ok()?, KeyValueRef::decode(value).ok()?);
            revision = revision.max(at.revision.main);
            let items = [
                (format!("key {}", text(kv.key)), format!("{} {}", value_text(&kv), kv.lease)),
                (format!("version {}", text(kv.key)), kv.version.to_string()),
            ];
            history.entry(at.revision.main).or_insert_with(State::new).extend(items.clone());
            for (item, value) in items {
                // A bump leaves a record without a key.
                if at.tombstone || kv.key.is_empty() {
                    state.remove(&item);
                } else {
                    state.insert(item, value);
                }
            }
        }
        let (mut compacted, mut index) = (0, 0);
        for (key, value) in records(&db, bucket::META)? {
            if key == meta::SCHEDULED_COMPACT.as_bytes() {
                compacted = RecordKey::parse(value).ok()?.revision.main;
            } else if key == meta::CONSISTENT_INDEX.as_bytes() {
                index = value.first_chunk().map_or(0, |it| u64::from_be_bytes(*it));
            }
        }
        for (_, value) in records(&db, bucket::LEASE)? {
            let lease = Lease::decode(value).ok()?;
            state.insert(format!("lease {}", lease.id), lease.ttl.to_string());
        }
        for (_, value) in records(&db, bucket::AUTH_USERS)? {
            let user = authpb::User::decode(value).ok()?;
            state.insert(format!("user {}", text(&user.name)), text(&user.roles.join(&b',')));
        }
        for (_, value) in records(&db, bucket::AUTH_ROLES)? {
            let role = authpb::Role::decode(value).ok()?;
            let keys: Vec<_> = role.key_permission.iter().map(|it| text(&it.key)).collect();
            state.insert(format!("role {}", text(&role.name)), keys.join(","));
        }
        if records(&db, bucket::AUTH)?.contains(&(auth::ENABLED.as_bytes(), &[1])) {
            state.insert("auth".into(), "on".into());
        }
        Some(Self { state, revision: revision.max(compacted), compacted, index, history })
    }
}

fn records<'a>(db: &Db<'a>, name: &str) -> Option<Vec<(&'a [u8], &'a [u8])>> {
    let Some(bucket) = db.root().bucket(name.as_bytes()).ok()? else { return Some(Vec::new()) };
    bucket.items().map(|item| item.ok().map(|item| (item.key, item.value))).collect()
}

/// The record has a digest in place of each Kubernetes object.
fn value_text(kv: &KeyValueRef<'_>) -> String {
    if !kv.key.starts_with(b"/registry/") {
        return text(kv.value);
    }
    format!("{:016x}", u64::from_be_bytes(*Sha256::digest(kv.value).first_chunk().unwrap()))
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
