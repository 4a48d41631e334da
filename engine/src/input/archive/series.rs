//! A backup of many files that lies in an archive: a continuous archive, or full snapshots with
//! their deltas.
//!
//! As long as something holds the series, [`Unpacking`] lists the path of the archive as if it were
//! the folder of these files. They stay compressed and encrypted, and share one temporary file,
//! because there can be more of them than a process may open.

use std::{
    collections::BTreeMap,
    io::{self, Read, Seek as _},
    ops::Range,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError, Weak},
};

use super::{
    Archive, Error, FolderListing, Spool, Stored, UnappliedSource, Unpacking, stream::append,
};
use crate::{
    base::finding::Finding,
    base::progress::{Progress, Silent},
    base::source::{Access, Pieces},
    base::time::Time,
    input::container::ReadAt,
};

/// The series that are unpacked at present.
pub(super) type AllSeries = Arc<Mutex<Vec<Weak<PackedMultiFileBackup>>>>;

/// The files of a series while they are unpacked.
pub(super) struct SeriesFiles {
    spool: Spool,
    /// The bytes of each file in `spool`, by its path in the series.
    ranges: BTreeMap<PathBuf, Range<u64>>,
}

impl SeriesFiles {
    pub fn new(spool: Spool) -> Self {
        Self { spool, ranges: BTreeMap::new() }
    }

    pub fn has_full_snapshot(&self) -> bool {
        let mut names = self.ranges.keys().filter_map(|path| path.file_name());
        names.any(|name| name.as_encoded_bytes().starts_with(b"Full-"))
    }

    /// Appends the file `name` to the shared temporary file.
    pub fn add(&mut self, name: &str, content: impl Read) -> Result<(), Error> {
        let start = self.spool.stream_position()?;
        append(content, &mut self.spool, &Silent)?;
        self.ranges.insert(name.into(), start..self.spool.stream_position()?);
        Ok(())
    }
}

/// The unpacked files of a series.
#[derive(Debug)]
pub(crate) struct PackedMultiFileBackup {
    archive: Archive,
    /// The entry that the caller asked for.
    wanted: Option<String>,
    bytes: Pieces,
    ranges: BTreeMap<PathBuf, Range<u64>>,
    pub unpack_findings: Vec<Finding>,
    pub unapplied_sources: Vec<UnappliedSource>,
}

impl PackedMultiFileBackup {
    /// Finishes a series, and registers it with `unpacking`, so that its files can be opened by
    /// their paths.
    pub(super) fn new(
        archive: Archive,
        SeriesFiles { spool, ranges }: SeriesFiles,
        (unpack_findings, unapplied): (Vec<Finding>, Vec<UnappliedSource>),
        unpacking: &Unpacking,
    ) -> Result<Arc<Self>, Error> {
        let (bytes, wanted) =
            (Pieces::of_file(&spool.file, archive.path())?, unpacking.entry.clone());
        let series = Arc::new(Self {
            archive,
            wanted,
            bytes,
            ranges,
            unpack_findings,
            unapplied_sources: unapplied,
        });

        let mut registry = unpacking.series.lock().unwrap_or_else(PoisonError::into_inner);
        registry.retain(|series| series.strong_count() > 0);
        registry.push(Arc::downgrade(&series));
        Ok(series)
    }
}

/// One file of a series.
struct Entry(Arc<PackedMultiFileBackup>, Range<u64>);

impl ReadAt for Entry {
    fn size(&self) -> u64 {
        self.1.end - self.1.start
    }

    fn read_into(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        if offset.saturating_add(buffer.len() as u64) > self.size() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.0.bytes.read_into(self.1.start + offset, buffer)
    }
}

impl Unpacking {
    /// The series that `path` names or lies in, and the rest of the path.
    pub(super) fn series_containing<'p>(
        &self,
        path: &'p Path,
    ) -> Option<(Arc<PackedMultiFileBackup>, &'p Path)> {
        let registry = self.series.lock().unwrap_or_else(PoisonError::into_inner).clone();
        registry.iter().rev().filter_map(Weak::upgrade).find_map(|series| {
            let inner_path = path.strip_prefix(series.archive.path()).ok()?;
            (series.wanted == self.entry).then_some((series, inner_path))
        })
    }

    /// The series in the archive at `path`, if it is still unpacked and the archive has not
    /// changed.
    pub(crate) fn cached_series(&self, path: &Path) -> Option<Arc<PackedMultiFileBackup>> {
        let (series, inner_path) = self.series_containing(path)?;
        (inner_path.as_os_str().is_empty() && series.archive.check().is_ok()).then_some(series)
    }

    /// Unpacks the series in the file at `path`. Returns `None` if the file holds another kind of
    /// backup.
    pub(crate) fn unpack_series(
        &self,
        path: &Path,
        access: Access,
        progress: &dyn Progress,
    ) -> Result<Option<Arc<PackedMultiFileBackup>>, Error> {
        let Some(archive) = Archive::open(path, self, progress)? else { return Ok(None) };
        Ok(archive
            .unpack(self, None, access, progress)?
            .and_then(|(_, unpacked)| unpacked.multi_file_backup))
    }

    /// Opens a file of a series.
    pub(super) fn series_file(&self, path: &Path) -> Option<Arc<dyn ReadAt>> {
        let (series, inner_path) = self.series_containing(path)?;
        let range = series.ranges.get(inner_path)?.clone();
        Some(Arc::new(Entry(series, range)))
    }

    /// Lists a folder of a series.
    pub(super) fn series_folder(&self, dir: &Path) -> Option<FolderListing> {
        let (series, inner_path) = self.series_containing(dir)?;
        let mut folder = FolderListing::default();
        let candidates = series.ranges.range(inner_path.to_owned()..);
        for (name, range) in
            candidates.map_while(|(name, range)| Some((name.strip_prefix(inner_path).ok()?, range)))
        {
            let mut parts = name.iter();
            let Some(path) = parts.next().map(|first| dir.join(first)) else { continue };
            if parts.next().is_none() {
                folder.files.push(stored(path, range.end - range.start));
            } else if folder.folders.last() != Some(&path) {
                folder.folders.push(path);
            }
        }
        Some(folder)
    }
}

/// Describes a file of a series. It gets no modification time, because the time in its name counts.
pub(super) fn stored(path: PathBuf, bytes: u64) -> Stored {
    Stored { path, bytes, modified: Time::from_seconds(0) }
}
