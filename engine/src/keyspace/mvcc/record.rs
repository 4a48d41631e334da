//! Decodes the records of the bucket `key`.

use super::Error;
use crate::{
    base::finding::Place,
    formats::{bolt::Item, pb::wire::KeyValueRef},
    keyspace::schema::{RecordError, RecordKey, bucket},
};

/// A change of a key. Borrows from the file.
#[derive(Clone, Copy, Debug)]
pub struct Record<'a> {
    /// The revision, and whether this is a deletion.
    pub key: RecordKey,
    /// The message. For a deletion, only its key is set.
    pub kv: KeyValueRef<'a>,
}

impl<'a> Record<'a> {
    /// Decodes an element of bucket `key`.
    ///
    /// # Errors
    /// If its key is not a revision, or its value is not a `KeyValue`.
    pub fn decode(item: &Item<'a>) -> Result<Self, Error> {
        Self::parse(item).map_err(|error| Error::Record { place: place(item), error })
    }

    /// Like [`Record::decode`], but the error does not say where the record is.
    #[inline(always)]
    pub(super) fn parse(item: &Item<'a>) -> Result<Self, RecordError> {
        if item.is_bucket() {
            return Err(RecordError::Bucket);
        }
        let key = RecordKey::parse(item.key)?;
        let kv = KeyValueRef::decode(item.value).map_err(|error| RecordError::Message {
            message: "mvccpb.KeyValue",
            reason: error.to_string(),
        })?;
        Ok(Self { key, kv })
    }

    /// Decodes only the key of an element of bucket `key`.
    ///
    /// # Errors
    /// If it is not a revision.
    #[inline]
    pub fn key_of(item: &Item<'_>) -> Result<RecordKey, Error> {
        RecordKey::parse(item.key)
            .map_err(|error| Error::Record { place: place(item), error: error.into() })
    }
}

/// Returns the place of `item` for a finding or an error: its revision, or else its raw key.
pub(super) fn place(item: &Item<'_>) -> Place {
    match RecordKey::parse(item.key) {
        Ok(key) => Place::Revision { main: key.revision.main, sub: key.revision.sub },
        Err(_) => Place::Record { bucket: bucket::KEY, key: item.key.to_vec() },
    }
}
