//! The content of an encrypted file, which several threads decrypt at once.

use std::{
    io::{self, BufReader, Read, Seek as _, SeekFrom},
    sync::{Arc, Mutex, OnceLock, PoisonError},
};

use age::{DecryptError, Decryptor, Identity, secrecy::ExposeSecret as _, stream::StreamReader};
use age_core::format::{FileKey, Stanza};

use super::{Error, age_header::WholeHeader, stream::Cursor, unpacking::BadBlock, work_factor};
use crate::{base::progress::Silent, input::container::ReadAt};

/// age authenticates each block of this many bytes on its own.
const BLOCK_BYTES: u64 = 64 << 10;

/// A reader of the encrypted bytes.
type Ciphertext = WholeHeader<BufReader<Cursor<'static, Arc<dyn ReadAt>>>>;

/// The keys to try on a file, and the error if none of them fits.
pub(super) type Keys = (Vec<Arc<dyn Identity + Send + Sync>>, Error);

/// Reads the header of `file`.
pub(super) fn header(file: &Arc<dyn ReadAt>) -> Result<Decryptor<Ciphertext>, DecryptError> {
    Decryptor::new_buffered(WholeHeader(BufReader::new(Cursor::new(Arc::clone(file), &Silent))))
}

/// Starts to decrypt the stream with this `header` from its beginning to its end.
pub(super) fn in_order<R: Read>(
    header: Result<Decryptor<R>, DecryptError>,
    (keys, wrong_key_error): Keys,
) -> Result<StreamReader<R>, Error> {
    FileKeyCache { keys, file_key: OnceLock::new() }.reader(header, wrong_key_error)
}

/// An identity that remembers the key of one file. Only the first reader of that file tries the
/// `keys`, because a passphrase takes a second and 256 MiB.
struct FileKeyCache {
    keys: Vec<Arc<dyn Identity + Send + Sync>>,
    file_key: OnceLock<FileKey>,
}

impl Identity for FileKeyCache {
    fn unwrap_stanza(&self, stanza: &Stanza) -> Option<Result<FileKey, DecryptError>> {
        self.unwrap_stanzas(std::slice::from_ref(stanza))
    }

    fn unwrap_stanzas(&self, stanzas: &[Stanza]) -> Option<Result<FileKey, DecryptError>> {
        let file_key = match self.file_key.get() {
            Some(file_key) => Ok(file_key),
            None => {
                if let Some(factor) = stanzas.iter().find_map(work_factor::of)
                    && let Err(error) = work_factor::require_memory(factor)
                {
                    return Some(Err(DecryptError::Io(error.into())));
                }
                let unwrapped = self.keys.iter().find_map(|key| key.unwrap_stanzas(stanzas))?;
                unwrapped.map(|key| self.file_key.get_or_init(|| key))
            }
        };
        Some(file_key.map(|key| FileKey::init_with_mut(|copy| *copy = *key.expose_secret())))
    }
}

impl FileKeyCache {
    /// Starts to decrypt the file with this `header`. Returns `wrong_key_error` if no key fits.
    fn reader<R: Read>(
        &self,
        header: Result<Decryptor<R>, DecryptError>,
        wrong_key_error: Error,
    ) -> Result<StreamReader<R>, Error> {
        let reader = header.and_then(|it| it.decrypt(std::iter::once(self as &dyn Identity)));
        reader.map_err(|error| match error {
            DecryptError::NoMatchingKeys | DecryptError::DecryptionFailed => wrong_key_error,
            DecryptError::InvalidHeader | DecryptError::InvalidMac => Error::Header,
            DecryptError::Io(error) => as_damage(error, Error::Truncated),
            other => Error::Key(other.to_string()),
        })
    }
}

/// Returns `damage` for an error of the decryption. Errors of the file itself stay as they are.
fn as_damage(error: io::Error, damage: Error) -> Error {
    match error.into() {
        Error::Io(_) => damage,
        other => other,
    }
}

/// The plaintext of an age file, which can be read at any offset.
pub(super) struct Decrypted {
    file: Arc<dyn ReadAt>,
    key_cache: FileKeyCache,
    /// The readers that no thread uses. The last one probably has the block in which the next read
    /// begins.
    idle: Mutex<Vec<StreamReader<Ciphertext>>>,
    size: u64,
    bad_block: BadBlock,
}

impl Decrypted {
    /// Prepares to decrypt `file`. Returns `wrong_key_error` if none of the `keys` fits its
    /// `header`.
    pub fn open(
        file: Arc<dyn ReadAt>,
        header: Result<Decryptor<Ciphertext>, DecryptError>,
        (keys, wrong_key_error): Keys,
        bad_block: BadBlock,
    ) -> Result<Self, Error> {
        let key_cache = FileKeyCache { keys, file_key: OnceLock::new() };
        let mut reader = key_cache.reader(header, wrong_key_error)?;
        let size =
            match reader.seek(SeekFrom::End(0)).map_err(|error| as_damage(error, Error::Truncated))
            {
                // The content is shorter than the file, and zeros follow it.
                Err(Error::Truncated) if bad_block == BadBlock::Zeroed => file.size(),
                size => size?,
            };
        Ok(Self { file, key_cache, idle: Mutex::new(vec![reader]), size, bad_block })
    }
}

impl ReadAt for Decrypted {
    fn size(&self) -> u64 {
        self.size
    }

    fn read_into(&self, mut offset: u64, mut buffer: &mut [u8]) -> io::Result<()> {
        let idle = || self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        let idle_reader = idle().pop();
        let new_reader = || self.key_cache.reader(header(&self.file), Error::Header);
        let mut reader = idle_reader.map_or_else(new_reader, Ok)?;

        while !buffer.is_empty() {
            // A seek to the beginning of a block reads the end of the file, unless that block is
            // already loaded. Seeking to the odd offset first loads it.
            let positioned = [offset | 1, offset]
                .into_iter()
                .try_for_each(|to| reader.seek(SeekFrom::Start(to)).map(drop));
            let read = positioned.and_then(|()| reader.read(buffer));
            let len = match read.map_err(|error| as_damage(error, Error::Tampered { offset })) {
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
