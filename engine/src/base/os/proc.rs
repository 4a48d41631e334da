//! Lists the processes, mounts and file locks in `/proc`. On other systems than Linux, there are
//! none.
//!
//! The tables are parsed line by line, because `procfs_core` rejects a whole table for one line
//! that it does not understand.

use std::{
    fs::{self, Metadata},
    io,
    path::{Path, PathBuf},
};

use procfs_core::{FromRead as _, Lock, Locks, ProcessCGroups, process::MountInfo};

use super::MetadataExt as _;

/// A process, which may exit at any time or belong to another user.
///
/// The type of the `procfs` crate does not fit: it drops empty arguments, and changes the paths of
/// open files that are not UTF-8.
#[derive(Clone, Copy, Debug)]
pub struct Process {
    /// The process id, as `/proc` shows it.
    pub id: i32,
}

impl Process {
    /// Lists the processes. Those of other containers are missing.
    ///
    /// # Errors
    /// If `/proc` cannot be listed.
    pub fn all() -> io::Result<impl Iterator<Item = Self>> {
        let entries = fs::read_dir("/proc")?.flatten();
        Ok(entries.filter_map(|entry| Some(Self { id: entry.file_name().to_str()?.parse().ok()? })))
    }

    /// Lists the processes that run `program`.
    pub fn named(program: &str) -> Vec<Self> {
        /// The kernel cuts a name to this length.
        const NAME_BYTES: usize = 15;

        let name = program.get(..NAME_BYTES).unwrap_or(program);
        let processes = Self::all().into_iter().flatten();
        processes.filter(|process| process.name().is_some_and(|actual| actual == name)).collect()
    }

    /// Returns the path of `entry` in the directory of the process.
    pub fn path(self, entry: &str) -> PathBuf {
        format!("/proc/{}/{entry}", self.id).into()
    }

    /// Returns the name of the program, which the kernel may have truncated.
    pub fn name(self) -> Option<String> {
        Some(fs::read_to_string(self.path("comm")).ok()?.trim_end_matches('\n').to_owned())
    }

    /// Returns the arguments after the name of the program.
    pub fn arguments(self) -> Option<Vec<String>> {
        let line = fs::read_to_string(self.path("cmdline")).ok()?;
        Some(line.split_terminator('\0').skip(1).map(str::to_owned).collect())
    }

    /// Returns the paths of the control groups of the process.
    pub fn cgroups(self) -> Vec<String> {
        let groups = ProcessCGroups::from_file(self.path("cgroup")).into_iter().flatten();
        groups.map(|group| group.pathname).collect()
    }

    /// Returns the links in `/proc` to the open files of the process.
    pub fn descriptors(self) -> impl Iterator<Item = PathBuf> {
        fs::read_dir(self.path("fd")).into_iter().flatten().flatten().map(|entry| entry.path())
    }

    /// Returns whether the process has `file` open, or `None` if none of its open files can be
    /// seen.
    pub fn has_open(self, file: &Metadata) -> Option<bool> {
        let mut open_files = self.descriptors().filter_map(|link| link.metadata().ok()).peekable();
        open_files.peek()?;
        Some(open_files.any(|open| (open.dev(), open.ino()) == (file.dev(), file.ino())))
    }
}

/// Returns false only if `descriptor`, a result of [`Process::descriptors`], is known to hold no
/// lock. Unlike the table of all locks, this is read in one piece.
pub(crate) fn may_hold_lock(descriptor: &Path) -> bool {
    let info = descriptor.parent().and_then(Path::parent).zip(descriptor.file_name());
    let info =
        info.map(|(process, number)| fs::read_to_string(process.join("fdinfo").join(number)));
    info.and_then(Result::ok).is_none_or(|info| info.lines().any(|line| line.starts_with("lock:")))
}

/// Returns the file locks of all processes, or `None` if the system does not list them. The
/// processes that wait for a lock follow its holder.
pub(crate) fn locks() -> Option<Vec<Lock>> {
    Some(parse_locks(&fs::read_to_string("/proc/locks").ok()?))
}

/// Parses the text of `/proc/locks`, and skips invalid lines.
pub(crate) fn parse_locks(table: &str) -> Vec<Lock> {
    let parsed = table.lines().filter_map(|line| Locks::from_read(line.as_bytes()).ok());
    parsed.flat_map(|locks| locks.0).collect()
}

/// Returns the mounts that this process sees. Of several mounts at one place, the last hides the
/// others.
pub fn mounts() -> Vec<MountInfo> {
    parse_mounts(&String::from_utf8_lossy(&fs::read("/proc/self/mountinfo").unwrap_or_default()))
}

/// Parses the text of `/proc/self/mountinfo`, and skips invalid lines.
pub(crate) fn parse_mounts(table: &str) -> Vec<MountInfo> {
    let parse = |line: &str| {
        let mut mount = MountInfo::from_line(line).ok()?;
        // `procfs_core` leaves the kernel's escapes in a mount point.
        mount.mount_point = unescape_mount_point(mount.mount_point.to_str()?);
        Some(mount)
    };
    table.lines().filter_map(parse).collect()
}

/// Decodes a mount point as the kernel's tables and `/etc/fstab` write it.
pub(crate) fn unescape_mount_point(escaped: &str) -> PathBuf {
    const ESCAPES: [(&str, &str); 4] =
        [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];

    ESCAPES.iter().fold(escaped.to_owned(), |text, (from, to)| text.replace(from, to)).into()
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn an_odd_line_hides_no_other_lock() {
        let table = "1: POSIX  ADVISORY  WRITE 7 <none>:0 0 EOF\n2: OFDLCK ADVISORY  WRITE -1 08:1f:12 0 EOF\n";
        let locks = parse_locks(table);
        let found = Vec::from_iter(locks.iter().map(|lock| (lock.pid, lock.devmin, lock.inode)));
        assert_eq!(found, [(None, 0x1f, 12)]);
    }

    #[test]
    fn a_process_that_shows_no_files_is_not_known_to_lack_one() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let metadata = file.as_file().metadata().unwrap();
        let own = Process::all().unwrap().find(|it| it.id.cast_unsigned() == std::process::id());
        assert_eq!(own.unwrap().has_open(&metadata), Some(true));
        assert_eq!(Process { id: -1 }.has_open(&metadata), None);
    }
}
