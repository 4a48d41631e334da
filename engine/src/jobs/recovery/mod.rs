//! The jobs that diagnose members and write data dirs.

mod backup_folder;
pub mod doctor;
mod doctor_launch;
#[cfg(feature = "kube")]
mod known_voters;
#[cfg(feature = "kube")]
pub(crate) mod node;
pub mod recover;
pub(crate) mod rehearsal;
pub mod repair_membership;
pub mod restore;
#[cfg(feature = "kube")]
pub mod restore_nodes;
pub(super) mod several_inputs;
