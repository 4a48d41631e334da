//! Starts the server and ends it.

use std::{sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use etcdsnap_engine::serve::Served;
use tokio::{runtime::Runtime, sync::watch, task::JoinHandle};
use tonic::transport::{Error, Server};

use super::{
    AccessLog, Tls,
    call::Api,
    connections::{accept, scheme},
    lease,
    listener::{Listen, Listener},
};

/// How often a silent client is asked whether it is still there.
const PING_INTERVAL: Duration = Duration::from_secs(60);
/// How many calls a connection may have open. Clients wait with further ones.
const MAX_STREAMS: u32 = 1_000;
/// Time for clients to receive their last responses after a signal.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// How the store is served.
#[derive(Debug)]
pub struct Settings<'s> {
    /// Where to listen.
    pub listen: Listen<'s>,
    /// The files for TLS.
    pub tls: Option<Tls<'s>>,
    /// Where requests are listed.
    pub log: Option<AccessLog>,
    /// Whether leases expire.
    pub expires_leases: bool,
}

/// A running server.
pub struct Running {
    /// Where clients can connect.
    pub url: String,
    served: Arc<Served>,
    runtime: Runtime,
    server: JoinHandle<Result<(), Error>>,
    stop_sender: watch::Sender<bool>,
}

impl Running {
    /// Serves `served` until [`Running::stop`].
    pub fn start(served: Served, settings: Settings<'_>) -> Result<Self> {
        let tls = settings.tls.map(|tls| tls.acceptor()).transpose()?;
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
        let (stop_sender, is_stopping) = watch::channel(false);
        let (revision, _) = watch::channel(served.revision());
        let served = Arc::new(served);
        let api = Api {
            served: Arc::clone(&served),
            log: settings.log.map(Arc::new),
            tokens: Arc::default(),
            backlog: Arc::default(),
            is_stopping,
            revision: Arc::new(revision),
        };
        if settings.expires_leases {
            served.start_leases()?;
            runtime.spawn(lease::expire(api.clone()));
        }

        let stop = api.shutdown();
        let (url, server) = runtime.block_on(async {
            let (listener, url) = Listener::bind(settings.listen, scheme(tls.as_ref())).await?;
            let connections = accept(listener, tls, Arc::clone(&api.backlog));
            let server = Server::builder()
                .max_concurrent_streams(MAX_STREAMS)
                .http2_keepalive_interval(Some(PING_INTERVAL))
                .http2_keepalive_timeout(Some(PING_INTERVAL));
            let server = server.serve_with_incoming_shutdown(api, connections, stop);
            anyhow::Ok((url, tokio::spawn(server)))
        })?;
        Ok(Self { url, served, runtime, server, stop_sender })
    }

    /// Returns the store.
    pub fn served(&self) -> &Served {
        &self.served
    }

    /// Stops the server, and returns what it served. Clients have two seconds to receive their last
    /// responses.
    pub fn stop(self) -> Result<Arc<Served>> {
        self.stop_sender.send_replace(true);
        let result = self
            .runtime
            .block_on(async { tokio::time::timeout(SHUTDOWN_TIMEOUT, self.server).await });
        // Threads that still read the file for a client are left behind.
        self.runtime.shutdown_background();
        if let Ok(result) = result {
            result?.context("serve")?;
        }
        Ok(self.served)
    }
}
