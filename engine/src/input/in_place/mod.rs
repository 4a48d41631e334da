//! Reads a compressed snapshot without unpacking it.
//!
//! The pages of a tree are scattered over the file, so following the tree would decompress a whole
//! chunk for each page. This module decompresses each chunk once instead (`scan`), and keeps a
//! `summary` of each page. It then follows and checks the `tree` in the summaries. The result is
//! the *outline*: a database with the same buckets and records, in which each value of the key
//! space is replaced by its place in the snapshot (`mvcc::abridged`). The modules above read it
//! like any other database, and pass the records whose values they need to [`ValueReader`].
//!
//! This module describes no damage. A file that gives any reason for doubt has no outline, and the
//! caller unpacks it.
//!
//! Start at [`StillCompressedDb::read`].

mod buffer;
mod build;
mod fill;
mod scan;
mod spool;
mod stop;
mod summaries;
mod summary;
mod tree;
mod values;
mod wanted;

pub(crate) use build::StillCompressedDb;
pub(crate) use values::{ValueReader, take_batch};
pub(crate) use wanted::{IntegrityLevel, StreamingScanNeeds, ValueAnnotator};
