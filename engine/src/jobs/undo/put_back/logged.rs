//! Takes keys from a WAL whose beginning is purged. Without the state before it, only plain puts are certain.

use std::collections::BTreeMap;

use super::{Options, Taken};
use crate::{
    error::{Cause, Error, Hint},
    formats::pb::{kvpb::PutRequest, requestpb::KeyWrite, txnpb::TxnRequest},
    input::replay::{BootError, Commit, kv::Interval},
    jobs::Input,
};

/// Returns `None` unless the caller asked for such a log alone.
pub(super) fn taken(input: &Input, options: &Options) -> Result<Option<Taken>, Error> {
    let is_purged = matches!(
        input.not_replayed().and_then(|why| why.boot()),
        Some(BootError::NoBase { .. } | BootError::Gap(_))
    );
    let is_restored = input.wal().is_some_and(|wal| wal.restored.is_some());
    let is_wanted = options.reading.from_wal && options.revision == 0 && (is_purged || is_restored);
    let Some(files) = input.raft_files().filter(|_| is_wanted) else { return Ok(None) };
    let log = files.as_log();
    let to = options.reading.to.or(log.last_index()).unwrap_or_default();
    let entries = log.unbroken_to(if options.reading.commit == Commit::Known {
        to.min(log.hard_state.commit())
    } else {
        to
    });
    if entries.is_empty() {
        return Err(Error::new(Cause::Option(format!("the WAL has no entry {to}").into()))
            .at(&input.located().path)
            .hint(Hint::OtherEnd));
    }
    let mut keys: BTreeMap<Vec<u8>, Option<PutRequest>> = BTreeMap::new();
    for request in entries.iter().filter_map(|logged| logged.request()) {
        let is_certain = request
            .txn
            .iter()
            .flat_map(TxnRequest::iter)
            .all(|(_, _, txn)| txn.compare.is_empty() && txn.failure.is_empty());
        for write in request.writes() {
            match write {
                KeyWrite::Put(put) if options.which.has(&put.key) => {
                    let is_whole = is_certain && !put.ignore_value && !put.ignore_lease;
                    keys.insert(
                        put.key.clone(),
                        is_whole.then(|| PutRequest { prev_kv: false, ..put.clone() }),
                    );
                }
                KeyWrite::Put(_) => {}
                KeyWrite::Delete(range) => {
                    let interval = Interval::new(&range.key, &range.range_end);
                    let hit = keys
                        .range(range.key.clone()..)
                        .map(|(key, _)| key)
                        .take_while(|key| interval.contains(key));
                    for key in Vec::from_iter(hit.cloned()) {
                        keys.remove(&key);
                        keys.extend((!is_certain).then_some((key, None)));
                    }
                }
            }
        }
    }
    let uncertain =
        keys.iter().filter(|(_, put)| put.is_none()).map(|(key, _)| key.clone()).collect();
    Ok(Some(Taken { revision: None, puts: keys.into_values().flatten().collect(), uncertain }))
}
