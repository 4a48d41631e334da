//! Restores a snapshot into new data dirs that etcd starts on.
//!
//! Most callers need [`jobs::restore`](mod@crate::jobs::restore), which also verifies the input.
//! [`Options`] describes the new cluster. With a token and without an automatic bump, clients see
//! the same store as after etcdutl.
//!
//! The work has three steps, so that a failure leaves nothing behind. `Plan` checks the options.
//! `Prepared` reads the input and computes the content of every file. `Prepared::write` writes the
//! data dirs under temporary names, and `Written::publish` renames them at the end.

mod copy;
mod db;
mod defaults;
mod error;
mod execute;
pub mod identity;
mod json;
mod owner;
mod place;
mod plan;
mod prepare;
pub mod raft;
mod rescue;
mod staging_area;
mod start;
mod v2store;
mod warnings;

pub(crate) use self::{
    db::add_revision_bump,
    execute::UnverifiedRestoreFiles,
    place::describe_files_in_the_way,
    plan::ServedRevision,
    start::start_commands,
    warnings::{dropped_members, warnings},
};
pub use self::{
    execute::Written,
    identity::{Cluster, InitialCluster},
    plan::Plan,
    prepare::{Outcome, Prepared},
};
#[cfg(feature = "testkit")]
pub use self::{json::member_json, plan::Restoring};
pub use crate::base::url::PeerUrl;
pub use crate::base::url::UrlError;
pub use error::Error;
pub use identity::{IdentityError, Member};
#[cfg(feature = "kube")]
pub(crate) use owner::dir_owner_if_run_as_root;
pub use plan::{Contents, Options, Target};
