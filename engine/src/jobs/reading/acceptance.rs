//! Refuses a result that is not complete, unless the caller has accepted that.

use super::{input::Input, state::StateRead};
use crate::{
    base::finding::{Consequence, Finding, Integrity},
    error::{Cause, Error, Hint},
    input::member::Options,
};

const NOTHING_WRITTEN: &str = "nothing was written";

impl Input {
    /// Fails if `state`, which describes this input, is not complete, and `reading` neither accepts
    /// a loss nor asks for a salvage.
    pub(crate) fn require_acceptable(
        &self,
        state: &StateRead,
        reading: &Options,
    ) -> Result<(), Error> {
        let refusal = match state.require_acceptable(reading) {
            Err(refusal) => refusal,
            accepted => return accepted,
        };
        // These errors say how to read the intact part.
        if let Some(damage) = self.known_checksum_damage() {
            return Err(loss_error(damage).at(&state.path).hint(Hint::SkipHashCheck));
        }
        if state.lacking.as_ref().is_none_or(|lacking| !lacking.0.bridged) {
            self.require_all_entries()?;
        }
        self.require_end_of_wal(reading)?;
        Err(refusal)
    }

    /// Fails if a copy of this input would not be complete, unless `reading` accepts a loss.
    pub(crate) fn require_acceptable_copy(&self, reading: &Options) -> Result<(), Error> {
        StateRead::of_copied(self, reading).require_acceptable_copy(reading)
    }

    /// Fails if the data may be from another point in time, even if `reading` accepts a loss. This
    /// is for keys that go into a running cluster, where a warning comes too late.
    pub(crate) fn require_certain_moment(&self, reading: &Options) -> Result<(), Error> {
        let state = StateRead::of(self, reading);
        let gap =
            state.counted_findings().find(|it| it.has_consequence(Consequence::OtherPointInTime));
        gap.map_or(Ok(()), |gap| {
            Err(loss_error(gap).at(&state.path).with_message_prefix(NOTHING_WRITTEN))
        })
    }
}

impl StateRead {
    /// Returns the first finding that keeps the data from being complete.
    pub(crate) fn first_loss(&self) -> Option<&Finding> {
        self.counted_findings().find(|finding| !Integrity::of([*finding]).is_complete())
    }

    /// Like [`Input::require_acceptable`], for a caller that has closed the input.
    pub(crate) fn require_acceptable(&self, reading: &Options) -> Result<(), Error> {
        match self.first_loss() {
            Some(loss) if !reading.accepts_loss() => Err(loss_error(loss).at(&self.path)),
            _ => Ok(()),
        }
    }

    /// Like [`StateRead::require_acceptable`], for a job that has not begun to write.
    pub(crate) fn require_acceptable_copy(&self, reading: &Options) -> Result<(), Error> {
        let accepted = self.require_acceptable(&reading.without_salvage());
        accepted.map_err(|error| error.with_message_prefix(NOTHING_WRITTEN))
    }
}

/// Returns the error for a result that `finding` keeps from being complete.
fn loss_error(finding: &Finding) -> Error {
    let hint = if finding.has_consequence(Consequence::OtherPointInTime) {
        Hint::ChooseRevision
    } else if finding.has_consequence(Consequence::DamagedFile) {
        Hint::VerifyAndSalvage
    } else {
        Hint::AcceptLoss
    };
    Error::new(Cause::Loss(finding.clone())).hint(hint)
}
