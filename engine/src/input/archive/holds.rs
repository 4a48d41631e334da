//! Classifies a file by its content, without unpacking its backup to a temporary file.

use std::{io::Read, path::Path};

use super::{
    Archive, Error, Unpacking,
    stream::{is_armoured, is_database, is_delta, is_encrypted},
    walk::Walk,
};
use crate::{
    base::progress::{Progress, Silent},
    input::container::{is_container, zstd},
    input::datadir::{Advice, Foreign, MemberFile, foreign, is_blank},
    keyspace::schema::redacted,
};

/// How many bytes are read to recognise a file. They include both meta pages.
pub(crate) const FORMAT_DETECTION_BYTES: u64 = 128 << 10;

/// What a file holds. For an archive with several files, the variant that is listed last wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Holds {
    /// Something that is neither a backup nor packed.
    Unknown,
    /// A sound archive or compressed file with something else.
    Other,
    /// A database of SQLite.
    Sqlite,
    /// Something that only another program unpacks or decrypts.
    Foreign,
    /// A delta of etcd-backup-restore.
    Delta,
    /// A segment of a WAL, which may be packed.
    Segment,
    /// No bytes, or only zeros.
    Blank,
    /// The pages of a db without its meta pages, or an archive in which the backup is blank or
    /// which cannot be unpacked.
    Ruin,
    /// A redacted copy of a database.
    Redacted,
    /// Something encrypted that the caller cannot decrypt.
    Secret,
    /// A database or a member, which may be damaged.
    Backup,
}

fn is_packed_format(file: Foreign) -> bool {
    matches!(file.advice, Advice::Unpack(_) | Advice::Decrypt(_))
}

/// Whether `head` has a branch or leaf page of bbolt at the place that its id names, with the usual
/// page size.
pub(super) fn has_bolt_page(head: &[u8]) -> bool {
    const USUAL_PAGE_SIZE: usize = 4096;

    // A page header begins with the id and 16 bits of flags: 1 for a branch, 2 for a leaf.
    let is_page = |(id, page): (u64, &[u8])| {
        let flags = page.strip_prefix(&id.to_le_bytes());
        matches!(flags, Some([1 | 2, 0, ..]))
    };
    (0..).zip(head.chunks(USUAL_PAGE_SIZE)).skip(2).any(is_page)
}

/// Whether an encrypted file cannot hold even a compressed empty database, as after a pipe whose
/// first command failed.
fn is_too_short(file: &[u8]) -> bool {
    const MIN_ARMOURED_BYTES: usize = 600;
    const MIN_CONTENT_BYTES: usize = 256;

    // The last line of an age header begins with `---`.
    let content = memchr::memmem::find(file, b"\n--- ").map_or(0, |header| file.len() - header);
    if is_armoured(file) { file.len() < MIN_ARMOURED_BYTES } else { content < MIN_CONTENT_BYTES }
}

/// Whether the db or the container that begins with `head` has the mark of a redacted copy.
fn is_redacted(head: &[u8]) -> bool {
    if !is_container(head) {
        return redacted::is_marked(head);
    }

    // `head` may end in the middle of a frame. What was decoded up to there is kept.
    let mut plain = Vec::new();
    let _ = zstd::decoder(head)
        .and_then(|frames| frames.take(FORMAT_DETECTION_BYTES).read_to_end(&mut plain));
    redacted::is_marked(&plain)
}

impl Unpacking {
    /// Finds out what the file at `path` holds. It reads an archive up to its first backup.
    pub(crate) fn holds(&self, path: &Path, progress: &dyn Progress) -> Result<Holds, Error> {
        let file = self.bytes(path, progress)?;
        let stored_head = file.read(0..FORMAT_DETECTION_BYTES)?;
        if is_database(&stored_head) || is_container(&stored_head) {
            return Ok(if is_redacted(&stored_head) { Holds::Redacted } else { Holds::Backup });
        } else if is_encrypted(&stored_head) && self.identities.files.is_empty() {
            return Ok(if is_too_short(&stored_head) { Holds::Ruin } else { Holds::Secret });
        }

        let archive = match Archive::of(path, file, self) {
            Err(error) if error.is_damage() => return Ok(Holds::Ruin),
            Err(error) if error.lacks_key() => return Ok(Holds::Secret),
            Err(Error::LongHeader) => return Ok(Holds::Secret),
            archive => archive?,
        };
        let (file, mut holds) = (&**archive.content(), Holds::Unknown);
        let walk = Walk::new(file.size(), self, &Silent);
        walk.run(file, &mut |place, head, _| {
            progress.go_on()?;
            let name = place.name.rsplit('/').next().unwrap_or_default();
            let has_backup_name =
                name.ends_with(".db") || (name.contains("snapshot") && !name.contains('.'));
            holds = holds.max(match () {
                () if redacted::is_marked(head) => Holds::Redacted,
                () if is_database(head) || MemberFile::of(&place.name).is_some() => Holds::Backup,
                () if foreign(head).is_some_and(|file| file.is_segment()) => Holds::Segment,
                () if name.is_empty() && is_delta(head) => Holds::Delta,
                () if name.is_empty() && is_blank(head) => Holds::Blank,
                () if has_backup_name && is_blank(head) => Holds::Ruin,
                () if name.is_empty() && has_bolt_page(head) => Holds::Ruin,
                () if name.is_empty() && head.starts_with(b"SQLite format 3\0") => Holds::Sqlite,
                () if name.is_empty() && foreign(head).is_some_and(is_packed_format) => {
                    Holds::Foreign
                }
                () if place.is_packed() || is_encrypted(&stored_head) => Holds::Other,
                () => Holds::Unknown,
            });
            if holds == Holds::Backup || (holds == Holds::Redacted && name.is_empty()) {
                walk.stop();
            }
            Ok(false)
        })?;

        let is_damaged = walk.damage.borrow().iter().any(|(layer, _)| layer.is_empty());
        let at_least = if walk.has_entries.get() { Holds::Other } else { Holds::Unknown };
        // An entry that cannot be opened may be the backup.
        let has_unopened_entry = walk.open_error.borrow().is_some();
        Ok(holds.max(if is_damaged || has_unopened_entry { Holds::Ruin } else { at_least }))
    }

    /// The first bytes of a file that may be compressed or encrypted. Returns `None` for a tar or
    /// zip archive, and for a file that cannot be read.
    pub(crate) fn unpacked_head(&self, path: &Path, progress: &dyn Progress) -> Option<Vec<u8>> {
        let archive = Archive::of(path, self.bytes(path, progress).ok()?, self).ok()?;
        let (file, mut first) = (&**archive.content(), None);
        let walk = Walk::new(file.size(), self, &Silent);
        walk.run(file, &mut |_, head, _| {
            first = Some(head.to_vec());
            walk.stop();
            Ok(false)
        })
        .ok()?;
        first.filter(|_| !walk.has_entries.get())
    }

    /// Reads a JSON dump that may be compressed or encrypted, unless it is too long.
    pub(crate) fn read_json(&self, path: &Path, progress: &dyn Progress) -> Result<Vec<u8>, Error> {
        let most_bytes = self.bounds(0).json_limit();
        let mut bytes = self.read_at_most(path, most_bytes.saturating_add(1), progress)?;
        if bytes.len() as u64 > most_bytes {
            return Err(Error::LongJson { most_bytes });
        }
        bytes.shrink_to_fit();
        Ok(bytes)
    }

    /// Reads a small file that may be compressed or encrypted.
    pub(crate) fn read_whole(
        &self,
        path: &Path,
        progress: &dyn Progress,
    ) -> Result<Vec<u8>, Error> {
        self.read_at_most(path, u64::MAX, progress)
    }

    /// Decrypts and decompresses a file, and returns up to `most_bytes` of its content. Any damage
    /// in a layer is an error.
    fn read_at_most(
        &self,
        path: &Path,
        most_bytes: u64,
        progress: &dyn Progress,
    ) -> Result<Vec<u8>, Error> {
        let archive = Archive::of(path, self.bytes(path, progress)?, self)?;
        let (file, mut bytes) = (&**archive.content(), Vec::new());
        let walk = Walk::new(file.size(), self, &Silent);
        walk.run(file, &mut |_, head, rest| {
            bytes.clear();
            let len = head.chain(rest).take(most_bytes).read_to_end(&mut bytes)? as u64;
            // The walk reads a kept file to its end.
            Ok(len < most_bytes)
        })?;

        progress.go_on()?;
        archive.check()?;
        walk.damage
            .take()
            .into_iter()
            .next()
            .map_or(Ok(bytes), |(_, why)| Err(Error::Undecodable(why)))
    }
}
