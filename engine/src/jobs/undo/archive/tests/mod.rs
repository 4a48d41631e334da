//! Runs whole archivers without a server, a thread or a real clock, and reads their archive as a user would.
//!
//! The danger: a clock, a second writer or another cluster makes the archiver remove or misdate what somebody needs.

mod bed;
mod cases;
mod cluster;
mod store;
mod year;

const SECOND: i64 = 1000;
const HOUR: i64 = 3600 * SECOND;
const DAY: i64 = 24 * HOUR;
