//! Determines which keys of the result are doubtful.

use serde::Serialize;

use super::{
    json,
    report::{Doubt, Report},
};
use crate::{
    keyspace::mvcc::{self, KeyIndex, KeyName},
    keyspace::schema::{RecordKey, Revision},
};

/// A key in the result that may differ from the undamaged file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Doubtful {
    /// The key.
    #[serde(flatten)]
    pub key: KeyName,
    /// Revision of the newest record.
    #[serde(flatten, serialize_with = "json::revision")]
    pub revision: Revision,
    /// Why the key is doubtful.
    #[serde(rename = "reason")]
    pub doubt: Doubt,
}

/// Tells whether a key belongs to a set.
type KeyFilter<'k> = &'k dyn Fn(&[u8]) -> bool;

/// Returns the doubtful keys in key order. `index` must be that of the db which `report` describes.
/// If the WAL was applied to an incomplete db, everything that it wrote is doubtful too, and so is
/// every key that it may have had to change, for which `replayed` returns true.
///
/// # Errors
/// If a page or record is damaged.
pub fn doubtful(
    index: &KeyIndex<'_>,
    report: &Report,
    replayed: Option<KeyFilter<'_>>,
) -> Result<Vec<Doubtful>, mvcc::Error> {
    let mut found = Vec::new();
    if report.keys.runs.is_empty() && report.keys.lost_below().is_none() && replayed.is_none() {
        return Ok(found);
    }

    index.for_each_live(|record| {
        let RecordKey { revision, .. } = record.key;
        let is_new = replayed.is_some() && revision.main > report.revision;
        let may_be_changed = || replayed.is_some_and(|filter| filter(record.kv.key));
        let doubt = if is_new { Some(Doubt::Replayed) } else { report.keys.doubt(record.key) };
        if let Some(doubt) = doubt.or_else(|| may_be_changed().then_some(Doubt::Replayed)) {
            found.push(Doubtful { key: record.kv.key.into(), revision, doubt });
        }
    })?;
    found.sort_unstable();
    Ok(found)
}
