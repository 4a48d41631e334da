//! Shows the pages of any bbolt file, even a damaged one: all pages, a single page, or those of
//! each bucket.
//!
//! These jobs ignore the WAL. Start reading at `map`, which determines how each page is used.

mod buckets;
mod content;
mod elements;
mod list;
mod map;

pub use buckets::{Bucket, Buckets, buckets};
pub use content::{ActiveMeta, PageContent, page};
pub use elements::{Element, StoredRecord};
pub use list::{Page, pages};
pub use map::{FilePages, Problem, WithinBucket};
