//! The entries of a tar archive.

use std::{
    cell::Cell,
    io::{self, BufRead, Read},
    time::{Duration, UNIX_EPOCH},
};

use tar::{Archive, Entry, EntryType};

use super::sparse::Sparse;
use crate::input::{
    archive::{
        Error,
        walk::{Place, Visit, Walk},
    },
    datadir::is_tar,
};

/// Maximum length of the headers of one entry, because the `tar` crate holds long names and other
/// extensions in memory.
const MAX_HEADER_BYTES: u64 = 4 << 20;

const BLOCK_BYTES: u64 = 512;

/// Visits each file, and returns whether the visitor has kept one.
pub(in crate::input::archive) fn tar(
    walk: &Walk<'_>,
    input: &mut dyn Read,
    place: &Place,
    visit: &mut Visit<'_>,
) -> Result<bool, Error> {
    walk.has_entries.set(true);
    let (allowed_bytes, has_ended) = (Cell::new(MAX_HEADER_BYTES), Cell::new(false));
    let mut archive =
        Archive::new(Metered { input, allowed_bytes: &allowed_bytes, has_ended: &has_ended });

    let (mut has_kept, mut is_readable) = (false, true);
    for entry in archive.entries()? {
        let Ok(mut entry) = entry.map_err(|error| walk.record_error(&place.name, error)) else {
            is_readable = false;
            break;
        };
        allowed_bytes.set(u64::MAX);
        walk.require_within_limit(entry.size())?;
        has_kept |= visit_file(walk, &mut entry, place, visit)?;

        // The rest of the entry must not count as the next header.
        io::copy(&mut walk.reader(&mut entry, &place.name, false), &mut io::sink())?;
        if has_ended.get() {
            walk.record_error(
                &place.name,
                io::Error::other("the tar file ends in the middle of an entry"),
            );
            return Ok(has_kept);
        }
        allowed_bytes.set(MAX_HEADER_BYTES);
    }

    // The `tar` crate stops at the end marker, so it only reaches the end of an input without one.
    let mut lacks_end_marker = has_ended.get();
    if is_readable && !lacks_end_marker {
        lacks_end_marker =
            continues_after_zeros(archive.into_inner().input).unwrap_or_else(|error| {
                walk.record_error(&place.name, error);
                false
            });
    }
    walk.lacks_end_marker.set(walk.lacks_end_marker.get() || lacks_end_marker);
    Ok(has_kept)
}

/// Reads `input` up to the end of its last entry. Returns true, because a tar file shows that end.
pub(in crate::input::archive) fn skip_tar(input: &mut dyn BufRead) -> io::Result<bool> {
    let (allowed_bytes, has_ended) = (Cell::new(MAX_HEADER_BYTES), Cell::new(false));
    let mut archive =
        Archive::new(Metered { input, allowed_bytes: &allowed_bytes, has_ended: &has_ended });
    // The crate skips the content of an entry when it is asked for the next one.
    for entry in archive.entries()? {
        allowed_bytes.set(entry?.size().saturating_add(MAX_HEADER_BYTES));
    }
    Ok(true)
}

/// Whether the archive continues in `rest`, which follows a block of zeros. The `tar` crate takes
/// any such block for the end marker, even a zeroed header. Other bytes may follow a real marker,
/// but they are not followed by a second one.
fn continues_after_zeros(rest: &mut dyn Read) -> io::Result<bool> {
    let mut rest = io::BufReader::new(rest);
    let (mut block, mut is_marker_whole, mut has_data) = (Vec::new(), false, false);
    loop {
        block.clear();
        if rest.by_ref().take(BLOCK_BYTES).read_to_end(&mut block)? == 0 {
            return Ok(false);
        }
        let is_zero = block.iter().all(|&byte| byte == 0);
        if (is_zero && has_data) || !(is_zero || is_marker_whole) || is_tar(&block) {
            return Ok(true);
        }
        (is_marker_whole, has_data) = (true, !is_zero);
    }
}

/// Visits `entry` if it is a regular or sparse file, and returns whether the visitor has kept it.
/// The full size of a sparse file counts towards the limit of expansion.
fn visit_file(
    walk: &Walk<'_>,
    entry: &mut Entry<'_, impl Read>,
    place: &Place,
    visit: &mut Visit<'_>,
) -> Result<bool, Error> {
    let name = entry.path_bytes().into_owned();
    let place = &mut place.clone();
    place.modified =
        entry.header().mtime().ok().and_then(|it| UNIX_EPOCH.checked_add(Duration::from_secs(it)));
    let place = &*place;

    match entry.header().entry_type() {
        EntryType::GNUSparse => {
            walk.count_expanded(entry.size())?;
            return walk.visit_entry(entry, (place, &name), false, visit);
        }
        EntryType::Regular | EntryType::Continuous => {}
        _ => return Ok(false),
    }
    match Sparse::of(entry) {
        Ok(None) => walk.visit_entry(entry, (place, &name), false, visit),
        Ok(Some(mut sparse)) => {
            walk.count_expanded(sparse.size)?;
            let name = sparse.name.take().unwrap_or(name);
            walk.visit_entry(sparse.reader(entry), (place, &name), false, visit)
        }
        Err(error) => {
            walk.record_error(&place.name, error);
            Ok(false)
        }
    }
}

/// Limits how much the `tar` crate reads, and records the end of the input, which that crate
/// mistakes for a regular end.
struct Metered<'m> {
    input: &'m mut dyn Read,
    allowed_bytes: &'m Cell<u64>,
    has_ended: &'m Cell<bool>,
}

impl Read for Metered<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = self.input.read(buffer)?;
        let allowed_bytes = self.allowed_bytes.get().checked_sub(len as u64);
        self.allowed_bytes
            .set(allowed_bytes.ok_or_else(|| io::Error::other("a tar header is too long"))?);
        self.has_ended.set(self.has_ended.get() || (len == 0 && !buffer.is_empty()));
        Ok(len)
    }
}
