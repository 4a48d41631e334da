//! Sends the HTTP requests of the library. It times out on inactivity instead of total duration,
//! turns error responses into a [`Refusal`], makes S3 refuse to complete an upload over an existing
//! object, and takes unusable keys out of listings.

use std::{
    collections::BTreeSet,
    io,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use http_body_util::BodyExt as _;
use hyper::{
    Method,
    body::Bytes,
    header::{AUTHORIZATION, HeaderValue, IF_NONE_MATCH},
};
use object_store::{
    Certificate, ClientConfigKey, PutPayload,
    client::{
        ClientOptions, HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest,
        HttpResponse, HttpResponseBody, HttpService, ReqwestConnector,
    },
};
use tokio::{
    sync::oneshot,
    time::{sleep, timeout},
};

use super::{listing, refusal::Refusal};

/// The warning for an upload that nothing kept from replacing an object.
pub const OVERWRITE_WARNING: &str = "warning: the object store provides no overwrite protection for this upload, so an existing object with the same name could be replaced";

/// How long a store may be silent, unless a variable such as `AWS_TIMEOUT` says otherwise.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Multiplies the allowed silence after an upload, because socket buffers may still hold some
/// megabytes of its body.
const UPLOAD_TIMEOUT_FACTOR: u32 = 3;

/// Creates the clients of one bucket.
#[derive(Clone, Debug)]
pub struct Connector {
    /// The URL of the bucket.
    url: String,
    warn: fn(&str),
    /// The CAs to trust instead of those of the system.
    pub authorities: Vec<Certificate>,
    /// The keys that a warning has named.
    skipped: Arc<Mutex<BTreeSet<String>>>,
}

impl Connector {
    pub fn new(url: &str, warn: fn(&str)) -> Self {
        Self { url: url.to_owned(), warn, authorities: Vec::new(), skipped: Arc::default() }
    }

    /// Removes the unusable keys from a listing, and warns once about each.
    fn without_unusable_keys(&self, body: &Bytes) -> Bytes {
        let (kept, skipped) = listing::remove_unusable(&String::from_utf8_lossy(body));
        let mut reported = self.skipped.lock().unwrap_or_else(PoisonError::into_inner);
        for key in skipped.into_iter().filter(|key| reported.insert(key.clone())) {
            let what = if key.ends_with('/') { "the objects that begin with " } else { "" };
            (self.warn)(&format!(
                "warning: skipped {what}{}/{key}: {}",
                self.url,
                listing::UNUSABLE_KEY
            ));
        }
        kept.into()
    }
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let given = options.get_config_value(&ClientConfigKey::Timeout);
        let idle_timeout =
            given.and_then(|text| humantime::parse_duration(&text).ok()).unwrap_or(IDLE_TIMEOUT);
        let mut options = options.clone().with_timeout_disabled();
        for authority in &self.authorities {
            options =
                options.with_root_certificate(authority.clone()).with_no_system_certificates(true);
        }
        let inner = ReqwestConnector::default().connect(&options)?;
        Ok(HttpClient::new(Client { connector: self.clone(), inner, idle_timeout }))
    }
}

/// Wraps the library's HTTP client.
#[derive(Debug)]
struct Client {
    connector: Connector,
    inner: HttpClient,
    idle_timeout: Duration,
}

#[tonic::async_trait]
impl HttpService for Client {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let query = request.uri().query().unwrap_or_default();
        let is_listing = query.split('&').any(|pair| ["list-type=2", "comp=list"].contains(&pair));
        // The library needs the status from the metadata service, to choose the version of its
        // protocol.
        if request.headers().contains_key("x-aws-ec2-metadata-token-ttl-seconds") {
            return timeout(self.idle_timeout, self.inner.execute(request))
                .await
                .map_err(|_| timeout_error(self.idle_timeout))?;
        }

        let completes_upload = request.method() == Method::POST && query.starts_with("uploadId=");
        let answer = match completes_upload && self.connector.url.starts_with("s3:") {
            true => self.create_only(request).await?,
            false => self.exchange(request).await?,
        };
        let (head, body) = answer.map_err(refusal_error)?.into_parts();
        let body = if is_listing { self.connector.without_unusable_keys(&body) } else { body };
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

/// What a store has answered.
type Answer = Result<hyper::Response<Bytes>, Refusal>;

impl Client {
    /// Sends a request with `If-None-Match: *`, so that it cannot replace an object. If the store
    /// lacks that feature, it warns and sends the request without the header.
    ///
    /// Source: "Conditional writes" in the user guide of Amazon S3.
    async fn create_only(&self, request: HttpRequest) -> Result<Answer, HttpError> {
        let mut conditional = request.clone();
        conditional.headers_mut().insert(IF_NONE_MATCH, HeaderValue::from_static("*"));
        match self.exchange(conditional).await? {
            Err(refusal) if refusal.is_not_implemented() => {
                (self.connector.warn)(OVERWRITE_WARNING);
                self.exchange(request).await
            }
            answer => Ok(answer),
        }
    }

    /// Sends a request, and reads the whole answer.
    ///
    /// While a body is being sent, the kernel ends a connection that makes no progress for 30
    /// seconds: reqwest sets `TCP_USER_TIMEOUT`. So our own clock only starts when the client lets
    /// go of the body.
    async fn exchange(&self, mut request: HttpRequest) -> Result<Answer, HttpError> {
        let signature = request.headers().get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        let signature = signature.unwrap_or_default().to_owned();
        let (sending, sent) = oneshot::channel();
        let (mut time_limit, sending) = (self.idle_timeout, Arc::new(sending));
        if request.body().as_bytes().is_none() {
            let mut pieces = Vec::new();
            while let Some(frame) = request.body_mut().frame().await {
                pieces.extend(frame?.into_data().map(|bytes| {
                    Bytes::from_owner(BodyPiece { bytes, _sending: Arc::clone(&sending) })
                }));
            }
            (*request.body_mut(), time_limit) = (
                PutPayload::from_iter(pieces).into(),
                time_limit.saturating_mul(UPLOAD_TIMEOUT_FACTOR),
            );
        }
        drop(sending);

        let timed_out = async {
            let _dropped = sent.await;
            sleep(time_limit).await;
        };
        let (head, body) = tokio::select! {
            answer = self.inner.execute(request) => answer?.into_parts(),
            () = timed_out => return Err(timeout_error(time_limit)),
        };
        let body = self.read_body(body).await?;
        Ok(match Refusal::is_final(head.status) {
            true => Err(Refusal::new(head.status, &head.headers, &body, &signature)),
            false => Ok(hyper::Response::from_parts(head, body)),
        })
    }

    /// Reads a whole body. The timeout applies to each frame.
    async fn read_body(&self, mut body: HttpResponseBody) -> Result<Bytes, HttpError> {
        let mut bytes = Vec::new();
        while let Some(frame) = timeout(self.idle_timeout, body.frame())
            .await
            .map_err(|_| timeout_error(self.idle_timeout))?
        {
            // The library only repeats a request after errors of some kinds.
            let frame = frame.map_err(|error| HttpError::new(HttpErrorKind::Interrupted, error))?;
            bytes.extend_from_slice(frame.data_ref().map_or(&[], |data| data));
        }
        Ok(bytes.into())
    }
}

/// A piece of a body. The channel closes when the last piece is dropped.
struct BodyPiece {
    bytes: Bytes,
    _sending: Arc<oneshot::Sender<()>>,
}

impl AsRef<[u8]> for BodyPiece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Wraps a refusal for the library. A transient one gets the kind `Request`, after which the
/// library repeats any request, within its limits for retries.
fn refusal_error(refusal: Refusal) -> HttpError {
    let kind = if refusal.is_transient() { HttpErrorKind::Request } else { HttpErrorKind::Unknown };
    HttpError::new(kind, refusal)
}

fn timeout_error(time_limit: Duration) -> HttpError {
    let text =
        format!("the store did not respond within {}", humantime::format_duration(time_limit));
    HttpError::new(HttpErrorKind::Timeout, io::Error::other(text))
}
