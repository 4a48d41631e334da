//! Packs node files into a compressed tar, and unpacks them. A tar that is read is not trusted,
//! because anybody may have written it.

use std::{
    io::{self, Read as _},
    path::{Component, Path},
};

use tar::{Archive, Builder, EntryType, Header};

use super::files::{
    Content, Entry, KEPT_MODE_BITS, MAX_BYTES, MAX_ENTRIES, NodeFiles, normalize, under_root,
};
use crate::{base::time::Time, input::container};

/// Whether this build can read and write bundles.
pub(super) const IS_BUILT: bool = true;
/// The message for any error in a tar. The `tar` crate's own errors quote the bytes that it met,
/// which may be a key.
const BROKEN: &str = "the tar file is truncated or damaged";
/// A complete tar ends with two blocks of zeros.
const END_OF_TAR: [u8; 1024] = [0; 1024];
/// Linux's limit on the length of a path, including the final NUL.
const PATH_MAX: usize = 4096;
/// Linux's limit on the length of a file name.
const NAME_MAX: usize = 255;
const SETUID_AND_SETGID: u32 = 0o6000;

/// Returns `files` as a tar that is compressed with zstd. Every entry gets `time` as its
/// modification time.
pub(super) fn pack(files: &NodeFiles, time: Time) -> io::Result<Vec<u8>> {
    let mut tar = Builder::new(Vec::new());
    for (path, entry) in &files.0 {
        let (kind, bytes) = match &entry.content {
            Content::Directory => (EntryType::Directory, &[][..]),
            Content::File(bytes) => (EntryType::Regular, bytes.as_slice()),
            Content::Link(_) => (EntryType::Symlink, &[][..]),
        };
        let (mut header, name) = (Header::new_gnu(), under_root(Path::new(""), path));
        header.set_entry_type(kind);
        header.set_size(bytes.len() as u64);
        header.set_mode(entry.mode);
        header.set_uid(entry.uid.into());
        header.set_gid(entry.gid.into());
        header.set_mtime(time.seconds().try_into().unwrap_or_default());
        match &entry.content {
            Content::Link(target) => tar.append_link(&mut header, name, target)?,
            _ => tar.append_data(&mut header, name, bytes)?,
        }
    }
    zstd::encode_all(tar.into_inner()?.as_slice(), 0)
}

/// Decompresses and parses a tar. The outer error is a lack of memory. The inner one says what is
/// wrong with the tar.
pub(super) fn unpack(compressed: &[u8]) -> io::Result<Result<NodeFiles, String>> {
    let (mut plain, limit) = (Vec::new(), 2 * MAX_BYTES);
    let decoder = container::zstd::decoder(compressed);
    Ok(match decoder.and_then(|it| it.take(limit).read_to_end(&mut plain)) {
        Err(error) if error.kind() == io::ErrorKind::OutOfMemory => return Err(error),
        _ if plain.len() as u64 == limit => {
            Err("the tar file is far too large for a node's certificates and configuration"
                .to_owned())
        }
        Ok(_) if plain.ends_with(&END_OF_TAR) => read_tar(&plain),
        _ => Err(BROKEN.to_owned()),
    })
}

/// Parses a decompressed tar. Refuses paths that are invalid, absolute or repeated, or that contain
/// `..`.
fn read_tar(plain: &[u8]) -> Result<NodeFiles, String> {
    let (mut files, mut tar) = (NodeFiles::default(), Archive::new(plain));
    for entry in tar.entries().or(Err(BROKEN))? {
        let mut entry = entry.or(Err(BROKEN))?;
        let name = entry.path().or(Err(BROKEN))?.into_owned();
        if !is_valid_path(&name) || files.0.len() > 2 * MAX_ENTRIES {
            return Err("the tar file contains an invalid path or too many paths".to_owned());
        } else if !name
            .components()
            .all(|it| matches!(it, Component::Normal(_) | Component::CurDir))
        {
            return Err(format!("the path {name:?} points outside the target directory"));
        }
        let entry = read_entry(&mut entry).map_err(|why| format!("{name:?} {why}"))?;
        if name.file_name().is_some() && files.0.insert(normalize(&name), entry).is_some() {
            return Err(format!("the tar file contains {name:?} twice"));
        }
    }
    Ok(files)
}

fn is_valid_path(path: &Path) -> bool {
    let bytes = path.as_os_str().as_encoded_bytes();
    (1..PATH_MAX).contains(&bytes.len())
        && !bytes.contains(&0)
        && path.iter().all(|name| name.len() <= NAME_MAX)
}

/// Reads a directory, a symbolic link or a regular file. An error is a phrase that follows the name
/// of the entry.
fn read_entry(entry: &mut tar::Entry<'_, &[u8]>) -> Result<Entry, &'static str> {
    const DAMAGED: &str = "is damaged";
    let header = entry.header();
    let checked_id = |id: io::Result<u64>| {
        id.ok().and_then(|id| u32::try_from(id).ok()).filter(|id| *id != u32::MAX).ok_or(DAMAGED)
    };
    let (mode, uid, gid) =
        (header.mode().or(Err(DAMAGED))?, checked_id(header.uid())?, checked_id(header.gid())?);
    let content = match header.entry_type() {
        _ if mode & SETUID_AND_SETGID != 0 => return Err("is setuid or setgid"),
        EntryType::Directory => Content::Directory,
        EntryType::Symlink => {
            let target = entry.link_name().ok().flatten().filter(|it| is_valid_path(it));
            Content::Link(target.ok_or(DAMAGED)?.into_owned())
        }
        EntryType::Regular => {
            let mut bytes = Vec::new();
            entry.read_to_end(&mut bytes).or(Err(DAMAGED))?;
            Content::File(bytes)
        }
        EntryType::Link => return Err("is a hard link"),
        _ => return Err("is a device or another special file"),
    };
    Ok(Entry { content, mode: mode & KEPT_MODE_BITS, uid, gid })
}
