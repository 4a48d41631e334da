//! A connection for the engine's jobs, whose calls block. It connects and signs in again when that is needed.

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
    client::{ANSWER, Client, Failure, PART, STATUS, failure_of},
    endpoint::Endpoint,
    settings::Settings,
};
use crate::{args::Connection, context::Context};

/// How long a call may go on after a signal, and how long a member may take to show that it is current.
const SHORT: Duration = Duration::from_secs(3);

const ARCHIVING: &str = "the archiver requires a user with the root role";
const WRITING: &str = "this operation requires a user with permission to read and write the keys";

/// The members that the user named.
pub struct Session<'s> {
    context: &'s Context,
    runtime: Runtime,
    settings: Settings,
    endpoints: Vec<Endpoint>,
    /// The connection, and the number of the endpoint to try first for the next one.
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

    fn run<T>(&self, work: impl Future<Output = Result<T>>) -> io::Result<T> {
        let stopped = async {
            while !self.context.ui.interrupted() {
                sleep(Duration::from_millis(50)).await;
            }
            sleep(SHORT).await;
        };
        let done = self.runtime.block_on(async {
            tokio::select! {
                done = work => done,
                () = stopped => Err(anyhow!("interrupted")),
            }
        });
        done.map_err(|error| {
            let fault = SystemFault::of(error.as_ref());
            io::Error::other(FlattenedError::new(format!("{error:#}"), fault))
        })
    }

    async fn connect(&self, endpoint: &Endpoint) -> Result<Client> {
        let mut client = Client::connect(endpoint, &self.settings).await?;
        client.sign_in(&self.settings).await.map(|()| client)
    }

    async fn client(&self) -> Result<Client> {
        let known = || self.client.lock().unwrap_or_else(PoisonError::into_inner);
        let (client, first) = known().clone();
        let mut client = client.context("no endpoint");
        for (number, endpoint) in
            self.endpoints.iter().enumerate().cycle().skip(first).take(self.endpoints.len())
        {
            if client.is_err() {
                client = self
                    .connect(endpoint)
                    .await
                    .map(Client::with_long_answers)
                    .with_context(|| endpoint.given.clone());
                *known() = (client.as_ref().ok().cloned(), number + 1);
            }
        }
        client
    }

    /// Sends a request that can be repeated, at most so many times.
    fn ask<Q, A>(
        &self,
        (attempts, patience, needs): (u32, Duration, &str),
        path: &'static str,
        request: &Q,
    ) -> io::Result<A>
    where
        Q: Message + Clone + 'static,
        A: Message + Default + 'static,
    {
        let patience = self.settings.command_timeout.unwrap_or(patience);
        self.run(async {
            let (mut failed, mut learners) = (0_u32, 0);
            loop {
                let mut client = self.client().await?;
                let (error, is_anonymous) =
                    match client.ask_within(patience, path, request.clone()).await {
                        Ok(answer) => return Ok(answer),
                        Err(status) if status.message().ends_with("not supported for learner") => {
                            self.client.lock().unwrap_or_else(PoisonError::into_inner).0 = None;
                            learners += 1;
                            ensure!(
                                learners < self.endpoints.len() * (failed as usize + 1),
                                "{}: {}; pass a running voting member with --endpoints",
                                client.endpoint.given,
                                status.message()
                            );
                            continue;
                        }
                        // Authentication may have been switched on since.
                        Err(status) => (
                            failure_of(&status, needs),
                            status.message().ends_with("user name is empty"),
                        ),
                    };
                let may_pass =
                    error.is::<Failure>() || (is_anonymous && self.settings.user.is_some());
                self.client.lock().unwrap_or_else(PoisonError::into_inner).0.take_if(|_| may_pass);
                if !may_pass || failed + 1 == attempts {
                    return Err(error.context(client.endpoint.given));
                }
                sleep(Duration::from_secs(failed.into())).await;
                failed += 1;
            }
        })
    }
}

impl Member for Session<'_> {
    fn status(&self) -> io::Result<StatusResponse> {
        self.ask((2, SHORT, ARCHIVING), STATUS, &Nothing {})
    }

    fn read_linearizably(&self) -> io::Result<()> {
        let request =
            RangeRequest { key: b"health".into(), count_only: true, ..RangeRequest::default() };
        self.ask((2, SHORT, ARCHIVING), "/etcdserverpb.KV/Range", &request).map(|Nothing {}| ())
    }

    fn hash_kv(&self) -> io::Result<HashKvResponse> {
        self.ask((2, PART, ARCHIVING), "/etcdserverpb.Maintenance/HashKV", &Nothing {})
    }

    fn snapshot(&self, out: &mut dyn Write) -> io::Result<()> {
        // On a connection of its own, it does not hold up the short questions.
        self.run(async {
            let endpoint = self.client().await?.endpoint;
            self.connect(&endpoint).await?.snapshot(|part| Ok(out.write_all(part)?)).await
        })
    }
}

impl Target for Session<'_> {
    fn statuses(&self) -> io::Result<Vec<StatusResponse>> {
        let patience = self.settings.command_timeout.unwrap_or(ANSWER);
        self.run(async {
            // That no member can be reached is an error, not an unknown size.
            self.client().await?;
            let mut all = Vec::new();
            for endpoint in &self.endpoints {
                if let Ok(mut client) = self.connect(endpoint).await
                    && let Ok(status) = client.ask_within(patience, STATUS, Nothing {}).await
                {
                    all.push(status);
                }
            }
            Ok(all)
        })
    }

    fn txn(&self, request: &TxnRequest) -> io::Result<TxnResponse> {
        self.ask((4, ANSWER, WRITING), "/etcdserverpb.KV/Txn", request)
    }

    fn has_lease(&self, id: i64) -> io::Result<bool> {
        let request = LeaseTimeToLiveRequest { id, keys: false };
        let found: LeaseTimeToLiveResponse =
            self.ask((4, ANSWER, WRITING), "/etcdserverpb.Lease/LeaseTimeToLive", &request)?;
        Ok(found.ttl >= 0)
    }
}
