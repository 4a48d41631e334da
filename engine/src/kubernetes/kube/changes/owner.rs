//! Reads the sets of fields in which API servers record the owner of each field.
//!
//! The names in a set are `f:` and a field, `k:` and the keys of a list item, `v:` and the value of a list item, or
//! `i:` and an index. `.` is the value itself. Source: `fieldpath/serialize-pe.go` of
//! sigs.k8s.io/structured-merge-diff.

use std::cell::Cell;

use serde_json::{Map, Value};

use super::{
    compare::FieldChange,
    path::{push_field, push_item, push_place},
    shown::{hidden, is_hidden},
};

/// Maximum size of the listed paths and values of one client, in bytes.
const MOST: usize = 1 << 20;

/// Endings of the names of objects that Kubernetes replaces as a whole (`+structType=atomic` and `+mapType=atomic`).
const ATOMIC: [&str; 6] = [
    "selector",
    "Selector",
    "Ref",
    "involvedObject",
    "regarding",
    "requiredDuringSchedulingIgnoredDuringExecution",
];

/// Remaining number of list items and sets that may be searched for a name. Real objects need far fewer.
pub(super) struct Budget(Cell<usize>);

impl Default for Budget {
    fn default() -> Self {
        Self(Cell::new(1 << 20))
    }
}

impl Budget {
    fn spend(&self, amount: usize) -> bool {
        let left = self.0.get().checked_sub(amount);
        left.inspect(|left| self.0.set(*left)).is_some()
    }

    fn find<'v>(
        &self,
        items: Option<&'v Value>,
        is_it: impl Fn(&Value) -> bool,
    ) -> Option<&'v Value> {
        let items = items?.as_array()?;
        if !self.spend(items.len()) {
            return None;
        }
        items.iter().find(|item| is_it(item))
    }
}

/// A name in a set of fields.
enum Step<'s> {
    Field(&'s str),
    Item(Map<String, Value>),
    Plain(Value),
    Place(usize),
}

impl<'s> Step<'s> {
    fn parse(name: &'s str) -> Option<Self> {
        let (kind, name) = name.split_once(':')?;
        Some(match kind {
            "f" => Self::Field(name),
            "k" => Self::Item(serde_json::from_str(name).ok()?),
            "v" => Self::Plain(serde_json::from_str(name).ok()?),
            "i" => Self::Place(name.parse().ok()?),
            _ => return None,
        })
    }

    /// Returns the value that this step leads to.
    fn of<'v>(&self, value: Option<&'v Value>, budget: &Budget) -> Option<&'v Value> {
        match self {
            Self::Field(name) => value?.get(name),
            Self::Item(keys) => budget
                .find(value, |item| keys.iter().all(|(name, key)| item.get(name) == Some(key))),
            Self::Plain(plain) => budget.find(value, |item| item == plain),
            Self::Place(place) => value?.get(place),
        }
    }

    fn push(&self, path: &mut String) {
        match self {
            Self::Field(name) => push_field(path, name),
            Self::Item(keys) => {
                push_item(path, keys.iter().map(|(name, key)| (name.as_str(), key)))
            }
            Self::Plain(plain) => push_item(path, std::iter::once(("", plain))),
            Self::Place(place) => push_place(path, &(*place).into()),
        }
    }
}

/// Returns the set below a name; `None` if the name stands for the whole value.
fn within(set: &Value) -> Option<&Map<String, Value>> {
    set.as_object().filter(|set| set.keys().any(|name| name != "."))
}

/// Returns the sets below a name in each of `sets`.
fn sets_below<'s>(sets: &[&'s Value], name: &str, budget: &Budget) -> Vec<&'s Value> {
    if !budget.spend(sets.len()) {
        return Vec::new();
    }
    sets.iter().filter_map(|set| set.get(name)).collect()
}

/// Returns whether a name without members stands for all of `value`. It can also stand for a parent whose fields were
/// removed, or were written by others. `all` has the sets of all clients below this name.
fn owns_whole(step: &Step<'_>, value: &Value, all: &[&Value]) -> bool {
    let is_atomic = match (value, step) {
        (Value::Array(items), _) => !items.is_empty(),
        (Value::Object(fields), Step::Field(name)) => {
            !fields.is_empty() && ATOMIC.iter().any(|end| name.ends_with(end))
        }
        // An owner reference is atomic.
        (Value::Object(_), Step::Item(keys)) => keys.contains_key("uid"),
        (Value::Object(_), _) => false,
        _ => return true,
    };
    is_atomic && all.iter().all(|set| within(set).is_none())
}

/// Returns whether `fields` contain a field whose value in `after` differs from that in `before`. `all` has the sets of
/// all clients in both versions.
pub(super) fn owns_change(
    fields: Option<&Value>,
    all: &[&Value],
    before: &Value,
    after: &Value,
    budget: &Budget,
) -> bool {
    let Some(fields) = fields.and_then(Value::as_object) else { return false };
    fields.iter().any(|(name, set)| {
        let Some(step) = Step::parse(name) else { return false };
        let before = step.of(Some(before), budget);
        let Some(after) = step.of(Some(after), budget).filter(|after| before != Some(after)) else {
            return false;
        };
        let all = sets_below(all, name, budget);
        match within(set) {
            Some(_) => owns_change(Some(set), &all, before.unwrap_or(&Value::Null), after, budget),
            None => !all.is_empty() && owns_whole(&step, after, &all),
        }
    })
}

/// Lists the fields of a set, with their values in `object`. `all` has the sets of all clients.
pub(super) fn owned_fields(
    fields: Option<&Value>,
    all: &[&Value],
    object: &Value,
    hides: bool,
) -> Vec<FieldChange> {
    let mut walk = Walk { path: String::new(), hides, bytes: 0, found: Vec::new() };
    if let Some(fields) = fields.and_then(Value::as_object) {
        walk.fields(fields, all, object, None, &Budget::default());
    }
    walk.found
}

struct Walk {
    path: String,
    /// Whether to hide the object's values, because it is a Secret.
    hides: bool,
    bytes: usize,
    found: Vec<FieldChange>,
}

impl Walk {
    /// Lists the fields of `value`, except its keys, which the path already contains.
    fn fields(
        &mut self,
        fields: &Map<String, Value>,
        all: &[&Value],
        value: &Value,
        keys: Option<&Map<String, Value>>,
        budget: &Budget,
    ) {
        for (name, set) in fields {
            let Some(step) = Step::parse(name) else { continue };
            let Some(found) = step.of(Some(value), budget) else { continue };
            if let (Step::Field(name), Some(keys)) = (&step, keys)
                && keys.contains_key(*name)
            {
                continue;
            }
            let end = self.path.len();
            step.push(&mut self.path);
            let keys = if let Step::Item(keys) = &step { Some(keys) } else { None };
            let all = sets_below(all, name, budget);
            match within(set) {
                Some(set) => self.fields(set, &all, found, keys, budget),
                None if !all.is_empty() && owns_whole(&step, found, &all) => self.add(found),
                None => {}
            }
            self.path.truncate(end);
        }
    }

    fn add(&mut self, value: &Value) {
        self.bytes += self.path.len() + value.as_str().map_or(8, str::len);
        if self.bytes > MOST {
            return;
        }
        let hides = self.hides && is_hidden(&self.path, value);
        let value = if hides { hidden(value) } else { value.clone() };
        self.found.push(FieldChange { path: self.path.clone(), before: None, after: Some(value) });
    }
}
