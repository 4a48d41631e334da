//! Lists the fields in which two versions of an object differ.

use std::collections::{BTreeSet, HashMap, HashSet};

use serde::Serialize;
use serde_json::{Map, Value};

use super::{
    path::{push_field, push_item, push_place},
    shown::{Shown, hidden, is_hidden},
};
use crate::base::collections::CollectTree;

/// Fields that identify the items of a list in Kubernetes, in order of preference.
const KEYS: [&str; 9] =
    ["name", "type", "key", "ip", "mountPath", "containerPort", "port", "uid", "topologyKey"];
/// Maximum size of the listed paths and values of one object, in bytes. Real objects stay far below it, but a hostile
/// object with long names could exhaust the memory.
const MOST: usize = 16 << 20;

/// A field whose value changed.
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
    /// Number of fields that are left out. Only very large or hostile objects have any.
    pub more: u64,
}

/// Compares two versions of an object. Without `before`, every field is new, except those that the object's key already
/// contains. `is_secret` must be true if the object's key is that of a Secret, whatever its value contains.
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
    let hides = is_secret && !shown.secrets;
    let mut walk = Walk { path: String::new(), hides, bytes: 0, found: Changes::default() };
    walk.value(before.as_ref(), after.as_ref());
    walk.found
}

struct Walk {
    path: String,
    /// Whether to hide the object's values, because it is a Secret.
    hides: bool,
    /// Size of the fields that were found, in bytes.
    bytes: usize,
    found: Changes,
}

impl Walk {
    fn value(&mut self, before: Option<&Value>, after: Option<&Value>) {
        let none = Map::new();
        let is_absent = |value: Option<&Value>| value.is_none_or(Value::is_null);
        match (before, after) {
            (Some(Value::Object(before)), Some(Value::Object(after))) => self.fields(before, after),
            (Some(Value::Object(before)), after) if !before.is_empty() && is_absent(after) => {
                self.fields(before, &none);
            }
            (before, Some(Value::Object(after))) if !after.is_empty() && is_absent(before) => {
                self.fields(&none, after);
            }
            (Some(Value::Array(before)), Some(Value::Array(after))) => self.items(before, after),
            (Some(Value::Array(before)), after) if is_nested(before) && is_absent(after) => {
                self.items(before, &[]);
            }
            (before, Some(Value::Array(after))) if is_nested(after) && is_absent(before) => {
                self.items(&[], after);
            }
            (before, after) if before == after => {}
            (before, after) => self.add(before, after),
        }
    }

    /// Compares two values at a path below the current one.
    fn within(
        &mut self,
        push: impl FnOnce(&mut String),
        before: Option<&Value>,
        after: Option<&Value>,
    ) {
        let end = self.path.len();
        push(&mut self.path);
        self.value(before, after);
        self.path.truncate(end);
    }

    fn fields(&mut self, before: &Map<String, Value>, after: &Map<String, Value>) {
        let names: BTreeSet<&String> = before.keys().chain(after.keys()).collect_set();
        for name in names {
            self.within(|path| push_field(path, name), before.get(name), after.get(name));
        }
    }

    fn items(&mut self, before: &[Value], after: &[Value]) {
        let Some(key) = KEYS.into_iter().find(|key| is_key(key, before) && is_key(key, after))
        else {
            return self.places(before, after);
        };
        let keyed = |items: &'_ [Value]| -> HashMap<String, usize> {
            let places = items.iter().enumerate();
            places.filter_map(|(place, item)| Some((item.get(key)?.to_string(), place))).collect()
        };
        let (old, new) = (keyed(before), keyed(after));
        let name = |item: &Value| item.get(key).map(Value::to_string).unwrap_or_default();
        let mut order = Vec::new();
        for item in before {
            let other = new.get(&name(item)).copied();
            order.extend(other);
            self.item(key, Some(item), other.and_then(|place| after.get(place)));
        }
        for item in after.iter().filter(|item| !old.contains_key(&name(item))) {
            self.item(key, None, Some(item));
        }
        // The order of conditions is irrelevant, but that of other lists may matter.
        if key != "type" && !order.is_sorted() {
            let names =
                |items: &[Value]| items.iter().filter_map(|item| item.get(key).cloned()).collect();
            let (before, after): (Value, Value) = (names(before), names(after));
            let end = self.path.len();
            self.path.push_str("[*]");
            push_field(&mut self.path, key);
            self.add(Some(&before), Some(&after));
            self.path.truncate(end);
        }
    }

    /// Compares an item of a list. If the item was added or removed, its key field is left out, because the path
    /// contains it, unless the item has no other field.
    fn item(&mut self, key: &'static str, before: Option<&Value>, after: Option<&Value>) {
        let end = self.path.len();
        let name = before.or(after).and_then(|item| item.get(key));
        push_item(&mut self.path, name.map(|name| (key, name)).into_iter());
        let only = before.xor(after).and_then(Value::as_object).filter(|fields| fields.len() > 1);
        match only {
            Some(fields) => {
                for (name, value) in fields.iter().filter(|(name, _)| *name != key) {
                    let [before, after] = [before, after].map(|side| side.map(|_| value));
                    self.within(|path| push_field(path, name), before, after);
                }
            }
            None => self.value(before, after),
        }
        self.path.truncate(end);
    }

    /// Compares lists whose items have no names. Skips equal items at both ends, and compares the others by position.
    fn places(&mut self, before: &[Value], after: &[Value]) {
        let start = before.iter().zip(after).take_while(|(before, after)| before == after).count();
        let (old, new) =
            (before.get(start..).unwrap_or_default(), after.get(start..).unwrap_or_default());
        let pairs = old.iter().rev().zip(new.iter().rev());
        let end = pairs.take_while(|(before, after)| before == after).count();
        let (old_end, new_end) = (old.len() - end, new.len() - end);
        for place in 0..old_end.max(new_end) {
            let old = old.get(place).filter(|_| place < old_end);
            let new = new.get(place).filter(|_| place < new_end);
            self.within(|path| push_place(path, &(start + place).into()), old, new);
        }
    }

    fn add(&mut self, before: Option<&Value>, after: Option<&Value>) {
        let size = |value: Option<&Value>| value.map_or(0, size);
        let bytes = self.path.len() + size(before) + size(after);
        if self.bytes + bytes > MOST {
            self.found.more += 1;
            return;
        }
        self.bytes += bytes;
        let shown = |value: &Value| match self.hides && is_hidden(&self.path, value) {
            true => hidden(value),
            false => value.clone(),
        };
        let (before, after) = (before.map(shown), after.map(shown));
        self.found.fields.push(FieldChange { path: self.path.clone(), before, after });
    }
}

/// Returns whether some items of a list have fields or items themselves. Other lists are short, and are shown as one
/// value.
fn is_nested(items: &[Value]) -> bool {
    items.iter().any(|item| item.is_object() || item.is_array())
}

/// Returns whether this field has a different value in each item of a list.
fn is_key(key: &str, items: &[Value]) -> bool {
    let mut seen = HashSet::with_capacity(items.len());
    items.iter().all(|item| match item.get(key) {
        Some(value @ (Value::String(_) | Value::Number(_))) => seen.insert(value.to_string()),
        _ => false,
    })
}

/// Estimates the size of a value in bytes.
fn size(value: &Value) -> usize {
    match value {
        Value::String(text) => text.len(),
        Value::Array(items) => 8 + items.iter().map(size).sum::<usize>(),
        Value::Object(fields) => {
            8 + fields.iter().map(|(name, value)| name.len() + size(value)).sum::<usize>()
        }
        _ => 8,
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
        assert!(bytes <= MOST && !changes.fields.is_empty());
        assert_eq!(changes.fields.len() as u64 + changes.more, 100_000);
    }
}
