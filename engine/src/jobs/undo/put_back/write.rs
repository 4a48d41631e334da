//! Reads a batch of keys from the server, and writes those that need it if none has changed since.
//!
//! A server does not report its limits, so a batch that it refuses as too large is halved. So is a
//! batch that conflicts with another client's write.

use std::{collections::HashMap, io};

use super::{Done, Options, Outcome, Taken, Target};
use crate::{
    base::progress::Progress,
    error::{Cause, Error},
    formats::pb::{
        kvpb::{Compare, CompareTarget, PutRequest, RangeRequest, TargetUnion},
        rpcpb::Response,
        txnpb::{Request, Txn},
        wire::KeyValueRef,
    },
    jobs::KeyName,
};

/// etcd's default for `--max-txn-ops`.
const MAX_TXN_OPS: usize = 128;
/// Maximum size of a batch, which is below etcd's default for `--max-request-bytes`.
const MAX_BATCH_BYTES: usize = 1 << 20;

/// What etcd and gRPC say about a request beyond their limits.
const TOO_LARGE_MESSAGES: [&str; 3] =
    ["too many operations", "request is too large", "larger than max"];

/// Writes the keys in batches, and calls `done` for each. After a batch was halved, the size grows
/// again gradually.
pub(super) fn write_keys(
    taken: &Taken,
    target: &dyn Target,
    options: &Options,
    progress: &dyn Progress,
    done: &mut dyn FnMut(Done),
) -> Result<(), Error> {
    let mut rest = taken.puts.as_slice();
    // A key is sent twice: in the compare and in the put.
    let size = |put: &PutRequest| 2 * put.key.len() + put.value.len();
    progress.begin("write", rest.iter().map(size).sum::<usize>() as u64);
    let (mut writer, mut batch_limit) =
        (BatchWriter { taken, target, options, leases: HashMap::new() }, MAX_TXN_OPS);
    while let Some(first) = rest.first() {
        progress.go_on()?;
        let mut bytes = 0;
        let fitting = rest.iter().take(batch_limit).take_while(|put| {
            bytes += size(put);
            bytes <= MAX_BATCH_BYTES
        });
        let (batch, later) = rest.split_at(fitting.count().max(1));

        // An `Err` is the outcome that a key gets if it fails even in a batch of its own.
        let outcomes = match writer.write_batch(batch) {
            Ok(outcomes) => outcomes.ok_or(Outcome::Kept),
            Err(error)
                if TOO_LARGE_MESSAGES.iter().any(|words| error.to_string().contains(words)) =>
            {
                Err(Outcome::TooLarge)
            }
            Err(error)
                if error.to_string().contains("requested lease not found")
                    && writer.leases.values().any(|is_alive| *is_alive) =>
            {
                // A lease has ended since it was checked, so check the live ones again.
                writer.leases.retain(|_, is_alive| !*is_alive);
                if batch.len() == 1 {
                    writer.leases.insert(first.lease, false);
                }
                batch_limit = 1;
                continue;
            }
            Err(error) => return Err(Cause::Server(error).into()),
        };
        if outcomes.is_err() && batch.len() > 1 {
            batch_limit = batch.len() / 2;
            continue;
        }

        for (put, outcome) in
            batch.iter().zip(outcomes.unwrap_or_else(|only_outcome| vec![only_outcome]))
        {
            let detached = matches!(outcome, Outcome::Created | Outcome::Replaced)
                && writer.leases.get(&put.lease) == Some(&false);
            done(Done { key: KeyName(put.key.clone()), outcome, detached });
            progress.advance(size(put) as u64);
        }
        (rest, batch_limit) = (later, MAX_TXN_OPS.min(batch_limit + batch_limit / 4 + 1));
    }
    Ok(())
}

struct BatchWriter<'w> {
    taken: &'w Taken,
    target: &'w dyn Target,
    options: &'w Options,
    /// Whether each lease still exists.
    leases: HashMap<i64, bool>,
}

impl BatchWriter<'_> {
    /// Reads the keys from the server, and writes those that need it in one transaction. Returns
    /// the outcome for each key, or `None` if another client has written one of them in between.
    fn write_batch(&mut self, batch: &[PutRequest]) -> io::Result<Option<Vec<Outcome>>> {
        let read = |put: &PutRequest| {
            Request::Range(RangeRequest { key: put.key.clone(), ..RangeRequest::default() }).into()
        };
        let found = self
            .target
            .txn(&Txn { success: batch.iter().map(read).collect(), ..Txn::default() }.into())?
            .responses;

        let (mut txn, mut outcomes) = (Txn::default(), Vec::new());
        for (position, put) in batch.iter().enumerate() {
            let Some(Response::Range(range)) =
                found.get(position).and_then(|operation| operation.response.as_ref())
            else {
                return Err(io::Error::other(
                    "the server returned an invalid response to a transaction",
                ));
            };
            let current = range
                .kvs
                .first()
                .map(|kv| KeyValueRef::decode(kv))
                .transpose()
                .map_err(io::Error::other)?;

            let lease = if self.is_alive(put.lease)? { put.lease } else { 0 };
            let is_rounded = self.taken.is_rounded(put.lease);
            let is_same_lease = |server_lease: i64| {
                server_lease == lease || (is_rounded && server_lease as f64 == put.lease as f64)
            };
            let outcome = match current {
                Some(current) if current.value == put.value && is_same_lease(current.lease) => {
                    Outcome::Equal
                }
                Some(_) if !self.options.overwrite => Outcome::Kept,
                _ if is_rounded && !self.options.detach_leases => Outcome::LeaseRounded,
                _ if lease != put.lease && !self.options.detach_leases => Outcome::LeaseEnded,
                Some(_) => Outcome::Replaced,
                None => Outcome::Created,
            };

            if matches!(outcome, Outcome::Created | Outcome::Replaced) && !self.options.dry_run {
                let target_union = Some(TargetUnion::ModRevision(
                    current.map_or(0, |current| current.mod_revision),
                ));
                txn.compare.push(Compare {
                    key: put.key.clone(),
                    target: CompareTarget::Mod.into(),
                    target_union,
                    ..Compare::default()
                });
                txn.success.push(Request::Put(PutRequest { lease, ..put.clone() }).into());
            }
            outcomes.push(outcome);
        }
        Ok((txn.success.is_empty() || self.target.txn(&txn.into())?.succeeded).then_some(outcomes))
    }

    /// Returns whether a lease still exists, and caches the answer. The ID 0, which means no lease,
    /// counts as alive.
    fn is_alive(&mut self, lease: i64) -> io::Result<bool> {
        if lease != 0 && !self.leases.contains_key(&lease) {
            self.leases
                .insert(lease, !self.taken.is_rounded(lease) && self.target.has_lease(lease)?);
        }
        Ok(self.leases.get(&lease) != Some(&false))
    }
}
