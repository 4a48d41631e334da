//! What every other folder builds on: bytes, files, progress and findings. Nothing here knows a file format.

pub(crate) mod collections;
pub mod crc32c;
pub mod edited;
pub mod finding;
pub mod ids;
pub mod large_file;
pub mod limits;
pub(crate) mod memory_watch;
pub(crate) mod os;
pub(crate) mod page_cache;
pub(crate) mod parallel;
pub mod progress;
pub mod raw;
pub(crate) mod sha256;
pub mod shell;
pub mod source;
pub mod staging;
pub mod text;
pub mod time;
pub mod url;
