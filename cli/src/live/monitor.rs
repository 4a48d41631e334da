//! Serves the metrics and the health of the archiver over HTTP.

use std::{convert::Infallible, future::ready, io, net::SocketAddr, time::Duration};

use etcdsnap_engine::jobs::archive::Monitor;
use hyper::{
    Method, Request, Response, StatusCode,
    body::Incoming,
    header::{CONTENT_TYPE, HeaderValue},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use tokio::{
    net::TcpListener,
    runtime::{Builder, Runtime},
    task::JoinSet,
    time::{sleep, timeout},
};

/// The number and the duration of connections are limited, so that clients cannot use up the
/// archiver's file descriptors.
const MAX_CONNECTIONS: usize = 64;
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// A server that runs until it is dropped.
pub struct Listening {
    pub address: SocketAddr,
    _runtime: Runtime,
}

/// Serves `/metrics` and `/health` at `address` on a background thread.
pub fn listen(address: SocketAddr, monitor: Monitor) -> io::Result<Listening> {
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let listener = runtime.block_on(TcpListener::bind(address))?;
    let address = listener.local_addr()?;
    runtime.spawn(accept(listener, monitor));
    Ok(Listening { address, _runtime: runtime })
}

/// Accepts connections forever, and answers one request on each.
async fn accept(listener: TcpListener, monitor: Monitor) {
    let mut connections = JoinSet::new();
    loop {
        if connections.len() >= MAX_CONNECTIONS {
            connections.join_next().await;
        }
        let Ok((stream, _)) = listener.accept().await else {
            sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };

        let monitor = monitor.clone();
        let service =
            service_fn(move |request| ready(Ok::<_, Infallible>(answer(&request, &monitor))));
        let serving =
            http1::Builder::new().keep_alive(false).serve_connection(TokioIo::new(stream), service);
        connections.spawn(timeout(CONNECTION_TIMEOUT, serving));
    }
}

fn answer(request: &Request<Incoming>, monitor: &Monitor) -> Response<String> {
    let (status, body) = match (request.uri().path(), monitor.health()) {
        _ if ![Method::GET, Method::HEAD].contains(request.method()) => {
            (StatusCode::METHOD_NOT_ALLOWED, "use GET\n".to_owned())
        }
        ("/metrics", _) => (StatusCode::OK, monitor.metrics()),
        ("/health", Ok(role)) => (StatusCode::OK, format!("{role}\n")),
        ("/health", Err(why)) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
        _ => (StatusCode::NOT_FOUND, "ask for /metrics or /health\n".to_owned()),
    };

    let mut response = Response::new(body);
    *response.status_mut() = status;
    let content_type = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
    response.headers_mut().insert(CONTENT_TYPE, content_type);
    response
}
