//! Encodes and decodes revisions, which are the keys of the bucket `key`.

use std::fmt;

use crate::base::raw::Raw;

/// The length of an encoded revision in bytes. It consists of the main revision, `_` and the sub
/// revision, and both numbers are big-endian.
pub const REVISION_LEN: usize = 17;
/// The byte after the revision in the key of a deletion.
pub const TOMBSTONE: u8 = b't';
const SEPARATOR: u8 = b'_';
const SEPARATOR_OFFSET: usize = 8;
const SUB_OFFSET: usize = 9;

/// A revision: `main` counts write transactions, `sub` counts the changes within a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Revision {
    /// Number of the write transaction. The first one of a store is 2.
    pub main: i64,
    /// Number of the change within the transaction, from 0.
    pub sub: i64,
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.main, self.sub)
    }
}

/// A key of bucket `key`: a revision, and whether the record is a deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RecordKey {
    /// The revision.
    pub revision: Revision,
    /// Whether the record is a deletion.
    pub tombstone: bool,
}

/// Why bytes are not a valid key of bucket `key`. etcd 3.6 and later refuses the same keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyError {
    /// The length is neither 17 nor 18 bytes.
    #[error("{0} bytes, expected 17 or 18")]
    Length(usize),
    /// The byte between main and sub is not `_`.
    #[error("separator {0:#04x}, expected 0x5f")]
    Separator(u8),
    /// Main or sub is negative.
    #[error("negative revision {0}")]
    Negative(Revision),
    /// The 18th byte is not `t`.
    #[error("mark {0:#04x}, expected 0x74")]
    Mark(u8),
}

impl Revision {
    /// Encodes this revision as 17 bytes.
    pub fn encode(self) -> [u8; REVISION_LEN] {
        let mut bytes = [0; REVISION_LEN];
        let (main, rest) = bytes.split_at_mut(SEPARATOR_OFFSET);
        main.copy_from_slice(&self.main.to_be_bytes());
        if let Some((separator, sub)) = rest.split_first_mut() {
            *separator = SEPARATOR;
            sub.copy_from_slice(&self.sub.to_be_bytes());
        }
        bytes
    }
}

impl RecordKey {
    /// Encodes this key as 17 or 18 bytes.
    pub fn encode(self) -> Vec<u8> {
        self.with_bytes(<[u8]>::to_vec)
    }

    /// Passes the encoded key to `read`, without allocating.
    pub(crate) fn with_bytes<T>(self, read: impl FnOnce(&[u8]) -> T) -> T {
        let mut bytes = [TOMBSTONE; REVISION_LEN + 1];
        bytes[..REVISION_LEN].copy_from_slice(&self.revision.encode());
        read(&bytes[..REVISION_LEN + usize::from(self.tombstone)])
    }

    /// Decodes a key of bucket `key`.
    ///
    /// # Errors
    /// If etcd does not write such a key.
    #[inline]
    pub fn parse(key: &[u8]) -> Result<RecordKey, KeyError> {
        let tombstone = match key.get(REVISION_LEN..) {
            Some([]) => false,
            Some([TOMBSTONE]) => true,
            Some([mark]) => return Err(KeyError::Mark(*mark)),
            _ => return Err(KeyError::Length(key.len())),
        };

        let raw = Raw::new(key);
        let field =
            |offset| raw.u64_be(offset).map(u64::cast_signed).ok_or(KeyError::Length(key.len()));
        let revision = Revision { main: field(0)?, sub: field(SUB_OFFSET)? };

        match key.get(SEPARATOR_OFFSET) {
            Some(&SEPARATOR) => {}
            other => return Err(KeyError::Separator(other.copied().unwrap_or_default())),
        }
        if revision.main < 0 || revision.sub < 0 {
            return Err(KeyError::Negative(revision));
        }
        Ok(RecordKey { revision, tombstone })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_write_and_a_deletion_decode_as_servers_write_them() {
        let put = b"\0\0\0\0\0\0\0\x02_\0\0\0\0\0\0\0\0";
        let expected = RecordKey { revision: Revision { main: 2, sub: 0 }, tombstone: false };
        assert_eq!(RecordKey::parse(put), Ok(expected));
        assert_eq!(expected.revision.encode(), *put);
        let delete = b"\0\0\0\0\0\0\0\x08_\0\0\0\0\0\0\0\x01t";
        let expected = RecordKey { revision: Revision { main: 8, sub: 1 }, tombstone: true };
        assert_eq!(RecordKey::parse(delete), Ok(expected));
        assert_eq!(expected.encode(), delete);
    }

    #[test]
    fn keys_that_no_server_writes_are_refused_by_kind() {
        assert_eq!(RecordKey::parse(b"short"), Err(KeyError::Length(5)));
        assert_eq!(
            RecordKey::parse(b"\0\0\0\0\0\0\0\x02-\0\0\0\0\0\0\0\0"),
            Err(KeyError::Separator(b'-'))
        );
        assert_eq!(
            RecordKey::parse(b"\0\0\0\0\0\0\0\x02_\0\0\0\0\0\0\0\0x"),
            Err(KeyError::Mark(b'x'))
        );
        let negative = Revision { main: -1, sub: 0 };
        assert_eq!(RecordKey::parse(&negative.encode()), Err(KeyError::Negative(negative)));
    }
}
