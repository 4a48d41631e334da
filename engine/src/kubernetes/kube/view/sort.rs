//! Sorts objects by a field, like `--sort-by`.

use std::cmp::Ordering;

use serde_json::Value;

use super::{
    Error,
    jsonpath::{Budget, Path},
};
use crate::kubernetes::kube::Fields;

/// The order of objects by the first value that a JSONPath selects.
#[derive(Debug)]
pub(crate) struct Order<'t> {
    text: &'t str,
    /// `None` if the text is invalid, which is only an error once there are objects to sort.
    path: Option<Path>,
}

/// The value by which an object is sorted, if it has one, or why the path cannot be applied to it.
pub(crate) type SortKey = Result<Option<Value>, Error>;

impl<'t> Order<'t> {
    pub(crate) fn new(text: &'t str) -> Self {
        Self { text, path: Path::parse_relaxed(text).ok() }
    }

    /// Adds the fields that [`Order::key`] looks at.
    pub(crate) fn add_needs(&self, fields: &mut Fields) {
        self.path.iter().for_each(|path| path.add_needs(fields));
    }

    /// Returns the first value that the path selects from `object`.
    pub(crate) fn key(&self, object: &Value) -> SortKey {
        let Some(path) = &self.path else { return Path::parse_relaxed(self.text).map(|_| None) };
        Ok(path.find(object, &mut Budget::default())?.first().map(|value| (*value).clone()))
    }

    /// Sorts items by their keys. Those without a value come first, and equal ones keep their
    /// order. If all values are quantities, such as `500m` or `2Gi`, compares their sizes.
    ///
    /// # Errors
    /// Returns the first error among the keys, or fails if no object has the field.
    pub(crate) fn sort<T>(&self, items: Vec<(SortKey, T)>) -> Result<Vec<T>, Error> {
        let keyed = items.into_iter().map(|(key, item)| Ok((key?, item)));
        let mut keyed = keyed.collect::<Result<Vec<_>, Error>>()?;
        let mut values = keyed.iter().filter_map(|(key, _)| key.as_ref()).peekable();
        if values.peek().is_none() && !keyed.is_empty() {
            return Err(Error::SortBy(self.text.to_owned()));
        }

        if values.all(|value| value.as_str().is_some_and(|text| parse_quantity(text).is_some())) {
            let size =
                |key: &Option<Value>| key.as_ref().and_then(Value::as_str).and_then(parse_quantity);
            keyed.sort_by(|(a, _), (b, _)| {
                size(a)
                    .zip(size(b))
                    .map_or_else(|| a.is_some().cmp(&b.is_some()), |(a, b)| a.total_cmp(&b))
            });
        } else {
            keyed.sort_by(|(a, _), (b, _)| compare_values(a.as_ref(), b.as_ref()));
        }
        Ok(keyed.into_iter().map(|(_, item)| item).collect())
    }
}

/// Compares two values. Values of different types are ordered by type.
fn compare_values(a: Option<&Value>, b: Option<&Value>) -> Ordering {
    let rank = |value: Option<&Value>| match value {
        None | Some(Value::Null) => 0,
        Some(Value::Bool(_)) => 1,
        Some(Value::Number(_)) => 2,
        Some(Value::String(_)) => 3,
        Some(Value::Array(_) | Value::Object(_)) => 4,
    };
    match (a, b) {
        (Some(Value::Bool(a)), Some(Value::Bool(b))) => a.cmp(b),
        (Some(Value::String(a)), Some(Value::String(b))) => a.cmp(b),
        (Some(Value::Number(a)), Some(Value::Number(b))) => {
            let float = |number: &serde_json::Number| number.as_f64().unwrap_or_default();
            float(a).total_cmp(&float(b))
        }
        _ => rank(a).cmp(&rank(b)),
    }
}

/// Parses a quantity. Returns `None` if the text is not one.
fn parse_quantity(text: &str) -> Option<f64> {
    let end = text.find(|c: char| !(c.is_ascii_digit() || matches!(c, '+' | '-' | '.')));
    let (number, suffix) = text.split_at(end.unwrap_or(text.len()));
    let factor = match suffix {
        "" => 1.0,
        "n" => 1e-9,
        "u" => 1e-6,
        "m" => 1e-3,
        "k" => 1e3,
        "M" => 1e6,
        "G" => 1e9,
        "T" => 1e12,
        "P" => 1e15,
        "E" => 1e18,
        "Ki" => 2_f64.powi(10),
        "Mi" => 2_f64.powi(20),
        "Gi" => 2_f64.powi(30),
        "Ti" => 2_f64.powi(40),
        "Pi" => 2_f64.powi(50),
        "Ei" => 2_f64.powi(60),
        exponent => {
            let exponent = exponent.strip_prefix(['e', 'E'])?.parse::<i16>().ok()?;
            10_f64.powi(exponent.into())
        }
    };
    number.parse::<f64>().ok().map(|number| number * factor)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn sort_by(path: &str, objects: Vec<Value>) -> Result<Vec<Value>, Error> {
        let order = Order::new(path);
        order.sort(objects.into_iter().map(|object| (order.key(&object), object)).collect())
    }

    fn sorted(values: Value) -> Vec<Value> {
        let objects = values.as_array().unwrap().iter().map(|value| match value {
            Value::Null => json!({}),
            value => json!({"a": {"b": value}}),
        });
        let sorted = sort_by("{.a.b}", objects.collect()).unwrap();
        sorted
            .into_iter()
            .map(|object| object.pointer("/a/b").cloned().unwrap_or_default())
            .collect()
    }

    #[test]
    fn quantities_are_sorted_by_size_and_other_texts_by_their_letters() {
        assert_eq!(
            sorted(json!(["2Gi", "1500M", null, "3e9", "500m", "1"])),
            [json!(null), "500m".into(), "1".into(), "1500M".into(), "2Gi".into(), "3e9".into()]
        );
        assert_eq!(sorted(json!(["200", "1k", "x"])), ["1k", "200", "x"]);
        assert_eq!(
            sorted(json!([10, 9, null, 9.5])),
            [json!(null), 9.into(), 9.5.into(), 10.into()]
        );
    }

    #[test]
    fn a_field_that_no_object_has_is_refused() {
        assert!(matches!(sort_by(".a.c", vec![json!({"a": {"b": 1}})]), Err(Error::SortBy(_))));
    }
}
