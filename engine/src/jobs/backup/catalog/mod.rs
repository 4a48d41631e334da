//! What `list`, `verify` and `prune` know about a folder of backups: `survey` accounts for each file, `series` groups the
//! backups, and `newest` names the one to restore.

mod bombs;
mod newest;
mod origin;
mod series;
mod sieve;
mod survey;

pub(in crate::jobs) use bombs::Bombs;
pub(in crate::jobs) use newest::name_newest;
pub(in crate::jobs) use origin::Origin;
pub(in crate::jobs) use series::series;
pub use survey::Companion;
pub(in crate::jobs) use survey::{Depth, Item, Role, Shelf};
