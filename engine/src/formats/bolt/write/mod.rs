//! Writes a new bbolt file in one pass, from sorted entries.
//!
//! Start at [`Writer`]: open a bucket, add its entries in key order, then open the next bucket.
//! Full pages are written immediately, in the order of their ids. Only one page per tree level
//! stays in memory, so memory use does not grow with the file. [`Writer::finish`] returns a file
//! without metas, which no reader accepts as a database. Sync it, then call [`Unsealed::seal`] to
//! write the metas.
//!
//! bbolt's own writer panics on some input: empty keys, keys out of order, and keys, values and
//! pages that are too long. Here these are errors ([`WriteError`]). Every branch page has at least
//! two children, because bbolt's rebalancing asserts that. Unused space is zeroed, so no old memory
//! gets into the file.

mod error;
mod estimate;
mod finish;
mod node;
mod options;
mod output;
mod tree;
mod writer;

pub use error::{BucketName, WriteError};
pub use estimate::{Estimate, Estimated, Style};
pub use finish::{Summary, Unsealed, meta_page};
pub use options::{BucketOptions, Fill, FreelistKind, Options, PageSize};
pub use writer::{BucketWriter, Writer};

pub(crate) use node::Reserved;

pub(super) use finish::sealing_metas;
pub(super) use output::Output;
pub(super) use tree::Tree;
pub(super) use writer::bucket_value;
