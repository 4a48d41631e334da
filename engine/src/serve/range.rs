//! Answers range requests, which read keys.
//!
//! Source: etcd `server/etcdserver/txn/txn.go` (`executeRange`) and
//! `server/etcdserver/api/v3rpc/key.go`.

use std::cmp::Ordering;

use super::{
    Error, Served,
    state::{IntervalKeys, State},
    write::revision_header,
};
use crate::{
    base::progress::Silent,
    formats::pb::{
        kvpb::RangeRequest,
        rpcpb::{EncodedKeyValue, RangeResponse},
        wire::KeyValueRef,
    },
    input::{in_place::ValueReader, replay::kv::Interval},
    keyspace::mvcc,
};

/// The number of keys in the first part of a streamed response. For later parts, it depends on the
/// size of the values.
const FIRST_PART_KEYS: i64 = 10;
/// The target size of a part, which is that of etcd's largest request.
const PART_BYTES: usize = 1_536 << 10;
// The values of etcd's `SortOrder`.
const UNORDERED: i32 = 0;
const DESCEND: i32 = 2;
// The values of etcd's `SortTarget`.
const BY_KEY: i32 = 0;
const BY_VERSION: i32 = 1;
const BY_CREATE: i32 = 2;
const BY_MOD: i32 = 3;
const BY_VALUE: i32 = 4;

impl Served {
    /// Reads keys.
    ///
    /// # Errors
    /// As etcd, and if the file is damaged or has changed.
    pub fn range(&self, request: &RangeRequest) -> Result<RangeResponse, Error> {
        validate_range(request)?;
        self.read(|state| {
            let response = execute_range(state, request)?;
            Ok(RangeResponse { header: Some(state.header()), ..response })
        })
    }

    /// Reads keys, and passes them to `send` in parts of about 1.5 MiB. Only the last part has a
    /// header and a count. Ends early if `send` returns false.
    ///
    /// # Errors
    /// As etcd 3.7, and if the file is damaged or has changed.
    pub fn range_in_parts(
        &self,
        request: &RangeRequest,
        mut send: impl FnMut(RangeResponse) -> bool,
    ) -> Result<(), Error> {
        validate_range(request)?;
        let is_by_key = request.sort_target == BY_KEY && request.sort_order != DESCEND;
        if request.sort_order != UNORDERED && !is_by_key {
            return Err(Error::Unsupported("RangeStream does not support custom sort orders"));
        }
        if has_filters(request) {
            return Err(Error::Unsupported("RangeStream does not support revision filters"));
        }

        let counted = self.range(&RangeRequest { count_only: true, ..request.clone() })?;
        if request.count_only {
            send(counted);
            return Ok(());
        }

        let newest = counted.header.map(|header| header.revision).unwrap_or_default();
        // All parts read the same revision, so that later writes do not change the answer.
        let revision = if request.revision > 0 { request.revision } else { newest };
        let mut keys_left = if request.limit > 0 { request.limit } else { i64::MAX };
        let (mut limit, mut key) = (FIRST_PART_KEYS, request.key.clone());
        loop {
            let part_request =
                RangeRequest { key, revision, limit: limit.min(keys_left), ..request.clone() };
            let part = self.read(|state| {
                let view = state.at(revision)?;
                let keys = view.keys(Interval::new(&part_request.key, &part_request.range_end))?;
                let (found, more) = read_keys(&keys, self.values(), &part_request)?;
                let after_last = found.last().map(|kv| [kv.key, &[0]].concat());
                Ok((
                    encode_records(&found, self.values(), &part_request)?,
                    after_last.filter(|_| more),
                ))
            });
            let (kvs, next_key) = part?;
            keys_left = keys_left.saturating_sub(i64::try_from(kvs.len()).unwrap_or(i64::MAX));
            let part_bytes = kvs.iter().map(Vec::len).sum::<usize>();

            let part = RangeResponse { kvs, ..RangeResponse::default() };
            match next_key.filter(|_| keys_left > 0) {
                Some(next_key) => key = next_key,
                None => {
                    // If the limit is reached, the count tells whether there are more keys.
                    let total_limit = if request.limit > 0 { request.limit } else { i64::MAX };
                    send(RangeResponse {
                        more: counted.count > total_limit,
                        kvs: part.kvs,
                        ..counted
                    });
                    return Ok(());
                }
            }
            if !send(part) {
                return Ok(());
            }

            if part_bytes < PART_BYTES / 2 {
                limit = limit.saturating_mul(2);
            } else if part_bytes > PART_BYTES * 2 {
                limit = (limit / 2).max(1);
            }
        }
    }
}

/// Reads keys. The header only has the revision, as in the answer to a transaction.
pub(super) fn execute_range(
    state: State<'_>,
    request: &RangeRequest,
) -> Result<RangeResponse, Error> {
    let view = state.at(request.revision)?;
    let keys = view.keys(Interval::new(&request.key, &request.range_end))?;
    let count = keys.count()?;
    let mut response = RangeResponse {
        header: revision_header(state.revision()),
        count: i64::try_from(count).unwrap_or(i64::MAX),
        ..RangeResponse::default()
    };
    if request.count_only {
        return Ok(response);
    }
    let values = state.served.values();
    let (found, more) = read_keys(&keys, values, request)?;
    (response.kvs, response.more) = (encode_records(&found, values, request)?, more);
    Ok(response)
}

/// Reads the keys that a request asks for, in its order. Also returns whether the limit left out
/// keys.
fn read_keys<'s>(
    keys: &IntervalKeys<'s>,
    values: ValueReader<'_>,
    request: &RangeRequest,
) -> Result<(Vec<KeyValueRef<'s>>, bool), mvcc::Error> {
    let limit = usize::try_from(request.limit).ok().filter(|limit| *limit > 0);
    // Without an order, etcd applies the limit first, and then sorts what is left. One more key
    // shows whether the limit was exceeded.
    let is_filtered = has_filters(request);
    let max_read = match limit {
        Some(limit) if request.sort_order == UNORDERED && !is_filtered => limit.saturating_add(1),
        _ => usize::MAX,
    };
    let mut found = Vec::new();
    for kv in keys.records().take(max_read) {
        let kv = kv?;
        if !is_filtered || passes_filters(request, &kv) {
            found.push(kv);
        }
    }
    let more = limit.is_some_and(|limit| found.len() > limit);

    if request.sort_target == BY_VALUE && values.are_compressed() {
        // Only the values of one batch and those of the answer are in memory.
        let (candidates, mut with_values) =
            (found.into_iter().map(Ok::<_, mvcc::Error>), Vec::new());
        for batch in values.batches(candidates, |kv| values.len_bytes(kv.value)) {
            with_values.extend(values.map(
                &batch?,
                |kv| kv.value,
                &Silent,
                |kv, value| (*kv, value.to_vec()),
            )?);
            sort(&mut with_values, |(kv, value)| KeyValueRef { value, ..*kv }, request);
            with_values.truncate(limit.unwrap_or(usize::MAX));
        }
        found = with_values.into_iter().map(|(kv, _)| kv).collect();
    } else {
        sort(&mut found, |kv| *kv, request);
    }
    found.truncate(limit.unwrap_or(usize::MAX));
    Ok((found, more))
}

/// Encodes the records for a response, with their values unless the request only asks for keys.
fn encode_records(
    found: &[KeyValueRef<'_>],
    values: ValueReader<'_>,
    request: &RangeRequest,
) -> Result<Vec<EncodedKeyValue>, mvcc::Error> {
    match request.keys_only {
        true => Ok(found.iter().map(|kv| KeyValueRef { value: &[], ..*kv }.encode()).collect()),
        false => values.map_records_with_values(found, &Silent, |kv| kv.encode()),
    }
}

/// Checks a request as etcd does before it looks at the store.
pub(super) fn validate_range(request: &RangeRequest) -> Result<(), Error> {
    if request.key.is_empty() {
        return Err(Error::EmptyKey);
    }
    let is_known = (UNORDERED..=DESCEND).contains(&request.sort_order)
        && (BY_KEY..=BY_VALUE).contains(&request.sort_target);
    if is_known { Ok(()) } else { Err(Error::SortOption) }
}

fn has_filters(request: &RangeRequest) -> bool {
    let RangeRequest { min_mod_revision, max_mod_revision, .. } = request;
    let RangeRequest { min_create_revision, max_create_revision, .. } = request;
    [min_mod_revision, max_mod_revision, min_create_revision, max_create_revision]
        .iter()
        .any(|bound| **bound != 0)
}

/// Returns whether the revisions of `kv` are within the request's bounds. A bound of 0 is not set.
fn passes_filters(request: &RangeRequest, kv: &KeyValueRef<'_>) -> bool {
    let within = |revision: i64, min: i64, max: i64| {
        (min == 0 || revision >= min) && (max == 0 || revision <= max)
    };
    within(kv.mod_revision, request.min_mod_revision, request.max_mod_revision)
        && within(kv.create_revision, request.min_create_revision, request.max_create_revision)
}

/// Sorts `found`, which is in key order. Where etcd leaves the order open, keys stay in key order.
fn sort<T>(found: &mut [T], record: impl Fn(&T) -> KeyValueRef<'_>, request: &RangeRequest) {
    let compare: fn(&KeyValueRef<'_>, &KeyValueRef<'_>) -> Ordering = match request.sort_target {
        BY_VERSION => |one, other| one.version.cmp(&other.version),
        BY_CREATE => |one, other| one.create_revision.cmp(&other.create_revision),
        BY_MOD => |one, other| one.mod_revision.cmp(&other.mod_revision),
        BY_VALUE => |one, other| one.value.cmp(other.value),
        _ => |one, other| one.key.cmp(other.key),
    };
    let compare = |one: &T, other: &T| compare(&record(one), &record(other));
    match request.sort_order {
        DESCEND => found.sort_by(|one, other| compare(other, one)),
        _ if request.sort_target != BY_KEY => found.sort_by(compare),
        _ => {}
    }
}
