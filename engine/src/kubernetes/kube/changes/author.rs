//! Finds the clients that wrote an object in its `metadata.managedFields`.
//!
//! Each entry names a client, the time of its last change in seconds, and the fields that it owns.
//! A client that changes a field takes its ownership from all others. A client that only removes
//! fields, or deletes the object, leaves no trace.

use std::collections::HashSet;

use serde::Serialize;
use serde_json::Value;

use super::{
    compare::FieldChange,
    owner::{Budget, owned_fields, owns_change},
    shown::Shown,
};

/// Managers that the API server makes up, for fields whose writer it does not know or has
/// forgotten.
const SYNTHETIC_MANAGERS: [&str; 2] = ["before-first-apply", "ancient-changes"];

/// Identifies a client that wrote an object, according to an entry of `managedFields`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Author {
    /// The field manager. By default, this is the first word of the client's user agent.
    pub manager: String,
    /// The operation: `Apply` for server-side apply, otherwise `Update`.
    pub operation: String,
    /// The subresource, such as `status`; empty for the object itself.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub subresource: String,
    /// The time of the client's last change; empty if the API server recorded none.
    pub time: String,
}

/// Lists the fields that a client last wrote and still owns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Owned {
    /// The client.
    #[serde(flatten)]
    pub author: Author,
    /// The fields, with their current values.
    pub fields: Vec<FieldChange>,
}

impl Author {
    /// Returns whether the manager is a real client, and not one that the API server made up.
    pub(super) fn is_client(&self) -> bool {
        !SYNTHETIC_MANAGERS.contains(&self.manager.as_str())
    }

    /// Returns the fields that identify the client, which are all except the time.
    fn identity(&self) -> [&str; 3] {
        [&self.manager, &self.operation, &self.subresource]
    }

    /// Reads the author of an entry of `managedFields`.
    pub(super) fn from_entry(entry: &Value) -> Self {
        let text = |name| entry.get(name).and_then(Value::as_str).unwrap_or_default().to_owned();
        Self {
            manager: text("manager"),
            operation: text("operation"),
            subresource: text("subresource"),
            time: text("time"),
        }
    }
}

/// Returns the entries of `metadata.managedFields`.
pub(super) fn managed_entries(object: &Value) -> &[Value] {
    let entries = object.get("metadata").and_then(|metadata| metadata.get("managedFields"));
    entries.and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

/// Returns the set of fields of each entry.
fn field_sets(object: &Value) -> impl Iterator<Item = &Value> {
    managed_entries(object).iter().filter_map(|entry| entry.get("fieldsV1"))
}

/// Returns the clients that wrote an object since `before`, the latest one last. Without `before`,
/// returns all clients that still own fields.
pub fn authors(before: Option<&Value>, after: &Value) -> Vec<Author> {
    let earlier: Vec<Author> =
        before.map(managed_entries).unwrap_or_default().iter().map(Author::from_entry).collect();
    let mut later: Vec<Author> = managed_entries(after).iter().map(Author::from_entry).collect();
    later.retain(|author| author.is_client() && !earlier.contains(author));
    // A request to `/scale` can copy the entry of the former owner of the replicas, without its
    // time.
    let earlier_clients: HashSet<_> = earlier.iter().map(Author::identity).collect();
    later.retain(|author| !author.time.is_empty() || !earlier_clients.contains(&author.identity()));
    later.sort_by(|one, other| one.time.cmp(&other.time));

    let newest = earlier.iter().map(|author| &author.time).max();
    let (Some(before), Some(newest), true) = (before, newest, later.is_empty()) else {
        return later;
    };

    // The last client may have written again within the same second, and the entry of a subresource
    // may have no time. In both cases, the client owns a changed field.
    let budget = Budget::default();
    let all_sets: Vec<&Value> = field_sets(before).chain(field_sets(after)).collect();
    let repeated_writers = managed_entries(after).iter().filter_map(|entry| {
        let author = Author::from_entry(entry);
        let has_no_time = author.time.is_empty() && !author.subresource.is_empty();
        let may_be_last = author.is_client() && (author.time == *newest || has_no_time);
        (may_be_last && owns_change(entry.get("fieldsV1"), &all_sets, before, after, &budget))
            .then_some(author)
    });
    repeated_writers.collect()
}

/// Returns the client that changed `before` to `after`, or `None` if `managedFields` do not show
/// it. Without `before`, returns the client of the newest entry.
pub fn author(before: Option<&Value>, after: &Value) -> Option<Author> {
    let mut candidates = authors(before, after);
    let last = candidates.pop()?;
    // If two clients wrote within the same second, either may be the last.
    candidates.pop().is_none_or(|other| other.time < last.time).then_some(last)
}

/// Lists the fields that clients last wrote and still own, the newest change first.
pub fn owned(object: &Value, shown: Shown, is_secret: bool) -> Vec<Owned> {
    let mut trimmed = object.clone();
    shown.trim(&mut trimmed);
    let hides_values = is_secret && !shown.secrets;
    let sets: Vec<&Value> = field_sets(object).collect();
    let to_owned_fields = |entry: &Value| Owned {
        author: Author::from_entry(entry),
        fields: owned_fields(entry.get("fieldsV1"), &sets, &trimmed, hides_values),
    };

    let mut by_client: Vec<Owned> = managed_entries(object).iter().map(to_owned_fields).collect();
    by_client.retain(|owned| owned.author.is_client() && !owned.fields.is_empty());
    by_client.sort_by(|one, other| other.author.time.cmp(&one.author.time));
    by_client
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn entry(manager: &str, second: u8, fields: Value) -> Value {
        json!({"manager": manager, "operation": "Update", "apiVersion": "v1",
            "time": format!("2026-12-19T18:00:{second:02}Z"), "fieldsV1": fields})
    }

    fn object(data: Value, entries: Vec<Value>) -> Value {
        json!({"metadata": {"managedFields": entries}, "data": data})
    }

    fn name(before: Option<&Value>, after: &Value) -> Option<String> {
        author(before, after).map(|author| author.manager)
    }

    #[test]
    fn the_author_is_the_client_with_a_new_time_or_else_the_owner_of_the_change() {
        let (a, b) = (json!({"f:data": {"f:a": {}}}), json!({"f:data": {"f:b": {}}}));
        let entries =
            |first, second| vec![entry("ann", first, a.clone()), entry("bob", second, b.clone())];
        let before = object(json!({"a": 1, "b": 1}), entries(1, 2));
        assert_eq!(name(None, &before).as_deref(), Some("bob"));
        let after = object(json!({"a": 2, "b": 1}), entries(3, 2));
        assert_eq!(name(Some(&before), &after).as_deref(), Some("ann"));
        // Bob wrote twice in a second.
        let after = object(json!({"a": 1, "b": 2}), entries(1, 2));
        assert_eq!(name(Some(&before), &after).as_deref(), Some("bob"));
        // Ann's last change was a second before, so that somebody else took the field away.
        let after = object(json!({"b": 1}), entries(1, 2));
        assert_eq!(name(Some(&before), &after), None);
        // Either may be the last.
        assert_eq!(name(None, &object(json!({}), entries(2, 2))), None);
    }

    #[test]
    fn owning_a_parent_is_not_owning_its_fields() {
        let (whole, parent) = (json!({"f:data": {".": {}, "f:a": {}}}), json!({"f:data": {}}));
        let before = object(json!({"a": 1, "b": 1}), vec![entry("ann", 1, whole)]);
        for left in [json!({}), json!({"b": 1})] {
            let after = object(left, vec![entry("ann", 1, parent.clone())]);
            assert_eq!(name(Some(&before), &after), None);
            assert_eq!(owned(&after, Shown::default(), false), []);
        }
    }

    #[test]
    fn a_copy_of_an_entry_without_its_time_is_no_write() {
        let original = entry("ann", 1, json!({"f:data": {"f:a": {}}}));
        let mut copy = original.clone();
        copy["time"] = Value::Null;
        let before = object(json!({"a": 1, "b": 1}), vec![original.clone()]);
        assert_eq!(name(Some(&before), &object(json!({"a": 1}), vec![copy, original])), None);
    }

    #[test]
    fn a_manager_that_the_api_server_made_up_is_no_client() {
        let (a, b) = (json!({"f:data": {"f:a": {}}}), json!({"f:data": {"f:b": {}}}));
        let before = object(json!({"a": 1}), vec![]);
        let entries = vec![entry("ann", 1, b), entry("before-first-apply", 2, a)];
        let after = object(json!({"a": 1, "b": 1}), entries);
        assert_eq!(name(Some(&before), &after).as_deref(), Some("ann"));
    }

    #[test]
    fn fields_of_a_set_have_their_present_values() {
        let ports = json!({"k:{\"port\":80,\"protocol\":\"TCP\"}": {".": {}, "f:port": {}, "f:target": {}}});
        let fields = json!({"f:spec": {"f:ports": ports, "f:gone": {}, "f:set": {"v:\"x\"": {}}, "f:list": {"i:1": {}}}});
        let mut one = object(json!({}), vec![entry("ann", 1, fields)]);
        one["spec"] = json!({"ports": [{"port": 80, "protocol": "UDP"}, {"port": 80, "protocol": "TCP", "target": 8080}],
            "set": ["y", "x"], "list": [1, 2]});
        let owned = owned(&one, Shown::default(), false);
        let fields = owned[0].fields.iter();
        let fields: Vec<_> =
            fields.map(|one| (one.path.as_str(), one.after.clone().unwrap())).collect();
        assert_eq!(
            fields,
            [
                ("spec.list[1]", json!(2)),
                ("spec.ports[port=80,protocol=TCP].target", json!(8080)),
                ("spec.set[=x]", json!("x")),
            ]
        );
    }

    #[test]
    fn sets_that_name_every_item_of_a_long_list_take_no_time() {
        let items: Vec<Value> = (0..30_000).map(|id| json!({"id": id, "v": 1})).collect();
        let set = (0..30_000).map(|id| (format!("k:{{\"id\":{id}}}"), json!({"f:v": {}})));
        let set: serde_json::Map<String, Value> = set.collect();
        let one = object(json!(items), vec![entry("ann", 1, json!({"f:data": set}))]);
        crate::cpu_time::within_cpu_time(std::time::Duration::from_secs(20), || {
            owned(&one, Shown::default(), false);
        });
    }
}
