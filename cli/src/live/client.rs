//! A connection to one member.

use std::{
    error::Error as _,
    fmt,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use anyhow::{Result, anyhow, bail, ensure};
use etcdsnap_engine::{
    ids::{ClusterId, MemberId},
    internal::receive::{Reading, Sender},
    pb::rpcpb::{AuthenticateResponse, Member, MemberListResponse, Nothing, StatusResponse},
};
use hyper::{body::Incoming, client::conn::http2};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use prost::Message;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::{
    Code, Request, Status, Streaming,
    body::Body,
    client::Grpc,
    codegen::{Service, http},
    metadata::AsciiMetadataValue,
};
use tonic_prost::ProstCodec;

use super::{
    endpoint::{Endpoint, Route, Stream},
    explain, peer_port,
    settings::Settings,
    trust::Trust,
};

pub const STATUS: &str = "/etcdserverpb.Maintenance/Status";
const MAX_FRAME_BYTES: u32 = 1 << 20;
/// The pause between two attempts to connect.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// How often a server may close the connection without an answer.
const MAX_HANDSHAKES: u32 = 3;
/// How long a server that has refused a client may take to show that it is a peer port.
const PEER_PORT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a member that answers pings may take for a short answer. Servers give up after 7
/// seconds by default.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a member may take for the next part of a snapshot, or for another slow answer such as a
/// hash. A defragmentation can delay the first part.
pub const SLOW_ANSWER_TIMEOUT: Duration = Duration::from_secs(120);

/// An error that other certificates or another attempt may resolve. Neither helps against errors of
/// other types.
#[derive(Debug)]
pub enum Failure {
    /// Other certificates may help. The fields are the address of the member and the reason.
    Certificates(String, String),
    /// Another attempt may help.
    Broken(String),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Certificates(_, reason) | Self::Broken(reason)) = self;
        f.write_str(reason)
    }
}

impl std::error::Error for Failure {}

/// The member does not accept the user, or wants one with more rights.
#[derive(Debug)]
pub struct Unauthorized(String);

impl fmt::Display for Unauthorized {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Unauthorized {}

/// Why a member refuses a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Denial {
    /// It wants a user, or one with more rights.
    NeedsUser,
    /// It is a learner, which answers hardly anything.
    Learner,
    /// The alarm CORRUPT stops all requests.
    Corrupt,
    Compacted,
}

impl Denial {
    /// Classifies an error message. Servers up to 3.5 send some of these errors with the code
    /// `Unknown`, so only the text identifies them.
    pub(super) fn of(message: &str) -> Option<Self> {
        let endings = [
            ("user name is empty", Self::NeedsUser),
            ("user not found", Self::NeedsUser),
            ("user name not found", Self::NeedsUser),
            ("permission denied", Self::NeedsUser),
            ("not supported for learner", Self::Learner),
            ("corrupt cluster", Self::Corrupt),
            ("has been compacted", Self::Compacted),
        ];
        endings.into_iter().find(|(ending, _)| message.ends_with(ending)).map(|(_, denial)| denial)
    }
}

/// The bytes in a `SnapshotResponse`. Unlike a `Vec`, they stay in the buffer of the connection.
#[derive(Message)]
struct SnapshotPart {
    #[prost(bytes = "bytes", tag = "3")]
    blob: prost::bytes::Bytes,
}

/// The parts of a snapshot. Dropping it before the end cancels the request.
pub struct SnapshotStream {
    parts: Streaming<SnapshotPart>,
    has_begun: bool,
}

impl SnapshotStream {
    /// Returns the next part, or `None` after the last one.
    pub async fn next(&mut self) -> Result<Option<prost::bytes::Bytes>> {
        // A refusal takes the place of the first part. Any later error is worth another attempt.
        let explain = if self.has_begun { transient_error } else { snapshot_error };
        self.has_begun = true;
        let part = with_time_limit(SLOW_ANSWER_TIMEOUT, self.parts.message()).await;
        let blob = part.map_err(|status| explain(&status))?.map(|part| part.blob);
        // etcd sends empty parts without end if it cannot read its db.
        ensure!(
            blob.as_ref().is_none_or(|blob| !blob.is_empty()),
            "the member cannot read its own db, which may have been deleted or replaced. Do not stop it, and run `etcdsnap doctor` on its node"
        );
        Ok(blob)
    }
}

/// A member that has answered.
#[derive(Clone)]
pub struct Client {
    pub endpoint: Endpoint,
    pub route: Route,
    grpc: Grpc<Channel>,
    token: Option<AsciiMetadataValue>,
}

impl Client {
    /// Connects and waits for a first answer, for at most the dial timeout. Failed attempts are
    /// repeated, unless a certificate is the reason.
    pub async fn connect(endpoint: &Endpoint, settings: &Settings) -> Result<Self> {
        let trust = endpoint.has_tls.then(|| Trust::new(settings)).transpose()?;
        let server_name = settings.server_name.as_deref().unwrap_or(endpoint.host());
        let deadline = Instant::now() + settings.dial_timeout;
        let timed_out = || {
            anyhow!(
                "no answer within {:?} (use --dial-timeout to wait longer)",
                settings.dial_timeout
            )
        };
        let (tls, mut handshakes) = (trust.as_ref().zip(Some(server_name)), 0);

        // The member may be starting, or a proxy may have dropped the connection.
        loop {
            let error = match timeout_at(deadline, endpoint.dial_with_route())
                .await
                .map_err(|_| timed_out())?
            {
                Ok(stream) => {
                    handshakes += 1;
                    let established = Self::establish(endpoint, stream, tls, settings);
                    match timeout_at(deadline, established).await.map_err(|_| timed_out())? {
                        Ok(client) => return Ok(client),
                        Err(error) => handshake_error(
                            endpoint,
                            trust.as_deref(),
                            settings,
                            server_name,
                            &error,
                        ),
                    }
                }
                Err(error) => anyhow!(error).context("cannot connect"),
            };

            // Another attempt cannot fix a problem with a certificate.
            let is_explained = trust.is_some() && error.is::<Failure>();
            if is_explained
                || handshakes == MAX_HANDSHAKES
                || Instant::now() + 2 * RETRY_DELAY >= deadline
            {
                if error.is::<Failure>()
                    && let Ok(Some(reason)) =
                        timeout(PEER_PORT_TIMEOUT, peer_port::explain(endpoint, tls)).await
                {
                    bail!(reason);
                }
                return Err(error);
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Performs the TLS and HTTP/2 handshakes on `stream`, and sends a status request as a test.
    async fn establish(
        endpoint: &Endpoint,
        (stream, route): (Box<dyn Stream>, Route),
        tls: Option<(&Arc<Trust>, &str)>,
        settings: &Settings,
    ) -> Result<Self> {
        let stream = Trust::secure(tls, "h2", stream).await?;
        let (requests, connection) = http2::Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .keep_alive_interval(settings.keepalive.0)
            .keep_alive_timeout(settings.keepalive.1)
            .initial_stream_window_size(settings.window_bytes)
            .initial_connection_window_size(settings.window_bytes)
            .max_frame_size(MAX_FRAME_BYTES)
            .handshake(TokioIo::new(stream))
            .await?;
        tokio::spawn(connection);

        let scheme = if endpoint.has_tls { "https" } else { "http" };
        let host = if endpoint.is_unix { "localhost" } else { &endpoint.address };
        let grpc = Grpc::with_origin(Channel(requests), format!("{scheme}://{host}").parse()?);
        let token = settings.token.as_deref().map(str::parse).transpose()?;
        let mut client = Self { endpoint: endpoint.clone(), route, grpc, token };

        // With TLS 1.3, only an answer shows that the server accepted our certificate. A refusal is
        // an answer too.
        match client.ask::<_, StatusResponse>(STATUS, Nothing {}).await {
            Err(status) if status.source().is_some() => Err(snapshot_error(&status)),
            _ => Ok(client),
        }
    }

    /// Lifts gRPC's limit of 4 MiB, which the values of a batch of keys can exceed.
    pub fn without_size_limit(self) -> Self {
        Self { grpc: self.grpc.max_decoding_message_size(i32::MAX as usize), ..self }
    }

    /// Gets a new token, if there is a user.
    pub async fn sign_in(&mut self, settings: &Settings) -> Result<()> {
        let Some(user) = &settings.user else { return Ok(()) };
        self.token = None;
        match self.ask("/etcdserverpb.Auth/Authenticate", user.clone()).await {
            Ok(AuthenticateResponse { token, .. }) => self.token = Some(token.parse()?),
            Err(status) if status.message().ends_with("authentication is not enabled") => {}
            Err(status) => return Err(snapshot_error(&status)),
        }
        Ok(())
    }

    /// Requests the member's status, and describes the member as the sender of a snapshot.
    pub async fn sender(&mut self) -> Result<Sender> {
        let status: StatusResponse =
            self.ask(STATUS, Nothing {}).await.map_err(|status| snapshot_error(&status))?;
        let header = status.header.unwrap_or_default();
        Ok(Sender {
            endpoint: self.endpoint.given.clone(),
            cluster_id: ClusterId(header.cluster_id),
            member_id: MemberId(header.member_id),
            etcd_version: status.version,
            leader: (status.leader != 0).then_some(MemberId(status.leader)),
            leader_revision: (status.leader == header.member_id).then_some(header.revision),
            is_learner: status.is_learner,
            errors: status.errors,
            applied_index: status.raft_applied_index,
            db_bytes: status.db_size.try_into().unwrap_or_default(),
        })
    }

    /// Reads the revision and the raft indexes. Returns `None` if that fails.
    pub async fn reading(&mut self) -> Option<Reading> {
        let before = self.ask(STATUS, Nothing {}).await.ok()?;
        let during = self.ask(STATUS, Nothing {}).await.ok()?;
        let after = self.ask(STATUS, Nothing {}).await.ok()?;
        Some(Reading::new([&before, &during, &after]))
    }

    /// Lists the members of the cluster. Returns `None` if that fails, as it does on a learner.
    pub async fn members(&mut self) -> Option<Vec<Member>> {
        let listed: MemberListResponse =
            self.ask("/etcdserverpb.Cluster/MemberList", Nothing {}).await.ok()?;
        Some(listed.members)
    }

    /// Connects to another `member` of the cluster. Returns `None` if that fails. Without
    /// `should_retry`, it gives up on an address that refuses the connection, so that a stopped
    /// member delays no backup.
    pub async fn connect_to_peer(
        &self,
        member: &Member,
        should_retry: bool,
        settings: &Settings,
    ) -> Option<Self> {
        let urls = member.client_urls.iter();
        let endpoints = urls.filter_map(|url| Endpoint::parse(url, settings.prefers_tls).ok());
        // The user did not name this address, so it gets no password, and the token only with the
        // same protection.
        for endpoint in endpoints.filter(|endpoint| endpoint.has_tls == self.endpoint.has_tls) {
            let connected = if should_retry {
                Self::connect(&endpoint, settings).await
            } else {
                Self::connect_once(&endpoint, settings).await
            };
            let Ok(client) = connected else { continue };
            let mut peer = Self { token: self.token.clone(), ..client };
            if peer.sender().await.is_ok_and(|sender| sender.member_id.0 == member.id) {
                return Some(peer);
            }
        }
        None
    }

    /// Makes a single attempt to connect, without a time limit.
    async fn connect_once(endpoint: &Endpoint, settings: &Settings) -> Result<Self> {
        let trust = endpoint.has_tls.then(|| Trust::new(settings)).transpose()?;
        let server_name = settings.server_name.as_deref().unwrap_or(endpoint.host());
        Self::establish(
            endpoint,
            endpoint.dial_with_route().await?,
            trust.as_ref().zip(Some(server_name)),
            settings,
        )
        .await
    }

    /// Passes each part of a snapshot to `on_part`.
    pub async fn snapshot(&mut self, mut on_part: impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
        let mut stream = self.request_snapshot().await?;
        while let Some(part) = stream.next().await? {
            on_part(&part)?;
        }
        Ok(())
    }

    /// Asks the member to begin a snapshot.
    pub async fn request_snapshot(&mut self) -> Result<SnapshotStream> {
        let request = self.call("/etcdserverpb.Maintenance/Snapshot", Nothing {});
        let parts = with_time_limit(SLOW_ANSWER_TIMEOUT, request).await;
        let parts = parts.map_err(|status| snapshot_error(&status))?;
        Ok(SnapshotStream { parts, has_begun: false })
    }

    async fn ask<Q, A>(&mut self, path: &'static str, request: Q) -> Result<A, Status>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        self.ask_within(ANSWER_TIMEOUT, path, request).await
    }

    /// Sends a request that has one answer.
    pub async fn ask_within<Q, A>(
        &mut self,
        time_limit: Duration,
        path: &'static str,
        request: Q,
    ) -> Result<A, Status>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let answer =
            with_time_limit(time_limit, async { self.call(path, request).await?.message().await });
        answer.await?.ok_or_else(|| Status::internal("the answer is empty"))
    }

    /// Sends a request with the token, and returns the stream of answers.
    pub(super) async fn call<Q, A>(
        &mut self,
        path: &'static str,
        request: Q,
    ) -> Result<Streaming<A>, Status>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let mut request = Request::new(request);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("token", token.clone());
        }
        self.grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
        let path = http::uri::PathAndQuery::from_static(path);
        Ok(self.grpc.server_streaming(request, path, ProstCodec::default()).await?.into_inner())
    }
}

async fn with_time_limit<T>(
    time_limit: Duration,
    work: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let timed_out = |_| Status::unavailable(format!("the member sent nothing for {time_limit:?}"));
    timeout(time_limit, work).await.map_err(timed_out)?
}

/// Explains why a server that accepted the connection gave no answer.
fn handshake_error(
    endpoint: &Endpoint,
    trust: Option<&Trust>,
    settings: &Settings,
    server_name: &str,
    error: &anyhow::Error,
) -> anyhow::Error {
    let reason = match trust {
        Some(trust) => explain::handshake_failure(trust, settings, server_name, error),
        None => Some("the server closed the connection: it may expect TLS".to_owned()),
    };
    match reason {
        Some(reason) => Failure::Certificates(endpoint.address.clone(), reason).into(),
        None => anyhow!(
            "the TLS handshake failed ({error:#}); if the server does not use TLS, use an http:// endpoint"
        ),
    }
}

fn snapshot_error(status: &Status) -> anyhow::Error {
    status_error(
        status,
        "on the member's machine, `etcdsnap save DATA-DIR FILE` needs no user, but a snapshot from the server requires a user with the root role",
    )
}

/// Converts a gRPC status into an error, which is a [`Failure::Broken`] if another attempt may
/// help. `required_user` is a sentence that says which user may send the request.
pub fn status_error(status: &Status, required_user: &str) -> anyhow::Error {
    let message = status.message();
    if Denial::of(message) == Some(Denial::NeedsUser) {
        return Unauthorized(format!("{message}; {required_user}: pass one with --user")).into();
    }
    match status.code() {
        _ if message.ends_with("invalid user ID or password") => {
            Unauthorized(message.to_owned()).into()
        }
        // Any change to users or roles invalidates a token.
        _ if message.contains("revision") && message.ends_with("is old") => transient_error(status),
        _ if message.ends_with("invalid auth token") || status.source().is_some() => {
            transient_error(status)
        }
        Code::Unavailable | Code::Internal | Code::Unauthenticated => transient_error(status),
        _ => anyhow!("{message}"),
    }
}

/// Creates a [`Failure::Broken`] that names the root cause of `status`.
fn transient_error(status: &Status) -> anyhow::Error {
    let cause = std::iter::successors(status.source(), |cause| (*cause).source()).last();
    Failure::Broken(cause.map_or_else(
        || status.message().to_owned(),
        |cause| format!("the connection broke: {cause}"),
    ))
    .into()
}

/// Lets tonic send its requests over a connection of hyper.
#[derive(Clone)]
struct Channel(http2::SendRequest<Body>);

impl Service<http::Request<Body>> for Channel {
    type Response = http::Response<Incoming>;
    type Error = hyper::Error;
    type Future = Pin<Box<dyn Future<Output = hyper::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<hyper::Result<()>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        Box::pin(self.0.send_request(request))
    }
}
