//! Determines the width and colours of standard output and standard error.

use std::{
    io::{IsTerminal, stderr, stdout},
    os::fd::AsFd,
};

use etcdsnap_engine::finding::Severity;

use super::visible;

/// Escapes control characters in text for people. It does so in a file or pipe too, because a pager
/// or `grep` passes them on to the terminal, and because standard error may be a terminal when
/// standard output is not.
pub fn escape(text: &str) -> String {
    visible(text.as_bytes())
}

/// Returns the width of standard output in columns, or `None` if it is unlimited, as in a pipe. An
/// exported `COLUMNS` always takes precedence.
pub fn columns() -> Option<usize> {
    columns_of(stdout())
}

/// Like [`columns`], for standard error.
pub fn error_columns() -> Option<usize> {
    columns_of(stderr())
}

fn columns_of(stream: impl IsTerminal + AsFd) -> Option<usize> {
    let from_variable = std::env::var("COLUMNS").ok().and_then(|text| text.parse().ok());
    from_variable
        .or_else(|| {
            let size = rustix::termios::tcgetwinsize(&stream).ok().filter(|_| stream.is_terminal());
            size.map(|size| usize::from(size.ws_col))
        })
        .filter(|columns| *columns > 0)
}

/// Returns whether to use colours: only on a terminal that supports them, and not if `NO_COLOR` is
/// set. Source: <https://no-color.org>.
fn has_colours(stream: &impl IsTerminal) -> bool {
    let is_set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    let dumb = std::env::var("TERM").is_ok_and(|term| term == "dumb");
    stream.is_terminal() && !is_set("NO_COLOR") && !dumb
}

/// The meaning of a word, which determines its colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tone {
    /// Everything is fine.
    Good,
    /// Something needs attention.
    Uneasy,
    /// Something is damaged or lost.
    Bad,
    /// Neutral.
    Plain,
}

impl From<Severity> for Tone {
    fn from(severity: Severity) -> Self {
        match severity {
            Severity::Damage => Tone::Bad,
            Severity::Warning => Tone::Uneasy,
            Severity::Note => Tone::Plain,
        }
    }
}

/// Formats `text` in the colour of `tone`, for standard output.
pub fn coloured(text: &str, tone: Tone) -> String {
    in_colour(text, tone, has_colours(&stdout()))
}

/// Like [`coloured`], for standard error.
pub fn error_coloured(text: &str, tone: Tone) -> String {
    in_colour(text, tone, has_colours(&stderr()))
}

/// Surrounds `text` with the ANSI codes for green, yellow or bold red, if `has_colours` is set.
fn in_colour(text: &str, tone: Tone, has_colours: bool) -> String {
    let code = match tone {
        Tone::Good => "32",
        Tone::Uneasy => "33",
        Tone::Bad => "31;1",
        Tone::Plain => return text.to_owned(),
    };
    if has_colours { format!("\x1b[{code}m{text}\x1b[0m") } else { text.to_owned() }
}
