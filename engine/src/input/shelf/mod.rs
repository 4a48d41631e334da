//! Rules for a directory of backups (a shelf): which of them belong together, which to keep, and
//! how far each one has been verified.
//!
//! This module reads no backup. Start at [`Policy`] and [`State`].

mod chain;
mod dates;
mod generated_name;
mod job;
mod kept;
mod marks;
mod names;
mod node_files;
mod path_pattern;
mod policy;
mod retention;
mod state;
#[cfg(test)]
mod years;

pub(crate) use chain::{
    DeltaChain, FullOrDeltaSnapshotName, GroupedChainFiles, group_into_chains,
    last_revision_by_name,
};
pub(crate) use dates::{DateOrder, day_in_file_name, day_in_path};
pub(crate) use generated_name::GeneratedName;
pub use generated_name::Suspect;
pub use job::Shard;
pub(crate) use job::backup_job_pattern;
pub(crate) use kept::{original_path_of_kept, path_for_displaced_backup};
pub(crate) use marks::{marks, set_marks};
pub(crate) use names::{
    NameHint, has_non_backup_extension, is_named_like_credentials, is_unfinished,
    looks_like_failed_backup,
};
pub(crate) use node_files::{backup_of, is_node_files_path, node_files_path_of};
pub(crate) use path_pattern::mask_varying_parts;
pub use policy::{Age, Policy};
pub(crate) use retention::{
    CONCURRENT_BACKUP_WINDOW, RetentionCandidate, RetentionPlan, has_cluster_revision_dropped,
};
pub use state::{Note, State};
