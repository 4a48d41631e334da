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

/// Each file stays open, and a process may have only 1,024 open files.
const MOST_FILES: usize = 400;

/// Gets the name of an entry, and returns the name under which to keep it.
pub(super) type KeepAs<'k> = dyn Fn(&str) -> Option<String> + 'k;

pub(super) struct Extracted {
    pub files: BTreeMap<String, Spool>,
    /// Why some are cut or missing.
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
            Some(_) if files.len() >= MOST_FILES => too_many = Some(Error::TooMany(MOST_FILES)),
            Some(name) => {
                let spool = keep(head, rest, unpacking.spool()?, walk.bounds)?;
                // The times give the order of backups.
                spool.file.set_modified(place.modified.unwrap_or(UNIX_EPOCH))?;
                files.insert(name, spool);
                return Ok(true);
            }
            None => {}
        }
        Ok(false)
    })?;
    let open_end = walk.is_open_ended.get().then(|| "the tar file has no end marker".to_owned());
    // Damage inside another entry leaves these as they are.
    let matters =
        |layer: &str| is_within(root, layer) || is_within(layer, root) || keep_as(layer).is_some();
    let damage = walk
        .damage
        .take()
        .into_iter()
        .find(|(layer, _)| matters(layer))
        .map(|(_, why)| why)
        .or(open_end);
    let incomplete = damage.map(Error::Undecodable).or(walk.closed.take()).or(too_many);
    Ok(Extracted { files, incomplete })
}

/// Whether the entry `name` can matter to a recovery. Settings and certificates do not, nor does the space for the next segment.
pub(super) fn is_worth_keeping(name: &str, head: &[u8]) -> bool {
    let file = name.rsplit('/').next().unwrap_or_default();
    let is_whole = head.len() < STEP;
    let is_text =
        is_whole && !head.contains(&0) && str::from_utf8(head).is_ok() && !has_layer(head);
    match file {
        // A short one shows that the disk was full.
        "0.tmp" | "1.tmp" => is_whole,
        // The tar of macOS stores the attributes of a file under such a name.
        _ if file.starts_with("._") && is_whole => false,
        // A failed job leaves nothing, or an error message, under the name of its backup.
        _ if has_packed_extension(file.as_ref())
            || (file.contains("backup") && !file.contains('.')) =>
        {
            true
        }
        _ => !is_text || ["db", "wal", "snap"].iter().any(|word| file.contains(word)),
    }
}

/// Copies a file. Runs of zeros become holes.
pub(super) fn keep(
    head: &[u8],
    rest: &mut dyn Read,
    mut spool: Spool,
    bounds: Bounds,
) -> Result<Spool, Error> {
    static ZEROS: [u8; 4096] = [0; 4096];
    let db_bytes = db_bytes(head);
    let (mut step, mut done) = (head.to_vec(), 0);
    while !step.is_empty() {
        spool.reserve(done + step.len() as u64)?;
        if !step.chunks(ZEROS.len()).all(|chunk| ZEROS.starts_with(chunk)) {
            spool.write_at(done, &step)?;
        }
        done += step.len() as u64;
        bounds.require_near(db_bytes, done)?;
        step.clear();
        rest.take(STEP as u64).read_to_end(&mut step)?;
    }
    spool.set_len(done)?;
    Ok(spool)
}
