//! Listens on a TCP address or a Unix socket, and decides who may use a connection.

use std::{fs::File, io, net::SocketAddr, os::fd::AsRawFd as _, path::Path, sync::Arc};

use anyhow::{Context as _, Result};
use serde::{Serialize, Serializer};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream, UnixListener, UnixStream},
};

use super::owner;

/// The name of the Unix socket. etcd's clients treat it as a host and a port, and never use a proxy for this host.
const SOCKET: &str = "localhost:1";

/// Where the server listens.
#[derive(Clone, Copy, Debug)]
pub enum Listen<'p> {
    /// Port 0 is any free one.
    Tcp(SocketAddr, Admits),
    /// At a Unix socket in a directory that other users cannot enter.
    PrivateDir(&'p Path),
}

/// Whose TCP connections are served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admits {
    /// Those of the user who runs the server, and of root.
    Owner,
    /// All. Clients may still need a certificate or a password.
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

/// The two ends of a connection.
#[derive(Clone)]
pub struct Ends {
    pub peer: Peer,
    /// The URL at which the client has reached this server.
    pub url: Arc<str>,
    /// Why no call of this client is answered.
    pub refusal: Option<Arc<str>>,
}

/// A stream of bytes, encrypted or not.
pub trait Bytes: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Bytes for T {}

/// A listening socket.
pub enum Listener {
    Tcp(TcpListener, Admits),
    /// With the number of connections so far.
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
                // The path of a socket has at most 107 bytes, and that of the directory may be longer.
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
    /// Finds out who the client is.
    pub async fn identify(self, scheme: &str) -> io::Result<(Box<dyn Bytes>, Ends)> {
        let (stream, admits) = match self {
            Self::Tcp(stream, admits) => (stream, admits),
            Self::Unix(stream, number) => {
                let ends =
                    Ends { peer: Peer::Unix(number), url: socket_url().into(), refusal: None };
                return Ok((Box::new(stream), ends));
            }
        };
        // Sends small responses without delay. If this fails, they are only slower.
        let _ = stream.set_nodelay(true);
        let (peer, own) = (stream.peer_addr()?, stream.local_addr()?);
        let mut refusal = None;
        if admits == Admits::Owner {
            // The search reads the table of all sockets, which a silent client is not worth.
            stream.readable().await?;
            refusal = owner::refusal(peer, own).await;
            // This fails after a reset, when the client's address may have passed to another socket.
            stream.peer_addr()?;
        }
        let url = format!("{scheme}://{}", SocketAddr::new(own.ip().to_canonical(), own.port()));
        let ends = Ends { peer: Peer::Tcp(peer), url: url.into(), refusal: refusal.map(Arc::from) };
        Ok((Box::new(stream), ends))
    }
}

/// The URL for a client that runs in the directory of the socket.
fn socket_url() -> String {
    format!("unix://{SOCKET}")
}
