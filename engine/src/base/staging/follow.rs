//! Follows symbolic links where the kernel would follow them with this host's setting
//! `protected_symlinks`.
//!
//! Links in `/proc` refer to an open file, not to a path, and are never resolved.

use std::{
    ffi::{OsStr, OsString},
    fs, io,
    os::unix::ffi::{OsStrExt as _, OsStringExt as _},
    path::{Component, Path, PathBuf},
};

use rustix::{
    fs::{AtFlags, CWD, FileType, Mode, OFlags, PROC_SUPER_MAGIC},
    io::Errno,
};

use super::{IoError, Refusal, TargetError, link_owners::require_owners_can_write, parent};

/// How many links the kernel follows.
pub(super) const MAX_LINKS: usize = 40;
/// Mode bits of a directory: users cannot replace each other's files, its group may write,
/// everybody may write.
pub(super) const STICKY: u32 = 0o1000;
const GROUP_WRITABLE: u32 = 0o0020;
const WORLD_WRITABLE: u32 = 0o0002;

/// The kernel's settings for links and FIFOs of other users in sticky directories. Each is 0
/// (allowed), 1 (refused if everybody may write into the directory), or 2 (also refused if its
/// group may).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Protection {
    pub(super) symlinks: u8,
    pub(super) fifos: u8,
}

impl Protection {
    /// The settings of this host. A setting that cannot be read counts as 1.
    pub(super) fn of_host() -> Self {
        let read = |name: &str| {
            let text = fs::read_to_string(Path::new("/proc/sys/fs").join(name)).ok()?;
            text.trim().parse().ok()
        };
        Self {
            symlinks: read("protected_symlinks").unwrap_or(1),
            fifos: read("protected_fifos").unwrap_or(1),
        }
    }
}

/// Resolves `directory` if it is a symbolic link, by the same rules as `Target::find`. The
/// destination need not exist or be a directory. A path that is not a link is returned unchanged.
///
/// # Errors
/// If a link must not be followed, or a directory in the path cannot be read.
pub fn followed(directory: &Path) -> Result<PathBuf, TargetError> {
    // Remove a trailing slash, because the kernel would follow the link.
    let normalized: PathBuf = directory.components().collect();
    let destination = match fs::symlink_metadata(&normalized) {
        Ok(metadata) if metadata.is_symlink() => follow(&normalized, Protection::of_host())?.path,
        // If it cannot be read, the code that creates the directory reports the error.
        _ => directory.to_path_buf(),
    };
    require_owners_can_write(directory, &destination)?;
    Ok(destination)
}

/// Whether a path can only name a directory, such as one with a trailing slash.
pub(super) fn must_be_directory(path: &Path) -> bool {
    let bytes = path.as_os_str().as_bytes();
    let last = path.components().next_back();
    bytes.ends_with(b"/") || bytes.ends_with(b"/.") || !matches!(last, Some(Component::Normal(_)))
}

/// The destination of a path.
pub(super) struct Destination {
    pub(super) path: PathBuf,
    pub(super) entry: Entry,
}

/// What exists at the destination of a path.
pub(super) enum Entry {
    /// Neither the file nor its directory exists.
    NoDirectory,
    /// The directory exists, but the file does not.
    Nothing,
    /// A link in `/proc`, which refers to an open file.
    ProcLink,
    /// A file of this `kind`, which is not a link. `foreign` means that another user owns it in a
    /// shared, sticky directory, so that the kernel does not let this user open it if it is a FIFO.
    Existing { kind: FileType, foreign: bool },
}

/// Follows `given` until it is no longer a link, or until it is a link in `/proc`. The directory of
/// each link stays open while the link is checked and read, so that both apply to the same link.
pub(super) fn follow(given: &Path, protection: Protection) -> Result<Destination, TargetError> {
    let refused = |reason| TargetError::Refused { path: given.to_path_buf(), reason };
    let mut path = given.to_path_buf();
    for _ in 0..=MAX_LINKS {
        let Some(name) = path.file_name().map(OsStr::to_os_string) else {
            return Err(refused(Refusal::Directory));
        };
        let parent_dir = parent(&path).to_path_buf();
        let open_error = |errno: Errno| IoError::at("open", &parent_dir)(errno.into());
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let directory = match rustix::fs::openat(CWD, &parent_dir, flags, Mode::empty()) {
            Err(Errno::NOENT) => return Ok(Destination { path, entry: Entry::NoDirectory }),
            other => other.map_err(open_error)?,
        };

        let is_proc =
            rustix::fs::fstatfs(&directory).is_ok_and(|fs_stat| fs_stat.f_type == PROC_SUPER_MAGIC);
        let stat = match rustix::fs::statat(&directory, &name, AtFlags::SYMLINK_NOFOLLOW) {
            Ok(stat) => stat,
            Err(Errno::NOENT) if is_proc => return Err(refused(Refusal::NotOpen)),
            Err(Errno::NOENT) => return Ok(Destination { path, entry: Entry::Nothing }),
            Err(errno) => return Err(IoError::at("open", &path)(errno.into()).into()),
        };
        let dir_stat = rustix::fs::fstat(&directory).map_err(open_error)?;
        let kind = FileType::from_raw_mode(stat.st_mode);
        let setting =
            if kind == FileType::Symlink { protection.symlinks } else { protection.fifos };
        let foreign =
            !is_trusted(setting, own_uid(), stat.st_uid, dir_stat.st_uid, dir_stat.st_mode);
        if kind != FileType::Symlink {
            return Ok(Destination { path, entry: Entry::Existing { kind, foreign } });
        }
        if is_proc {
            return Ok(Destination { path, entry: Entry::ProcLink });
        }
        if foreign {
            return Err(refused(Refusal::ForeignLink));
        }

        let link = rustix::fs::readlinkat(&directory, &name, Vec::new())
            .map_err(|errno| IoError::at("read the link", &path)(errno.into()))?;
        let link = PathBuf::from(OsString::from_vec(link.into_bytes()));
        path = parent_dir.join(&link);
        if must_be_directory(&link) {
            // For example `..`, which is not a name in its parent directory.
            let entry = match fs::metadata(&path) {
                Ok(_) => Entry::Existing { kind: FileType::Directory, foreign: false },
                Err(error) if error.kind() == io::ErrorKind::NotFound => Entry::Nothing,
                Err(error) => return Err(IoError::at("open", &path)(error).into()),
            };
            return Ok(Destination { path, entry });
        }
    }
    Err(refused(Refusal::TooManyLinks))
}

/// Whether `user` may use a link or FIFO of `owner` in a directory that belongs to `dir_owner` and
/// has `dir_mode`, with this `setting` of the kernel. Source: `may_follow_link` and
/// `may_create_in_sticky` in Linux `fs/namei.c`.
fn is_trusted(setting: u8, user: u32, owner: u32, dir_owner: u32, dir_mode: u32) -> bool {
    let shared_bits = match setting {
        0 => 0,
        1 => WORLD_WRITABLE,
        _ => WORLD_WRITABLE | GROUP_WRITABLE,
    };
    dir_mode & STICKY == 0 || dir_mode & shared_bits == 0 || owner == user || owner == dir_owner
}

pub(super) fn own_uid() -> u32 {
    rustix::process::geteuid().as_raw()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernels_rule_is_kept() {
        // A link in a sticky, world-writable directory that belongs neither to the user nor to the owner of the
        // directory: refused.
        assert!(!is_trusted(1, 1, 2, 0, 0o41777));
        for (user, owner, holder, mode) in
            [(2, 2, 0, 0o41777), (1, 2, 2, 0o41777), (1, 2, 0, 0o40777), (1, 2, 0, 0o41770)]
        {
            assert!(is_trusted(1, user, owner, holder, mode), "{user} {owner} {holder} {mode:o}");
        }
        // The host can allow all of them, or also protect directories that only a group shares.
        assert!(is_trusted(0, 1, 2, 0, 0o41777));
        assert!(!is_trusted(2, 1, 2, 0, 0o41770) && is_trusted(2, 1, 2, 0, 0o41750));
    }
}
