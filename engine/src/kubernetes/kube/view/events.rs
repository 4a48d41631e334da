//! Converts Events between their two API groups. API servers store them as `v1`, and also serve
//! them as `events.k8s.io/v1`, with other names for some fields. The latter is called the *second
//! view* here.

use serde_json::Value;

/// The group of the second view.
pub(crate) const GROUP: &str = "events.k8s.io";
const API_VERSION: &str = "events.k8s.io/v1";

/// The fields by which an API server selects Events in this group.
pub(super) const SELECTABLE: [&str; 10] = [
    "regarding.kind",
    "regarding.namespace",
    "regarding.name",
    "regarding.uid",
    "regarding.apiVersion",
    "regarding.resourceVersion",
    "regarding.fieldPath",
    "reason",
    "reportingController",
    "type",
];

/// The names of fields in `v1`, and in the second view.
const RENAMED: [(&str, &str); 7] = [
    ("involvedObject", "regarding"),
    ("message", "note"),
    ("reportingComponent", "reportingController"),
    ("source", "deprecatedSource"),
    ("firstTimestamp", "deprecatedFirstTimestamp"),
    ("lastTimestamp", "deprecatedLastTimestamp"),
    ("count", "deprecatedCount"),
];

/// Converts an Event of `v1` to `events.k8s.io/v1`. Other objects stay as they are.
pub(crate) fn convert(event: &mut Value) {
    let Some(event) = rename(event, ("v1", API_VERSION), RENAMED) else { return };
    // The two views omit different empty fields.
    event.retain(|name, value| !(name.starts_with("reporting") && *value == ""));
    if let Some(series) = event.get_mut("series").and_then(Value::as_object_mut) {
        series.entry("count").or_insert(0.into());
    }
}

/// Restores the names of `v1`, from which the rows of both views are made.
pub(super) fn restore_names(event: &mut Value) {
    rename(event, (API_VERSION, "v1"), RENAMED.map(|(core, other)| (other, core)));
}

/// Changes the API version and the names of an Event, and returns its fields. Returns `None` if
/// `event` is not an Event of the version `from`.
fn rename<'e>(
    event: &'e mut Value,
    (from, to): (&str, &str),
    names: [(&str, &str); 7],
) -> Option<&'e mut serde_json::Map<String, Value>> {
    let is_event = event["kind"] == "Event" && event["apiVersion"] == from;
    let event = event.as_object_mut().filter(|_| is_event)?;
    event.insert("apiVersion".to_owned(), to.into());
    for (old, new) in names {
        if !event.contains_key(new)
            && let Some(value) = event.remove(old)
        {
            event.insert(new.to_owned(), value);
        }
    }
    Some(event)
}
