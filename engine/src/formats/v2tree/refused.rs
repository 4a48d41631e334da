//! The errors of the v2 store's operations.

/// The reason why the store refuses a request. A refused request changes nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refused {
    /// The node does not exist (etcd's code 100).
    #[error("Key not found")]
    KeyNotFound,
    /// The value or the index does not match the condition (etcd's code 101).
    #[error("Compare failed")]
    TestFailed,
    /// The operation needs a file, but the node is a directory (etcd's code 102).
    #[error("Not a file")]
    NotFile,
    /// The path leads through a file (etcd's code 104).
    #[error("Not a directory")]
    NotDir,
    /// The node to create exists already (etcd's code 105).
    #[error("Key already exists")]
    NodeExist,
    /// The path is `/`, `/0` or `/1`, which cannot be changed (etcd's code 107).
    #[error("Root is read only")]
    RootReadOnly,
    /// The directory to delete has children (etcd's code 108).
    #[error("Directory not empty")]
    DirNotEmpty,
}
