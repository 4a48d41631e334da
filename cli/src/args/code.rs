//! Parses what `explain` is asked, and suggests similar codes for an unknown one.

use std::{
    ffi::OsStr,
    path::{Path, PathBuf},
};

use clap::{
    Arg, Command, Error,
    builder::{PossibleValue, TypedValueParser},
    error::{ContextKind, ContextValue, ErrorKind},
};
use etcdsnap_engine::finding::Code;
use strsim::levenshtein;

/// Maximum number of suggestions.
const MAX_SUGGESTIONS: usize = 5;
/// Longer words are not compared with codes.
const MAX_CODE_LEN: usize = 64;

/// What `explain` is asked about.
#[derive(Clone, Debug)]
pub enum Question {
    /// A finding.
    Code(Code),
    /// An error, or lines of a log.
    Text(String),
    /// The log in a file.
    File(PathBuf),
    /// The log on standard input.
    Log,
}

/// Parses the argument of `explain`. A code may have the brackets in which it follows a finding.
/// Anything that is neither a path nor a misspelt code is text.
#[derive(Clone, Copy, Debug)]
pub struct QuestionParser;

impl TypedValueParser for QuestionParser {
    type Value = Question;

    fn parse_ref(
        &self,
        command: &Command,
        _: Option<&Arg>,
        value: &OsStr,
    ) -> Result<Question, Error> {
        let text = value.to_string_lossy();
        let word = text.trim_matches(['[', ']', ' ']).to_ascii_lowercase();
        match word.parse() {
            Ok(code) => Ok(Question::Code(code)),
            Err(_) if text == "-" => Ok(Question::Log),
            Err(_) if Path::new(value).exists() || looks_like_path(&text) => {
                Ok(Question::File(value.into()))
            }
            Err(_) if !looks_like_code(&text, &word) => Ok(Question::Text(text.into_owned())),
            Err(_) => Err(unknown_code_error(command, &text, &word)),
        }
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        let value = |code: &Code| PossibleValue::new(code.as_str()).help(code.entry().summary);
        Some(Box::new(Code::ALL.iter().map(value)))
    }
}

/// Whether `text` is probably the path of a missing file. Such a path must be reported, and not be
/// searched for known messages.
fn looks_like_path(text: &str) -> bool {
    !text.contains(char::is_whitespace)
        && !text.contains(':')
        && (text.contains('/') || text.ends_with(".log"))
}

/// Whether `text` is probably a misspelt code. `word` is `text` in lower case, without brackets.
fn looks_like_code(text: &str, word: &str) -> bool {
    let has_code_alphabet =
        text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    has_code_alphabet || !word.contains(' ') && !similar_codes(word).is_empty()
}

/// Creates clap's error for the unknown code `text`, with the codes that are similar to `word`.
fn unknown_code_error(command: &Command, text: &str, word: &str) -> Error {
    let mut error = Error::new(ErrorKind::InvalidValue).with_cmd(command);
    error.insert(ContextKind::InvalidArg, ContextValue::String("[CODE|TEXT|FILE]".to_owned()));
    error.insert(ContextKind::InvalidValue, ContextValue::String(text.to_owned()));
    let similar: Vec<String> =
        similar_codes(word).into_iter().map(|code| code.to_string()).collect();
    if !similar.is_empty() {
        error.insert(ContextKind::SuggestedValue, ContextValue::Strings(similar));
    }
    let tips = vec![
        "`etcdsnap explain` lists all codes".into(),
        "`etcdsnap doctor DATA-DIR` diagnoses a member".into(),
    ];
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
    error
}

/// Returns the codes that are similar to `word`, the most similar first.
fn similar_codes(word: &str) -> Vec<Code> {
    if word.is_empty() || word.len() > MAX_CODE_LEN {
        return Vec::new();
    }
    let max_distance = (word.chars().count() / 3).max(2);
    let mut similar: Vec<(usize, Code)> = Code::ALL
        .iter()
        .map(|code| (levenshtein(word, code.as_str()), *code))
        .filter(|(distance, code)| *distance <= max_distance || code.as_str().contains(word))
        .collect();
    similar.sort_unstable();
    similar.into_iter().take(MAX_SUGGESTIONS).map(|(_, code)| code).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_code_gets_suggestions() {
        assert_eq!(similar_codes("pageid").first(), Some(&Code::PageId));
        assert_eq!(similar_codes("multiple-reference").first(), Some(&Code::MultipleReferences));
        assert!(similar_codes("snapshot").contains(&Code::SnapshotNewer));
        assert_eq!(similar_codes("qqqqqqqqqqqq"), []);
        assert_eq!(similar_codes(&"a".repeat(1 << 20)), []);
    }
}
