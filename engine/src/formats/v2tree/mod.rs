//! The tree of etcd's v2 API, its operations, and its JSON in a snapfile. This module knows no log.
//!
//! Start at `tree::Tree`.

pub mod json;
pub mod path;
pub mod refused;
pub mod tree;
