//! Lists the TCP sockets in the network namespace of this process.

use std::net::SocketAddr;

use procfs::{
    FromReadSI as _, current_system_info,
    net::{TcpNetEntries, TcpNetEntry, TcpState},
};

/// Reads the TCP sockets of IPv4 and IPv6, and skips a table that cannot be read.
pub fn tcp_sockets() -> Vec<TcpNetEntry> {
    // systemd's `ProcSubset=pid` hides the link `/proc/net`.
    let tables = ["/proc/self/net/tcp", "/proc/self/net/tcp6"].into_iter();
    let tables = tables.flat_map(|path| TcpNetEntries::from_file(path, current_system_info()));
    tables.flat_map(|table| table.0).collect()
}

/// Selects the open sockets that have the address `own` and are connected to `other`.
pub fn connected(
    sockets: &[TcpNetEntry],
    own: SocketAddr,
    other: SocketAddr,
) -> impl Iterator<Item = &TcpNetEntry> {
    // An IPv6 socket can be connected to an IPv4 address.
    let canonical = |address: SocketAddr| (address.ip().to_canonical(), address.port());
    sockets.iter().filter(move |it| {
        [it.local_address, it.remote_address].map(canonical) == [own, other].map(canonical)
            // A socket that its process has closed has no inode, and can appear to belong to root.
            && it.state == TcpState::Established
            && it.inode != 0
    })
}
