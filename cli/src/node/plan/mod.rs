//! Decides what a request may do on a node. These functions read an observation and nothing else,
//! so tests need no machine.
//!
//! Start at [`plan_request`], or at [`advise`] for `doctor`. A file uses only those before it here:
//!
//! 1. `types`, `facts`, `journal_status`, `old_dirs`, `only_copy` and `peer_ports` serve all
//!    commands.
//! 2. `start`, `apply`, `staged`, `rejoin_losses` and `rejoin` plan single commands, and `planner`
//!    chooses among them.
//! 3. `advice` and `adviser` turn a problem into a command that the planner accepts.
//! 4. `no_leader`, `alarms`, `agreement`, `data_checks` and `node_checks` find the problems, and
//!    `health` lists the checks.

mod advice;
mod adviser;
mod agreement;
mod alarms;
mod apply;
mod data_checks;
mod facts;
mod health;
mod journal_status;
mod no_leader;
mod node_checks;
mod old_dirs;
mod only_copy;
mod peer_ports;
mod planner;
mod rejoin;
mod rejoin_losses;
pub mod staged;
mod start;
#[cfg(test)]
mod tests;
mod types;

pub use self::{
    advice::{NodeAdvice, NodeState},
    apply::recheck_after_stop,
    facts::{ListedAddress, ServingPeer},
    health::{CheckReport, CheckResult, advise, run_health_checks},
    journal_status::JournalStatus,
    no_leader::PLAYBOOK_PATH,
    only_copy::RESCUED_SNAPSHOT,
    planner::plan_request,
    start::actions_to_undo_stop,
    types::{DbCopy, NextStep, NodePlan, RefusalKind},
};
