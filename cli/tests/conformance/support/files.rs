//! Copies files and directories, and describes them so that every change can be detected.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read as _;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use etcdsnap_engine::internal::crc32c::Crc32c;
use sha2::{Digest, Sha256};

/// Copies files and directories with their modes.
pub fn copy_tree(from: &Path, to: &Path) -> Result<()> {
    for (path, is_dir) in entries(from)? {
        let target = to.join(path.strip_prefix(from)?);
        if is_dir {
            fs::create_dir_all(&target)?;
        } else {
            let copied =
                fs::File::open(&path).and_then(|file| crate::support::holes::write(file, &target));
            copied.with_context(|| format!("copying {}", path.display()))?;
        }
        fs::set_permissions(&target, fs::metadata(&path)?.permissions())?;
    }
    Ok(())
}

/// Removes everything in `dir`, which may be a mount point.
pub fn clear(dir: &Path) -> Result<()> {
    for name in names(dir)? {
        let path = dir.join(name);
        if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }?;
    }
    Ok(())
}

/// Returns `root` and everything in it, in path order with parents first.
pub fn entries(root: &Path) -> Result<Vec<(PathBuf, bool)>> {
    let mut found = Vec::new();
    let mut open = vec![root.to_path_buf()];
    while let Some(path) = open.pop() {
        let is_dir = fs::symlink_metadata(&path)
            .with_context(|| format!("looking at {}", path.display()))?
            .is_dir();
        if is_dir {
            for entry in fs::read_dir(&path)? {
                open.push(entry?.path());
            }
        }
        found.push((path, is_dir));
    }
    found.sort();
    Ok(found)
}

/// The properties of an input that must not change: mode, length, modification time and content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trace {
    pub mode: u32,
    pub len: u64,
    /// Seconds and nanoseconds.
    pub modified: (i64, i64),
    /// CRC-32C of the content. The tests read many gigabytes, for which SHA-256 takes too long.
    pub crc: u32,
}

/// Describes `root` and everything in it, by relative path.
pub fn traces(root: &Path) -> Result<BTreeMap<PathBuf, Trace>> {
    let mut traces = BTreeMap::new();
    for (path, is_dir) in entries(root)? {
        let meta = fs::symlink_metadata(&path)?;
        let crc = if is_dir { 0 } else { crc(&path)? };
        let trace = Trace {
            mode: meta.permissions().mode() & 0o7777,
            len: if is_dir { 0 } else { meta.len() },
            modified: (meta.mtime(), meta.mtime_nsec()),
            crc,
        };
        traces.insert(path.strip_prefix(root)?.to_path_buf(), trace);
    }
    Ok(traces)
}

/// Like [`traces`], but without times, to compare the results of two runs.
pub fn contents(root: &Path) -> Result<BTreeMap<PathBuf, Trace>> {
    let mut traces = traces(root)?;
    for trace in traces.values_mut() {
        trace.modified = (0, 0);
    }
    Ok(traces)
}

fn crc(path: &Path) -> Result<u32> {
    let mut crc = Crc32c::new();
    each_piece(path, |piece| crc.update(piece))?;
    Ok(crc.value())
}

fn each_piece(path: &Path, mut read: impl FnMut(&[u8])) -> Result<()> {
    let mut file = fs::File::open(path).with_context(|| format!("opening {}", path.display()))?;
    let mut buffer = vec![0; 1 << 20];
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(()),
            bytes => read(&buffer[..bytes]),
        }
    }
}

pub fn sha256(path: &Path) -> Result<String> {
    let mut hasher = Sha256::new();
    each_piece(path, |piece| hasher.update(piece))?;
    Ok(hex::encode(hasher.finalize()))
}

/// Returns the names in `dir`, sorted.
pub fn names(dir: &Path) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir)? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.sort();
    Ok(names)
}
