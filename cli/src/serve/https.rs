//! Asks an API server whether it is ready.

use std::{net::SocketAddr, path::Path, sync::Arc, time::Duration};

use anyhow::Result;
use hyper::Request;
use tokio::{net::TcpStream, runtime, time::timeout};
use tokio_rustls::{
    TlsConnector,
    rustls::{ClientConfig, RootCertStore, pki_types::ServerName},
};

use crate::{
    http1,
    tls::{certificates, provider},
};

/// How long the server may take to answer.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Requests `path` with a bearer token, and returns the status code. `certificate` is the file with
/// the server's own certificates, which are the only ones trusted.
pub fn https_status(
    address: SocketAddr,
    certificate: &Path,
    token: &str,
    path: &str,
) -> Result<u16> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates(certificate)?);
    let config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    let name = ServerName::IpAddress(address.ip().into());
    let request = Request::get(path)
        .header("host", address.to_string())
        .header("authorization", format!("Bearer {token}"))
        .body(String::new())?;

    let exchange = async {
        let stream = TcpStream::connect(address).await?;
        let stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await?;
        http1::send(stream, request).await
    };
    let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
    let response = runtime.block_on(async { timeout(TIMEOUT, exchange).await })??;
    Ok(response.status().as_u16())
}
