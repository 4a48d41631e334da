//! Blocking calls to the servers of a node, with the certificates of its settings unless the user gives others.

use std::{fmt, time::Duration};

use anyhow::{Context as _, Result};
use etcdsnap_engine::{internal::node::Certificates, kube::certs::Certificate};
use hyper::Request;
use prost::Message;
use serde::{Deserialize, Serialize};
use tokio::{net::TcpStream, runtime::Runtime, time::timeout};

use super::{
    Credential,
    certificate::outdated,
    client::{ANSWER, Client, Denial, Failure, failure_of},
    endpoint::{self, Endpoint},
    settings::Settings,
    trust::Trust,
};
use crate::{args::Connection, context::Context, http1};

/// Opens connections.
pub struct Dialer {
    runtime: Runtime,
    given: Settings,
    certificates: Certificates,
    /// The value of `--endpoints`. The variable does not count: people export it for the node's own etcd.
    pub endpoints: Vec<String>,
}

/// A gRPC server that has answered.
pub struct Remote<'d> {
    runtime: &'d Runtime,
    client: Client,
    /// Why the user could not sign in. Restored data may have other passwords, and most questions need none.
    refusal: Option<String>,
    /// The files that have worked, by the names of etcdctl's variables.
    pub files: Vec<(&'static str, std::path::PathBuf)>,
}

/// What we know about the server at an address.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Whose {
    /// It is this node's etcd, and must show the certificate of the node's settings.
    Own,
    /// The user, the node's files or a member has named its machine.
    Named,
    /// Its machine has only called this node, as anybody can. It gets no password and no token.
    Guessed,
}

/// Why a server gave no answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProbeError {
    /// Nothing listens.
    Closed,
    /// Something listens. etcd does so before it has a leader, and answers nothing.
    Listening,
    /// One side refuses the certificate of the other.
    Certificates(String),
    /// It is a learner that tells nothing to those who have not signed in, and lets nobody sign in.
    Learner,
}

/// Why a request failed.
#[derive(Debug)]
pub struct CallError {
    pub denial: Option<Denial>,
    message: String,
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for CallError {}

impl Dialer {
    pub fn new(
        context: &Context,
        connection: &Connection,
        certificates: Certificates,
    ) -> Result<Self> {
        let named = connection.given.iter().find(|(flag, _)| *flag == "--endpoints");
        let dialer = Self {
            runtime: tokio::runtime::Builder::new_multi_thread()
                .worker_threads(1)
                .enable_all()
                .build()?,
            given: Settings::new(connection, |line| context.warn(line))?,
            certificates,
            endpoints: named.map(|(_, list)| endpoint::split(list)).unwrap_or_default(),
        };
        dialer.endpoints.iter().try_for_each(|url| dialer.endpoint(url).map(drop))?;
        Ok(dialer)
    }

    /// Whether a flag or a variable names a user.
    pub fn has_user(&self) -> bool {
        self.given.user.is_some() || self.given.token.is_some()
    }

    fn endpoint(&self, url: &str) -> Result<Endpoint> {
        Endpoint::parse(url, self.given.prefers_tls || self.certificates.server.is_some())
    }

    /// Whether anything accepts a connection at `url`. This needs no certificate, and no leader.
    pub fn is_listening(&self, url: &str) -> bool {
        let Ok(endpoint) = self.endpoint(url) else { return false };
        self.within(self.given.dial_timeout, async { Ok(endpoint.dial().await?) }).is_ok()
    }

    /// Says that the certificate of the server at `url` is not valid now. This sends no certificate and no request. A member
    /// shows the one of its peer URL even without a leader.
    pub fn outdated_certificate(&self, url: &str) -> Option<String> {
        if !url.starts_with("https:") {
            return None;
        }
        let (endpoint, trust) = (self.endpoint(url).ok()?, Trust::blind(None));
        // The server may end the handshake because we have no certificate, but only after it has shown its own.
        let _refused = self.within(self.given.dial_timeout, async {
            let stream = TcpStream::connect(&endpoint.address).await?;
            Ok(trust.connector("http/1.1")?.connect("etcd".try_into()?, stream).await?)
        });
        outdated(&Certificate::from_der(trust.presented.get()?.first()?)?)
    }

    /// Whether `url` is one of `own`, or leads to the port of one on this machine.
    pub fn is_among(&self, url: &str, own: &[String]) -> bool {
        let Ok(Endpoint { address, .. }) = self.endpoint(url) else { return false };
        let own =
            Vec::from_iter(own.iter().filter_map(|url| Some(self.endpoint(url).ok()?.address)));
        let is_local = async {
            let stream = TcpStream::connect(&address).await?;
            let (here, there) = (stream.local_addr()?, stream.peer_addr()?);
            Ok(here.ip() == there.ip()
                && own.iter().any(|it| it.ends_with(&format!(":{}", there.port()))))
        };
        own.contains(&address) || self.within(self.given.dial_timeout, is_local).unwrap_or(false)
    }

    /// Connects to a member at the first of its `urls` that works.
    pub fn member(&self, urls: &[String], whose: Whose) -> Result<Remote<'_>, ProbeError> {
        let is_own = whose == Whose::Own;
        let mut base = if whose == Whose::Guessed { self.anonymous() } else { self.given.clone() };
        // A busy member must not pass for one without a leader.
        base.dial_timeout = base.dial_timeout.max(Duration::from_secs(5));
        let Certificates { authority, server, clients, .. } = &self.certificates;
        let ca = self.given.ca.as_ref().or(if is_own { server } else { authority }.as_ref());
        let clients = match (&self.given.client, clients.is_empty()) {
            (None, false) => clients.iter().cloned().map(Some).collect(),
            (given, _) => vec![given.clone()],
        };
        // With --auto-tls, the settings name nothing to compare with.
        let skips_verification = self.given.skips_verification || (is_own && ca.is_none());
        let mut refusal = None;
        for url in urls.iter().filter(|url| self.is_listening(url)) {
            for client in clients.iter().cloned() {
                let settings =
                    Settings { ca: ca.cloned(), client, skips_verification, ..base.clone() };
                match self.endpoint(url).and_then(|endpoint| self.connect(&endpoint, &settings)) {
                    Ok(remote) => return Ok(remote),
                    Err(error) if is_about_certificates(url, &settings, &error) => {
                        refusal.get_or_insert(format!("{url}: {error:#}"));
                    }
                    Err(_) => return Err(ProbeError::Listening),
                }
            }
        }
        Err(refusal.map_or(ProbeError::Closed, ProbeError::Certificates))
    }

    /// Connects to a unix socket, without the user's credentials.
    pub fn socket(&self, url: &str) -> Result<Remote<'_>> {
        let settings = Settings { dial_timeout: ANSWER, ..self.anonymous() };
        let endpoint = Endpoint::parse(url, false)?;
        self.runtime.block_on(endpoint.dial())?;
        self.connect(&endpoint, &settings)
    }

    fn anonymous(&self) -> Settings {
        Settings { user: None, token: None, ca: None, client: None, ..self.given.clone() }
    }

    fn connect(&self, endpoint: &Endpoint, settings: &Settings) -> Result<Remote<'_>> {
        let mut client =
            self.runtime.block_on(Client::connect(endpoint, settings))?.with_long_answers();
        let refusal =
            self.runtime.block_on(client.sign_in(settings)).err().map(|it| it.to_string());
        let (certificate, key) = settings.client.clone().unzip();
        let authority =
            self.given.ca.clone().or(self.certificates.authority.clone()).or(settings.ca.clone());
        let files = [("CACERT", authority), ("CERT", certificate), ("KEY", key)]
            .into_iter()
            .filter_map(|(name, file)| Some((name, file?)));
        Ok(Remote { runtime: &self.runtime, client, refusal, files: files.collect() })
    }

    /// The status and the body of a page of the control plane. Like the kubelet's probe, this sends no secret and verifies no certificate.
    pub fn get(
        &self,
        address: &str,
        page: &str,
        client: Option<&Credential>,
    ) -> Result<(u16, String)> {
        self.within(Duration::from_secs(8), async {
            let stream = TcpStream::connect(address).await?;
            let connector = Trust::blind(client.map(|it| it.0.clone())).connector("http/1.1")?;
            let stream = connector.connect("kubernetes".try_into()?, stream).await?;
            http1::send(stream, Request::get(page).header("host", address).body(String::new())?)
                .await
        })
    }

    fn within<T>(&self, patience: Duration, work: impl Future<Output = Result<T>>) -> Result<T> {
        self.runtime.block_on(async { timeout(patience, work).await.context("no answer")? })
    }
}

/// A plain server that ends while we greet it also looks as if it wanted TLS.
fn is_about_certificates(url: &str, settings: &Settings, error: &anyhow::Error) -> bool {
    !url.starts_with("http:")
        && (matches!(error.downcast_ref(), Some(Failure::Certificates(..)))
            || Trust::new(settings).is_err())
}

impl Remote<'_> {
    pub fn url(&self) -> &str {
        &self.client.endpoint.given
    }

    /// Sends a request, and returns the first answer.
    pub fn ask<Q, A>(&self, path: &'static str, request: Q) -> Result<A, CallError>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        self.ask_within(ANSWER, path, request)
    }

    pub fn ask_within<Q, A>(
        &self,
        patience: Duration,
        path: &'static str,
        request: Q,
    ) -> Result<A, CallError>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let answer = self.runtime.block_on(self.client.clone().ask_within(patience, path, request));
        answer.map_err(|status| {
            let error = failure_of(&status, "this operation requires a user with the root role");
            let message = self
                .refusal
                .as_ref()
                .map_or(error.to_string(), |refusal| format!("{error} ({refusal})"));
            CallError { denial: Denial::of(status.message()), message }
        })
    }

    /// The first `count` answers of a stream, or those that come in time.
    pub fn stream<Q, A>(
        &self,
        patience: Duration,
        path: &'static str,
        request: Q,
        count: usize,
    ) -> Vec<A>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let mut all = Vec::new();
        let read = async {
            let mut answers = self.client.clone().call(path, request).await.ok()?;
            while all.len() < count {
                all.push(answers.message().await.ok()??);
            }
            Some(())
        };
        let _is_late = self.runtime.block_on(async { timeout(patience, read).await });
        all
    }
}
