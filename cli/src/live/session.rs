//! A connection for the engine's jobs, whose calls block. It connects and signs in again when that
//! is needed.

use std::{
    io::{self, Write},
    sync::{Mutex, PoisonError},
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, ensure};
use etcdsnap_engine::{
    FlattenedError, SystemFault,
    jobs::{archive::Member, put_back::Target},
    pb::{
        kvpb::RangeRequest,
        rpcpb::{
            HashKvResponse, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, Nothing,
            StatusResponse, TxnResponse,
        },
        txnpb::TxnRequest,
    },
    progress::Progress as _,
};
use prost::Message;
use tokio::{runtime::Runtime, time::sleep};

use super::{
    client::{
        ANSWER_TIMEOUT, Client, Failure, SLOW_ANSWER_TIMEOUT, STATUS, Unauthorized, status_error,
    },
    endpoint::Endpoint,
    settings::Settings,
};
use crate::{args::Connection, context::Context};

/// How long a call may go on after a signal, and how long a member may take to show that it is
/// current.
const SHORT_TIMEOUT: Duration = Duration::from_secs(3);
/// How often a waiting call looks for a signal.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

const ARCHIVER_USER: &str = "the archiver requires a user with the root role";
const WRITER_USER: &str =
    "this operation requires a user with permission to read and write the keys";

/// A lazily opened connection to one of the members that the user named.
pub struct Session<'s> {
    context: &'s Context,
    runtime: Runtime,
    settings: Settings,
    endpoints: Vec<Endpoint>,
    /// The connection, and the index of the endpoint to try first when reconnecting.
    client: Mutex<(Option<Client>, usize)>,
}

impl<'s> Session<'s> {
    /// Reads the flags. Unlike etcdctl, it assumes no endpoint.
    pub fn new(context: &'s Context, connection: &Connection) -> Result<Self> {
        ensure!(connection.has_endpoint(), "pass the server with --endpoints URL");
        Self::with_settings(context, Settings::new(connection, |line| context.warn(line))?)
    }

    pub(super) fn with_settings(context: &'s Context, settings: Settings) -> Result<Self> {
        let endpoints = settings.parsed_endpoints()?;
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        Ok(Self { context, runtime, settings, endpoints, client: Mutex::default() })
    }

    pub fn has_one_endpoint(&self) -> bool {
        self.endpoints.len() == 1
    }

    /// Blocks until `work` is done. After a signal, it gets [`SHORT_TIMEOUT`] to finish.
    fn run<T>(&self, work: impl Future<Output = Result<T>>) -> io::Result<T> {
        let stopped = async {
            while !self.context.ui.interrupted() {
                sleep(POLL_INTERVAL).await;
            }
            sleep(SHORT_TIMEOUT).await;
        };
        let result = self.runtime.block_on(async {
            tokio::select! {
                result = work => result,
                () = stopped => Err(anyhow!("interrupted")),
            }
        });
        result.map_err(|error| {
            let fault = SystemFault::of(error.as_ref());
            // Without TLS, a closed connection may also mean that the member is restarting.
            let is_certificate_refused = self.endpoints.iter().all(|endpoint| endpoint.has_tls)
                && matches!(error.downcast_ref(), Some(Failure::Certificates(..)));
            let is_denied = is_certificate_refused || error.is::<Unauthorized>();
            let kind =
                if is_denied { io::ErrorKind::PermissionDenied } else { io::ErrorKind::Other };
            io::Error::new(kind, FlattenedError::new(format!("{error:#}"), fault))
        })
    }

    async fn connect(&self, endpoint: &Endpoint) -> Result<Client> {
        let mut client = Client::connect(endpoint, &self.settings).await?;
        client.sign_in(&self.settings).await.map(|()| client)
    }

    /// Returns the open connection, or else connects to the first endpoint that works. The search
    /// begins after the endpoint that was tried last.
    async fn client(&self) -> Result<Client> {
        let cached = || self.client.lock().unwrap_or_else(PoisonError::into_inner);
        let (client, first_index) = cached().clone();
        let mut client = client.context("no endpoint");
        for (index, endpoint) in
            self.endpoints.iter().enumerate().cycle().skip(first_index).take(self.endpoints.len())
        {
            if client.is_err() {
                client = self
                    .connect(endpoint)
                    .await
                    .map(Client::without_size_limit)
                    .with_context(|| endpoint.given.clone());
                *cached() = (client.as_ref().ok().cloned(), index + 1);
            }
        }
        client
    }

    /// Sends a request that is safe to repeat, and reconnects after a transient error, for at most
    /// `attempts` attempts. If a learner refuses the request, the next endpoint is tried without
    /// using up an attempt.
    fn ask<Q, A>(
        &self,
        (attempts, time_limit, required_user): (u32, Duration, &str),
        path: &'static str,
        request: &Q,
    ) -> io::Result<A>
    where
        Q: Message + Clone + 'static,
        A: Message + Default + 'static,
    {
        let time_limit = self.settings.command_timeout.unwrap_or(time_limit);
        self.run(async {
            let (mut failures, mut learners) = (0_u32, 0);
            loop {
                let mut client = self.client().await?;
                let (error, is_anonymous) =
                    match client.ask_within(time_limit, path, request.clone()).await {
                        Ok(answer) => return Ok(answer),
                        Err(status) if status.message().ends_with("not supported for learner") => {
                            self.client.lock().unwrap_or_else(PoisonError::into_inner).0 = None;
                            learners += 1;
                            ensure!(
                                learners < self.endpoints.len() * (failures as usize + 1),
                                "{}: {}; pass a running voting member with --endpoints",
                                client.endpoint.given,
                                status.message()
                            );
                            continue;
                        }
                        // Authentication may have been switched on since.
                        Err(status) => (
                            status_error(&status, required_user),
                            status.message().ends_with("user name is empty"),
                        ),
                    };

                let is_retryable =
                    error.is::<Failure>() || (is_anonymous && self.settings.user.is_some());
                self.client
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .0
                    .take_if(|_| is_retryable);
                if !is_retryable || failures + 1 == attempts {
                    return Err(error.context(client.endpoint.given));
                }
                sleep(Duration::from_secs(failures.into())).await;
                failures += 1;
            }
        })
    }
}

impl Member for Session<'_> {
    fn status(&self) -> io::Result<StatusResponse> {
        self.ask((2, SHORT_TIMEOUT, ARCHIVER_USER), STATUS, &Nothing {})
    }

    fn read_linearizably(&self) -> io::Result<()> {
        let request =
            RangeRequest { key: b"health".into(), count_only: true, ..RangeRequest::default() };
        self.ask((2, SHORT_TIMEOUT, ARCHIVER_USER), "/etcdserverpb.KV/Range", &request)
            .map(|Nothing {}| ())
    }

    fn hash_kv(&self) -> io::Result<HashKvResponse> {
        self.ask(
            (2, SLOW_ANSWER_TIMEOUT, ARCHIVER_USER),
            "/etcdserverpb.Maintenance/HashKV",
            &Nothing {},
        )
    }

    fn snapshot(&self, out: &mut dyn Write) -> io::Result<()> {
        // The snapshot gets its own connection, so that it does not delay short requests.
        self.run(async {
            let endpoint = self.client().await?.endpoint;
            self.connect(&endpoint).await?.snapshot(|part| Ok(out.write_all(part)?)).await
        })
    }
}

impl Target for Session<'_> {
    fn statuses(&self) -> io::Result<Vec<StatusResponse>> {
        let time_limit = self.settings.command_timeout.unwrap_or(ANSWER_TIMEOUT);
        self.run(async {
            // Fail if no member can be reached. An empty list would only mean an unknown size.
            self.client().await?;
            let mut responses = Vec::new();
            for endpoint in &self.endpoints {
                if let Ok(mut client) = self.connect(endpoint).await
                    && let Ok(status) = client.ask_within(time_limit, STATUS, Nothing {}).await
                {
                    responses.push(status);
                }
            }
            Ok(responses)
        })
    }

    fn txn(&self, request: &TxnRequest) -> io::Result<TxnResponse> {
        self.ask((4, ANSWER_TIMEOUT, WRITER_USER), "/etcdserverpb.KV/Txn", request)
    }

    fn has_lease(&self, id: i64) -> io::Result<bool> {
        let request = LeaseTimeToLiveRequest { id, keys: false };
        let found: LeaseTimeToLiveResponse = self.ask(
            (4, ANSWER_TIMEOUT, WRITER_USER),
            "/etcdserverpb.Lease/LeaseTimeToLive",
            &request,
        )?;
        Ok(found.ttl >= 0)
    }
}
