//! Node files as a compressed tar. Anybody may have written the one that is read.

use std::{
    io::{self, Read as _},
    path::{Component, Path},
};

use tar::{Archive, Builder, EntryType, Header};

use super::files::{Content, Entry, MOST_BYTES, MOST_ENTRIES, NodeFiles, below, normal};
use crate::{base::time::Time, input::container};

pub(super) const IS_BUILT: bool = true;
/// The library's own errors quote the bytes that it met, which may be a key.
const BROKEN: &str = "the tar file is truncated or damaged";
const END: [u8; 1024] = [0; 1024];
const LONGEST_PATH: usize = 4096;

pub(super) fn pack(files: &NodeFiles, time: Time) -> io::Result<Vec<u8>> {
    let mut tar = Builder::new(Vec::new());
    for (path, entry) in &files.0 {
        let (kind, bytes) = match &entry.content {
            Content::Directory => (EntryType::Directory, &[][..]),
            Content::File(bytes) => (EntryType::Regular, bytes.as_slice()),
            Content::Link(_) => (EntryType::Symlink, &[][..]),
        };
        let (mut header, name) = (Header::new_gnu(), below(Path::new(""), path));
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

/// The outer error is a lack of memory. The inner one says what is wrong with the tar.
pub(super) fn unpack(compressed: &[u8]) -> io::Result<Result<NodeFiles, String>> {
    let (mut plain, most) = (Vec::new(), 2 * MOST_BYTES);
    let decoder = container::zstd::decoder(compressed);
    Ok(match decoder.and_then(|it| it.take(most).read_to_end(&mut plain)) {
        Err(error) if error.kind() == io::ErrorKind::OutOfMemory => return Err(error),
        _ if plain.len() as u64 == most => {
            Err("the tar file is far too large for a node's certificates and configuration"
                .to_owned())
        }
        Ok(_) if plain.ends_with(&END) => read_tar(&plain),
        _ => Err(BROKEN.to_owned()),
    })
}

fn read_tar(plain: &[u8]) -> Result<NodeFiles, String> {
    let (mut files, mut tar) = (NodeFiles::default(), Archive::new(plain));
    for entry in tar.entries().or(Err(BROKEN))? {
        let mut entry = entry.or(Err(BROKEN))?;
        let name = entry.path().or(Err(BROKEN))?.into_owned();
        if !is_possible(&name) || files.0.len() > 2 * MOST_ENTRIES {
            return Err("the tar file contains an invalid path or too many paths".to_owned());
        } else if !name
            .components()
            .all(|it| matches!(it, Component::Normal(_) | Component::CurDir))
        {
            return Err(format!("the path {name:?} points outside the target directory"));
        }
        let entry = read_entry(&mut entry).map_err(|why| format!("{name:?} {why}"))?;
        if name.file_name().is_some() && files.0.insert(normal(&name), entry).is_some() {
            return Err(format!("the tar file contains {name:?} twice"));
        }
    }
    Ok(files)
}

fn is_possible(path: &Path) -> bool {
    let bytes = path.as_os_str().as_encoded_bytes();
    (1..LONGEST_PATH).contains(&bytes.len())
        && !bytes.contains(&0)
        && path.iter().all(|name| name.len() < 256)
}

fn read_entry(entry: &mut tar::Entry<'_, &[u8]>) -> Result<Entry, &'static str> {
    const DAMAGED: &str = "is damaged";
    let header = entry.header();
    let id = |id: io::Result<u64>| {
        id.ok().and_then(|id| u32::try_from(id).ok()).filter(|id| *id != u32::MAX).ok_or(DAMAGED)
    };
    let (mode, uid, gid) = (header.mode().or(Err(DAMAGED))?, id(header.uid())?, id(header.gid())?);
    let content = match header.entry_type() {
        _ if mode & 0o6000 != 0 => return Err("is setuid or setgid"),
        EntryType::Directory => Content::Directory,
        EntryType::Symlink => {
            let target = entry.link_name().ok().flatten().filter(|it| is_possible(it));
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
    Ok(Entry { content, mode: mode & 0o1777, uid, gid })
}
