//! Finds the position of a value in the text, so that it can be replaced without changing the rest.

use std::ops::Range;

use serde_saphyr::granit_parser::{Event, Parser};

/// A list or mapping that is not closed yet.
struct Collection {
    /// Whether it is on the path that is searched.
    on_path: bool,
    next: Next,
}

/// The next element of a list or mapping.
enum Next {
    /// The entry with this index.
    Entry(usize),
    /// A key.
    Key,
    /// The value of this key.
    Value(String),
}

/// Finds the scalar at `path` in the first document of `text`, and returns its byte range,
/// including quotes. A path consists of keys and indexes. Returns `None` if the text is not valid
/// YAML, or no scalar is written at `path`, as for a value that comes through an alias or a merge
/// key.
///
/// A merge key may overwrite the scalar, so the caller must read its changed text again.
pub fn place(text: &str, path: &[&str]) -> Option<Range<usize>> {
    let mut open: Vec<Collection> = Vec::new();
    let mut found = None;
    for event in Parser::new_from_str(text) {
        let (event, span) = event.ok()?;
        match event {
            Event::DocumentEnd { .. } => break,
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                open.pop();
                advance(&mut open);
            }
            Event::Scalar { value: key, .. }
                if matches!(open.last(), Some(Collection { next: Next::Key, .. })) =>
            {
                if let Some(last) = open.last_mut() {
                    last.next = Next::Value(key.into_owned());
                }
            }
            Event::Scalar { .. } => {
                if is_on_path(&open, path) && open.len() == path.len() {
                    // The last of several equal keys takes precedence.
                    found = span.byte_range();
                }
                advance(&mut open);
            }
            Event::Alias { .. } => advance(&mut open),
            Event::SequenceStart { .. } => {
                open.push(Collection { on_path: is_on_path(&open, path), next: Next::Entry(0) });
            }
            Event::MappingStart { .. } => {
                open.push(Collection { on_path: is_on_path(&open, path), next: Next::Key });
            }
            _ => {}
        }
    }
    found.filter(|range| !range.is_empty())
}

/// Returns whether the next value is on the path.
fn is_on_path(open: &[Collection], path: &[&str]) -> bool {
    let Some(last) = open.last() else { return true };
    let step = open.len().checked_sub(1).and_then(|depth| path.get(depth));
    last.on_path
        && step.is_some_and(|step| match &last.next {
            Next::Entry(index) => step.parse() == Ok(*index),
            Next::Key => false,
            Next::Value(key) => key == step,
        })
}

/// Moves on to the next entry or key after a value ended.
fn advance(open: &mut [Collection]) {
    if let Some(last) = open.last_mut() {
        last.next = match last.next {
            Next::Entry(index) => Next::Entry(index.saturating_add(1)),
            Next::Key | Next::Value(_) => Next::Key,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at<'t>(text: &'t str, path: &[&str]) -> Option<&'t str> {
        place(text, path).map(|place| &text[place])
    }

    #[test]
    fn a_path_leads_to_the_text_of_a_value() {
        let text = "# Größe\na:\n  - b: x # é\n    c: 'it''s'\n  - \"é\"\r\n  - [1, {d: e}]\nf: &y /var/lib # z\ng: *y\n";
        for (path, expected) in [
            (&["a", "0", "b"][..], Some("x")),
            (&["a", "0", "c"], Some("'it''s'")),
            (&["a", "1"], Some("\"é\"")),
            (&["a", "2", "0"], Some("1")),
            (&["a", "2", "1", "d"], Some("e")),
            (&["f"], Some("/var/lib")),
            (&["g"], None),
            (&["a"], None),
            (&["a", "3"], None),
            (&["a", "b"], None),
            (&[], None),
        ] {
            assert_eq!(at(text, path), expected, "{path:?}");
        }
        assert_eq!(at("{\"a\": {\"b\": [\"c\"]}}", &["a", "b", "0"]), Some("\"c\""));
        assert_eq!(at("<<: {a: 1}\n", &["a"]), None);
        assert_eq!(at("a: 1\na: 2\n---\na: 3\n", &["a"]), Some("2"));
    }

    #[test]
    fn a_key_that_repeats_all_the_time_is_found_quickly() {
        let text = "a: 1\n".repeat(150_000) + "a: 2\n";
        crate::cpu_time::within_cpu_time(std::time::Duration::from_secs(20), || {
            assert_eq!(at(&text, &["a"]), Some("2"));
        });
    }
}
