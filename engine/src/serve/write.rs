//! Applies puts, deletions and compactions. They are kept in memory, and the file never changes.
//!
//! Source: etcd `server/etcdserver/txn/{put,delete}.go` and `server/etcdserver/api/v3rpc/key.go`.

use super::{Error, Served, changes::Changes, state::State};
use crate::{
    base::progress::Silent,
    formats::pb::{
        kvpb::{CompactionRequest, DeleteRangeRequest, PutRequest},
        mvccpb::KeyValue,
        rpcpb::{DeleteRangeResponse, HeaderResponse, PutResponse, ResponseHeader},
        wire::KeyValueRef,
    },
    input::replay::{
        kv::{Interval, Keys as _},
        txn::check_put,
    },
};

/// A transaction. All of its changes have the same revision, and are visible to others when it has
/// ended.
#[derive(Debug)]
pub(super) struct Transaction<'t> {
    pub served: &'t Served,
    /// `None` if the store does not accept writes.
    pub changes: Option<&'t mut Changes>,
    /// The revision of its changes.
    pub revision: i64,
    /// Whether it can have changed anything.
    pub is_write: bool,
}

impl Transaction<'_> {
    /// What the transaction sees, including its own changes.
    pub fn state(&self) -> State<'_> {
        State {
            served: self.served,
            changes: self.changes.as_deref(),
            last_in_file: self.served.read_revision,
        }
    }

    /// Returns what clients have written, for changing it, and marks the transaction as a write.
    pub fn changes(&mut self) -> Result<&mut Changes, Error> {
        self.is_write = true;
        self.changes.as_deref_mut().ok_or(Error::ReadOnly)
    }

    /// Writes a key. The answer only has the revision in its header.
    pub fn put(&mut self, request: &PutRequest) -> Result<PutResponse, Error> {
        let PutRequest { key, value, lease, .. } = request;
        let view = self.state().latest()?;
        let old = view.get(key)?;
        // A deletion in the same transaction can have removed the key. A real server exits then.
        if (request.ignore_value || request.ignore_lease) && old.is_none() {
            return Err(Error::NoKey);
        }

        let old_if = |is_wanted: bool| old.as_ref().filter(|_| is_wanted);
        let values = self.served.values();
        let value = values.get(old_if(request.ignore_value).map_or(value, |old| old.value))?;
        let record = KeyValueRef {
            key,
            value: &value,
            lease: old_if(request.ignore_lease).map_or(*lease, |old| old.lease),
            ..KeyValueRef::default()
        };
        let record = record.put_over(old.as_ref(), self.revision);
        let prev_kv = old_if(request.prev_kv).map(|old| values.encode(*old)).transpose()?;

        let revision = self.revision;
        self.changes()?.add(revision, false, record);
        Ok(PutResponse { header: revision_header(revision), prev_kv })
    }

    /// Deletes keys. The answer only has the revision in its header.
    pub fn delete(&mut self, request: &DeleteRangeRequest) -> Result<DeleteRangeResponse, Error> {
        let found = self.state().latest()?.keys(Interval::new(&request.key, &request.range_end))?;
        let (mut keys, mut previous) = (Vec::new(), Vec::new());
        for kv in found.records() {
            let kv = kv?;
            keys.push(kv.key.to_vec());
            if request.prev_kv {
                previous.push(kv);
            }
        }
        let prev_kvs =
            self.served.values().map_records_with_values(&previous, &Silent, |kv| kv.encode())?;

        let deleted = i64::try_from(keys.len()).unwrap_or(i64::MAX);
        self.delete_each(keys)?;
        Ok(DeleteRangeResponse {
            header: revision_header(self.state().revision()),
            deleted,
            prev_kvs,
        })
    }

    /// Adds a tombstone for each of `keys`, which must exist.
    pub fn delete_each(&mut self, keys: Vec<Vec<u8>>) -> Result<(), Error> {
        let revision = self.revision;
        let changes = self.changes()?;
        for key in keys {
            changes.add(revision, true, KeyValue { key, ..KeyValue::default() });
        }
        Ok(())
    }
}

/// Returns the header of a response inside a transaction, which only has the revision.
pub(super) fn revision_header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader { revision, ..ResponseHeader::default() })
}

impl Served {
    /// Writes a key.
    ///
    /// # Errors
    /// As etcd, [`Error::ReadOnly`] if the store does not accept writes, and if the file is damaged
    /// or has changed.
    pub fn put(&self, request: &PutRequest) -> Result<PutResponse, Error> {
        validate_put(request)?;
        self.check_size(request)?;
        self.transact(|transaction| {
            let state = transaction.state();
            check_put(&state.latest()?, state.leases()?, request)??;
            let response = transaction.put(request)?;
            Ok(PutResponse { header: Some(transaction.state().header()), ..response })
        })
    }

    /// Deletes a key or a range.
    ///
    /// # Errors
    /// As etcd, [`Error::ReadOnly`] if the store does not accept writes, and if the file is damaged
    /// or has changed.
    pub fn delete(&self, request: &DeleteRangeRequest) -> Result<DeleteRangeResponse, Error> {
        validate_deletion(request)?;
        self.check_size(request)?;
        self.transact(|transaction| {
            let response = transaction.delete(request)?;
            Ok(DeleteRangeResponse { header: Some(transaction.state().header()), ..response })
        })
    }

    /// Compacts the history. Afterwards, earlier revisions cannot be read.
    ///
    /// # Errors
    /// If the revision is already compacted or in the future, and [`Error::ReadOnly`] if the store
    /// does not accept writes.
    pub fn compact(&self, request: &CompactionRequest) -> Result<HeaderResponse, Error> {
        self.transact(|transaction| {
            let changes = transaction.changes()?;
            if request.revision <= changes.compact_revision {
                return Err(Error::Compacted);
            }
            if request.revision > changes.revision {
                return Err(Error::Future);
            }
            changes.compact_revision = request.revision;
            Ok(HeaderResponse { header: Some(transaction.state().header()) })
        })
    }
}

/// Checks a deletion as etcd does before it looks at the store.
pub(super) fn validate_deletion(request: &DeleteRangeRequest) -> Result<(), Error> {
    if request.key.is_empty() { Err(Error::EmptyKey) } else { Ok(()) }
}

/// Checks a put as etcd does before it looks at the store.
pub(super) fn validate_put(request: &PutRequest) -> Result<(), Error> {
    if request.key.is_empty() {
        Err(Error::EmptyKey)
    } else if request.ignore_value && !request.value.is_empty() {
        Err(Error::ValueProvided)
    } else if request.ignore_lease && request.lease != 0 {
        Err(Error::LeaseProvided)
    } else {
        Ok(())
    }
}
