//! Finds the clusters in a store that is served to an API server.

use crate::{
    error::Error,
    formats::pb::{kvpb::RangeRequest, wire::KeyValueRef},
    kubernetes::kube::Prefixes,
    serve::Served,
};

/// Returns the key prefix of each cluster in a served store, which is the `--etcd-prefix` of its
/// API server.
///
/// # Errors
/// If the file is damaged or has changed.
pub fn clusters(served: &Served) -> Result<Vec<String>, Error> {
    let all_keys =
        RangeRequest { key: vec![0], range_end: vec![0], keys_only: true, ..Default::default() };
    let mut keys = Vec::new();
    let listed = served.range_in_parts(&all_keys, |part| {
        let part = part.kvs.iter().filter_map(|kv| Some(KeyValueRef::decode(kv).ok()?.key));
        keys.extend(part.filter(|key| key.ends_with(b"/namespaces/default")).map(<[u8]>::to_vec));
        true
    });
    listed.map_err(Error::new)?;

    let clusters = Prefixes::new(None).add_clusters(keys.iter().map(Vec::as_slice));
    Ok(clusters.into_iter().map(str::to_owned).collect())
}
