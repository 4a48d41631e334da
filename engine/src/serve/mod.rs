//! Answers the requests of etcd's v3 API from a member's files instead of a running member.
//!
//! [`Served`] owns the opened files and an index of all versions of all keys, and can be shared
//! between threads. It has a method for each request, which returns the same errors, order and
//! counts as etcd 3.6. If it accepts writes, it keeps them in memory; the files never change. If
//! the users and roles of the store are enforced, [`access`] decides who may send a request. This
//! module knows nothing about gRPC, and never waits for anything but the disk.
//!
//! Start reading at [`Served`], then at `state`, which combines the files with the writes.

pub mod access;
mod auth;
mod changes;
mod cluster;
mod counts;
mod error;
mod leases;
mod maintenance;
mod overlap;
mod range;
mod served;
mod state;
mod txn;
mod watch;
mod write;

pub use error::Error;
pub use maintenance::VERSION;
pub use served::Served;
pub use watch::{Batch, Watched};
