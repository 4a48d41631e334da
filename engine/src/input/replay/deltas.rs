//! Applies the deltas of gardener's etcd-backup-restore to its full snapshot.
//!
//! A delta is a JSON list of the events of a watch on all keys, followed by its SHA-256. An event
//! has every field of its record, so no request is run again. Source:
//! `pkg/snapshot/snapshotter/snapshotter.go` of that program.

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use prost::Message as _;
use serde::Deserialize;

use super::{
    Error,
    image::{DbContentChanges, patch_with},
    kv::NewRecord,
    lease::MAX_TTL,
};
use crate::{
    base::sha256::Digest,
    formats::bolt::{Db, patch::Patched},
    formats::pb::{leasepb::Lease, mvccpb::KeyValue},
    keyspace::mvcc::KeySpace,
    keyspace::schema::{RecordKey, Revision, Store, bucket, small},
};

// The values of `mvccpb.Event.EventType`.
const PUT: u8 = 0;
const DELETE: u8 = 1;

/// An element of a delta's list. Only its event is decoded.
#[derive(Deserialize)]
struct Timed {
    #[serde(rename = "etcdEvent")]
    event: Event,
}

/// A watch event. Go leaves out fields that are zero.
#[derive(Deserialize)]
struct Event {
    /// [`PUT`] or [`DELETE`].
    #[serde(default)]
    r#type: u8,
    kv: Fields,
}

/// An `mvccpb.KeyValue` in JSON, where the key and the value are in base64.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Fields {
    key: String,
    create_revision: i64,
    mod_revision: i64,
    version: i64,
    value: String,
    lease: i64,
}

/// A db, and the records that its deltas add.
pub(crate) struct DeltaApplier<'a> {
    db: Db<'a>,
    /// The revision after the deltas that were applied so far.
    pub revision: i64,
    written: Vec<NewRecord>,
    leases: BTreeMap<i64, Lease>,
    /// The lease of each key that an event has attached to one.
    key_leases: BTreeMap<Vec<u8>, i64>,
}

impl<'a> DeltaApplier<'a> {
    pub fn new(db: Db<'a>) -> Result<Self, Error> {
        let store = Store::new(db);
        let leases = small::leases(&store)?
            .records
            .into_iter()
            .map(|lease| (lease.id, lease))
            .collect::<BTreeMap<_, _>>();
        let revision = KeySpace::open(&store)?.current_revision();
        Ok(Self { db, revision, written: Vec::new(), leases, key_leases: BTreeMap::new() })
    }

    /// Applies the new events of a delta up to revision `to`, either all of them or none. `last` is
    /// the revision at which the delta ends according to its file name.
    ///
    /// # Errors
    /// A phrase about the delta, if it is damaged or does not continue the state.
    pub fn apply(&mut self, delta: &[u8], (last, to): (i64, i64)) -> Result<(), String> {
        let json = delta
            .split_last_chunk::<32>()
            .filter(|(json, digest)| Digest::of(json).0[..] == digest[..]);
        let (json, _) = json.ok_or("does not match its SHA-256 checksum")?;
        let events: Vec<Timed> = serde_json::from_slice(json)
            .map_err(|error| format!("is not a list of events ({error})"))?;
        match events.last().map(|timed| timed.event.kv.mod_revision) {
            Some(last_in_file) if last_in_file == last => {}
            last_in_file => {
                return Err(format!(
                    "ends at revision {}, but the file name indicates {last}",
                    last_in_file.unwrap_or_default()
                ));
            }
        }

        let (mut position, mut records) = (Revision { main: self.revision, sub: 0 }, Vec::new());
        // The first delta can begin before the full snapshot ends.
        let events = events
            .into_iter()
            .map(|timed| timed.event)
            .skip_while(|event| event.kv.mod_revision <= self.revision);
        for Event { r#type, kv } in events.take_while(|event| event.kv.mod_revision <= to) {
            position = match kv.mod_revision.checked_sub(position.main) {
                Some(0) => Revision { sub: position.sub + 1, ..position },
                Some(1) => Revision { main: kv.mod_revision, sub: 0 },
                Some(2..) => {
                    return Err(format!(
                        "follows a gap: revisions {} to {} are missing",
                        position.main + 1,
                        kv.mod_revision - 1
                    ));
                }
                _ => {
                    return Err(format!(
                        "has revision {} after {}",
                        kv.mod_revision, position.main
                    ));
                }
            };
            let record = kv.record(r#type).ok_or_else(|| {
                format!("contains an invalid event at revision {}", position.main)
            })?;
            records.push((RecordKey { revision: position, tombstone: r#type == DELETE }, record));
        }

        self.revision = position.main;
        for (key, record) in records {
            self.written.push(NewRecord { key, value: record.encode_to_vec() });
            match record.lease {
                0 => self.key_leases.remove(&record.key),
                lease => self.key_leases.insert(record.key, lease),
            };
        }
        Ok(())
    }

    /// Returns the pages that add the records, and the number of leases that they add.
    ///
    /// No event contains the time to live of a lease that was granted after the full snapshot. A
    /// guess could delete keys, so such a lease lasts until a client revokes it.
    pub fn finish(mut self) -> Result<(Patched, u64), Error> {
        let old_count = self.leases.len();
        for id in self.key_leases.into_values() {
            self.leases.entry(id).or_insert(Lease { id, ttl: MAX_TTL, remaining_ttl: 0 });
        }

        let mut leases: Vec<_> = self
            .leases
            .iter()
            .map(|(id, lease)| (id.to_be_bytes().to_vec(), lease.encode_to_vec()))
            .collect();
        leases.sort();
        let added = (leases.len() - old_count) as u64;
        let buckets = Vec::from_iter((added > 0).then_some((bucket::LEASE, leases)));
        Ok((
            patch_with(
                &self.db,
                DbContentChanges { meta: Vec::new(), buckets, new_key_records: self.written },
            )?,
            added,
        ))
    }
}

impl Fields {
    /// Returns the record that a server stores for an event of this `kind`, or `None` if the event
    /// is invalid.
    fn record(self, kind: u8) -> Option<KeyValue> {
        let Self { create_revision, mod_revision, version, lease, .. } = self;
        let key = STANDARD.decode(self.key).ok().filter(|key| !key.is_empty())?;
        match kind {
            PUT => Some(KeyValue {
                key,
                create_revision,
                mod_revision,
                version,
                value: STANDARD.decode(self.value).ok()?,
                lease,
            }),
            DELETE => Some(KeyValue { key, ..KeyValue::default() }),
            _ => None,
        }
    }
}
