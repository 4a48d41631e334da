//! Selects fields and values to show. Hides those of Secrets, and fields that change all the time.

use serde_json::{Map, Value};

/// Describes the fields that only [`Shown::all_fields`] includes.
pub const LEFT_OUT: &str = "managedFields, generations, renewal and heartbeat times, and the last-applied-configuration annotation";

/// An annotation of `kubectl apply` with a copy of the object's fields.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// Maximum length of an annotation of a Secret that is shown. Longer ones may contain a copy of the
/// Secret's values.
const MAX_SHOWN_ANNOTATION: usize = 64;

/// Selects which fields and values of objects are shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Shown {
    /// Whether to include fields that API servers and controllers change all the time.
    pub all_fields: bool,
    /// Whether to show the values of Secrets.
    pub secrets: bool,
}

impl Shown {
    /// Removes the fields of an object that are not shown.
    pub(super) fn trim(self, object: &mut Value) {
        let Some(object) = object.as_object_mut().filter(|_| !self.all_fields) else { return };
        if let Some(metadata) = child_map(object, "metadata") {
            metadata.remove("managedFields");
            metadata.remove("generation");
            if let Some(annotations) = child_map(metadata, "annotations") {
                annotations.remove(LAST_APPLIED);
                if annotations.is_empty() {
                    metadata.remove("annotations");
                }
            }
        }

        let kind = object.get("kind").and_then(Value::as_str).unwrap_or_default().to_owned();
        if kind == "Lease"
            && let Some(spec) = child_map(object, "spec")
        {
            spec.remove("renewTime");
        }

        let Some(status) = child_map(object, "status") else { return };
        status.remove("observedGeneration");
        if status.is_empty() {
            object.remove("status");
            return;
        }
        let conditions = status.get_mut("conditions").and_then(Value::as_array_mut);
        for condition in conditions.into_iter().flatten().filter_map(Value::as_object_mut) {
            for name in ["lastHeartbeatTime", "lastUpdateTime", "observedGeneration"] {
                condition.remove(name);
            }
        }
    }
}

fn child_map<'o>(
    object: &'o mut Map<String, Value>,
    name: &str,
) -> Option<&'o mut Map<String, Value>> {
    object.get_mut(name)?.as_object_mut()
}

/// Returns whether a value of a Secret must be hidden. Only fields that are known to be harmless
/// are shown, because an annotation can contain a copy of the whole Secret, and a damaged object
/// can have its data anywhere.
pub(crate) fn is_hidden(path: &str, value: &Value) -> bool {
    if let Some(rest) = path.strip_prefix("metadata.") {
        let is_short = |text: &str| text.len() <= MAX_SHOWN_ANNOTATION && !text.contains('{');
        return rest.starts_with("annotations") && !value.as_str().is_some_and(is_short)
            || rest.starts_with("managedFields");
    }
    !["apiVersion", "kind", "type", "immutable"].contains(&path)
}

/// Returns the text that replaces a hidden value and gives only its size.
pub(super) fn placeholder(value: &Value) -> Value {
    let bytes = match value {
        // Data is base64-encoded: four characters for three bytes.
        Value::String(text) if text.len().is_multiple_of(4) => {
            text.len() / 4 * 3 - text.bytes().rev().take_while(|byte| *byte == b'=').count().min(2)
        }
        other => other.to_string().len(),
    };
    format!("<hidden, {bytes} bytes>").into()
}
