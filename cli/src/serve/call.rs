//! A call of a client: reads the request, answers it, and translates errors.

use std::{pin::Pin, sync::Arc};

use etcdsnap_engine::{
    pb::rpcpb::Nothing,
    serve::{Error, Served, access::Check},
};
use http_body::Frame;
use http_body_util::StreamBody;
use tokio::sync::{
    oneshot,
    watch::{Receiver, Sender},
};
use tokio_stream::{StreamExt as _, once, wrappers::ReceiverStream};
use tonic::{
    Request, Response, Status, Streaming,
    body::Body,
    codec::Codec as _,
    codegen::{Bytes, http},
    metadata::GRPC_CONTENT_TYPE,
    server::{Grpc, ServerStreamingService, UnaryService},
};
use tonic_prost::ProstCodec;

use super::{
    access_log::{AccessLog, Line, Logged},
    backlog::{Backlog, counted},
    listener::{ConnectionInfo, Peer},
    status::{status, too_long},
    tokens::Tokens,
};

/// The state that all calls share.
#[derive(Clone)]
pub struct Api {
    pub served: Arc<Served>,
    pub log: Option<Arc<AccessLog>>,
    /// The users who have signed in.
    pub tokens: Arc<Tokens>,
    pub backlog: Arc<Backlog>,
    /// Becomes true when the server ends.
    pub is_stopping: Receiver<bool>,
    /// The latest revision, to which watches subscribe.
    pub revision: Arc<Sender<i64>>,
}

/// The answer to a call.
pub type Reply = http::Response<Body>;

/// A stream of answers.
pub type Answers<A> = ReceiverStream<Result<A, Status>>;

/// A client, and the method that it calls.
#[derive(Clone)]
struct Client {
    api: Api,
    path: String,
    peer: Option<Peer>,
    /// The token with which the client identifies its user.
    token: Option<String>,
}

impl Client {
    /// Determines the client of a call from its headers.
    fn new(api: Api, call: &http::Request<Body>) -> Self {
        let path = call.uri().path().trim_start_matches('/').to_owned();
        let peer = call.extensions().get::<ConnectionInfo>().map(|info| info.peer);
        let token = ["token", "authorization"].iter().find_map(|name| call.headers().get(*name));
        // A token that is not text becomes empty, which matches no user.
        let token = token.map(|token| token.to_str().unwrap_or_default());
        let token = token.map(|token| token.trim_prefix("Bearer ").to_owned());
        Self { api, path, peer, token }
    }

    /// Checks whether the client may send `request`, and writes a line to the access log. Every
    /// request passes here before it is answered. If the line cannot be written, the request is
    /// refused: nobody sees anything that is not in the log.
    fn admit<Q: Logged>(&self, check: Check<Q>, request: &Q) -> Result<(), Status> {
        let served = &self.api.served;
        let (user, permitted) = match request.credentials() {
            Some((name, password)) => (Some(name.into()), served.authenticate(name, password)),
            None => {
                let user = self.user();
                let permitted = served.permits(user.as_deref(), check, request);
                (user, permitted)
            }
        };
        let permitted = permitted.map_err(|error| match error {
            // Clients also send their old token when they ask for a new one, so a wrong token only
            // matters here.
            Error::UserEmpty if self.token.is_some() => status(&Error::Token),
            error => status(&error),
        });
        self.log(user.as_deref(), request, permitted.as_ref().err())?;
        permitted
    }

    /// Returns the user whose token the client has sent.
    fn user(&self) -> Option<Arc<str>> {
        self.api.tokens.user(self.token.as_deref()?)
    }

    /// Writes a line for `request` to the access log, if there is a log and the request belongs in
    /// it.
    fn log(
        &self,
        user: Option<&str>,
        request: &impl Logged,
        refused: Option<&Status>,
    ) -> Result<(), Status> {
        let Some(log) = self.api.log.as_ref().filter(|_| request.is_logged()) else {
            return Ok(());
        };
        let line = Line {
            peer: self.peer,
            user,
            method: &self.path,
            revision: request.revision().unwrap_or_else(|| self.api.served.revision()),
            refused: refused.map(Status::message),
            ranges: request.ranges(),
        };
        log.write(line)
            .map_err(|error| Status::unavailable(format!("write the access log: {error}")))
    }

    /// Refuses a call without reading its request.
    fn refuse(&self, status: Status) -> Reply {
        self.log(self.user().as_deref(), &Nothing {}, Some(&status))
            .err()
            .unwrap_or(status)
            .into_http()
    }
}

/// A call of a client.
pub struct Call {
    client: Client,
    request: http::Request<Body>,
}

impl Call {
    pub fn new(api: Api, request: http::Request<Body>) -> Self {
        Self { client: Client::new(api, &request), request }
    }

    /// The service and the method, with a slash between them.
    pub fn path(&self) -> &str {
        &self.client.path
    }

    /// Returns the refusal if the listener has not admitted this client's connection.
    pub fn refuse_unadmitted(&self) -> Option<Reply> {
        let refusal = self.request.extensions().get::<ConnectionInfo>()?.refusal.as_deref()?;
        Some(self.client.refuse(Status::permission_denied(refusal)))
    }

    /// Whether clients may write.
    pub fn is_writable(&self) -> bool {
        self.client.api.served.is_writable()
    }

    /// The URL at which the client has reached this server.
    pub fn own_url(&self) -> Option<String> {
        self.request.extensions().get::<ConnectionInfo>().map(|info| info.url.to_string())
    }

    /// Like [`Self::read`], for a request that writes. It is refused if the store is read-only.
    pub async fn write<Q, A>(self, check: Check<Q>, answer: EngineMethod<Q, A>) -> Reply
    where
        Q: prost::Message + Default + Logged + 'static,
        A: prost::Message + Default + 'static,
    {
        if self.is_writable() { self.read(check, answer).await } else { self.refuse() }
    }

    /// Answers a request with a method of the engine, if `check` permits the request.
    pub async fn read<Q, A>(self, check: Check<Q>, answer: EngineMethod<Q, A>) -> Reply
    where
        Q: prost::Message + Default + Logged + 'static,
        A: prost::Message + Default + 'static,
    {
        let answer = move |api: &Api, request: &Q| {
            answer(&api.served, request).map_err(|error| status(&error))
        };
        self.answer(check, answer).await
    }

    /// Like [`Self::read`], for an `answer` that needs the whole [`Api`]. A writable store also
    /// enforces etcd's limit on the size of a message.
    pub async fn answer<Q, A>(
        self,
        check: Check<Q>,
        answer: impl Fn(&Api, &Q) -> Result<A, Status> + Send + Sync + 'static,
    ) -> Reply
    where
        Q: prost::Message + Default + Logged + 'static,
        A: prost::Message + Default + 'static,
    {
        /// How much longer than its largest write a message to etcd may be.
        const GRPC_OVERHEAD_BYTES: usize = 512 << 10;
        let served = &self.client.api.served;
        let limit = served
            .is_writable()
            .then(|| served.max_request_bytes().saturating_add(GRPC_OVERHEAD_BYTES));

        let method = UnaryMethod { client: self.client, check, answer: Arc::new(answer) };
        let mut grpc = Grpc::new(ProstCodec::default()).apply_max_message_size_config(limit, None);
        let reply = grpc.unary(method, self.request).await;
        let refusal =
            limit.and_then(|limit| too_long(&Status::from_header_map(reply.headers())?, limit));
        refusal.map_or(reply, Status::into_http)
    }

    /// Answers a request that `check` permits with a stream, which holds about `buffered_bytes`
    /// bytes if the client does not read.
    pub async fn stream<Q, A>(
        self,
        check: Check<Q>,
        buffered_bytes: usize,
        answer: fn(Api, Q) -> Answers<A>,
    ) -> Reply
    where
        Q: prost::Message + Default + Logged + 'static,
        A: prost::Message + Default + 'static,
    {
        let method = StreamingMethod { client: self.client, check, buffered_bytes, answer };
        Grpc::new(ProstCodec::default()).server_streaming(method, self.request).await
    }

    /// Answers a stream of requests with a stream of responses. `answer` applies `check` to each
    /// request through [`RequestStream::admit`].
    pub fn bidi_stream<Q, A>(
        self,
        check: Check<Q>,
        answer: fn(RequestStream<Q>) -> Answers<A>,
    ) -> Reply
    where
        Q: prost::Message + Default + 'static,
        A: prost::Message + Default + 'static,
    {
        let Self { client, request } = self;
        let (backlog, peer) = (Arc::clone(&client.api.backlog), client.peer);
        let decoder = ProstCodec::<A, Q>::default().decoder();
        let requests = Streaming::new_request(decoder, request.into_body(), None, None);
        let answers = answer(RequestStream { client, check, requests });

        // tonic's encoder would keep a buffer of the largest response for as long as the stream
        // lasts.
        let frames = answers.chain(once(Err(Status::ok("")))).map(move |answer| match answer {
            Ok(answer) => {
                let bytes = encode(&answer)?;
                Ok(Frame::data(match backlog.count_events(peer, bytes.len()) {
                    Some(unread) => counted(bytes, unread),
                    None => bytes,
                }))
            }
            Err(status) => {
                let mut trailers = http::HeaderMap::new();
                status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))
            }
        });
        let mut reply = Reply::new(Body::new(StreamBody::new(frames)));
        reply.headers_mut().insert(http::header::CONTENT_TYPE, GRPC_CONTENT_TYPE);
        reply
    }

    /// Refuses a request that would change the store.
    pub fn refuse(self) -> Reply {
        let method = self.client.path.rsplit('/').next().unwrap_or_default();
        let text = format!("etcdsnap serves this file read-only, so {method} is not allowed");
        self.client.refuse(Status::permission_denied(text))
    }

    /// Refuses a method that is not served.
    pub fn unknown(self) -> Reply {
        self.client.refuse(Status::unimplemented(format!("unknown method {}", self.client.path)))
    }
}

/// Encodes a message for gRPC: a byte that says "not compressed", the length, and the message.
fn encode(message: &impl prost::Message) -> Result<Bytes, Status> {
    let too_long = || Status::resource_exhausted("the response is too large for gRPC");
    let length = u32::try_from(message.encoded_len()).map_err(|_| too_long())?;
    let mut bytes = Vec::with_capacity(1 + size_of::<u32>() + length as usize);
    bytes.push(0);
    bytes.extend(length.to_be_bytes());
    message.encode(&mut bytes).map_err(|_| too_long())?;
    Ok(bytes.into())
}

/// A stream of requests.
pub struct RequestStream<Q> {
    client: Client,
    check: Check<Q>,
    requests: Streaming<Q>,
}

/// A request that was not checked yet. See [`RequestStream::admit`].
pub struct Unchecked<Q>(Q);

impl<Q: Logged + Send + Sync + 'static> RequestStream<Q> {
    /// The state that all calls share.
    pub fn api(&self) -> &Api {
        &self.client.api
    }

    /// The connection of the client.
    pub fn peer(&self) -> Option<Peer> {
        self.client.peer
    }

    /// Waits for the next request. Returns `None` if there are no more.
    pub async fn next(&mut self) -> Result<Option<Unchecked<Q>>, Status> {
        Ok(self.requests.message().await?.map(Unchecked))
    }

    /// Returns a request, and whether the client may send it.
    pub async fn admit(&self, request: Unchecked<Q>) -> Result<(Q, Result<(), Status>), Status> {
        let (client, check, Unchecked(request)) = (self.client.clone(), self.check, request);
        blocking(move || {
            let permitted = client.admit(check, &request);
            (request, permitted)
        })
        .await
    }
}

impl Api {
    /// Waits until the server ends.
    pub fn shutdown(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut is_stopping = self.is_stopping.clone();
        async move {
            // It fails if the sender is gone, which also means the end.
            let _ = is_stopping.wait_for(|is_stopping| *is_stopping).await;
        }
    }

    /// Wakes the watches if the revision has advanced.
    pub fn publish_revision(&self) {
        let revision = self.served.revision();
        self.revision.send_if_modified(|published| {
            let is_new = revision > *published;
            *published = revision.max(*published);
            is_new
        });
    }
}

/// Runs `work` on a thread that may wait for the disk.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    let (sender, receiver) = oneshot::channel();
    // As a trait object, the work needs only one compiled copy of tokio's task.
    let work: Box<dyn FnOnce() + Send> = Box::new(move || drop(sender.send(work())));
    tokio::task::spawn_blocking(work);
    receiver.await.map_err(|_| Status::internal("this request failed because of a bug in etcdsnap"))
}

/// A function of the engine that answers a request.
type EngineMethod<Q, A> = fn(&Served, &Q) -> Result<A, Error>;

/// The future answer to a request.
type ResponseFuture<A> = Pin<Box<dyn Future<Output = Result<Response<A>, Status>> + Send>>;

/// A function that answers a request with the help of the shared state.
type Handler<Q, A> = dyn Fn(&Api, &Q) -> Result<A, Status> + Send + Sync;

/// A method that answers a request with a message.
struct UnaryMethod<Q, A> {
    client: Client,
    check: Check<Q>,
    answer: Arc<Handler<Q, A>>,
}

impl<Q: Logged + Send + Sync + 'static, A: prost::Message + 'static> UnaryService<Q>
    for UnaryMethod<Q, A>
{
    type Response = A;
    type Future = ResponseFuture<A>;

    fn call(&mut self, request: Request<Q>) -> Self::Future {
        let (client, check, answer) = (self.client.clone(), self.check, Arc::clone(&self.answer));
        let (api, request) = (client.api.clone(), request.into_inner());
        Box::pin(async move {
            let (peer, is_quick) = (client.peer, request.is_quick());
            let turn = api.backlog.turn_for_answer(peer, is_quick).await?;
            let work = move || {
                client.admit(check, &request)?;
                answer(&client.api, &request)
            };
            let answer = if is_quick { work() } else { blocking(work).await? };
            api.publish_revision();

            let answer = answer?;
            let bytes = answer.encoded_len();
            let response = api.backlog.count_answer(peer, bytes, answer);
            if let Some(turn) = turn {
                turn.finish(bytes);
            }
            Ok(response)
        })
    }
}

/// A method that answers a request with a stream.
struct StreamingMethod<Q, A> {
    client: Client,
    check: Check<Q>,
    buffered_bytes: usize,
    answer: fn(Api, Q) -> Answers<A>,
}

impl<Q, A> ServerStreamingService<Q> for StreamingMethod<Q, A>
where
    Q: Logged + Send + Sync + 'static,
    A: Send + 'static,
{
    type Response = A;
    type ResponseStream = Answers<A>;
    type Future = ResponseFuture<Answers<A>>;

    fn call(&mut self, request: Request<Q>) -> Self::Future {
        let (client, check, answer) = (self.client.clone(), self.check, self.answer);
        let (api, request) = (client.api.clone(), request.into_inner());
        let (peer, buffered_bytes) = (client.peer, self.buffered_bytes);
        Box::pin(async move {
            let _turn = api.backlog.turn_for_answer(peer, false).await?;
            let request =
                blocking(move || client.admit(check, &request).map(|()| request)).await??;
            Ok(api.backlog.count_answer(peer, buffered_bytes, answer(api.clone(), request)))
        })
    }
}
