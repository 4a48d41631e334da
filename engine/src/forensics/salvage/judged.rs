//! Records that are damaged in the source and were copied unchanged.

use serde::Serialize;

use super::json;
use crate::{
    base::finding::{Code, Finding, Place, Severity},
    formats::bolt::{self, Db},
    keyspace::mvcc::{KeyName, Record},
    keyspace::schema::{RecordKey, Revision, Store, bucket},
};

/// A record in the result that contradicts other records or lacks its neighbours.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct DamagedRecord {
    /// The record's revision.
    #[serde(flatten, serialize_with = "json::revision")]
    pub revision: Revision,
    /// The finding's code, such as `generation`. With `revision-gap`, records before this one are
    /// missing.
    pub code: Code,
    /// Describes the damage.
    pub message: String,
    /// The record's key; `None` if the record cannot be decoded.
    #[serde(flatten)]
    pub key: Option<KeyName>,
}

/// Returns the damaged records of the saved `db`, in revision order. `findings` are those of its
/// verification.
///
/// # Errors
/// If a page of `db` is damaged.
pub fn damaged_records(
    db: &Db<'_>,
    findings: &[Finding],
) -> Result<Vec<DamagedRecord>, bolt::Error> {
    let keys = Store::new(*db).bucket(bucket::KEY)?;
    let mut damaged = Vec::new();
    for finding in findings.iter().filter(|finding| finding.severity == Severity::Damage) {
        let Place::Revision { main, sub } = finding.place else { continue };
        let revision = Revision { main, sub };

        // A finding names only the revision, so the record may be a put or a tombstone.
        let mut key = None;
        for tombstone in [false, true] {
            let stored = RecordKey { revision, tombstone }.encode();
            let item = keys.as_ref().map_or(Ok(None), |keys| keys.item(&stored))?;
            let record = item.and_then(|item| Record::decode(&item).ok());
            key = key.or(record.map(|record| KeyName::from(record.kv.key)));
        }
        let (code, message) = (finding.code, finding.message.clone());
        damaged.push(DamagedRecord { revision, code, message, key });
    }

    damaged.sort_by(|one, other| {
        (one.revision, one.code, &one.message).cmp(&(other.revision, other.code, &other.message))
    });
    Ok(damaged)
}
