//! Salvages a damaged database: writes its readable records to a new one and reports what is lost.
//!
//! [`Survey::read`] finds the best available tree and follows it as far as it can be read. It tries
//! the newest meta, then the older one, then roots that it recognises by their content.
//! [`Plan::new`] looks for leaves that fill the gaps, and decides how far to trust each source.
//! [`Plan::write`] merges the sources in revision order into a new file and returns the [`Report`].
//!
//! This is safe because of three facts. First, a record of the bucket `key` never changes, so two
//! copies of a revision are either equal or one is damaged. Second, records are added in revision
//! order and only removed by compaction, so a leaf that covers a revision but lacks it proves that
//! the revision was compacted. Third, nothing can be missing between neighbours in an intact leaf
//! or tree, which separates lost records from revisions that never had one. Everything with weaker
//! evidence is reported as doubtful.
//!
//! The following terms are used throughout:
//!
//! - The *main tree* is the newest tree that has a key space, and the *older tree* is the one
//!   before it.
//! - A *gap* is a range of keys that a tree should reach but does not. A *hole* is a place in the
//!   merged history where records may be missing.
//! - A *loose* leaf is a leaf that the main tree does not reach. A *headless* leaf has lost its
//!   header and its element table.
//! - The *small* buckets are all buckets other than `key`.
//! - The *compaction marks* are `scheduledCompactRev` and `finishedCompactRev` in the bucket
//!   `meta`.
//!
//! All records are copied from the file byte by byte. [`Carver`] lists the records that free pages
//! and slack still contain, and [`Fates`] says what became of them.
//!
//! Start reading at `merge`, which decides about each record, and at `proof`, which knows when no
//! record is missing.

mod adjacent;
mod buckets;
mod carve;
mod commits;
mod doubtful;
mod earlier;
mod error;
mod fate;
mod flaw;
mod followed;
mod fragment;
mod headless;
mod intact;
mod json;
mod judged;
mod leftover;
mod loose;
mod loose_records;
mod lost_data;
mod merge;
mod plan;
mod proof;
mod record;
mod report;
mod root;
mod rows;
mod small;
mod sources;
mod standing;
mod survey;
mod tree_records;
mod unfinished;
mod unknown;
mod write;

pub use carve::{Carved, Carver, Certainty, Origin};
pub(crate) use commits::{SalvagedBucket, SalvagedCommit};
pub use doubtful::{Doubtful, doubtful};
pub use error::Error;
pub use fate::{Fates, State, Tier};
pub(crate) use flaw::{SectorDamageSign, keys_with_overwritten_values};
pub use judged::{DamagedRecord, damaged_records};
pub(crate) use lost_data::LostData;
pub use plan::{Options, Plan, Zeros};
pub use proof::is_continued_by;
pub use report::{
    BucketFrom, BucketReport, Doubt, Hole, KeyLosses, LostPages, LostRecord, MisnamedPage,
    PageLosses, RecordCounts, Report, Run, SourceFacts, Tree,
};
pub(crate) use rows::{GaplessRange, SalvagedContents, SalvagedRecord, start_of_revision};
pub use survey::Survey;
