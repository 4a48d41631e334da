//! A released way to verify, with its released type of error.
#![expect(deprecated, reason = "deprecated items use each other")]

use std::fs::File;

use super::{Image, Verification, verify_spilling};
use crate::{
    base::{limits::Limits, progress::Progress},
    formats::bolt::{self, ReadError},
};

/// Like [`verify`](super::verify()). If there is a `scratch` file, memory use does not grow with the number of keys.
/// The file is overwritten with 28 bytes per record. If that fails, the check works without it.
///
/// # Errors
/// If it is not a bbolt file, both metas are damaged, or the work was interrupted.
#[deprecated(note = "use `verify`, or `jobs::verify` for a path")]
pub fn verify_with_scratch(
    image: &Image<'_>,
    limits: Limits,
    scratch: Option<&File>,
    progress: &dyn Progress,
) -> Result<Verification, bolt::Error> {
    verify_spilling(image, limits, scratch, progress).map_err(|error| match error {
        ReadError::Bolt(error) => error,
        ReadError::Interrupted(_) => bolt::Error::Interrupted,
    })
}
