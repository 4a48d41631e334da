//! Does a dry run of salvage on a damaged file.

use std::io::{self, Seek, SeekFrom, Write};

use crate::{
    base::progress::Progress,
    error::Error,
    forensics::salvage::{self, Options, Plan, Report, Survey},
    input::member::Opened,
};

/// A writer that discards all bytes. Salvage completes its report only while it writes.
#[derive(Default)]
struct Nowhere {
    at: u64,
    len: u64,
}

impl Write for Nowhere {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.at = self.at.saturating_add(bytes.len() as u64);
        self.len = self.len.max(self.at);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for Nowhere {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let at = match to {
            SeekFrom::Start(at) => Some(at),
            SeekFrom::End(by) => self.len.checked_add_signed(by),
            SeekFrom::Current(by) => self.at.checked_add_signed(by),
        };
        self.at = at.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.at)
    }
}

/// Returns the report of salvaging `input`, or `None` if no part of a key space is recognised.
pub(super) fn try_out(input: &Opened, progress: &dyn Progress) -> Result<Option<Report>, Error> {
    let try_out = || {
        let survey = Survey::read(input.image().database(), progress)?;
        let plan = Plan::new(survey, Options::default(), progress)?;
        let (_never_sealed, report) = plan.write(Nowhere::default(), progress)?;
        Ok(report)
    };
    match try_out() {
        Err(salvage::Error::Interrupted(interrupted)) => Err(interrupted.into()),
        tried => Ok(tried.ok()),
    }
}
