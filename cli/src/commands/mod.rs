//! The subcommands. Each has its own module, which converts the arguments to a call of the engine
//! and formats the answer. These modules do not parse etcd's files themselves.
//!
//! Start reading at [`run`](run()).

mod alarms;
#[cfg(feature = "live")]
mod archive;
mod auth;
mod bench;
mod buckets;
mod carve;
mod changes;
mod check;
mod compact;
mod completion;
mod defrag;
mod deletion;
mod demo;
mod diff;
mod doctor;
mod event_details;
mod explain;
mod export_v2;
mod find;
mod hashkv;
mod info;
mod keys;
mod kube;
mod leases;
mod measured;
mod members;
mod no_match;
#[cfg(feature = "live")]
mod node;
mod node_files;
mod page;
mod pages;
mod past;
mod put_back;
mod recover;
mod redact;
mod repair_membership;
mod report;
mod restore;
mod run;
mod salvage;
mod save;
#[cfg(feature = "serve")]
mod serve;
mod shelf;
mod status;
mod target;
mod top;
mod traced;
mod verify;
mod wal;
mod what_happened;
mod written;

pub use run::run;

use crate::context::{Context, say_findings};

/// The error of a command that needs a server, in a build that cannot connect to one.
#[cfg(not(feature = "live"))]
const OFFLINE: &str =
    "this build of etcdsnap cannot connect to servers: rebuild with the `live` feature";
