//! Blocking calls to the servers of a node, with the certificates of its settings unless the user
//! gives others.

use std::{fmt, sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use etcdsnap_engine::{internal::node::Certificates, kube::certs::Certificate};
use hyper::Request;
use prost::Message;
use serde::{Deserialize, Serialize};
use tokio::{net::TcpStream, runtime::Runtime, time::timeout};

use super::{
    Credential,
    certificate::outdated,
    client::{ANSWER_TIMEOUT, Client, Denial, Failure, status_error},
    endpoint::{self, Endpoint},
    settings::Settings,
    trust::Trust,
};
use crate::{args::Connection, context::Context, http1};

const MIN_DIAL_TIMEOUT: Duration = Duration::from_secs(5);
/// The time limit of [`Dialer::get`].
const PAGE_TIMEOUT: Duration = Duration::from_secs(8);

/// Opens connections to the servers of a node and of its peers.
pub struct Dialer {
    runtime: Runtime,
    /// The settings from the user's flags and variables.
    given: Settings,
    /// The certificates that the node's own configuration names.
    certificates: Certificates,
    /// The value of `--endpoints`. `ETCDCTL_ENDPOINTS` is ignored, because people export it for the
    /// node's own etcd.
    pub endpoints: Vec<String>,
}

/// A gRPC server that has answered.
pub struct Remote<'d> {
    runtime: &'d Runtime,
    client: Client,
    /// Why the user could not sign in. Restored data may have other passwords, and most requests
    /// need none.
    sign_in_error: Option<String>,
    /// The certificate files for this server, by the names of etcdctl's variables without
    /// `ETCDCTL_`.
    pub files: Vec<(&'static str, std::path::PathBuf)>,
}

/// How the address of a server became known, which decides how far the server is trusted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ServerKind {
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
    /// Something listens but does not answer, as etcd does until it has a leader.
    Listening,
    /// One side refuses the certificate of the other.
    Certificates(String),
    /// The server is a learner that requires authentication, but lets nobody sign in.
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
    /// Reads the user's flags and variables, and fails if `--endpoints` has an invalid address.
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
        self.run_within(self.given.dial_timeout, async { Ok(endpoint.dial().await?) }).is_ok()
    }

    /// Returns why the certificate of the server at `url` is not valid now, if so. This sends no
    /// certificate and no request. A member presents the certificate of its peer URL even without a
    /// leader.
    pub fn outdated_certificate(&self, url: &str) -> Option<String> {
        if !url.starts_with("https:") {
            return None;
        }
        let (endpoint, trust) = (self.endpoint(url).ok()?, Trust::unverified(None));
        // The server may end the handshake because we have no certificate, but only after it has
        // shown its own.
        let _refused = self.run_within(self.given.dial_timeout, async {
            let stream = TcpStream::connect(&endpoint.address).await?;
            Ok(trust.connector("http/1.1")?.connect("etcd".try_into()?, stream).await?)
        });
        outdated(&Certificate::from_der(trust.presented.get()?.first()?)?)
    }

    /// Whether `url` has the address of one of `own_urls`, or reaches one of their ports on this
    /// machine.
    pub fn is_among(&self, url: &str, own_urls: &[String]) -> bool {
        let Ok(Endpoint { address, .. }) = self.endpoint(url) else { return false };
        let own_addresses = Vec::from_iter(
            own_urls.iter().filter_map(|url| Some(self.endpoint(url).ok()?.address)),
        );
        let is_local = async {
            let stream = TcpStream::connect(&address).await?;
            let (local, remote) = (stream.local_addr()?, stream.peer_addr()?);
            Ok(local.ip() == remote.ip()
                && own_addresses.iter().any(|it| it.ends_with(&format!(":{}", remote.port()))))
        };
        own_addresses.contains(&address)
            || self.run_within(self.given.dial_timeout, is_local).unwrap_or(false)
    }

    /// Connects to a member at the first of its `urls` that works. Unless the user has passed a
    /// client certificate, each of the node's is tried in turn.
    pub fn member(&self, urls: &[String], whose: ServerKind) -> Result<Remote<'_>, ProbeError> {
        let is_own = whose == ServerKind::Own;
        let mut base_settings = if whose == ServerKind::Guessed {
            self.anonymous_settings()
        } else {
            self.given.clone()
        };
        // A busy member must not be mistaken for one without a leader.
        base_settings.dial_timeout = base_settings.dial_timeout.max(MIN_DIAL_TIMEOUT);
        let Certificates { authority, server, clients, .. } = &self.certificates;
        let ca = self.given.ca.as_ref().or(if is_own { server } else { authority }.as_ref());
        let clients = match (&self.given.client, clients.is_empty()) {
            (None, false) => clients.iter().cloned().map(Some).collect(),
            (given, _) => vec![given.clone()],
        };
        // With --auto-tls, the node's settings name no certificate to verify against.
        let skips_verification = self.given.skips_verification || (is_own && ca.is_none());

        let mut certificate_error = None;
        for url in urls.iter().filter(|url| self.is_listening(url)) {
            for client in clients.iter().cloned() {
                let settings = Settings {
                    ca: ca.cloned(),
                    client,
                    skips_verification,
                    ..base_settings.clone()
                };
                match self.endpoint(url).and_then(|endpoint| self.connect(&endpoint, &settings)) {
                    Ok(remote) => return Ok(remote),
                    Err(error) if is_certificate_error(url, &settings, &error) => {
                        certificate_error.get_or_insert(format!("{url}: {error:#}"));
                    }
                    Err(_) => return Err(ProbeError::Listening),
                }
            }
        }
        Err(certificate_error.map_or(ProbeError::Closed, ProbeError::Certificates))
    }

    /// Connects to a unix socket, without the user's credentials.
    pub fn socket(&self, url: &str) -> Result<Remote<'_>> {
        let settings = Settings { dial_timeout: ANSWER_TIMEOUT, ..self.anonymous_settings() };
        let endpoint = Endpoint::parse(url, false)?;
        self.runtime.block_on(endpoint.dial())?;
        self.connect(&endpoint, &settings)
    }

    /// Returns the TLS settings for a peer port. Nothing secret is sent there, so any server is
    /// accepted.
    pub(super) fn peer_trust(&self) -> Result<Arc<Trust>> {
        let client = self.certificates.peer.clone();
        Trust::new(&Settings { client, skips_verification: true, ..self.anonymous_settings() })
    }

    fn anonymous_settings(&self) -> Settings {
        Settings { user: None, token: None, ca: None, client: None, ..self.given.clone() }
    }

    /// Connects and tries to sign in. If signing in fails, the reason is kept for later errors.
    fn connect(&self, endpoint: &Endpoint, settings: &Settings) -> Result<Remote<'_>> {
        let mut client =
            self.runtime.block_on(Client::connect(endpoint, settings))?.without_size_limit();
        let sign_in_error =
            self.runtime.block_on(client.sign_in(settings)).err().map(|it| it.to_string());

        let (certificate, key) = settings.client.clone().unzip();
        let authority =
            self.given.ca.clone().or(self.certificates.authority.clone()).or(settings.ca.clone());
        let files = [("CACERT", authority), ("CERT", certificate), ("KEY", key)]
            .into_iter()
            .filter_map(|(name, file)| Some((name, file?)));
        Ok(Remote { runtime: &self.runtime, client, sign_in_error, files: files.collect() })
    }

    /// Fetches a page from a server of the control plane over HTTPS, and returns its status code
    /// and body. Like the kubelet's probe, this sends no secret and verifies no certificate.
    pub fn get(
        &self,
        address: &str,
        page: &str,
        client: Option<&Credential>,
    ) -> Result<(u16, String)> {
        self.run_within(PAGE_TIMEOUT, async {
            let stream = TcpStream::connect(address).await?;
            let connector =
                Trust::unverified(client.map(|it| it.0.clone())).connector("http/1.1")?;
            let stream = connector.connect("kubernetes".try_into()?, stream).await?;
            let request = Request::get(page).header("host", address).body(String::new())?;
            let response = http1::send(stream, request).await?;
            Ok((response.status().as_u16(), response.into_body()))
        })
    }

    pub(super) fn run_within<T>(
        &self,
        time_limit: Duration,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        self.runtime.block_on(async { timeout(time_limit, work).await.context("no answer")? })
    }
}

/// Whether other certificates may help against `error`. An `http:` URL is excluded, because a
/// server without TLS that exits during the handshake also looks as if it expected TLS.
fn is_certificate_error(url: &str, settings: &Settings, error: &anyhow::Error) -> bool {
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
        self.ask_within(ANSWER_TIMEOUT, path, request)
    }

    /// Like [`Self::ask`], with the given time limit.
    pub fn ask_within<Q, A>(
        &self,
        time_limit: Duration,
        path: &'static str,
        request: Q,
    ) -> Result<A, CallError>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let answer =
            self.runtime.block_on(self.client.clone().ask_within(time_limit, path, request));
        answer.map_err(|status| {
            let error = status_error(&status, "this operation requires a user with the root role");
            let message = self
                .sign_in_error
                .as_ref()
                .map_or(error.to_string(), |sign_in_error| format!("{error} ({sign_in_error})"));
            CallError { denial: Denial::of(status.message()), message }
        })
    }

    /// Passes each part of the member's snapshot to `on_part`.
    pub fn snapshot(&self, on_part: impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
        self.runtime.block_on(self.client.clone().snapshot(on_part))
    }

    /// Returns the first `count` answers of a streaming call, or fewer if the call ends, fails or
    /// exceeds `time_limit`.
    pub fn stream<Q, A>(
        &self,
        time_limit: Duration,
        path: &'static str,
        request: Q,
        count: usize,
    ) -> Vec<A>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let mut received = Vec::new();
        let read = async {
            let mut answers = self.client.clone().call(path, request).await.ok()?;
            while received.len() < count {
                received.push(answers.message().await.ok()??);
            }
            Some(())
        };
        let _is_late = self.runtime.block_on(async { timeout(time_limit, read).await });
        received
    }
}
