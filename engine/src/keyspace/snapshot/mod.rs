//! Reads, verifies and writes etcd's snapshot files.
//!
//! A snapshot is a database followed by its SHA-256. The format has no magic number and no version:
//! it consists of `high water mark × page size` bytes of database and 32 bytes of digest. A db file
//! that was copied from a data dir has no digest, so only its structure can be verified.

mod causes;
mod checks;
mod compact;
mod error;
mod marks;
mod original;
mod repairs;
mod save;
mod status;
mod trailer;
mod verify;

pub use crate::base::sha256::{Digest, Instructions};
pub use checks::{Check, CheckStatus, Verification};
pub(crate) use checks::{RECORD_CHECKS, Statuses};
pub use compact::{Compacted, Form, append_digest, compact_file, compact_stream};
pub(crate) use compact::{rewrite_to_file, rewrite_to_stream};
pub use error::Error;
pub(crate) use original::FullSnapshotFacts;
pub(crate) use repairs::accept_repairs;
pub use save::{Saved, write};
pub use save::{carried_digest, length, save_file};
pub(crate) use save::{copy, copy_to_file, meta_and_data_pages, write_file};
pub(crate) use status::status_and_index;
pub use status::{Status, status};
pub(crate) use trailer::TRAILER;
pub use trailer::{Image, Trailer};
pub use verify::{Depth, verify};
pub(crate) use verify::{has_right_digest, pages_detail, verify_records, verify_with_read_passes};
