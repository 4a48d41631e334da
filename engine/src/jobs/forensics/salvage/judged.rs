//! Verifies a saved db.

use std::collections::BTreeSet;

use super::{Options, log::SavedDb};
use crate::{
    base::finding::{Code, Finding, Severity},
    base::progress::Progress,
    error::Error,
    forensics::salvage::{DamagedRecord, Doubt, Doubtful, Report, damaged_records, doubtful},
    formats::bolt::Db,
    jobs::reading::salvage::DbFilledFromWal,
    keyspace::mvcc::{KeyIndex, KeyName, KeySpace},
    keyspace::schema::Store,
    keyspace::snapshot::{Image, verify},
    recovery::join::JoinReport,
};

/// A saved db after its verification.
pub(super) struct VerifiedDb {
    pub(super) report: Report,
    /// Length of the db in bytes.
    pub(super) bytes: u64,
    pub(super) revision: i64,
    pub(super) compact_revision: i64,
    pub(super) live_keys: u64,
    pub(super) doubtful: Vec<Doubtful>,
    pub(super) possibly_missing: Vec<KeyName>,
    pub(super) damaged: Vec<DamagedRecord>,
    pub(super) freed_may_help: bool,
    pub(super) findings: Vec<Finding>,
}

impl VerifiedDb {
    /// Verifies `saved`, and determines which keys are doubtful. Those of `doubtfully_put_keys`
    /// that are not live in it may be missing.
    pub(super) fn new(
        saved: &SavedDb,
        report: Report,
        mut doubtfully_put_keys: BTreeSet<Vec<u8>>,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let bytes = saved.source.bytes();
        let db = Db::from_bytes(bytes, options.limits)?;
        let mut findings =
            verify(&Image::without_trailer(bytes), options.limits, progress)?.findings;
        findings.retain(|finding| finding.severity != Severity::Note);
        let damaged = damaged_records(&db, &findings)?;

        let is_revision_gap = |finding: &Finding| finding.code == Code::RevisionGap;
        if !findings.iter().any(is_revision_gap) {
            findings.extend_from_slice(&saved.gaps_before_compaction);
        }

        let key_space = KeySpace::open(&Store::new(db))?;
        let index = KeyIndex::latest(&key_space, progress)?;
        if !doubtfully_put_keys.is_empty() {
            index.for_each_live(|record| {
                doubtfully_put_keys.remove(record.kv.key);
            })?;
        }

        let is_replayed = saved.doubtful_keys.as_ref().map(|keys| |key: &[u8]| keys.contains(key));
        Ok(Self {
            bytes: db.size_bytes(),
            revision: key_space.current_revision(),
            compact_revision: key_space.compact_revision(),
            live_keys: index.live_keys(),
            doubtful: doubtful(&index, &report, is_replayed.as_ref().map(|test| test as _))?,
            possibly_missing: doubtfully_put_keys.into_iter().map(KeyName).collect(),
            damaged,
            freed_may_help: !options.include_freed && findings.iter().any(is_revision_gap),
            findings,
            report,
        })
    }

    /// Adds the holes that the WAL has left in the `filled` db, and the keys that they leave in
    /// doubt.
    pub(super) fn add_doubts(
        &mut self,
        filled: &DbFilledFromWal,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<(), Error> {
        let JoinReport {
            missing_data,
            unverified_data,
            unverified_keys,
            replay_start_revision,
            ..
        } = &filled.merge_report;
        let unresolved = missing_data.iter().chain(unverified_data);
        self.findings
            .extend(unresolved.map(|it| Finding { severity: Severity::Warning, ..it.clone() }));
        if missing_data.is_empty() {
            return Ok(());
        }

        let db = Db::from_bytes(filled.db.bytes(), options.limits)?;
        let key_space = KeySpace::open(&Store::new(db))?;
        KeyIndex::latest(&key_space, progress)?.for_each_live(|record| {
            let (key, revision) = (record.kv.key.into(), record.key.revision);
            let doubt = match revision.main > *replay_start_revision {
                true => Some(Doubt::Replayed),
                false => unverified_keys.binary_search(&key).is_ok().then_some(Doubt::LaterLost),
            };
            self.doubtful.extend(doubt.map(|doubt| Doubtful { key, revision, doubt }));
        })?;
        self.doubtful.sort_unstable();
        Ok(())
    }
}
