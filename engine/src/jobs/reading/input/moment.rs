//! Refuses [`Options::moment`] for the jobs that do not follow it.

use super::Input;
use crate::{error::Error, input::member::Options};

impl Input {
    /// Whether this is a continuous archive that was replayed only up to the requested moment.
    /// Any other input is opened with all its revisions.
    pub(crate) fn ends_at_moment(&self) -> bool {
        self.position_in_wal_archive().is_some_and(|it| it.requested_point_in_time.is_some())
            && self.wal_replay().is_none_or(|report| report.applied == 0)
    }

    /// Says which keys the answer is about. A gap of a continuous archive at the requested time then
    /// does not count, unless one of these keys may have been written in it.
    pub(crate) fn limit_answer_to(&self, is_requested: impl Fn(&[u8]) -> bool) {
        if let Some(position) = self.position_in_wal_archive() {
            self.is_outside_gap.get_or_init(|| !position.undated_writes.may_concern(is_requested));
        }
    }

    #[cfg(feature = "kube")]
    pub(crate) fn has_undated_writes(&self) -> bool {
        self.position_in_wal_archive().is_some_and(|it| !it.undated_writes.is_empty())
    }

    pub(crate) fn is_answer_outside_gap(&self) -> bool {
        self.is_outside_gap.get() == Some(&true)
    }

    /// Refuses a requested moment if the job would ignore it, and so answer with later data.
    pub(crate) fn require_moment_followed(&self, reading: &Options) -> Result<(), Error> {
        if reading.job.follows_moment || self.ends_at_moment() {
            return Ok(());
        }
        refuse_moment(reading).map_err(|error| error.at(&self.located().path))
    }
}

/// Fails if `reading` has a moment. A job that describes whole files calls this, because it
/// cannot go back to an earlier state.
pub(crate) fn refuse_moment(reading: &Options) -> Result<(), Error> {
    match reading.moment {
        Some(_) => Err(Error::refusal(
            "this job cannot be limited to a revision or a time: run it, or open its `Reader`, without `member::Options::moment`",
        )),
        None => Ok(()),
    }
}
