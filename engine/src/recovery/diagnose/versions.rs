//! Findings about a downgrade in progress.

use crate::{
    base::finding::{Code, Finding, Place},
    keyspace::schema::{
        MetaRecords, bucket,
        meta::{self, Downgrade},
    },
};

/// Returns a warning if a downgrade was started and has not ended.
pub fn downgrade(meta: &MetaRecords) -> Option<Finding> {
    let target = meta.downgrade.as_ref().and_then(Downgrade::target)?;
    let place = Place::Record { bucket: bucket::CLUSTER, key: meta::DOWNGRADE.as_bytes().to_vec() };
    let message = format!(
        "a downgrade of the cluster to {target} is in progress and will resume when the member \
         starts or is restored. You can cancel the downgrade with `etcdctl downgrade cancel` or \
         during a restore"
    );
    Some(Finding::warning(Code::Downgrade, place, message))
}
