//! Copies entries of an archive to temporary files.

use std::{collections::BTreeMap, io::Read, time::UNIX_EPOCH};

use super::{
    Error, Spool, Unpacking,
    bounds::{Bounds, db_bytes},
    names::{has_packed_extension, is_within},
    stream::STEP,
    walk::{Walk, has_layer},
};
use crate::{base::progress::Progress, input::container::ReadAt};

/// Maximum number of files to extract. Each stays open, and a process may have only 1,024 open
/// files.
const MAX_FILES: usize = 400;

/// Gets the name of an entry, and returns the name under which to keep it.
pub(super) type KeepAs<'k> = dyn Fn(&str) -> Option<String> + 'k;

/// The temporary files that [`extract`] has written, by their names.
pub(super) struct Extracted {
    pub files: BTreeMap<String, Spool>,
    /// Why some files are truncated or missing.
    pub incomplete: Option<Error>,
}

/// Copies the entries that `keep_as` names. Those below the folder `root` stay as they are stored.
pub(super) fn extract(
    file: &dyn ReadAt,
    (root, keep_as): (&str, &KeepAs<'_>),
    unpacking: &Unpacking,
    progress: &dyn Progress,
) -> Result<Extracted, Error> {
    progress.begin("unpack", file.size());
    let mut walk = Walk::new(file.size(), unpacking, progress);
    walk.as_stored_below = Some(root);

    let (mut files, mut too_many) = (BTreeMap::new(), None);
    walk.run(file, &mut |place, head, rest| {
        match keep_as(&place.name).filter(|name| is_worth_keeping(name, head)) {
            Some(_) if files.len() >= MAX_FILES => too_many = Some(Error::TooMany(MAX_FILES)),
            Some(name) => {
                let spool = copy_sparse(head, rest, unpacking.spool()?, walk.bounds)?;
                // The times give the order of backups.
                spool.file.set_modified(place.modified.unwrap_or(UNIX_EPOCH))?;
                files.insert(name, spool);
                return Ok(true);
            }
            None => {}
        }
        Ok(false)
    })?;

    let missing_end =
        walk.lacks_end_marker.get().then(|| "the tar file has no end marker".to_owned());
    // Damage inside another entry does not affect the extracted files.
    let affects_files =
        |layer: &str| is_within(root, layer) || is_within(layer, root) || keep_as(layer).is_some();
    let damage = walk
        .damage
        .take()
        .into_iter()
        .find(|(layer, _)| affects_files(layer))
        .map(|(_, why)| why)
        .or(missing_end);
    let incomplete = damage.map(Error::Undecodable).or(walk.open_error.take()).or(too_many);
    Ok(Extracted { files, incomplete })
}

/// Whether the entry `name` can matter to a recovery. Settings and certificates do not, nor does
/// the space for the next segment.
pub(super) fn is_worth_keeping(name: &str, head: &[u8]) -> bool {
    let file = name.rsplit('/').next().unwrap_or_default();
    let is_short = head.len() < STEP;
    let is_text =
        is_short && !head.contains(&0) && str::from_utf8(head).is_ok() && !has_layer(head);
    match file {
        // etcd preallocates the next segment under these names. A short one shows that the disk was
        // full.
        "0.tmp" | "1.tmp" => is_short,
        // The tar of macOS stores the attributes of a file under such a name.
        _ if file.starts_with("._") && is_short => false,
        // A failed backup job leaves an empty file or an error message under the name of its
        // backup.
        _ if has_packed_extension(file.as_ref())
            || (file.contains("backup") && !file.contains('.')) =>
        {
            true
        }
        _ => !is_text || ["db", "wal", "snap"].iter().any(|word| file.contains(word)),
    }
}

/// Copies the file that consists of `head` and `rest` to `spool`. Runs of zeros become holes. Fails
/// if the file continues far beyond the size that its meta pages state.
pub(super) fn copy_sparse(
    head: &[u8],
    rest: &mut dyn Read,
    mut spool: Spool,
    bounds: Bounds,
) -> Result<Spool, Error> {
    static ZEROS: [u8; 4096] = [0; 4096];
    let db_bytes = db_bytes(head);
    let (mut buffer, mut offset) = (head.to_vec(), 0);
    while !buffer.is_empty() {
        spool.reserve(offset + buffer.len() as u64)?;
        if !buffer.chunks(ZEROS.len()).all(|chunk| ZEROS.starts_with(chunk)) {
            spool.write_at(offset, &buffer)?;
        }
        offset += buffer.len() as u64;
        bounds.require_near_db_size(db_bytes, offset)?;
        buffer.clear();
        rest.take(STEP as u64).read_to_end(&mut buffer)?;
    }
    spool.set_len(offset)?;
    Ok(spool)
}
