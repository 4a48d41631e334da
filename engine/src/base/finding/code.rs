//! Converts codes to and from text, and decides which damage matters for which purpose.

use std::{fmt, str::FromStr};

use serde::{Serialize, Serializer};

use super::{
    catalogue::{Code, Entry},
    consequence::Consequence,
};

/// The text is not the code of any finding.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown finding code {0:?}")]
pub struct UnknownCode(pub String);

/// The purpose for which a database is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Purpose {
    /// Reading its records.
    Reading,
    /// Starting a server on it, or writing a file that a server starts on.
    Serving,
}

impl Entry {
    /// Says in a few words what a finding of this kind means for the data, for each severity if
    /// that matters.
    pub fn describe_consequences(&self) -> String {
        let in_words = |consequences: &[Consequence]| {
            Vec::from_iter(consequences.iter().map(ToString::to_string)).join(", and ")
        };
        if let [first, rest @ ..] = self.consequences
            && rest.iter().all(|other| other == first)
        {
            return in_words(first);
        }
        let by_severity = self.severities.iter().zip(self.consequences);
        let by_severity =
            by_severity.map(|(severity, it)| format!("{} ({severity})", in_words(it)));
        Vec::from_iter(by_severity).join("; ")
    }
}

impl Code {
    /// Whether damage of this kind prevents the database from being used for `purpose`.
    ///
    /// Almost all damage does. A wrong meta header does not: servers find the meta by its content
    /// and overwrite the header, and only bbolt's checks refuse it. A damaged freelist matters only
    /// to a server: reading needs no freelist, but bbolt panics on a damaged one.
    pub fn hinders(self, purpose: Purpose) -> bool {
        match self {
            Code::MetaHeader => false,
            Code::Freelist => purpose == Purpose::Serving,
            _ => true,
        }
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl FromStr for Code {
    type Err = UnknownCode;

    fn from_str(text: &str) -> Result<Self, UnknownCode> {
        let found = Code::ALL.binary_search_by(|code| code.as_str().cmp(text)).ok();
        found
            .and_then(|index| Code::ALL.get(index).copied())
            .ok_or_else(|| UnknownCode(text.to_owned()))
    }
}

impl Serialize for Code {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::finding::{Consequence, Severity};

    #[test]
    fn codes_are_ordered_by_their_words_and_read_back() {
        assert!(Code::ALL.is_sorted_by(|one, other| one.as_str() < other.as_str()));
        assert!(Code::ALL.is_sorted());
        for code in Code::ALL {
            assert_eq!(code.as_str().parse(), Ok(*code));
            assert_eq!(serde_json::to_string(code).unwrap(), format!("\"{code}\""));
        }
        assert_eq!("Alarm".parse::<Code>(), Err(UnknownCode("Alarm".to_owned())));
    }

    #[test]
    fn each_entry_is_plain_text_in_whole_sentences() {
        for code in Code::ALL {
            let entry = code.entry();
            for text in [entry.summary, entry.meaning, entry.advice] {
                assert!(text.ends_with('.') && !text.contains("  "), "{code}: {text}");
                assert!(!text.contains(['\n', '`']) && !text.contains("--"), "{code}: {text}");
            }
            assert!(entry.severities.is_sorted(), "{code}");
            for (severity, consequences) in entry.severities.iter().zip(entry.consequences) {
                let is_harmless = *consequences == [Consequence::Harmless];
                assert!(is_harmless || *severity != Severity::Note, "{code}");
                assert!(!is_harmless || *severity != Severity::Damage, "{code}");
            }
        }
    }
}
