//! Talks to running members, with etcdctl's flags and variables. The engine decides what to ask.
//!
//! Start at [`save`](fn@save) or [`Session`]. `settings` reads the flags, `endpoint` parses
//! addresses, and `srv` finds addresses in the DNS. `client` talks to one member, and `peers`
//! compares it with the others. `trust` verifies certificates, and `explain` says what is wrong
//! with them. `probe` reads from the member that `bench` measures. `peer_port` recognises an
//! endpoint that is not meant for clients. `monitor` serves the archiver's metrics and health, and
//! `remote` calls the servers of this node. `reach` finds out why a peer is unreachable. `rehearse`
//! boots a real etcd from a backup, and `tether` cleans up after it.

mod certificate;
mod client;
mod endpoint;
mod explain;
mod kubeconfig;
mod monitor;
mod peer_port;
mod peers;
mod probe;
mod reach;
mod rehearse;
mod remote;
mod save;
mod session;
mod settings;
mod srv;
mod suggest;
mod tether;
mod traits;
mod trust;

pub use certificate::outdated_file;
pub use client::Denial;
pub use kubeconfig::Credential;
pub use monitor::listen;
pub use probe::ProbedMember;
pub use reach::PeerPort;
pub use rehearse::{Server, TestRestoreOutcome};
pub use remote::{CallError, Dialer, ProbeError, Remote, ServerKind};
pub use save::save;
pub use session::Session;
pub use tether::take_role;
