//! Translates errors of the engine to gRPC.

use etcdsnap_engine::serve::Error;
use tonic::{Code, Status};

/// Returns the status with which etcd refuses the same request.
pub fn status(error: &Error) -> Status {
    let code = match error {
        Error::EmptyKey
        | Error::NoKey
        | Error::ValueProvided
        | Error::LeaseProvided
        | Error::DuplicateKey
        | Error::SortOption
        | Error::TooManyOperations
        | Error::TooLarge
        | Error::UserEmpty
        | Error::Password => Code::InvalidArgument,
        Error::Compacted | Error::Future | Error::LeaseTtl => Code::OutOfRange,
        Error::LargeAnswer => Code::ResourceExhausted,
        Error::NoLease => Code::NotFound,
        Error::NoUser
        | Error::NoRole
        | Error::LeaseExists
        | Error::AuthNotEnabled
        | Error::PastSnapshot => Code::FailedPrecondition,
        Error::Unsupported(_) => Code::Unimplemented,
        Error::ReadOnly | Error::PermissionDenied => Code::PermissionDenied,
        Error::Token => Code::Unauthenticated,
        Error::NoPassword => Code::Unknown,
        Error::Moved(_) | Error::Damaged(_) => Code::DataLoss,
        _ => Code::Internal,
    };
    Status::new(code, error.to_string())
}

/// Returns etcd's status for a message above the `limit` of gRPC, if `status` is the one that tonic
/// sends for such a message.
pub fn too_long(status: &Status, limit: usize) -> Option<Status> {
    let (_, rest) = status.message().split_once("message length too large: found ")?;
    let (bytes, _) = rest.split_once(' ')?;
    Some(Status::resource_exhausted(format!(
        "grpc: received message larger than max ({bytes} vs. {limit})"
    )))
}

/// Returns the status of a server that ends.
pub fn stopped() -> Status {
    Status::unavailable("etcdserver: server stopped")
}
