//! Finds out whether this node's etcd can reach another member at its peer URL, and if not, why.
//!
//! Source: etcd `server/etcdserver/api/etcdhttp/peer.go`. The peer port answers `/version` even
//! without a leader.

use std::{
    io::{self, Read as _},
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use anyhow::Result;
use hyper::Request;
use serde::{Deserialize, Serialize};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::lookup_host;
use tokio_rustls::rustls;

use super::{Dialer, endpoint::Endpoint, trust::Trust};
use crate::http1;

/// The system's resolver waits five seconds for each name server.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(12);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
const PING_TIMEOUT: Duration = Duration::from_secs(1);

/// What happens if this node connects to a peer URL.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerPort {
    #[default]
    NotProbed,
    /// The host name has no address.
    Unresolved,
    /// The machine does not answer at all, because it is off or behind a firewall.
    Silent,
    /// The machine answers a ping, but connections to the port get no answer.
    Filtered,
    Refused,
    /// The port accepts no connection, although the client port on the same machine does.
    ClosedWhileRunning,
    /// The port accepts connections, but gives no answer, as while etcd loads its db.
    Open,
    /// The server expects TLS although the URL has `http`, or the reverse.
    OtherScheme,
    /// The server has sent this TLS alert in reply to this node's peer certificate.
    RejectsCertificate(String),
    /// A member answers. It learns the cluster's version from its first leader.
    Answers {
        has_cluster_version: bool,
    },
}

#[derive(Deserialize)]
struct Versions {
    etcdcluster: String,
}

impl PeerPort {
    /// Whether a member at this port can vote for this node, now or once it has started.
    pub fn is_usable(&self) -> bool {
        matches!(self, Self::Open | Self::Answers { .. })
    }
}

impl Dialer {
    /// Probes the peer `urls` of one member. One that works is enough for etcd.
    pub fn peer_port(&self, urls: &[String]) -> PeerPort {
        let endpoints = urls.iter().filter_map(|url| Endpoint::parse(url, false).ok());
        let mut first_failure = None;
        for port in endpoints.map(|endpoint| self.probe_peer_url(&endpoint)) {
            if port.is_usable() {
                return port;
            }
            first_failure.get_or_insert(port);
        }
        first_failure.unwrap_or_default()
    }

    fn probe_peer_url(&self, endpoint: &Endpoint) -> PeerPort {
        if let Some(failure) = self.connection_failure(endpoint) {
            return failure;
        }
        let Ok(trust) = self.peer_trust() else { return PeerPort::Open };
        let ask = |uses_tls: bool| {
            self.run_within(ANSWER_TIMEOUT, versions(endpoint, uses_tls.then_some(&trust)))
        };

        let error = match ask(endpoint.has_tls) {
            Ok(Versions { etcdcluster }) => {
                return PeerPort::Answers { has_cluster_version: etcdcluster != "not_decided" };
            }
            Err(error) => error,
        };
        if let Some(alert) = received_alert(&error).filter(|_| trust.identity.is_some()) {
            return PeerPort::RejectsCertificate(alert);
        }
        if trust.presented.get().is_some() {
            return PeerPort::Open;
        }

        // A server with TLS shows its certificate before it asks for ours.
        let has_other_scheme = ask(!endpoint.has_tls).is_ok() || trust.presented.get().is_some();
        if has_other_scheme { PeerPort::OtherScheme } else { PeerPort::Open }
    }

    /// Returns why `endpoint` accepts no connection, or `None` if it accepts one.
    fn connection_failure(&self, endpoint: &Endpoint) -> Option<PeerPort> {
        let look_up = async { Ok(Vec::from_iter(lookup_host(&endpoint.address).await?)) };
        let addresses = if endpoint.is_unix {
            Vec::new()
        } else if let Ok(addresses) = self.run_within(LOOKUP_TIMEOUT, look_up) {
            addresses
        } else {
            return Some(PeerPort::Unresolved);
        };

        let dial = || self.run_within(ANSWER_TIMEOUT, async { Ok(endpoint.dial().await?) }).err();
        let is_refusal = |error: anyhow::Error| {
            let kind = error.downcast_ref().map(io::Error::kind);
            endpoint.is_unix || kind == Some(io::ErrorKind::ConnectionRefused)
        };
        if is_refusal(dial()?) {
            return Some(PeerPort::Refused);
        }
        if !addresses.iter().any(|address| ping(address.ip()).is_ok()) {
            return Some(PeerPort::Silent);
        }
        // The machine may have booted in between.
        Some(if is_refusal(dial()?) { PeerPort::Refused } else { PeerPort::Filtered })
    }
}

async fn versions(endpoint: &Endpoint, trust: Option<&Arc<Trust>>) -> Result<Versions> {
    let tls = trust.map(|trust| (trust, endpoint.host()));
    let stream = Trust::secure(tls, "http/1.1", endpoint.dial().await?).await?;
    let request = Request::get("/version").header("host", "localhost").body(String::new())?;
    Ok(serde_json::from_str(http1::send(stream, request).await?.body())?)
}

/// Returns the TLS alert in `error`, if it is about a certificate.
fn received_alert(error: &anyhow::Error) -> Option<String> {
    use rustls::AlertDescription::{BadCertificate, CertificateExpired, UnknownCA};

    let inner = error.chain().find_map(|cause| cause.downcast_ref::<io::Error>()?.get_ref())?;
    match inner.downcast_ref()? {
        rustls::Error::AlertReceived(alert @ (BadCertificate | CertificateExpired | UnknownCA)) => {
            Some(format!("{alert:?}"))
        }
        _ => None,
    }
}

/// Sends an ICMP echo request, and waits for any ICMP message from `address`.
fn ping(address: IpAddr) -> io::Result<()> {
    // These have the type and the checksum. The kernel computes the checksum for IPv6.
    const REQUEST_V4: [u8; 8] = [8, 0, 0xf7, 0xff, 0, 0, 0, 0];
    const REQUEST_V6: [u8; 8] = [128, 0, 0, 0, 0, 0, 0, 0];

    let (domain, protocol, request) = match address {
        IpAddr::V4(_) => (Domain::IPV4, Protocol::ICMPV4, REQUEST_V4),
        IpAddr::V6(_) => (Domain::IPV6, Protocol::ICMPV6, REQUEST_V6),
    };
    let mut socket = Socket::new(domain, Type::RAW, Some(protocol))?;
    socket.connect(&SocketAddr::new(address, 0).into())?;
    socket.set_read_timeout(Some(PING_TIMEOUT))?;
    socket.send(&request)?;
    socket.read(&mut [0; 64]).map(drop)
}
