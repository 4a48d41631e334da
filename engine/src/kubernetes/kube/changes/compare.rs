//! Lists the fields in which two versions of an object differ.

use std::collections::{BTreeSet, HashMap, HashSet};

use serde::Serialize;
use serde_json::{Map, Value};

use super::{
    path::{push_field, push_item, push_subscript},
    shown::{Shown, is_hidden, placeholder},
};

/// Fields that identify the items of a list in Kubernetes, in order of preference.
const ITEM_KEYS: [&str; 9] =
    ["name", "type", "key", "ip", "mountPath", "containerPort", "port", "uid", "topologyKey"];
/// Maximum size of the listed paths and values of one object, in bytes. Real objects stay far below
/// it, but a hostile object with long names could exhaust the memory.
const MAX_CHANGE_BYTES: usize = 16 << 20;
/// The size that is assumed for a value other than a string, without any nested values.
const VALUE_BYTES: usize = 8;

/// Describes a field whose value changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FieldChange {
    /// The path, such as `spec.template.spec.containers[name=web].image`.
    pub path: String,
    /// The old value; `None` if the field did not exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<Value>,
    /// The new value; `None` if the field no longer exists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<Value>,
}

/// The fields in which two versions differ.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// The fields, sorted by path.
    pub fields: Vec<FieldChange>,
    /// The number of fields that are left out. Only very large or hostile objects have any.
    pub more: u64,
}

/// Compares two versions of an object. Without `before`, every field is new, except those that the
/// object's key already contains. `is_secret` must be true if the object's key is that of a Secret,
/// whatever its value contains.
pub fn compare(
    before: Option<Value>,
    after: Option<Value>,
    shown: Shown,
    is_secret: bool,
) -> Changes {
    let trimmed = |mut object: Value| {
        shown.trim(&mut object);
        object
    };
    let (before, mut after) = (before.map(trimmed), after.map(trimmed));
    if let (None, Some(object)) = (&before, after.as_mut().and_then(Value::as_object_mut)) {
        ["apiVersion", "kind"].iter().for_each(|name| drop(object.remove(*name)));
        if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
            ["name", "namespace"].iter().for_each(|name| drop(metadata.remove(*name)));
            if metadata.is_empty() {
                object.remove("metadata");
            }
        }
    }

    let hides_values = is_secret && !shown.secrets;
    let mut comparison =
        Comparison { path: String::new(), hides_values, bytes: 0, changes: Changes::default() };
    comparison.compare_values(before.as_ref(), after.as_ref());
    comparison.changes
}

/// Walks two versions of an object side by side, and collects their differences.
struct Comparison {
    /// The path of the values that are being compared.
    path: String,
    /// Whether to hide the object's values, because it is a Secret.
    hides_values: bool,
    /// Size of the fields that were found, in bytes.
    bytes: usize,
    changes: Changes,
}

impl Comparison {
    /// Compares the values at the current path. A map or a list of nested values that was added or
    /// removed is compared with an empty one, so that each of its fields is listed.
    fn compare_values(&mut self, before: Option<&Value>, after: Option<&Value>) {
        let empty = Map::new();
        let is_absent = |value: Option<&Value>| value.is_none_or(Value::is_null);
        match (before, after) {
            (Some(Value::Object(before)), Some(Value::Object(after))) => {
                self.compare_fields(before, after)
            }
            (Some(Value::Object(before)), after) if !before.is_empty() && is_absent(after) => {
                self.compare_fields(before, &empty);
            }
            (before, Some(Value::Object(after))) if !after.is_empty() && is_absent(before) => {
                self.compare_fields(&empty, after);
            }
            (Some(Value::Array(before)), Some(Value::Array(after))) => {
                self.compare_lists(before, after)
            }
            (Some(Value::Array(before)), after) if is_nested(before) && is_absent(after) => {
                self.compare_lists(before, &[]);
            }
            (before, Some(Value::Array(after))) if is_nested(after) && is_absent(before) => {
                self.compare_lists(&[], after);
            }
            (before, after) if before == after => {}
            (before, after) => self.add_change(before, after),
        }
    }

    /// Compares two values at a path below the current one.
    fn compare_child(
        &mut self,
        push_segment: impl FnOnce(&mut String),
        before: Option<&Value>,
        after: Option<&Value>,
    ) {
        let parent_len = self.path.len();
        push_segment(&mut self.path);
        self.compare_values(before, after);
        self.path.truncate(parent_len);
    }

    fn compare_fields(&mut self, before: &Map<String, Value>, after: &Map<String, Value>) {
        let names: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
        for name in names {
            self.compare_child(|path| push_field(path, name), before.get(name), after.get(name));
        }
    }

    /// Compares two lists. Items are paired by the first of the [`ITEM_KEYS`] that is unique in
    /// both lists, or else by position. Reordered items are reported as one change of the list of
    /// their keys.
    fn compare_lists(&mut self, before: &[Value], after: &[Value]) {
        let Some(key) = ITEM_KEYS
            .into_iter()
            .find(|key| is_unique_key(key, before) && is_unique_key(key, after))
        else {
            return self.compare_by_position(before, after);
        };
        let index_by_key = |items: &'_ [Value]| -> HashMap<String, usize> {
            let indexed = items.iter().enumerate();
            indexed.filter_map(|(index, item)| Some((item.get(key)?.to_string(), index))).collect()
        };
        let (old_indexes, new_indexes) = (index_by_key(before), index_by_key(after));
        let name = |item: &Value| item.get(key).map(Value::to_string).unwrap_or_default();

        let mut new_order = Vec::new();
        for item in before {
            let new_index = new_indexes.get(&name(item)).copied();
            new_order.extend(new_index);
            self.compare_item(key, Some(item), new_index.and_then(|index| after.get(index)));
        }
        for item in after.iter().filter(|item| !old_indexes.contains_key(&name(item))) {
            self.compare_item(key, None, Some(item));
        }

        // The order of conditions is irrelevant, but that of other lists may matter.
        if key != "type" && !new_order.is_sorted() {
            let names =
                |items: &[Value]| items.iter().filter_map(|item| item.get(key).cloned()).collect();
            let (before, after): (Value, Value) = (names(before), names(after));
            let parent_len = self.path.len();
            self.path.push_str("[*]");
            push_field(&mut self.path, key);
            self.add_change(Some(&before), Some(&after));
            self.path.truncate(parent_len);
        }
    }

    /// Compares an item of a list. If the item was added or removed, its key field is left out,
    /// because the path contains it, unless the item has no other field.
    fn compare_item(&mut self, key: &'static str, before: Option<&Value>, after: Option<&Value>) {
        let parent_len = self.path.len();
        let name = before.or(after).and_then(|item| item.get(key));
        push_item(&mut self.path, name.map(|name| (key, name)).into_iter());
        let added_or_removed =
            before.xor(after).and_then(Value::as_object).filter(|fields| fields.len() > 1);
        match added_or_removed {
            Some(fields) => {
                for (name, value) in fields.iter().filter(|(name, _)| *name != key) {
                    let [before, after] = [before, after].map(|side| side.map(|_| value));
                    self.compare_child(|path| push_field(path, name), before, after);
                }
            }
            None => self.compare_values(before, after),
        }
        self.path.truncate(parent_len);
    }

    /// Compares lists whose items have no names. Skips equal items at both ends, and compares the
    /// others by position.
    fn compare_by_position(&mut self, before: &[Value], after: &[Value]) {
        let prefix_len =
            before.iter().zip(after).take_while(|(before, after)| before == after).count();
        let (old, new) = (
            before.get(prefix_len..).unwrap_or_default(),
            after.get(prefix_len..).unwrap_or_default(),
        );
        let pairs = old.iter().rev().zip(new.iter().rev());
        let suffix_len = pairs.take_while(|(before, after)| before == after).count();
        let (old_end, new_end) = (old.len() - suffix_len, new.len() - suffix_len);

        for index in 0..old_end.max(new_end) {
            let old = old.get(index).filter(|_| index < old_end);
            let new = new.get(index).filter(|_| index < new_end);
            self.compare_child(|path| push_subscript(path, &(prefix_len + index).into()), old, new);
        }
    }

    /// Records a change at the current path, or only counts it if it would exceed
    /// [`MAX_CHANGE_BYTES`].
    fn add_change(&mut self, before: Option<&Value>, after: Option<&Value>) {
        let size = |value: Option<&Value>| value.map_or(0, estimated_size);
        let bytes = self.path.len() + size(before) + size(after);
        if self.bytes + bytes > MAX_CHANGE_BYTES {
            self.changes.more += 1;
            return;
        }
        self.bytes += bytes;

        let shown = |value: &Value| match self.hides_values && is_hidden(&self.path, value) {
            true => placeholder(value),
            false => value.clone(),
        };
        let (before, after) = (before.map(shown), after.map(shown));
        self.changes.fields.push(FieldChange { path: self.path.clone(), before, after });
    }
}

/// Returns whether some items of a list have fields or items themselves. Other lists are short, and
/// are shown as one value.
fn is_nested(items: &[Value]) -> bool {
    items.iter().any(|item| item.is_object() || item.is_array())
}

/// Returns whether this field has a different value in each item of a list.
fn is_unique_key(key: &str, items: &[Value]) -> bool {
    let mut seen = HashSet::with_capacity(items.len());
    items.iter().all(|item| match item.get(key) {
        Some(value @ (Value::String(_) | Value::Number(_))) => seen.insert(value.to_string()),
        _ => false,
    })
}

/// Estimates the size of a value in bytes.
fn estimated_size(value: &Value) -> usize {
    match value {
        Value::String(text) => text.len(),
        Value::Array(items) => VALUE_BYTES + items.iter().map(estimated_size).sum::<usize>(),
        Value::Object(fields) => {
            VALUE_BYTES
                + fields
                    .iter()
                    .map(|(name, value)| name.len() + estimated_size(value))
                    .sum::<usize>()
        }
        _ => VALUE_BYTES,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn changed(before: &Value, after: &Value) -> Vec<String> {
        let changes = compare(Some(before.clone()), Some(after.clone()), Shown::default(), false);
        let side = |side: Option<Value>| side.map_or("-".to_owned(), |value| value.to_string());
        let line = |field: FieldChange| {
            format!("{} {} {}", field.path, side(field.before), side(field.after))
        };
        changes.fields.into_iter().map(line).collect()
    }

    #[test]
    fn items_are_told_apart_by_their_names_and_not_by_their_places() {
        let before = json!({"spec": {"containers": [
            {"name": "a", "image": "a:1", "args": ["x", "y"], "ports": [{"containerPort": 80}]},
            {"name": "b", "image": "b:1"},
        ], "rules": [{"verbs": ["get"]}, {"verbs": ["list"]}]}});
        let after = json!({"spec": {"containers": [
            {"name": "c", "image": "c:1"},
            {"name": "b", "image": "b:2"},
            {"name": "a", "image": "a:1", "args": ["x", "z"], "ports": [{"containerPort": 81}]},
        ], "rules": [{"verbs": ["get"]}, {"verbs": ["*"]}, {"verbs": ["list"]}]}});
        assert_eq!(
            changed(&before, &after),
            [
                r#"spec.containers[name=a].args[1] "y" "z""#,
                "spec.containers[name=a].ports[containerPort=80].containerPort 80 -",
                "spec.containers[name=a].ports[containerPort=81].containerPort - 81",
                r#"spec.containers[name=b].image "b:1" "b:2""#,
                r#"spec.containers[name=c].image - "c:1""#,
                r#"spec.containers[*].name ["a","b"] ["c","b","a"]"#,
                r#"spec.rules[1].verbs - ["*"]"#,
            ]
        );
    }

    #[test]
    fn a_name_cannot_pass_for_another_field() {
        let before = json!({"data": {"a.b": "1", "x\n\u{1b}": "1", "": "1"}});
        let after = json!({"data": {"a.b": "2", "x\n\u{1b}": "2", "": "2", "a": {"b": "2"}}});
        let paths = changed(&before, &after);
        let names: Vec<&str> = paths.iter().filter_map(|line| line.split(' ').next()).collect();
        assert_eq!(names, [r#"data[""]"#, "data.a.b", r#"data["a.b"]"#, r#"data["x\n\u001b"]"#]);
    }

    #[test]
    fn nothing_of_a_secret_is_shown_but_what_is_known_to_be_harmless() {
        let copy = r#"{"data":{"password":"aHVudGVyMg=="}}"#;
        let secret = json!({
            "apiVersion": "v1", "kind": "Secrte", "type": "Opaque", "data": {"password": "aHVudGVyMg=="},
            "stringData": {"x": "hunter2"}, "protobufField9": "hunter2",
            "metadata": {"uid": "u", "annotations": {
                "kapp.k14s.io/original": copy, "short": "note",
                "kubectl.kubernetes.io/last-applied-configuration": copy,
            }},
        });
        for all_fields in [false, true] {
            let shown = Shown { all_fields, secrets: false };
            let text = |changes: Changes| serde_json::to_string(&changes.fields).unwrap();
            let hidden = text(compare(None, Some(secret.clone()), shown, true));
            assert!(!hidden.contains("hunter") && !hidden.contains("aHVu"), "{hidden}");
            assert!(hidden.contains("<hidden, 7 bytes>") && hidden.contains("note"), "{hidden}");
            let shown = Shown { secrets: true, ..shown };
            assert!(text(compare(None, Some(secret.clone()), shown, true)).contains("aHVu"));
        }
    }

    #[test]
    fn a_hostile_object_fills_neither_memory_nor_time() {
        let name = "n".repeat(500_000);
        let of = |value: i32| json!({"spec": {name.as_str(): vec![json!([value, {}]); 100_000]}});
        let changes = compare(Some(of(1)), Some(of(2)), Shown::default(), false);
        let bytes: usize = changes.fields.iter().map(|field| field.path.len()).sum();
        assert!(bytes <= MAX_CHANGE_BYTES && !changes.fields.is_empty());
        assert_eq!(changes.fields.len() as u64 + changes.more, 100_000);
    }
}
