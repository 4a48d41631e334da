//! Stands in for `packed` in a build without the features `archives` and `zstd`.

use std::io;

use super::NodeFiles;
use crate::base::time::Time;

pub(super) const IS_BUILT: bool = false;
const LACKING: &str =
    "certificate and configuration bundles require a build with the `archives` and `zstd` features";

pub(super) fn pack(_: &NodeFiles, _: Time) -> io::Result<Vec<u8>> {
    Err(io::Error::other(LACKING))
}

pub(super) fn unpack(_: &[u8]) -> io::Result<Result<NodeFiles, String>> {
    Ok(Err(LACKING.to_owned()))
}
