//! The released way to write and publish a restore in one call.
#![expect(deprecated, reason = "deprecated items use each other")]

use std::io;

use super::{Error, Outcome, Prepared};
use crate::{base::progress::Progress, formats::bolt};

impl Prepared<'_> {
    /// Writes the data dirs. Calls `check_input_unchanged` before they get their names.
    ///
    /// # Errors
    /// Those of `write` and `publish`; [`Error::Unsettled`] with the error of
    /// `check_input_unchanged`; [`Error::Bolt`] if the caller stopped the operation. Nothing was
    /// then created at any target.
    #[deprecated(note = "call `write`, check the source, and call `Written::publish`")]
    pub fn execute(
        &self,
        progress: &dyn Progress,
        check_input_unchanged: impl FnOnce() -> io::Result<()>,
    ) -> Result<Outcome, Error> {
        let published = self.write(progress).and_then(|written| {
            check_input_unchanged().map_err(Error::Unsettled)?;
            written.publish(progress)
        });
        published.map_err(|error| match error {
            Error::Interrupted(_) => bolt::Error::Interrupted.into(),
            error => error,
        })
    }
}
