//! Rules for a shelf of backups: which of them belong together, which to keep, and how far each one has been verified.
//!
//! This module reads no backup. Start at [`Policy`] and [`State`].

mod chain;
mod job;
mod kept;
mod names;
mod own;
mod pair;
mod policy;
mod retention;
mod state;
#[cfg(test)]
mod years;

pub(crate) use chain::{Chain, Link, chains};
pub use job::Shard;
pub(crate) use job::job;
pub(crate) use kept::{kept_path, path_before_keeping};
pub(crate) use names::{
    DateOrder, NameHint, day_in_path, has_other_extension, is_about_keys, is_unfinished,
    may_name_failed_backup, named_day, shape,
};
pub(crate) use own::Name;
pub use own::Suspect;
pub(crate) use pair::{backup_of, is_node_files, node_files_of};
pub use policy::{Age, Policy};
pub(crate) use retention::{Candidate, OVERLAP, Plan, has_fallen};
pub use state::{Note, State};
