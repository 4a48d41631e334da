//! Formats labels, selectors and lists for cells.

use serde_json::Value;

use super::super::lookup::{Lookup, joined};

/// Formats the labels at `path`, sorted by name, or returns `<none>`.
pub(super) fn labels(object: &Value, path: &str) -> String {
    let labels =
        object.entries(path).map(|(name, value)| label_pair(name, value)).collect::<Vec<_>>();
    or_none(labels.join(","))
}

/// Formats the selector at `path`, or returns `<none>` if it is empty.
pub(super) fn selector(object: &Value, path: &str) -> String {
    or_none(requirements(object.at(path)))
}

/// Formats the requirements of a selector, sorted by label.
pub(super) fn requirements(selector: &Value) -> String {
    let match_labels = selector.entries("matchLabels");
    let mut by_label: Vec<(&str, String)> =
        match_labels.map(|(name, value)| (name, label_pair(name, value))).collect();
    for expression in selector.items("matchExpressions") {
        let key = expression.text("key");
        let text = match expression.text("operator") {
            "Exists" => key.to_owned(),
            "DoesNotExist" => format!("!{key}"),
            operator => {
                let mut values: Vec<_> = expression.items("values").to_vec();
                values.sort_by(|a, b| a.as_str().cmp(&b.as_str()));
                format!("{key} {} ({})", operator.to_lowercase(), joined(&values))
            }
        };
        by_label.push((key, text));
    }

    by_label.sort_by_key(|(key, _)| *key);
    by_label.into_iter().map(|(_, text)| text).collect::<Vec<_>>().join(",")
}

fn label_pair(name: &str, value: &Value) -> String {
    format!("{name}={}", value.as_str().unwrap_or_default())
}

/// Returns the names and images of the containers in the pod template at `path`.
pub(super) fn containers(object: &Value, path: &str) -> [String; 2] {
    let containers = object.at(path).items("spec.containers");
    ["name", "image"].map(|field| {
        containers.iter().map(|container| container.text(field)).collect::<Vec<_>>().join(",")
    })
}

/// Joins the first `limit` texts, and appends the number of all others.
pub(super) fn join_first(texts: &[String], limit: usize, separator: &str) -> String {
    let shown = texts[..texts.len().min(limit)].join(separator);
    match texts.len().saturating_sub(limit) {
        0 => shown,
        more => format!("{shown} + {more} more..."),
    }
}

pub(super) fn or_none(text: String) -> String {
    if text.is_empty() { "<none>".to_owned() } else { text }
}
