//! A line whose label stays apart from its text until it is printed.

use std::fmt;

/// A line such as `warning: TEXT`.
pub struct Message {
    label: String,
    text: String,
}

impl Message {
    pub fn new(label: impl fmt::Display, text: String) -> Self {
        Self { label: label.to_string(), text }
    }

    pub fn note(text: String) -> Self {
        Self::new("note", text)
    }

    pub fn warning(text: String) -> Self {
        Self::new("warning", text)
    }

    /// Formats the line. The name of an `input` goes between the label and the text.
    pub fn line(&self, input: Option<&str>) -> String {
        let Self { label, text } = self;
        match input {
            Some(input) => format!("{label}: {input}: {text}"),
            None => format!("{label}: {text}"),
        }
    }
}
