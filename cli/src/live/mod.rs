//! Takes a snapshot from a running member, with etcdctl's flags and variables. The engine verifies and writes it.
//!
//! Start at [`save`](fn@save). `settings` reads the flags, `endpoint` the addresses, and `srv` finds addresses in the DNS.
//! `client` talks to one member. `trust` decides about certificates, and `explain` says what is wrong with them.

mod certificate;
mod client;
mod endpoint;
mod explain;
mod save;
mod settings;
mod srv;
mod suggest;
mod traits;
mod trust;

pub use save::save;
