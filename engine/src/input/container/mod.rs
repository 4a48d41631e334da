//! The compressed snapshot: a zstd file in the seekable format, with a manifest, checksums and an
//! index of keys.
//!
//! `zstd -d` turns it back into the snapshot. `docs/container.md` describes the format. This module
//! treats the snapshot as pages of bytes; the caller says where the keys are.
//!
//! A *chunk* is a zstd frame with about 1 MiB of the snapshot. A *section* is a skippable frame
//! with our own data. *Stored* bytes are those of the file, and *plain* bytes are those of the
//! snapshot.
//!
//! Start at [`write`](fn@write) and [`Container`].

mod check;
mod frames;
mod index;
mod layout;
mod manifest;
mod memory;
mod order;
mod pass;
mod read;
mod spooled;
mod window;
mod write;
#[cfg_attr(not(feature = "zstd"), path = "without_zstd.rs")]
pub(crate) mod zstd;

pub use check::Checked;
pub use index::Entry;
pub use manifest::{Facts, Manifest};
pub(crate) use read::is_container;
pub use read::{Container, ReadAt};
pub(crate) use spooled::SpooledChunks;
pub(crate) use window::Window;
pub use write::{Contents, DEFAULT_LEVEL, Written, write};
pub(crate) use write::{KnownSha256, write_hashed};
