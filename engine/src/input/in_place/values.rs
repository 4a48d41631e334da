//! Gets the values of records, whether or not they come from an outline.

use std::{borrow::Cow, io, iter::successors};

use super::StillCompressedDb;
use crate::{
    base::os::FlattenedError,
    base::progress::{Progress, Silent},
    formats::pb::wire::KeyValueRef,
    input::{archive, container::Container},
    keyspace::mvcc::{
        Error, ValueEncoding,
        abridged::{self, Value},
    },
};

/// About how many bytes of values a caller keeps in memory. Each batch can cost a pass over the file.
const BATCH_BYTES: usize = 96 << 20;
/// About how many bytes a caller needs for a record besides its value.
const RECORD_BYTES: usize = 400;

/// Turns the field `value` of records into their values. Records that are not from an outline already have theirs, and
/// may be mixed with the others.
#[derive(Clone, Copy, Default)]
pub(crate) struct ValueReader<'o> {
    /// The compressed snapshot, and the database of its outline.
    outlined: Option<(&'o Container, &'o [u8])>,
}

impl<'o> ValueReader<'o> {
    /// The values of the records in `database`, which may be that of an `outline`.
    pub fn new(outline: Option<&'o StillCompressedDb>, database: &'o [u8]) -> Self {
        Self { outlined: outline.map(|outline| (&outline.container, database)) }
    }

    /// Whether reading values costs more than reading their records.
    pub fn are_compressed(self) -> bool {
        self.outlined.is_some()
    }

    /// What `field` holds. This goes by the address, so no value that a client writes can pass for a locator.
    fn value(self, field: &[u8]) -> Value<'_> {
        match self.outlined {
            Some((_, database)) if database.as_ptr_range().contains(&field.as_ptr()) => {
                ValueEncoding::Locator.decode(field)
            }
            _ => Value::Bytes(field),
        }
    }

    /// The length of a value in bytes. This reads nothing.
    pub fn len_bytes(self, field: &[u8]) -> usize {
        self.value(field).len_bytes()
    }

    /// Divides `items` into batches for [`ValueReader::map`]. The caller keeps about `kept_bytes` of each item's value.
    /// No item is taken before its batch is requested.
    pub fn batches<I, E>(
        self,
        items: impl Iterator<Item = Result<I, E>>,
        kept_bytes: impl Fn(&I) -> usize,
    ) -> impl Iterator<Item = Result<Vec<I>, E>> {
        let most = if self.are_compressed() { BATCH_BYTES } else { 64 << 10 };
        let mut items = items.peekable();
        std::iter::from_fn(move || {
            items.peek()?;
            let mut bytes = 0;
            let batch = std::iter::from_fn(|| {
                if bytes >= most {
                    return None;
                }
                let item = items.next()?;
                bytes += RECORD_BYTES + item.as_ref().map_or(0, &kept_bytes);
                Some(item)
            });
            Some(batch.collect())
        })
    }

    /// Calls `each` with every item and the value for its `field`. The results have the order of `items`.
    ///
    /// # Errors
    /// If the compressed snapshot can no longer be read, or the work was interrupted.
    pub fn map<I: Sync, T: Send>(
        self,
        items: &[I],
        field: impl Fn(&I) -> &[u8] + Sync,
        progress: &dyn Progress,
        each: impl Fn(&I, &[u8]) -> T + Sync,
    ) -> Result<Vec<T>, Error> {
        let Some((container, _)) = self.outlined else {
            return Ok(items.iter().map(|item| each(item, field(item))).collect());
        };
        // Values that are in memory go with the first chunk.
        let offsets = items.iter().map(|item| match self.value(field(item)) {
            Value::Located(locator) => locator.place.start,
            Value::Bytes(_) => 0,
        });
        let results = container.visit(offsets, |at, window| {
            progress.go_on().map_err(io::Error::other)?;
            let item = &items[at];
            Ok(match self.value(field(item)) {
                Value::Located(it) => window.get(&it.place)?.map(|value| each(item, &value)),
                Value::Bytes(value) => Some(each(item, value)),
            })
        });
        visited(results)
    }

    /// Calls `each` with every one of `records`, completed with its value.
    ///
    /// # Errors
    /// Those of [`ValueReader::map`].
    pub fn map_records_with_values<T: Send>(
        self,
        records: &[KeyValueRef<'_>],
        progress: &dyn Progress,
        each: impl Fn(KeyValueRef<'_>) -> T + Sync,
    ) -> Result<Vec<T>, Error> {
        self.map(records, |kv| kv.value, progress, |kv, value| each(KeyValueRef { value, ..*kv }))
    }

    /// Returns one value. [`ValueReader::map`] is much faster for many.
    ///
    /// # Errors
    /// Those of [`ValueReader::map`].
    pub fn get(self, field: &[u8]) -> Result<Cow<'_, [u8]>, Error> {
        if let Value::Bytes(value) = self.value(field) {
            return Ok(value.into());
        }
        let mut values = self.map(&[field], |field| field, &Silent, |_, value| value.to_vec())?;
        Ok(values.pop().unwrap_or_default().into())
    }

    /// Completes an encoded `record` of the database, or a changed copy of one.
    ///
    /// # Errors
    /// Those of [`ValueReader::map`].
    pub fn record_with_value(self, record: &[u8]) -> Result<Vec<u8>, Error> {
        let Some((container, _)) = self.outlined else { return Ok(record.to_vec()) };
        abridged::expand(record, |place| {
            let values = container.visit([place.start].into_iter(), |_, window| {
                Ok(window.get(place)?.map(|value| value.to_vec()))
            });
            Ok(visited(values)?.concat())
        })
    }

    /// Encodes one record with its value.
    ///
    /// # Errors
    /// Those of [`ValueReader::map`].
    pub fn encode(self, kv: KeyValueRef<'_>) -> Result<Vec<u8>, Error> {
        Ok(KeyValueRef { value: &self.get(kv.value)?, ..kv }.encode())
    }
}

/// Explains why [`Container::visit`] has failed.
fn visited<T>(results: io::Result<Option<T>>) -> Result<T, Error> {
    match results.map_err(archive::Error::from) {
        Ok(Some(results)) => Ok(results),
        Ok(None) => Err(Error::Value { reason: "a chunk no longer matches its checksum".into() }),
        Err(archive::Error::Interrupted(interrupted)) => Err(interrupted.into()),
        Err(error) => {
            let causes = successors(Some(&error as &dyn std::error::Error), |it| it.source());
            let reason = Vec::from_iter(causes.map(ToString::to_string)).join(": ");
            Err(match archive::Error::fault_of(&error) {
                None => Error::Value { reason },
                fault => Error::ValueUnreadable(FlattenedError::new(reason, fault)),
            })
        }
    }
}
