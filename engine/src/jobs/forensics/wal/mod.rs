//! Lists the records of a member's WAL.
//!
//! Start reading at [`wal()`]. `files` finds and opens the segments, `record` decodes records, and `request` describes
//! the requests in entries.

mod files;
mod list;
mod record;
mod request;

pub use list::{Head, Options, wal, wal_with};
pub use record::{Line, Mark, MarkType, Record, TYPES};
