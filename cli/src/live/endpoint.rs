//! The address of a member, and whether it uses TLS.
//!
//! Source: etcd `client/v3/internal/endpoint/endpoint.go`.

use std::{
    cmp::Ordering,
    io,
    net::{Ipv6Addr, SocketAddr},
};

use anyhow::{Result, bail, ensure};
use etcdsnap_engine::internal::{datadir::Peer, url::HostPort};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpStream, UnixStream},
};

use crate::sockets::{connected, tcp_sockets};

/// A connection, with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// What identifies the other end of a connection.
#[derive(Clone, Copy, Debug)]
pub enum Route {
    /// The addresses of both ends.
    Tcp { local: SocketAddr, remote: SocketAddr },
    /// The process that listens on the socket, if the system names it.
    Unix(Option<i32>),
}

impl Route {
    /// Returns the other end, if it is in the network namespace of this process.
    pub fn peer(self) -> Option<Peer> {
        match self {
            Self::Tcp { local, remote } => {
                connected(&tcp_sockets(), remote, local).next().map(|it| Peer::Socket(it.inode))
            }
            Self::Unix(process) => process.map(Peer::Process),
        }
    }
}

/// A parsed endpoint.
#[derive(Clone, Debug)]
pub struct Endpoint {
    /// The text that the user gave.
    pub given: String,
    /// `HOST:PORT`, or the path of a unix socket.
    pub address: String,
    pub is_unix: bool,
    pub has_tls: bool,
}

impl Endpoint {
    /// Parses a URL or `HOST:PORT`. `prefers_tls` applies if the scheme is `unix` or missing.
    pub fn parse(given: &str, prefers_tls: bool) -> Result<Self> {
        let has_user = given.contains('@') && !given.starts_with("unix");
        ensure!(
            !has_user,
            "an endpoint cannot contain a user name or password: use --user instead"
        );

        let (scheme, address) = match given.split_once(':') {
            Some((scheme @ ("unix" | "unixs"), path)) => (scheme, path.trim_prefix("//")),
            _ => {
                let (scheme, rest) = given.split_once("://").unwrap_or(("", given));
                (scheme, strip_brackets(rest.split('/').next().unwrap_or(rest)))
            }
        };
        let has_tls = match scheme.to_ascii_lowercase().as_str() {
            "https" | "unixs" => true,
            "http" => false,
            "unix" | "" => prefers_tls,
            _ => bail!("endpoint {given}: the scheme must be http, https, unix or unixs"),
        };

        let is_unix = scheme.starts_with("unix");
        let parts = HostPort::split(address).filter(|_| !is_unix);
        ensure!(
            is_unix || parts.and_then(HostPort::port_number).is_some(),
            "endpoint {given:?} is missing a port (etcd's default client port is 2379)"
        );
        let address = match parts {
            Some(HostPort { host: "", port }) => format!("localhost:{port}"),
            // Go allows brackets around any host. The system's resolver allows them only around an
            // IPv6 address.
            Some(HostPort { host, port }) if !host.contains(':') => {
                format!("{}:{port}", strip_brackets(host))
            }
            _ => address.to_owned(),
        };
        Ok(Self { given: given.to_owned(), address, is_unix, has_tls })
    }

    /// The name that the server's certificate must have. For a unix socket, it comes from the name
    /// of the file.
    pub fn host(&self) -> &str {
        let file_name = self.address.rsplit('/').next().unwrap_or_default();
        HostPort::split(file_name).unwrap_or(HostPort { host: file_name, port: "" }).bare_host()
    }

    /// Connects, without TLS.
    pub async fn dial(&self) -> io::Result<Box<dyn Stream>> {
        Ok(self.dial_with_route().await?.0)
    }

    /// Like [`Self::dial`], but also tells where the connection leads.
    pub async fn dial_with_route(&self) -> io::Result<(Box<dyn Stream>, Route)> {
        if self.is_unix {
            let stream = UnixStream::connect(&self.address).await?;
            let route = Route::Unix(stream.peer_cred()?.pid());
            return Ok((Box::new(stream), route));
        }
        crate::host_guard::before_using_address(&self.address);
        let stream = TcpStream::connect(&self.address).await?;
        stream.set_nodelay(true)?;
        let route = Route::Tcp { local: stream.local_addr()?, remote: stream.peer_addr()? };
        Ok((Box::new(stream), route))
    }
}

/// Splits a list of endpoints at its commas. The list may be in brackets, as etcdctl's help prints
/// it, and its items in quotes, as in CSV.
pub fn split(list: &str) -> Vec<String> {
    list.split(',')
        .map(|item| strip_brackets(item.trim()).trim().trim_matches('"').to_owned())
        .collect()
}

/// Removes the brackets around `text`, or the one that opens or closes a list. Those of an IPv6
/// address stay.
fn strip_brackets(text: &str) -> &str {
    let inner = match text.matches('[').count().cmp(&text.matches(']').count()) {
        Ordering::Greater => text.strip_prefix('['),
        Ordering::Less => text.strip_suffix(']'),
        Ordering::Equal => text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')),
    };
    inner.filter(|inner| inner.parse::<Ipv6Addr>().is_err()).unwrap_or(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(list: &str) -> Result<String> {
        let all = split(list).into_iter().map(|one| Ok(Endpoint::parse(&one, false)?.address));
        Ok(all.collect::<Result<Vec<_>>>()?.join(" "))
    }

    #[test]
    fn only_the_brackets_of_an_ipv6_address_stay() {
        for (list, expected) in [
            ("https://[127.0.0.1]:2379", "127.0.0.1:2379"),
            ("[127.0.0.1:2379]", "127.0.0.1:2379"),
            ("[https://[cp1]:2379/]", "cp1:2379"),
            ("https://[127.0.0.1:2379]", "127.0.0.1:2379"),
            ("[a:1, b:2]", "a:1 b:2"),
            ("[a:1],[b:2]", "a:1 b:2"),
            (r#"["http://a:1","http://b:2"]"#, "a:1 b:2"),
            ("[::1]:2379", "[::1]:2379"),
            ("[[::1]:1,http://[::2]:2]", "[::1]:1 [::2]:2"),
            ("unix://run/[1]", "run/[1]"),
        ] {
            assert_eq!(addresses(list).unwrap(), expected);
        }
        for list in ["[::1]", "https://[::1]", "[127.0.0.1]", "[]"] {
            assert!(addresses(list).unwrap_err().to_string().contains("missing a port"), "{list}");
        }
    }
}
