//! Gives records of a db other values before its WAL is applied. The file does not change.

use super::Error;
use crate::{
    base::{limits::Limits, source::Source},
    keyspace::schema::{Store, bucket},
    keyspace::snapshot::Image,
};

/// Keys in the bucket `key`, each with a new value of the same length.
pub(crate) type RecordCorrections = Vec<(Vec<u8>, Vec<u8>)>;

/// Overwrites the values of the given records in a copy of `db_file` in memory. Skips a record that
/// the db lacks, or that has another length.
pub(super) fn correct_records_before_replay(
    db_file: Source,
    replacements: &RecordCorrections,
) -> Result<Source, Error> {
    if replacements.is_empty() {
        return Ok(db_file);
    }

    let store = Store::new(Image::of_member(db_file.bytes()).db(Limits::default())?);
    let mut in_place_overwrites = Vec::new();
    if let Some(records) = store.bucket(bucket::KEY)? {
        for (key, new_value) in replacements {
            if let Some(old_value) = records.get(key)?
                && old_value.len() == new_value.len()
                && let Some(file_offset) = offset_in_file(old_value, db_file.bytes())
            {
                in_place_overwrites.push((file_offset as u64, new_value.as_slice()));
            }
        }
    }

    let file_len = db_file.len() as u64;
    db_file.overlaid(file_len, &in_place_overwrites).map_err(Error::Apply)
}

/// Returns where `slice_of_file` begins in `file`, from which it must be borrowed.
fn offset_in_file(slice_of_file: &[u8], file: &[u8]) -> Option<usize> {
    slice_of_file.as_ptr().addr().checked_sub(file.as_ptr().addr())
}
