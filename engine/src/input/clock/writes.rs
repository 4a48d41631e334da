//! Follows the writes in a log: when they happened, and which objects they deleted. Their revisions may be compacted.
//!
//! The log does not record which requests succeeded. However, the API server reads a key before it changes it, and its
//! request names the revision that it read. A request that names an older revision than the last successful one was
//! rejected.

use std::collections::BTreeMap;

use rayon::prelude::*;

use super::{
    Processes, Signed,
    log::{LogClock, LogTimes},
};
use crate::{
    base::progress::{Interrupted, Progress},
    formats::pb::{
        entry::Decoded,
        kvpb::{DeleteRangeRequest, PutRequest},
        requestpb::KeyWrite,
    },
    formats::wal::LoggedEntry,
    input::replay::kv::Interval,
};

/// Number of entries that are decoded in parallel.
const BATCH: usize = 1024;

/// An object that the log deletes, or whose lease may have expired.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ended {
    /// Revision of its newest version, if the deletion names it.
    pub revision: Option<i64>,
    /// Position of the entry that wrote this version.
    pub put: Option<usize>,
    /// Raft index of the entry that deleted it.
    pub deleted_by: Option<u64>,
}

/// The last successful put of a key.
#[derive(Clone, Copy, Debug)]
struct LastPut {
    /// Position of its entry.
    place: usize,
    /// Raft index of the first known entry that wrote the same object.
    created: u64,
    /// Revision that the request named; 0 if it created the key or named none.
    named: i64,
    /// Exclusive lower bound of the put's revision.
    after: i64,
    /// Whether the key is attached to a lease. The log does not name the keys that an expired lease deletes.
    is_leased: bool,
}

/// Reads entries in order.
struct Reader<'p, E> {
    puts: BTreeMap<Vec<u8>, LastPut>,
    clock: LogClock<'p>,
    /// Highest revision that a request has named so far.
    highest: i64,
    ended: E,
}

/// Passes each object that `entries` deleted to `ended`, with its key, and returns the times of the entries. Only
/// `wanted` keys are considered.
///
/// # Errors
/// If the work was interrupted.
pub(crate) fn read(
    entries: &[LoggedEntry<'_>],
    processes: &Processes,
    progress: &dyn Progress,
    wanted: impl Fn(&[u8]) -> bool,
    ended: impl FnMut(Vec<u8>, Ended),
) -> Result<LogTimes, Interrupted> {
    let clock = LogClock::new(processes);
    let mut reader = Reader { puts: BTreeMap::new(), clock, highest: 0, ended };
    progress.begin("log", entries.iter().map(|logged| logged.entry.data.len() as u64).sum());
    for (batch, first) in entries.chunks(BATCH).zip((0..).step_by(BATCH)) {
        progress.go_on()?;
        let decoded: Vec<Decoded> = batch.par_iter().map(decode).collect();
        for ((logged, decoded), place) in batch.iter().zip(&decoded).zip(first..) {
            let index = logged.entry.index;
            reader.clock.add(index, Signed::of(decoded));
            for operation in decoded.operations() {
                let demands = operation.demands();
                match operation.change {
                    KeyWrite::Put(put) if wanted(&put.key) => {
                        reader.put(put, demands, (place, index));
                    }
                    KeyWrite::Delete(delete)
                        if !delete.range_end.is_empty() || wanted(&delete.key) =>
                    {
                        reader.delete(delete, demands, index);
                    }
                    _ => {}
                }
                reader.highest = reader.highest.max(demands.unwrap_or_default());
            }
        }
        progress.advance(batch.iter().map(|logged| logged.entry.data.len() as u64).sum());
    }
    // The log does not show which keys a lease deleted. The caller knows which of these keys still exist.
    for (key, put) in std::mem::take(&mut reader.puts) {
        if put.is_leased {
            (reader.ended)(key, Ended { put: Some(put.place), ..Ended::default() });
        }
    }
    Ok(reader.clock.finish())
}

/// Returns the value that the entry stores under `key`; empty if it stores none.
#[cfg(any(feature = "kube", test))]
pub(crate) fn value(logged: &LoggedEntry<'_>, key: &[u8]) -> Vec<u8> {
    let put = |change: KeyWrite<'_>| match change {
        KeyWrite::Put(put) if put.key == key => Some(put.value.clone()),
        _ => None,
    };
    decode(logged).operations().find_map(|operation| put(operation.change)).unwrap_or_default()
}

fn decode(logged: &LoggedEntry<'_>) -> Decoded {
    Decoded::new(logged.entry.r#type.unwrap_or_default(), logged.entry.data)
}

impl<E: FnMut(Vec<u8>, Ended)> Reader<'_, E> {
    /// Returns whether the request was rejected, because it names an outdated revision of the key.
    fn is_refused(&self, key: &[u8], named: Option<i64>) -> bool {
        let last = self.puts.get(key);
        last.zip(named).is_some_and(|(last, named)| named <= last.named && !last.is_leased)
    }

    fn put(&mut self, put: &PutRequest, named: Option<i64>, (place, index): (usize, u64)) {
        if self.is_refused(&put.key, named) {
            return;
        }
        let last = self.puts.get(&put.key).filter(|_| named != Some(0));
        let created = last.map_or(index, |last| last.created);
        self.clock.add_put(index, created, put);
        let named = named.unwrap_or_default();
        let after = self.highest.max(named);
        let last = LastPut { place, created, named, after, is_leased: put.lease != 0 };
        self.puts.insert(put.key.clone(), last);
    }

    fn delete(&mut self, delete: &DeleteRangeRequest, named: Option<i64>, index: u64) {
        let interval = Interval::new(&delete.key, &delete.range_end);
        let Some(key) = interval.single() else {
            let from = self.puts.range(delete.key.clone()..);
            let keys = from.map(|(key, _)| key).take_while(|key| interval.contains(key));
            for key in keys.cloned().collect::<Vec<_>>() {
                self.end(key, None, index);
            }
            return;
        };
        // A deletion that expects revision 0 deletes nothing.
        let is_known = self.puts.contains_key(key) || named.is_some();
        if is_known && named != Some(0) && !self.is_refused(key, named) {
            self.end(key.to_vec(), named, index);
        }
    }

    fn end(&mut self, key: Vec<u8>, revision: Option<i64>, index: u64) {
        let last = self.puts.remove(&key);
        // If the deletion names an older revision, the put was rejected, because it would have created a key that
        // existed.
        let last = last.filter(|last| revision.is_none_or(|revision| revision > last.after));
        let put = last.map(|last| last.place);
        (self.ended)(key, Ended { revision, put, deleted_by: Some(index) });
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::{
        base::progress::Silent,
        formats::pb::{
            kvpb::{Compare, CompareTarget, TargetUnion},
            requestpb::InternalRaftRequest,
            txnpb::{Request, Txn},
            wire::EntryRef,
        },
    };

    /// A request as API servers write it. The change only happens if the key has this revision; 0 if it must not exist.
    fn request(revision: i64, change: Request) -> Vec<u8> {
        let target = CompareTarget::Mod as i32;
        let target_union = Some(TargetUnion::ModRevision(revision));
        let compare = Compare { target, target_union, key: b"k".to_vec(), ..Compare::default() };
        let txn = Txn { compare: vec![compare], success: vec![change.into()], failure: Vec::new() };
        InternalRaftRequest { txn: Some(txn.into()), ..InternalRaftRequest::default() }
            .encode_to_vec()
    }

    fn put(revision: i64, value: &str) -> Vec<u8> {
        let put = PutRequest { key: b"k".to_vec(), value: value.into(), ..PutRequest::default() };
        request(revision, Request::Put(put))
    }

    fn delete(revision: i64) -> Vec<u8> {
        let delete = DeleteRangeRequest { key: b"k".to_vec(), ..DeleteRangeRequest::default() };
        request(revision, Request::DeleteRange(delete))
    }

    /// For each object that the log deletes: the revision of its newest version, its value, and the entry that deleted
    /// it.
    fn ended(requests: &[Vec<u8>]) -> Vec<(Option<i64>, Option<String>, Option<u64>)> {
        let entry = |(index, data)| EntryRef { r#type: None, term: 1, index, data };
        let entries = (1..).zip(requests.iter().map(Vec::as_slice)).map(entry);
        let logged = entries.map(|entry| LoggedEntry { entry, segment: 0, offset: 0 });
        let logged: Vec<LoggedEntry<'_>> = logged.collect();
        let mut found = Vec::new();
        let ended = |key: Vec<u8>, life: Ended| {
            let value =
                life.put.map(|place| String::from_utf8(value(&logged[place], &key)).unwrap());
            found.push((life.revision, value, life.deleted_by));
        };
        read(&logged, &Processes::default(), &Silent, |_| true, ended).unwrap();
        found
    }

    #[test]
    fn a_refused_change_is_not_the_last_version() {
        let log = [put(0, "new"), put(5, "changed"), put(5, "too late"), delete(5), delete(9)];
        assert_eq!(ended(&log), [(Some(9), Some("changed".to_owned()), Some(5))]);
    }

    #[test]
    fn a_key_that_was_used_again_has_an_object_for_each_deletion() {
        let log = [delete(3), put(0, "second"), delete(7), put(0, "third")];
        let second = (Some(7), Some("second".to_owned()), Some(3));
        assert_eq!(ended(&log), [(Some(3), None, Some(1)), second]);
    }
}
