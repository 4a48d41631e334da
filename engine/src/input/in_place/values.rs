//! Gets the values of records, whether or not they come from an outline.

use std::{borrow::Cow, io, iter::successors, ops::Range};

use super::StillCompressedDb;
use crate::{
    base::os::FlattenedError,
    base::progress::{Progress, Silent},
    formats::pb::wire::KeyValueRef,
    input::{archive, container::Window},
    keyspace::mvcc::{
        Error, ValueEncoding,
        abridged::{self, Value},
    },
};

/// About how many bytes of values a caller keeps in memory. Each batch can cost a pass over the
/// file.
const BATCH_BYTES: usize = 96 << 20;
/// The size of a batch if reading it costs no more than its values.
const SMALL_BATCH_BYTES: usize = 64 << 10;
/// About how many bytes a caller needs for a record besides its value.
const RECORD_BYTES: usize = 400;

/// Turns the field `value` of records into their values. In an outline, that field is a *locator*:
/// the place of the value in the snapshot. Other records already have their values, and may be
/// mixed with these.
#[derive(Clone, Copy, Default)]
pub(crate) struct ValueReader<'o> {
    /// The compressed snapshot, and the database of its outline.
    outlined: Option<(&'o StillCompressedDb, &'o [u8])>,
    /// The whole snapshot, if the caller has decompressed it meanwhile.
    unpacked: Option<&'o [u8]>,
}

impl<'o> ValueReader<'o> {
    /// Creates a reader for the records in `database`, which may be that of an `outline`.
    pub fn new(outline: Option<&'o StillCompressedDb>, database: &'o [u8]) -> Self {
        Self { outlined: outline.map(|outline| (outline, database)), unpacked: None }
    }

    /// Takes the values from the decompressed snapshot, if there is one. The caller must check
    /// afterwards that its bytes could be read.
    pub fn with_unpacked(self, unpacked: Option<&'o [u8]>) -> Self {
        Self { unpacked, ..self }
    }

    /// Whether reading values costs more than reading their records.
    pub fn are_compressed(self) -> bool {
        self.outlined.is_some() && self.unpacked.is_none()
    }

    /// The bytes of a batch for a caller that only copies the values, and may stop early.
    pub fn copy_batch_bytes(self) -> usize {
        let is_spooled = self.outlined.is_some_and(|(it, _)| it.value_spool.is_started());
        if is_spooled { SMALL_BATCH_BYTES } else { self.batch_bytes() }
    }

    fn batch_bytes(self) -> usize {
        if self.are_compressed() { BATCH_BYTES } else { SMALL_BATCH_BYTES }
    }

    /// Decodes `field` as a locator if it lies in the outline, and otherwise takes it as the value.
    /// Only its address decides, so no value that a client writes can pass for a locator.
    fn value<'f>(self, field: &'f [u8]) -> Value<'f>
    where
        'o: 'f,
    {
        let value = match self.outlined {
            Some((_, database)) if database.as_ptr_range().contains(&field.as_ptr()) => {
                ValueEncoding::Locator.decode(field)
            }
            _ => Value::Bytes(field),
        };

        let (Value::Located(locator), Some(unpacked)) = (&value, self.unpacked) else {
            return value;
        };
        let place = locator.place.start as usize..locator.place.end as usize;
        unpacked.get(place).map_or(value, Value::Bytes)
    }

    /// The length of a value in bytes. This reads nothing.
    pub fn len_bytes(self, field: &[u8]) -> usize {
        self.value(field).len_bytes()
    }

    /// Divides `items` into batches for [`ValueReader::map`]. The caller keeps about `kept_bytes`
    /// of each item's value. No item is taken before its batch is requested.
    pub fn batches<I, E>(
        self,
        items: impl Iterator<Item = Result<I, E>>,
        kept_bytes: impl Fn(&I) -> usize,
    ) -> impl Iterator<Item = Result<Vec<I>, E>> {
        let mut items = items.peekable();
        std::iter::from_fn(move || {
            items.peek()?;
            Some(take_batch(&mut items, self.batch_bytes(), &kept_bytes))
        })
    }

    /// Calls `each` with every item and the value for its `field`. The results have the order of
    /// `items`.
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
        let Some((snapshot, _)) = self.outlined else {
            let mut results = Vec::with_capacity(items.len());
            for item in items {
                progress.go_on()?;
                results.push(each(item, field(item)));
            }
            return Ok(results);
        };

        // A value that is already in memory gets an empty range, and is handled with the first
        // chunk.
        let places = items.iter().map(|item| match self.value(field(item)) {
            Value::Located(locator) => locator.place,
            Value::Bytes(_) => 0..0,
        });
        visit_places(snapshot, &Vec::from_iter(places), |index, window| {
            progress.go_on().map_err(io::Error::other)?;
            let item = &items[index];
            Ok(match self.value(field(item)) {
                Value::Located(locator) => {
                    window.get(&locator.place)?.map(|value| each(item, &value))
                }
                Value::Bytes(value) => Some(each(item, value)),
            })
        })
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
    pub fn get<'f>(self, field: &'f [u8]) -> Result<Cow<'f, [u8]>, Error>
    where
        'o: 'f,
    {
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
        let Some((snapshot, _)) = self.outlined else { return Ok(record.to_vec()) };
        abridged::expand(record, |place| {
            let values = visit_places(snapshot, std::slice::from_ref(place), |_, window| {
                Ok(window.get(place)?.map(|value| value.to_vec()))
            });
            Ok(values?.concat())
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

/// Takes items until they have about `most_bytes`. The caller keeps `kept_bytes` of each value.
pub(crate) fn take_batch<I, E>(
    items: impl Iterator<Item = Result<I, E>>,
    most_bytes: usize,
    kept_bytes: impl Fn(&I) -> usize,
) -> Result<Vec<I>, E> {
    let (mut batch, mut bytes) = (Vec::new(), 0);
    for item in items {
        let item = item?;
        bytes += RECORD_BYTES + kept_bytes(&item);
        batch.push(item);
        if bytes >= most_bytes {
            break;
        }
    }
    Ok(batch)
}

/// Calls `each` with the number of each of these `places`, and the chunk in which it begins.
fn visit_places<T: Send>(
    snapshot: &StillCompressedDb,
    places: &[Range<u64>],
    each: impl Fn(usize, &Window<'_>) -> io::Result<Option<T>> + Sync,
) -> Result<Vec<T>, Error> {
    let StillCompressedDb { container, temp_file_policy, value_spool, .. } = snapshot;
    let needs_chunks = places.iter().any(|place| !place.is_empty());
    let spool = needs_chunks.then(|| value_spool.for_read(container, temp_file_policy, places));
    let offsets = places.iter().map(|place| place.start);
    to_value_result(container.visit(offsets, spool.flatten().as_deref(), each))
}

/// Converts the result of a visit of the chunks. `None` means that a chunk is damaged.
fn to_value_result<T>(results: io::Result<Option<T>>) -> Result<T, Error> {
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
