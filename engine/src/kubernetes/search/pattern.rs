//! A pattern, and the values that it cannot match.

use memchr::memmem;
use regex::bytes::{Regex, RegexBuilder};
use regex_syntax::ParserBuilder;

use super::{encoded, loose, packed::Packing};
use crate::kubernetes::kube::{Stored, field_names};

/// In protobuf, the kind of a core object ends within so many bytes.
const KIND_BYTES: usize = 20;

/// A regular expression. As in grep, `^` and `$` match at each line.
#[derive(Clone, Debug)]
pub(crate) struct Pattern {
    pub(super) exact: Regex,
    /// For stored bytes. `None` if it would be too large, so that every value is decoded.
    loose: Option<Regex>,
    pub(super) spells_number: bool,
    /// Whether it can match what protobuf does not store as text: a number, a time, or the name of a field.
    needs_decoding: bool,
}

impl Pattern {
    /// # Errors
    /// If `text` is no regular expression, or too large. The reason does not repeat it, because it may be a password.
    pub fn new(text: &str, is_fixed: bool, ignores_case: bool) -> Result<Self, String> {
        let text = if is_fixed { regex::escape(text) } else { text.to_owned() };
        let mut parser = ParserBuilder::new();
        parser.utf8(false).multi_line(true).crlf(true).case_insensitive(ignores_case);
        let hir = parser.build().parse(&text).map_err(|error| match error {
            regex_syntax::Error::Parse(error) => error.kind().to_string(),
            regex_syntax::Error::Translate(error) => error.kind().to_string(),
            other => other.to_string(),
        })?;
        let mut builder = RegexBuilder::new(&text);
        builder.multi_line(true).crlf(true).case_insensitive(ignores_case);
        let exact = builder.build().map_err(|error| error.to_string())?;
        let spells_number = loose::spells_number(&hir);
        let mut words = field_names().iter().chain(&["apiVersion", "kind", "true", "false"]);
        let needs_decoding = spells_number || words.any(|word| exact.is_match(word.as_bytes()));
        let loose = Regex::new(&loose::loosened(&hir).to_string()).ok();
        Ok(Self { exact, loose, spells_number, needs_decoding })
    }

    /// False only if a search would find nothing, and leave nothing unopened.
    pub fn may_match(&self, key: &[u8], value: &[u8]) -> bool {
        let has = |bytes, word: &str| memmem::find(bytes, word.as_bytes()).is_some();
        // Only Secrets and ConfigMaps have fields with arbitrary bytes.
        let is_opaque = match Stored::of(value) {
            Stored::Encrypted(_) | Stored::Cbor(_) => true,
            Stored::Protobuf(message) => {
                let head = message.get(..KIND_BYTES).unwrap_or(message);
                self.needs_decoding || has(head, "Secret") || has(head, "ConfigMap")
            }
            Stored::Json(_) => has(value, "\"Secret\"") || has(value, "\"binaryData\""),
            Stored::Other(_) => Packing::of(value).is_some(),
        };
        // The slowest test comes first, because it hides the wait for the memory.
        is_opaque
            || encoded::has_any(value)
            || self.loose.as_ref().is_none_or(|loose| loose.is_match(value))
            || self.exact.is_match(key)
    }
}
