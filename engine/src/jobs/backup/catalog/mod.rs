//! What `list`, `verify` and `prune` know about a folder of backups: `survey` accounts for each file, and `series` groups the
//! backups.

mod bombs;
mod origin;
mod series;
mod sieve;
mod survey;

pub(in crate::jobs) use bombs::Bombs;
pub(in crate::jobs) use origin::Origin;
pub(in crate::jobs) use series::series;
pub use survey::Companion;
pub(in crate::jobs) use survey::{Depth, Item, Role, Shelf};
