//! The archiver's decisions, as functions of names and times. Nothing here reads a clock, a file or
//! the member.

pub(super) mod due;
pub(super) mod expiry;
pub(super) mod lock;
pub(super) mod merge;
