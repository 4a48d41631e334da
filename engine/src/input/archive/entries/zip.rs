//! The entries of a zip archive.

use std::io::{self, Read, Seek};

use zip::{ZipArchive, result::ZipError};

use crate::input::archive::{
    Error, names,
    walk::{Place, Visit, Walk},
};

/// Visits each file, and returns whether the visitor has kept one.
pub(in crate::input::archive) fn zip(
    walk: &Walk<'_>,
    input: impl Read + Seek,
    place: &Place,
    visit: &mut Visit<'_>,
) -> Result<bool, Error> {
    let record_error = |error| match error {
        ZipError::Io(error) => walk.record_error(&place.name, error),
        other => walk.record_error(&place.name, io::Error::other(other)),
    };
    walk.has_entries.set(true);
    let Ok(mut archive) = ZipArchive::new(input).map_err(record_error) else { return Ok(false) };

    let mut has_kept = false;
    for index in (0..archive.len()).take_while(|_| !walk.is_stopped()) {
        let Ok(raw_entry) = archive.by_index_raw(index).map_err(record_error) else { continue };
        // Windows PowerShell separates names by backslashes.
        let name: Vec<u8> = raw_entry
            .name_raw()
            .iter()
            .map(|byte| if *byte == b'\\' { b'/' } else { *byte })
            .collect();
        let is_file = raw_entry.is_file();
        drop(raw_entry);

        match archive.by_index(index) {
            _ if !is_file => {}
            Ok(file) => has_kept |= walk.visit_entry(file, (place, &name), true, visit)?,
            Err(error @ (ZipError::Io(_) | ZipError::InvalidArchive(_))) => record_error(error),
            Err(error) => {
                let name = names::join_entry(&place.name, &name);
                walk.open_error.replace(Some(Error::Closed { name, why: error.to_string() }));
            }
        }
    }
    Ok(has_kept)
}
