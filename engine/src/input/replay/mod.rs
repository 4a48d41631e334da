//! Computes what a member would serve after a restart: its db, plus the entries of its log that the
//! db does not contain yet.
//!
//! [`Boot`] determines where a server would start. [`replay`] then applies the entries one by one
//! to a [`State`], by the rules of the release [`Line`] that wrote the log. The result is a patch
//! of the db ([`Replayed`]). If the server refused an entry, it is refused here with the same
//! error. Leases do not expire during a replay; only a request ends them. Only [`RaftFiles`] opens
//! files; everything else works on bytes.
//!
//! A *snapfile* is a raft snapshot (a `.snap` file). A *snapshot mark* is the record in the WAL
//! that gives the term and index of a raft snapshot.

pub mod admission;
mod alarm;
pub mod auth;
mod base;
mod boot;
mod deltas;
mod error;
mod files;
mod from_start;
mod image;
pub mod kv;
pub mod lease;
mod line;
mod listed;
pub(crate) mod matching;
pub mod membership;
pub mod password;
mod reach;
mod rerun;
pub(crate) mod restored;
mod rules;
mod run;
mod servers;
mod state;
pub mod txn;
mod undecided;

pub use crate::keyspace::schema::servers::Line;
pub use base::empty_db;
pub(crate) use boot::v2_start;
pub use boot::{Base, Boot, BootError, Commit, ReadSnapfile, Target, Until};
pub(crate) use deltas::DeltaApplier;
pub use error::{Error, Refusal};
pub use files::RaftFiles;
pub(crate) use from_start::{Executed, FromStart};
pub(crate) use image::{DbContentChanges, compaction_meta_record, patch, patch_with};
pub(crate) use listed::DbMembers;
pub use matching::kin::require_kin;
pub use reach::Broken;
pub(crate) use rerun::{InMemoryReplay, RequestWithAmbiguousOutcome};
pub(crate) use rules::Rules;
pub(crate) use run::replay_to;
pub use run::{Notable, NotableKind, Replayed, Report, replay, target};
pub use servers::Requests;
pub(crate) use state::DivergentTransaction;
pub use state::{Outcome, Records, State};
pub(crate) use undecided::UnknownOutcome;
