//! What every other folder builds on: bytes, files, progress and findings. Nothing here knows a file format.

#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod crc32c;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod edited;
pub mod finding;
pub mod ids;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod large_file;
pub mod limits;
pub(crate) mod os;
pub(crate) mod page_cache;
pub mod progress;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod raw;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod shell;
pub mod source;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod staging;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod text;
pub mod time;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod url;
