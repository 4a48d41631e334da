//! Writes a snapshot to its destination: a file, a stream or an object store.

use std::{
    fmt,
    fs::File,
    io::{self, Write},
    path::Path,
    sync::{Mutex, PoisonError},
};

use super::{Output, OutputKind, Planned, check_new_object, refuse_dry_stream, target};
use crate::{
    base::large_file::ReadBack,
    base::progress::Progress,
    base::sha256::Sha256Hasher,
    base::staging::{Filesystem, Space, Stage, Target},
    error::Error,
    input::archive::{Stores, Unpacking},
    jobs::{Input, reading::input::archive_error_at},
    keyspace::snapshot,
};

/// The destination of a snapshot, which has passed the checks for an output.
#[derive(Debug)]
pub struct SnapshotDestination<'o> {
    place: Place<'o>,
    /// The description of the destination for the job's answer.
    pub output: Output,
    /// How much of a file is read back from the disk.
    pub read_back: ReadBack,
}

#[derive(Debug)]
enum Place<'o> {
    /// A file; in a dry run, also a stream.
    Target(Target),
    Stream(File),
    Object(&'o dyn Stores),
    Writer(&'o dyn SharedWriter),
}

/// A writer of the caller. Like a `File`, it accepts writes through a shared reference.
pub(crate) trait SharedWriter: Sync {
    fn write_bytes(&self, bytes: &[u8]) -> io::Result<usize>;
    fn flush_bytes(&self) -> io::Result<()>;
}

impl<W: Write + Send> SharedWriter for Mutex<W> {
    fn write_bytes(&self, bytes: &[u8]) -> io::Result<usize> {
        self.lock().unwrap_or_else(PoisonError::into_inner).write(bytes)
    }

    fn flush_bytes(&self) -> io::Result<()> {
        self.lock().unwrap_or_else(PoisonError::into_inner).flush()
    }
}

impl Write for &dyn SharedWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_bytes(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.flush_bytes()
    }
}

impl fmt::Debug for dyn SharedWriter + '_ {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SharedWriter")
    }
}

impl<'o> SnapshotDestination<'o> {
    /// Creates a destination for a writer of the caller. Answers call it `-`.
    pub(crate) fn of_writer(writer: &'o dyn SharedWriter, dry_run: bool) -> Self {
        let output = Output { dry_run, path: "-".into(), ..Output::default() };
        Self { place: Place::Writer(writer), output, read_back: ReadBack::Ends }
    }

    /// Checks `out`, and opens it if it is a stream. Call this before opening the input: the reader
    /// of a FIFO then sees the end of the stream even if the input is refused.
    pub fn validate_and_prepare(
        sources: &[&Path],
        out: &Path,
        unpacking: &'o Unpacking,
        dry_run: bool,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let read_back = ReadBack::Ends;
        if let Some(stores) = check_new_object(out, unpacking)? {
            let output = Output { dry_run, path: out.to_path_buf(), ..Output::default() };
            return Ok(Self { place: Place::Object(stores), output, read_back });
        }
        let target = target(sources, out, OutputKind::Backup, progress)?;
        refuse_dry_stream(&target, dry_run)?;
        let output = Output::new(&target, dry_run);
        let stream = if dry_run { None } else { target.open(&|| progress.interrupted())? };
        Ok(Self { place: stream.map_or(Place::Target(target), Place::Stream), output, read_back })
    }

    /// Returns the target if the output is a file.
    pub fn file_target(&self) -> Option<&Target> {
        match &self.place {
            Place::Target(target) if target.file().is_some() => Some(target),
            _ => None,
        }
    }

    /// Returns the filesystem of the output with its current free space, or `None` unless the
    /// output is a file.
    pub fn filesystem(&self) -> Option<Filesystem> {
        self.output.file.as_deref().map(Filesystem::of)
    }

    /// Describes the space that an output of this many `bytes` needs. `filesystem` comes from
    /// [`SnapshotDestination::filesystem`].
    pub fn space_requirement(&self, filesystem: Option<&Filesystem>, bytes: u64) -> Planned {
        Planned::new(
            vec![(self.output.path.clone(), bytes)],
            Space::of(filesystem.map(|fs| (fs, bytes))),
        )
    }

    /// Calls `fill` to write data from `input`, about `size_bytes` or less. Returns its result, the
    /// number of bytes written, and the file if the caller has one to publish. An object appears
    /// only if the input did not change.
    pub fn write<T>(
        &self,
        input: &Input,
        size_bytes: u64,
        progress: &dyn Progress,
        fill: impl FnOnce(&mut CountingWriter<'_>) -> Result<T, snapshot::Error>,
    ) -> Result<(T, u64, Option<Stage>), Error> {
        let fill = |out: &mut (dyn Write + Send)| {
            let mut out = CountingWriter { out, bytes: 0, hasher: None };
            let filled = fill(&mut out);
            // An interruption may have arrived as an I/O error.
            progress.go_on()?;
            let filled = filled?;
            out.flush().map_err(snapshot::Error::Stream)?;
            Ok((filled, out.bytes))
        };
        let out = &self.output.path;
        let check_input = |filled: Result<_, snapshot::Error>| {
            let (filled, bytes) = filled.map_err(|error| Error::new(error).at(out))?;
            input.check().map(|()| (filled, bytes, None))
        };

        match &self.place {
            Place::Target(target) => {
                let staged =
                    snapshot::write_file(target, size_bytes, self.read_back, progress, |file| {
                        fill(file)
                    });
                let ((filled, bytes), stage) = staged?.into_parts();
                input.check().map(|()| (filled, bytes, Some(stage)))
            }
            Place::Stream(stream) => check_input(fill(&mut &*stream)),
            &Place::Writer(mut writer) => check_input(fill(&mut writer)),
            Place::Object(stores) => {
                let mut upload = stores.create(out).map_err(archive_error_at(out))?;
                let filled = check_input(fill(&mut upload))?;
                upload.finish().map(|()| filled).map_err(archive_error_at(out))
            }
        }
    }
}

/// Counts the bytes that are written.
pub struct CountingWriter<'c> {
    out: &'c mut (dyn Write + Send),
    bytes: u64,
    /// If this is set, it hashes the bytes too.
    pub(super) hasher: Option<Sha256Hasher>,
}

impl Write for CountingWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let len = self.out.write(bytes)?;
        self.bytes += len as u64;
        self.hasher.iter_mut().for_each(|hasher| hasher.add(bytes.get(..len).unwrap_or(bytes)));
        Ok(len)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}
