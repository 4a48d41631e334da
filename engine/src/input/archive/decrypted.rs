//! The content of an encrypted file, which several threads decrypt at once.

use std::{
    io::{self, BufReader, Read as _, Seek as _, SeekFrom},
    sync::{Arc, Mutex, OnceLock, PoisonError},
};

use age::{DecryptError, Decryptor, Identity, secrecy::ExposeSecret as _, stream::StreamReader};
use age_core::format::{FileKey, Stanza};

use super::{Error, stream::Cursor, unpacking::BadBlock, work_factor};
use crate::{base::progress::Silent, input::container::ReadAt};

/// age authenticates each block of this many bytes on its own.
const BLOCK_BYTES: u64 = 64 << 10;

type Stored = BufReader<Cursor<'static, Arc<dyn ReadAt>>>;

/// Reads the header of `file`.
pub(super) fn header(file: &Arc<dyn ReadAt>) -> Result<Decryptor<Stored>, DecryptError> {
    Decryptor::new_buffered(BufReader::new(Cursor::new(Arc::clone(file), &Silent)))
}

/// The keys for one file. Only its first reader uses them, because a passphrase takes a second and 256 MiB.
struct Unlocking {
    keys: Vec<Arc<dyn Identity + Send + Sync>>,
    found: OnceLock<FileKey>,
}

impl Identity for Unlocking {
    fn unwrap_stanza(&self, stanza: &Stanza) -> Option<Result<FileKey, DecryptError>> {
        self.unwrap_stanzas(std::slice::from_ref(stanza))
    }

    fn unwrap_stanzas(&self, stanzas: &[Stanza]) -> Option<Result<FileKey, DecryptError>> {
        let found = match self.found.get() {
            Some(found) => Ok(found),
            None => {
                if let Some(factor) = stanzas.iter().find_map(work_factor::of)
                    && let Err(error) = work_factor::require_memory(factor)
                {
                    return Some(Err(DecryptError::Io(error.into())));
                }
                let unwrapped = self.keys.iter().find_map(|key| key.unwrap_stanzas(stanzas))?;
                unwrapped.map(|key| self.found.get_or_init(|| key))
            }
        };
        Some(found.map(|key| FileKey::init_with_mut(|copy| *copy = *key.expose_secret())))
    }
}

impl Unlocking {
    /// `wrong` is the error if no key fits.
    fn reader(
        &self,
        header: Result<Decryptor<Stored>, DecryptError>,
        wrong: Error,
    ) -> Result<StreamReader<Stored>, Error> {
        let reader = header.and_then(|it| it.decrypt(std::iter::once(self as &dyn Identity)));
        reader.map_err(|error| match error {
            DecryptError::NoMatchingKeys | DecryptError::DecryptionFailed => wrong,
            DecryptError::InvalidHeader | DecryptError::InvalidMac => Error::Header,
            DecryptError::Io(error) => damage(error, Error::Truncated),
            other => Error::Key(other.to_string()),
        })
    }
}

/// Returns `damage` for an error of the decryption. Errors of the file itself stay as they are.
fn damage(error: io::Error, damage: Error) -> Error {
    match error.into() {
        Error::Io(_) => damage,
        other => other,
    }
}

pub(super) struct Decrypted {
    file: Arc<dyn ReadAt>,
    unlocking: Unlocking,
    /// The readers that no thread uses. The last one probably has the block in which the next read begins.
    idle: Mutex<Vec<StreamReader<Stored>>>,
    size: u64,
    bad_block: BadBlock,
}

impl Decrypted {
    /// `wrong` is the error if none of the `keys` fits the `header` of `file`.
    pub fn open(
        file: Arc<dyn ReadAt>,
        header: Result<Decryptor<Stored>, DecryptError>,
        (keys, wrong): (Vec<Arc<dyn Identity + Send + Sync>>, Error),
        bad_block: BadBlock,
    ) -> Result<Self, Error> {
        let unlocking = Unlocking { keys, found: OnceLock::new() };
        let mut reader = unlocking.reader(header, wrong)?;
        let size =
            match reader.seek(SeekFrom::End(0)).map_err(|error| damage(error, Error::Truncated)) {
                // The content is shorter than the file, and zeros follow it.
                Err(Error::Truncated) if bad_block == BadBlock::Zeroed => file.size(),
                size => size?,
            };
        Ok(Self { file, unlocking, idle: Mutex::new(vec![reader]), size, bad_block })
    }
}

impl ReadAt for Decrypted {
    fn size(&self) -> u64 {
        self.size
    }

    fn read_into(&self, mut offset: u64, mut buffer: &mut [u8]) -> io::Result<()> {
        let idle = || self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        let known = idle().pop();
        let new = || self.unlocking.reader(header(&self.file), Error::Header);
        let mut reader = known.map_or_else(new, Ok)?;
        while !buffer.is_empty() {
            // A seek to the beginning of a block reads the end of the file, unless that block is already loaded.
            let found = [offset | 1, offset]
                .into_iter()
                .try_for_each(|to| reader.seek(SeekFrom::Start(to)).map(drop));
            let read = found.and_then(|()| reader.read(buffer));
            let len = match read.map_err(|error| damage(error, Error::Tampered { offset })) {
                Ok(0) | Err(Error::Tampered { .. }) if self.bad_block == BadBlock::Zeroed => {
                    io::repeat(0).take(BLOCK_BYTES - offset % BLOCK_BYTES).read(buffer)?
                }
                len => len?,
            };
            buffer = buffer.get_mut(len..).filter(|_| len > 0).ok_or(Error::Truncated)?;
            offset += len as u64;
        }
        idle().push(reader);
        Ok(())
    }
}
