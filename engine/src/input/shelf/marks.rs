//! Stores the marks of a backup, such as `no-leader`, if the user chose its name, so that they
//! cannot be part of it.
//!
//! They are stored in an extended attribute, which stays with the file and not with its name.

use std::path::Path;

use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

use crate::base::os;

const ATTRIBUTE: &str = "user.etcdsnap.marks";

/// Returns those marks of the file at `path` that are of the type `T`.
pub(crate) fn marks<T: DeserializeOwned>(path: &Path) -> Vec<T> {
    let json = os::short_attribute(path, ATTRIBUTE).unwrap_or_default();
    let all: Vec<Value> = serde_json::from_slice(&json).unwrap_or_default();
    all.into_iter().filter_map(|mark| serde_json::from_value(mark).ok()).collect()
}

/// Marks the file at `path`, if its file system has extended attributes.
pub(crate) fn set_marks<T: Serialize>(path: &Path, marks: &[T]) {
    let json = serde_json::to_vec(marks).unwrap_or_default();
    let _ = os::set_attribute(path, ATTRIBUTE, &json);
}
