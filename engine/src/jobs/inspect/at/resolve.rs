//! Turns the moment of a job's options into the revision that the job reads.

use std::path::Path;

use super::{Selected, select, select_past, select_until};
use crate::{
    base::progress::Progress,
    error::Error,
    input::member::{Moment, Options},
};

/// How far back a job can read.
#[derive(Clone, Copy)]
pub(crate) enum Reach {
    /// The job reads back to the last compaction.
    Db,
    /// The job reads the state at one revision. If the flag is set, that revision may lie as far
    /// back as the beginning of the WAL.
    StateInWal(bool),
    /// The job lists changes up to a revision. The flag means the same as for `StateInWal`.
    ChangesInWal(bool),
}

/// Returns the options and the revision with which a job follows [`Options::moment`]. Its own
/// `revision` takes precedence, unless that is 0.
///
/// Only these options let [`ask`](crate::jobs::ask) accept a moment, so they must not be passed to
/// a job that does not read the returned revision.
pub(crate) fn resolve(
    path: &Path,
    reading: &Options,
    revision: i64,
    reach: Reach,
    progress: &dyn Progress,
) -> Result<(Options, i64), Error> {
    let Some(moment) = reading.moment.filter(|_| revision == 0) else {
        return Ok((reading.following_moment(), revision));
    };
    if reading.job.selected_moment == Some(moment) {
        // A time remains only for a continuous archive, which is opened at that time.
        let revision = if let Moment::Revision(revision) = moment { revision } else { 0 };
        return Ok((reading.following_moment(), revision));
    }

    let Selected { reading, revision, .. } = match reach {
        Reach::StateInWal(true) => select_past(path, reading, moment, progress)?,
        Reach::ChangesInWal(true) => select_until(path, reading, moment, progress)?,
        _ => select(path, reading, moment, progress)?,
    };
    Ok((reading.following_moment(), revision))
}
