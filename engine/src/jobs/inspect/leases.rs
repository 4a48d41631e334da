//! Lists the leases and the keys attached to them.

use std::{collections::BTreeMap, path::Path};

use serde::Serialize;

use crate::{
    base::{finding::Finding, progress::Progress},
    error::Error,
    input::member::Options,
    jobs::{Answered, KeyName, ask},
    keyspace::schema::{Store, small},
};

/// All leases.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Leases {
    /// The leases, ascending by id.
    pub leases: Vec<Lease>,
    /// Records that cannot be decoded.
    #[serde(skip)]
    pub findings: Vec<Finding>,
}

/// A lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Lease {
    /// The lease's id; lower-case hex in JSON.
    #[serde(serialize_with = "hex")]
    pub id: i64,
    /// The granted time to live, in seconds.
    pub ttl: i64,
    /// Seconds left at the last checkpoint; 0 if there was none.
    #[serde(rename = "remainingTTL")]
    pub remaining_ttl: i64,
    /// Live keys attached to the lease, in order.
    pub keys: Vec<KeyName>,
}

fn hex<S: serde::Serializer>(id: &i64, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&format_args!("{id:x}"))
}

/// Lists the leases with their keys.
///
/// # Errors
/// If the input cannot be read, or a page or record of the key space is damaged.
pub fn leases(
    path: &Path,
    reading: &Options,
    progress: &dyn Progress,
) -> Result<Answered<Leases>, Error> {
    ask(path, &super::at::options_for_unversioned(path, reading, progress)?, progress, |input| {
        let view = input.view(None, progress)?;
        let store = Store::new(input.db()?);
        let mut keys_by_lease: BTreeMap<i64, Vec<KeyName>> = BTreeMap::new();
        for key in view.keys(b"") {
            if let Some(record) = view.get(key)?
                && record.kv.lease != 0
            {
                keys_by_lease.entry(record.kv.lease).or_default().push(KeyName(key.to_vec()));
            }
        }

        let listed = small::leases(&store)?;
        let leases = listed
            .records
            .iter()
            .map(|lease| Lease {
                id: lease.id,
                ttl: lease.ttl,
                remaining_ttl: lease.remaining_ttl,
                keys: keys_by_lease.remove(&lease.id).unwrap_or_default(),
            })
            .collect();
        Ok(Leases { leases, findings: listed.findings })
    })
}
