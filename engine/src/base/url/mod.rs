//! URLs of members, parsed and printed as etcd does. This module knows nothing about members or clusters.

mod escape;
mod peer_url;

pub use peer_url::{PeerUrl, UrlError, UrlReason};
