//! Serves a store over etcd's gRPC API. The engine answers the requests; this module only
//! translates.
//!
//! [`Running`] accepts connections until it is stopped. `route` passes each call to its service.
//! `call` reads a request, runs it on a thread that may wait for the disk, and translates errors.
//! It also checks who may send a request. There is one file for each of etcd's services, which
//! names its methods.
//!
//! The messages are those of `etcdsnap_engine::pb`, so no code is generated.

mod access_log;
mod auth;
mod authority;
mod backlog;
mod call;
mod cluster;
mod connections;
mod fragments;
mod health;
mod https;
mod kv;
mod lease;
mod listener;
mod maintenance;
mod owner;
mod route;
mod run;
mod status;
mod tls;
mod tokens;
mod watch;

pub use crate::tls::random_word;
pub use access_log::AccessLog;
pub use https::https_status;
pub use listener::{Admits, Listen};
pub use run::{Running, Settings};
pub use tls::Tls;
