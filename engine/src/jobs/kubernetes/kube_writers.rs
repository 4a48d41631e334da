//! Attributes writes to clients, as the history of an object does.

use std::{collections::BTreeMap, sync::LazyLock};

use super::{kube::decode, kube_changes::Change};
use crate::{
    base::time::Time,
    kubernetes::kube::{
        self, Fields,
        changes::{self, authors},
        encryption::Configuration,
        have_same_managed_fields,
    },
};

/// Maximum number of managers to count separately. Real clusters have a few dozen; a forged file
/// may have any number.
const MAX_MANAGERS: usize = 1024;
/// Names that take the place of a manager.
const ENCRYPTED: &str = "(encrypted objects)";
const UNKNOWN: &str = "(unknown)";
const OTHERS: &str = "(others)";

/// The fields that show who wrote an object. They omit the field sets in `managedFields`, which are
/// most of an object.
pub(super) static AUTHOR_FIELDS: LazyLock<Fields> = LazyLock::new(|| {
    Fields::only([
        "metadata.creationTimestamp",
        "metadata.managedFields.manager",
        "metadata.managedFields.operation",
        "metadata.managedFields.subresource",
        "metadata.managedFields.time",
    ])
});

/// All fields except the field sets in `managedFields`.
static WITHOUT_FIELD_SETS: LazyLock<Fields> =
    LazyLock::new(|| Fields::without(["metadata.managedFields.fieldsV1"]));

/// Returns the field manager that made a change, or a placeholder in parentheses if it is unknown.
/// Returns `None` for a deletion. The change was made at `not_before` or later.
pub(crate) fn writer(
    change: &Change<'_>,
    not_before: Option<Time>,
    encryption: Option<&Configuration>,
) -> Option<String> {
    if change.record.key.tombstone {
        return None;
    }
    let found = match manager(change, not_before, encryption, Some(&AUTHOR_FIELDS)) {
        // Times have only whole seconds. If they do not show the writer, compare the fields too.
        Ok(None) if change.before.is_some() => manager(change, not_before, encryption, None),
        found => found,
    };
    Some(match found {
        Ok(Some(name)) if !name.is_empty() => name,
        Err(kube::Error::Encrypted { .. } | kube::Error::Refused(_)) => ENCRYPTED.to_owned(),
        _ => UNKNOWN.to_owned(),
    })
}

/// Decodes `fields` of the object and of its previous version, and returns the manager that they
/// show. The name is empty for an update of an object without managers.
fn manager(
    change: &Change<'_>,
    not_before: Option<Time>,
    encryption: Option<&Configuration>,
    fields: Option<&Fields>,
) -> Result<Option<String>, kube::Error> {
    let after = decode(&change.stored(&change.record), encryption, fields)?;
    if change.before.is_some() && authors(None, after.json()).is_empty() {
        return Ok(Some(String::new()));
    }
    let before = change.before.map(|before| {
        // If both versions have the same field sets, they need not be decoded twice.
        let are_unchanged = || have_same_managed_fields(before.kv.value, change.record.kv.value);
        let fields = fields.or_else(|| are_unchanged().then_some(&*WITHOUT_FIELD_SETS));
        decode(&change.stored(&before), encryption, fields)
    });
    let before = before.transpose()?;
    let author = changes::writer(change.earlier(before.as_ref()), after.json(), not_before);
    Ok(author.map(|author| author.manager))
}

/// Returns the counter of a manager. Beyond [`MAX_MANAGERS`], all new ones share one.
pub(crate) fn counter<T: Default>(counters: &mut BTreeMap<String, T>, manager: String) -> &mut T {
    let has_room = counters.len() < MAX_MANAGERS || counters.contains_key(&manager);
    counters.entry(if has_room { manager } else { OTHERS.to_owned() }).or_default()
}
