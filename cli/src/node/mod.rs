//! Observes this machine's etcd, decides what to do with it, and does that. No other module changes a data dir, or talks to systemd and
//! the kubelet.
//!
//! [`observe`](fn@observe) turns a [`Host`] into an [`Observation`], which is plain data. [`plan`](mod@plan) decides on that alone, and [`PlanExecutor`] executes its actions.
//! `journal` lets a run go on after a crash, `dropped` lists the old data dirs that were given up, `files` moves the data, and `owning` gives it to etcd's user. `systemd` and `pods` stop and
//! start things, without a shell. `members` asks etcd, `membership` changes its members, and `waiting` tells a slow start from a failed one.

mod answer;
mod console;
mod dropped;
mod failure;
mod files;
mod host;
mod journal;
mod members;
mod membership;
pub mod observation;
mod observe;
mod open_db;
mod owning;
mod placing;
pub mod plan;
mod pods;
mod process_exit;
mod refusal;
mod requests;
mod run;
mod systemd;
mod waiting;

pub use console::Console;
pub use dropped::IgnoredDir;
pub use files::{Staging, fingerprint};
pub use host::Host;
pub use journal::Journal;
pub use observation::Observation;
pub use observe::{Diagnosis, OldWrites, lacks_address, observe};
pub use placing::place_only;
pub use requests::{NodeRequest, Verb};
pub use run::PlanExecutor;
pub use waiting::retry;
