//! Compiles a search pattern, and rules out the values that it cannot match.

use memchr::memmem;
use regex::bytes::{Regex, RegexBuilder};
use regex_syntax::{ParserBuilder, hir::Hir};

use super::{encoded, loose, packed::Packing, pasted};
use crate::kubernetes::kube::is_compressed;
use crate::kubernetes::kube::{Stored, field_names};

/// In protobuf, the kind of a core object ends within so many bytes.
const KIND_BYTES: usize = 20;
const MAX_PATTERN_BYTES: usize = 64 << 10;
/// A class such as `\w` takes kilobytes before the crate `regex` applies its own limit.
const MAX_CLASSES: usize = 256;
/// A longer pattern is not loosened, because that can make it sixty times as long.
const MAX_LOOSENED_BYTES: usize = 8 << 10;
const SPLIT_ADVICE: &str = "split it into several searches";

/// Regular expressions, one on each line. As in grep, `^` and `$` match at each line.
#[derive(Clone, Debug)]
pub(crate) struct Pattern {
    /// The pattern as the user wrote it.
    pub(super) exact: Regex,
    /// The pattern for fields as kubectl prints them. `None` if no line looks like one.
    pub(super) pasted: Option<Regex>,
    /// A wider pattern for the stored bytes, before they are decoded. `None` if it would be too
    /// large, so that every value is decoded.
    loose: Option<Regex>,
    /// Whether it looks like an integer or a time, or like a part of one.
    pub(super) spells_number: bool,
    /// Whether it can match what protobuf does not store as text: a number, a time, or the name of
    /// a field.
    needs_decoding: bool,
}

impl Pattern {
    /// Compiles the lines of `text` as alternatives. With `is_fixed`, they are literal strings.
    ///
    /// # Errors
    /// If `text` is not a regular expression, or too large. The message does not repeat it, because
    /// it may be a password.
    pub fn new(text: &str, is_fixed: bool, ignores_case: bool) -> Result<Self, String> {
        if text.len() > MAX_PATTERN_BYTES {
            return Err(format!(
                "the pattern is longer than {} KiB: {SPLIT_ADVICE}",
                MAX_PATTERN_BYTES >> 10
            ));
        }
        if !is_fixed && count_classes(text) > MAX_CLASSES {
            return Err(format!(
                "the pattern has more than {MAX_CLASSES} character classes: {SPLIT_ADVICE}"
            ));
        }

        // A blank line in a list would match everything.
        let mut lines = Vec::from_iter(text.split(['\n', '\r']).filter(|it| !it.trim().is_empty()));
        lines.extend(lines.is_empty().then_some(text));
        let parse = |line: &str| match is_fixed {
            true => parse(&regex::escape(line), ignores_case),
            false => parse(line, ignores_case),
        };
        let hir = Hir::alternation(lines.iter().copied().map(parse).collect::<Result<_, _>>()?);
        let exact = compile(&lines, is_fixed, ignores_case)?;

        // The indentation may be the operand of a repetition, so a line is kept whole if it is
        // invalid without it.
        let trim = |line| {
            pasted::trim_line(line)
                .map(|trimmed| if parse(trimmed).is_ok() { trimmed } else { line })
        };
        let pasted_lines = Vec::from_iter(lines.iter().copied().filter_map(trim));
        let pasted = (!pasted_lines.is_empty())
            .then(|| compile(&pasted_lines, is_fixed, ignores_case))
            .transpose()?;

        let spells_number = loose::spells_number(&hir);
        let mut words = field_names().iter().chain(&["apiVersion", "kind", "true", "false"]);
        let needs_decoding = spells_number || words.any(|word| exact.is_match(word.as_bytes()));
        let loose = (text.len() <= MAX_LOOSENED_BYTES).then(|| loose::loosened(&hir).to_string());
        let loose = loose.and_then(|loose| Regex::new(&loose).ok());
        Ok(Self { exact, pasted, loose, spells_number, needs_decoding })
    }

    /// Tests the stored bytes without decoding them. Returns false only if a search would find
    /// nothing, and would not report any part as unsearched.
    pub fn may_match(&self, key: &[u8], value: &[u8]) -> bool {
        let has = |bytes, word: &str| memmem::find(bytes, word.as_bytes()).is_some();
        // Only Secrets and ConfigMaps have fields with arbitrary bytes.
        let is_opaque = match Stored::of(value) {
            Stored::Encrypted(_) | Stored::Cbor(_) => true,
            Stored::Protobuf(_) | Stored::Json(_) if self.pasted.is_some() => true,
            Stored::Protobuf(message) => {
                let head = message.get(..KIND_BYTES).unwrap_or(message);
                self.needs_decoding || has(head, "Secret") || has(head, "ConfigMap")
            }
            Stored::Json(_) => has(value, "\"Secret\"") || has(value, "\"binaryData\""),
            Stored::Other(_) => Packing::of(value).is_some() || is_compressed(value),
        };
        // The slowest test comes first, because it hides the wait for the memory.
        is_opaque
            || encoded::has_any(value)
            || self.loose.as_ref().is_none_or(|loose| loose.is_match(value))
            || self.exact.is_match(key)
    }
}

/// Parses one line of the pattern. The error gives the reason without quoting the line.
fn parse(line: &str, ignores_case: bool) -> Result<Hir, String> {
    let mut parser = ParserBuilder::new();
    parser.utf8(false).multi_line(true).crlf(true).case_insensitive(ignores_case);
    parser.build().parse(line).map_err(|error| {
        let reason = match error {
            regex_syntax::Error::Parse(error) => error.kind().to_string(),
            regex_syntax::Error::Translate(error) => error.kind().to_string(),
            other => other.to_string(),
        };
        format!("the pattern is not a valid regular expression: {reason}; escape the special character with a backslash, or search for a fixed string")
    })
}

/// Compiles `lines`, each of which is valid alone, into one expression that matches any of them.
fn compile(lines: &[&str], is_fixed: bool, ignores_case: bool) -> Result<Regex, String> {
    let part = |line: &&str| match lines.len() {
        _ if is_fixed => regex::escape(line),
        1 => (*line).to_owned(),
        _ => format!("(?:{line})"),
    };
    let mut builder = RegexBuilder::new(&Vec::from_iter(lines.iter().map(part)).join("|"));
    builder.multi_line(true).crlf(true).case_insensitive(ignores_case);
    builder.build().map_err(|error| match error {
        regex::Error::CompiledTooBig(limit) => {
            format!(
                "the pattern compiles to more than {} MiB: use fewer repetitions, or {SPLIT_ADVICE}",
                limit >> 20
            )
        }
        _ => format!("the pattern lines cannot be combined into one expression: {SPLIT_ADVICE}"),
    })
}

/// Estimates the number of character classes by counting brackets, and escapes such as `\w` and
/// `\pL`.
fn count_classes(text: &str) -> usize {
    let (mut bytes, mut count) = (text.bytes(), 0);
    while let Some(byte) = bytes.next() {
        let is_named = byte == b'\\' && bytes.next().is_some_and(|it| b"dDpPsSwW".contains(&it));
        count += usize::from(is_named || byte == b'[');
    }
    count
}
