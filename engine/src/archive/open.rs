//! Recognises an archive, decrypts it, and unpacks it.

use std::{
    fmt,
    fs::File,
    io::{self, IsTerminal as _},
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use super::{
    Error, Identities, Spool, Stores,
    hashing::Hashing,
    is_url,
    stores::ReadAhead,
    stream::{Compression, Cursor, StandardInput, copy, refuse_bomb},
};
use crate::{
    container::{Checked, Container, Manifest, ReadAt},
    datadir::Kind,
    progress::Progress,
    snapshot::{Hashed, TRAILER},
    source::{Access, Pieces, Source},
};

/// The beginning of an encrypted file. Source: <https://age-encryption.org/v1>.
const AGE: &[u8] = b"age-encryption.org/";

/// What opening an archive needs besides its path.
#[derive(Clone, Debug, Default)]
pub struct Unpacking {
    /// The keys for encrypted files.
    pub identities: Identities,
    /// The object stores, for paths that are URLs.
    pub stores: Option<Arc<dyn Stores>>,
    /// Standard input can be read only once, but a job may open its input again. Clones share the copy.
    input: Arc<OnceLock<Spool>>,
    bad_block: BadBlock,
}

/// What happens to an encrypted block that fails authentication.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum BadBlock {
    /// Reading it fails.
    #[default]
    Refused,
    /// It reads as zeros.
    Zeroed,
}

impl Unpacking {
    /// The same for a caller that takes what is left of a damaged file.
    pub(crate) fn salvaging(&self) -> Self {
        Self { bad_block: BadBlock::Zeroed, ..self.clone() }
    }

    /// The same for a caller that makes `path` its output in `directory`. If that is standard input and nobody has read
    /// it yet, its copy goes there. The original options do not share this copy, because it will change.
    pub(crate) fn keeping(
        &self,
        path: &Path,
        directory: Option<&Path>,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        if path != Path::new("-") || directory.is_none() || self.input.get().is_some() {
            return Ok(self.clone());
        }
        let input = Arc::new(read_standard_input(directory, progress)?.into());
        Ok(Self { input, ..self.clone() })
    }

    fn decrypt(&self, file: &Arc<dyn ReadAt>) -> Result<Arc<dyn ReadAt>, Error> {
        let content = self.identities.decrypt(Arc::clone(file), self.bad_block)?;
        // Only the checksums of a compressed snapshot tell the zeros from data.
        if self.bad_block == BadBlock::Zeroed && Container::open(Arc::clone(&content))?.is_none() {
            return self.identities.decrypt(Arc::clone(file), BadBlock::Refused);
        }
        Ok(content)
    }

    fn standard_input(&self, progress: &dyn Progress) -> Result<&Spool, Error> {
        if let Some(known) = self.input.get() {
            return Ok(known);
        }
        let spool = read_standard_input(None, progress)?;
        Ok(self.input.get_or_init(|| spool))
    }

    /// Returns the stores if `path` is a URL.
    ///
    /// # Errors
    /// If it is one, and there are no stores.
    pub fn stores_for(&self, path: &Path) -> Result<Option<&dyn Stores>, Error> {
        is_url(path).then(|| self.stores.as_deref().ok_or(Error::NoStores)).transpose()
    }

    /// Opens a file, an object or standard input, without decrypting it.
    ///
    /// # Errors
    /// If it cannot be opened.
    pub fn bytes(&self, path: &Path, progress: &dyn Progress) -> Result<Arc<dyn ReadAt>, Error> {
        Ok(match self.stores_for(path)? {
            Some(stores) => Arc::new(ReadAhead::new(stores.open(path)?)),
            None if is_local(path) => Arc::new(Pieces::open(path)?),
            None => Arc::new(Pieces::of_file(&self.standard_input(progress)?.file, path)?),
        })
    }
}

fn read_standard_input(directory: Option<&Path>, progress: &dyn Progress) -> Result<Spool, Error> {
    if io::stdin().is_terminal() {
        return Err(Error::Io(io::Error::other("standard input is a terminal, not a snapshot")));
    }
    copy(StandardInput, directory, progress)
}

/// Whether `path` is in the file system: neither a URL nor `-`, which means standard input.
pub(crate) fn is_local(path: &Path) -> bool {
    path != Path::new("-") && !is_url(path)
}

/// Whether `path` is a single file, an object or standard input.
pub fn is_file(path: &Path) -> bool {
    !is_local(path) || path.is_file()
}

/// Whether a file that begins with `head` is compressed or encrypted in a way that this module reads.
pub fn is_archive(head: &[u8]) -> bool {
    head.starts_with(AGE) || Compression::of(head).is_some()
}

impl ReadAt for Pieces {
    fn size(&self) -> u64 {
        self.len_bytes()
    }

    fn read_into(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        Ok(self.read_at(offset, buffer).map_err(Error::Source)?)
    }

    fn check(&self) -> io::Result<()> {
        Ok(Pieces::check(self).map_err(Error::Source)?)
    }
}

/// An opened file that may be compressed or encrypted.
pub struct Archive {
    path: PathBuf,
    file: Arc<dyn ReadAt>,
    /// Its content, if it is encrypted.
    decrypted: Option<Arc<dyn ReadAt>>,
}

impl fmt::Debug for Archive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Archive").field("path", &self.path).finish_non_exhaustive()
    }
}

/// An archive whose content was read.
#[derive(Debug)]
#[non_exhaustive]
pub struct Unpacked {
    /// The archive.
    pub archive: Archive,
    /// Its kind, or `None` if it was only copied from standard input or an object store.
    pub kind: Option<Kind>,
    /// Its manifest, if it has a sound one.
    pub manifest: Option<Manifest>,
    /// Its damage. The temporary file has zeros in place of lost pages.
    pub checked: Checked,
    /// The temporary file, if it is in the directory that the caller chose and can get a name there.
    pub(crate) linkable: Option<File>,
    /// The part of the temporary file that was hashed on the way.
    pub(crate) hashed: Hashed,
}

impl Unpacked {
    /// Describes a sound compressed snapshot that is read where it is.
    pub(crate) fn in_place(archive: Archive, container: &Container) -> Self {
        let (kind, manifest) = (Some(archive.kind()), container.manifest().cloned());
        Self {
            archive,
            kind,
            manifest,
            checked: Checked::default(),
            linkable: None,
            hashed: Hashed::default(),
        }
    }
}

impl Archive {
    /// Opens a file, an object, or standard input for `-`. Returns `None` for a path that is not a file or cannot be opened.
    ///
    /// # Errors
    /// If the file cannot be read, or is encrypted and cannot be decrypted.
    pub fn open(
        path: &Path,
        unpacking: &Unpacking,
        progress: &dyn Progress,
    ) -> Result<Option<Self>, Error> {
        let file = match unpacking.bytes(path, progress) {
            Err(error) if is_local(path) && !error.is_fault() => return Ok(None),
            file => file?,
        };
        Self::of(path, file, unpacking).map(Some)
    }

    fn of(path: &Path, file: Arc<dyn ReadAt>, unpacking: &Unpacking) -> Result<Self, Error> {
        let is_encrypted = file.read(0..AGE.len() as u64)? == AGE;
        let decrypted = is_encrypted.then(|| unpacking.decrypt(&file));
        Ok(Self { path: path.to_path_buf(), file, decrypted: decrypted.transpose()? })
    }

    /// Downloads a compressed snapshot in an object store to a temporary file, for a caller that reads it several times.
    /// It stays compressed and encrypted. Returns any other archive as it is.
    pub(crate) fn downloaded(
        self,
        unpacking: &Unpacking,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        if !is_url(&self.path) || self.container()?.is_none() {
            return Ok(self);
        }
        progress.begin("read", self.file.size());
        let spool = copy(Cursor::new(self.stored(), progress), None, progress)?;
        Self::of(&self.path, Arc::new(Pieces::of_file(&spool.file, &self.path)?), unpacking)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    fn content(&self) -> &Arc<dyn ReadAt> {
        self.decrypted.as_ref().unwrap_or(&self.file)
    }

    /// The bytes of the file as it is stored.
    pub fn stored(&self) -> &dyn ReadAt {
        &*self.file
    }

    /// [`Kind::Encrypted`] or [`Kind::Compressed`].
    pub fn kind(&self) -> Kind {
        if self.decrypted.is_some() { Kind::Encrypted } else { Kind::Compressed }
    }

    /// Opens the compressed snapshot, or returns `None` if the file is anything else.
    ///
    /// # Errors
    /// Those of [`Container::open`], and [`Error::Bomb`].
    pub fn container(&self) -> Result<Option<Container>, Error> {
        let container = Container::open(Arc::clone(self.content()))?;
        refuse_bomb(self.file.size(), container.as_ref().map_or(0, Container::plain_bytes))?;
        Ok(container)
    }

    /// Checks that the file did not change since it was opened.
    ///
    /// # Errors
    /// Those of [`Source::check`].
    pub fn check(&self) -> Result<(), Error> {
        Ok(self.file.check()?)
    }

    /// Unpacks the file to a temporary one, if possible in `directory`. Returns `None` for a local file that is neither
    /// encrypted nor a compressed database.
    ///
    /// # Errors
    /// If the file cannot be read or decrypted or changes meanwhile, or if the temporary file cannot be written.
    pub fn unpack(
        self,
        unpacking: &Unpacking,
        directory: Option<&Path>,
        access: Access,
        progress: &dyn Progress,
    ) -> Result<Option<(Source, Unpacked)>, Error> {
        let (content, container) = (&**self.content(), self.container()?);
        let mut hashed = Hashed::default();
        let decompressed = match (&container, Compression::of(&content.read(0..4)?)) {
            (Some(container), _) => {
                let (spool, checked);
                (spool, checked, hashed) = decompress(container, directory, progress)?;
                Some((spool, checked))
            }
            (None, Some(compression)) => compression.unpack(content, directory, progress)?,
            (None, None) => None,
        };
        let kind = (decompressed.is_some() || self.decrypted.is_some()).then(|| self.kind());
        let (spool, checked) = match decompressed {
            Some(decompressed) => decompressed,
            None if kind.is_none() && is_local(&self.path) => return Ok(None),
            // Standard input is already in a temporary file.
            None if kind.is_none() && !is_url(&self.path) => {
                (unpacking.standard_input(progress)?.try_clone()?, Checked::default())
            }
            None => {
                progress.begin("unpack", content.size());
                (copy(Cursor::new(content, progress), directory, progress)?, Checked::default())
            }
        };
        self.check()?;
        let manifest = container.and_then(|container| container.manifest().cloned());
        let source = spool.source(&self.path, access)?;
        Ok(Some((
            source,
            Unpacked {
                archive: self,
                kind,
                manifest,
                checked,
                linkable: spool.into_linkable(),
                hashed,
            },
        )))
    }
}

/// Unpacks a compressed snapshot to a temporary file, if possible in `directory`.
pub(crate) fn decompress(
    container: &Container,
    directory: Option<&Path>,
    progress: &dyn Progress,
) -> io::Result<(Spool, Checked, Hashed)> {
    let spool = Spool::within(directory)?;
    spool.require_space(container.plain_bytes())?;
    progress.begin("unpack", container.plain_bytes());
    // Only a caller that keeps the file is sure to verify it.
    let hashed_bytes =
        directory.map_or(0, |_| container.plain_bytes().saturating_sub(TRAILER as u64));
    let hashing = Hashing::new(&spool.file, hashed_bytes);
    let write = |offset, bytes: &[u8]| {
        spool.write_at(offset, bytes).and_then(|()| hashing.add(offset, bytes))
    };
    let checked = container.check_chunks(0..container.chunks(), Some(&write), progress)?;
    let hashed = hashing.finish();
    Ok((spool, checked, hashed))
}
