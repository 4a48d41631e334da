//! Observes this machine's etcd, decides what to do with it, and does that. No other module changes
//! a data dir, or talks to systemd and the kubelet.
//!
//! [`observe`](fn@observe) turns a [`Host`] into an [`Observation`], which is plain data.
//! [`plan`](mod@plan) decides on that alone, and [`PlanExecutor`] executes its actions.
//!
//! `journal` lets a command resume after a crash, `dropped` lists the old dirs that were given up,
//! `files` moves the data, and `owning` gives it to etcd's user. `systemd` and `pods` stop and
//! start units and containers, without a shell. `members` queries etcd, `membership` changes its
//! member list, and `waiting` tells a slow start from a failed one.
//!
//! # Terms
//!
//! - A *swap* replaces the `member` directory in the data dir. The engine calls it an exchange.
//! - The new data of a swap is *staged* beside `member`, and the old data is *set aside*, which
//!   means that it is moved to another directory.
//! - The *journal* is the file in which a swap records its progress. It is unrelated to systemd's.
//! - An *old dir* is another data dir of this node's member, or a copy of its db.
//! - A *hold* is a systemd drop-in that keeps a unit from starting, even after a reboot.
//! - The *node files* are the certificates and the configuration that were saved with a backup.
//! - etcd's *clients* among the static pods are the API server, the controller manager and the
//!   scheduler.

mod action;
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

pub use action::{Action, Goal, Layout, Phase, Serving};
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
