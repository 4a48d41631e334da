//! Recognises the data of a Kubernetes API server.
//!
//! Only keys are used, because values may be encrypted or still compressed, and every form of one
//! backup must get the same answer.

use memchr::memmem;

use crate::{
    formats::bolt::{self, Item},
    keyspace::{
        mvcc::Record,
        schema::{Store, bucket},
    },
};

/// How many of the oldest and of the newest records are searched. An API server writes some objects
/// at its first start that rarely change, and renews its leases every few seconds.
const RECORDS_AT_EACH_END: usize = 10_000;

/// Live keys of nearly every Kubernetes store, which can be looked up in an index.
pub(crate) const USUAL_KUBERNETES_KEYS: [&[u8]; 3] = [
    b"/registry/namespaces/kube-system",
    b"/kubernetes.io/namespaces/kube-system",
    b"compact_rev_key",
];

/// Whether an API server has written to `store`, under any prefix.
///
/// # Errors
/// If a page is damaged.
pub(super) fn is_kubernetes_store(store: &Store<'_>) -> Result<bool, bolt::Error> {
    let Some(records) = store.bucket(bucket::KEY)? else { return Ok(false) };
    // The verification reports a record that cannot be decoded.
    let is_evidence =
        |item: &Item<'_>| Record::decode(item).is_ok_and(|it| is_kubernetes_key(it.kv.key));

    for item in records.items().take(RECORDS_AT_EACH_END) {
        if is_evidence(&item?) {
            return Ok(true);
        }
    }
    Ok(records.items_before(None, RECORDS_AT_EACH_END)?.iter().any(is_evidence))
}

/// Whether only a Kubernetes API server writes such a key. Other programs also have a `/registry/`
/// or a namespace `default`, so these alone prove nothing.
fn is_kubernetes_key(key: &[u8]) -> bool {
    const SUFFIXES: [&[u8]; 5] = [
        b"/registry/namespaces/default",
        b"/namespaces/kube-system",
        b"/namespaces/kube-public",
        b"/priorityclasses/system-node-critical",
        b"/ranges/serviceips",
    ];
    const PARTS: [&[u8]; 3] =
        [b"/masterleases/", b"/leases/kube-system/", b"/leases/kube-node-lease/"];

    USUAL_KUBERNETES_KEYS.contains(&key)
        || SUFFIXES.iter().any(|suffix| key.ends_with(suffix))
        || PARTS.iter().any(|part| memmem::find(key, part).is_some())
        || is_event_key(key)
}

/// Whether `key` is that of an Event, whose name ends with a dot and its time in nanoseconds, as 16
/// hexadecimal digits. Large clusters keep their Events in an etcd of their own.
fn is_event_key(key: &[u8]) -> bool {
    let Some((object, [b'.', time @ ..])) = key.split_last_chunk::<17>() else { return false };
    time.iter().all(u8::is_ascii_hexdigit) && memmem::find(object, b"/events/").is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_of_an_api_server_are_told_from_those_of_other_programs() {
        for key in [
            "/registry/namespaces/default",
            "/tenant-7/namespaces/kube-public",
            "/kubernetes.io/masterleases/10.0.0.1",
            "/registry/events/shop/web-1.17f3a9c2b4d5e6f7",
            "compact_rev_key",
        ] {
            assert!(is_kubernetes_key(key.as_bytes()), "{key}");
        }
        for key in [
            "/sensu.io/namespaces/default",
            "/sensu.io/events/default/web/check-cpu",
            "/registry/services/orders/10.0.0.1:80",
            "/skydns/local/cluster/svc/kube-system/dns",
            "",
        ] {
            assert!(!is_kubernetes_key(key.as_bytes()), "{key}");
        }
    }
}
