//! Parses a YAML document to the same value as the equivalent JSON. JSON is valid YAML, too.
//!
//! Scalars follow YAML's core schema. Octal numbers and merge keys (`<<`) work as in Go's
//! `yaml.v2`, with which etcd and Kubernetes read their files. Limits on the depth and on the data
//! that aliases copy bound the cost of hostile text. `place` finds the position of a value in the
//! text.

mod node;
mod place;

use std::borrow::Cow;

use serde_json::Value;
use serde_saphyr::{
    Options,
    budget::BudgetBreach,
    options::{DuplicateKeyPolicy, MergeKeyPolicy, NonFiniteFloatPolicy},
};

use self::node::{INVALID_MERGE, Node};

pub use place::place;

/// Maximum nesting of lists and mappings. Each level takes several frames of the stack.
const MAX_DEPTH: usize = 64;
/// Maximum number of values, and of bytes of text, that anchors and aliases may add to a document.
const MAX_COPIED: usize = 1 << 17;

/// A syntax error, or a limit that was exceeded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}, column {column}: {found}")]
pub struct Error {
    /// Line, counted from 1.
    pub line: usize,
    /// Column in characters, counted from 1.
    pub column: usize,
    /// Description of the problem.
    pub found: Cow<'static, str>,
}

/// Parses the first document of `text`. An empty text is `null`.
///
/// # Errors
/// If the text is not valid YAML, nests too deep, or repeats too much with aliases.
pub fn read(text: &str) -> Result<Value, Error> {
    match serde_saphyr::iter_from_str_with_options(text, options(text)).next() {
        None => Ok(Value::Null),
        Some(Ok(Node(value))) => Ok(value),
        Some(Err(error)) => Err(Error::of(&error)),
    }
}

/// Returns the parser's options and limits for `text`.
fn options(text: &str) -> Options {
    serde_saphyr::options! {
        budget: serde_saphyr::budget! {
            max_depth: MAX_DEPTH,
            max_recorded_anchor_events: MAX_COPIED,
            max_recorded_anchor_bytes: MAX_COPIED,
            max_total_scalar_bytes: text.len().saturating_add(MAX_COPIED),
        },
        alias_limits: serde_saphyr::alias_limits! { max_total_replayed_events: MAX_COPIED },
        // `Node` decides which of several equal keys counts.
        duplicate_keys: DuplicateKeyPolicy::PassThrough,
        merge_keys: MergeKeyPolicy::AsOrdinary,
        strict_booleans: true,
        legacy_octal_numbers: true,
        allow_numeric_underscores: false,
        non_finite_float_policy: NonFiniteFloatPolicy::AsString,
        null_as_string: true,
        skip_null_documents: false,
        with_snippet: false,
    }
}

/// Whether etcd and Kubernetes take `value` as true where they expect a switch. They read YAML 1.1.
pub(crate) fn is_true(value: &Value) -> bool {
    *value == true
        || matches!(value.as_str(), Some("y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON"))
}

impl Error {
    /// Converts an error of the parser, and keeps only its messages about syntax. Its other
    /// messages may quote a value, which may be a secret.
    fn of(error: &serde_saphyr::Error) -> Self {
        use serde_saphyr::Error as Cause;

        let found = match error.original_error() {
            Cause::ExternalMessage { msg, .. } => msg.clone().into(),
            Cause::SerdeInvalidType { expected, .. } if expected == INVALID_MERGE => {
                INVALID_MERGE.into()
            }
            Cause::UnknownAnchor { .. } => "an alias without an anchor".into(),
            Cause::Budget { breach: BudgetBreach::Depth { .. }, .. } => "nested too deep".into(),
            Cause::Budget { .. } | Cause::AliasReplayLimitExceeded { .. } => {
                "too many values, or aliases repeat too much".into()
            }
            _ => "an invalid key or value".into(),
        };
        let (line, column) = error.location().map_or((1, 1), |at| (at.line(), at.column()));
        Self { line: line as usize, column: column as usize, found }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn yaml_gives_what_the_same_json_gives() {
        let yaml =
            "a: &x [1, -2, 0x10, 1.5, ~, yes, 'true', true]\nb:\n- *x\n- \"\\n\"\n1: |\n  text\n";
        let list = json!([1, -2, 16, 1.5, null, "yes", "true", true]);
        let expected = json!({"a": list, "b": [list, "\n"], "1": "text\n"});
        assert_eq!(read(yaml), Ok(expected.clone()));
        assert_eq!(read(&expected.to_string()), Ok(expected));
        assert_eq!(read(""), Ok(Value::Null));
        assert_eq!(read("a: 1\na: 2\n"), Ok(json!({"a": 2})));
        assert_eq!(read("[1_000, 010, 100000000000000000000]"), Ok(json!(["1_000", 8, 1e20])));
        assert!(read("[089, 07777777777777777777777777777777777777777777777]").is_ok());
    }

    #[test]
    fn only_the_first_document_counts() {
        for rest in ["---\n", "---\nb: 2\n", "---\n[: {"] {
            assert_eq!(read(&format!("a: 1\n{rest}")), Ok(json!({"a": 1})), "{rest}");
        }
        assert_eq!(read("---\n---\na: 1\n"), Ok(Value::Null));
    }

    #[test]
    fn merge_keys_apply_from_top_to_bottom() {
        for (yaml, expected) in [
            ("<<: {a: 1, b: 1}\na: 2\n", json!({"a": 2, "b": 1})),
            ("a: 2\n<<: {a: 1, b: 1}\n", json!({"a": 1, "b": 1})),
            ("<<: [{a: 1}, {a: 2, b: 2}]\n", json!({"a": 1, "b": 2})),
            ("a: &x {<<: {b: 1}}\n<<: *x\n", json!({"a": {"b": 1}, "b": 1})),
        ] {
            assert_eq!(read(yaml), Ok(expected), "{yaml}");
        }
        let error = read("a: 1\nb:\n  c: 1\n  <<: 1\n").unwrap_err();
        assert_eq!(error, Error { line: 4, column: 3, found: INVALID_MERGE.into() });
    }

    #[test]
    fn an_error_quotes_no_value() {
        for yaml in ["a: !!int secret", "a: *secret", "a: 'secret", "<<: secret", "[secret]: 1"] {
            let error = read(yaml).unwrap_err().to_string();
            assert!(!error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn json_may_escape_a_surrogate_pair() {
        assert_eq!(read(r#"{"name": "key\ud83d\udd11"}"#), Ok(json!({"name": "key\u{1f511}"})));
        assert!(read(r#"{"name": "\ud83d"}"#).is_err());
    }

    #[test]
    fn an_error_names_its_place() {
        let error = read("a: 1\nb: [2\nc: 3\n").expect_err("a list without an end");
        assert!(error.line >= 2, "{error}");
        assert_eq!(read("a: *b").map_err(|error| error.line), Err(1));
    }

    #[test]
    fn hostile_text_costs_little() {
        let found = |text: &str| read(text).map_err(|error| error.found.into_owned());
        assert_eq!(found(&"- ".repeat(500_000)), Err("nested too deep".into()));
        assert_eq!(found(&("{a: ".repeat(200) + &"}".repeat(200))), Err("nested too deep".into()));
        let mut laughs = "a0: &a0 [lol, lol]\n".to_owned();
        for level in 1..40 {
            let before = level - 1;
            laughs += &format!("a{level}: &a{level} [*a{before}, *a{before}]\n");
        }
        let long_text = format!("a: &a {}\nb: [*a, *a, *a, *a]", "x".repeat(1 << 16));
        for text in [laughs, long_text] {
            assert_eq!(found(&text), Err("too many values, or aliases repeat too much".into()));
        }
        assert!(read("a: &a [*a]").is_err());
    }
}
