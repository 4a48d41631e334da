//! The buckets other than `key`. They are small, and each record can be recognised by its format.

use std::collections::BTreeMap;

use prost::Message as _;

use crate::{
    formats::bolt::Item,
    formats::pb::{authpb, etcdserverpb::AlarmMember, leasepb::Lease},
    keyspace::rewrite::Records,
    keyspace::schema::{RecordKey, SETTINGS, auth, bucket, meta},
};

/// Determines from the format of `item` to which bucket other than `key` it belongs. Returns `None`
/// if several or none are possible.
pub(super) fn bucket_of(item: &Item<'_>) -> Option<&'static str> {
    if item.is_bucket() || item.key.is_empty() {
        return None;
    }

    let text = std::str::from_utf8(item.key).ok();
    match text {
        Some(meta::CONSISTENT_INDEX | meta::TERM) if item.value.len() == 8 => {
            return Some(bucket::META);
        }
        Some(meta::SCHEDULED_COMPACT | meta::FINISHED_COMPACT)
            if RecordKey::parse(item.value).is_ok() =>
        {
            return Some(bucket::META);
        }
        Some(meta::CONF_STATE) if is_json_object(item.value) => return Some(bucket::META),
        Some(meta::STORAGE_VERSION) if is_version(item.value) => return Some(bucket::META),
        Some(meta::CLUSTER_VERSION) if is_version(item.value) => return Some(bucket::CLUSTER),
        Some(meta::DOWNGRADE) if is_json_object(item.value) => return Some(bucket::CLUSTER),
        Some(auth::ENABLED) if matches!(item.value, [0 | 1]) => return Some(bucket::AUTH),
        Some(auth::REVISION) if item.value.len() == 8 => return Some(bucket::AUTH),
        _ => {}
    }

    if let Some(text) = text
        && is_member_id(text)
    {
        if item.value == b"removed" {
            return Some(bucket::MEMBERS_REMOVED);
        }
        if is_json_object(item.value) {
            return Some(bucket::MEMBERS);
        }
    }

    if let (Ok(id), Ok(lease)) = (<[u8; 8]>::try_from(item.key), Lease::decode(item.value))
        && lease.id == i64::from_be_bytes(id)
        && lease.id != 0
    {
        return Some(bucket::LEASE);
    }

    let is_user = authpb::User::decode(item.value).is_ok_and(|user| user.name == item.key);
    let is_role = authpb::Role::decode(item.value).is_ok_and(|role| role.name == item.key);
    match (is_user, is_role) {
        (true, false) => return Some(bucket::AUTH_USERS),
        (false, true) => return Some(bucket::AUTH_ROLES),
        _ => {}
    }

    let is_alarm = AlarmMember::decode(item.key)
        .is_ok_and(|alarm| alarm.member_id != 0 && alarm.encode_to_vec() == item.key);
    (item.value.is_empty() && is_alarm).then_some(bucket::ALARM)
}

/// Returns whether `item` can be a record of the bucket `name`. Rejects records on which servers
/// fail, and accepts anything that a later etcd may have added.
pub(super) fn fits_bucket(name: &[u8], item: &Item<'_>) -> bool {
    let is_named = |known: &str| name == known.as_bytes();
    if item.is_bucket() {
        return false;
    }
    if is_named(bucket::AUTH_USERS) {
        return authpb::User::decode(item.value).is_ok_and(|user| user.name == item.key);
    }
    if is_named(bucket::AUTH_ROLES) {
        return authpb::Role::decode(item.value).is_ok_and(|role| role.name == item.key);
    }
    if [bucket::LEASE, bucket::MEMBERS, bucket::MEMBERS_REMOVED].into_iter().any(is_named) {
        return bucket_of(item).is_some_and(is_named);
    }
    if is_named(bucket::ALARM) {
        return AlarmMember::decode(item.key).is_ok();
    }
    if bucket::find(name).is_some_and(|known| known.has_settings) {
        let is_known = SETTINGS.iter().any(|known| known.as_bytes() == item.key);
        let is_printable = item.key.iter().all(u8::is_ascii_graphic);
        return if is_known { bucket_of(item).is_some_and(is_named) } else { is_printable };
    }
    true
}

/// Returns whether `text` is an id as etcd formats it: lowercase hex without leading zeros.
fn is_member_id(text: &str) -> bool {
    u64::from_str_radix(text, 16).is_ok_and(|id| format!("{id:x}") == text)
}

fn is_json_object(value: &[u8]) -> bool {
    serde_json::from_slice::<BTreeMap<String, serde_json::Value>>(value).is_ok()
}

fn is_version(value: &[u8]) -> bool {
    std::str::from_utf8(value).is_ok_and(|text| meta::Version::parse(text).is_some())
}

/// Adds `item` to the records of its bucket. If the key is already there, the first value wins, or
/// for a counter the higher one.
pub(super) fn insert_record(records: &mut Records, item: &Item<'_>) {
    let counters = [
        meta::CONSISTENT_INDEX,
        meta::TERM,
        meta::SCHEDULED_COMPACT,
        meta::FINISHED_COMPACT,
        auth::REVISION,
    ];
    let is_counter = counters.iter().any(|name| name.as_bytes() == item.key);
    match records.get(item.key) {
        Some(known) if !is_counter || known.as_slice() >= item.value => {}
        _ => {
            records.insert(item.key.to_vec(), item.value.to_vec());
        }
    }
}
