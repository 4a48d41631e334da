//! The steps of every salvage, wherever its result goes.

use super::{Apart, Connected, Filled, MemberLog, rebuilt::rebuilt};
use crate::{
    base::{limits::Limits, progress::Progress, source::Source},
    error::Error,
    forensics::salvage::{self, Plan, Report, Survey, Zeros},
    input::{member, replay},
    jobs::Input,
    keyspace::snapshot::{Image, Trailer},
};

/// A damaged input, and how it is read.
#[derive(Clone, Copy)]
pub(crate) struct Salvage<'s> {
    pub input: &'s Input,
    /// Its db or snapshot file, without the entries of the WAL.
    pub image: Image<'s>,
    /// `None` if it is no member, or the caller does not want the WAL.
    pub wal: Option<MemberLog<'s>>,
    pub reading: &'s member::Options,
    pub limits: Limits,
    pub progress: &'s dyn Progress,
}

/// What to save of the db, and whether the WAL continues from it.
pub(crate) struct Surveyed<'s> {
    pub plan: Plan<'s>,
    /// The options of that plan.
    pub wanted: salvage::Options,
    pub log: Option<Result<Connected<'s>, Apart>>,
}

/// A db that has records which only the WAL still had.
pub(crate) enum FromWal {
    /// The WAL has every entry since the first, and replaces the db.
    Rebuilt { db: Source, replay: Box<replay::Report> },
    /// The WAL fills holes of the db.
    Filled(Box<Filled>),
}

impl<'s> Salvage<'s> {
    /// Surveys the db and decides what to save of it.
    pub fn survey(&self, include_freed: bool) -> Result<Surveyed<'s>, Error> {
        let survey = Survey::read(self.image.database(), self.progress);
        let survey = survey.map_err(|error| self.name(error))?;
        let log = self.wal.map(|wal| wal.connect(&survey, self.limits)).transpose()?;
        let wanted = salvage::Options {
            include_freed,
            log_follows: matches!(log, Some(Ok(_))),
            entries_after: log.iter().flatten().map(Connected::entries_after).sum(),
            zeros: self.zeros(),
            limits: self.limits,
        };
        let plan = Plan::new(survey, wanted, self.progress).map_err(|error| self.name(error))?;
        Ok(Surveyed { plan, wanted, log })
    }

    fn zeros(&self) -> Zeros {
        if self.input.unpacked().is_some_and(|unpacked| unpacked.checked.has_loss) {
            return Zeros::Holes;
        }
        match self.image.trailer() {
            Trailer::Present(digest) if digest == self.image.digest() => Zeros::Data,
            Trailer::Present(_) => Zeros::Holes,
            _ => Zeros::Unknown,
        }
    }

    /// Looks in the WAL for the records that the `saved` db lacks, according to its `report`. `log` comes from the survey.
    pub fn lost_records(
        &self,
        saved: &[u8],
        report: &Report,
        log: Option<&Result<Connected<'_>, Apart>>,
    ) -> Result<Option<FromWal>, Error> {
        let Some(wal) = self.wal.filter(|_| !report.keys_are_whole()) else { return Ok(None) };
        if let Some(opened) = rebuilt(self, saved, report)?
            && let Some(replay) = opened.report().cloned()
        {
            return Ok(Some(FromWal::Rebuilt {
                db: opened.into_source(),
                replay: Box::new(replay),
            }));
        }
        let lacks_index = matches!(log, Some(Err(Apart::IndexLost)));
        Ok(Filled::of(self, wal, lacks_index)?.map(|filled| FromWal::Filled(Box::new(filled))))
    }

    /// Adds the input's path to an error of the salvage. If the input is another kind of file, says which.
    pub fn name(&self, error: salvage::Error) -> Error {
        match error {
            salvage::Error::Interrupted(interrupted) => interrupted.into(),
            salvage::Error::Bolt(error) => self.input.explain(error),
            error => Error::new(error).at(&self.input.located().path),
        }
    }
}
