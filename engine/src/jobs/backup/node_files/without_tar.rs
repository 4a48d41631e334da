//! Stands in for `packed` in a build without the features `archives` and `zstd`.

use std::io;

use super::NodeFiles;
use crate::base::time::Time;

pub(super) const IS_BUILT: bool = false;
const NOT_BUILT: &str =
    "certificate and configuration bundles require a build with the `archives` and `zstd` features";

pub(super) fn pack(_: &NodeFiles, _: Time) -> io::Result<Vec<u8>> {
    Err(io::Error::other(NOT_BUILT))
}

pub(super) fn unpack(_: &[u8]) -> io::Result<Result<NodeFiles, String>> {
    Ok(Err(NOT_BUILT.to_owned()))
}
