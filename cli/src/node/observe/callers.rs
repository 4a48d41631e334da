//! Finds the members that call this node. A first node that lost its data has no other trace of its cluster.

use std::{
    collections::BTreeSet,
    fs,
    net::{IpAddr, Ipv6Addr},
};

use etcdsnap_engine::ids::ClusterId;

use crate::node::{
    Host,
    observation::{MemberStatus, have_common_url, host_of},
};

/// Whether the cluster of a `caller` has to do with this node, whose data is of the cluster `own`. A machine that monitors the peer
/// port may run an etcd too. Returns `None` if only a user who signs in could tell.
pub(super) fn is_related(
    host: &Host<'_>,
    caller: &MemberStatus,
    own: Option<ClusterId>,
    log: &str,
) -> Option<bool> {
    if own == Some(caller.cluster) {
        return Some(true);
    }
    match &caller.members {
        Some(members) => Some(
            members.iter().any(|member| have_common_url(&member.peer_urls, &host.node.peer_urls)),
        ),
        // etcd logs the id of each other cluster that sends it messages of raft.
        None => log.contains(&caller.cluster.to_string()).then_some(true),
    }
}

/// A client URL for each host that has called the peer port lately, or that etcd's `log` names as an unknown peer.
pub(super) fn callers(host: &Host<'_>, log: &str) -> Vec<String> {
    /// More than any cluster has. A scanner may have called too.
    const MOST: usize = 9;
    let ports = Vec::from_iter(
        host.node.peer_urls.iter().filter_map(|url| url.rsplit_once(':')?.1.parse().ok()),
    );
    let sockets = ["tcp", "tcp6"]
        .map(|table| fs::read_to_string(format!("/proc/net/{table}")).unwrap_or_default())
        .concat();
    let calling =
        sockets.lines().filter_map(|line| caller(line, &ports)).map(|address| match address {
            IpAddr::V4(address) => address.to_string(),
            IpAddr::V6(address) => format!("[{address}]"),
        });
    let logged =
        log.lines().filter(|line| line.contains("added new remote peer")).filter_map(|line| {
            let fields: serde_json::Value = serde_json::from_str(line).ok()?;
            host_of(fields["remote-peer-urls"][0].as_str()?).map(str::to_owned)
        });
    let hosts = BTreeSet::from_iter(calling.chain(logged));
    hosts.iter().filter_map(|name| host.client_url_at(name)).take(MOST).collect()
}

/// The other machine in a line of the kernel's table of sockets, if it has called one of `ports`.
fn caller(line: &str, ports: &[u16]) -> Option<IpAddr> {
    let mut ends = line.split_whitespace().skip(1).map(|end| end.split_once(':'));
    let ((own, port), (other, _)) = (ends.next()??, ends.next()??);
    if own == other || !ports.contains(&u16::from_str_radix(port, 16).ok()?) {
        return None;
    }
    let words =
        (0..other.len()).step_by(8).map(|at| u32::from_str_radix(other.get(at..at + 8)?, 16).ok());
    let bytes = words.map(|word| word.map(u32::to_ne_bytes)).collect::<Option<Vec<_>>>()?.concat();
    let address = match <[u8; 4]>::try_from(bytes.as_slice()) {
        Ok(four) => four.into(),
        Err(_) => Ipv6Addr::from(<[u8; 16]>::try_from(bytes).ok()?).to_canonical(),
    };
    (!address.is_unspecified()).then_some(address)
}

#[cfg(all(test, target_endian = "little"))]
mod tests {
    use super::*;

    #[test]
    fn only_another_machine_at_the_peer_port_is_a_caller() {
        let mapped = "0000000000000000FFFF0000";
        for (line, expected) in [
            ("0: 0100007F:094C 0200007F:A001 06".to_owned(), Some("127.0.0.2")),
            (format!("0: {mapped}0100007F:094C {mapped}0300007F:A001 01"), Some("127.0.0.3")),
            ("0: 0100007F:094C 00000000:0000 0A".to_owned(), None),
            ("0: 0100007F:094C 0100007F:A001 01".to_owned(), None),
            ("0: 0100007F:094B 0200007F:A001 01".to_owned(), None),
            ("sl local_address rem_address st".to_owned(), None),
        ] {
            assert_eq!(
                caller(&line, &[2380]).map(|it| it.to_string()).as_deref(),
                expected,
                "{line}"
            );
        }
    }
}
