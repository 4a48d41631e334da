//! What the engine needs of an object store. The engine does not use the network: a front end
//! provides the stores.

use std::{
    fmt::Debug,
    io::{self, Write},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
};

use super::Error;
use crate::{base::time::Time, input::container::ReadAt};

/// Maximum number of bytes that a request reads ahead.
const MAX_READ_AHEAD: u64 = 16 << 20;

/// Whether `path` is the URL of an object or of a prefix in an object store.
pub fn is_url(path: &Path) -> bool {
    let scheme = path.to_str().and_then(|path| path.split_once("://"));
    matches!(scheme, Some(("s3" | "gs" | "az" | "file", _)))
}

/// A file in a directory, or an object below a prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// Its path or URL.
    pub path: PathBuf,
    /// Its length in bytes.
    pub bytes: u64,
    /// When it was last written.
    pub modified: Time,
}

/// Provides access to object stores. Every method fails if the store cannot be reached or refuses
/// the request.
///
/// [`io::ErrorKind::PermissionDenied`] means that the store knows the caller and refuses this one
/// request. A job then goes on if it can: it uploads without looking for the object first, and
/// prunes around an object that it cannot read.
pub trait Stores: Debug + Send + Sync {
    /// Describes an object, or returns `None` if it does not exist.
    fn find(&self, url: &Path) -> io::Result<Option<Stored>>;
    /// Opens an object; the error for a missing one is [`io::ErrorKind::NotFound`]. Reading must
    /// fail if the object is replaced later.
    fn open(&self, url: &Path) -> io::Result<Arc<dyn ReadAt>>;
    /// Lists the objects directly below a prefix.
    fn list(&self, url: &Path) -> io::Result<Vec<Stored>>;
    /// Lists the prefixes directly below a prefix. By default there are none, so a directory of
    /// backups has no subfolders.
    fn folders(&self, _url: &Path) -> io::Result<Vec<PathBuf>> {
        Ok(Vec::new())
    }
    /// Begins a new object.
    fn create(&self, url: &Path) -> io::Result<Box<dyn Upload>>;
    /// Creates a small object, unless the store itself finds that it exists. Returns whether it
    /// did. The error is [`io::ErrorKind::Unsupported`] if the store has no such condition; it
    /// cannot hold a continuous archive then.
    fn create_exclusively(&self, _url: &Path, _bytes: &[u8]) -> io::Result<bool> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Deletes an object.
    fn delete(&self, url: &Path) -> io::Result<()>;
    /// Deletes objects of one bucket in any order, with few requests if the store can. After an
    /// error, some may be gone.
    fn delete_many(&self, urls: &[PathBuf]) -> io::Result<()> {
        urls.iter().try_for_each(|url| self.delete(url))
    }
}

/// An object that is being written. If it is dropped before [`Upload::finish`], it never appears.
pub trait Upload: Write + Send {
    /// Makes the object visible. Fails if an object of this name exists.
    fn finish(self: Box<Self>) -> io::Result<()>;
}

/// Reads an object with few requests: as long as the reads follow each other, each request is twice
/// as long as the last.
pub(super) struct ReadAhead {
    object: Arc<dyn ReadAt>,
    /// The last two responses with their offsets, the newer first. The older one is kept because a
    /// thread may still be decrypting its end.
    last: Mutex<[(u64, Vec<u8>); 2]>,
}

impl ReadAhead {
    pub fn new(object: Arc<dyn ReadAt>) -> Self {
        Self { object, last: Mutex::default() }
    }
}

impl ReadAt for ReadAhead {
    fn size(&self) -> u64 {
        self.object.size()
    }

    fn read_into(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let [last, previous] = &mut *self.last.lock().unwrap_or_else(PoisonError::into_inner);
        let (start, len, wanted_bytes) = (last.0, last.1.size(), buffer.len() as u64);
        if previous.0 <= offset && offset + wanted_bytes <= previous.0 + previous.1.size() {
            return previous.1.read_into(offset - previous.0, buffer);
        }

        if offset < start || offset + wanted_bytes > start + len {
            // Threads take neighbouring chunks in any order, so a read near the last response still
            // counts as sequential.
            let is_near = offset.abs_diff(start) <= 2 * len;
            if is_near && offset < start {
                return Ok(self.object.read_into(offset, buffer).map_err(Error::from_store)?);
            }
            let ahead = if is_near { (2 * len).min(MAX_READ_AHEAD) } else { 0 };
            *previous = std::mem::take(last);
            *last = (
                offset,
                self.object
                    .read(offset..offset + wanted_bytes.max(ahead))
                    .map_err(Error::from_store)?,
            );
        }
        last.1.read_into(offset - last.0, buffer)
    }
}
