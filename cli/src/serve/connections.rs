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
    listener::{Accepted, Bytes, Ends, Listener},
};

/// Maximum number of open connections. Later ones wait until another ends.
const MOST: usize = 2_000;
/// How long a client may take for its first byte, for the TLS handshake, and then for the text at the start of a connection.
const PATIENCE: Duration = Duration::from_secs(10);

/// A connection of a client.
pub struct Connection {
    bytes: WithAuthority<Box<dyn Bytes>>,
    ends: Ends,
    backlog: Arc<Backlog>,
    /// Completes when the backlog closes this connection, and is `None` from then on.
    closed: Option<oneshot::Receiver<()>>,
    /// The bytes that were sent since the last report to the backlog.
    sent: usize,
    /// Makes room for another connection when this one ends.
    _place: OwnedSemaphorePermit,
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
        let places = Arc::new(Semaphore::new(MOST));
        loop {
            let Ok(place) = Arc::clone(&places).acquire_owned().await else { return };
            let accepted = tokio::select! {
                accepted = listener.accept() => accepted,
                () = sender.closed() => return,
            };
            match accepted {
                // A slow handshake must not delay other clients.
                Ok(accepted) => {
                    let backlog = Arc::clone(&backlog);
                    tokio::spawn(agree(accepted, place, tls.clone(), backlog, sender.clone()));
                }
                // For example, too many files are open. The next attempt may succeed.
                Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
    });
    ReceiverStream::new(connections)
}

/// Performs the TLS handshake, and passes the connection to the server.
async fn agree(
    accepted: Accepted,
    place: OwnedSemaphorePermit,
    tls: Option<TlsAcceptor>,
    backlog: Arc<Backlog>,
    sender: Sender<io::Result<Connection>>,
) {
    let identified = tokio::time::timeout(PATIENCE, accepted.identify(scheme(tls.as_ref())));
    let Ok(Ok((stream, ends))) = identified.await else { return };
    let bytes: Box<dyn Bytes> = match tls {
        None => stream,
        Some(tls) => match tokio::time::timeout(PATIENCE, tls.accept(stream)).await {
            Ok(Ok(stream)) => Box::new(stream),
            // The client learns the reason from TLS.
            Ok(Err(_)) | Err(_) => return,
        },
    };
    let mut bytes = WithAuthority::new(bytes);
    // A client that does not begin must not keep its place.
    if !matches!(tokio::time::timeout(PATIENCE, bytes.begin()).await, Ok(Ok(()))) {
        return;
    }
    let closed = Some(backlog.connect(Some(ends.peer)));
    let connection = Connection { bytes, ends, backlog, closed, sent: 0, _place: place };
    // If nobody receives it, the server ends.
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

    fn count_sent(&mut self, bytes: usize) -> usize {
        self.sent += bytes;
        if self.sent >= PROGRESS_BYTES {
            self.sent = 0;
            self.backlog.record_progress(Some(self.ends.peer));
        }
        bytes
    }
}

impl Connected for Connection {
    type ConnectInfo = Ends;

    fn connect_info(&self) -> Ends {
        self.ends.clone()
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
