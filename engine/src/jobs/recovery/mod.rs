//! The jobs that diagnose members and write data dirs.

#[cfg(feature = "recovery")]
mod backup_folder;
#[cfg(feature = "recovery")]
pub mod doctor;
#[cfg(feature = "recovery")]
mod doctor_launch;
#[cfg(all(feature = "kube", feature = "recovery"))]
mod known_voters;
#[cfg(all(feature = "kube", feature = "recovery"))]
pub(crate) mod node;
#[cfg(feature = "recovery")]
pub mod recover;
pub(crate) mod rehearsal;
#[cfg(feature = "recovery")]
pub mod repair_membership;
pub mod restore;
#[cfg(feature = "kube")]
pub mod restore_nodes;
#[cfg(feature = "recovery")]
pub(super) mod several_inputs;
#[cfg(feature = "recovery")]
pub(super) mod wording;

#[cfg(feature = "recovery")]
use several_inputs::suggest_newest_backup;

/// Returns `error` as it is, because only a trial recovery can tell which backup of a directory is
/// safe to recommend.
#[cfg(not(feature = "recovery"))]
fn suggest_newest_backup(
    error: crate::error::Error,
    _: &crate::input::member::Options,
    _: &dyn crate::base::progress::Progress,
) -> crate::error::Error {
    error
}
