//! The tree of etcd's v2 API, its operations, and its JSON in a snapfile. This module knows nothing
//! about the WAL.
//!
//! Start at [`tree::Tree`].

pub mod json;
pub mod path;
pub mod refused;
pub mod tree;
