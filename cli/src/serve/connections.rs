//! Accepts connections, with TLS if it is asked for.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::{
        OwnedSemaphorePermit, Semaphore,
        mpsc::{self, Sender},
        oneshot,
    },
};
use tokio_rustls::TlsAcceptor;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::server::Connected;

use super::{
    authority::WithAuthority,
    backlog::{Backlog, PROGRESS_BYTES},
    listener::{Accepted, ByteStream, ConnectionInfo, Listener},
};

/// Maximum number of open connections. Later ones wait until another ends.
const MAX_CONNECTIONS: usize = 2_000;
/// How long a client may take for its first byte, for the TLS handshake, and then for the HTTP/2
/// preface.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// A connection of a client.
pub struct Connection {
    bytes: WithAuthority<Box<dyn ByteStream>>,
    info: ConnectionInfo,
    backlog: Arc<Backlog>,
    /// Completes when the backlog closes this connection, and is `None` from then on.
    closed: Option<oneshot::Receiver<()>>,
    /// The bytes that were sent since the last report to the backlog.
    sent: usize,
    /// Makes room for another connection when this one ends.
    _permit: OwnedSemaphorePermit,
}

/// Returns the scheme of the server's URL.
pub fn scheme(tls: Option<&TlsAcceptor>) -> &'static str {
    if tls.is_some() { "https" } else { "http" }
}

/// Accepts connections of `listener`.
pub fn accept(
    mut listener: Listener,
    tls: Option<TlsAcceptor>,
    backlog: Arc<Backlog>,
) -> ReceiverStream<io::Result<Connection>> {
    let (sender, connections) = mpsc::channel(1);
    tokio::spawn(async move {
        let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
        loop {
            let Ok(permit) = Arc::clone(&permits).acquire_owned().await else { return };
            let accepted = tokio::select! {
                accepted = listener.accept() => accepted,
                () = sender.closed() => return,
            };
            match accepted {
                // A slow handshake must not delay other clients.
                Ok(accepted) => {
                    let backlog = Arc::clone(&backlog);
                    tokio::spawn(handshake(accepted, permit, tls.clone(), backlog, sender.clone()));
                }
                // For example, too many files are open. The next attempt may succeed.
                Err(_) => tokio::time::sleep(ACCEPT_RETRY_DELAY).await,
            }
        }
    });
    ReceiverStream::new(connections)
}

/// Identifies the client, performs the TLS handshake, waits for the HTTP/2 preface, and passes the
/// connection to the server. The connection is dropped if a step fails or times out.
async fn handshake(
    accepted: Accepted,
    permit: OwnedSemaphorePermit,
    tls: Option<TlsAcceptor>,
    backlog: Arc<Backlog>,
    sender: Sender<io::Result<Connection>>,
) {
    let identified =
        tokio::time::timeout(HANDSHAKE_TIMEOUT, accepted.identify(scheme(tls.as_ref())));
    let Ok(Ok((stream, info))) = identified.await else { return };
    let bytes: Box<dyn ByteStream> = match tls {
        None => stream,
        Some(tls) => match tokio::time::timeout(HANDSHAKE_TIMEOUT, tls.accept(stream)).await {
            Ok(Ok(stream)) => Box::new(stream),
            // The client learns the reason from TLS.
            Ok(Err(_)) | Err(_) => return,
        },
    };
    let mut bytes = WithAuthority::new(bytes);
    // A client that sends no preface must not keep its permit.
    if !matches!(tokio::time::timeout(HANDSHAKE_TIMEOUT, bytes.read_preface()).await, Ok(Ok(()))) {
        return;
    }

    let closed = Some(backlog.connect(Some(info.peer)));
    let connection = Connection { bytes, info, backlog, closed, sent: 0, _permit: permit };
    // This only fails if the server is stopping.
    let _ = sender.send(Ok(connection)).await;
}

impl Connection {
    /// Fails once the backlog has closed this connection.
    fn require_open(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        self.closed.take_if(|closed| Pin::new(closed).poll(context).is_ready());
        match self.closed {
            Some(_) => Ok(()),
            None => Err(io::Error::new(io::ErrorKind::TimedOut, "the client reads too slowly")),
        }
    }

    /// Reports progress to the backlog after every [`PROGRESS_BYTES`], and returns `bytes`.
    fn count_sent(&mut self, bytes: usize) -> usize {
        self.sent += bytes;
        if self.sent >= PROGRESS_BYTES {
            self.sent = 0;
            self.backlog.record_progress(Some(self.info.peer));
        }
        bytes
    }
}

impl Connected for Connection {
    type ConnectInfo = ConnectionInfo;

    fn connect_info(&self) -> ConnectionInfo {
        self.info.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.require_open(context)?;
        Pin::new(&mut self.bytes).poll_read(context, out)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.require_open(context)?;
        Pin::new(&mut self.bytes.connection)
            .poll_write(context, bytes)
            .map_ok(|sent| self.count_sent(sent))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.require_open(context)?;
        Pin::new(&mut self.bytes.connection)
            .poll_write_vectored(context, bytes)
            .map_ok(|sent| self.count_sent(sent))
    }

    fn is_write_vectored(&self) -> bool {
        self.bytes.connection.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.require_open(context)?;
        Pin::new(&mut self.bytes.connection).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.require_open(context)?;
        Pin::new(&mut self.bytes.connection).poll_shutdown(context)
    }
}
