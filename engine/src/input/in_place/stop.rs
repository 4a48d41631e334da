//! Why a compressed snapshot has no outline.

use crate::{
    formats::bolt::{self, write::WriteError},
    input::archive,
};

/// Why building an outline ends early. After a doubt, the caller unpacks the snapshot instead.
pub(super) enum Stop {
    /// The snapshot is damaged, or etcd would not have written it.
    Doubt,
    /// A file cannot be read or written, or the caller stopped the work.
    Failed(archive::Error),
}

impl Stop {
    /// Stops with a doubt unless `condition` is true.
    pub fn unless(condition: bool) -> Result<(), Self> {
        condition.then_some(()).ok_or(Self::Doubt)
    }

    /// Turns a doubt into `None`.
    pub fn optional<T>(result: Result<T, Self>) -> Result<Option<T>, archive::Error> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(Self::Doubt) => Ok(None),
            Err(Self::Failed(error)) => Err(error),
        }
    }
}

impl<E: Into<archive::Error>> From<E> for Stop {
    fn from(error: E) -> Self {
        Self::Failed(error.into())
    }
}

impl From<bolt::Error> for Stop {
    fn from(_: bolt::Error) -> Self {
        Self::Doubt
    }
}

impl From<WriteError> for Stop {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::Io { source, .. } => source.into(),
            _ => Self::Doubt,
        }
    }
}
