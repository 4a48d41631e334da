//! Templates: text, paths in braces, and ranges that repeat their content.

use std::io::Write;

use serde_json::Value;

use super::{
    super::{Error, json, number},
    eval::Budget,
    needs::Needs,
    parse::{Path, syntax},
    quoted::unquoted,
};
use crate::kubernetes::kube::Fields;

/// Maximum nesting of ranges.
const DEEPEST: usize = 32;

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
            return Ok(Self { parts: vec![Part::Values(Path::relaxed(text)?)] });
        }
        let mut open: Vec<(Path, Vec<Part>)> = Vec::new();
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
            let end = unquoted(after, '}').ok_or_else(|| syntax(after, "`{` without `}`"))?;
            rest = &after[end + 1..];
            let action = after[..end].trim_matches(' ');
            if let Some(path) = word(action, "range") {
                if open.len() == DEEPEST {
                    return Err(syntax(action, "too many nested ranges"));
                }
                open.push((Path::parse(path)?, std::mem::take(&mut parts)));
            } else if word(action, "end").is_some() {
                let nothing = || syntax(action, "`end` without `range`");
                let (path, outer) = open.pop().ok_or_else(nothing)?;
                parts = close(path, outer, parts);
            } else {
                parts.push(Part::Values(Path::parse(action)?));
            }
        }
        // A range without an end extends to the end of the template.
        while let Some((path, outer)) = open.pop() {
            parts = close(path, outer, parts);
        }
        Ok(Self { parts })
    }

    /// Applies the template to `object` and writes the result.
    ///
    /// # Errors
    /// If the template cannot be applied to the object, or `out` cannot be written.
    pub fn write(&self, object: &Value, out: &mut dyn Write) -> Result<(), Error> {
        write(&self.parts, object, &mut Budget::default(), out)
    }

    /// Returns the fields that the template looks at or prints.
    pub(in crate::kubernetes::kube::view) fn fields(&self) -> Fields {
        let mut fields = Fields::default();
        add_needs(&self.parts, &Needs::default(), &mut fields);
        fields
    }
}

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

fn close(path: Path, mut outer: Vec<Part>, inner: Vec<Part>) -> Vec<Part> {
    outer.push(Part::Each(path, inner));
    outer
}

/// Returns the rest of `action` if it begins with `word`.
fn word<'a>(action: &'a str, word: &str) -> Option<&'a str> {
    let rest = action.strip_prefix(word)?;
    (!rest.starts_with(|c: char| c == '_' || c.is_alphanumeric())).then_some(rest)
}

fn write(
    parts: &[Part],
    object: &Value,
    budget: &mut Budget,
    out: &mut dyn Write,
) -> Result<(), Error> {
    for part in parts {
        match part {
            Part::Text(text) => out.write_all(text.as_bytes())?,
            Part::Values(path) => {
                let values = path.find(object, budget)?;
                for (at, value) in values.into_iter().enumerate() {
                    if at > 0 {
                        out.write_all(b" ")?;
                    }
                    out.write_all(shown(value).as_bytes())?;
                }
            }
            Part::Each(path, inner) => {
                for value in path.find(object, budget)? {
                    write(inner, value, budget, out)?;
                }
            }
        }
    }
    Ok(())
}

/// Formats a value: scalars as plain text, everything else as JSON.
pub(in crate::kubernetes::kube::view) fn shown(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Number(number) => match number.as_f64() {
            Some(float) if number.is_f64() => number::float(float),
            _ => number.to_string(),
        },
        other => json::compact(other),
    }
}
