//! Rewrites the messages of findings for people, without bbolt's panics, long lists and whole
//! checksums.

use super::{Code, Finding, Place, counted};

/// The number of keys or leases that a list in a short message shows.
const MAX_LISTED: usize = 3;

impl Finding {
    /// Returns the message for a reader who does not know bbolt. For a page with an invalid header,
    /// `message` has bbolt's own text, such as "assertion failed", which looks like a crash of the
    /// program that prints it. Returns `None` for all other findings.
    pub fn plain_message(&self) -> Option<String> {
        match (self.code, &self.place) {
            (Code::PageId, Place::Page(page)) => Some(format!("page {page} of the db is damaged")),
            (Code::PageType, Place::Page(page)) => {
                Some(format!("page {page} of the db has the wrong page type"))
            }
            _ => None,
        }
    }

    /// Like [`Finding::plain_message`], but every list has at most three keys or leases, and every
    /// checksum only its first digits. The number of keys always precedes such a list.
    pub fn short_message(&self) -> String {
        let message = with_short_lease_lists(&with_short_key_lists(&self.message_for_people()));
        Vec::from_iter(message.split(' ').map(short_checksum)).join(" ")
    }

    /// Returns the [`Finding::plain_message`] if there is one, and otherwise the ordinary message.
    pub(crate) fn message_for_people(&self) -> String {
        self.plain_message().unwrap_or_else(|| self.message.clone())
    }
}

/// Cuts each list of keys in parentheses: `5 keys (a b c d e)` becomes `5 keys (a b c …)`.
fn with_short_key_lists(message: &str) -> String {
    let mut short = String::new();
    let mut rest = message;
    while let Some((before, after)) = rest.split_once(" (") {
        short += before;
        short += " (";
        rest = after;
        if (before.ends_with(" keys") || before.ends_with(" keys differ"))
            && let Some(end) = after.find(')')
            && let Some((cut, _)) = after[..end].match_indices(' ').nth(MAX_LISTED - 1)
        {
            short += &after[..cut];
            short += " …";
            rest = &after[end..];
        }
    }
    short + rest
}

/// Cuts each list of the form `lease 1, lease 2, …`, and says how many more leases there are. A
/// colon ends a list.
fn with_short_lease_lists(message: &str) -> String {
    let items = Vec::from_iter(message.split(", "));
    let is_lease = |item: &str| item.starts_with("lease ");

    let mut short = Vec::new();
    for run in items.chunk_by(|item, next| is_lease(item) && is_lease(next) && !item.contains(':'))
    {
        short.extend(run.iter().take(MAX_LISTED).map(ToString::to_string));
        if let Some(others @ [.., last]) = run.get(MAX_LISTED..) {
            let rest_of_sentence = last.find(':').map_or("", |colon| &last[colon..]);
            let count = counted(others.len() as u64, "more lease", "more leases");
            short.push(format!("and {count}{rest_of_sentence}"));
        }
    }
    short.join(", ")
}

/// Abbreviates `word` if it is a SHA-256 checksum, and keeps any punctuation after it.
fn short_checksum(word: &str) -> String {
    const SHA256_DIGITS: usize = 64;
    const SHOWN_DIGITS: usize = 8;

    let digits = word.trim_end_matches([',', '.']);
    if digits.len() == SHA256_DIGITS && digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        format!("{}…{}", &word[..SHOWN_DIGITS], &word[SHA256_DIGITS..])
    } else {
        word.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_message_keeps_the_counts_and_all_other_parentheses() {
        let short =
            |message: &str| Finding::note(Code::Digest, Place::File, message).short_message();
        assert_eq!(
            short("9 keys (a b c d and 5 more): lost (see the WAL of n1), and 3 keys (e f g)"),
            "9 keys (a b c …): lost (see the WAL of n1), and 3 keys (e f g)"
        );
        assert_eq!(
            short("user a, lease 1, lease 2, lease 3, lease 4, lease 5: lost, as are more"),
            "user a, lease 1, lease 2, lease 3, and 2 more leases: lost, as are more"
        );
        assert_eq!(short(&format!("stores {}, but", "ab".repeat(32))), "stores abababab…, but");
    }
}
