//! Listens on a TCP address or a Unix socket, and decides who may use a connection.

use std::{fs::File, io, net::SocketAddr, os::fd::AsRawFd as _, path::Path, sync::Arc};

use anyhow::{Context as _, Result};
use serde::{Serialize, Serializer};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream, UnixListener, UnixStream},
};

use super::owner;

/// The name of the Unix socket. etcd's clients treat it as a host and a port, and never use a proxy
/// for this host.
const SOCKET: &str = "localhost:1";

/// Where the server listens.
#[derive(Clone, Copy, Debug)]
pub enum Listen<'p> {
    /// At a TCP address. Port 0 selects a free port.
    Tcp(SocketAddr, Admits),
    /// At a Unix socket in a directory that other users cannot enter.
    PrivateDir(&'p Path),
}

/// The users whose TCP connections are served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admits {
    /// The user who runs the server, and root.
    Owner,
    /// All users. Clients may still need a certificate or a password.
    Everybody,
}

/// Identifies the client of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Peer {
    Tcp(SocketAddr),
    /// The client of a Unix socket has no address, so its connection gets a number.
    Unix(u64),
}

impl Serialize for Peer {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Tcp(address) => serializer.collect_str(address),
            Self::Unix(number) => serializer.collect_str(&format_args!("unix:{number}")),
        }
    }
}

/// The facts about a connection that each of its calls can read.
#[derive(Clone)]
pub struct ConnectionInfo {
    pub peer: Peer,
    /// The URL at which the client has reached this server.
    pub url: Arc<str>,
    /// Why all calls of this client are refused, or `None` if it is admitted.
    pub refusal: Option<Arc<str>>,
}

/// A stream of bytes, encrypted or not.
pub trait ByteStream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> ByteStream for T {}

/// A listening socket.
pub enum Listener {
    Tcp(TcpListener, Admits),
    /// The second field counts the connections so far.
    Unix(UnixListener, u64),
}

/// A connection whose client has not been checked yet.
pub enum Accepted {
    Tcp(TcpStream, Admits),
    Unix(UnixStream, u64),
}

impl Listener {
    /// Starts to listen. Also returns the URL for clients.
    pub async fn bind(listen: Listen<'_>, scheme: &str) -> Result<(Self, String)> {
        match listen {
            Listen::Tcp(address, admits) => {
                crate::host_guard::before_using_address(&address.to_string());
                let listener = TcpListener::bind(address).await;
                let listener = listener.with_context(|| format!("listen at {address}"))?;
                let url = format!("{scheme}://{}", listener.local_addr()?);
                Ok((Self::Tcp(listener, admits), url))
            }
            Listen::PrivateDir(path) => {
                // The path of a socket has at most 107 bytes, and that of the directory may be
                // longer.
                let dir = File::open(path).with_context(|| path.display().to_string())?;
                let listener =
                    UnixListener::bind(format!("/proc/self/fd/{}/{SOCKET}", dir.as_raw_fd()))
                        .with_context(|| format!("listen at {}", path.join(SOCKET).display()))?;
                Ok((Self::Unix(listener, 0), socket_url()))
            }
        }
    }

    /// Waits for the next connection.
    pub async fn accept(&mut self) -> io::Result<Accepted> {
        Ok(match self {
            Self::Tcp(listener, admits) => Accepted::Tcp(listener.accept().await?.0, *admits),
            Self::Unix(listener, count) => {
                let (stream, _) = listener.accept().await?;
                *count += 1;
                Accepted::Unix(stream, *count)
            }
        })
    }
}

impl Accepted {
    /// Finds out who the client is. With [`Admits::Owner`], this waits for the client's first
    /// bytes, and checks which user owns its socket.
    pub async fn identify(self, scheme: &str) -> io::Result<(Box<dyn ByteStream>, ConnectionInfo)> {
        let (stream, admits) = match self {
            Self::Tcp(stream, admits) => (stream, admits),
            Self::Unix(stream, number) => {
                let info = ConnectionInfo {
                    peer: Peer::Unix(number),
                    url: socket_url().into(),
                    refusal: None,
                };
                return Ok((Box::new(stream), info));
            }
        };

        // Sends small responses without delay. If this fails, they are only slower.
        let _ = stream.set_nodelay(true);
        let (peer, local) = (stream.peer_addr()?, stream.local_addr()?);
        let mut refusal = None;
        if admits == Admits::Owner {
            // The lookup reads the table of all sockets, so skip it for a client that sends
            // nothing.
            stream.readable().await?;
            refusal = owner::refusal_reason(peer, local).await;
            // This fails after a reset, when the client's address may have passed to another
            // socket.
            stream.peer_addr()?;
        }

        let url =
            format!("{scheme}://{}", SocketAddr::new(local.ip().to_canonical(), local.port()));
        let info = ConnectionInfo {
            peer: Peer::Tcp(peer),
            url: url.into(),
            refusal: refusal.map(Arc::from),
        };
        Ok((Box::new(stream), info))
    }
}

/// The URL for a client that runs in the directory of the socket.
fn socket_url() -> String {
    format!("unix://{SOCKET}")
}
