//! The address of a member, and whether it uses TLS.
//!
//! Source: etcd `client/v3/internal/endpoint/endpoint.go`.

use std::io;

use anyhow::{Result, bail, ensure};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpStream, UnixStream},
};

/// A connection, with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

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
    /// Parses a URL or `HOST:PORT`. `prefers_tls` decides if the scheme does not.
    pub fn parse(given: &str, prefers_tls: bool) -> Result<Self> {
        let has_user = given.contains('@') && !given.starts_with("unix");
        ensure!(!has_user, "an endpoint cannot contain a user or a password: give --user");
        let (scheme, address) = match given.split_once(':') {
            Some((scheme @ ("unix" | "unixs"), path)) => {
                (scheme, path.strip_prefix("//").unwrap_or(path))
            }
            _ => {
                let (scheme, rest) = given.split_once("://").unwrap_or(("", given));
                (scheme, rest.split('/').next().unwrap_or(rest))
            }
        };
        let has_tls = match scheme.to_ascii_lowercase().as_str() {
            "https" | "unixs" => true,
            "http" => false,
            "unix" | "" => prefers_tls,
            _ => bail!("endpoint {given}: expected the scheme http, https, unix or unixs"),
        };
        let is_unix = scheme.starts_with("unix");
        let has_port =
            address.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        ensure!(is_unix || has_port, "endpoint {given:?} has no port; etcd's usual one is 2379");
        let host = if !is_unix && address.starts_with(':') { "localhost" } else { "" };
        Ok(Self { given: given.to_owned(), address: format!("{host}{address}"), is_unix, has_tls })
    }

    /// The name that the server's certificate must have. For a unix socket, it comes from the name of the file.
    pub fn host(&self) -> &str {
        let last = self.address.rsplit('/').next().unwrap_or_default();
        last.rsplit_once(':').map_or(last, |(host, _)| host).trim_matches(['[', ']'])
    }

    /// Connects, without TLS.
    pub async fn dial(&self) -> io::Result<Box<dyn Stream>> {
        if self.is_unix {
            return Ok(Box::new(UnixStream::connect(&self.address).await?));
        }
        let stream = TcpStream::connect(&self.address).await?;
        stream.set_nodelay(true)?;
        Ok(Box::new(stream))
    }
}
