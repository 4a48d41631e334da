//! Evaluates a path.

use std::{
    cmp::Ordering,
    fmt::{self, Write as _},
};

use serde_json::Value;

use super::{
    super::Error,
    parse::{Comparison, Path, Range, Step},
};

/// Maximum number of values that a path may visit. Several `..` in deeply nested objects could
/// otherwise exhaust the memory.
const MAX_VISITED_VALUES: usize = 1 << 24;

/// Counts the values that an evaluation visits.
#[derive(Debug)]
pub(in crate::kubernetes::kube::view) struct Budget {
    left: usize,
}

impl Default for Budget {
    fn default() -> Self {
        Self { left: MAX_VISITED_VALUES }
    }
}

impl Budget {
    /// Returns the limit for the paths of one row, which may come from the file.
    pub(in crate::kubernetes::kube::view) fn for_row() -> Self {
        Self { left: MAX_VISITED_VALUES >> 10 }
    }

    fn spend(&mut self, values: usize) -> Result<(), Error> {
        self.left = self.left.checked_sub(values).ok_or(Error::TooMany(MAX_VISITED_VALUES))?;
        Ok(())
    }
}

impl Path {
    /// Returns the values that the path selects from `root`. An absent field gives none.
    pub(in crate::kubernetes::kube::view) fn find<'a>(
        &'a self,
        root: &'a Value,
        budget: &mut Budget,
    ) -> Result<Vec<&'a Value>, Error> {
        let mut values = vec![root];
        for step in &self.steps {
            values = step.apply(&values, budget)?;
            budget.spend(values.len() + 1)?;
        }
        Ok(values)
    }
}

impl Step {
    /// Returns the values to which this step leads from each of the `inputs`.
    fn apply<'a>(
        &'a self,
        inputs: &[&'a Value],
        budget: &mut Budget,
    ) -> Result<Vec<&'a Value>, Error> {
        let mut found = Vec::new();
        match self {
            Self::Literal(value) => found.push(value),
            Self::Field(name) => found.extend(inputs.iter().filter_map(|value| value.get(name))),
            Self::Wildcard => inputs.iter().for_each(|value| found.extend(children(value))),
            Self::Descendants => {
                for value in inputs {
                    add_descendants(value, &mut found, budget)?;
                }
            }
            Self::Items(range) => {
                for value in inputs.iter().filter(|value| !value.is_null()) {
                    found.extend(range.select(as_list(value)?)?);
                }
            }
            Self::Union(paths) => {
                for path in paths {
                    for value in inputs {
                        found.extend(path.find(value, budget)?);
                    }
                }
            }
            Self::Filter(left, comparison) => {
                for value in inputs {
                    for item in as_list(value)? {
                        if passes_filter(item, left, comparison.as_ref(), budget)? {
                            found.push(item);
                        }
                    }
                }
            }
        }
        Ok(found)
    }
}

fn as_list(value: &Value) -> Result<&Vec<Value>, Error> {
    value.as_array().ok_or_else(|| Error::NoList(preview(value)))
}

/// Formats the first 40 characters of a value. The rest could be long, and paths in the file can
/// fail for every object.
fn preview(value: &Value) -> String {
    const MAX_CHARS: usize = 40;
    struct Preview(String);
    impl fmt::Write for Preview {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            let left = MAX_CHARS.saturating_sub(self.0.chars().count());
            self.0.extend(text.chars().take(left));
            if left == 0 { Err(fmt::Error) } else { Ok(()) }
        }
    }
    let mut preview = Preview(String::new());
    // The error only means that the value is longer.
    let _ = write!(preview, "{value}");
    preview.0
}

fn children<'a>(value: &'a Value) -> Box<dyn DoubleEndedIterator<Item = &'a Value> + 'a> {
    match value {
        Value::Array(items) => Box::new(items.iter()),
        Value::Object(map) => Box::new(map.values()),
        _ => Box::new(std::iter::empty()),
    }
}

/// Adds `root` and all containers in it to `found`, parents first.
fn add_descendants<'a>(
    root: &'a Value,
    found: &mut Vec<&'a Value>,
    budget: &mut Budget,
) -> Result<(), Error> {
    let mut stack = vec![root];
    while let Some(value) = stack.pop() {
        budget.spend(1)?;
        let len_before = stack.len();
        stack.extend(children(value).rev());
        // kubectl also counts texts as containers, of characters.
        if stack.len() > len_before || value.as_str().is_some_and(|text| !text.is_empty()) {
            found.push(value);
        }
    }
    Ok(())
}

impl Range {
    /// Returns the items in this range. An empty range is never out of bounds.
    fn select(self, items: &[Value]) -> Result<impl Iterator<Item = &Value>, Error> {
        let length = i64::try_from(items.len()).unwrap_or(i64::MAX);
        let resolve = |index: i64| if index < 0 { index.saturating_add(length) } else { index };
        let (start, end) = (resolve(self.start), resolve(self.end.unwrap_or(length)));
        let slice = match start == end {
            true => Some(&[][..]),
            false => usize::try_from(start)
                .ok()
                .zip(usize::try_from(end).ok())
                .and_then(|(start, end)| items.get(start..end)),
        };
        let slice = slice.ok_or(Error::OutOfBounds { index: self.start, length: items.len() })?;
        Ok(slice.iter().step_by(self.step))
    }
}

/// Returns whether `left` selects something from an item, and the comparison, if there is one, is
/// true.
fn passes_filter(
    item: &Value,
    left: &Path,
    compared: Option<&(Comparison, Path)>,
    budget: &mut Budget,
) -> Result<bool, Error> {
    let Some((comparison, right)) = compared else {
        return Ok(left.find(item, budget).is_ok_and(|found| !found.is_empty()));
    };
    let (left, right) = (left.find(item, budget)?, right.find(item, budget)?);
    match (left.as_slice(), right.as_slice()) {
        ([], _) | (_, []) => Ok(false),
        ([left], [right]) => comparison.holds(left, right),
        _ => Err(Error::NotComparable("several values".to_owned())),
    }
}

fn not_comparable(left: &Value, right: &Value) -> Error {
    Error::NotComparable(format!("{} and {}", preview(left), preview(right)))
}

impl Comparison {
    /// Compares two strings or two numbers, or tests two booleans for equality. Any other pair is
    /// an error.
    fn holds(self, left: &Value, right: &Value) -> Result<bool, Error> {
        let needs_ordering = !matches!(self, Self::Equal | Self::NotEqual);
        let order = match (left, right) {
            (Value::String(left), Value::String(right)) => left.cmp(right),
            (Value::Bool(left), Value::Bool(right)) if !needs_ordering => left.cmp(right),
            (Value::Number(left), Value::Number(right)) => match (left.as_i64(), right.as_i64()) {
                (Some(left), Some(right)) => left.cmp(&right),
                _ => left.as_f64().partial_cmp(&right.as_f64()).unwrap_or(Ordering::Equal),
            },
            _ => return Err(not_comparable(left, right)),
        };
        Ok(match self {
            Self::Equal => order.is_eq(),
            Self::NotEqual => order.is_ne(),
            Self::Less => order.is_lt(),
            Self::LessOrEqual => order.is_le(),
            Self::Greater => order.is_gt(),
            Self::GreaterOrEqual => order.is_ge(),
        })
    }
}
