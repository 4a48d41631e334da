//! Lists the TCP sockets in the network namespace of this process.

use procfs::{
    FromReadSI as _, current_system_info,
    net::{TcpNetEntries, TcpNetEntry},
};

/// Reads the TCP sockets of IPv4 and IPv6, and skips a table that cannot be read.
pub fn tcp_sockets() -> Vec<TcpNetEntry> {
    // systemd's `ProcSubset=pid` hides the link `/proc/net`.
    let tables = ["/proc/self/net/tcp", "/proc/self/net/tcp6"].into_iter();
    let tables = tables.flat_map(|path| TcpNetEntries::from_file(path, current_system_info()));
    tables.flat_map(|table| table.0).collect()
}
