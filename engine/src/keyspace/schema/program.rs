//! Determines whether a bbolt file belongs to etcd or to another program.

use std::fmt;

use prost::Message as _;

use super::{RecordKey, SETTINGS, bucket, meta};
use crate::{
    formats::bolt::{Bucket, Db, Item},
    formats::pb::{etcdserverpb::AlarmMember, leasepb::Lease},
};

/// Maximum number of top-level buckets to examine. etcd has ten.
const MAX_BUCKETS: usize = 4096;
/// Maximum number of elements to examine in a bucket.
const MAX_ELEMENTS: usize = 64;
/// This many buckets with etcd's names are not a coincidence, even if they are empty or unreadable.
const CONCLUSIVE_BUCKETS: usize = 3;
/// Maximum number of bucket names to keep for messages.
const MAX_SHOWN_NAMES: usize = 4;
/// Maximum length of such a name in bytes.
const MAX_NAME_BYTES: usize = 64;

/// The program that a bbolt file belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Program {
    /// The file is etcd's, although it may be damaged.
    Etcd,
    /// The program is unknown, because there are no buckets. A server leaves such a file if it is
    /// killed before its first commit.
    Unknown,
    /// The file belongs to another program.
    Other(NotEtcd),
}

/// A description of a bbolt file that is not etcd's.
#[derive(Clone, Debug, Default, PartialEq, Eq, thiserror::Error)]
pub struct NotEtcd {
    /// Names of its first buckets, truncated to 64 bytes. Empty if the file has no buckets.
    pub buckets: Vec<Vec<u8>>,
    /// Whether there are more buckets.
    pub more: bool,
}

impl fmt::Display for NotEtcd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.buckets.is_empty() {
            return f.write_str("a bbolt file without buckets: it contains no etcd data");
        }
        let names: Vec<String> =
            self.buckets.iter().map(|name| format!("\"{}\"", name.escape_ascii())).collect();
        let plural = if names.len() > 1 { "s" } else { "" };
        let more = if self.more { " and more" } else { "" };
        write!(
            f,
            "a bbolt file of another application: it contains the bucket{plural} {}{more}",
            names.join(", ")
        )
    }
}

/// The content of a bucket with one of etcd's names.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Content {
    /// etcd's records.
    Etcd,
    /// Nothing, or nothing readable.
    Unreadable,
    /// Something else.
    Foreign,
}

/// Determines which program `db` belongs to, from the content of its buckets.
///
/// No other code makes this decision. A damaged file counts as etcd's unless all of its top-level
/// buckets are readable and belong to another program.
pub fn program(db: &Db<'_>) -> Program {
    let (mut unreadable, mut foreign, mut damaged, mut has_plain_value) =
        (0, Vec::new(), false, false);
    for item in db.root().items().take(MAX_BUCKETS) {
        let Ok(item) = item else {
            damaged = true;
            break;
        };
        let name = bucket::find(item.key).map(|known| known.name);
        let content = match name {
            // bbolt does not allow plain values among the top-level buckets, so this page belongs
            // to another bucket.
            _ if !item.is_bucket() => {
                has_plain_value = true;
                continue;
            }
            Some(name) => classify_bucket(db, name, &item),
            None => Content::Foreign,
        };
        match content {
            Content::Etcd => return Program::Etcd,
            Content::Unreadable => unreadable += 1,
            Content::Foreign => foreign.push(item.key),
        }
    }

    if damaged
        || unreadable >= CONCLUSIVE_BUCKETS
        || (unreadable > 0 || has_plain_value) && foreign.is_empty()
    {
        return Program::Etcd;
    }
    if foreign.is_empty() {
        return Program::Unknown;
    }

    let truncate = |name: &&[u8]| name.get(..MAX_NAME_BYTES).unwrap_or(name).to_vec();
    let buckets = foreign.iter().take(MAX_SHOWN_NAMES).map(truncate).collect();
    Program::Other(NotEtcd { buckets, more: foreign.len() > MAX_SHOWN_NAMES })
}

/// Classifies a bucket by its first elements. Its name proves little, because etcd's bucket names
/// are common words that other programs use too.
fn classify_bucket(db: &Db<'_>, name: &str, item: &Item<'_>) -> Content {
    let Ok(found) = Bucket::from_item(*db, item) else { return Content::Unreadable };
    let mut elements = found.items().take(MAX_ELEMENTS).peekable();
    if !matches!(elements.peek(), Some(Ok(_))) {
        return Content::Unreadable;
    }
    if elements.flatten().any(|element| !element.is_bucket() && is_etcd_record(name, &element)) {
        Content::Etcd
    } else {
        Content::Foreign
    }
}

/// Whether `element` is a record that only etcd writes into this bucket.
fn is_etcd_record(name: &str, element: &Item<'_>) -> bool {
    let Item { key, value, .. } = element;
    match name {
        bucket::KEY => RecordKey::parse(key).is_ok(),
        // Other programs that use raft also store a term.
        _ if bucket::find(name).is_some_and(|known| known.has_settings) => {
            SETTINGS.iter().any(|known| known.as_bytes() == *key && *known != meta::TERM)
        }
        bucket::MEMBERS => value.starts_with(b"{\"id\":"),
        bucket::LEASE => {
            Lease::decode(*value).is_ok_and(|lease| lease.id != 0 && lease.id.to_be_bytes() == *key)
        }
        bucket::ALARM => AlarmMember::decode(*key).is_ok_and(|alarm| alarm.member_id != 0),
        // No other program uses these names.
        bucket::AUTH_ROLES | bucket::AUTH_USERS | bucket::MEMBERS_REMOVED => true,
        _ => false,
    }
}
