//! Plain words for the findings whose message copies a panic of bbolt.

use super::{Code, Finding, Place};

impl Finding {
    /// The message for a reader who does not know bbolt. For a page with an invalid header, `message` has bbolt's own text, such as
    /// "assertion failed", which looks like a crash of the program that prints it. Returns `None` for all other findings.
    pub fn plain_message(&self) -> Option<String> {
        match (self.code, &self.place) {
            (Code::PageId, Place::Page(page)) => Some(format!("page {page} of the db is damaged")),
            (Code::PageType, Place::Page(page)) => {
                Some(format!("page {page} of the db has the wrong page type"))
            }
            _ => None,
        }
    }

    pub(crate) fn message_for_people(&self) -> String {
        self.plain_message().unwrap_or_else(|| self.message.clone())
    }
}
