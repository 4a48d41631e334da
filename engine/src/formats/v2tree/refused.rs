//! The errors of the operations.

/// Why the store refuses a request. A refused request changes nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refused {
    /// etcd's code 100.
    #[error("Key not found")]
    KeyNotFound,
    /// etcd's code 101.
    #[error("Compare failed")]
    TestFailed,
    /// etcd's code 102.
    #[error("Not a file")]
    NotFile,
    /// etcd's code 104.
    #[error("Not a directory")]
    NotDir,
    /// etcd's code 105.
    #[error("Key already exists")]
    NodeExist,
    /// etcd's code 107.
    #[error("Root is read only")]
    RootReadOnly,
    /// etcd's code 108.
    #[error("Directory not empty")]
    DirNotEmpty,
}
