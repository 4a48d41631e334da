//! Recognises an archive, decrypts it, and unpacks it.

use std::{
    fmt,
    fs::File,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{
    Error, FORMAT_DETECTION_BYTES, PackedMember, PackedMultiFileBackup, Spool, TempFilePolicy,
    UnappliedSource, Unpacking,
    bounds::{Bounds, db_bytes},
    contents::{self, Contents, Kept},
    hashing::Hashing,
    is_local, is_url,
    stream::{AGE_HEAD_BYTES, Cursor, STEP, copy, is_encrypted},
    transit::{self, Transit},
    walk::has_layer,
};
use crate::{
    base::finding::Finding,
    base::progress::Progress,
    base::sha256::{Sha256Hasher, Sha256IntermediateStates},
    base::source::{Access, Pieces, Source},
    input::container::{Checked, Container, Manifest, ReadAt},
    input::datadir::Kind,
    keyspace::snapshot::TRAILER,
};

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
#[derive(Clone)]
pub struct Archive {
    path: PathBuf,
    file: Arc<dyn ReadAt>,
    bounds: Bounds,
    /// Its content, if it is encrypted.
    decrypted: Option<Arc<dyn ReadAt>>,
    pub(crate) temp_file_policy: TempFilePolicy,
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
    /// The temporary file, if it is in the directory that the caller chose and can get a name
    /// there.
    pub(crate) linkable_temp_file: Option<File>,
    /// The part of the temporary file that was hashed on the way.
    pub(crate) hashed_prefix: Sha256Hasher,
    /// The states of SHA-256 in its manifest. An outline has no use for them.
    pub(crate) sha256_intermediate_states: Sha256IntermediateStates,
    /// Which entry was read, and which damage in transit was undone.
    pub(crate) unpack_findings: Vec<Finding>,
    /// All files, if the archive holds a member.
    pub(crate) member: Option<Arc<PackedMember>>,
    /// All files, if the archive holds a series.
    pub(crate) multi_file_backup: Option<Arc<PackedMultiFileBackup>>,
    /// The other entries that may hold data.
    pub(crate) unapplied_sources: Vec<UnappliedSource>,
}

impl Unpacked {
    /// Describes an archive without damage, a manifest or other entries.
    pub(super) fn of(archive: Archive, kind: Option<Kind>) -> Self {
        let (checked, hashed, hints, remarks) = Default::default();
        Self {
            archive,
            kind,
            manifest: None,
            checked,
            linkable_temp_file: None,
            hashed_prefix: hashed,
            sha256_intermediate_states: hints,
            unpack_findings: remarks,
            member: None,
            multi_file_backup: None,
            unapplied_sources: Vec::new(),
        }
    }

    /// Describes a sound compressed snapshot that is read where it is.
    pub(crate) fn left_compressed(archive: Archive, container: &Container) -> Self {
        let kind = Some(archive.kind());
        Self { manifest: container.manifest().cloned(), ..Self::of(archive, kind) }
    }
}

impl Archive {
    /// Opens a file, an object, or standard input for `-`. Returns `None` for a path that is not a
    /// file or cannot be opened.
    ///
    /// # Errors
    /// If the file cannot be read, or is encrypted and cannot be decrypted.
    pub fn open(
        path: &Path,
        unpacking: &Unpacking,
        progress: &dyn Progress,
    ) -> Result<Option<Self>, Error> {
        let file = match unpacking.bytes(path, progress) {
            Err(error) if is_local(path) && !error.is_open_fault() => return Ok(None),
            file => file?,
        };
        Self::of(path, file, unpacking).map(Some)
    }

    /// Wraps the opened `file`, and prepares to decrypt it if it is encrypted.
    pub(super) fn of(
        path: &Path,
        file: Arc<dyn ReadAt>,
        unpacking: &Unpacking,
    ) -> Result<Self, Error> {
        let decrypted = is_encrypted(&file.read(0..AGE_HEAD_BYTES)?)
            .then(|| unpacking.decrypt(&file))
            .transpose()?;
        Ok(Self {
            path: path.to_path_buf(),
            bounds: unpacking.bounds(file.size()),
            file,
            decrypted,
            temp_file_policy: unpacking.temp_file_policy.clone(),
        })
    }

    /// Downloads a compressed snapshot in an object store to a temporary file, for a caller that
    /// reads it several times. It stays compressed and encrypted. Returns any other archive as it
    /// is.
    pub(crate) fn download_if_remote(
        self,
        unpacking: &Unpacking,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        if !is_url(&self.path) || self.container()?.is_none() {
            return Ok(self);
        }
        progress.begin("read", self.file.size());
        let spool = copy(Cursor::new(self.stored(), progress), Spool::new()?, progress)?;
        Self::of(&self.path, Arc::new(Pieces::of_file(&spool.file, &self.path)?), unpacking)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The decrypted bytes, or the stored ones if the file is not encrypted.
    pub(super) fn content(&self) -> &Arc<dyn ReadAt> {
        self.decrypted.as_ref().unwrap_or(&self.file)
    }

    /// Returns the bytes of the file as it is stored.
    pub fn stored(&self) -> &dyn ReadAt {
        &*self.file
    }

    /// Returns [`Kind::Encrypted`] or [`Kind::Compressed`].
    pub fn kind(&self) -> Kind {
        if self.decrypted.is_some() { Kind::Encrypted } else { Kind::Compressed }
    }

    /// Opens the compressed snapshot, or returns `None` if the file is anything else.
    ///
    /// # Errors
    /// Those of [`Container::open`], and [`Error::Bomb`].
    pub fn container(&self) -> Result<Option<Container>, Error> {
        let container = Container::open(Arc::clone(self.content()))?;
        self.bounds.require_at_most(
            container.as_ref().map_or(0, Container::plain_bytes),
            self.bounds.container_limit(),
        )?;
        Ok(container)
    }

    /// Checks that the file did not change since it was opened.
    ///
    /// # Errors
    /// Those of [`Source::check`].
    pub fn check(&self) -> Result<(), Error> {
        Ok(self.file.check()?)
    }

    /// Unpacks the backup to a temporary file, if possible in `directory`. Of a member, it returns
    /// the db alone, which is empty if there is none. A continuous archive or a folder with deltas
    /// gives no bytes either: `member::open` builds their state. Returns `None` for a local file
    /// that has nothing to unpack.
    ///
    /// # Errors
    /// If the file cannot be read or decrypted, changes meanwhile, expands too far or does not hold
    /// exactly one backup, or if the temporary file cannot be written.
    pub fn unpack(
        self,
        unpacking: &Unpacking,
        directory: Option<&Path>,
        access: Access,
        progress: &dyn Progress,
    ) -> Result<Option<(Source, Unpacked)>, Error> {
        let (content, mut container) = (&**self.content(), self.container()?);
        let head = match &container {
            Some(container) if container.has_sound_ends() => Vec::new(),
            _ => head_unless_whole(content)?,
        };
        // Damage in transit must be undone first, which only a walk does.
        container.take_if(|_| Transit::of(&head).is_some());
        let hints = container
            .as_ref()
            .map(Container::sha256_intermediate_states)
            .transpose()?
            .flatten()
            .unwrap_or_default();

        let plain = Contents::plain;
        let (mut hashed, mut kind) = (Sha256Hasher::default(), Some(self.kind()));
        let Contents { kept, checked, remarks, mut unapplied } = if let Some(container) = &container
        {
            let (spool, checked);
            (spool, checked, hashed) =
                decompress(container, &hints, &self.temp_file_policy, directory, progress)?;
            plain(spool, checked)
        } else if let Some(contents) =
            self.unpack_layers(&head, unpacking, (directory, access), progress)?
        {
            contents
        } else {
            // The file has no layer to remove, so it is at most copied.
            kind = kind.filter(|_| self.decrypted.is_some());
            let is_plain_file = kind.is_none() && unpacking.series_file(&self.path).is_none();
            if is_plain_file && is_local(&self.path) {
                return Ok(None);
            } else if is_plain_file && !is_url(&self.path) {
                // Standard input is already in a temporary file.
                plain(unpacking.standard_input(progress)?.try_clone()?, Checked::default())
            } else {
                progress.begin("unpack", content.size());
                let mut spool = self.temp_file_policy.spool(directory)?;
                spool.reserve(content.size())?;
                plain(copy(Cursor::new(content, progress), spool, progress)?, Checked::default())
            }
        };
        self.check()?;

        // The names of entries become paths that continue that of the archive.
        for part in &mut unapplied {
            part.path = match part.path.as_os_str().is_empty() {
                true => self.path.clone(),
                false => self.path.join(&part.path),
            };
        }

        Ok(Some(match kept {
            Kept::File(spool) => {
                let source = spool.source(&self.path, access)?;
                let (manifest, linkable) =
                    (container.and_then(|it| it.manifest().cloned()), spool.into_linkable());
                (
                    source,
                    Unpacked {
                        manifest,
                        checked,
                        linkable_temp_file: linkable,
                        hashed_prefix: hashed,
                        sha256_intermediate_states: hints,
                        unpack_findings: remarks,
                        unapplied_sources: unapplied,
                        ..Unpacked::of(self, kind)
                    },
                )
            }
            Kept::Series(files) => {
                // Each file has its own checksums, so the state up to the damage is still right.
                let remarks = [remarks, checked.findings].concat();
                let series = Some(PackedMultiFileBackup::new(
                    self.clone(),
                    files,
                    (remarks, unapplied),
                    unpacking,
                )?);
                (
                    Source::from_bytes(Vec::new()),
                    Unpacked { multi_file_backup: series, ..Unpacked::of(self, kind) },
                )
            }
            Kept::Member(name, files) => {
                let member = PackedMember::new(
                    self,
                    (&name, files),
                    (checked, remarks, unapplied),
                    unpacking,
                );
                let db = member.tree.source(&member.located().db, access).transpose()?;
                (db.unwrap_or_else(|| Source::from_bytes(Vec::new())), member.unpacked())
            }
        }))
    }

    /// Unpacks what another program has packed, or joins the parts of a split snapshot. Returns
    /// `None` if the file, which begins with `head`, is neither.
    fn unpack_layers(
        &self,
        head: &[u8],
        unpacking: &Unpacking,
        destination: (Option<&Path>, Access),
        progress: &dyn Progress,
    ) -> Result<Option<Contents>, Error> {
        let content = &**self.content();
        if has_layer(head) {
            // A series in a file of a series could nest without end.
            let keeps_series = unpacking.series_file(&self.path).is_none();
            return contents::unpack(content, (unpacking, keeps_series), destination, progress)
                .map(Some);
        }

        let may_be_part =
            !head.is_empty() && db_bytes(head).is_none_or(|bytes| bytes >= content.size());
        let parts = (may_be_part && is_local(&self.path))
            .then(|| transit::split_parts(&self.path))
            .flatten();
        parts.map_or(Ok(None), |parts| {
            contents::join(
                parts,
                self.temp_file_policy.spool(destination.0)?,
                destination.1,
                progress,
            )
        })
    }
}

/// Reads the beginning of a file. Returns no bytes for a db or snapshot of the right length, which
/// most files are.
fn head_unless_whole(file: &dyn ReadAt) -> io::Result<Vec<u8>> {
    const USUAL_PAGE_SIZE: u64 = 4096;

    let extra_bytes = db_bytes(&file.read(0..FORMAT_DETECTION_BYTES)?)
        .and_then(|bytes| file.size().checked_sub(bytes));
    let is_whole = extra_bytes.is_some_and(|extra_bytes| {
        extra_bytes == TRAILER as u64 || extra_bytes % USUAL_PAGE_SIZE == 0
    });
    if is_whole { Ok(Vec::new()) } else { file.read(0..STEP as u64) }
}

/// Unpacks a compressed snapshot to a temporary file, if possible in `directory`. Also returns its
/// damage, and the hash of all but its last 32 bytes, which stays empty without a `directory`.
pub(crate) fn decompress(
    container: &Container,
    hints: &Sha256IntermediateStates,
    policy: &TempFilePolicy,
    directory: Option<&Path>,
    progress: &dyn Progress,
) -> io::Result<(Spool, Checked, Sha256Hasher)> {
    let mut spool = policy.spool(directory)?;
    spool.require_space(container.plain_bytes())?;
    progress.begin("unpack", container.plain_bytes());

    // Only a caller that keeps the file is sure to verify it.
    let hashed_bytes =
        directory.map_or(0, |_| container.plain_bytes().saturating_sub(TRAILER as u64));
    let hashing = Hashing::new(&spool.file, hashed_bytes, hints);
    let write = |offset, bytes: &[u8]| {
        spool.write_at(offset, bytes).and_then(|()| hashing.add(offset, bytes))
    };
    let checked = container.check_chunks(0..container.chunks(), Some(&write), progress)?;
    let hashed = hashing.finish();
    Ok((spool, checked, hashed))
}
