//! The steps of every salvage, wherever its result goes.

use super::{
    ApplicableWal, DbFilledFromWal, MemberWal, WalMismatch, rebuilt::rebuild_from_complete_wal,
};
use crate::{
    base::{limits::Limits, progress::Progress, source::Source},
    error::Error,
    forensics::salvage::{self, LostData, Plan, Report, Survey, Zeros},
    input::{member, replay},
    jobs::Input,
    keyspace::snapshot::{Digest, Image, Trailer},
};

/// A damaged input, and how it is read.
#[derive(Clone, Copy)]
pub(crate) struct SalvageContext<'s> {
    pub input: &'s Input,
    /// Its db or snapshot file, without the entries of the WAL.
    pub image: Image<'s>,
    /// `None` if it is no member, or the caller does not want the WAL.
    pub wal: Option<MemberWal<'s>>,
    pub reading: &'s member::Options,
    pub limits: Limits,
    pub progress: &'s dyn Progress,
}

/// What to save of the db, and whether the WAL continues from it.
pub(crate) struct PlannedSalvage<'s> {
    pub plan: Plan<'s>,
    /// The options of that plan.
    pub plan_options: salvage::Options,
    pub wal_alignment: Option<Result<ApplicableWal<'s>, WalMismatch>>,
}

/// A db that has records which only the WAL still had.
pub(crate) enum WalRepair {
    /// The WAL has every entry since the first, and replaces the db.
    RebuiltFromWalAlone { db: Source, replay: Box<replay::Report> },
    /// The WAL fills holes of the db.
    GapsFilledFromWal(Box<DbFilledFromWal>),
}

impl<'s> SalvageContext<'s> {
    /// Scans the pages of the db and decides what to save of it. `is_checksum_right` returns the
    /// result of [`Self::is_checksum_right`], or predicts it from the scan.
    pub fn scan_pages_and_plan(
        &self,
        include_freed_pages: bool,
        is_checksum_right: impl FnOnce(&Survey<'_>) -> Option<bool>,
    ) -> Result<PlannedSalvage<'s>, Error> {
        let page_scan = Survey::read(self.image.database(), self.progress)
            .map_err(|error| self.explain_error(error))?;

        let wal_alignment =
            self.wal.map(|wal| wal.find_replay_start(&page_scan, self.limits)).transpose()?;
        let applicable_wal = wal_alignment.as_ref().and_then(|result| result.as_ref().ok());

        let wal_continues_db = applicable_wal.is_some();
        let options = salvage::Options {
            include_freed: include_freed_pages,
            log_follows: wal_continues_db,
            entries_after: applicable_wal.map_or(0, ApplicableWal::count_pending_entries),
            zeros: self.classify_zeros(is_checksum_right(&page_scan)),
            limits: self.limits,
        };
        let plan = Plan::new(page_scan, options, self.progress)
            .map_err(|error| self.explain_error(error))?;

        Ok(PlannedSalvage { plan, plan_options: options, wal_alignment })
    }

    /// The checksum of the snapshot, unless a part of the file is known to be lost.
    pub fn stored_checksum(&self) -> Option<Digest> {
        match self.image.trailer() {
            Trailer::Present(checksum) if !self.input.is_partly_unpacked() => Some(checksum),
            _ => None,
        }
    }

    /// Hashes the db, if there is a checksum to compare it with.
    pub fn is_checksum_right(&self) -> Option<bool> {
        self.stored_checksum().map(|checksum| checksum == self.image.digest())
    }

    /// Decides whether a sector of zeros is data or damage.
    pub fn classify_zeros(&self, is_checksum_right: Option<bool>) -> Zeros {
        match is_checksum_right {
            Some(true) => Zeros::Data,
            Some(false) => Zeros::Holes,
            None if self.input.is_partly_unpacked() => Zeros::Holes,
            None => Zeros::Unknown,
        }
    }

    /// Looks in the WAL for the records that `salvaged_db` lacks, according to its `report`.
    /// `wal_alignment` comes from [`Self::scan_pages_and_plan`].
    pub fn repair_from_wal(
        &self,
        salvaged_db: &[u8],
        report: &Report,
        wal_alignment: Option<&Result<ApplicableWal<'_>, WalMismatch>>,
    ) -> Result<Option<WalRepair>, Error> {
        let Some(wal) = self.wal else { return Ok(None) };
        if LostData::of(report).is_empty() {
            return Ok(None);
        }

        if let Some(rebuilt) = rebuild_from_complete_wal(self, salvaged_db, report)?
            && let Some(replay) = rebuilt.wal_replay().cloned()
        {
            return Ok(Some(WalRepair::RebuiltFromWalAlone {
                db: rebuilt.into_source(),
                replay: Box::new(replay),
            }));
        }

        if report.keys_are_whole() {
            return Ok(None);
        }

        let is_consistent_index_lost =
            matches!(wal_alignment, Some(Err(WalMismatch::ConsistentIndexLost)));
        let filled = DbFilledFromWal::fill_from_wal(self, wal, is_consistent_index_lost)?;
        Ok(filled.map(|filled| WalRepair::GapsFilledFromWal(Box::new(filled))))
    }

    /// Adds the input's path to an error of the salvage. If the input is another kind of file, says
    /// which.
    pub fn explain_error(&self, error: salvage::Error) -> Error {
        match error {
            salvage::Error::Interrupted(interrupted) => interrupted.into(),
            salvage::Error::Bolt(error) => self.input.add_context_to_bolt_error(error),
            error => Error::new(error).at(&self.input.located().path),
        }
    }
}
