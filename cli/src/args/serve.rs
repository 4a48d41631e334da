//! Arguments of `serve`.

use std::{
    io,
    net::{SocketAddr, ToSocketAddrs as _},
    path::PathBuf,
};

use clap::Args;

use super::{At, Input};

/// What clients may do, and where it is recorded.
#[derive(Debug, Args)]
pub struct Clients {
    /// Let clients write. Their writes are kept in memory and are lost on exit. The files never change.
    #[arg(long)]
    pub scratch: bool,
    /// On exit, save the data with the clients' writes as a snapshot.
    #[arg(long, value_name = "OUT", requires = "scratch")]
    pub save: Option<PathBuf>,
    /// Let leases expire, which deletes their keys in memory. Their TTL starts when the server starts.
    #[arg(long, requires = "scratch")]
    pub expire_leases: bool,
    /// Refuse larger writes, as etcd does with --max-request-bytes. [default: 1572864]
    #[arg(long, value_name = "N", requires = "scratch")]
    pub max_write_bytes: Option<usize>,
    /// Append a line of JSON to this file for each request, with its time, peer, user, method, keys and revision.
    #[arg(long, value_name = "FILE")]
    pub access_log: Option<PathBuf>,
}

/// Arguments of `serve`.
#[derive(Debug, Args)]
pub struct Serve {
    /// What to serve.
    #[command(flatten)]
    pub input: Input,
    /// The address and port to listen on. Port 0 means any free port.
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:2379", value_parser = resolve_address)]
    pub listen: SocketAddr,
    /// Serve the data as it was at this revision.
    #[arg(long, value_name = "N", default_value = "0", hide_default_value = true)]
    pub rev: i64,
    /// Serve the store as it was at a time.
    #[command(flatten)]
    pub at: At,
    /// What clients may do, and where it is recorded.
    #[command(flatten)]
    pub clients: Clients,
    /// Enforce the users and roles in the file. Clients authenticate as they do with etcd.
    #[arg(long)]
    pub auth: bool,
    /// Certificate of the server, for TLS.
    #[arg(long, value_name = "FILE", requires = "key_file")]
    pub cert_file: Option<PathBuf>,
    /// Private key of the server.
    #[arg(long, value_name = "FILE", requires = "cert_file")]
    pub key_file: Option<PathBuf>,
    /// Require a certificate from every client. As in etcd, --trusted-ca-file implies this.
    #[arg(long, requires = "trusted_ca_file")]
    pub client_cert_auth: bool,
    /// The CAs that sign client certificates.
    #[arg(long, value_name = "FILE", requires = "cert_file")]
    pub trusted_ca_file: Option<PathBuf>,
    /// Admit other users and machines without client certificates or TLS. Unless you also pass --auth, they can read everything.
    #[arg(long)]
    pub insecure: bool,
}

/// Resolves `HOST:PORT`. Of several addresses, it prefers IPv4.
fn resolve_address(text: &str) -> io::Result<SocketAddr> {
    text.to_socket_addrs()?.min().ok_or_else(|| io::Error::other("the host has no address"))
}
