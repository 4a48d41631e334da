//! Accesses fields of a configuration, with their paths for error messages. No error contains a
//! value, because it may be a key.

use serde_json::Value;

use super::ConfigurationError;

/// A value and its path, such as `resources[0].providers[1]`.
#[derive(Clone, Debug)]
pub(super) struct Field<'a> {
    pub(super) value: &'a Value,
    pub(super) place: String,
}

impl<'a> Field<'a> {
    /// Returns the field `name` of this object, or `null` if it is absent.
    pub(super) fn get(&self, name: &str) -> Self {
        let dot = if self.place.is_empty() { "" } else { "." };
        Self {
            value: self.value.get(name).unwrap_or(&Value::Null),
            place: format!("{}{dot}{name}", self.place),
        }
    }

    /// Returns the items of a list, which must not be empty.
    pub(super) fn entries(&self) -> Result<Vec<Self>, ConfigurationError> {
        let list = self.value.as_array().filter(|list| !list.is_empty());
        let list = list.ok_or_else(|| self.wrong("a list with at least one entry"))?;
        let entry = |(index, value)| Self { value, place: format!("{}[{index}]", self.place) };
        Ok(list.iter().enumerate().map(entry).collect())
    }

    /// Returns the text, which must not be empty.
    pub(super) fn text(&self) -> Result<&'a str, ConfigurationError> {
        let text = self.value.as_str().filter(|text| !text.is_empty());
        text.ok_or_else(|| self.wrong("a string"))
    }

    pub(super) fn is_present(&self) -> bool {
        !self.value.is_null()
    }

    /// Returns the error that says what was `expected` in this field.
    pub(super) fn wrong(&self, expected: &'static str) -> ConfigurationError {
        ConfigurationError::Field { place: self.place.clone(), expected }
    }
}
