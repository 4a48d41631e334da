//! Formats labels, selectors and lists for cells.

use serde_json::Value;

use super::super::lookup::{Lookup, joined};
use crate::base::collections::StableSort;

/// Formats the labels at `path`, sorted by name, or returns `<none>`.
pub(super) fn labels(object: &Value, path: &str) -> String {
    let labels = object.entries(path).map(|(name, value)| pair(name, value)).collect::<Vec<_>>();
    or_none(labels.join(","))
}

/// Formats the selector at `path`, or returns `<none>` if it is empty.
pub(super) fn selector(object: &Value, path: &str) -> String {
    or_none(requirements(object.at(path)))
}

/// Formats the requirements of a selector, sorted by label.
pub(super) fn requirements(selector: &Value) -> String {
    let equal = selector.entries("matchLabels");
    let mut found: Vec<(&str, String)> =
        equal.map(|(name, value)| (name, pair(name, value))).collect();
    for one in selector.items("matchExpressions") {
        let key = one.text("key");
        let text = match one.text("operator") {
            "Exists" => key.to_owned(),
            "DoesNotExist" => format!("!{key}"),
            operator => {
                let mut values: Vec<_> = one.items("values").to_vec();
                values.stable_sort_by(|a, b| a.as_str().cmp(&b.as_str()));
                format!("{key} {} ({})", operator.to_lowercase(), joined(&values))
            }
        };
        found.push((key, text));
    }
    found.stable_sort_by_key(|(key, _)| *key);
    found.into_iter().map(|(_, text)| text).collect::<Vec<_>>().join(",")
}

fn pair(name: &str, value: &Value) -> String {
    format!("{name}={}", value.as_str().unwrap_or_default())
}

/// Returns the names and images of the containers in the pod template at `path`.
pub(super) fn containers(object: &Value, path: &str) -> [String; 2] {
    let containers = object.at(path).items("spec.containers");
    ["name", "image"]
        .map(|field| containers.iter().map(|one| one.text(field)).collect::<Vec<_>>().join(","))
}

/// Formats the first `most` texts, and the number of all others.
pub(super) fn first(texts: &[String], most: usize, separator: &str) -> String {
    let shown = texts[..texts.len().min(most)].join(separator);
    match texts.len().saturating_sub(most) {
        0 => shown,
        more => format!("{shown} + {more} more..."),
    }
}

pub(super) fn or_none(text: String) -> String {
    if text.is_empty() { "<none>".to_owned() } else { text }
}
