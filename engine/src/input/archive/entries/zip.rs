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
    let failed = |error| match error {
        ZipError::Io(error) => walk.failed(&place.name, error),
        other => walk.failed(&place.name, io::Error::other(other)),
    };
    walk.has_entries.set(true);
    let Ok(mut archive) = ZipArchive::new(input).map_err(failed) else { return Ok(false) };
    let mut has_kept = false;
    for number in (0..archive.len()).take_while(|_| !walk.is_over()) {
        let Ok(stored) = archive.by_index_raw(number).map_err(failed) else { continue };
        // Windows PowerShell separates names by backslashes.
        let name: Vec<u8> = stored
            .name_raw()
            .iter()
            .map(|byte| if *byte == b'\\' { b'/' } else { *byte })
            .collect();
        let is_file = stored.is_file();
        drop(stored);
        match archive.by_index(number) {
            _ if !is_file => {}
            Ok(file) => has_kept |= walk.entry(file, (place, &name), true, visit)?,
            Err(error @ (ZipError::Io(_) | ZipError::InvalidArchive(_))) => failed(error),
            Err(error) => {
                let name = names::joined(&place.name, &name);
                walk.closed.replace(Some(Error::Closed { name, why: error.to_string() }));
            }
        }
    }
    Ok(has_kept)
}
