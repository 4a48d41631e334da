//! What `list`, `verify` and `prune` know about a folder of backups: `survey` accounts for each file, `series` groups the
//! backups, and `newest` names the one to restore.

mod newest;
mod origin;
mod series;
mod survey;

pub(super) use newest::name_newest;
pub(super) use origin::Origin;
pub(super) use series::series;
pub use survey::Companion;
pub(super) use survey::{Depth, Item, Role, Shelf};
