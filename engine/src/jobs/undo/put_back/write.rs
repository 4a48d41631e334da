//! Reads a batch of keys from the server, and writes those that need it if none has changed since.
//!
//! A server does not tell its limits. So a batch that it refuses, or that meets another client's write, is halved.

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

/// etcd's default for the operations of a transaction, and a size below its default for a request.
const MOST: usize = 128;
const MOST_BYTES: usize = 1 << 20;

/// What etcd and gRPC say about a request beyond their limits.
const TOO_MUCH: [&str; 3] = ["too many operations", "request is too large", "larger than max"];

pub(super) fn all(
    taken: &Taken,
    target: &dyn Target,
    options: &Options,
    progress: &dyn Progress,
    done: &mut dyn FnMut(Done),
) -> Result<(), Error> {
    let mut rest = taken.puts.as_slice();
    let size = |put: &PutRequest| 2 * put.key.len() + put.value.len();
    progress.begin("write", rest.iter().map(size).sum::<usize>() as u64);
    let (mut writer, mut most) = (Writer { taken, target, options, leases: HashMap::new() }, MOST);
    while let Some(first) = rest.first() {
        progress.go_on()?;
        let mut bytes = 0;
        let fitting = rest.iter().take(most).take_while(|put| {
            bytes += size(put);
            bytes <= MOST_BYTES
        });
        let (batch, later) = rest.split_at(fitting.count().max(1));
        let outcomes = match writer.write(batch) {
            Ok(outcomes) => outcomes.ok_or(Outcome::Kept),
            Err(error) if TOO_MUCH.iter().any(|words| error.to_string().contains(words)) => {
                Err(Outcome::TooLarge)
            }
            Err(error)
                if error.to_string().contains("requested lease not found")
                    && writer.leases.values().any(|lives| *lives) =>
            {
                writer.leases.retain(|_, lives| !*lives);
                if batch.len() == 1 {
                    writer.leases.insert(first.lease, false);
                }
                most = 1;
                continue;
            }
            Err(error) => return Err(Cause::Server(error).into()),
        };
        if outcomes.is_err() && batch.len() > 1 {
            most = batch.len() / 2;
            continue;
        }
        for (put, outcome) in batch.iter().zip(outcomes.unwrap_or_else(|alone| vec![alone])) {
            let detached = matches!(outcome, Outcome::Created | Outcome::Replaced)
                && writer.leases.get(&put.lease) == Some(&false);
            done(Done { key: KeyName(put.key.clone()), outcome, detached });
            progress.advance(size(put) as u64);
        }
        (rest, most) = (later, MOST.min(most + most / 4 + 1));
    }
    Ok(())
}

struct Writer<'w> {
    taken: &'w Taken,
    target: &'w dyn Target,
    options: &'w Options,
    /// Whether each lease still exists.
    leases: HashMap<i64, bool>,
}

impl Writer<'_> {
    /// Returns `None` if another client has written one of the keys meanwhile.
    fn write(&mut self, batch: &[PutRequest]) -> io::Result<Option<Vec<Outcome>>> {
        let read = |put: &PutRequest| {
            Request::Range(RangeRequest { key: put.key.clone(), ..RangeRequest::default() }).into()
        };
        let found = self
            .target
            .txn(&Txn { success: batch.iter().map(read).collect(), ..Txn::default() }.into())?
            .responses;
        let (mut txn, mut outcomes) = (Txn::default(), Vec::new());
        for (place, put) in batch.iter().enumerate() {
            let Some(Response::Range(range)) =
                found.get(place).and_then(|one| one.response.as_ref())
            else {
                return Err(io::Error::other(
                    "the server returned an invalid response to a transaction",
                ));
            };
            let now = range
                .kvs
                .first()
                .map(|kv| KeyValueRef::decode(kv))
                .transpose()
                .map_err(io::Error::other)?;
            let lease = if self.lives(put.lease)? { put.lease } else { 0 };
            let is_rounded = self.taken.is_rounded(put.lease);
            let is_same_lease =
                |own: i64| own == lease || (is_rounded && own as f64 == put.lease as f64);
            let outcome = match now {
                Some(now) if now.value == put.value && is_same_lease(now.lease) => Outcome::Equal,
                Some(_) if !self.options.overwrite => Outcome::Kept,
                _ if is_rounded && !self.options.detach_leases => Outcome::LeaseRounded,
                _ if lease != put.lease && !self.options.detach_leases => Outcome::LeaseEnded,
                Some(_) => Outcome::Replaced,
                None => Outcome::Created,
            };
            if matches!(outcome, Outcome::Created | Outcome::Replaced) && !self.options.dry_run {
                let target_union =
                    Some(TargetUnion::ModRevision(now.map_or(0, |now| now.mod_revision)));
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

    fn lives(&mut self, lease: i64) -> io::Result<bool> {
        if lease != 0 && !self.leases.contains_key(&lease) {
            self.leases
                .insert(lease, !self.taken.is_rounded(lease) && self.target.has_lease(lease)?);
        }
        Ok(self.leases.get(&lease) != Some(&false))
    }
}
