//! Opens backups that are compressed or encrypted, or that come from standard input or an object store.
//!
//! An [`Archive`] is recognised by its content. [`Archive::container`] reads our own compressed snapshots at random.
//! [`Archive::unpack`] writes any archive to an unnamed temporary file, which the modules above read like every other
//! file. This module does not know what is in a database.

mod error;
mod hashing;
#[cfg_attr(not(feature = "age"), path = "without_age.rs")]
mod keys;
mod open;
mod spool;
mod stores;
mod stream;

pub use error::Error;
pub use keys::{Identities, Recipients};
pub use open::{Archive, Unpacked, Unpacking, is_archive, is_file};
pub(crate) use open::{decompress, is_local};
pub use spool::Spool;
pub use stores::{Stored, Stores, Upload, is_url};
pub use stream::is_database;
