//! Collects the paths and types of JSON fields, and compares them with a record.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

/// Fields whose content comes from elsewhere: parts of Kubernetes objects, counts by the text of a reason, a disk
/// that not every machine has, and a load that is only known if the run is long enough.
const OPAQUE: [&str; 7] = [
    ".requestObject",
    ".responseObject",
    ".fields[].before",
    ".fields[].after",
    "kube deleted: $.unreadable",
    ".machine.disk",
    "bench: $.otherWork",
];

/// The fields of many documents. A path starts with the name of a group of runs: `status: .hash`.
#[derive(Default)]
pub struct Fields(BTreeMap<String, Field>);

#[derive(Default)]
struct Field {
    types: BTreeSet<&'static str>,
    /// How often it appeared at all, and how often as an object.
    count: usize,
    objects: usize,
    /// The path of the object that has this field.
    parent: Option<String>,
}

impl Fields {
    /// Adds all JSON documents in `text`.
    pub fn add(&mut self, group: &str, text: &[u8]) -> serde_json::Result<()> {
        for document in serde_json::Deserializer::from_slice(text).into_iter() {
            self.value(&format!("{group}: $"), None, &document?);
        }
        Ok(())
    }

    fn value(&mut self, path: &str, parent: Option<&str>, value: &Value) {
        let field = self.0.entry(path.to_owned()).or_default();
        field.parent = parent.map(str::to_owned);
        field.count += 1;
        field.objects += usize::from(value.is_object());
        if OPAQUE.iter().any(|end| path.ends_with(end)) {
            field.types.insert("any");
            return;
        }
        field.types.insert(match value {
            Value::Null => "null",
            Value::Bool(_) => "boolean",
            Value::Number(number) if number.is_f64() => "number",
            Value::Number(_) => "integer",
            Value::String(_) => "string",
            Value::Array(_) => "array",
            Value::Object(_) => "object",
        });
        for item in value.as_array().into_iter().flatten() {
            self.value(&format!("{path}[]"), None, item);
        }
        for (name, member) in value.as_object().into_iter().flatten() {
            self.value(&format!("{path}.{name}"), Some(path), member);
        }
    }

    fn is_optional(&self, field: &Field) -> bool {
        field.parent.as_ref().is_some_and(|parent| field.count < self.0[parent].objects)
    }

    /// Returns a line for each field: its path, its types, and `optional` if some objects lacked it.
    pub fn lines(&self) -> Vec<String> {
        let line = |(path, field): (&String, &Field)| {
            let types = Vec::from_iter(field.types.iter().copied()).join("|");
            format!("{path} {types}{}", if self.is_optional(field) { " optional" } else { "" })
        };
        self.0.iter().map(line).collect()
    }

    /// Describes each `recorded` field that is gone, has another type, or is no longer always there.
    pub fn breaks(&self, recorded: &[String]) -> Vec<String> {
        let broken = |line: &String| {
            let required = line.strip_suffix(" optional").unwrap_or(line);
            let (path, types) = required.rsplit_once(' ').unwrap();
            let Some(field) = self.0.get(path) else { return Some(format!("{path} is gone")) };
            let before = BTreeSet::from_iter(types.split('|'));
            // A value may take the place of null. If only null was recorded, the type of that value is unknown.
            let is_same = field.types.is_subset(&before)
                && before.difference(&field.types).all(|lost| *lost == "null");
            if !is_same && types != "null" {
                return Some(format!("{path} was {before:?}, and is {:?}", field.types));
            }
            (required == line && self.is_optional(field))
                .then(|| format!("{path} was always there, and is missing in some objects"))
        };
        recorded.iter().filter_map(broken).collect()
    }
}

#[test]
fn only_new_fields_are_no_break() {
    let of = |text: &str| {
        let mut fields = Fields::default();
        fields.add("x", text.as_bytes()).unwrap();
        fields
    };
    let recorded = of(r#"{"a": [{"b": 1, "c": ""}, {"b": 2}]}"#).lines();
    let breaks = |text| of(text).breaks(&recorded);
    assert_eq!(breaks(r#"{"a": [{"b": 1, "c": "", "d": 0}], "e": null}"#), [""; 0]);
    assert_eq!(breaks(r#"{"a": [{"b": 1}]}"#), ["x: $.a[].c is gone"]);
    for text in [
        r#"{"a": [{"b": "1", "c": ""}]}"#,
        r#"{"a": [{"b": 1.0, "c": ""}]}"#,
        r#"{"a": [{"b": 1, "c": ""}, {"b": null}]}"#,
        r#"{"a": [{"b": 1, "c": ""}, {}]}"#,
    ] {
        assert!(matches!(&breaks(text)[..], [one] if one.starts_with("x: $.a[].b was ")), "{text}");
    }
}
