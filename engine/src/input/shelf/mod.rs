//! Rules for a directory of backups (a shelf): which of them belong together, which to keep, and
//! how far each one has been verified.
//!
//! This module reads no backup. Start at [`Policy`] and [`State`].

mod chain;
mod dates;
mod generated_name;
mod job;
mod kept;
mod names;
mod node_files;
mod path_pattern;
mod policy;
mod retention;
mod state;
#[cfg(test)]
mod years;

pub(crate) use chain::{Chain, Link, chains, last_revision_by_name};
pub(crate) use dates::{DateOrder, day_in_path, named_day};
pub(crate) use generated_name::Name;
pub use generated_name::Suspect;
pub use job::Shard;
pub(crate) use job::job;
pub(crate) use kept::{kept_path, path_before_keeping};
pub(crate) use names::{
    NameHint, has_other_extension, is_about_keys, is_unfinished, may_name_failed_backup,
};
pub(crate) use node_files::{backup_of, is_node_files, node_files_of};
pub(crate) use path_pattern::shape;
pub use policy::{Age, Policy};
pub(crate) use retention::{Candidate, OVERLAP, Plan, has_fallen};
pub use state::{Note, State};
