//! Selects the fields of an object to decode. A list of objects needs only a few, and skipping the
//! others is almost free.

use serde_json::Value;

/// Selects fields by their paths, such as `metadata.labels`. The path of a field in list items does
/// not contain an index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fields {
    /// The selection within each listed field. An empty selection excludes the field.
    named: Vec<(String, Fields)>,
    /// Whether fields that are not listed here are included.
    includes_others: bool,
    /// What is selected of each item, if only a list is expected here. Any other value is then
    /// included whole.
    items: Option<Box<Fields>>,
}

impl Fields {
    /// Selects the fields at these paths, with everything in them. `apiVersion` and `kind` are
    /// always included.
    pub fn only<'p>(paths: impl IntoIterator<Item = &'p str>) -> Self {
        Self::with_exceptions(paths, false)
    }

    /// Selects all fields except those at these paths.
    pub fn without<'p>(paths: impl IntoIterator<Item = &'p str>) -> Self {
        Self::with_exceptions(paths, true)
    }

    /// Selects everything except `paths` if `includes_others` is true, and otherwise only `paths`.
    fn with_exceptions<'p>(
        paths: impl IntoIterator<Item = &'p str>,
        includes_others: bool,
    ) -> Self {
        let mut selection = Self::all_or_none(includes_others);
        for path in paths {
            *path.split('.').fold(&mut selection, Self::field_mut) =
                Self::all_or_none(!includes_others);
        }
        selection
    }

    fn all_or_none(is_all: bool) -> Self {
        Self { includes_others: is_all, ..Self::default() }
    }

    /// Adds the field at `path`, with everything in it.
    pub(super) fn include(&mut self, path: &str) {
        path.split('.').fold(self, Self::field_mut).include_all();
    }

    /// Removes the field at `path` from the selection.
    pub(super) fn exclude(&mut self, path: &str) {
        *path.split('.').fold(self, Self::field_mut) = Self::all_or_none(false);
    }

    pub(super) fn include_all(&mut self) {
        *self = Self::all_or_none(true);
    }

    /// Returns whether nothing is selected.
    pub(super) fn is_empty(&self) -> bool {
        !self.includes_others && self.named.is_empty() && self.items.is_none()
    }

    /// Returns the selection within a field, so that it can be changed.
    pub(super) fn field_mut(&mut self, name: &str) -> &mut Self {
        let known = self.named.iter().position(|(known, _)| known == name);
        let position = known.unwrap_or(self.named.len());
        if known.is_none() {
            self.named.push((name.to_owned(), Self::all_or_none(self.includes_others)));
        }
        &mut self.named[position].1
    }

    /// Returns the selection within each item of a list, so that it can be extended.
    pub(super) fn items_mut(&mut self) -> &mut Self {
        // What was selected so far applies to the items. Any other value is included whole anyway.
        let Self { named, includes_others, items } = self;
        items.get_or_insert_with(|| {
            Box::new(Self {
                named: std::mem::take(named),
                includes_others: *includes_others,
                items: None,
            })
        })
    }

    /// Returns the selection within the items of the list `name`, or `None` for all of it.
    pub(super) fn of_items(&self, name: &str) -> Option<Self> {
        Part::some(self).field(name).map_or(Some(Self::default()), |list| list.items().0.cloned())
    }

    /// Removes everything from an object that is not selected.
    pub(crate) fn cut(&self, object: &mut Value) {
        Part::some(self).cut(object);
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
                ["apiVersion", "kind"].contains(&name.as_str()) || self.cut_field(name, value)
            });
        }
    }

    /// Returns whether a field is selected, and removes everything from it that is not.
    fn cut_field(self, name: &str, value: &mut Value) -> bool {
        let Some(part) = self.field(name) else { return false };
        if part.0.is_some() {
            let (part, items) = match value {
                Value::Array(items) => (part.items(), items.as_mut_slice()),
                single => (part, std::slice::from_mut(single)),
            };
            for fields in items.iter_mut().filter_map(Value::as_object_mut) {
                fields.retain(|name, value| part.cut_field(name, value));
            }
        }
        true
    }

    /// Returns the selected part of a field, or `None` if it is not selected.
    pub(super) fn field(self, name: &str) -> Option<Self> {
        let Some(fields) = self.0.filter(|it| it.items.is_none()) else { return Some(Self::ALL) };
        match fields.named.iter().find(|(named, _)| named == name) {
            Some((_, inner)) => (!inner.is_empty()).then_some(Self(Some(inner))),
            None => fields.includes_others.then_some(Self::ALL),
        }
    }

    /// Returns the selected part of each item of a list.
    pub(super) fn items(self) -> Self {
        Self(self.0.map(|fields| fields.items.as_deref().unwrap_or(fields)))
    }

    /// Returns the selected fields, or `None` for all.
    pub(super) fn fields(self) -> Option<&'f Fields> {
        self.0
    }

    /// Returns whether anything at `path` is selected.
    pub(super) fn has(self, path: &str) -> bool {
        path.split('.').try_fold(self, Self::field).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wants(fields: &Fields, path: &str) -> bool {
        Part::some(fields).has(path)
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
