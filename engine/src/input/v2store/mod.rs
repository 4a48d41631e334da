//! Reads the v2 store: the keys of etcd's v2 API, which are not in the db. This module knows
//! nothing about the v3 key space.
//!
//! Up to 3.5, every server keeps the v2 store in memory and writes it to its snapfiles as JSON.
//! After a restart, it applies the v2 requests that are in the log after the snapfile.
//! `V2Store::read` does the same. The store also contains the members and the cluster version,
//! below `/0`. Users' keys are below `/1`, and users and roles of the v2 API are below `/2`.
//!
//! Start at [`V2Store`]. `v2tree` implements the store's operations, and `apply` translates
//! requests into operations.

mod apply;
mod error;
mod read;
mod summary;

pub use crate::formats::v2tree::{json::NotAStore, refused::Refused};
pub use error::Error;
pub use read::{V2Key, V2Store};
pub use summary::Summary;
