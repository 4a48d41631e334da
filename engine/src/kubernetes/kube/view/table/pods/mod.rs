//! Formats the table row of a pod.
//!
//! [`Pod`] has the fields that a row needs, and `row` formats the cells. `json` reads the fields
//! from JSON, and `stored` reads them directly from protobuf. Large clusters have hundreds of
//! thousands of pods, and with `stored`, `kube get pods -A` takes 0.37 times as long as with the
//! general decoder. `benches/scripts.md` has the method.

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
    Pod::from_json(pod).cells(now).map(Cow::into_owned).to_vec()
}
