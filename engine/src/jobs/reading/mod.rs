//! The code that all jobs share: it opens an input, runs a query on it, and describes the result.

pub(super) mod acceptance;
pub(super) mod ask;
pub(super) mod change;
#[cfg(feature = "kube")]
pub(super) mod coverage;
pub(super) mod files;
pub(super) mod history_coverage;
pub(super) mod index;
pub(super) mod input;
pub(super) mod json;
pub(super) mod key_value;
pub(super) mod memory;
pub(super) mod past;
#[cfg_attr(not(feature = "salvage"), path = "without_salvage.rs")]
pub(super) mod salvage;
pub(super) mod secrets;
pub(super) mod sibling_backups;
pub(super) mod sink;
pub(super) mod state;
#[cfg(feature = "kube")]
pub(super) mod text;
pub(super) mod timesketch;
pub(super) mod versions;
pub(super) mod wal_findings;
#[cfg(all(feature = "kube", feature = "salvage"))]
pub(super) mod without_db;
