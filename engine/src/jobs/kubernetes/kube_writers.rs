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

/// Maximum number of managers to count separately. Real clusters have a few dozen; a forged file may have any number.
const MANAGERS: usize = 1024;
/// Names that take the place of a manager.
const ENCRYPTED: &str = "(encrypted objects)";
const UNKNOWN: &str = "(unknown)";
const OTHERS: &str = "(others)";

/// The entries of `managedFields` without their sets of fields, which are most of an object.
pub(super) static ENTRIES: LazyLock<Fields> = LazyLock::new(|| {
    Fields::only([
        "metadata.creationTimestamp",
        "metadata.managedFields.manager",
        "metadata.managedFields.operation",
        "metadata.managedFields.subresource",
        "metadata.managedFields.time",
    ])
});

static WITHOUT_FIELD_SETS: LazyLock<Fields> =
    LazyLock::new(|| Fields::without(["metadata.managedFields.fieldsV1"]));

/// Returns the manager that made a change, or in parentheses why it has no name. A deletion has none. The change was
/// made at `not_before` or later.
pub(crate) fn writer(
    change: &Change<'_>,
    not_before: Option<Time>,
    keys: Option<&Configuration>,
) -> Option<String> {
    if change.record.key.tombstone {
        return None;
    }
    let found = match manager(change, not_before, keys, Some(&ENTRIES)) {
        // Only the changed fields tell who wrote twice within a second.
        Ok(None) if change.before.is_some() => manager(change, not_before, keys, None),
        found => found,
    };
    Some(match found {
        Ok(Some(name)) if !name.is_empty() => name,
        Err(kube::Error::Encrypted { .. } | kube::Error::Refused(_)) => ENCRYPTED.to_owned(),
        _ => UNKNOWN.to_owned(),
    })
}

/// Returns the manager that `fields` show. It is empty for an update of an object without managers.
fn manager(
    change: &Change<'_>,
    not_before: Option<Time>,
    keys: Option<&Configuration>,
    fields: Option<&Fields>,
) -> Result<Option<String>, kube::Error> {
    let after = decode(&change.stored(&change.record), keys, fields)?;
    if change.before.is_some() && authors(None, after.json()).is_empty() {
        return Ok(Some(String::new()));
    }
    let before = change.before.map(|before| {
        // A second copy of the same sets of fields shows nothing new.
        let are_known = || have_same_managed_fields(before.kv.value, change.record.kv.value);
        let fields = fields.or_else(|| are_known().then_some(&*WITHOUT_FIELD_SETS));
        decode(&change.stored(&before), keys, fields)
    });
    let before = before.transpose()?;
    let author = changes::writer(change.earlier(before.as_ref()), after.json(), not_before);
    Ok(author.map(|author| author.manager))
}

/// Returns the counter of a manager. Beyond [`MANAGERS`], all new ones share one.
pub(crate) fn counter<T: Default>(all: &mut BTreeMap<String, T>, manager: String) -> &mut T {
    let has_room = all.len() < MANAGERS || all.contains_key(&manager);
    all.entry(if has_room { manager } else { OTHERS.to_owned() }).or_default()
}
