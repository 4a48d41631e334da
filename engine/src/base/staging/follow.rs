//! Follows symbolic links where the kernel would follow them with this host's setting `protected_symlinks`.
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
pub(super) const LINKS: usize = 40;
/// Mode bits of a directory: users cannot replace each other's files, its group may write, everybody may write.
pub(super) const STICKY: u32 = 0o1000;
const GROUP_WRITABLE: u32 = 0o0020;
const WORLD_WRITABLE: u32 = 0o0002;

/// The kernel's settings for links and FIFOs of other users in sticky directories. Each is 0 (allowed), 1 (refused if
/// everybody may write into the directory), or 2 (also refused if its group may).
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

/// Resolves `directory` if it is a symbolic link, by the same rules as `Target::find`. The destination need not exist
/// or be a directory. A path that is not a link is returned unchanged.
///
/// # Errors
/// If a link must not be followed, or a directory in the path cannot be read.
pub fn followed(directory: &Path) -> Result<PathBuf, TargetError> {
    // Remove a trailing slash, because the kernel would follow the link.
    let plain: PathBuf = directory.components().collect();
    let destination = match fs::symlink_metadata(&plain) {
        Ok(metadata) if metadata.is_symlink() => follow(&plain, Protection::of_host())?.path,
        // If it cannot be read, the code that creates the directory reports the error.
        _ => directory.to_path_buf(),
    };
    require_owners_can_write(directory, &destination)?;
    Ok(destination)
}

/// Whether a path can only name a directory, such as one with a trailing slash.
pub(super) fn only_a_directory(path: &Path) -> bool {
    let bytes = path.as_os_str().as_bytes();
    let last = path.components().next_back();
    bytes.ends_with(b"/") || bytes.ends_with(b"/.") || !matches!(last, Some(Component::Normal(_)))
}

/// The destination of a path.
pub(super) struct Found {
    pub(super) path: PathBuf,
    pub(super) what: What,
}

pub(super) enum What {
    /// Neither the file nor its directory exists.
    NoDirectory,
    Nothing,
    /// A link in `/proc`, which refers to an open file.
    ProcLink,
    /// Something of this kind. `foreign` means that the kernel does not let this user open it if it is a FIFO, because
    /// another user owns it, in a directory that all users share.
    Standing {
        kind: FileType,
        foreign: bool,
    },
}

/// Follows `given` until it is no longer a link, or until it is a link in `/proc`. The directory of each link stays
/// open while the link is checked and read, so that both apply to the same link.
pub(super) fn follow(given: &Path, protection: Protection) -> Result<Found, TargetError> {
    let refused = |reason| TargetError::Refused { path: given.to_path_buf(), reason };
    let mut path = given.to_path_buf();
    for _ in 0..=LINKS {
        let Some(name) = path.file_name().map(OsStr::to_os_string) else {
            return Err(refused(Refusal::Directory));
        };
        let above = parent(&path).to_path_buf();
        let at = |errno: Errno| IoError::at("open", &above)(errno.into());
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let directory = match rustix::fs::openat(CWD, &above, flags, Mode::empty()) {
            Err(Errno::NOENT) => return Ok(Found { path, what: What::NoDirectory }),
            other => other.map_err(at)?,
        };
        let is_proc = rustix::fs::fstatfs(&directory).is_ok_and(|on| on.f_type == PROC_SUPER_MAGIC);
        let stat = match rustix::fs::statat(&directory, &name, AtFlags::SYMLINK_NOFOLLOW) {
            Ok(stat) => stat,
            Err(Errno::NOENT) if is_proc => return Err(refused(Refusal::NotOpen)),
            Err(Errno::NOENT) => return Ok(Found { path, what: What::Nothing }),
            Err(errno) => return Err(IoError::at("open", &path)(errno.into()).into()),
        };
        let holder = rustix::fs::fstat(&directory).map_err(at)?;
        let kind = FileType::from_raw_mode(stat.st_mode);
        let setting =
            if kind == FileType::Symlink { protection.symlinks } else { protection.fifos };
        let foreign = !trusted(setting, own_uid(), stat.st_uid, holder.st_uid, holder.st_mode);
        if kind != FileType::Symlink {
            return Ok(Found { path, what: What::Standing { kind, foreign } });
        }
        if is_proc {
            return Ok(Found { path, what: What::ProcLink });
        }
        if foreign {
            return Err(refused(Refusal::ForeignLink));
        }
        let link = rustix::fs::readlinkat(&directory, &name, Vec::new())
            .map_err(|errno| IoError::at("read the link", &path)(errno.into()))?;
        let link = PathBuf::from(OsString::from_vec(link.into_bytes()));
        path = above.join(&link);
        if only_a_directory(&link) {
            // For example `..`, which is not a name in its parent directory.
            let what = match fs::metadata(&path) {
                Ok(_) => What::Standing { kind: FileType::Directory, foreign: false },
                Err(error) if error.kind() == io::ErrorKind::NotFound => What::Nothing,
                Err(error) => return Err(IoError::at("open", &path)(error).into()),
            };
            return Ok(Found { path, what });
        }
    }
    Err(refused(Refusal::TooManyLinks))
}

/// Whether `user` may use a link or FIFO of `owner` in a directory that belongs to `holder` and has `mode`, with this
/// `setting` of the kernel. Source: `may_follow_link` and `may_create_in_sticky` in Linux `fs/namei.c`.
fn trusted(setting: u8, user: u32, owner: u32, holder: u32, mode: u32) -> bool {
    let writable = match setting {
        0 => 0,
        1 => WORLD_WRITABLE,
        _ => WORLD_WRITABLE | GROUP_WRITABLE,
    };
    mode & STICKY == 0 || mode & writable == 0 || owner == user || owner == holder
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
        assert!(!trusted(1, 1, 2, 0, 0o41777));
        for (user, owner, holder, mode) in
            [(2, 2, 0, 0o41777), (1, 2, 2, 0o41777), (1, 2, 0, 0o40777), (1, 2, 0, 0o41770)]
        {
            assert!(trusted(1, user, owner, holder, mode), "{user} {owner} {holder} {mode:o}");
        }
        // The host can allow all of them, or also protect directories that only a group shares.
        assert!(trusted(0, 1, 2, 0, 0o41777));
        assert!(!trusted(2, 1, 2, 0, 0o41770) && trusted(2, 1, 2, 0, 0o41750));
    }
}
