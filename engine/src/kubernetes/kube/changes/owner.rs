//! Reads the sets of fields in which API servers record the owner of each field.
//!
//! The names in a set are `f:` and a field, `k:` and the keys of a list item, `v:` and the value of
//! a list item, or `i:` and an index. `.` is the value itself. Source: `fieldpath/serialize-pe.go`
//! of sigs.k8s.io/structured-merge-diff.

use std::cell::Cell;

use serde_json::{Map, Value};

use super::{
    compare::FieldChange,
    path::{push_field, push_item, push_subscript},
    shown::{is_hidden, placeholder},
};

/// Maximum size of the listed paths and values of one client, in bytes.
const MAX_OWNED_BYTES: usize = 1 << 20;

/// Endings of the names of objects that Kubernetes replaces as a whole (`+structType=atomic` and
/// `+mapType=atomic`).
const ATOMIC_SUFFIXES: [&str; 6] = [
    "selector",
    "Selector",
    "Ref",
    "involvedObject",
    "regarding",
    "requiredDuringSchedulingIgnoredDuringExecution",
];

/// Remaining number of list items and sets that may be searched for a name. Real objects need far
/// fewer.
pub(super) struct Budget(Cell<usize>);

impl Default for Budget {
    fn default() -> Self {
        Self(Cell::new(1 << 20))
    }
}

impl Budget {
    /// Takes `amount` from the budget. Returns false, and takes nothing, if not enough is left.
    fn spend(&self, amount: usize) -> bool {
        let left = self.0.get().checked_sub(amount);
        left.inspect(|left| self.0.set(*left)).is_some()
    }

    /// Returns the first matching item of a list, or `None` if the budget does not cover the whole
    /// list.
    fn find_item<'v>(
        &self,
        items: Option<&'v Value>,
        is_match: impl Fn(&Value) -> bool,
    ) -> Option<&'v Value> {
        let items = items?.as_array()?;
        if !self.spend(items.len()) {
            return None;
        }
        items.iter().find(|item| is_match(item))
    }
}

/// A parsed name in a set of fields, which leads from a value to one of its fields or items.
enum Step<'s> {
    /// `f:`, a field of an object.
    Field(&'s str),
    /// `k:`, the list item whose key fields have these values.
    Item(Map<String, Value>),
    /// `v:`, the list item with this value.
    ItemValue(Value),
    /// `i:`, the list item at this index.
    Index(usize),
}

impl<'s> Step<'s> {
    fn parse(name: &'s str) -> Option<Self> {
        let (kind, name) = name.split_once(':')?;
        Some(match kind {
            "f" => Self::Field(name),
            "k" => Self::Item(serde_json::from_str(name).ok()?),
            "v" => Self::ItemValue(serde_json::from_str(name).ok()?),
            "i" => Self::Index(name.parse().ok()?),
            _ => return None,
        })
    }

    /// Returns the value that this step leads to.
    fn follow<'v>(&self, value: Option<&'v Value>, budget: &Budget) -> Option<&'v Value> {
        match self {
            Self::Field(name) => value?.get(name),
            Self::Item(keys) => budget.find_item(value, |item| {
                keys.iter().all(|(name, key)| item.get(name) == Some(key))
            }),
            Self::ItemValue(item_value) => budget.find_item(value, |item| item == item_value),
            Self::Index(index) => value?.get(index),
        }
    }

    fn push_to(&self, path: &mut String) {
        match self {
            Self::Field(name) => push_field(path, name),
            Self::Item(keys) => {
                push_item(path, keys.iter().map(|(name, key)| (name.as_str(), key)))
            }
            Self::ItemValue(item_value) => push_item(path, std::iter::once(("", item_value))),
            Self::Index(index) => push_subscript(path, &(*index).into()),
        }
    }
}

/// Returns the members of the set below a name, or `None` if it has none besides `.`.
fn members(set: &Value) -> Option<&Map<String, Value>> {
    set.as_object().filter(|set| set.keys().any(|name| name != "."))
}

/// Returns the sets below a name in each of `sets`.
fn sets_below<'s>(sets: &[&'s Value], name: &str, budget: &Budget) -> Vec<&'s Value> {
    if !budget.spend(sets.len()) {
        return Vec::new();
    }
    sets.iter().filter_map(|set| set.get(name)).collect()
}

/// Returns whether a name without members stands for all of `value`. It can also stand for a parent
/// whose fields were removed, or were written by others. `all_sets` has the sets of all clients
/// below this name.
fn owns_whole(step: &Step<'_>, value: &Value, all_sets: &[&Value]) -> bool {
    let is_atomic = match (value, step) {
        (Value::Array(items), _) => !items.is_empty(),
        (Value::Object(fields), Step::Field(name)) => {
            !fields.is_empty() && ATOMIC_SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
        }
        // An owner reference is atomic.
        (Value::Object(_), Step::Item(keys)) => keys.contains_key("uid"),
        (Value::Object(_), _) => false,
        _ => return true,
    };
    is_atomic && all_sets.iter().all(|set| members(set).is_none())
}

/// Returns whether `fields` contain a field whose value in `after` differs from that in `before`.
/// `all_sets` has the sets of all clients in both versions.
pub(super) fn owns_change(
    fields: Option<&Value>,
    all_sets: &[&Value],
    before: &Value,
    after: &Value,
    budget: &Budget,
) -> bool {
    let Some(fields) = fields.and_then(Value::as_object) else { return false };
    fields.iter().any(|(name, set)| {
        let Some(step) = Step::parse(name) else { return false };
        let before = step.follow(Some(before), budget);
        let Some(after) = step.follow(Some(after), budget).filter(|after| before != Some(after))
        else {
            return false;
        };
        let all_sets = sets_below(all_sets, name, budget);
        match members(set) {
            Some(_) => {
                owns_change(Some(set), &all_sets, before.unwrap_or(&Value::Null), after, budget)
            }
            None => !all_sets.is_empty() && owns_whole(&step, after, &all_sets),
        }
    })
}

/// Lists the fields of a set, with their values in `object`. `all_sets` has the sets of all
/// clients.
pub(super) fn owned_fields(
    fields: Option<&Value>,
    all_sets: &[&Value],
    object: &Value,
    hides_values: bool,
) -> Vec<FieldChange> {
    let mut collector =
        FieldCollector { path: String::new(), hides_values, bytes: 0, found: Vec::new() };
    if let Some(fields) = fields.and_then(Value::as_object) {
        collector.collect_fields(fields, all_sets, object, None, &Budget::default());
    }
    collector.found
}

/// Walks a set of fields along with the object, and collects the values that the set covers.
struct FieldCollector {
    path: String,
    /// Whether to hide the object's values, because it is a Secret.
    hides_values: bool,
    /// The estimated size of the fields that were found, in bytes.
    bytes: usize,
    found: Vec<FieldChange>,
}

impl FieldCollector {
    /// Lists the fields of `value`, except its keys, which the path already contains.
    fn collect_fields(
        &mut self,
        fields: &Map<String, Value>,
        all_sets: &[&Value],
        value: &Value,
        keys: Option<&Map<String, Value>>,
        budget: &Budget,
    ) {
        for (name, set) in fields {
            let Some(step) = Step::parse(name) else { continue };
            let Some(child) = step.follow(Some(value), budget) else { continue };
            if let (Step::Field(name), Some(keys)) = (&step, keys)
                && keys.contains_key(*name)
            {
                continue;
            }

            let parent_len = self.path.len();
            step.push_to(&mut self.path);
            let keys = if let Step::Item(keys) = &step { Some(keys) } else { None };
            let all_sets = sets_below(all_sets, name, budget);
            match members(set) {
                Some(set) => self.collect_fields(set, &all_sets, child, keys, budget),
                None if !all_sets.is_empty() && owns_whole(&step, child, &all_sets) => {
                    self.add(child)
                }
                None => {}
            }
            self.path.truncate(parent_len);
        }
    }

    /// Lists `value` at the current path, unless the total exceeds [`MAX_OWNED_BYTES`].
    fn add(&mut self, value: &Value) {
        self.bytes += self.path.len() + value.as_str().map_or(8, str::len);
        if self.bytes > MAX_OWNED_BYTES {
            return;
        }
        let hides_values = self.hides_values && is_hidden(&self.path, value);
        let value = if hides_values { placeholder(value) } else { value.clone() };
        self.found.push(FieldChange { path: self.path.clone(), before: None, after: Some(value) });
    }
}
