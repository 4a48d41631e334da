//! Opens backups that are compressed, encrypted or in an archive, or that come from standard input
//! or an object store.
//!
//! An [`Archive`] is recognised by its content. [`Archive::container`] reads our own compressed
//! snapshots at random. [`Archive::unpack`] writes the backup in any archive to unnamed temporary
//! files, which the modules above read like all others: `walk` removes the layers, and `contents`
//! chooses among the files inside. This module does not know what the records of a database mean.
//!
//! These terms recur:
//!
//! - A *layer* is one wrapping of a file: compression, encryption, tar, zip or damage in transit.
//! - An *entry* is a file in a tar or zip archive.
//! - The *head* of a file is its first bytes, by which its format is recognised.
//! - A *series* is a backup of many files: a continuous archive, or full snapshots and deltas.
//! - *Stored* bytes are those of the file itself, and *plain* bytes are those that it unpacks to.

#[cfg(feature = "age")]
mod age_header;
mod bounds;
mod compression;
mod contents;
#[cfg(feature = "age")]
mod decrypted;
#[cfg(feature = "deflate")]
mod entries;
mod error;
mod extent;
mod extract;
mod features;
mod folder;
mod hashing;
mod holds;
#[cfg_attr(not(feature = "age"), path = "without_age.rs")]
mod keys;
mod member;
mod names;
mod open;
mod pipe;
mod plaintext;
mod series;
mod spool;
mod stores;
mod stream;
mod transit;
mod tree;
mod unapplied;
mod unpacking;
mod walk;
#[cfg(feature = "age")]
mod work_factor;

pub use compression::decompressing;
pub use error::Error;
pub(crate) use folder::{FolderListing, Listed};
pub(crate) use holds::{FORMAT_DETECTION_BYTES, Holds};
pub use keys::{Identities, Recipients};
pub(crate) use member::PackedMember;
pub use names::has_packed_extension;
pub(crate) use names::{has_backup_extension, inner_extension};
pub(crate) use open::decompress;
pub use open::{Archive, Unpacked};
pub(crate) use plaintext::TempFilePolicy;
pub(crate) use series::PackedMultiFileBackup;
pub use spool::Spool;
pub(crate) use spool::has_spare_room;
pub use stores::{Stored, Stores, Upload, is_url};
pub use stream::is_database;
pub(crate) use stream::{Cursor, is_armoured, is_encrypted, is_json, public_label};
pub(crate) use tree::PackedTree;
pub(crate) use unapplied::{UnappliedSource, UnappliedSourceKind};
pub use unpacking::{Unpacking, is_file};
pub(crate) use unpacking::{is_local, real_path};
