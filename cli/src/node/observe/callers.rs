//! Finds the *callers* of this node, which are the machines that connect to its peer port. A first
//! node that has lost its data has no other trace of its cluster.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
};

use etcdsnap_engine::{ids::ClusterId, internal::url::HostPort};

use crate::{
    node::{
        Host,
        observation::{MemberStatus, have_common_url, host_of},
    },
    sockets::tcp_sockets,
};

/// Returns whether `caller` is in `own_cluster` or lists this node, because a machine that only
/// monitors the peer port may run an etcd too. Returns `None` if only a user who signs in could
/// tell.
pub(super) fn is_related(
    host: &Host<'_>,
    caller: &MemberStatus,
    own_cluster: Option<ClusterId>,
    log: &str,
) -> Option<bool> {
    if own_cluster == Some(caller.cluster) {
        return Some(true);
    }
    match &caller.members {
        Some(members) => Some(
            members.iter().any(|member| have_common_url(&member.peer_urls, &host.node.peer_urls)),
        ),
        // etcd logs the id of each other cluster that sends it raft messages.
        None => log.contains(&caller.cluster.to_string()).then_some(true),
    }
}

/// Guesses a client URL for each host that has connected to the peer port lately, or that etcd's
/// `log` names as an unknown peer.
pub(super) fn callers(host: &Host<'_>, log: &str) -> Vec<String> {
    /// This is more than any cluster has. A port scanner may have connected too.
    const MAX_CALLERS: usize = 9;

    let ports = Vec::from_iter(
        host.node.peer_urls.iter().filter_map(|url| HostPort::split(url)?.port_number()),
    );
    let connected_hosts = tcp_sockets()
        .into_iter()
        .filter_map(|socket| caller(socket.local_address, socket.remote_address, &ports))
        .map(|address| match address {
            IpAddr::V4(address) => address.to_string(),
            IpAddr::V6(address) => format!("[{address}]"),
        });
    let logged_hosts =
        log.lines().filter(|line| line.contains("added new remote peer")).filter_map(|line| {
            let fields: serde_json::Value = serde_json::from_str(line).ok()?;
            host_of(fields["remote-peer-urls"][0].as_str()?).map(str::to_owned)
        });

    let hosts = BTreeSet::from_iter(connected_hosts.chain(logged_hosts));
    hosts.iter().filter_map(|name| host.client_url_at(name)).take(MAX_CALLERS).collect()
}

/// Returns the `remote` address of a socket, if it is another machine that has connected to one of
/// `ports`.
fn caller(local: SocketAddr, remote: SocketAddr, ports: &[u16]) -> Option<IpAddr> {
    let address = remote.ip().to_canonical();
    let is_other_machine = remote.ip() != local.ip() && !address.is_unspecified();
    (is_other_machine && ports.contains(&local.port())).then_some(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_another_machine_at_the_peer_port_is_a_caller() {
        for (local, remote, expected) in [
            ("127.0.0.1:2380", "127.0.0.2:40961", Some("127.0.0.2")),
            ("[::ffff:127.0.0.1]:2380", "[::ffff:127.0.0.3]:40961", Some("127.0.0.3")),
            ("127.0.0.1:2380", "0.0.0.0:0", None),
            ("127.0.0.1:2380", "127.0.0.1:40961", None),
            ("127.0.0.1:2379", "127.0.0.2:40961", None),
        ] {
            let found = caller(local.parse().unwrap(), remote.parse().unwrap(), &[2380]);
            assert_eq!(found.map(|it| it.to_string()).as_deref(), expected, "{local} {remote}");
        }
    }
}
