//! Opens one moment of a continuous archive: a base, with the entries up to that moment applied.
//!
//! `choose` finds the base, `apply` replays the entries, and `history` joins many such states for the jobs that list `changes`.
//! `continued` goes on with a WAL, and `earlier` names the histories that the state does not come from.

mod apply;
mod changes;
mod choose;
mod continued;
mod earlier;
mod history;
mod parts;

pub(crate) use apply::{Archived, Goal, Start};
pub(crate) use changes::Changes;
#[cfg(feature = "kube")]
pub(crate) use changes::KeyFilter;
pub use choose::Moment;
pub(super) use choose::open;
pub(crate) use parts::RunLog;
