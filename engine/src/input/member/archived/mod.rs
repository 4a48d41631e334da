//! Opens one point in time of a continuous archive: a base snapshot, with the entries up to that
//! point applied.
//!
//! A *run* is one stretch of history that the archiver recorded without a gap, and a *base* is one
//! of its snapshots. A *timeline* consists of the runs that share one raft log, so each has its own
//! revisions and raft indexes.
//!
//! `open` leads through the steps. `choose` finds the base, `apply` replays the entries, and
//! `findings` says how close the `position` came to the `goal`, and `gap` which writes that leaves in
//! doubt. `history` joins many such states
//! for the jobs that list `changes`. `continued` goes on with a WAL, and `earlier` names the
//! timelines that the state does not come from. `run_log` and `runs` give a recovery the rest of
//! the archive.

mod apply;
mod changes;
mod choose;
mod continued;
mod earlier;
mod findings;
mod gap;
mod goal;
mod history;
mod open;
mod position;
mod requests;
mod run_log;
mod runs;

pub(crate) use apply::ReplayStart;
#[cfg(feature = "kube")]
pub(crate) use changes::KeyFilter;
pub(crate) use changes::WantedChanges;
pub use goal::Moment;
pub(crate) use goal::ReplayGoal;
pub(super) use open::open_point_in_time;
pub(crate) use position::ArchivePosition;
pub(crate) use requests::ArchivedContent;
pub(crate) use run_log::{AppliedEntries, ArchivedWal};
