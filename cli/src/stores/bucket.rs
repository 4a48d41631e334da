//! The connection to one bucket.

use std::{
    error::Error as _,
    io,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use etcdsnap_engine::{FlattenedError, SystemFault, progress::Interrupted};
use object_store::{
    GetOptions, GetResult, ObjectStore, aws::AmazonS3Builder, client::HttpError,
    local::LocalFileSystem, path::Path as Key,
};
use tokio::runtime::Runtime;

use super::{User, aws, azure, google, link::Connector, refusal::Refusal};

/// How often a request that waits looks for a signal.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The kinds of stores.
#[derive(Debug)]
pub enum Kind {
    /// The builder is kept to open a second connection with checksums.
    S3(Box<AmazonS3Builder>),
    Google,
    Azure,
    Files,
}

/// A bucket, or the file system.
#[derive(Debug)]
pub struct Bucket {
    pub kind: Kind,
    pub store: Arc<dyn ObjectStore>,
    pub runtime: Runtime,
    pub user: User,
}

impl Bucket {
    /// Reads the settings for `url`, which has no key. This sends no request.
    pub fn open(url: &str, user: User) -> io::Result<Self> {
        // This only fails if a provider is installed already.
        let _ = Arc::unwrap_or_clone(crate::tls::provider()).install_default();
        let connector = Connector::new(url, user.warn);
        let (kind, store): (_, Arc<dyn ObjectStore>) = match url
            .split_once("://")
            .unwrap_or_default()
        {
            ("s3", _) => {
                let builder = aws::builder(connector)?.with_url(url);
                (Kind::S3(Box::new(builder.clone())), Arc::new(builder.build()?))
            }
            ("gs", _) => {
                let builder = google::builder().with_http_connector(connector);
                (Kind::Google, Arc::new(builder.with_url(url).build()?))
            }
            ("az", _) => (
                Kind::Azure,
                Arc::new(azure::builder()?.with_http_connector(connector).with_url(url).build()?),
            ),
            (_, "") => (Kind::Files, Arc::new(LocalFileSystem::new().with_fsync(true))),
            _ => return Err(io::Error::other("expected an absolute path: file:///…")),
        };
        Ok(Self { kind, store, runtime: Runtime::new()?, user })
    }

    /// Returns the same store with a checksum in each upload, which a bucket with Object Lock
    /// demands and some others refuse. Only S3 has this option.
    pub fn with_checksums(&self, is_multipart: bool) -> Option<Arc<dyn ObjectStore>> {
        let Kind::S3(builder) = &self.kind else { return None };
        Some(Arc::new(aws::with_checksums(builder, is_multipart).build().ok()?))
    }

    pub fn has_stopped(&self) -> bool {
        self.user.has_stopped.load(Ordering::Relaxed)
    }

    /// Waits for `request`, or for a signal.
    pub fn wait<T>(&self, request: impl Future<Output = object_store::Result<T>>) -> io::Result<T> {
        self.runtime.block_on(async {
            let stopped = async {
                while !self.has_stopped() {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
            };
            tokio::select! {
                biased;
                () = stopped => Err(io::Error::other(Interrupted)),
                answer = request => answer.map_err(|error| self.explain_error(&error)),
            }
        })
    }

    /// Describes an object, or returns `None` if it does not exist.
    pub fn head(&self, key: &Key) -> io::Result<Option<GetResult>> {
        if key.filename().is_none() {
            return Ok(None);
        }
        let get = |options| self.wait(self.store.get_opts(key, options));
        let found = match get(GetOptions::new().with_head(true)) {
            // The answer to HEAD has no error code. The answer to GET tells wrong credentials from
            // a missing permission, and a missing bucket from a missing object.
            Err(error) if Refusal::of(&error).is_some() => {
                get(GetOptions::new().with_range(Some(0..1)))
            }
            found => found,
        };
        match found {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            found => found.map(Some),
        }
    }

    /// Converts an error of the library into an I/O error that names the root cause, with advice
    /// where there is some.
    pub fn explain_error(&self, error: &object_store::Error) -> io::Error {
        let causes = || std::iter::successors(error.source(), |cause| (*cause).source());
        if let Some(refusal) = causes().find_map(|cause| cause.downcast_ref::<Refusal>()) {
            return io::Error::new(refusal.kind(), refusal.clone());
        }

        // The text of the library has all its own causes, but not those of the HTTP client.
        let (mut text, root_cause) =
            (error.to_string(), causes().last().map(ToString::to_string).unwrap_or_default());
        let request =
            text.split_once("Error performing ").and_then(|(_, rest)| rest.split_once(" in "));
        let is_unanswered = causes().any(|cause| cause.is::<HttpError>());
        if let Some((request, _)) = request.filter(|_| is_unanswered) {
            text = format!("{request} failed: {root_cause}");
        } else if !text.contains(&root_cause) {
            text = format!("{text}: {root_cause}");
        }

        let advice = match &self.kind {
            Kind::S3(_) if root_cause.contains("UnknownIssuer") => {
                "; pass the object store's CA certificate with AWS_CA_BUNDLE"
            }
            _ if root_cause.contains("UnknownIssuer") => {
                "; pass the object store's CA certificate with SSL_CERT_FILE"
            }
            Kind::S3(_) if text.contains("/latest/api/token") => aws::NO_CREDENTIALS,
            _ if is_unanswered => {
                "; check the endpoint and make sure that it is reachable from this machine"
            }
            _ => "",
        };

        let is_missing = matches!(error, object_store::Error::NotFound { .. });
        let kind = if is_missing { io::ErrorKind::NotFound } else { io::ErrorKind::Other };
        // A failed connection has its own advice.
        let fault = if advice.is_empty() { SystemFault::of(error) } else { None };
        let message = text.replace("UnknownIssuer", "unknown issuer") + advice;
        io::Error::new(kind, FlattenedError::new(message, fault))
    }
}
