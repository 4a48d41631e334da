//! Formats paths to fields, such as `spec.template.spec.containers[name=web].image`.

use std::fmt::Write as _;

use serde_json::Value;

/// Appends the name of a field.
pub(crate) fn push_field(path: &mut String, name: &str) {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_$".contains(&byte);
    if name.is_empty() || !name.bytes().all(is_plain) {
        push_subscript(path, &Value::from(name));
        return;
    }
    if !path.is_empty() {
        path.push('.');
    }
    path.push_str(name);
}

/// Appends a list index, or a name that needs quotes, in brackets.
pub(super) fn push_subscript(path: &mut String, subscript: &Value) {
    // Writing to a string cannot fail.
    let _ = write!(path, "[{subscript}]");
}

/// Appends a list item that the values of some of its fields identify.
pub(super) fn push_item<'v>(path: &mut String, keys: impl Iterator<Item = (&'v str, &'v Value)>) {
    let mut separator = '[';
    for (name, value) in keys {
        path.push(separator);
        path.push_str(name);
        path.push('=');
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./:".contains(&byte);
        match value {
            Value::String(text) if !text.is_empty() && text.bytes().all(is_plain) => {
                path.push_str(text);
            }
            other => drop(write!(path, "{other}")),
        }
        separator = ',';
    }
    path.push(']');
}
