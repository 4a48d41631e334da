//! Provides what every other layer builds on: bytes, files, progress and findings. Nothing here
//! knows a file format.

pub(crate) mod crc32c;
pub(crate) mod edited;
pub mod finding;
pub mod ids;
pub(crate) mod large_file;
pub mod limits;
pub(crate) mod memory_watch;
pub(crate) mod os;
pub(crate) mod page_cache;
pub(crate) mod parallel;
pub mod progress;
pub(crate) mod raw;
pub(crate) mod sha256;
pub(crate) mod shell;
pub(crate) mod source;
pub(crate) mod staging;
pub(crate) mod text;
pub mod time;
pub(crate) mod url;
