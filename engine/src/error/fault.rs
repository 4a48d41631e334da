//! Finds the [`SystemFault`] among the causes of an error.

use std::{io, iter::successors};

use crate::{
    base::{os::SystemFault, source, staging::SpaceError},
    error::{Cause, Error},
    input::{archive, member, replay},
    keyspace::{mvcc, rewrite, snapshot},
    recovery::{diagnose, restore},
};

type AnyError = dyn std::error::Error + 'static;

impl SystemFault {
    /// Returns the problem of the machine that caused `error`, if any. The error may be one of the
    /// engine, an I/O error, or any error that has one of these among its sources.
    pub fn of(error: &AnyError) -> Option<Self> {
        // Look for a failed memory map first. An error that wraps it would be classified by the
        // error number alone.
        let mut source_errors = causes(error).filter_map(AnyError::downcast_ref::<source::Error>);
        match source_errors.find(|cause| matches!(cause, source::Error::Map { .. })) {
            Some(refused_map) => refused_map.system_fault(),
            None => causes(error).find_map(own_fault),
        }
    }
}

/// Iterates over `error` and the errors behind it.
pub(super) fn causes(error: &AnyError) -> impl Iterator<Item = &AnyError> {
    successors(Some(error), |&error| wrapped_error(error).or_else(|| error.source()))
}

/// Returns the fault that `error` shows, if it is of a type that knows its fault. The caller walks
/// the chain of causes.
fn own_fault(error: &AnyError) -> Option<SystemFault> {
    if let Some(error) = error.downcast_ref::<Error>() {
        error.0.fault
    } else if let Some(error) = error.downcast_ref::<source::Error>() {
        error.system_fault()
    } else if let Some(mvcc::Error::ValueUnreadable(error)) = error.downcast_ref() {
        error.fault
    } else if error.is::<SpaceError>() {
        Some(SystemFault::NoSpace)
    } else {
        archive::Error::fault_of(error)
    }
}

/// Returns the error inside `error` that `source` skips, as it does for `#[error(transparent)]` and
/// for `io::Error`.
///
/// A variant belongs here if it can hide a type that [`own_fault`] examines. Those around an
/// `IoError` or a `WriteError` do not, because their `source` is the failed system call.
fn wrapped_error(error: &AnyError) -> Option<&AnyError> {
    macro_rules! unwrap_variants {
        ($type:ty: $($variant:ident),+) => {{
            type Wrapper = $type;
            $(if let Some(Wrapper::$variant(inner)) = error.downcast_ref::<Wrapper>() {
                return Some(inner);
            })+
        }};
    }
    unwrap_variants!(Cause: Source, Archive, KeySpace, NotReplayed, Snapshot, Restore);
    unwrap_variants!(Cause: Rewrite, Against, Space, Sink, Server);
    unwrap_variants!(archive::Error: Io, Store);
    unwrap_variants!(diagnose::AgainstError: KeySpace);
    unwrap_variants!(replay::Error: KeySpace);
    unwrap_variants!(restore::Error: KeySpace, Rewrite, Space);
    unwrap_variants!(rewrite::Error: KeySpace);
    unwrap_variants!(snapshot::Error: KeySpace, Rewrite, Space);
    #[cfg(feature = "forensics")]
    {
        unwrap_variants!(Cause: Redact);
        unwrap_variants!(crate::forensics::redact::Error: Source, Space);
    }
    #[cfg(feature = "serve")]
    {
        unwrap_variants!(Cause: Api);
        unwrap_variants!(crate::serve::Error: Damaged, Changes);
    }
    if let Some(error) = error.downcast_ref::<Error>() {
        return Some(error.cause());
    }
    if let Some(not_replayed) = error.downcast_ref::<member::NotReplayed>() {
        return Some(&*not_replayed.error);
    }
    if let Some(boxed) = error.downcast_ref::<Box<replay::Error>>() {
        return Some(&**boxed);
    }
    Some(error.downcast_ref::<io::Error>()?.get_ref()?)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::{
        base::{os::FlattenedError, staging::IoError},
        forensics::redact,
        serve,
    };

    fn fault(cause: impl Into<Cause>) -> Option<SystemFault> {
        SystemFault::of(&Error::new(cause))
    }

    #[test]
    fn a_failed_system_call_is_found_in_each_wrapper() {
        for (number, expected) in [
            (libc::ENOSPC, Some(SystemFault::NoSpace)),
            (libc::EDQUOT, Some(SystemFault::NoSpace)),
            (libc::EIO, Some(SystemFault::DiskError)),
            (libc::EROFS, Some(SystemFault::ReadOnly)),
            (libc::EACCES, Some(SystemFault::PermissionDenied)),
            (libc::ENOMEM, Some(SystemFault::OutOfMemory)),
            (libc::EPERM, None),
            (libc::ENOENT, None),
        ] {
            let call = || io::Error::from_raw_os_error(number);
            let write = IoError::at("write", Path::new("db"));
            assert_eq!(fault(restore::Error::Io(write(call()))), expected);
            assert_eq!(fault(Cause::Sink(call())), expected);
            assert_eq!(fault(Cause::Sink(archive::Error::Io(call()).into())), expected);
            let open =
                member::Error::from_archive_error(Path::new("db.gz"), archive::Error::Io(call()));
            assert_eq!(fault(serve::Error::Unpack(open)), expected);
        }
    }

    #[test]
    fn a_fault_without_an_error_number_is_found_in_transparent_wrappers() {
        let space = || SpaceError { path: "out".into(), needed: 2, available: 1 };
        assert_eq!(fault(space()), Some(SystemFault::NoSpace));
        assert_eq!(fault(restore::Error::Space(space())), Some(SystemFault::NoSpace));
        assert_eq!(fault(snapshot::Error::Space(space())), Some(SystemFault::NoSpace));
        assert_eq!(fault(redact::Error::Space(space())), Some(SystemFault::NoSpace));

        let changed = source::Error::Changed { path: "db".into(), change: source::Change::Written };
        assert_eq!(fault(archive::Error::Source(changed)), Some(SystemFault::FileChanged));

        let disk = Some(SystemFault::DiskError);
        assert_eq!(fault(source::Error::Fault { path: "db".into(), offset: 0 }), disk);
        let value = || mvcc::Error::ValueUnreadable(FlattenedError::new("failed", disk));
        assert_eq!(fault(restore::Error::Rewrite(value().into())), disk);
        let source = Box::new(replay::Error::KeySpace(value()));
        assert_eq!(fault(member::Error::Deltas { path: "db".into(), source }), disk);
    }

    #[test]
    fn neither_a_message_nor_the_refusal_of_an_object_store_is_a_fault() {
        assert_eq!(fault(Cause::Option("out of memory: (os error 5)".into())), None);
        let refusal = io::Error::new(io::ErrorKind::PermissionDenied, "403 Forbidden");
        assert_eq!(fault(archive::Error::Store(refusal)), None);
    }
}
