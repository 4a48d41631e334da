//! Sends a single HTTP/1.1 request.

use anyhow::{Result, anyhow};
use http_body_util::{BodyExt as _, Limited};
use hyper::{Request, Response, client::conn::http1::handshake};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

const MAX_BODY_BYTES: usize = 1 << 20;

/// Sends `request` over `stream`, and reads the whole response.
pub async fn send(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    request: Request<String>,
) -> Result<Response<String>> {
    let (mut sender, connection) = handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);

    let (head, body) = sender.send_request(request).await?.into_parts();
    let body =
        Limited::new(body, MAX_BODY_BYTES).collect().await.map_err(|error| anyhow!(error))?;
    Ok(Response::from_parts(head, String::from_utf8_lossy(&body.to_bytes()).into_owned()))
}
