//! Computes the statistics of a snapshot, like those of `etcdutl snapshot status`.

use std::path::Path;

use serde::Serialize;

use crate::{
    base::finding::{Finding, Purpose},
    base::progress::Progress,
    error::Error,
    formats::bolt::{Db, Passes},
    input::{archive::is_url, datadir::Kind, member::Options},
    jobs::{Answered, ask, ask_without_decompressing, at},
    keyspace::snapshot,
};

/// The findings of the page check, and the statistics if they can be computed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Checked {
    /// Damage to the page tree, in bbolt's words.
    pub findings: Vec<Finding>,
    /// The statistics; `None` if damage makes data unreadable.
    pub status: Option<Status>,
}

/// Statistics of a snapshot. etcdutl 3.7 prints the first five.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Status {
    /// CRC-32C over the names and contents of all buckets.
    pub hash: u32,
    /// Main revision of the last record; 0 if there is none.
    pub revision: i64,
    /// Number of live keys, which 3.6 and 3.7 call the total.
    pub total_key: u64,
    /// High water mark × page size, in bytes.
    pub total_size: u64,
    /// Storage version; empty if the file has none, as before 3.6.
    pub version: String,
    /// Number of key-value pairs in all buckets together, which 3.4 and 3.5 call the total.
    pub entries: u64,
    /// Revision of the last compaction; −1 if the history was never compacted.
    pub compact_revision: i64,
    /// What the input is.
    pub kind: Kind,
}

/// Checks the page tree and computes the statistics. A damaged freelist or meta page header does
/// not prevent this, because all data is still readable. A wrong checksum is a finding of the
/// answer's state.
///
/// The statistics of a compressed snapshot come from its manifest, if all checksums of the file are
/// right. In an object store, only the ends of the file are read.
///
/// # Errors
/// If the input cannot be read or a record is damaged.
pub fn status(
    path: &Path,
    reading: &Options,
    progress: &dyn Progress,
) -> Result<Answered<Checked>, Error> {
    let (reading, _) = &at::resolve(path, reading, 0, at::Reach::Db, progress)?;
    let from_manifest =
        ask_without_decompressing(path, reading, progress, |container, facts, kind| {
            if reading.moment.is_some() {
                return Ok(None);
            }
            let status = Status {
                hash: facts.hash,
                revision: facts.last_record,
                total_key: facts.total_key,
                total_size: facts.total_size,
                version: facts.storage_version.clone(),
                entries: facts.entries,
                compact_revision: facts.compact_revision,
                kind,
            };
            let is_trusted = is_url(path) || container.check(progress)?.findings.is_empty();
            Ok(is_trusted.then_some(Checked { findings: Vec::new(), status: Some(status) }))
        })?;
    if let Some(from_manifest) = from_manifest {
        return Ok(from_manifest);
    }

    ask(path, &reading.without_adjacent_wal(path).accepting_loss(), progress, |input| {
        let kind = input.kind();
        let input = &input.at_moment(reading, progress)?;
        let count = |db: &Db<'_>| snapshot::status(db, progress);
        let (statistics, mut findings) =
            match input.try_checked_scan(Passes::One, progress, count)? {
                Some(scanned) => {
                    input.note_regular_pages(&scanned, Passes::One, progress)?;
                    (scanned.result?, scanned.findings)
                }
                None => {
                    let db = input.db()?;
                    let findings = input.page_findings(&db, progress)?;
                    if findings.iter().any(|finding| finding.hinders(Purpose::Reading)) {
                        return Ok(Checked { findings, status: None });
                    }
                    input.read_cache.note_readable_pages();
                    (count(&db)?, findings)
                }
            };
        input.remove_duplicate_torn_meta(&mut findings);
        let status = Status {
            hash: statistics.hash,
            revision: statistics.revision,
            total_key: statistics.live_keys,
            total_size: statistics.size_bytes,
            version: statistics.version,
            entries: statistics.entries,
            compact_revision: statistics.compact_revision,
            kind,
        };
        Ok(Checked { findings, status: Some(status) })
    })
}
