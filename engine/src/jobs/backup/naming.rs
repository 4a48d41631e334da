//! Generates an unused name for a snapshot in a folder that other runs write to as well.

use std::{
    error::Error as _,
    io::{
        self,
        ErrorKind::{AlreadyExists, NotFound},
    },
    iter::successors,
    time::Duration,
};

use super::save::{SaveJob, Saved, Unpublished};
use crate::{
    base::ids::ClusterId,
    base::time::Time,
    error::Error,
    input::archive::{self, is_url},
    input::shelf::{GeneratedName, Suspect},
    jobs::Input,
};

impl SaveJob<'_> {
    pub(super) fn generate_file_name(
        &self,
        input: &Input,
        time: Time,
        cluster: ClusterId,
        suspect: Option<Suspect>,
    ) -> Result<GeneratedName, Error> {
        let is_encrypted = self.options.packing.recipients.is_some();
        Ok(GeneratedName {
            time,
            cluster,
            revision: input.revisions()?.current,
            suspect,
            is_repaired: input.is_repaired(self.progress),
            is_encrypted,
        })
    }

    /// Returns a job that writes the file `name` in this job's output directory.
    pub(super) fn with_file_name(&self, name: GeneratedName) -> Result<Self, Error> {
        let out = self.destination.output.path.join(name.to_string());
        Ok(Self { suspect: name.suspect, ..Self::new(&[], &out, self.options, self.progress)? })
    }

    /// Calls `write` to save the snapshot as `name`. While that name is taken, its time is advanced
    /// by a second, because the other file may be encrypted to another key, or have the files of
    /// another node beside it. The manifest keeps the real time.
    pub(super) fn write_under_unused_name<'i>(
        &self,
        mut name: GeneratedName,
        write: impl Fn(&Self, Time) -> Result<Unpublished<'i>, Error>,
    ) -> Result<Saved, Error> {
        let (dir, taken_at) = (&self.destination.output.path, name.time);
        while name.is_redated_from(taken_at) || name.time == taken_at {
            let path = dir.join(name.to_string());
            let is_in_store = || {
                is_url(&path)
                    && matches!(self.options.reading.unpacking.file_metadata(&path), Ok(Some(_)))
            };
            let is_in_directory = !is_url(&path) && path.symlink_metadata().is_ok();
            match (!is_in_directory).then(|| self.with_file_name(name)) {
                None => {}
                Some(Ok(job)) if job.destination.output.replaced => {}
                // Another run took the name, and a third one pruned that file while it was
                // examined.
                Some(Err(error)) if has_io_cause(&error, NotFound) && dir.is_dir() => {}
                Some(job) => match job.and_then(|job| job.publish_new(write(&job, taken_at)?)) {
                    // Another run was faster.
                    Err(error) if has_io_cause(&error, AlreadyExists) || is_in_store() => {}
                    written => return written,
                },
            }
            name.time = name.time.plus(Duration::from_secs(1));
        }
        let message = "other backups of this revision have taken all names for the next two minutes, so nothing was written: run the command again later";
        Err(Error::refusal(message).at(dir))
    }
}

/// Whether `error` was caused by an I/O error of this `kind`, locally or in an object store.
fn has_io_cause(error: &Error, kind: io::ErrorKind) -> bool {
    let cause = match error.archive() {
        Some(archive::Error::Io(error) | archive::Error::Store(error)) => Some(error),
        _ => successors(error.source(), |it| (*it).source()).find_map(|it| it.downcast_ref()),
    };
    cause.is_some_and(|it| it.kind() == kind)
}
