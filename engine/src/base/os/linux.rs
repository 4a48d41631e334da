//! System calls of Linux.

use std::{
    fs::{File, Metadata, Permissions},
    io::{self, Read as _, Seek as _, SeekFrom},
    num::NonZeroU64,
    ops::Range,
    os::{
        fd::AsRawFd as _,
        unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _},
    },
    path::Path,
};

use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    fs::{self, Advice, AtFlags, CWD, FallocateFlags, MemfdFlags, Mode, OFlags},
    io::Errno,
};

/// Opens a file for reading. Its access time stays unchanged if this user is allowed to request
/// that.
pub fn open_input(path: &Path) -> io::Result<File> {
    // If a pipe has replaced the file, NONBLOCK keeps us from waiting for a writer.
    let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NOCTTY | OFlags::NONBLOCK;
    // Only the owner of a file may open it with O_NOATIME.
    let file = fs::open(path, flags | OFlags::NOATIME, Mode::empty())
        .or_else(|_| fs::open(path, flags, Mode::empty()))?;
    Ok(file.into())
}

/// Reads standard input. It fails with `WouldBlock` if no data arrives within 100 ms, so that the
/// caller can check for an interruption.
pub fn read_standard_input(buffer: &mut [u8]) -> io::Result<usize> {
    const TIMEOUT: Timespec = Timespec { tv_sec: 0, tv_nsec: 100_000_000 };
    let input = io::stdin();
    match poll(&mut [PollFd::new(&input, PollFlags::IN)], Some(&TIMEOUT))? {
        0 => Err(io::ErrorKind::WouldBlock.into()),
        _ => Ok(rustix::io::read(input, buffer)?),
    }
}

/// Returns the total memory and swap of this machine.
pub fn memory_bytes() -> u64 {
    let info = rustix::system::sysinfo();
    // These fields have the width of the platform's `unsigned long`.
    let total = (info.totalram as u64).saturating_add(info.totalswap as u64);
    total.saturating_mul(u64::from(info.mem_unit.max(1)))
}

/// Returns the free space on the file system of `path`, if the file system reports it.
pub fn free_bytes(path: &Path) -> Option<u64> {
    free_bytes_in(&fs::statvfs(path).ok()?)
}

/// Returns the space that an unprivileged user can still use, or `None` if the file system reports
/// no blocks at all. That is the case for a file in memory, ramfs and some FUSE mounts.
fn free_bytes_in(space: &fs::StatVfs) -> Option<u64> {
    (space.f_blocks > 0).then(|| space.f_bavail.saturating_mul(space.f_frsize))
}

/// Returns the size of the file system of `path`, if the file system reports it.
#[cfg(feature = "kube")]
pub fn total_bytes(path: &Path) -> Option<u64> {
    let space = fs::statvfs(path).ok()?;
    Some(space.f_blocks.saturating_mul(space.f_frsize)).filter(|bytes| *bytes > 0)
}

/// Like [`free_bytes`], for an open file.
pub fn free_bytes_for(file: &File) -> Option<u64> {
    free_bytes_in(&fs::fstatvfs(file).ok()?)
}

/// Like [`free_bytes_for`], but `None` on a file system that is mounted read-only, as evidence
/// often is.
pub fn free_bytes_to_write(file: &File) -> Option<u64> {
    let is_writable = !fs::fstatvfs(file).ok()?.f_flag.contains(fs::StatVfsMountFlags::RDONLY);
    free_bytes_for(file).filter(|_| is_writable)
}

/// Whether the content of `file` takes memory, because it is a [`memory_file`] or on a tmpfs.
pub(crate) fn is_in_memory(file: &File) -> bool {
    const TMPFS_MAGIC: i128 = 0x0102_1994;
    fs::fstatfs(file).is_ok_and(|stat| i128::from(stat.f_type) == TMPFS_MAGIC)
}

/// Returns the limit of `ulimit -f` in bytes. By default, a write beyond it kills the process.
pub(crate) fn file_size_limit() -> Option<u64> {
    rustix::process::getrlimit(rustix::process::Resource::Fsize).current
}

/// Returns the effective user id and group id, which own the files that this process creates.
pub fn own_ids() -> (u32, u32) {
    (rustix::process::geteuid().as_raw(), rustix::process::getegid().as_raw())
}

/// Returns the device of a file as `major:minor`.
pub fn device_name(file: &Metadata) -> String {
    format!("{}:{}", fs::major(file.dev()), fs::minor(file.dev()))
}

/// Creates a file in memory.
pub fn memory_file() -> io::Result<File> {
    Ok(fs::memfd_create("snapshot", MemfdFlags::CLOEXEC)?.into())
}

/// Creates a private file on the file system of `directory`. [`link`] can give it a name.
pub fn unnamed_file(directory: &Path) -> io::Result<File> {
    let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
    Ok(fs::open(directory, flags, Mode::RUSR | Mode::WUSR)?.into())
}

/// Gives an [`unnamed_file`] a name. This needs `/proc`.
pub fn link(file: &File, path: &Path) -> io::Result<()> {
    let unnamed = format!("/proc/self/fd/{}", file.as_raw_fd());
    Ok(fs::linkat(CWD, unnamed, CWD, path, AtFlags::SYMLINK_FOLLOW)?)
}

/// Asks the kernel to drop the clean pages of a range from its cache, and to begin writing the
/// dirty ones.
pub fn drop_cache(file: &File, offset: u64, len: usize) {
    let _refused = fs::fadvise(file, offset, NonZeroU64::new(len as u64), Advice::DontNeed);
}

/// Makes reads and writes bypass the page cache, or use it again.
pub fn set_direct(file: &File, direct: bool) -> io::Result<()> {
    let mut flags = fs::fcntl_getfl(file)?;
    flags.set(OFlags::DIRECT, direct);
    Ok(fs::fcntl_setfl(file, flags)?)
}

/// Whether a direct write failed because of its buffer: the kernel cannot read it, or needs another
/// alignment.
pub fn is_bad_buffer(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::FAULT | Errno::INVAL))
}

/// Extends a file, and reserves its blocks if the file system can.
pub fn allocate(file: &File, len_bytes: u64) -> io::Result<()> {
    match fs::fallocate(file, FallocateFlags::empty(), 0, len_bytes) {
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => file.set_len(len_bytes),
        allocated => Ok(allocated?),
    }
}

/// Reserves blocks for the holes in a range of a file, if the file system can. It writes no data.
pub fn reserve(file: &File, range: Range<u64>) -> io::Result<()> {
    match fs::fallocate(file, FallocateFlags::empty(), range.start, range.end - range.start) {
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(()),
        reserved => Ok(reserved?),
    }
}

/// Like [`reserve`], for all holes of a file. This moves the position of the file.
pub fn reserve_holes(file: &File) -> io::Result<()> {
    // XFS demands free space for the whole range of a call, even for the parts that have blocks.
    let (len_bytes, mut offset) = (file.metadata()?.len(), 0);
    while offset < len_bytes {
        let hole_start = fs::seek(file, fs::SeekFrom::Hole(offset)).unwrap_or(offset);
        let hole_end = fs::seek(file, fs::SeekFrom::Data(hole_start)).ok();
        offset = hole_end.filter(|end| *end > hole_start).unwrap_or(len_bytes);
        if hole_start < offset {
            reserve(file, hole_start..offset)?;
        }
    }
    Ok(())
}

const FUSE_SUPER_MAGIC: fs::FsWord = 0x6573_5546;

/// Whether `path` is on a FUSE file system, such as a mounted bucket.
pub fn is_fuse(path: &Path) -> bool {
    fs::statfs(path).is_ok_and(|stat| stat.f_type == FUSE_SUPER_MAGIC)
}

/// Whether a new, empty file can only be written from its first byte to its last, as on a mount
/// that uploads the bytes as they arrive.
///
/// # Errors
/// If the trial write fails for another reason.
pub fn is_append_only(file: &File) -> io::Result<bool> {
    if !fs::fstatfs(file).is_ok_and(|stat| stat.f_type == FUSE_SUPER_MAGIC) {
        return Ok(false);
    }

    // Try to write the second byte before the first.
    match file.write_at(&[0], 1).as_ref().map_err(Errno::from_io_error) {
        Ok(_) => file.set_len(0).map(|()| false),
        Err(Some(Errno::SPIPE | Errno::OPNOTSUPP | Errno::INVAL | Errno::PERM)) => Ok(true),
        Err(errno) => Err(errno.unwrap_or(Errno::IO).into()),
    }
}

/// Closes a file. Unlike `drop`, this reports a failure: network shares and mounted buckets may
/// store the data only when the file is closed.
pub fn close(file: File) -> io::Result<()> {
    Ok(nix::unistd::close(file)?)
}

/// Turns a range of a file into a hole. Writes zeros if the file system has no holes.
pub fn punch(file: &File, range: Range<u64>) -> io::Result<()> {
    let (flags, len) =
        (FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, range.end - range.start);
    match fs::fallocate(file, flags, range.start, len) {
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => write_zeros(file, range),
        punched => Ok(punched?),
    }
}

fn write_zeros(mut file: &File, range: Range<u64>) -> io::Result<()> {
    file.seek(SeekFrom::Start(range.start))?;
    io::copy(&mut io::repeat(0).take(range.end - range.start), &mut file).map(drop)
}

/// Sets the permission bits.
pub fn set_mode(file: &File, mode: u32) -> io::Result<()> {
    file.set_permissions(Permissions::from_mode(mode))
}

/// Sets the user and the group.
pub fn set_owner(file: &File, uid: u32, gid: u32) -> io::Result<()> {
    std::os::unix::fs::fchown(file, Some(uid), Some(gid))
}

/// Syncs the whole file system of `file`.
pub fn sync_file_system(file: &File) -> io::Result<()> {
    Ok(fs::syncfs(file)?)
}

/// Creates a symbolic link at `path`.
#[cfg(feature = "kube")]
pub fn symlink(target: &Path, path: &Path) -> io::Result<()> {
    std::os::unix::fs::symlink(target, path)
}

/// Opens a file or a directory, unless `path` is a link.
#[cfg(feature = "kube")]
pub fn open_unfollowed(path: &Path) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    Ok(fs::open(path, flags, Mode::empty())?.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_hole_gets_blocks_and_the_data_stays() {
        const MIB: u64 = 1 << 20;
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(3 * MIB).unwrap();
        file.as_file().write_all_at(b"data", MIB).unwrap();
        let before = std::fs::read(&file).unwrap();
        reserve_holes(file.as_file()).unwrap();
        assert!(file.as_file().metadata().unwrap().blocks() * 512 >= 3 * MIB);
        assert!(std::fs::read(&file).unwrap() == before);
    }

    #[test]
    fn a_file_system_without_a_size_has_unknown_free_space() {
        assert_eq!(free_bytes(Path::new("/proc")), None);
    }

    #[test]
    fn zeros_read_like_a_hole() {
        for erase in [punch, write_zeros] {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, [7; 30_000]).unwrap();
            erase(file.as_file(), 4096..20_480).unwrap();
            let expected = [&[7; 4096][..], &[0; 16_384], &[7; 9520]].concat();
            assert!(std::fs::read(&file).unwrap() == expected);
        }
    }
}
