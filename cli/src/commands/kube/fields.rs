//! Formats changed fields of objects as text.

use etcdsnap_engine::{
    internal::kube::changes::LEFT_OUT,
    kube::changes::{Author, FieldChange, Owned, Shown},
};
use serde_json::Value;

use super::Context;
use crate::{
    args::kube,
    commands::diff::Signs,
    output::{self, visible},
};

/// Maximum number of fields per change in text output. JSON has all of them.
const MAX_FIELDS: usize = 100;
/// Maximum number of lines to show of a value.
const MAX_LINES: usize = 20;
/// Maximum number of characters to show of a line.
const MAX_WIDTH: usize = 300;

/// Converts the arguments to the engine's options.
pub fn display_options(args: kube::Shown) -> Shown {
    let mut shown = Shown::default();
    (shown.all_fields, shown.secrets) = (args.all_fields, args.show_secrets);
    shown
}

/// With `--verbose`, lists the fields that are not shown.
pub fn say_hidden_fields(context: &Context, args: kube::Shown) {
    if !args.all_fields && output::is_verbose() {
        context.warn(&format!(
            "note: these fields are hidden: {LEFT_OUT}; use --all-fields to show them"
        ));
    }
}

/// Formats the name of a client, with the subresource if it wrote one.
pub fn client(author: &Author) -> String {
    let manager = visible(author.manager.as_bytes());
    match author.subresource.as_str() {
        "" => manager,
        subresource => format!("{manager} ({})", visible(subresource.as_bytes())),
    }
}

/// Formats the fields that a client last wrote, with `indent` before each line.
pub fn owned_fields(owned: &Owned, indent: &str) -> String {
    let time = match owned.author.time.as_str() {
        "" => "an unknown time".to_owned(),
        time => visible(time.as_bytes()),
    };
    current_values(&format!("{} at {time}", client(&owned.author)), &owned.fields, indent)
}

/// Formats the present values of `fields` below a `title`.
pub fn current_values(title: &str, fields: &[FieldChange], indent: &str) -> String {
    let line = |field: &FieldChange| {
        let present = field.after.as_ref().map(value).unwrap_or_default();
        format!("{indent}    {}: {present}\n", path(field))
    };
    let lines: String = fields.iter().take(MAX_FIELDS).map(line).collect();
    let text = format!("{indent}{title}:\n{lines}");
    match fields.len().saturating_sub(MAX_FIELDS) {
        0 => text,
        more => text + &format!("{indent}    and {more} more fields; use -w json to list them\n"),
    }
}

/// Formats a line for each field, with `indent` before it. `more` is the number of further changed
/// fields that are not in `fields`.
pub fn lines(fields: &[FieldChange], more: u64, indent: &str, signs: &Signs) -> String {
    let mut text: String =
        fields.iter().take(MAX_FIELDS).map(|field| line(field, indent, signs)).collect();
    let more = fields.len().saturating_sub(MAX_FIELDS) as u64 + more;
    if more > 0 {
        text += &format!("{indent}and {more} more fields; -w json lists them\n");
    }
    text
}

/// Formats one added, removed or changed field. A changed text with several lines is shown as a
/// diff.
fn line(field: &FieldChange, indent: &str, signs: &Signs) -> String {
    let path = path(field);
    match (&field.before, &field.after) {
        (Some(Value::String(before)), Some(Value::String(after)))
            if before.contains('\n') || after.contains('\n') =>
        {
            format!("{indent}{path}:\n{}", changed_lines(before, after, indent, signs))
        }
        (Some(before), Some(after)) => {
            format!("{indent}{path}: {} → {}\n", value(before), value(after))
        }
        (None, Some(after)) => format!("{indent}{} {path}: {}\n", signs.added, value(after)),
        (Some(before), None) => format!("{indent}{} {path}: {}\n", signs.removed, value(before)),
        (None, None) => String::new(),
    }
}

/// Formats three pairs for each field, in etcdutl's `fields` format.
pub fn pairs(fields: &[FieldChange]) -> String {
    let value_or_empty = |side: &Option<Value>| side.as_ref().map(value).unwrap_or_default();
    let pairs = |field: &FieldChange| {
        output::fields(&[
            ("Field", path(field)),
            ("Before", value_or_empty(&field.before)),
            ("After", value_or_empty(&field.after)),
        ])
    };
    fields.iter().map(pairs).collect()
}

/// Formats a value on one line.
fn value(value: &Value) -> String {
    let text = match value {
        Value::String(text) if !text.is_empty() && !text.contains(char::is_control) => text.clone(),
        other => other.to_string(),
    };
    truncate(&visible(text.as_bytes()))
}

/// Formats the path of a field. Shortens a long path in the middle.
fn path(field: &FieldChange) -> String {
    let path = visible(field.path.as_bytes());
    let count = path.chars().count();
    if count <= MAX_WIDTH {
        return path;
    }
    let start: String = path.chars().take(MAX_WIDTH / 2).collect();
    let end: String = path.chars().skip(count - MAX_WIDTH / 2).collect();
    format!("{start}…{end}")
}

/// Truncates a long line.
fn truncate(line: &str) -> String {
    match line.char_indices().nth(MAX_WIDTH) {
        Some((end, _)) => {
            let start = line.get(..end).unwrap_or_default();
            format!("{start}… ({} characters)", line.chars().count())
        }
        None => line.to_owned(),
    }
}

/// Formats all lines from the first to the last difference, the old ones before the new ones.
fn changed_lines(before: &str, after: &str, indent: &str, signs: &Signs) -> String {
    let (old, new): (Vec<_>, Vec<_>) = (before.lines().collect(), after.lines().collect());
    let common_prefix = old.iter().zip(&new).take_while(|(old, new)| old == new).count();
    let (old, new) = (
        old.get(common_prefix..).unwrap_or_default(),
        new.get(common_prefix..).unwrap_or_default(),
    );
    let common_suffix =
        old.iter().rev().zip(new.iter().rev()).take_while(|(old, new)| old == new).count();

    let mut text = String::new();
    for (sign, lines) in [(&signs.removed, old), (&signs.added, new)] {
        let changed = lines.get(..lines.len() - common_suffix).unwrap_or_default();
        for line in changed.iter().take(MAX_LINES) {
            text += &format!("{indent}  {sign} {}\n", truncate(&visible(line.as_bytes())));
        }
        if changed.len() > MAX_LINES {
            text += &format!("{indent}  {sign} and {} more lines\n", changed.len() - MAX_LINES);
        }
    }
    text
}
