//! Reads of keys.
//!
//! Source: etcd `server/etcdserver/txn/txn.go` (`executeRange`) and `server/etcdserver/api/v3rpc/key.go`.

use std::cmp::Ordering;

use super::{
    Error, Served,
    state::{Found, State},
    write::revision_only,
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

/// How many keys the first part of an answer has. The next ones depend on the size of the values.
const FIRST_PART: i64 = 10;
/// About how many bytes a part has: etcd's largest request.
const PART_BYTES: usize = 1_536 << 10;
/// etcd's `SortOrder`.
const DESCEND: i32 = 2;
/// etcd's `SortTarget`.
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
        check_range(request)?;
        self.read(|state| {
            let response = answer(state, request)?;
            Ok(RangeResponse { header: Some(state.header()), ..response })
        })
    }

    /// Reads keys, and passes them to `send` in parts of about 1.5 MiB. Only the last part has a header and a count. Ends
    /// early if `send` returns false.
    ///
    /// # Errors
    /// As etcd 3.7, and if the file is damaged or has changed.
    pub fn range_in_parts(
        &self,
        request: &RangeRequest,
        mut send: impl FnMut(RangeResponse) -> bool,
    ) -> Result<(), Error> {
        check_range(request)?;
        let is_by_key = request.sort_target == BY_KEY && request.sort_order != DESCEND;
        if request.sort_order != 0 && !is_by_key {
            return Err(Error::Unsupported("RangeStream does not support custom sort orders"));
        }
        if has_filters(request) {
            return Err(Error::Unsupported("RangeStream does not support revision filters"));
        }
        let all = self.range(&RangeRequest { count_only: true, ..request.clone() })?;
        if request.count_only {
            send(all);
            return Ok(());
        }
        let newest = all.header.map(|header| header.revision).unwrap_or_default();
        // Later writes must not change the answer.
        let revision = if request.revision > 0 { request.revision } else { newest };
        let mut left = if request.limit > 0 { request.limit } else { i64::MAX };
        let (mut limit, mut key) = (FIRST_PART, request.key.clone());
        loop {
            let next = RangeRequest { key, revision, limit: limit.min(left), ..request.clone() };
            let part = self.read(|state| {
                let view = state.at(revision)?;
                let keys = view.keys(Interval::new(&next.key, &next.range_end))?;
                let (found, more) = read_keys(&keys, self.values(), &next)?;
                let last = found.last().map(|kv| [kv.key, &[0]].concat());
                Ok((encoded(&found, self.values(), &next)?, last.filter(|_| more)))
            });
            let (kvs, after) = part?;
            left = left.saturating_sub(i64::try_from(kvs.len()).unwrap_or(i64::MAX));
            let bytes = kvs.iter().map(Vec::len).sum::<usize>();
            let part = RangeResponse { kvs, ..RangeResponse::default() };
            match after.filter(|_| left > 0) {
                Some(after) => key = after,
                None => {
                    // If the limit is reached, the count tells whether there are more keys.
                    let sent = if request.limit > 0 { request.limit } else { i64::MAX };
                    send(RangeResponse { more: all.count > sent, kvs: part.kvs, ..all });
                    return Ok(());
                }
            }
            if !send(part) {
                return Ok(());
            }
            if bytes < PART_BYTES / 2 {
                limit = limit.saturating_mul(2);
            } else if bytes > PART_BYTES * 2 {
                limit = (limit / 2).max(1);
            }
        }
    }
}

/// Reads keys. The header only has the revision, as in the answer to a transaction.
pub(super) fn answer(state: State<'_>, request: &RangeRequest) -> Result<RangeResponse, Error> {
    let view = state.at(request.revision)?;
    let keys = view.keys(Interval::new(&request.key, &request.range_end))?;
    let count = keys.count()?;
    let mut response = RangeResponse {
        header: revision_only(state.revision()),
        count: i64::try_from(count).unwrap_or(i64::MAX),
        ..RangeResponse::default()
    };
    if request.count_only {
        return Ok(response);
    }
    let values = state.served.values();
    let (found, more) = read_keys(&keys, values, request)?;
    (response.kvs, response.more) = (encoded(&found, values, request)?, more);
    Ok(response)
}

/// Reads the keys that a request asks for, in its order. Also returns whether the limit left out keys.
fn read_keys<'s>(
    keys: &Found<'s>,
    values: ValueReader<'_>,
    request: &RangeRequest,
) -> Result<(Vec<KeyValueRef<'s>>, bool), mvcc::Error> {
    let limit = usize::try_from(request.limit).ok().filter(|limit| *limit > 0);
    // Without an order, etcd applies the limit first, and then sorts what is left.
    let filters = has_filters(request);
    let first = match limit {
        Some(limit) if request.sort_order == 0 && !filters => limit.saturating_add(1),
        _ => usize::MAX,
    };
    let mut found = Vec::new();
    for kv in keys.records().take(first) {
        let kv = kv?;
        if !filters || passes(request, &kv) {
            found.push(kv);
        }
    }
    let more = limit.is_some_and(|limit| found.len() > limit);
    if request.sort_target == BY_VALUE && values.are_compressed() {
        // Only the values of one batch and those of the answer are in memory.
        let (all, mut whole) = (found.into_iter().map(Ok::<_, mvcc::Error>), Vec::new());
        for batch in values.batches(all, |kv| values.len_bytes(kv.value)) {
            whole.extend(values.map(
                &batch?,
                |kv| kv.value,
                &Silent,
                |kv, value| (*kv, value.to_vec()),
            )?);
            sort(&mut whole, |(kv, value)| KeyValueRef { value, ..*kv }, request);
            whole.truncate(limit.unwrap_or(usize::MAX));
        }
        found = whole.into_iter().map(|(kv, _)| kv).collect();
    } else {
        sort(&mut found, |kv| *kv, request);
    }
    found.truncate(limit.unwrap_or(usize::MAX));
    Ok((found, more))
}

fn encoded(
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
pub(super) fn check_range(request: &RangeRequest) -> Result<(), Error> {
    if request.key.is_empty() {
        return Err(Error::EmptyKey);
    }
    let is_known = (0..=DESCEND).contains(&request.sort_order)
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

fn passes(request: &RangeRequest, kv: &KeyValueRef<'_>) -> bool {
    let within = |revision: i64, least: i64, most: i64| {
        (least == 0 || revision >= least) && (most == 0 || revision <= most)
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
