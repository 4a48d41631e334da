//! What `list`, `verify` and `prune` know about a folder of backups: `survey` accounts for each
//! file, and `describe` reads the facts of the backups.

mod bombs;
mod describe;
mod sieve;
mod survey;

pub(in crate::jobs) use bombs::Bombs;
pub(in crate::jobs) use describe::{describe_items, oldest_first, read_item};
pub use survey::Companion;
pub(in crate::jobs) use survey::{Depth, Item, Role, Shelf};
