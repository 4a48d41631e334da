//! What opening an archive needs, and where its bytes come from.

use std::{
    io::{self, IsTerminal as _},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, OnceLock, PoisonError},
};

use super::{
    Error, Identities, Spool, Stores, TempFilePolicy,
    bounds::Bounds,
    is_url,
    member::Members,
    pipe::Pipe,
    series::AllSeries,
    stores::ReadAhead,
    stream::{AGE_HEAD_BYTES, BlockingStream, StandardInput, is_armoured},
    tree::Trees,
};
use crate::{
    base::{progress::Progress, source::Pieces},
    input::container::{Container, ReadAt},
};

/// The keys, object stores and limits that opening an archive needs besides its path.
#[derive(Clone, Debug, Default)]
pub struct Unpacking {
    /// The keys for encrypted files.
    pub identities: Identities,
    /// The object stores, for paths that are URLs.
    pub stores: Option<Arc<dyn Stores>>,
    /// The backup that the caller chose in a tar or zip archive.
    pub(super) entry: Option<String>,
    /// The caller's limit for the expansion of a file.
    most_bytes: Option<u64>,
    /// Clones share the members, so that a job can open one again.
    pub(super) members: Members,
    pub(super) trees: Trees,
    pub(super) series: AllSeries,
    /// Standard input can be read only once, but a job may open its input again. Clones share the
    /// copy.
    input: Arc<OnceLock<Spool>>,
    pipe: Arc<Mutex<Pipe>>,
    bad_block: BadBlock,
    pub(crate) temp_file_policy: TempFilePolicy,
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
    /// Chooses the backup to read in a tar or zip archive that has several, by its name or the end
    /// of its name.
    pub fn choose_entry(&mut self, name: Option<String>) {
        self.entry = name;
    }

    pub(crate) fn has_entry(&self) -> bool {
        self.entry.is_some()
    }

    /// Sets how many bytes a file may expand to, and how long a stream or a JSON dump may be. With
    /// `None`, a dump may have 256 MiB, and the other limits follow from the input itself.
    pub fn limit(&mut self, most_bytes: Option<u64>) {
        self.most_bytes = most_bytes;
    }

    /// Sets the callback that lets plaintext go to a disk. `ask` gets the temporary directory, and
    /// returns false to refuse.
    ///
    /// Once a job has decrypted a file, or will encrypt its output, its temporary files are in
    /// memory. The job calls `ask` if a file does not fit, and before it stages a plain output for
    /// an object store. Without a callback, a job that has decrypted a file fails, unless it saves
    /// or archives a member. Any other job goes on.
    pub fn ask_before_disk(&mut self, ask: fn(&Path) -> bool) {
        self.temp_file_policy.ask = Some(ask);
    }

    /// Sets a callback that gets the temporary directory whenever plaintext is about to go there.
    pub fn warn_before_disk(&mut self, warn: fn(&Path)) {
        self.temp_file_policy.warn = Some(warn);
    }

    /// Returns whether a job with these options, or with a clone of them, has decrypted a file or
    /// encrypted its output.
    pub fn has_plaintext(&self) -> bool {
        self.temp_file_policy.is_secret()
    }

    /// Creates a temporary file for what a job has read. It is in memory if
    /// [`Unpacking::has_plaintext`].
    ///
    /// # Errors
    /// If no file can be created.
    pub fn spool(&self) -> io::Result<Spool> {
        self.temp_file_policy.spool(None)
    }

    /// Returns a copy of these options for a caller that takes what is left of a damaged file.
    pub(crate) fn tolerating_damage(&self) -> Self {
        Self { bad_block: BadBlock::Zeroed, ..self.clone() }
    }

    /// Returns a copy of these options for a caller that makes `path` its output in `directory`. If
    /// `path` is standard input and nobody has read it yet, it is copied there. The original
    /// options do not share that file, because it will change.
    pub(crate) fn spooling_stdin_to(
        &self,
        path: &Path,
        directory: Option<&Path>,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        if path != Path::new("-") || directory.is_none() || self.input.get().is_some() {
            return Ok(self.clone());
        }
        let input = Arc::new(self.read_standard_input(directory, progress)?.into());
        Ok(Self { input, ..self.clone() })
    }

    /// Copies `stream` to a temporary file, and returns options in which it replaces standard
    /// input. A caller that `accepts_any` bytes also gets a stream of no supported format.
    pub(crate) fn with_stream(
        &self,
        stream: &mut dyn io::Read,
        accepts_any: bool,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let (stream, spool) = (BlockingStream(stream), self.temp_file_policy.spool(None)?);
        let spool = Pipe::default().copy(stream, spool, (self, accepts_any), progress)?;

        // These are found by their paths, and every stream has the same path.
        let (members, trees, series) = Default::default();
        Ok(Self { input: Arc::new(spool.into()), members, trees, series, ..self.clone() })
    }

    pub(super) fn bounds(&self, stored_bytes: u64) -> Bounds {
        Bounds { stored_bytes, given_bytes: self.most_bytes }
    }

    /// Opens the plaintext of an age file, and keeps later temporary files in memory.
    pub(crate) fn decrypt(&self, file: &Arc<dyn ReadAt>) -> Result<Arc<dyn ReadAt>, Error> {
        let file = &if is_armoured(&file.read(0..AGE_HEAD_BYTES)?) {
            without_armour(file)?
        } else {
            Arc::clone(file)
        };
        let content = self.identities.decrypt(Arc::clone(file), self.bad_block)?;
        self.temp_file_policy.note_decryption();

        // Only a compressed snapshot has checksums that tell a zeroed block from data, so any other
        // file must refuse bad blocks.
        if self.bad_block == BadBlock::Zeroed && Container::open(Arc::clone(&content))?.is_none() {
            return self.identities.decrypt(Arc::clone(file), BadBlock::Refused);
        }
        Ok(content)
    }

    /// The temporary copy of standard input, which the first call creates.
    pub(super) fn standard_input(&self, progress: &dyn Progress) -> Result<&Spool, Error> {
        if let Some(spool) = self.input.get() {
            return Ok(spool);
        }
        let spool = self.read_standard_input(None, progress)?;
        Ok(self.input.get_or_init(|| spool))
    }

    fn read_standard_input(
        &self,
        directory: Option<&Path>,
        progress: &dyn Progress,
    ) -> Result<Spool, Error> {
        if io::stdin().is_terminal() {
            return Err(Error::Io(io::Error::other(
                "standard input is a terminal, not a snapshot",
            )));
        }
        let spool = self.temp_file_policy.spool(directory)?;
        let tolerates_damage = self.bad_block == BadBlock::Zeroed;
        let mut pipe = self.pipe.lock().unwrap_or_else(PoisonError::into_inner);
        pipe.copy(StandardInput, spool, (self, tolerates_damage), progress)
    }

    /// Returns the stores if `path` is a URL.
    ///
    /// # Errors
    /// If it is one, and there are no stores.
    pub(crate) fn stores_for(&self, path: &Path) -> Result<Option<&dyn Stores>, Error> {
        is_url(path).then(|| self.stores.as_deref().ok_or(Error::NoStores)).transpose()
    }

    /// Opens a file, an object or standard input, without decrypting it.
    ///
    /// # Errors
    /// If it cannot be opened.
    pub fn bytes(&self, path: &Path, progress: &dyn Progress) -> Result<Arc<dyn ReadAt>, Error> {
        if let Some(file) = self.series_file(path) {
            return Ok(file);
        } else if let Some(file) =
            self.unpacked_tree_containing(path).and_then(|tree| tree.pieces(path))
        {
            return Ok(Arc::new(file?));
        }
        Ok(match self.stores_for(path)? {
            Some(stores) => Arc::new(ReadAhead::new(stores.open(path)?)),
            None if is_local(path) => Arc::new(Pieces::open(path)?),
            None => Arc::new(Pieces::of_file(&self.standard_input(progress)?.file, path)?),
        })
    }

    /// The first `bytes` of the file at `path` as they are stored, if it can be read.
    pub(crate) fn read_first_bytes(
        &self,
        path: &Path,
        bytes: u64,
        progress: &dyn Progress,
    ) -> Option<Vec<u8>> {
        self.bytes(path, progress).ok()?.read(0..bytes).ok()
    }
}

/// Whether `path` is in the file system: neither a URL nor `-`, which means standard input.
pub(crate) fn is_local(path: &Path) -> bool {
    path != Path::new("-") && !is_url(path)
}

/// Resolves the symbolic links in the part of `path` that exists. So the path of an entry continues
/// the real path of its archive.
pub(crate) fn real_path(path: &Path) -> PathBuf {
    let resolve_at = |ancestor: &Path| {
        let mut real = ancestor.canonicalize().ok()?;
        real.extend(path.strip_prefix(ancestor).ok()?);
        Some(real)
    };
    path.ancestors()
        .filter(|_| is_local(path))
        .find_map(resolve_at)
        .unwrap_or_else(|| path.to_owned())
}

/// Whether `path` is a single file, an object or standard input.
pub fn is_file(path: &Path) -> bool {
    !is_local(path) || path.is_file()
}

/// Removes the armour of age. The result is still encrypted.
#[cfg(feature = "age")]
fn without_armour(file: &Arc<dyn ReadAt>) -> Result<Arc<dyn ReadAt>, Error> {
    use super::stream::copy;
    use crate::base::progress::Silent;
    let text = super::stream::Cursor::new(&**file, &Silent);
    let spool =
        copy(age::armor::ArmoredReader::new(text), Spool::new()?, &Silent).map_err(|error| {
            match error {
                Error::Io(why) => Error::Undecodable(format!("invalid age armor: {why}")),
                error => error,
            }
        })?;
    Ok(Arc::new(Pieces::of_file(&spool.file, Path::new("the encrypted file"))?))
}

#[cfg(not(feature = "age"))]
fn without_armour(_: &Arc<dyn ReadAt>) -> Result<Arc<dyn ReadAt>, Error> {
    Err(Error::NoIdentity)
}
