//! Sends a single HTTP/1.1 request.

use anyhow::{Result, anyhow};
use http_body_util::{BodyExt as _, Limited};
use hyper::{Request, client::conn::http1::handshake};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

const MAX_BODY_BYTES: usize = 1 << 20;

/// Returns the status code and the body of the response.
pub async fn send(stream: TlsStream<TcpStream>, request: Request<String>) -> Result<(u16, String)> {
    let (mut sender, connection) = handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);

    let (head, body) = sender.send_request(request).await?.into_parts();
    let body =
        Limited::new(body, MAX_BODY_BYTES).collect().await.map_err(|error| anyhow!(error))?;
    Ok((head.status.as_u16(), String::from_utf8_lossy(&body.to_bytes()).into_owned()))
}
