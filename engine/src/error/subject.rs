//! Tells which file the message of an error names, so that a caller does not print the path twice.

use std::{error::Error as _, iter::successors, path::Path};

use crate::{
    base::staging::IoError,
    error::{Cause, Error},
    input::{archive, datadir, member},
    recovery::diagnose::AgainstError,
};

impl Error {
    /// Returns whether the message names `input`, or a file below it, as the file that could not be
    /// read.
    pub fn names_input(&self, input: &Path) -> bool {
        let mut paths = self.path().into_iter().chain(path_in_cause(self.cause()));
        paths.any(|path| path.starts_with(input))
    }

    /// Returns the message with all its causes, without a leading `path`.
    #[cfg_attr(not(feature = "search"), expect(dead_code, reason = "only searches need it"))]
    pub(crate) fn message_without(&self, path: &Path) -> String {
        let mut parts = Vec::new();
        if self.path() == Some(path) {
            parts.extend([self.0.context.to_string(), self.cause().to_string()]);
        } else if self.path().is_none()
            && self.0.context.is_empty()
            && path_in_cause(self.cause()) == Some(path)
            && let Some(rest) = message_after_path(self.cause())
        {
            parts.push(rest.to_owned());
        } else {
            parts.push(self.to_string());
        }

        parts.extend(successors(self.source(), |&cause| cause.source()).map(ToString::to_string));
        parts.retain(|part| !part.is_empty());
        parts.join(": ")
    }
}

/// If the message of `cause` starts with a path and a colon, returns the rest of the message. The
/// rest is empty if the source of `cause` supplies that text.
fn message_after_path(cause: &Cause) -> Option<&str> {
    match cause {
        Cause::Io(error)
        | Cause::Locate(datadir::Error::Io(error))
        | Cause::Open(member::Error::Locate(datadir::Error::Io(error))) => Some(error.action),
        Cause::Open(error) => error.message_after_path(),
        _ => None,
    }
}

/// Returns the file that the message of `cause` names, if any.
fn path_in_cause(cause: &Cause) -> Option<&Path> {
    match cause {
        Cause::NotDatabase { path, .. } | Cause::Io(IoError { path, .. }) => Some(path),
        Cause::Source(error) | Cause::Archive(archive::Error::Source(error)) => error.path(),
        Cause::Locate(error) => Some(path_in_locate(error)),
        Cause::Open(error) | Cause::Against(AgainstError::Open(error)) => path_in_open(error),
        _ => None,
    }
}

fn path_in_locate(error: &datadir::Error) -> &Path {
    match error {
        datadir::Error::Io(IoError { path, .. })
        | datadir::Error::Denied { path, .. }
        | datadir::Error::NoDatabase { path, .. } => path,
    }
}

fn path_in_open(error: &member::Error) -> Option<&Path> {
    match error {
        member::Error::Open { path, .. }
        | member::Error::Archive { path, .. }
        | member::Error::Moved { path, .. }
        | member::Error::NotEtcd { path, .. }
        | member::Error::NoDb { path }
        | member::Error::Digest { path }
        | member::Error::Deltas { path, .. }
        | member::Error::NoMember { path }
        | member::Error::NoMoment { path, .. }
        | member::Error::Unusable { path, .. } => Some(path),
        member::Error::Locate(error) => Some(path_in_locate(error)),
        member::Error::Wal(error) | member::Error::Apply(error) => error.path(),
        member::Error::Interrupted(_) | member::Error::Empty(_) | member::Error::Bolt(_) => None,
    }
}

#[cfg(all(test, feature = "search"))]
mod tests {
    use std::io;

    use super::*;

    #[test]
    fn only_the_path_of_the_input_is_left_out() {
        let (path, other) = (Path::new("backup.db"), Path::new("backup"));
        for error in [
            Error::new(Cause::NoSegments).at(path),
            Error::new(Cause::NoSegments).at(path).with_message_prefix("list the entries"),
            Error::new(IoError::at("open", path)(io::ErrorKind::NotFound.into())),
            Error::new(member::Error::from_archive_error(path, archive::Error::Truncated)),
            Error::new(member::Error::Digest { path: path.into() }),
            Error::new(member::Error::NoMoment { path: path.into(), why: "too early".into() }),
        ] {
            assert!(error.names_input(path) && !error.names_input(other), "{error:?}");
            assert_eq!(format!("backup.db: {}", error.message_without(path)), format!("{error:?}"));
            assert_eq!(error.message_without(other), format!("{error:?}"));
        }
    }
}
