//! Tells whether a path still has the input that it had.

use std::{
    io::{Read as _, Seek as _, SeekFrom},
    path::Path,
};

use crate::{
    base::os,
    input::archive::{Unpacking, is_url},
    input::datadir,
    keyspace::snapshot::Digest,
};

/// A db begins with the number of its last commit, and a snapshot ends with a checksum of all its bytes.
const EDGE_BYTES: u64 = 128 << 10;

/// A text that changes with the content of a file, of an object or of a member's db. Returns `None` if `path` cannot be read, and for
/// a stream, a folder of backups and an archive, which grow.
pub fn content_of(path: &Path, unpacking: &Unpacking) -> Option<String> {
    if is_url(path) {
        return unpacking.stored(path).ok()?.map(|it| format!("{} {}", it.bytes, it.modified));
    }
    let db = datadir::locate(path).ok()?.db;
    let bytes = db.metadata().ok().filter(|it| it.is_file())?.len();
    let (mut file, mut edges) = (os::open_input(&db).ok()?, Vec::new());
    for start in [0, bytes.saturating_sub(EDGE_BYTES)] {
        file.seek(SeekFrom::Start(start))
            .and_then(|_| (&file).take(EDGE_BYTES).read_to_end(&mut edges))
            .ok()?;
    }
    Some(format!("{bytes} {}", Digest::of(&edges)))
}
