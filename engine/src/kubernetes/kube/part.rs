//! Selects the fields of an object to decode. A list of objects needs only a few, and skipping the others is almost
//! free.

use serde_json::Value;

/// Selects fields by their paths, such as `metadata.labels`. The path of a field in list items does not contain an
/// index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fields {
    named: Vec<(String, Fields)>,
    /// Whether fields that are not listed here are included.
    others: bool,
}

impl Fields {
    /// Selects the fields at these paths, with everything in them. `apiVersion` and `kind` are always included.
    pub fn only<'p>(paths: impl IntoIterator<Item = &'p str>) -> Self {
        Self::of(paths, false)
    }

    /// Selects all fields except those at these paths.
    pub fn without<'p>(paths: impl IntoIterator<Item = &'p str>) -> Self {
        Self::of(paths, true)
    }

    fn of<'p>(paths: impl IntoIterator<Item = &'p str>, others: bool) -> Self {
        let mut all = Self { named: Vec::new(), others };
        for path in paths {
            let mut at = &mut all;
            for name in path.split('.') {
                let known = at.named.iter().position(|(known, _)| known == name);
                let place = known.unwrap_or(at.named.len());
                if known.is_none() {
                    at.named.push((name.to_owned(), Self { named: Vec::new(), others }));
                }
                let Some((_, next)) = at.named.get_mut(place) else { return all };
                at = next;
            }
            *at = Self { named: Vec::new(), others: !others };
        }
        all
    }
}

/// The selected part of a value: everything, or some fields.
#[derive(Clone, Copy, Debug)]
pub(super) struct Part<'f>(Option<&'f Fields>);

impl<'f> Part<'f> {
    pub(super) const ALL: Self = Self(None);

    pub(super) fn some(fields: &'f Fields) -> Self {
        Self(Some(fields))
    }

    /// Removes everything from an object that is not selected.
    pub(super) fn cut(self, object: &mut Value) {
        if let (Some(_), Value::Object(fields)) = (self.0, object) {
            fields.retain(|name, value| {
                ["apiVersion", "kind"].contains(&name.as_str()) || self.keeps(name, value)
            });
        }
    }

    /// Returns whether a field is selected, and removes everything from it that is not.
    fn keeps(self, name: &str, value: &mut Value) -> bool {
        let Some(part) = self.of(name) else { return false };
        if part.0.is_some() {
            let items = match value {
                Value::Array(items) => items.as_mut_slice(),
                one => std::slice::from_mut(one),
            };
            for fields in items.iter_mut().filter_map(Value::as_object_mut) {
                fields.retain(|name, value| part.keeps(name, value));
            }
        }
        true
    }

    /// Returns the selected part of a field, or `None` if it is not selected.
    pub(super) fn of(self, name: &str) -> Option<Self> {
        let Some(fields) = self.0 else { return Some(self) };
        match fields.named.iter().find(|(named, _)| named == name) {
            Some((_, inner)) => {
                (inner.others || !inner.named.is_empty()).then_some(Self(Some(inner)))
            }
            None => fields.others.then_some(Self::ALL),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wants(fields: &Fields, path: &str) -> bool {
        path.split('.').try_fold(Part::some(fields), |part, name| part.of(name)).is_some()
    }

    #[test]
    fn a_path_names_a_field_with_all_that_is_in_it() {
        let some = Fields::only(["metadata.name", "status", "metadata.labels"]);
        let wanted = ["metadata.name", "metadata.labels.app", "status.phase"];
        assert!(wanted.iter().all(|path| wants(&some, path)));
        assert!(!["spec", "metadata.uid"].iter().any(|path| wants(&some, path)));
        let most = Fields::without(["metadata.managedFields", "status"]);
        assert!(["metadata.name", "spec.nodeName"].iter().all(|path| wants(&most, path)));
        assert!(!["metadata.managedFields", "status.phase"].iter().any(|path| wants(&most, path)));
    }

    #[test]
    fn the_same_fields_are_cut_from_an_object_that_is_read_whole() {
        let whole = serde_json::json!({
            "apiVersion": "a.b/v1", "kind": "C", "status": {},
            "metadata": { "name": "c", "managedFields": [] }, "spec": { "items": [{ "x": 1, "y": 2 }] },
        });
        let cut = |fields: Fields| {
            let mut object = whole.clone();
            Part::some(&fields).cut(&mut object);
            object
        };
        assert_eq!(
            cut(Fields::only(["metadata.name", "spec.items.x"])),
            serde_json::json!({
                "apiVersion": "a.b/v1", "kind": "C",
                "metadata": { "name": "c" }, "spec": { "items": [{ "x": 1 }] },
            })
        );
        let most = cut(Fields::without(["metadata.managedFields", "status"]));
        assert_eq!(most["metadata"], serde_json::json!({ "name": "c" }));
        assert_eq!((most.get("status"), &most["spec"]), (None, &whole["spec"]));
    }
}
