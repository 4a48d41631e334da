//! A short history on a real server with known contents. It has leases whose keys all have the same prefix, a lease
//! with keys of both prefixes, and a lease that is revoked after the revision to which the tests return.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Result, ensure};
use serde_json::json;

use crate::support::{
    dataset::{Slot, new_dir, shared},
    facts::{Content, Kv, content, keys_at},
    gateway::{Gateway, bytes, key},
    peers::{Line, etcdctl},
    server::{Member, Spec, free_url},
};

/// All of its keys have the prefix `drop/`.
pub const OF_DROPPED: i64 = 0x1001;
/// It has one key with each prefix.
pub const MIXED: i64 = 0x1002;
/// All of its keys have the prefix `keep/`.
pub const OF_KEPT: i64 = 0x1003;
/// Revoked right after [`Story::point`]. It had one key with each prefix.
pub const LOST: i64 = 0x1004;
/// It never had a key.
pub const IDLE: i64 = 0x1005;
/// The keys of [`LOST`], in order.
pub const LOST_KEYS: [&str; 2] = ["drop/lost", "keep/lost"];

/// The state of the server, and its snapshot.
pub struct Story {
    pub line: Line,
    pub snapshot: PathBuf,
    /// A revision at which the keys of [`LOST`] exist. The lease does not exist any more.
    pub point: i64,
    pub at_point: Vec<Kv>,
    pub content: Content,
}

/// Creates the history on a server of `line`. It is never compacted, and its latest record belongs to a key with the
/// prefix `drop/`.
pub fn of(line: Line) -> Result<Arc<Story>> {
    static SLOTS: [Slot<Story>; 4] = [const { Slot::new() }; 4];
    shared(&SLOTS[line as usize], line, || make(line))
}

fn make(line: Line) -> Result<Story> {
    let dir = new_dir(&format!("story-{}", line.tag()))?;
    let member = Member::start(Spec::single(line, &dir.join("live"), &free_url()?))?;
    let gateway = member.gateway();
    for lease in [OF_DROPPED, MIXED, OF_KEPT, LOST, IDLE] {
        // Far longer than any test.
        let body = json!({"ID": lease.to_string(), "TTL": "90000"});
        gateway.call("lease/grant", &body)?;
    }
    for (name, lease) in [
        ("keep/often", 0),
        ("keep/often", 0),
        ("drop/plain", 0),
        ("keep/leased", OF_KEPT),
        ("keep/mixed", MIXED),
        ("drop/mixed", MIXED),
        ("drop/leased", OF_DROPPED),
        ("drop/leased-too", OF_DROPPED),
        ("keep/gone", 0),
        ("keep/lost", 0),
        ("keep/lost", LOST),
        ("drop/lost", LOST),
        ("keep/short-lived", 0),
    ] {
        put(&gateway, name, lease)?;
    }
    delete(&gateway, "keep/gone")?;
    let (point, at_point) = keys_at(&gateway, 0)?;

    gateway.call("lease/revoke", &json!({"ID": LOST.to_string()}))?;
    for name in ["keep/often", "keep/late", "drop/plain"] {
        put(&gateway, name, 0)?;
    }
    delete(&gateway, "keep/short-lived")?;
    put(&gateway, "drop/last", 0)?;
    let content = content(&gateway)?;
    ensure!(!content.leases.contains_key(&LOST), "{:?}", content.leases);

    let snapshot = dir.join("snapshot.db");
    let args = ["snapshot".as_ref(), "save".as_ref(), snapshot.as_os_str()];
    etcdctl(line, &member.client_url, None, &args)?;
    Ok(Story { line, snapshot, point, at_point, content })
}

fn put(gateway: &Gateway, name: &str, lease: i64) -> Result<()> {
    let value = key(format!("{name} with {lease}").as_bytes());
    let body = json!({"key": key(name.as_bytes()), "value": value, "lease": lease.to_string()});
    gateway.call("kv/put", &body).map(drop)
}

fn delete(gateway: &Gateway, name: &str) -> Result<()> {
    gateway.call("kv/deleterange", &json!({"key": key(name.as_bytes())})).map(drop)
}

/// Returns what a server must report whose keys are `keys` at `revision`. Everything else comes from `content`, with
/// only those leases for which `has` returns true.
pub fn with_keys(
    content: &Content,
    revision: i64,
    keys: Vec<Kv>,
    has: impl Fn(i64) -> bool,
) -> Content {
    let mut leases: BTreeMap<i64, (i64, Vec<String>)> = content.leases.clone();
    leases.retain(|lease, _| has(*lease));
    for (lease, (_, attached)) in &mut leases {
        let of_lease = keys.iter().filter(|kv| kv.lease == *lease);
        *attached = of_lease.map(|kv| kv.key.clone()).collect();
        attached.sort();
    }
    Content { revision, keys, leases, ..content.clone() }
}

/// Returns whether the key has `prefix`.
pub fn begins(kv: &Kv, prefix: &str) -> bool {
    bytes(&kv.key).is_ok_and(|name| name.starts_with(prefix.as_bytes()))
}
