//! The entries of a zip archive.

use std::io::{self, BufRead, Read, Seek};

use zip::{ZipArchive, result::ZipError};

use crate::{
    base::raw::Raw,
    input::archive::{
        Error, names,
        walk::{BUFFER_BYTES, Place, Visit, Walk},
    },
};

/// The signature of the header before each entry.
const LOCAL_HEADER: [u8; 4] = *b"PK\x03\x04";
/// The signature of the central directory, which follows the last entry.
const DIRECTORY: [u8; 4] = *b"PK\x01\x02";
/// The length of a local header after its signature, without the name and the extra fields.
const HEADER_BYTES: usize = 26;
/// The longest data descriptor, which states the lengths of an entry after its content.
const DESCRIPTOR_BYTES: usize = 24;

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

/// Reads `input` up to the end of its last entry, without the help of its directory. Returns false
/// at an entry whose length only the directory states. `require_expansion` gets the number of bytes
/// that were decompressed so far.
pub(in crate::input::archive) fn skip_zip(
    input: &mut dyn BufRead,
    require_expansion: &dyn Fn(u64) -> io::Result<()>,
) -> io::Result<bool> {
    const DEFLATE: u16 = 8;
    const IS_ENCRYPTED: u16 = 1;
    const HAS_DESCRIPTOR: u16 = 8;

    let (mut buffer, mut plain_bytes) = (vec![0; BUFFER_BYTES], 0);
    while reaches_local_header(input)? {
        let mut header = [0; HEADER_BYTES];
        input.read_exact(&mut header)?;
        let header = Raw::new(&header);
        let [flags, method, name_bytes, extra_bytes] =
            [2, 4, 22, 24].map(|offset| header.u16_le(offset).unwrap_or_default());
        input.read_exact(&mut buffer[..name_bytes.into()])?;
        let extra = &mut buffer[..extra_bytes.into()];
        input.read_exact(extra)?;

        let stored_bytes = match header.u32_le(14) {
            Some(u32::MAX) => zip64_stored_bytes(Raw::new(extra)),
            bytes => bytes.map(u64::from),
        };
        if let Some(bytes) = stored_bytes.filter(|it| *it > 0 || flags & HAS_DESCRIPTOR == 0) {
            io::copy(&mut input.take(bytes), &mut io::sink())?;
        } else if method == DEFLATE && flags & IS_ENCRYPTED == 0 {
            let mut decoder = flate2::bufread::DeflateDecoder::new(&mut *input);
            while let len @ 1.. = decoder.read(&mut buffer)? {
                plain_bytes += len as u64;
                require_expansion(plain_bytes)?;
            }
        } else if !input.fill_buf()?.starts_with(b"PK\x07\x08") {
            // Only an empty entry is directly followed by its descriptor.
            return Ok(false);
        }
    }
    Ok(true)
}

/// Reads past a data descriptor, if there is one, and the next signature. Returns whether that is
/// the signature of a local header.
fn reaches_local_header(input: &mut dyn BufRead) -> io::Result<bool> {
    for _ in 0..=DESCRIPTOR_BYTES / 4 {
        let mut word = [0; 4];
        input.read_exact(&mut word)?;
        if word == LOCAL_HEADER || word == DIRECTORY {
            return Ok(word == LOCAL_HEADER);
        }
    }
    Ok(false)
}

/// Finds the stored length of a large entry in the `extra` fields of its local header.
fn zip64_stored_bytes(extra: Raw<'_>) -> Option<u64> {
    const ZIP64: u16 = 1;

    // Each field begins with its id and its length. The plain length precedes the stored one.
    let mut offset = 0;
    while extra.u16_le(offset)? != ZIP64 {
        offset += 4 + usize::from(extra.u16_le(offset + 2)?);
    }
    extra.u64_le(offset + 12)
}
