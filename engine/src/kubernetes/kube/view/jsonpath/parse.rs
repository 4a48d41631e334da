//! Parses a path into steps.
//!
//! The functions for the parts of a path append to `steps`, and most return the text that remains.

use serde_json::Value;

use super::{
    super::Error,
    quoted::{find_unquoted, unquote},
};

/// Steps that lead from one value to others.
#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::kubernetes::kube::view) struct Path {
    pub(super) steps: Vec<Step>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Step {
    /// A text, number or boolean in the path itself.
    Literal(Value),
    /// The field with this name.
    Field(String),
    /// All fields or items.
    Wildcard,
    /// Everything below, at any depth.
    Descendants,
    /// A range of items.
    Items(Range),
    /// The results of all these paths.
    Union(Vec<Path>),
    /// The items for which the comparison is true, or, without a comparison, for which the path
    /// selects something.
    Filter(Path, Option<(Comparison, Path)>),
}

/// `[start:end:step]`. A negative index counts from the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Range {
    pub(super) start: i64,
    /// `None` for all following items.
    pub(super) end: Option<i64>,
    pub(super) step: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Path {
    /// Parses a single path, such as `.spec.nodeName`. The braces and the first dot are optional.
    pub(in crate::kubernetes::kube::view) fn parse_relaxed(text: &str) -> Result<Self, Error> {
        let text = text.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')).unwrap_or(text);
        let dot = if text.starts_with(['.', '[', '@', '$']) { "" } else { "." };
        Self::parse(&format!("{dot}{text}"))
    }

    /// Parses the text between braces.
    pub(super) fn parse(text: &str) -> Result<Self, Error> {
        let mut steps = Vec::new();
        let mut rest = text;
        while let Some(first) = rest.chars().next() {
            let after = &rest[first.len_utf8()..];
            rest = match first {
                // These refer to the current object, with which every path begins.
                ' ' | '@' | '$' => after,
                '.' if after.starts_with('.') => {
                    if steps.last() == Some(&Step::Descendants) {
                        return Err(syntax_error(text, "a second `..`"));
                    }
                    steps.push(Step::Descendants);
                    let after = &after[1..];
                    match after.starts_with(is_word_char) {
                        true => parse_field(after, &mut steps),
                        false => after,
                    }
                }
                '.' => parse_field(after, &mut steps),
                '[' if after.starts_with("?(") => parse_filter(&after[2..], &mut steps)?,
                '[' => parse_brackets(after, &mut steps)?,
                '"' | '\'' => {
                    let (value, after) = unquote(rest)?;
                    steps.push(Step::Literal(value.into()));
                    after
                }
                '+' | '-' | '0'..='9' => parse_number(rest, &mut steps)?,
                // kubectl rejects a first field without a dot, but the meaning is clear.
                _ if is_word_char(first) && steps.is_empty() => parse_word(rest, &mut steps),
                _ => return Err(syntax_error(rest, "an unexpected character")),
            };
        }
        Ok(Self { steps })
    }
}

fn is_word_char(c: char) -> bool {
    c == '_' || c.is_alphanumeric()
}

/// Returns whether a character ends a name, unless a backslash precedes it.
fn ends_name(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\r' | '\n' | '.' | ',' | '[' | ']' | '$' | '@' | '{' | '}')
}

/// Parses the name of a field, or `*`. A backslash escapes the next character.
fn parse_field<'a>(text: &'a str, steps: &mut Vec<Step>) -> &'a str {
    let mut name = String::new();
    let mut chars = text.char_indices();
    let mut end = text.len();
    while let Some((index, c)) = chars.next() {
        if c == '\\' {
            name.extend(chars.next().map(|(_, escaped)| escaped));
        } else if ends_name(c) {
            end = index;
            break;
        } else {
            name.push(c);
        }
    }
    steps.push(if name == "*" { Step::Wildcard } else { Step::Field(name) });
    &text[end..]
}

/// Parses a number literal. `text` must begin with a sign or a digit.
fn parse_number<'a>(text: &'a str, steps: &mut Vec<Step>) -> Result<&'a str, Error> {
    let digits = text[1..].find(|c: char| c != '.' && !c.is_ascii_digit());
    let (number, rest) = text.split_at(digits.map_or(text.len(), |end| end + 1));
    let whole = number.parse::<i64>().map(Value::from);
    let value = whole.or_else(|_| number.parse::<f64>().map(Value::from));
    let value = value.map_err(|_| syntax_error(number, "an invalid number"))?;
    steps.push(Step::Literal(value));
    Ok(rest)
}

/// Parses a boolean, or a field without a dot.
fn parse_word<'a>(text: &'a str, steps: &mut Vec<Step>) -> &'a str {
    let (word, rest) = text.split_at(text.find(ends_name).unwrap_or(text.len()));
    match word.parse::<bool>() {
        Ok(value) => steps.push(Step::Literal(value.into())),
        Err(_) => return parse_field(text, steps),
    }
    rest
}

/// Parses an index, a slice, a quoted name, or several of them separated by commas.
fn parse_brackets<'a>(text: &'a str, steps: &mut Vec<Step>) -> Result<&'a str, Error> {
    let Some((inside, rest)) = text.split_once(']') else {
        return Err(syntax_error(text, "`[` without `]`"));
    };
    if inside.contains(',') {
        let paths = inside.split(',').map(|subscript| {
            let mut steps = Vec::new();
            parse_subscript(subscript.trim_matches(' '), &mut steps)?;
            Ok(Path { steps })
        });
        steps.push(Step::Union(paths.collect::<Result<_, Error>>()?));
    } else {
        parse_subscript(inside, steps)?;
    }
    Ok(rest)
}

/// Parses one entry between brackets: a quoted name, `*`, an index, or `start:end:step`.
fn parse_subscript(text: &str, steps: &mut Vec<Step>) -> Result<(), Error> {
    let quoted = text.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\''));
    if let Some(name) = quoted.filter(|name| !name.contains('\'')) {
        // As in kubectl, a dot in the name separates fields unless it is escaped.
        steps.extend(Path::parse(&format!(".{name}"))?.steps);
        return Ok(());
    }

    let invalid = || syntax_error(text, "an invalid index");
    let index = |text: &str| text.parse::<i64>().map_err(|_| invalid());
    let mut parts = if text == "*" { ":" } else { text }.split(':');
    let (start, end, step) = (parts.next().unwrap_or_default(), parts.next(), parts.next());
    if parts.next().is_some() {
        return Err(invalid());
    }

    let range = Range {
        start: if start.is_empty() { 0 } else { index(start)? },
        end: match end {
            // A single index. Nothing follows -1, which is the last item.
            None if start.is_empty() => Some(1),
            None => Some(index(start)?.saturating_add(1)).filter(|end| *end != 0),
            Some("") => None,
            Some(end) => Some(index(end)?),
        },
        step: match step {
            None | Some("") => 1,
            Some(step) => step.parse().ok().filter(|step| *step > 0).ok_or_else(invalid)?,
        },
    };
    steps.push(Step::Items(range));
    Ok(())
}

/// Parses `@.path`, or `@.path == value`, up to `)]`.
fn parse_filter<'a>(text: &'a str, steps: &mut Vec<Step>) -> Result<&'a str, Error> {
    let end = find_unquoted(text, ')');
    let parts = end.and_then(|end| Some((&text[..end], text[end..].strip_prefix(")]")?)));
    let Some((inside, rest)) = parts else {
        return Err(syntax_error(text, "`[?(` without `)]`"));
    };

    let is_operator_char = |c| matches!(c, '!' | '<' | '>' | '=');
    let Some(operator_start) = inside.find(is_operator_char) else {
        steps.push(Step::Filter(Path::parse(inside)?, None));
        return Ok(rest);
    };
    let (left, right) = inside.split_at(operator_start);
    let (operator, right) =
        right.split_at(right.find(|c| !is_operator_char(c)).unwrap_or(right.len()));
    let comparison = match operator {
        "==" => Comparison::Equal,
        "!=" => Comparison::NotEqual,
        "<" => Comparison::Less,
        "<=" => Comparison::LessOrEqual,
        ">" => Comparison::Greater,
        ">=" => Comparison::GreaterOrEqual,
        _ => return Err(syntax_error(operator, "an invalid comparison")),
    };
    steps.push(Step::Filter(Path::parse(left)?, Some((comparison, Path::parse(right)?))));
    Ok(rest)
}

pub(super) fn syntax_error(rest: &str, found: &'static str) -> Error {
    Error::Path { found, rest: rest.to_owned() }
}
