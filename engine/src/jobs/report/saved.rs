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
struct NullWriter {
    position: u64,
    len: u64,
}

impl Write for NullWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.position = self.position.saturating_add(bytes.len() as u64);
        self.len = self.len.max(self.position);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for NullWriter {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::End(offset) => self.len.checked_add_signed(offset),
            SeekFrom::Current(offset) => self.position.checked_add_signed(offset),
        };
        self.position = position.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}

/// Returns the report of salvaging `input`, or `None` if no part of a key space is recognised.
pub(super) fn dry_run(input: &Opened, progress: &dyn Progress) -> Result<Option<Report>, Error> {
    let run_salvage = || {
        let survey = Survey::read(input.image().database(), progress)?;
        let plan = Plan::new(survey, Options::default(), progress)?;
        let (_never_sealed, report) = plan.write(NullWriter::default(), progress)?;
        Ok(report)
    };
    match run_salvage() {
        Err(salvage::Error::Interrupted(interrupted)) => Err(interrupted.into()),
        result => Ok(result.ok()),
    }
}
