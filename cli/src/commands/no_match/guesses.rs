//! Finds the key or prefix that a user may have meant, in one pass over all keys.

use std::{io, ops::Range};

use etcdsnap_engine::{
    internal::kube::view::Resources,
    jobs::{Sink, keys::Which},
    kube::ObjectKey,
};

/// The prefix under which an API server stores its objects by default.
pub(super) const REGISTRY: &str = "/registry";

/// The lengths of the typed names in which a typing error is looked for.
const TYPO_CHECK_LENGTHS: Range<usize> = 3..64;
/// The length of the shortest text that is searched for inside keys.
const MIN_SUBSTRING_LEN: usize = 3;

/// The way in which the typed text differs from an existing key or prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    /// The text does not differ, so the answer is empty for another reason.
    Exists,
    /// The text was typed as a key, but is a prefix.
    IsPrefix,
    /// The text uses the syntax of a glob or a regular expression.
    Wildcard,
    /// The text has missing or extra slashes.
    Slash,
    /// The text names a resource or an object as kubectl does.
    KubernetesName,
    /// The text has a typing error, or the wrong case.
    Spelling,
    /// The text is only the end or the middle of a key.
    Part,
    /// No key is similar, and only the beginning of the text exists.
    Parent,
}

/// A test for the keys that fit one guess.
enum Pattern {
    Key(String),
    Prefix(String),
    /// The objects of a resource. Each of the names is their namespace or their own name.
    Objects {
        group: String,
        plural: String,
        names: Vec<String>,
    },
    /// The keys whose leading path components are each similar to those of the text.
    Misspelt(String),
    /// The keys that contain the text.
    Part(String),
}

impl Pattern {
    /// Returns the length of the prefix of `key` to suggest, or `None` if the key does not match.
    fn matched_len(&self, key: &[u8]) -> Option<usize> {
        match self {
            Self::Key(text) => (key == text.as_bytes()).then_some(key.len()),
            Self::Prefix(text) => key.starts_with(text.as_bytes()).then_some(text.len()),
            Self::Objects { group, plural, names } => {
                let object = ObjectKey::parse(REGISTRY, key)?;
                if object.group != group || object.resource != plural {
                    return None;
                }
                let name_start = key.len() - object.name.len();
                match names.as_slice() {
                    [] if object.namespace.is_empty() => Some(name_start),
                    [] => name_start.checked_sub(object.namespace.len() + 1),
                    [namespace] if namespace == object.namespace => Some(name_start),
                    [name] if name == object.name => Some(key.len()),
                    [namespace, name] if namespace == object.namespace && name == object.name => {
                        Some(key.len())
                    }
                    _ => None,
                }
            }
            Self::Misspelt(text) => {
                let mut parts = str::from_utf8(key).ok()?.split_inclusive('/');
                let mut len = 0;
                for typed in text.split('/') {
                    len += parts
                        .next()
                        .filter(|part| is_similar(typed, part.trim_end_matches('/')))?
                        .len();
                }
                Some(len)
            }
            Self::Part(text) => {
                str::from_utf8(key).ok()?.contains(text.as_str()).then_some(key.len())
            }
        }
    }
}

/// Returns whether two names differ at most by their case or by one typing error.
pub(super) fn is_similar(typed: &str, name: &str) -> bool {
    let is_comparable =
        TYPO_CHECK_LENGTHS.contains(&typed.len()) && typed.len().abs_diff(name.len()) <= 1;
    typed.eq_ignore_ascii_case(name) || (is_comparable && strsim::osa_distance(typed, name) == 1)
}

/// A key or prefix that exists.
pub(super) struct Existing {
    pub(super) reason: Reason,
    pub(super) which: Which,
    /// The number of keys that fit the guess.
    pub(super) count: u64,
}

/// One interpretation of the typed text, and what the scan has found for it so far.
struct Guess {
    reason: Reason,
    pattern: Pattern,
    found: Option<Existing>,
}

/// The interpretations of the typed text, with the most likely one first.
pub(super) struct Guesses(Vec<Guess>);

impl Guesses {
    /// Lists the interpretations of `typed`, which the user gave as a key or as a prefix.
    pub(super) fn new(typed: &str, is_prefix: bool) -> Self {
        let mut guesses = Vec::new();
        let mut add = |reason, pattern| guesses.push(Guess { reason, pattern, found: None });
        if is_prefix {
            add(Reason::Exists, Pattern::Prefix(typed.to_owned()));
        } else {
            add(Reason::Exists, Pattern::Key(typed.to_owned()));
            add(Reason::IsPrefix, Pattern::Prefix(typed.to_owned()));
        }

        // The stem is the literal text before the first wildcard.
        let unanchored = typed.trim_start_matches('^').trim_end_matches('$').replace(".*", "*");
        let stem = unanchored.split(['*', '?', '[']).next().unwrap_or_default();
        if stem != typed && (!stem.is_empty() || unanchored == "*") {
            add(Reason::Wildcard, Pattern::Prefix(stem.to_owned()));
        }

        let parts = Vec::from_iter(stem.split('/').filter(|part| !part.is_empty()));
        let normalized = parts.join("/");
        if !normalized.is_empty() {
            let slash = if stem.ends_with('/') { "/" } else { "" };
            for text in [format!("/{normalized}"), normalized.clone()] {
                let prefix = Pattern::Prefix(format!("{text}{slash}"));
                let key = Pattern::Key(text);
                for pattern in if is_prefix { [prefix, key] } else { [key, prefix] } {
                    add(Reason::Slash, pattern);
                }
            }
            if let Some(pattern) = objects_pattern(&parts) {
                add(Reason::KubernetesName, pattern);
            }
            add(Reason::Spelling, Pattern::Misspelt(stem.trim_end_matches('/').to_owned()));
        }

        let part = unanchored.trim_matches('*');
        if part.len() >= MIN_SUBSTRING_LEN {
            add(Reason::Part, Pattern::Part(part.to_owned()));
        }

        // The name in TYPE/NAME may be wrong too, so try the type alone.
        if let Some(pattern) = parts.get(..1).and_then(objects_pattern) {
            add(Reason::KubernetesName, pattern);
        }

        for (slash_index, _) in stem.rmatch_indices('/') {
            add(Reason::Parent, Pattern::Prefix(stem[..=slash_index].to_owned()));
        }
        add(Reason::Parent, Pattern::Prefix(String::new()));
        Self(guesses)
    }

    /// Returns the most likely guess that exists, or `None` if there are no keys.
    pub(super) fn best(self) -> Option<Existing> {
        self.0.into_iter().find_map(|guess| guess.found)
    }
}

/// Reads the `parts` of a key as a resource in one of kubectl's spellings, followed by names.
fn objects_pattern(parts: &[&str]) -> Option<Pattern> {
    let (resource, names) = parts.trim_prefix(&["registry"]).split_first()?;
    let resources = Resources::default();
    let resource = resources.named(resource).ok()?.resource;
    Some(Pattern::Objects {
        group: resource.group.to_string(),
        plural: resource.plural.to_string(),
        names: names.iter().map(ToString::to_string).collect(),
    })
}

impl Sink<Vec<u8>> for Guesses {
    fn push(&mut self, key: Vec<u8>) -> io::Result<()> {
        for Guess { reason, pattern, found } in &mut self.0 {
            if let Some(found) = found {
                found.count += u64::from(match &found.which {
                    Which::Prefix(prefix) => key.starts_with(prefix),
                    Which::Key(_) => pattern.matched_len(&key).is_some(),
                });
                // This guess has a match, so the less likely ones need not be tested.
                break;
            }
            if let Some(len) = pattern.matched_len(&key) {
                let which = match len < key.len() || matches!(pattern, Pattern::Prefix(_)) {
                    true => Which::Prefix(key[..len].to_vec()),
                    false => Which::Key(key),
                };
                *found = Some(Existing { reason: *reason, which, count: 1 });
                break;
            }
        }
        Ok(())
    }
}
