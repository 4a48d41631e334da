//! Templates: text, paths in braces, and ranges that repeat their content.

use std::io::Write;

use serde_json::Value;

use super::{
    super::{Error, json, number},
    eval::Budget,
    needs::Needs,
    parse::{Path, Step, syntax_error},
    quoted::find_unquoted,
};
use crate::{base::text::visible, kubernetes::kube::Fields};

/// Maximum nesting of ranges.
const MAX_RANGE_DEPTH: usize = 32;

/// A template that prints parts of an object.
#[derive(Clone, Debug, PartialEq)]
pub struct Template {
    parts: Vec<Part>,
}

#[derive(Clone, Debug, PartialEq)]
enum Part {
    Text(String),
    Values(Path),
    /// Prints the parts for each value that the path selects.
    Each(Path, Vec<Part>),
}

impl Template {
    /// Parses a template. A text without braces is a single path.
    ///
    /// # Errors
    /// If the text is not a valid JSONPath.
    pub fn parse(text: &str) -> Result<Self, Error> {
        if !text.contains('{') {
            return Ok(Self { parts: vec![Part::Values(Path::parse_relaxed(text)?)] });
        }

        // Each open range has its path, and the parts that precede it on the level around it.
        let mut open_ranges: Vec<(Path, Vec<Part>)> = Vec::new();
        let mut parts = Vec::new();
        let mut rest = text;
        while !rest.is_empty() {
            let (before, after) = rest.split_once('{').unwrap_or((rest, ""));
            if !before.is_empty() {
                parts.push(Part::Text(before.to_owned()));
            }
            if before.len() == rest.len() {
                break;
            }

            let end =
                find_unquoted(after, '}').ok_or_else(|| syntax_error(after, "`{` without `}`"))?;
            rest = &after[end + 1..];
            let action = after[..end].trim_matches(' ');
            if let Some(path) = strip_keyword(action, "range") {
                if open_ranges.len() == MAX_RANGE_DEPTH {
                    return Err(syntax_error(action, "too many nested ranges"));
                }
                open_ranges.push((Path::parse(path)?, std::mem::take(&mut parts)));
            } else if strip_keyword(action, "end").is_some() {
                let unmatched_end = || syntax_error(action, "`end` without `range`");
                let (path, outer) = open_ranges.pop().ok_or_else(unmatched_end)?;
                parts = close_range(path, outer, parts);
            } else {
                parts.push(Part::Values(Path::parse(action)?));
            }
        }

        // A range without an end extends to the end of the template.
        while let Some((path, outer)) = open_ranges.pop() {
            parts = close_range(path, outer, parts);
        }
        Ok(Self { parts })
    }

    /// Applies the template to `object` and writes the result. With `escapes_values`, control
    /// characters are escaped unless they come from the template itself.
    ///
    /// # Errors
    /// If the template cannot be applied to the object, or `out` cannot be written.
    pub fn write(
        &self,
        object: &Value,
        escapes_values: bool,
        out: &mut dyn Write,
    ) -> Result<(), Error> {
        write_parts(&self.parts, object, escapes_values, &mut Budget::default(), out)
    }

    /// Returns the fields that the template looks at or prints.
    pub(in crate::kubernetes::kube::view) fn fields(&self) -> Fields {
        let mut fields = Fields::default();
        add_needs(&self.parts, &Needs::default(), &mut fields);
        fields
    }
}

/// Extends `fields` by what `parts` look at or print.
fn add_needs(parts: &[Part], needs: &Needs, fields: &mut Fields) {
    for part in parts {
        match part {
            Part::Text(_) => {}
            Part::Values(path) => needs.follow(&path.steps, fields, &Fields::include_all),
            Part::Each(path, inner) => needs.follow(&path.steps, fields, &|found| {
                add_needs(inner, needs, found);
                // The range repeats its text for each value, so the values must exist.
                if found.is_empty() {
                    found.include_all();
                }
            }),
        }
    }
}

/// Appends a range with the parts `inner` to the parts `outer`, and returns those.
fn close_range(path: Path, mut outer: Vec<Part>, inner: Vec<Part>) -> Vec<Part> {
    outer.push(Part::Each(path, inner));
    outer
}

/// Returns the rest of `action` if its first word is `keyword`.
fn strip_keyword<'a>(action: &'a str, keyword: &str) -> Option<&'a str> {
    let rest = action.strip_prefix(keyword)?;
    (!rest.starts_with(|c: char| c == '_' || c.is_alphanumeric())).then_some(rest)
}

/// Writes `parts` for `object`. Several values of one path are separated by spaces.
fn write_parts(
    parts: &[Part],
    object: &Value,
    escapes_values: bool,
    budget: &mut Budget,
    out: &mut dyn Write,
) -> Result<(), Error> {
    for part in parts {
        match part {
            Part::Text(text) => out.write_all(text.as_bytes())?,
            Part::Values(path) => {
                let is_literal = matches!(path.steps.last(), Some(Step::Literal(_)));
                let values = path.find(object, budget)?;
                for (index, value) in values.into_iter().enumerate() {
                    if index > 0 {
                        out.write_all(b" ")?;
                    }
                    let mut text = format_value(value);
                    if escapes_values && !is_literal {
                        text = visible(text.as_bytes());
                    }
                    out.write_all(text.as_bytes())?;
                }
            }
            Part::Each(path, inner) => {
                for value in path.find(object, budget)? {
                    write_parts(inner, value, escapes_values, budget, out)?;
                }
            }
        }
    }
    Ok(())
}

/// Formats a value: scalars as plain text, everything else as JSON.
pub(in crate::kubernetes::kube::view) fn format_value(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Number(number) => match number.as_f64() {
            Some(float) if number.is_f64() => number::float(float),
            _ => number.to_string(),
        },
        other => json::compact(other),
    }
}
