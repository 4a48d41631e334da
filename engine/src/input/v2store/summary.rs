//! Summarises the keys of the v2 API.

use crate::base::finding::{Code, Exemption, Finding, Place, counted};

/// The size of a v2 store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// Number of keys with a value.
    pub keys: u64,
    /// Number of directories.
    pub directories: u64,
    /// Number of users and roles of the v2 API.
    pub auth: u64,
    /// Number of requests in the log after the snapfile that try to change the store, including
    /// refused ones.
    pub requests: u64,
}

impl Summary {
    /// Describes the content of the store in words, such as "2 keys and 1 directory". Returns
    /// `None` if it contains no data of users.
    pub fn content(&self) -> Option<String> {
        let parts = [
            (self.keys, "key", "keys"),
            (self.directories, "directory", "directories"),
            (self.auth, "user or role", "users and roles"),
        ];
        let mut phrases: Vec<String> = parts
            .into_iter()
            .filter(|(count, ..)| *count > 0)
            .map(|(count, singular, plural)| counted(count, singular, plural))
            .collect();
        let last = phrases.pop()?;
        Some(if phrases.is_empty() { last } else { format!("{} and {last}", phrases.join(", ")) })
    }

    /// Returns a warning if the store has data of users, or the log has requests that try to change
    /// it.
    pub fn finding(&self) -> Option<Finding> {
        let verb = match (self.keys, self.directories, self.auth) {
            (1, 0, 0) | (0, 1, 0) | (0, 0, 1) => "is",
            _ => "are",
        };
        let message = match self.content() {
            Some(content) => format!(
                "{content} from the v2 API {verb} in the raft snapshot and the WAL, not in the db. Snapshots and restores omit this data, and etcd 3.6 will not start with this data dir. Use export-v2 to list the v2 data"
            ),
            None if self.requests > 0 => format!(
                "the v2 store is empty, but the WAL has {} to the v2 API. As a result, etcd 3.6 will not start with this data dir",
                counted(self.requests, "request", "requests")
            ),
            None => return None,
        };
        let finding = Finding::warning(Code::V2Data, Place::File, message);
        Some(finding.exempt_if(self.content().is_none(), Exemption::NoV2Data))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn said(keys: u64, directories: u64, auth: u64, requests: u64) -> String {
        let summary = Summary { keys, directories, auth, requests };
        let message = summary.finding().map(|finding| finding.message).unwrap_or_default();
        message.split('.').next().unwrap_or_default().to_owned()
    }

    #[test]
    fn content_is_counted_in_words() {
        let where_they_are = "from the v2 API are in the raft snapshot and the WAL, not in the db";
        assert_eq!(
            said(1, 0, 0, 0),
            "1 key from the v2 API is in the raft snapshot and the WAL, not in the db"
        );
        assert_eq!(said(1, 1, 0, 0), format!("1 key and 1 directory {where_they_are}"));
        assert_eq!(
            said(3, 1, 2, 9),
            format!("3 keys, 1 directory and 2 users and roles {where_they_are}")
        );
        assert_eq!(said(0, 2, 0, 0), format!("2 directories {where_they_are}"));
        assert_eq!(
            said(0, 0, 0, 1),
            "the v2 store is empty, but the WAL has 1 request to the v2 API"
        );
        assert_eq!(said(0, 0, 0, 0), "");
    }
}
