//! Lists the records of a member's WAL.
//!
//! Start reading at [`wal()`]. `files` finds and opens the segments, `record` decodes records, and
//! `request` describes the requests in entries. `member` opens the db, from which `wal_changes`
//! takes their outcomes.

mod files;
mod keys;
mod list;
mod member;
mod record;
mod request;

pub use list::{Head, Options, wal, wal_with};
pub use record::{Line, Mark, MarkType, Record, TYPES};

pub use crate::input::wal_changes::{Branch, Outcome};
