//! The row of a pod.
//!
//! [`Pod`] has the fields that a row needs. `json` reads them from JSON. `stored` reads them directly from a pod in
//! protobuf, which is several times faster: large clusters have hundreds of thousands of pods. `row` formats the cells.

mod fields;
mod json;
mod row;
mod scout;
mod stored;
mod usual;

pub(super) use fields::Pod;
pub(super) use json::FIELDS;
pub(crate) use scout::Scout;

use std::borrow::Cow;

use super::super::age::Now;
use serde_json::Value;

/// Returns the cells of a pod in JSON.
pub(super) fn pod(pod: &Value, now: Now) -> Vec<String> {
    Pod::of(pod).cells(now).map(Cow::into_owned).to_vec()
}
