//! Reads the entries of tar and zip archives.

#[cfg(feature = "archives")]
mod sparse;
#[cfg(feature = "archives")]
mod tar;
mod zip;

#[cfg(feature = "archives")]
pub(super) use tar::{skip_tar, tar};
pub(super) use zip::{skip_zip, zip};
