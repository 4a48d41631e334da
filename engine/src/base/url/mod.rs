//! URLs of members, parsed and printed as etcd does. This module knows nothing about members or
//! clusters.

mod escape;
mod host_port;
mod peer_url;

pub use host_port::HostPort;
pub use peer_url::{PeerUrl, UrlError, UrlReason};
