//! Reads the bytes of a file, through a memory map or into memory. This is the only module with
//! `unsafe` code.
//!
//! A map is fast, but a failing disk, or another process that truncates the file, raises SIGBUS.
//! Here both become an error: [`FaultGuard`] replaces unreadable pages with zeros and records their
//! offset, and [`Source::check`] reports it. **Do not show any result before `check` has passed**:
//! until then, the bytes may be zeros that are not in the file. [`Source::read`] needs no signal
//! handler and works wherever a map does.
//!
//! Another process may write to a file while it is mapped (as a running server does with its `db`).
//! Its bytes then change under the reader, and two reads of the same byte can differ. Readers must
//! therefore copy a value first and validate the copy. `check` detects such a change afterwards by
//! the file's length and times. It misses changes that fall within the resolution of the file
//! system's clock (a few milliseconds), and writers that reset the times.
//!
//! Start at [`Source`]. This module does not know what the bytes mean.
#![cfg_attr(
    any(target_os = "linux", target_arch = "x86_64"),
    expect(
        unsafe_code,
        reason = "maps, and the signal handler that makes them safe to read, are only here"
    )
)]

use std::fs::{File, Metadata};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use crate::base::os::{self, FileTypeExt as _, MetadataExt as _};

mod error;
#[cfg(not(target_os = "linux"))]
#[path = "source/without_maps.rs"]
mod guard;
mod pieces;
mod shortage;
pub use error::{Change, Error, Kind};
pub use guard::{FaultGuard, is_open_elsewhere};
pub(crate) use guard::{
    begin_writeback, evict, exceeds_cache, is_cached, load, prefer_huge_pages, read_in_blocks,
    read_single_pages, will_need,
};
pub(crate) use pieces::Pieces;
pub(crate) use shortage::note_shortage;

/// Holds the bytes of a file, or bytes that are only in memory. The file is opened read-only, and
/// is never locked.
///
/// The file stays open for the lifetime of this value, so that [`Source::check`] checks the file
/// that was read and not a new file with the same name.
#[derive(Debug)]
pub struct Source {
    bytes: Bytes,
    file: Option<OpenFile>,
}

#[derive(Debug)]
enum Bytes {
    Owned(Vec<u8>),
    Mapped(guard::Mapping),
}

/// An open file, and its metadata from before the first byte was read.
#[derive(Debug)]
struct OpenFile {
    file: File,
    path: PathBuf,
    /// Whether the file was opened by `path`. If the caller passed in an open file, `path` is only
    /// a label.
    by_path: bool,
    /// Whether only this process can reach the file, so that every change is intended.
    is_private: bool,
    stamp: FileStamp,
}

/// The metadata by which a change to a file is detected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FileStamp {
    len: u64,
    dev: u64,
    ino: u64,
    mtime: Option<SystemTime>,
    ctime: (i64, i64),
}

/// Selects how files are accessed.
#[derive(Clone, Copy, Debug, Default)]
pub enum Access {
    /// Files are mapped into memory. The guard proves that the SIGBUS handler is installed.
    Map(FaultGuard),
    /// Files are read into memory.
    #[default]
    Read,
}

impl Source {
    /// Maps or reads the file at `path`. If no more files can be mapped, it reads the file instead:
    /// a member may have thousands of segments and snapfiles.
    ///
    /// # Errors
    /// Those of [`Source::map`] or [`Source::read`].
    pub fn open(path: impl AsRef<Path>, access: Access) -> Result<Self, Error> {
        let path = path.as_ref();
        match access {
            Access::Map(guard) => match Self::map(path, guard) {
                Err(Error::TooManyMaps { .. }) => Self::read(path),
                mapped => mapped,
            },
            Access::Read => Self::read(path),
        }
    }

    /// Maps or reads a file that is already open. `label` names it in errors and is never used as a
    /// path.
    ///
    /// # Errors
    /// Those of [`Source::map`] or [`Source::read`].
    pub fn open_file(file: &File, label: impl AsRef<Path>, access: Access) -> Result<Self, Error> {
        match access {
            Access::Map(guard) => Self::map_file(file, label, guard),
            Access::Read => Self::read_file(file, label),
        }
    }

    /// Maps the file at `path`. Its pages are read when they are first accessed.
    ///
    /// Threads that access the bytes must not block SIGBUS: the kernel kills a process that blocks
    /// the signal of its own fault. A system call that accesses an unreadable page of the map fails
    /// with `EFAULT` instead.
    ///
    /// # Errors
    /// [`Error::Open`], [`Error::NotAFile`], [`Error::Map`], [`Error::TooManyMaps`], and
    /// [`Error::TooLarge`] if the file does not fit into the address space.
    pub fn map(path: impl AsRef<Path>, guard: FaultGuard) -> Result<Self, Error> {
        Self::map_opened(OpenFile::open(path.as_ref())?, guard)
    }

    /// Maps a file that is already open. `label` names it in errors and is never used as a path.
    ///
    /// # Errors
    /// Those of [`Source::map`].
    pub fn map_file(
        file: &File,
        label: impl AsRef<Path>,
        guard: FaultGuard,
    ) -> Result<Self, Error> {
        Self::map_opened(OpenFile::from_file(file, label.as_ref())?, guard)
    }

    /// Reads the whole file at `path` into memory.
    ///
    /// # Errors
    /// [`Error::Open`], [`Error::NotAFile`], [`Error::Read`] with the offset at which reading
    /// failed, [`Error::TooLarge`] if the file does not fit into the memory of this machine or
    /// cgroup, [`Error::Changed`] if the file became shorter in the meantime.
    pub fn read(path: impl AsRef<Path>) -> Result<Self, Error> {
        Self::read_opened(OpenFile::open(path.as_ref())?)
    }

    /// Reads a file that is already open, from its start; this moves its position. `label` names it
    /// in errors and is never used as a path.
    ///
    /// # Errors
    /// Those of [`Source::read`].
    pub fn read_file(file: &File, label: impl AsRef<Path>) -> Result<Self, Error> {
        Self::read_opened(OpenFile::from_file(file, label.as_ref())?)
    }

    /// Wraps bytes that are already in memory. Their [`Source::check`] always passes.
    pub fn from_bytes(bytes: Vec<u8>) -> Self {
        Self { bytes: Bytes::Owned(bytes), file: None }
    }

    /// Returns what the file would contain if it were truncated to `keep_bytes`, and `writes` were
    /// then applied. Each write is an offset with its bytes, and may extend the content. The file
    /// itself does not change. If it is mapped, only the pages that are written to use memory.
    ///
    /// # Errors
    /// Those of [`Source::check`]; [`Error::Map`] and [`Error::TooLarge`] if there is not enough
    /// memory or address space; [`Error::Beyond`] if the source has fewer than `keep_bytes`.
    pub fn overlaid(self, keep_bytes: u64, writes: &[(u64, &[u8])]) -> Result<Self, Error> {
        self.check()?;
        let too_short = Error::Beyond { len_bytes: self.len() as u64, wanted_bytes: keep_bytes };
        let keep = usize::try_from(keep_bytes).ok().filter(|&keep| keep <= self.len());
        let keep = keep.ok_or(too_short)?;

        let too_large = || Error::TooLarge {
            path: self.path().unwrap_or(Path::new("memory")).to_path_buf(),
            len_bytes: keep_bytes,
            limit_bytes: isize::MAX as u64,
        };
        let mut len = keep;
        for (offset, bytes) in writes {
            let end =
                usize::try_from(*offset).ok().and_then(|start| start.checked_add(bytes.len()));
            len = len.max(end.filter(|&end| isize::try_from(end).is_ok()).ok_or_else(too_large)?);
        }

        let bytes = match (&self.bytes, &self.file) {
            (Bytes::Mapped(mapping), Some(opened)) => {
                // This maps the file again, so earlier writes must be applied again as well.
                let (file_len, mut all_writes) = mapping.overlay_parts(keep);
                all_writes.extend_from_slice(writes);
                let (file, path) = (&opened.file, opened.path.as_path());
                Bytes::Mapped(guard::Mapping::overlaid(file, path, file_len, len, &all_writes)?)
            }
            _ => {
                let mut owned = match self.bytes {
                    Bytes::Owned(owned) => owned,
                    Bytes::Mapped(_) => return Err(too_large()),
                };
                owned.truncate(keep);
                owned
                    .try_reserve_exact(len - keep)
                    .map_err(|_| Error::NoMemory { len_bytes: len as u64 }.note_if_shortage())?;
                owned.resize(len, 0);
                apply_writes(&mut owned, writes);
                return Ok(Self { bytes: Bytes::Owned(owned), file: self.file });
            }
        };
        Ok(Self { bytes, file: self.file })
    }

    /// Returns a second source of the same bytes. If the file is mapped, both share its memory.
    ///
    /// # Errors
    /// [`Error::Open`] if the file cannot be opened again, [`Error::Map`], [`Error::TooManyMaps`],
    /// and [`Error::NoMemory`] if there is not enough memory for a copy.
    pub fn try_clone(&self) -> Result<Self, Error> {
        let file = self.file.as_ref().map(OpenFile::try_clone).transpose()?;
        let bytes = match (&self.bytes, &file) {
            (Bytes::Mapped(mapping), Some(opened)) => {
                let (file_len, writes) = mapping.overlay_parts(self.len());
                let (file, path) = (&opened.file, opened.path.as_path());
                let len = self.len();
                Bytes::Mapped(guard::Mapping::overlaid(file, path, file_len, len, &writes)?)
            }
            _ => {
                let (mut copy, bytes) = (Vec::new(), self.bytes());
                let len_bytes = bytes.len() as u64;
                if len_bytes > memory_limit_for(len_bytes)
                    || copy.try_reserve_exact(bytes.len()).is_err()
                {
                    return Err(Error::NoMemory { len_bytes }.note_if_shortage());
                }
                copy.extend_from_slice(bytes);
                Bytes::Owned(copy)
            }
        };
        Ok(Self { bytes, file })
    }

    fn map_opened(opened: OpenFile, guard: FaultGuard) -> Result<Self, Error> {
        let bytes = match opened.stamp.len {
            0 => Bytes::Owned(Vec::new()),
            len_bytes => {
                Bytes::Mapped(guard::Mapping::new(&opened.file, &opened.path, len_bytes, guard)?)
            }
        };
        Ok(Self { bytes, file: Some(opened) })
    }

    fn read_opened(opened: OpenFile) -> Result<Self, Error> {
        let bytes = opened.read_whole()?;
        Ok(Self { bytes: Bytes::Owned(bytes), file: Some(opened) })
    }

    /// Returns all bytes of the file. The length is the one that the file had when it was opened.
    pub fn bytes(&self) -> &[u8] {
        match &self.bytes {
            Bytes::Owned(bytes) => bytes,
            Bytes::Mapped(mapping) => mapping.bytes(),
        }
    }

    /// Returns the number of bytes.
    pub fn len(&self) -> usize {
        self.bytes().len()
    }

    /// Returns whether there are no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns whether the file is mapped rather than read into memory.
    pub fn is_mapped(&self) -> bool {
        matches!(self.bytes, Bytes::Mapped(_))
    }

    /// Returns whether another process can change the bytes, by writing to the mapped file.
    pub(crate) fn is_shared(&self) -> bool {
        self.is_mapped() && self.file.as_ref().is_some_and(|opened| !opened.is_private)
    }

    /// Returns the path or label of the file, or `None` for bytes in memory.
    pub fn path(&self) -> Option<&Path> {
        self.file.as_ref().map(|opened| opened.path.as_path())
    }

    /// Checks that everything read from [`Source::bytes`] so far is valid.
    ///
    /// # Errors
    /// [`Error::Fault`] if a page of the map could not be read; [`Error::Changed`] if the file's
    /// length, identity or times have changed since it was opened; [`Error::Open`] if its metadata
    /// cannot be read.
    pub fn check(&self) -> Result<(), Error> {
        self.check_with(OpenFile::check)
    }

    /// Checks that the bytes have not changed since [`Source::check`] passed. Bytes that were read
    /// into memory cannot change. Unlike `check`, it accepts that a mapped file was renamed or
    /// removed, or has another mode.
    pub(crate) fn check_contents(&self) -> Result<(), Error> {
        if self.is_mapped() { self.check_with(OpenFile::check_contents) } else { Ok(()) }
    }

    /// Fails if a page of the map could not be read. Otherwise it runs `check_file`, unless the
    /// file is private.
    fn check_with(&self, check_file: fn(&OpenFile) -> Result<(), Error>) -> Result<(), Error> {
        let Some(opened) = &self.file else { return Ok(()) };
        if let Bytes::Mapped(mapping) = &self.bytes
            && let Some(offset) = mapping.fault()
        {
            return Err(Error::Fault { path: opened.path.clone(), offset });
        }
        if opened.is_private { Ok(()) } else { check_file(opened) }
    }

    /// Declares that only this process can reach the file. [`Source::check`] then accepts changes.
    pub(crate) fn private(mut self) -> Self {
        self.file.iter_mut().for_each(|opened| opened.is_private = true);
        self
    }
}

/// Asks the processor to fetch the start of `bytes` into its cache. This is only a hint: it never
/// causes a page fault, and does nothing on processors other than x86-64.
pub fn prefetch(bytes: &[u8]) {
    if let Some(first) = bytes.first() {
        prefetch_value(first);
    }
}

/// Like [`prefetch`], for all of `bytes` up to 4 KiB. Beyond that, the hardware prefetcher
/// recognises the sequential access.
#[inline]
pub(crate) fn prefetch_all(bytes: &[u8]) {
    // Each call fetches two cache lines of 64 bytes.
    bytes.iter().take(4096).step_by(128).for_each(prefetch_value);
}

/// Like [`prefetch`], for `value` and the memory after it.
#[inline]
pub(crate) fn prefetch_value<T>(value: &T) {
    /// Two cache lines are enough for a page's header and its first elements.
    const OFFSETS: [usize; 2] = [0, 64];
    for offset in OFFSETS {
        prefetch_beyond(value, offset);
    }
}

/// Like [`prefetch`], for one cache line at `offset` bytes from `value`, which may be outside of
/// it.
#[inline]
pub(crate) fn prefetch_beyond<T>(value: &T, offset: usize) {
    #[cfg(target_arch = "x86_64")]
    {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        let line = std::ptr::from_ref(value).cast::<i8>().wrapping_add(offset);
        // SAFETY: a prefetch neither reads nor faults, whatever the address, and every x86-64
        // processor supports it.
        unsafe { _mm_prefetch::<_MM_HINT_T0>(line) }
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = (value, offset);
}

/// Returns the memory that is available for a new buffer of `len_bytes`. The cgroup is only
/// consulted for a large buffer, because a member can have thousands of small files.
fn memory_limit_for(len_bytes: u64) -> u64 {
    const SMALL_FILE_BYTES: u64 = 1 << 20;
    let free_in_cgroup = if len_bytes > SMALL_FILE_BYTES { os::free_in_cgroup() } else { None };
    let for_buffer = free_in_cgroup.map(|free| free.saturating_sub(working_memory_for(len_bytes)));
    os::memory_bytes().min(for_buffer.unwrap_or(u64::MAX))
}

/// Estimates the memory that a job needs besides a loaded file of `len_bytes`, for its output
/// buffers and its tables. The kernel kills a process that exceeds the limit of its cgroup, so this
/// much has to be left free.
fn working_memory_for(len_bytes: u64) -> u64 {
    const OUTPUT_BUFFER_BYTES: u64 = 32 << 20;
    len_bytes.min(OUTPUT_BUFFER_BYTES) + len_bytes / 64
}

/// Copies each of `writes` to its offset. All of them must be within `bytes`.
fn apply_writes(bytes: &mut [u8], writes: &[(u64, &[u8])]) {
    for (offset, write) in writes {
        let start = usize::try_from(*offset).unwrap_or(usize::MAX);
        if let Some(destination) =
            bytes.get_mut(start..).and_then(|rest| rest.get_mut(..write.len()))
        {
            destination.copy_from_slice(write);
        }
    }
}

impl OpenFile {
    fn open(path: &Path) -> Result<Self, Error> {
        let open_error = |source| Error::Open { path: path.to_path_buf(), source };
        // Check the type before opening: opening a device can have side effects.
        check_file_type(path, &std::fs::metadata(path).map_err(open_error)?)?;
        Self::new(os::open_input(path).map_err(open_error)?, path, true)
    }

    /// Duplicates the descriptor of a file that the caller has opened.
    fn from_file(file: &File, label: &Path) -> Result<Self, Error> {
        let file =
            file.try_clone().map_err(|source| Error::Open { path: label.to_path_buf(), source })?;
        Self::new(file, label, false)
    }

    fn new(file: File, path: &Path, by_path: bool) -> Result<Self, Error> {
        let open_error = |source| Error::Open { path: path.to_path_buf(), source };
        let metadata = file.metadata().map_err(open_error)?;
        check_file_type(path, &metadata)?;
        let stamp = FileStamp::new(&file, &metadata).map_err(open_error)?;
        Ok(Self { file, path: path.to_path_buf(), by_path, is_private: false, stamp })
    }

    fn try_clone(&self) -> Result<Self, Error> {
        let file = self.file.try_clone();
        let file = file.map_err(|source| Error::Open { path: self.path.clone(), source })?;
        Ok(Self { file, path: self.path.clone(), ..*self })
    }

    /// Reads the file into memory, up to the length that it had when it was opened. Fails if it has
    /// become shorter, or does not fit into memory.
    fn read_whole(&self) -> Result<Vec<u8>, Error> {
        let len_bytes = self.stamp.len;
        let too_large = |limit_bytes| {
            Error::TooLarge { path: self.path.clone(), len_bytes, limit_bytes }.note_if_shortage()
        };
        // An allocator may promise more memory than there is; the kernel would then kill the
        // process while it fills it.
        let limit = memory_limit_for(len_bytes);
        if len_bytes > limit {
            return Err(too_large(limit));
        }
        let len = usize::try_from(len_bytes).map_err(|_| too_large(usize::MAX as u64))?;
        let mut bytes = Vec::new();
        bytes.try_reserve_exact(len).map_err(|_| too_large(limit))?;

        let mut file = &self.file;
        file.seek(SeekFrom::Start(0))
            .and_then(|_| file.take(len_bytes).read_to_end(&mut bytes))
            .map_err(|source| Error::Read {
                path: self.path.clone(),
                offset: bytes.len() as u64,
                source,
            })?;
        if bytes.len() < len {
            let change = Change::Length { opened: len_bytes, now: bytes.len() as u64 };
            return Err(Error::Changed { path: self.path.clone(), change });
        }
        Ok(bytes)
    }

    /// Fails if the file has changed in any way since it was opened, or if its path leads to
    /// another file or to none.
    fn check(&self) -> Result<(), Error> {
        let now = self.stamp_if_unwritten()?;

        if self.by_path {
            match std::fs::metadata(&self.path) {
                Ok(at_path) if (at_path.dev(), at_path.ino()) == (now.dev, now.ino) => {}
                Ok(_) => return Err(self.changed(Change::Replaced)),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    return Err(self.changed(Change::Removed));
                }
                Err(source) => return Err(Error::Open { path: self.path.clone(), source }),
            }
        }

        if now == self.stamp { Ok(()) } else { Err(self.changed(Change::Status)) }
    }

    fn check_contents(&self) -> Result<(), Error> {
        self.stamp_if_unwritten().map(drop)
    }

    /// Returns the current stamp of the file, or an error if its length or modification time has
    /// changed.
    fn stamp_if_unwritten(&self) -> Result<FileStamp, Error> {
        let now = self
            .file
            .metadata()
            .and_then(|metadata| FileStamp::new(&self.file, &metadata))
            .map_err(|source| Error::Open { path: self.path.clone(), source })?;

        if now.len != self.stamp.len {
            return Err(self.changed(Change::Length { opened: self.stamp.len, now: now.len }));
        }
        if now.mtime != self.stamp.mtime {
            return Err(self.changed(Change::Written));
        }
        Ok(now)
    }

    fn changed(&self, change: Change) -> Error {
        Error::Changed { path: self.path.clone(), change }
    }
}

impl FileStamp {
    fn new(mut file: &File, metadata: &Metadata) -> io::Result<Self> {
        // The length of a block device is only available by seeking to its end.
        let len = if metadata.file_type().is_block_device() {
            file.seek(SeekFrom::End(0))?
        } else {
            metadata.len()
        };
        Ok(Self {
            len,
            dev: metadata.dev(),
            ino: metadata.ino(),
            mtime: metadata.modified().ok(),
            ctime: (metadata.ctime(), metadata.ctime_nsec()),
        })
    }
}

/// Fails unless `metadata` is that of a regular file or a block device.
fn check_file_type(path: &Path, metadata: &Metadata) -> Result<(), Error> {
    let kind = match metadata.file_type() {
        file_type if file_type.is_file() || file_type.is_block_device() => return Ok(()),
        file_type if file_type.is_dir() => Kind::Directory,
        file_type if file_type.is_fifo() => Kind::Fifo,
        file_type if file_type.is_socket() => Kind::Socket,
        file_type if file_type.is_char_device() => Kind::CharDevice,
        _ => Kind::Other,
    };
    Err(Error::NotAFile { path: path.to_path_buf(), kind })
}

/// The signal handler, the table of maps that it reads, and the maps.
#[cfg(target_os = "linux")]
mod guard {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering, fence};
    use std::sync::{Mutex, OnceLock, PoisonError};
    use std::thread;

    use libc::{c_int, c_void, siginfo_t};
    use memmap2::{Mmap, MmapOptions, UncheckedAdvice};
    use rustix::mm::{Advice, MapFlags, ProtFlags};

    /// Proves that the SIGBUS handler is installed, which is required to map files.
    ///
    /// If you do not want a signal handler in your process, do not install it, and use
    /// [`Source::read`].
    #[derive(Clone, Copy, Debug)]
    pub struct FaultGuard {
        _installed: (),
    }

    impl FaultGuard {
        /// Installs the SIGBUS handler. It is installed once and stays for the lifetime of the
        /// process.
        ///
        /// A SIGBUS that does not come from one of our maps is passed to the previous handler or,
        /// if there was none, has its default effect. A handler that is installed later must pass
        /// our signals on in the same way; otherwise our maps are no longer guarded.
        ///
        /// # Errors
        /// [`Error::Guard`] if the kernel refuses the handler.
        pub fn install() -> Result<Self, Error> {
            static INSTALLED: OnceLock<Result<(), i32>> = OnceLock::new();
            INSTALLED
                .get_or_init(|| {
                    install_handler().map_err(|error| error.raw_os_error().unwrap_or(libc::EINVAL))
                })
                .map(|()| Self { _installed: () })
                .map_err(|errno| Error::Guard { source: io::Error::from_raw_os_error(errno) })
        }
    }

    /// Asks the kernel to back `memory` with huge pages. This is only a hint.
    pub fn prefer_huge_pages(memory: &[u8]) {
        advise(memory, Advice::LinuxHugepage);
    }

    /// Asks the kernel to begin writing the dirty pages in a range of `file`, and to keep them.
    /// The next sync reports any error.
    pub fn begin_writeback(file: &File, offset: u64, len_bytes: u64) {
        let file = std::os::fd::AsRawFd::as_raw_fd(file);
        let (offset, len) = (offset.cast_signed(), len_bytes.cast_signed());
        // SAFETY: the call takes no memory of ours, and the caller's borrow keeps the descriptor
        // open.
        unsafe { libc::sync_file_range(file, offset, len, libc::SYNC_FILE_RANGE_WRITE) };
    }

    /// Returns whether the file is also open in another process, in any container, or was opened a
    /// second time in this process. It asks for a write lease, which the kernel grants only for the
    /// sole open file, and gives it up at once.
    ///
    /// # Errors
    /// If the file system has no leases, or this process neither owns the file nor has `CAP_LEASE`.
    pub fn is_open_elsewhere(file: &File) -> io::Result<bool> {
        /// `libc` lacks this constant.
        const F_SETSIG: c_int = 10;
        let fcntl = |command: c_int, argument: c_int| {
            let file = std::os::fd::AsRawFd::as_raw_fd(file);
            // SAFETY: the commands below take a number and no memory, and the caller's borrow keeps
            // the descriptor open.
            match unsafe { libc::fcntl(file, command, argument) } {
                -1 => Err(io::Error::last_os_error()),
                _ => Ok(()),
            }
        };
        // An `open` during the lease sends us a signal. The default, SIGIO, ends a process, whereas
        // SIGURG is ignored.
        fcntl(F_SETSIG, libc::SIGURG)?;
        match fcntl(libc::F_SETLEASE, libc::F_WRLCK) {
            Ok(()) => fcntl(libc::F_SETLEASE, libc::F_UNLCK).map(|()| false),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Whether the page cache may be too small to keep this many bytes.
    pub fn exceeds_cache(len_bytes: u64) -> bool {
        // The index and other processes need memory too.
        os::cache_bytes().is_some_and(|cache_bytes| len_bytes > cache_bytes / 4 * 3)
    }

    /// Asks the kernel to begin reading `bytes` from the disk, if they are part of a map. This is
    /// only a hint.
    pub fn will_need(bytes: &[u8]) {
        advise(bytes, Advice::WillNeed);
    }

    /// Reads the mapped `bytes` from the disk as page faults would, and waits for them. A read
    /// error raises no signal. This needs Linux 5.14.
    pub fn load(bytes: &[u8]) {
        advise(bytes, Advice::LinuxPopulateRead);
    }

    /// Tells the kernel whether a fault in `bytes` should read whole huge pages from the disk. This
    /// is only a hint.
    pub fn read_in_blocks(bytes: &[u8], is_wanted: bool) {
        advise(bytes, if is_wanted { Advice::LinuxHugepage } else { Advice::LinuxNoHugepage });
    }

    /// Tells the kernel whether a fault in `bytes` should read nothing but its own page. This is
    /// only a hint.
    pub fn read_single_pages(bytes: &[u8], is_wanted: bool) {
        advise(bytes, if is_wanted { Advice::Random } else { Advice::Normal });
    }

    /// Asks the kernel to remove `bytes` from the page cache. It keeps pages that another process
    /// has mapped, and all pages of a file that this user neither owns nor may write. Needs Linux
    /// 5.4.
    pub fn evict(bytes: &[u8]) {
        advise(bytes, Advice::LinuxPageOut);
    }

    /// Whether `byte` is in memory, without reading it. Returns `true` if the kernel does not tell.
    pub fn is_cached(byte: &u8) -> bool {
        let (byte, mut residency) = (std::ptr::from_ref(byte), 1);
        let page = byte.wrapping_sub(byte.addr() % rustix::param::page_size());
        // SAFETY: the range is one page, so the kernel writes one byte to `residency`. It does not
        // access the page.
        let _refused = unsafe { libc::mincore(page.cast_mut().cast(), 1, &raw mut residency) };
        residency & 1 == 1
    }

    /// Calls `madvise` for the pages that contain `bytes`, and ignores a failure. `advice` must not
    /// change their content.
    fn advise(bytes: &[u8], advice: Advice) {
        let offset_in_page = bytes.as_ptr().addr() % rustix::param::page_size();
        let start = bytes.as_ptr().wrapping_sub(offset_in_page).cast_mut().cast();
        // SAFETY: the range has the pages of borrowed memory, and no caller's advice changes their
        // content.
        let _refused = unsafe { rustix::mm::madvise(start, offset_in_page + bytes.len(), advice) };
    }

    /// How many files can be mapped at the same time. This is a quarter of the maps that Linux
    /// allows a process by default, and enough for 1 TB of WAL segments.
    const SLOTS: usize = 16_384;

    /// What the handler knows about one map. Writers hold [`TABLE_LOCK`]; the handler reads it
    /// without a lock.
    ///
    /// This is a seqlock: `version` is odd during an update and changes with each one, so that the
    /// handler never combines the start of one map with the end of another.
    struct Slot {
        version: AtomicUsize,
        /// Address of the first byte, or 0 if the slot is free.
        start: AtomicUsize,
        /// Address after the last page.
        end: AtomicUsize,
        /// Lowest offset that could not be read, or `usize::MAX` if there is none.
        fault: AtomicUsize,
    }

    static TABLE: [Slot; SLOTS] = [const {
        Slot {
            version: AtomicUsize::new(0),
            start: AtomicUsize::new(0),
            end: AtomicUsize::new(0),
            // `Slot::set` sets it. With zeros, the unused slots take no memory.
            fault: AtomicUsize::new(0),
        }
    }; SLOTS];
    static TABLE_LOCK: Mutex<()> = Mutex::new(());

    /// The page size, and the previous handler with its flags. Set before our handler can run.
    static PAGE_SIZE: AtomicUsize = AtomicUsize::new(4096);
    static PREVIOUS_HANDLER: AtomicUsize = AtomicUsize::new(libc::SIG_DFL);
    static PREVIOUS_HAS_INFO: AtomicUsize = AtomicUsize::new(0);

    impl Slot {
        /// Sets the address range of the map. Callers hold [`TABLE_LOCK`].
        fn set(&self, start: usize, end: usize) {
            let version = self.version.load(Ordering::Relaxed);
            self.version.store(version.wrapping_add(1), Ordering::Relaxed);
            fence(Ordering::Release);
            self.start.store(start, Ordering::Relaxed);
            self.end.store(end, Ordering::Relaxed);
            self.fault.store(usize::MAX, Ordering::Relaxed);
            self.version.store(version.wrapping_add(2), Ordering::Release);
        }

        /// Returns the start and end of the map, if it contains `address`.
        ///
        /// A thread that reads a map borrows it, so the slot of that map cannot change. A slot that
        /// does change belongs to another map and is skipped.
        fn range_of(&self, address: usize) -> Option<(usize, usize)> {
            let version = self.version.load(Ordering::Acquire);
            let (start, end) =
                (self.start.load(Ordering::Relaxed), self.end.load(Ordering::Relaxed));
            fence(Ordering::Acquire);
            let is_stable =
                version.is_multiple_of(2) && self.version.load(Ordering::Relaxed) == version;
            (is_stable && start != 0 && (start..end).contains(&address)).then_some((start, end))
        }
    }

    /// A map of a whole file, registered in the table.
    #[derive(Debug)]
    pub(super) struct Mapping {
        map: Mmap,
        slot: usize,
        /// How many bytes come from the file.
        file_len: usize,
        /// The ranges that were written over or after them: offset and length.
        written: Vec<(usize, usize)>,
    }

    impl Mapping {
        pub(super) fn new(
            file: &File,
            path: &Path,
            len_bytes: u64,
            _: FaultGuard,
        ) -> Result<Self, Error> {
            let path = || path.to_path_buf();
            let len = usize::try_from(len_bytes)
                .ok()
                .filter(|&len| isize::try_from(len).is_ok())
                .ok_or_else(|| Error::TooLarge {
                path: path(),
                len_bytes,
                limit_bytes: isize::MAX as u64,
            })?;
            // SAFETY: memmap2 requires that nobody truncates or writes to the file while it is
            // mapped, which nobody can guarantee. If the file is truncated, the handler that
            // `FaultGuard` proves replaces the missing pages. If it is written to, bytes may change
            // between two reads: readers must validate the values they copied (see the docs of this
            // module), and all references are to plain bytes.
            let map = unsafe { MmapOptions::new().len(len).map(file) }.map_err(|source| {
                Error::Map { path: path(), len_bytes, source }.note_if_shortage()
            })?;
            let slot = register_map(map.as_ptr() as usize, len)
                .ok_or_else(|| Error::TooManyMaps { path: path(), limit: SLOTS })?;
            Ok(Self { map, slot, file_len: len, written: Vec::new() })
        }

        /// Returns the arguments with which [`Mapping::overlaid`] reproduces the first `keep`
        /// bytes: how many of them come from the file, and the writes that were applied to them.
        pub(super) fn overlay_parts(&self, keep: usize) -> (usize, Vec<(u64, &[u8])>) {
            let bytes = self.bytes();
            let kept = |&(offset, len): &(usize, usize)| {
                let end = offset.saturating_add(len).min(keep);
                Some((offset as u64, bytes.get(offset..end)?))
            };
            (self.file_len.min(keep), self.written.iter().filter_map(kept).collect())
        }

        /// Maps the first `keep` bytes of `file` copy-on-write at the start of `len` bytes of
        /// zeroed memory, and applies `writes`.
        ///
        /// Only call this for a file that is already mapped: that proves that the handler is
        /// installed.
        pub(super) fn overlaid(
            file: &File,
            path: &Path,
            keep: usize,
            len: usize,
            writes: &[(u64, &[u8])],
        ) -> Result<Self, Error> {
            let map_error = |source| {
                Error::Map { path: path.to_path_buf(), len_bytes: len as u64, source }
                    .note_if_shortage()
            };
            let mut memory = MmapOptions::new()
                .len(len.max(1))
                .no_reserve_swap()
                .map_anon()
                .map_err(map_error)?;
            let start = memory.as_mut_ptr();
            if keep > 0 {
                let flags = MapFlags::PRIVATE | MapFlags::FIXED | MapFlags::NORESERVE;
                // SAFETY: the `keep` bytes are in memory that was mapped just above and that
                // nothing refers to yet. The map is private, so writes to it do not reach the file.
                // For changes of the file itself, see `new`.
                unsafe {
                    rustix::mm::mmap(
                        start.cast(),
                        keep,
                        ProtFlags::READ | ProtFlags::WRITE,
                        flags,
                        file,
                        0,
                    )
                }
                .map_err(|errno| map_error(errno.into()))?;
            }

            // Register the map before it is written to, because a write may raise SIGBUS.
            let too_many = Error::TooManyMaps { path: path.to_path_buf(), limit: SLOTS };
            let slot = register_map(start as usize, len).ok_or(too_many)?;
            let slot_guard = SlotGuard(slot);

            // The last page may contain bytes of the file beyond `keep`; clear them.
            let page_end = keep.next_multiple_of(PAGE_SIZE.load(Ordering::Relaxed)).min(len);
            if let Some(rest) = memory.get_mut(keep..page_end) {
                rest.fill(0);
            }
            apply_writes(&mut memory, writes);
            let map = memory.make_read_only().map_err(map_error)?;

            // From here on, dropping the `Mapping` frees the slot.
            std::mem::forget(slot_guard);
            let extent = |(offset, write): &(u64, &[u8])| {
                usize::try_from(*offset).ok().map(|offset| (offset, write.len()))
            };
            let written = writes.iter().filter_map(extent).collect();
            Ok(Self { map, slot, file_len: keep, written })
        }

        pub(super) fn bytes(&self) -> &[u8] {
            &self.map
        }

        /// Returns the lowest offset of a page that could not be read.
        pub(super) fn fault(&self) -> Option<u64> {
            let offset = TABLE[self.slot].fault.load(Ordering::SeqCst);
            (offset != usize::MAX).then_some(offset as u64)
        }
    }

    /// Registers a map for the handler, and returns its slot, or `None` if the table is full.
    fn register_map(start: usize, len: usize) -> Option<usize> {
        // A map always ends at a page boundary, which may be after the end of the file.
        let end = start.saturating_add(len).next_multiple_of(PAGE_SIZE.load(Ordering::Relaxed));
        let _lock = TABLE_LOCK.lock().unwrap_or_else(PoisonError::into_inner);
        let slot = TABLE.iter().position(|slot| slot.start.load(Ordering::Relaxed) == 0)?;
        TABLE[slot].set(start, end);
        Some(slot)
    }

    /// Frees a slot of the table when dropped.
    struct SlotGuard(usize);

    impl Drop for SlotGuard {
        fn drop(&mut self) {
            let _lock = TABLE_LOCK.lock().unwrap_or_else(PoisonError::into_inner);
            TABLE[self.0].set(0, 0);
        }
    }

    impl Drop for Mapping {
        // Runs before the field `map` is unmapped, so the slot is free before another map can get
        // the same addresses.
        fn drop(&mut self) {
            drop(SlotGuard(self.slot));
            clear_in_parallel(&mut self.map);
        }
    }

    /// Removes the pages of a large `map` from the page tables. `munmap` does that in one thread,
    /// which takes a twelfth of the time of a fast scan. Writes to the map are lost.
    fn clear_in_parallel(map: &mut Mmap) {
        /// A smaller range is not worth a thread.
        const MIN_BYTES_PER_THREAD: usize = 256 << 20;
        // Outside a pool, `current_num_threads` would start rayon's global pool.
        let threads = rayon::current_thread_index().map_or(1, |_| rayon::current_num_threads());
        let (len, map) = (map.len(), &*map);
        let step = len
            .div_ceil(threads)
            .next_multiple_of(MIN_BYTES_PER_THREAD / 8)
            .max(MIN_BYTES_PER_THREAD);
        let clear = move |start: usize| {
            // SAFETY: the map was borrowed exclusively, so no reference can see its bytes change.
            let _refused = unsafe {
                map.unchecked_advise_range(UncheckedAdvice::DontNeed, start, step.min(len - start))
            };
        };

        // Use plain threads, because a waiting thread of rayon's pool runs other tasks, which may
        // need a lock that the caller holds.
        if step < len {
            thread::scope(|scope| {
                for start in (step..len).step_by(step) {
                    let _refused = thread::Builder::new().spawn_scoped(scope, move || clear(start));
                }
                clear(0);
            });
        }
    }

    /// Installs [`on_sigbus`], and saves the previous handler for [`pass_on`].
    fn install_handler() -> io::Result<()> {
        PAGE_SIZE.store(rustix::param::page_size(), Ordering::Relaxed);
        // Record the old handler before ours can run, and again afterwards in case it changed in
        // between.
        save_previous_handler(&swap_sigbus_action(None)?);
        let handler: extern "C" fn(c_int, *mut siginfo_t, *mut c_void) = on_sigbus;
        // SAFETY: an all-zero `sigaction` is valid: no flags, an empty mask, the default action.
        let mut ours: libc::sigaction = unsafe { std::mem::zeroed() };
        ours.sa_sigaction = handler as usize;
        // Use the alternate stack, because a stack overflow raises SIGBUS on some systems.
        ours.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK;
        save_previous_handler(&swap_sigbus_action(Some(&ours))?);
        Ok(())
    }

    fn save_previous_handler(previous: &libc::sigaction) {
        let has_info = previous.sa_flags & libc::SA_SIGINFO != 0;
        PREVIOUS_HAS_INFO.store(usize::from(has_info), Ordering::SeqCst);
        PREVIOUS_HANDLER.store(previous.sa_sigaction, Ordering::SeqCst);
    }

    /// Sets the action for SIGBUS if `new` is given, and returns the previous one.
    fn swap_sigbus_action(new: Option<&libc::sigaction>) -> io::Result<libc::sigaction> {
        // SAFETY: see `install_handler`.
        let mut old: libc::sigaction = unsafe { std::mem::zeroed() };
        let new = new.map_or(std::ptr::null(), std::ptr::from_ref);
        // SAFETY: both pointers are valid or null for the duration of the call. The handler in
        // `new` is `on_sigbus`, which only does what is allowed in a signal handler.
        match unsafe { libc::sigaction(libc::SIGBUS, new, &mut old) } {
            0 => Ok(old),
            _ => Err(io::Error::last_os_error()),
        }
    }

    /// Handles SIGBUS, on the thread that touched the page. It uses only atomics and bare system
    /// calls; `rustix` makes those without changing `errno`, which the interrupted code may be
    /// about to read.
    extern "C" fn on_sigbus(signal: c_int, info: *mut siginfo_t, context: *mut c_void) {
        // SAFETY: the kernel passes a valid `siginfo_t` to a handler that was installed with
        // SA_SIGINFO.
        let code = unsafe { (*info).si_code };
        // Codes above 0 come from the kernel, and only those have an address.
        if code > 0 {
            // SAFETY: see above; a SIGBUS from the kernel has an address.
            let address = unsafe { (*info).si_addr() } as usize;
            if replace_pages(address) {
                return;
            }
        }
        pass_on(signal, code, info, context);
    }

    /// Replaces the pages from `address` to the end of its map with zeros. Returns `false` if
    /// `address` is in none of our maps.
    fn replace_pages(address: usize) -> bool {
        let Some((slot, start, end)) = TABLE
            .iter()
            .find_map(|slot| slot.range_of(address).map(|(start, end)| (slot, start, end)))
        else {
            return false;
        };
        let page = address - address % PAGE_SIZE.load(Ordering::Relaxed);
        // Record the fault first, so that nobody can read our zeros and then pass `check`.
        slot.fault.fetch_min(page - start, Ordering::SeqCst);
        // If the kernel refuses to replace the tail, replace the whole map: that needs no
        // additional entry in its table of maps.
        map_zeros(page, end) || map_zeros(start, end)
    }

    /// Maps zeroed pages over the addresses from `start` to `end`, and returns whether that
    /// succeeded.
    fn map_zeros(start: usize, end: usize) -> bool {
        let flags = MapFlags::PRIVATE | MapFlags::FIXED | MapFlags::NORESERVE;
        // Writable, because `overlaid` may be about to write to the page.
        let prot = ProtFlags::READ | ProtFlags::WRITE;
        // SAFETY: the range is in one of our maps. The interrupted thread borrows that map, so
        // nobody can unmap it or reuse its addresses. It holds plain bytes, for which any value is
        // valid.
        unsafe { rustix::mm::mmap_anonymous(start as *mut c_void, end - start, prot, flags) }
            .is_ok()
    }

    /// Handles a signal that is not from one of our maps as the process would have without our
    /// handler: calls the previous handler, ignores the signal, or ends the process.
    fn pass_on(signal: c_int, code: c_int, info: *mut siginfo_t, context: *mut c_void) {
        let previous = PREVIOUS_HANDLER.load(Ordering::SeqCst);
        match previous {
            // A fault cannot be ignored, but a signal that another process sent can.
            libc::SIG_IGN if code <= 0 => {}
            libc::SIG_DFL | libc::SIG_IGN => {
                // SAFETY: both calls are allowed in a signal handler. The process ends: a fault
                // repeats when the handler returns, and a signal that was sent is raised again.
                unsafe {
                    libc::signal(signal, libc::SIG_DFL);
                    if !(libc::BUS_ADRALN..=libc::BUS_OBJERR).contains(&code) {
                        libc::raise(signal);
                    }
                }
            }
            handler if PREVIOUS_HAS_INFO.load(Ordering::SeqCst) != 0 => {
                // SAFETY: `sigaction` returned this address with SA_SIGINFO set, so it is a
                // function of this type.
                let handler: extern "C" fn(c_int, *mut siginfo_t, *mut c_void) =
                    unsafe { std::mem::transmute(handler as *const ()) };
                handler(signal, info, context);
            }
            handler => {
                // SAFETY: `sigaction` returned this address without SA_SIGINFO, so it is a function
                // of this type.
                let handler: extern "C" fn(c_int) =
                    unsafe { std::mem::transmute(handler as *const ()) };
                handler(signal);
            }
        }
    }

    #[cfg(test)]
    mod tests {
        //! These tests check that our handler does not swallow other faults. Each runs in its own
        //! process, which may die.

        use super::*;
        use std::os::unix::process::ExitStatusExt;
        use std::process::Command;

        const CHILD: &str = "ETCDSNAP_TEST_FAULT_CHILD";

        /// Runs the named test again, alone in a new process, with [`CHILD`] set.
        fn run_alone(test: &str) -> std::process::ExitStatus {
            let test = format!("base::source::guard::tests::{test}");
            let exe = std::env::current_exe().unwrap();
            let output =
                Command::new(exe).args(["--exact", &test]).env(CHILD, "1").output().unwrap();
            output.status
        }

        fn touch_a_cut_map_that_is_not_ours() -> u8 {
            let file = tempfile::tempfile().unwrap();
            file.set_len(8192).unwrap();
            // SAFETY: the test provokes the fault on purpose.
            let map = unsafe { Mmap::map(&file) }.unwrap();
            file.set_len(0).unwrap();
            std::hint::black_box(map[5000])
        }

        #[test]
        fn a_fault_outside_our_maps_still_ends_the_process() {
            if std::env::var_os(CHILD).is_some() {
                FaultGuard::install().unwrap();
                touch_a_cut_map_that_is_not_ours();
                return;
            }
            let status = run_alone("a_fault_outside_our_maps_still_ends_the_process");
            assert_eq!(status.signal(), Some(libc::SIGBUS), "{status}");
        }

        #[test]
        fn a_fault_outside_our_maps_reaches_the_handler_that_was_there_before() {
            extern "C" fn theirs(_: c_int, info: *mut siginfo_t, _: *mut c_void) {
                // SAFETY: `_exit` is allowed in a signal handler, and the kernel provides `info`.
                unsafe { libc::_exit(if (*info).si_addr().is_null() { 43 } else { 42 }) }
            }
            if std::env::var_os(CHILD).is_some() {
                // SAFETY: an all-zero `sigaction` is valid.
                let mut action: libc::sigaction = unsafe { std::mem::zeroed() };
                let handler: extern "C" fn(c_int, *mut siginfo_t, *mut c_void) = theirs;
                action.sa_sigaction = handler as usize;
                action.sa_flags = libc::SA_SIGINFO;
                swap_sigbus_action(Some(&action)).unwrap();
                FaultGuard::install().unwrap();
                touch_a_cut_map_that_is_not_ours();
                return;
            }
            let status =
                run_alone("a_fault_outside_our_maps_reaches_the_handler_that_was_there_before");
            assert_eq!(status.code(), Some(42), "{status}");
        }

        #[test]
        fn a_slot_matches_its_own_addresses_alone_and_none_once_it_is_free() {
            let slot = Slot {
                version: AtomicUsize::new(0),
                start: AtomicUsize::new(0),
                end: AtomicUsize::new(0),
                fault: AtomicUsize::new(usize::MAX),
            };
            assert_eq!(slot.range_of(0), None);
            slot.set(4096, 8192);
            assert_eq!(slot.range_of(4095), None);
            assert_eq!(slot.range_of(4096), Some((4096, 8192)));
            assert_eq!(slot.range_of(8191), Some((4096, 8192)));
            assert_eq!(slot.range_of(8192), None);
            slot.version.store(7, Ordering::Relaxed);
            assert_eq!(slot.range_of(4096), None, "a slot that is being written");
            slot.set(0, 0);
            assert_eq!(slot.range_of(4096), None);
        }
    }
}
