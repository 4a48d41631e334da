//! Reads, checks and writes the bbolt file format. This module knows nothing about etcd.
//!
//! A file is an array of pages of equal size. The first two are metas, and [`meta::choose`] chooses
//! one of them. The meta refers to the root bucket, which contains all other buckets. Start at
//! [`Db`]: it opens a file and returns checked pages and the root [`Bucket`]. [`Bucket::items`]
//! iterates in key order, and [`Bucket::subtrees`] splits a bucket for parallel work. [`check`]
//! checks the whole file and reports every finding in bbolt's words.
//!
//! Validation happens in steps. Opening the file validates the meta. Reading a page validates its
//! id, type and length. Reading an element validates its bounds. Only [`check`] verifies the order
//! of keys, that each page is referenced once, and the freelist. Nothing here can panic, loop
//! forever, or allocate more than the size of the file.

pub mod bucket;
pub mod check;
pub mod db;
mod error;
pub(crate) mod free_runs;
pub mod freelist;
pub mod layout;
pub mod map;
pub mod meta;
pub mod page;
pub mod page_set;
pub mod patch;
mod read_ahead;
pub mod salvage;
pub mod walk;
pub mod write;

pub use crate::base::{
    page_cache::{Others, Passes},
    raw::Raw,
};
pub use bucket::Bucket;
pub use db::Db;
pub(crate) use error::from_read_error;
pub use error::{Error, ReadError};
pub use page::{Item, Leaf, PageId, TxId};
