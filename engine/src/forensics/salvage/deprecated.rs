//! The released way to salvage with a single type, and the released fields of the [`Report`].
#![expect(deprecated, reason = "deprecated items use each other")]

use std::io::{Seek, Write};

use super::{
    BucketFrom, BucketReport, Doubt, Error, KeyLosses, LostRecord, Options, Plan, RecordCounts,
    Report, Survey,
};
use crate::{
    base::progress::Progress,
    formats::bolt::{self, PageId, TxId, write::Unsealed},
    keyspace::schema::{RecordKey, Revision, bucket},
};

/// Everything that can be saved from a file. The records stay in the file until they are written.
#[deprecated(note = "use `Survey::read`, `Plan::new` and `Plan::write`")]
#[derive(Debug)]
pub struct Salvage<'a> {
    bytes: &'a [u8],
    options: Options,
    /// Writing uses it up, so a second write makes a new one.
    plan: Option<Plan<'a>>,
    report: Report,
    size_bytes: u64,
    txid: TxId,
}

impl<'a> Salvage<'a> {
    /// Reads `bytes`, which may have any content.
    ///
    /// # Errors
    /// [`Error::Bolt`] for a big-endian file, or if the work was interrupted.
    pub fn read(bytes: &'a [u8], options: Options, progress: &dyn Progress) -> Result<Self, Error> {
        let plan = plan(bytes, options, progress)?;
        let report = plan.report_so_far();
        let (size_bytes, txid) = (plan.size_bytes(), plan.txid());
        Ok(Self { bytes, options, plan: Some(plan), report, size_bytes, txid })
    }

    /// Says where the data was found. What is lost or doubtful is only known after [`Salvage::write`].
    pub fn report(&self) -> &Report {
        &self.report
    }

    /// Estimates the output size in bytes.
    pub fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// Returns the transaction id for the new file: that of the source, if a meta has it.
    pub fn txid(&self) -> TxId {
        self.txid
    }

    /// Writes everything that can be saved to the empty file `out`, except the metas.
    ///
    /// # Errors
    /// [`Error::Nothing`] if there is no record, [`Error::Write`] if writing fails, [`Error::Bolt`] if the work was
    /// interrupted.
    pub fn write<W: Write + Seek>(
        &mut self,
        out: W,
        progress: &dyn Progress,
    ) -> Result<Unsealed<W>, Error> {
        let plan = self.plan.take().map_or_else(|| plan(self.bytes, self.options, progress), Ok)?;
        let (unsealed, report) = plan.write(out, progress).map_err(as_released)?;
        self.report = report;
        Ok(unsealed)
    }
}

fn plan<'a>(bytes: &'a [u8], options: Options, progress: &dyn Progress) -> Result<Plan<'a>, Error> {
    Survey::read(bytes, progress)
        .and_then(|survey| Plan::new(survey, options, progress))
        .map_err(as_released)
}

fn as_released(error: Error) -> Error {
    match error {
        Error::Interrupted(_) => bolt::Error::Interrupted.into(),
        error => error,
    }
}

/// A record of a tree that could not be read.
#[deprecated(note = "use `LostRecord`")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CutRecord {
    /// The page that contains the record.
    pub page: PageId,
    /// Index of the element in the page.
    pub index: usize,
    /// The record's revision, if it can be read.
    pub revision: Option<Revision>,
    /// The record's key, if it can be read.
    pub key: Option<Vec<u8>>,
}

impl CutRecord {
    fn of(lost: &LostRecord) -> Self {
        let LostRecord { page, index, revision, key } = lost.clone();
        Self { page, index, revision, key: key.map(|key| key.0) }
    }
}

impl Doubt {
    /// Returns a stable name for scripts.
    #[deprecated(note = "use `Serialize` for the name or `Display` for a description")]
    pub fn as_str(self) -> &'static str {
        match self {
            Doubt::LaterLost => "later-lost",
            Doubt::Unattached => "unattached",
            Doubt::Freed => "freed",
            Doubt::Conflict => "conflict",
            Doubt::Zeros => "zeros",
            Doubt::Replayed => "replayed",
        }
    }
}

impl Plan<'_> {
    /// The report before any record is read.
    pub(super) fn report_so_far(&self) -> Report {
        let is_whole_meta =
            |one: &BucketReport| one.name == bucket::META && one.from == BucketFrom::Tree;
        Report {
            records: RecordCounts::default(),
            source: self.source.clone(),
            buckets: self.buckets.clone(),
            pages: self.losses.clone(),
            keys: KeyLosses::default(),
            revision: 0,
            compact_revision: self.compact_revision(),
            compaction: self.compact_revision(),
            page_size: self.source.page_size,
            sizing: self.source.sizing,
            metas: self.source.metas,
            tree: self.source.tree,
            older_tree: self.source.older_tree,
            lost_pages: self.losses.lost.clone(),
            misnamed: self.losses.misnamed.iter().map(|one| (one.page, one.names)).collect(),
            unknown_pages: self.losses.unknown,
            tree_leaves: self.keys.tree.tree.leaves.len() as u64,
            found_leaves: self.keys.loose.len() as u64,
            index_certain: self.source.tree.is_newest() && self.buckets.iter().any(is_whole_meta),
            tree_records: 0,
            found_records: 0,
            superseded: 0,
            cut: Vec::new(),
            cut_records: 0,
            holes: Vec::new(),
            hole_count: 0,
            doubt_below: None,
            missing_below_mark: false,
            runs: Vec::new(),
        }
    }
}

impl Report {
    /// Returns why a key is doubtful whose newest record is `key`, or `None` if it is not.
    #[deprecated(note = "use `keys.doubt`")]
    pub fn doubt(&self, key: RecordKey) -> Option<Doubt> {
        self.keys.doubt(key)
    }

    /// Copies `records` and `keys` to the deprecated fields. Whoever changes these two must call it.
    pub(super) fn with_deprecated_fields(self) -> Self {
        let Self { records, keys, .. } = &self;
        Self {
            tree_records: records.tree,
            found_records: records.found,
            superseded: records.superseded,
            cut: keys.lost_records.iter().map(CutRecord::of).collect(),
            cut_records: records.lost,
            holes: keys.holes.clone(),
            hole_count: keys.hole_count,
            doubt_below: keys.doubt_below,
            missing_below_mark: keys.missing_below_mark,
            runs: keys.runs.clone(),
            ..self
        }
    }
}
