//! Code that all writing jobs share.
//!
//! Start at [`target`](fn@target), which finds the output location and refuses unsafe ones;
//! [`restore_plan`] does the same for data dirs. The module `replacing` decides whether an existing
//! file may be replaced. [`verified`] verifies the input, and [`write_while_verifying`] does so
//! while it writes the output. [`Planned`] lists the files to create and the space that they need.
//! [`unnamed`] creates temporary files for data that does not fit into memory.

mod apart;
pub(super) mod manifest_facts;
mod outlet;
mod output;
mod packing;
mod planned;
mod removed;
mod replacing;
mod restoring;
mod scratch;
mod source;
mod target;
mod uploading;
mod while_verifying;

pub use apart::require_outside_input;
pub(crate) use outlet::SharedWriter;
pub(super) use outlet::SnapshotDestination;
pub use output::Output;
pub(super) use packing::require_plain_name;
pub use packing::{Packed, Packing};
pub use planned::Planned;
pub use removed::Removed;
pub(super) use replacing::{Flaw, LowerRevision, Replacement, Standing};
pub use replacing::{KeepReason, KeptBackup, OutputKind, publish, require_replaceable};
pub use restoring::{restore_error, restore_plan};
pub(super) use scratch::{nearest_existing_ancestor, scratch_for};
pub use scratch::{scratch, unnamed};
pub(crate) use source::verified_with;
pub use source::{findings, findings_on_disk, sources, verified};
pub use target::{
    directory, file_target, new_directory, refuse_dry_stream, report_remains, target, write_small,
};
pub(super) use uploading::{
    check_new_object, require_plaintext_staging, unless_denied, write_file_or_object,
};
pub use while_verifying::write_while_verifying;
