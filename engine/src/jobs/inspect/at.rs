//! Finds the revision that was current at a point in time.
//!
//! A db does not record when a revision was written, so usually only a range is known: one revision
//! was *certainly* written by the time, and later ones were *possibly* written by then. A
//! [`Moment`] is the revision or the time that the user requests.
//!
//! Start at [`select`], which decides what a moment means for any input. The jobs call it
//! themselves if [`Options::moment`] is set.

mod resolve;
mod selection;
mod since;
mod state;

pub(crate) use resolve::{Reach, resolve};
pub(crate) use selection::select_as;
pub use selection::{Selected, select, select_past, select_until};
pub(crate) use since::Since;
pub(crate) use state::{options_for_unversioned, require_within_newest};

use std::path::Path;

use crate::{
    base::finding::{Code, Finding, Place},
    base::{progress::Progress, time::Time},
    error::{Cause, Error, Hint},
    input::clock::{Bounds, Clock},
    input::member::{Moment, NeededContent, Options},
    jobs::{Answered, Input, ask},
    keyspace::mvcc::KeySpace,
};

/// The latest revision at a time, and how certain it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct At {
    /// The chosen revision: `possible` for [`at`], and `certain` for [`before`].
    pub revision: i64,
    /// When this revision was written.
    pub written: Bounds,
    /// The newest revision that was certainly written by that time. The revisions between it and
    /// `possible` may be later.
    pub certain: Option<i64>,
    /// The newest revision that may have been written by that time.
    pub possible: i64,
    /// The next revision and when it was written, or `None` if `revision` is the newest.
    pub next: Option<(i64, Bounds)>,
}

impl At {
    /// Returns a warning for each reason why this revision may not be exactly the state at `time`.
    pub fn findings(&self, time: Time) -> Vec<Finding> {
        let Self { revision, certain, possible, .. } = *self;
        let uncertain = (certain != Some(possible)).then(|| {
            let first = certain.map_or(1, |certain| certain.saturating_add(1));
            let message = format!("using revision {revision} for {time}, but it is unknown whether revisions {first} to {possible} were written before or after that time");
            Finding::warning(Code::MomentUncertain, Place::File, message)
        });
        let ends_early = self.next.is_none().then(|| {
            let message = format!("the input ends at revision {revision} and may not contain every write made before {time}");
            Finding::warning(Code::MomentNotReached, Place::File, message)
        });
        uncertain.into_iter().chain(ends_early).collect()
    }
}

/// Finds the newest revision that may have been written by `time`.
///
/// # Errors
/// If the input cannot be read, a page or record is damaged, or the revision at `time` is compacted
/// or unknown.
pub fn at(
    path: &Path,
    reading: &Options,
    time: Time,
    progress: &dyn Progress,
) -> Result<Answered<At>, Error> {
    let reading = Options {
        moment: Some(Moment::At(time)),
        ..reading.with_needed_content(NeededContent::Records).following_moment()
    };
    ask(path, &reading, progress, |input| choose(input, time, RevisionChoice::Possible, progress))
}

/// Finds the newest revision that was certainly written before `time`. It has no write of `time` or
/// later, but may lack earlier ones.
///
/// # Errors
/// As [`at`], and if no revision that is left is known to be that old.
pub fn before(
    path: &Path,
    reading: &Options,
    time: Time,
    progress: &dyn Progress,
) -> Result<Answered<At>, Error> {
    let reading = Options {
        moment: Some(Moment::Before(time)),
        ..reading.with_needed_content(NeededContent::Records).following_moment()
    };
    ask(path, &reading, progress, |input| choose(input, time, RevisionChoice::Certain, progress))
}

/// Which revision to choose if the timing information leaves a range of candidates.
#[derive(Clone, Copy)]
pub(crate) enum RevisionChoice {
    /// The newest revision that may have been written by the time.
    Possible,
    /// The newest revision that was certainly written by the time.
    Certain,
    /// Like `Certain`, but falls back to the oldest revision that compaction has left.
    Earliest,
}

/// Chooses the revision of `input` for `time`. The evidence comes from its [`Clock`], from the
/// times that a continuous archive has measured, and from the file names of delta snapshots.
pub(crate) fn choose(
    input: &Input,
    time: Time,
    wanted: RevisionChoice,
    progress: &dyn Progress,
) -> Result<At, Error> {
    let refusal = |cause| Error::new(cause).at(&input.located().path);
    let space = input.key_space(progress)?;
    let clock = Clock::shared(input, progress)?;
    let has_wal = input.wal().is_some_and(|wal| wal.first_index.is_some());
    let (oldest, newest) = (space.compact_revision().max(1), space.current_revision());

    let archived = input.position_in_wal_archive().filter(
        |it| matches!(it.requested_point_in_time, Some(Moment::At(requested) | Moment::Before(requested)) if requested == time),
    );
    if let Some(archived) = archived.filter(|it| it.revision == newest) {
        let (revision, certain) = (newest, Some(archived.last_revision_written_by(time)));
        return Ok(At {
            revision,
            written: clock.written(revision),
            certain,
            possible: revision,
            next: None,
        });
    }

    // The times of an archive are measured, so only the WAL after it is in doubt.
    let measured = archived.map(|archived| archived.last_revision_written_by(time));
    let possible =
        clock.newest_by(time).unwrap_or(newest).max(measured.unwrap_or(i64::MIN)).min(newest);
    if possible < oldest {
        let error = refusal(too_early_error(&space, &clock, time));
        let may_be_in_wal = has_wal && space.compact_revision() > 0;
        return Err(if may_be_in_wal { error.hint(Hint::Past) } else { error });
    }

    let from_file_names = input
        .file_name_times
        .iter()
        .filter(|file| file.written_by <= time)
        .map(|file| file.revision)
        .max();
    // A file name only shows that a revision is early enough. It rules out no later revision, so it
    // is no evidence for the newest possible one.
    let from_file_names = from_file_names.filter(|_| !matches!(wanted, RevisionChoice::Possible));
    let certain = clock
        .known_by(time)
        .max(measured)
        .max(from_file_names)
        .map(|certain| certain.min(possible));
    if clock.written(possible).not_before.is_none() && certain.is_none() {
        let message = format!(
            "cannot determine the revision at {time} because the file does not contain enough timing information"
        );
        let error = refusal(Cause::Option(message.into()));
        return Err(if input.is_wal_only() { error.hint(Hint::PastVersions) } else { error });
    }

    let revision = match wanted {
        RevisionChoice::Possible => possible,
        RevisionChoice::Earliest => certain.unwrap_or(oldest).max(oldest),
        RevisionChoice::Certain => certain.filter(|certain| *certain >= oldest).ok_or_else(|| {
            let message = format!(
                "no revision in the file is known to have been written before {time}: revisions {oldest} to {possible} may be earlier or later than that time. Review the changes in those revisions and specify a revision number"
            );
            refusal(Cause::Option(message.into()))
        })?,
    };
    let next = (revision < newest).then(|| revision.saturating_add(1));
    let next = next.map(|next| (next, clock.written(next)));
    Ok(At { revision, written: clock.written(revision), certain, possible, next })
}

/// Explains why no revision is as old as `time`: the history is compacted, or begins later.
fn too_early_error(space: &KeySpace<'_>, clock: &Clock, time: Time) -> Cause {
    let compacted = space.compact_revision();
    let written = clock.written(compacted.max(1)).not_before;
    let written = written.map_or("later".to_owned(), |bound| format!("at {} or later", bound.time));
    let message = if compacted > 0 {
        format!(
            "no revision from {time} is still available: the history is compacted to revision {compacted}, written {written}"
        )
    } else {
        format!("there was no revision at {time}: the first revision was written {written}")
    };
    Cause::Option(message.into())
}
