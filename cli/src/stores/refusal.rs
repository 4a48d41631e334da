//! An error from a store that the library does not retry by itself, with advice for the user.
//!
//! Source: the lists of error codes of Amazon S3, Google Cloud Storage and Azure Blob Storage.

use std::{fmt, io};

use hyper::{HeaderMap, StatusCode};

use super::listing::element_text;

/// The codes for failed authentication, as opposed to a missing permission.
const UNAUTHENTICATED: [&str; 9] = [
    "AuthenticationFailed",
    "ExpiredToken",
    "InvalidAccessKeyId",
    "InvalidSecurity",
    "InvalidToken",
    "NoAuthenticationInformation",
    "RequestTimeTooSkewed",
    "SignatureDoesNotMatch",
    "TokenRefreshRequired",
];
/// The codes for an object in an archive class.
const ARCHIVED: [&str; 3] = ["BlobArchived", "BlobBeingRehydrated", "InvalidObjectState"];
/// The codes for which S3 asks the client to repeat the request, although their status is 400
/// or 409.
const TRANSIENT: [&str; 3] = ["ConditionalRequestConflict", "OperationAborted", "RequestTimeout"];
/// How much of a body without a `Message` element is quoted.
const MAX_QUOTED_CHARS: usize = 200;

/// An error response of a store.
#[derive(Clone, Debug)]
pub struct Refusal {
    pub status: StatusCode,
    code: String,
    message: String,
    /// The region of the bucket, if the request was signed for another one.
    region: Option<String>,
}

impl Refusal {
    /// Whether the library gives up after an answer with this status.
    pub fn is_final(status: StatusCode) -> bool {
        let is_retried =
            [StatusCode::REQUEST_TIMEOUT, StatusCode::TOO_MANY_REQUESTS].contains(&status);
        (status.is_client_error() && !is_retried)
            || [StatusCode::MOVED_PERMANENTLY, StatusCode::NOT_IMPLEMENTED].contains(&status)
    }

    /// Reads an answer. `signature` is the request's header `Authorization`.
    pub fn new(status: StatusCode, headers: &HeaderMap, body: &[u8], signature: &str) -> Self {
        let body = String::from_utf8_lossy(body);
        let header = |name| Some(headers.get(name)?.to_str().ok()?.to_owned());
        let region = header("x-amz-bucket-region").or_else(|| element_text(&body, "Region"));
        let message = element_text(&body, "Message")
            .unwrap_or_else(|| body.trim().chars().take(MAX_QUOTED_CHARS).collect());
        Self {
            status,
            code: element_text(&body, "Code")
                .or_else(|| header("x-ms-error-code"))
                .unwrap_or_default(),
            // Azure appends the id and the time of the request.
            message: message.lines().next().unwrap_or_default().trim_end_matches('.').to_owned(),
            region: region.filter(|region| {
                matches!(status.as_u16(), 301 | 400) && !signature.contains(&format!("/{region}/"))
            }),
        }
    }

    /// Returns the refusal that `error` stands for.
    pub fn of(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }

    /// Whether another attempt may succeed.
    pub fn is_transient(&self) -> bool {
        TRANSIENT.contains(&self.code.as_str())
    }

    /// Whether the store lacks a feature that the request uses.
    pub fn is_not_implemented(&self) -> bool {
        self.status == StatusCode::NOT_IMPLEMENTED || self.code == "NotImplemented"
    }

    /// The kind of error that the engine expects.
    pub fn kind(&self) -> io::ErrorKind {
        let code = self.code.as_str();
        match self.status {
            _ if UNAUTHENTICATED.contains(&code)
                || ["NoSuchBucket", "ContainerNotFound"].contains(&code) =>
            {
                io::ErrorKind::Other
            }
            _ if ARCHIVED.contains(&code) => io::ErrorKind::PermissionDenied,
            StatusCode::FORBIDDEN => io::ErrorKind::PermissionDenied,
            StatusCode::NOT_FOUND => io::ErrorKind::NotFound,
            _ => io::ErrorKind::Other,
        }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { status, code, message, region } = self;
        write!(f, "the store answers {status}")?;
        let details =
            Vec::from_iter([code.as_str(), message].into_iter().filter(|text| !text.is_empty()));
        if !details.is_empty() {
            write!(f, " ({})", details.join(": "))?;
        }

        match (region, code.as_str()) {
            (Some(region), _) => {
                write!(f, "; the bucket is in the region {region}: set AWS_REGION={region}")
            }
            _ if *status == StatusCode::MOVED_PERMANENTLY => {
                f.write_str("; set AWS_REGION to the bucket's region")
            }
            (_, "RequestTimeTooSkewed") => f.write_str("; set this machine's clock"),
            (_, "NoSuchUpload") => {
                f.write_str("; the store has discarded the uploaded parts: run the command again")
            }
            (_, code) if UNAUTHENTICATED.contains(&code) => f.write_str("; check the credentials"),
            (_, code) if ARCHIVED.contains(&code) => f.write_str(
                "; the object is archived: restore it in the object store before reading it",
            ),
            _ if *status == StatusCode::FORBIDDEN => f.write_str(
                "; stores.md in the manual lists the permissions that each command needs",
            ),
            _ => Ok(()),
        }
    }
}

impl std::error::Error for Refusal {}
