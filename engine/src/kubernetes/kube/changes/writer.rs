//! Decides whether `managedFields` prove which client wrote one particular version of an object.
//!
//! The newest entry is not enough: a client that only removes fields adds no entry, and neither
//! does a delete request.

use std::time::Duration;

use serde_json::Value;

use super::author::{Author, author, authors, managed_entries};
use crate::base::time::Time;

/// How much earlier than its write the time of an entry can be: a second of truncation, and a
/// second for the request.
const TIME_TOLERANCE: Duration = Duration::from_secs(2);

/// Fields that are set when an object is created, and cannot be changed: the kinds that have them,
/// and their JSON pointer in `fieldsV1`.
const IMMUTABLE_FIELDS: [(&[&str], &str); 5] = [
    (&["Deployment", "ReplicaSet", "StatefulSet", "DaemonSet", "Job"], "/f:spec/f:selector"),
    (&["RoleBinding", "ClusterRoleBinding"], "/f:roleRef"),
    (&["Secret"], "/f:type"),
    (&["Pod"], "/f:spec/f:restartPolicy"),
    (&["Event"], "/f:involvedObject"),
];

/// What is known about the versions before an object.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Earlier<'v> {
    /// There are none: this write created the object.
    Nothing,
    /// The version directly before it.
    Version(&'v Value),
    /// Only the number of writes since the creation, including the creation and this one; 0 if that
    /// is unknown too.
    Writes(i64),
}

/// Returns the client that wrote `object`, if its `managedFields` prove it. The write happened at
/// `not_before` or later.
pub(crate) fn writer(
    earlier: Earlier<'_>,
    object: &Value,
    not_before: Option<Time>,
) -> Option<Author> {
    let found = match earlier {
        Earlier::Nothing => author(None, object).filter(|author| author.subresource.is_empty()),
        Earlier::Version(before) => {
            if is_delete_request(before, object) {
                return None;
            }
            let author = author(Some(before), object)?;
            // A time that has advanced proves the write, even if the clocks of the API servers
            // differ.
            let has_advanced = authors(None, before).iter().all(|known| known.time < author.time);
            (has_advanced || !is_older(&author, not_before)).then_some(author)
        }
        Earlier::Writes(writes) => {
            let mut clients = one_entry_per_write(object, writes)?;
            if let Some(creator) = creator(object, writes) {
                clients.retain(|author| *author != creator);
            }
            let last = clients.pop()?;
            let is_last =
                clients.iter().all(|other| !other.time.is_empty() && other.time < last.time);
            is_last.then_some(last)
        }
    };
    found.filter(|author| !is_copied(author, object))
}

/// Returns the clients that wrote `object` since `before`, the latest one last.
pub(crate) fn writers_since(before: Option<&Value>, object: &Value) -> Vec<Author> {
    let mut found = authors(before, object);
    found.retain(|author| !is_copied(author, object));
    found
}

/// Returns whether an entry is older than its object. Such an entry was copied in by a client, as
/// when Velero restores a backup.
pub(crate) fn is_copied(author: &Author, object: &Value) -> bool {
    is_older(author, creation_time(object))
}

/// Returns the client that created `object` and did not write it in a later second. The object has
/// had `writes` writes.
pub(crate) fn creator(object: &Value, writes: i64) -> Option<Author> {
    let mut candidates = authors(None, object);
    if one_entry_per_write(object, writes).is_none() {
        // The creator may have lost all its fields to another client, unless some of them never
        // changed.
        candidates =
            unchanged_fields(object).filter_map(|pointer| only_owner(object, pointer)).collect();
        candidates.dedup();
    }
    candidates.retain(|author| may_have_created(author, object) && !is_copied(author, object));
    let creator = candidates.pop()?;
    candidates.is_empty().then_some(creator)
}

/// Returns whether an entry is old enough to describe the creation of `object`. No subresource
/// creates an object.
pub(crate) fn may_have_created(author: &Author, object: &Value) -> bool {
    let times = Time::parse(&author.time).zip(creation_time(object));
    author.subresource.is_empty() && times.is_some_and(|(time, created)| time <= created)
}

/// Returns whether a delete request changed `before` to `after`. Only such a request sets these
/// fields.
pub(crate) fn is_delete_request(before: &Value, after: &Value) -> bool {
    ["/metadata/deletionTimestamp", "/metadata/deletionGracePeriodSeconds"]
        .iter()
        .any(|field| after.pointer(field).is_some_and(|value| before.pointer(field) != Some(value)))
}

/// Returns the clients, the latest one last, if there are as many as writes. A write adds at most
/// one entry, so each write then has its own.
fn one_entry_per_write(object: &Value, writes: i64) -> Option<Vec<Author>> {
    let clients = authors(None, object);
    // A request to `/scale` can add a second entry, which has neither a time nor a subresource.
    let has_copy = clients.iter().any(|author| {
        (author.time.is_empty() && author.subresource.is_empty()) || is_copied(author, object)
    });
    (usize::try_from(writes) == Ok(clients.len()) && !has_copy).then_some(clients)
}

/// Returns the JSON pointers in `fieldsV1` of the fields that cannot have changed since the
/// creation. At generation 1, that includes the whole `spec`.
fn unchanged_fields(object: &Value) -> impl Iterator<Item = &'static str> {
    let kind = object.get("kind").and_then(Value::as_str).unwrap_or_default();
    let of_kind = IMMUTABLE_FIELDS.iter().filter(move |(kinds, _)| kinds.contains(&kind));
    let has_first_spec = object.pointer("/metadata/generation").and_then(Value::as_i64) == Some(1);
    of_kind.map(|(_, pointer)| *pointer).chain(has_first_spec.then_some("/f:spec"))
}

/// Returns the client that owns the field at `pointer`, unless it has several owners.
fn only_owner(object: &Value, pointer: &str) -> Option<Author> {
    let owns =
        |entry: &&Value| entry.get("fieldsV1").and_then(|set| set.pointer(pointer)).is_some();
    let mut owners = managed_entries(object).iter().filter(owns);
    let owner = Author::from_entry(owners.next()?);
    (owners.next().is_none() && owner.is_client()).then_some(owner)
}

fn creation_time(object: &Value) -> Option<Time> {
    Time::parse(object.pointer("/metadata/creationTimestamp")?.as_str()?)
}

/// Returns whether an entry is too old for a write at `time` or later.
fn is_older(author: &Author, time: Option<Time>) -> bool {
    Time::parse(&author.time)
        .zip(time)
        .is_some_and(|(entry_time, time)| entry_time.plus(TIME_TOLERANCE) < time)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn time(second: u8) -> String {
        format!("2026-12-19T18:00:{second:02}Z")
    }

    /// An object that was created in second 1. Each client has a subresource and a second, and owns the field of its name.
    fn object(clients: &[(&str, &str, u8)], value: u8) -> Value {
        let entry = |(manager, subresource, second): &(&str, &str, u8)| {
            json!({"manager": manager, "operation": "Update", "subresource": subresource,
                "time": time(*second), "fieldsV1": {format!("f:{manager}"): {}}})
        };
        let entries: Vec<Value> = clients.iter().map(entry).collect();
        json!({"metadata": {"creationTimestamp": time(1), "managedFields": entries}, "ann": value})
    }

    fn name(author: Option<Author>) -> Option<String> {
        author.map(|author| author.manager)
    }

    #[test]
    fn an_entry_from_before_the_write_did_not_make_it() {
        let (before, after) = (object(&[("ann", "", 1)], 1), object(&[("ann", "", 1)], 2));
        let at =
            |second| name(writer(Earlier::Version(&before), &after, Time::parse(&time(second))));
        assert_eq!((at(1).as_deref(), at(30)), (Some("ann"), None));
    }

    #[test]
    fn without_the_previous_version_each_write_needs_its_own_entry() {
        let object = object(&[("ann", "", 1), ("bob", "", 9)], 1);
        let after = |writes| name(writer(Earlier::Writes(writes), &object, None));
        // The third write may have removed a field.
        assert_eq!((after(2).as_deref(), after(3), after(0)), (Some("bob"), None, None));
    }

    #[test]
    fn a_client_that_wrote_in_the_second_of_the_creation_need_not_be_the_creator() {
        let with_status = object(&[("bob", "status", 1), ("ann", "", 1)], 1);
        assert_eq!(name(creator(&with_status, 2)).as_deref(), Some("ann"));
        assert_eq!(name(writer(Earlier::Writes(2), &with_status, None)).as_deref(), Some("bob"));
        assert_eq!(creator(&object(&[("bob", "", 1), ("ann", "", 1)], 1), 2), None);
        // The creator of an empty object has no entry.
        assert_eq!(creator(&object(&[("bob", "", 1)], 1), 2), None);
    }

    #[test]
    fn entries_that_a_restore_has_copied_name_no_client() {
        let recreated = |clients| {
            let mut object = object(clients, 1);
            object["metadata"]["creationTimestamp"] = time(30).into();
            object
        };
        let created = recreated(&[("velero", "", 30)]);
        let patched = recreated(&[("helm", "", 1), ("kubectl-edit", "", 9)]);

        assert_eq!(writer(Earlier::Version(&created), &patched, None), None);
        assert_eq!(writer(Earlier::Writes(2), &patched, None), None);
        assert_eq!(creator(&recreated(&[("helm", "", 1)]), 1), None);
        assert_eq!(writers_since(None, &patched), []);
    }

    #[test]
    fn a_delete_request_has_no_client() {
        let (before, mut after) = (object(&[("ann", "", 1)], 1), object(&[("ann", "", 1)], 2));
        after["metadata"]["deletionTimestamp"] = time(1).into();
        assert_eq!(writer(Earlier::Version(&before), &after, None), None);
    }
}
