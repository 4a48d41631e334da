//! Resolves the path of an output and decides whether it may be written to.
//!
//! Of everything that exists, only regular files are replaced. If the path is a symbolic link, its
//! destination is created or replaced and the link stays, unless the caller asks to replace the
//! link. Links in `/proc`, which `/dev/stdout` leads to, refer to an open file: they are opened,
//! never resolved.

use std::{
    ffi::OsStr,
    fs::{self, File},
    io::{self, Seek as _, SeekFrom},
    os::{
        fd::{AsFd, OwnedFd},
        unix::{
            ffi::OsStrExt as _,
            fs::{FileTypeExt as _, MetadataExt as _},
        },
    },
    path::{Path, PathBuf},
    time::Duration,
};

use rustix::{
    fs::{Access, FileType, Mode, OFlags, Stat},
    io::Errno,
};

use super::{
    IoError, Refusal, TargetError,
    follow::{
        Destination, Entry, MAX_LINKS, Protection, STICKY, follow, must_be_directory, own_uid,
    },
    is_mount_point,
    link_owners::require_owners_can_write,
    parent,
    stage::MAX_SUFFIX_BYTES,
};
use crate::base::progress::Interrupted;

/// How long to wait before checking again whether a FIFO has a reader.
const FIFO_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The longest file name on Linux, in bytes.
const NAME_MAX: usize = 255;

/// Describes the resolved destination of an output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    given: PathBuf,
    place: Place,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Place {
    /// A file to create or replace.
    File { path: PathBuf, replaces: bool },
    /// The process's own standard output or standard error.
    Standard(Standard),
    /// A FIFO or a character device.
    Special(PathBuf),
    /// A link in `/proc` that refers to an open file.
    ProcLink(PathBuf),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standard {
    Output,
    Error,
}

impl Target {
    /// Resolves `given`. The path `-` means standard output.
    ///
    /// # Errors
    /// If it refers to something that is never written to, or its directory cannot be read.
    pub fn find(given: &Path) -> Result<Self, TargetError> {
        Self::find_with(given, Protection::of_host())
    }

    /// Like [`Target::find`], with the given settings for the links and FIFOs of other users.
    fn find_with(given: &Path, protection: Protection) -> Result<Self, TargetError> {
        let target_at = |place| Ok(Self { given: given.to_path_buf(), place });
        if given == Path::new("-") {
            return target_at(Place::Standard(Standard::Output));
        }
        let refused = |reason| TargetError::Refused { path: given.to_path_buf(), reason };
        if must_be_directory(given) {
            return Err(refused(Refusal::Directory));
        }

        let Destination { path, entry } = follow(given, protection)?;
        let place = match entry {
            Entry::NoDirectory => {
                let missing = Errno::NOENT.into();
                return Err(IoError::at("open", parent(&path))(missing).into());
            }
            Entry::Nothing if must_be_directory(&path) => return Err(refused(Refusal::Directory)),
            Entry::Nothing => Place::File { path, replaces: false },
            Entry::ProcLink => resolve_proc_link(path).map_err(refused)?,
            Entry::Existing { kind, foreign } => match kind {
                FileType::RegularFile if is_mount_point(&path) => {
                    return Err(refused(Refusal::MountPoint));
                }
                FileType::RegularFile => Place::File { path, replaces: true },
                FileType::Fifo if foreign => return Err(refused(Refusal::ForeignFifo)),
                FileType::Fifo | FileType::CharacterDevice => Place::Special(path),
                FileType::Directory => return Err(refused(Refusal::Directory)),
                FileType::BlockDevice => return Err(refused(Refusal::BlockDevice)),
                _ => return Err(refused(Refusal::Socket)),
            },
        };

        if let Place::File { path, .. } | Place::Special(path) = &place {
            require_owners_can_write(given, path)?;
        }
        target_at(place)
    }

    /// If the path leads to a file with another name, returns a target that replaces the first link
    /// that changes the name, and so leaves that file alone.
    pub(crate) fn stopping_at_link_to_other_name(self) -> Result<Self, TargetError> {
        let name = self.given.file_name();
        if self.file().is_none_or(|file| file.file_name() == name) {
            return Ok(self);
        }
        let mut link = self.given.clone();
        for _ in 0..MAX_LINKS {
            let next = fs::read_link(&link).map(|destination| parent(&link).join(destination));
            match next {
                Ok(next) if next.file_name() == name => link = next,
                Ok(_) => break,
                // Another run has just replaced the link.
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => break,
                Err(error) => return Err(IoError::at("read the link", &link)(error).into()),
            }
        }
        let way = if link == self.given { parent(&link) } else { &self.given };
        require_owners_can_write(way, parent(&link))?;
        Ok(Self { place: Place::File { path: link, replaces: true }, ..self })
    }

    /// Returns the path as the caller gave it.
    pub fn given(&self) -> &Path {
        &self.given
    }

    /// Returns the file to create or replace, with links followed, or `None` for a stream.
    pub fn file(&self) -> Option<&Path> {
        match &self.place {
            Place::File { path, .. } => Some(path),
            _ => None,
        }
    }

    /// Like [`Target::file`], but a stream is an error.
    ///
    /// # Errors
    /// If the target is a stream.
    pub fn require_file(&self) -> Result<&Path, TargetError> {
        self.file().ok_or_else(|| self.refused(Refusal::Stream))
    }

    /// Returns whether an existing file will be replaced.
    pub fn replaces(&self) -> bool {
        matches!(self.place, Place::File { replaces: true, .. })
    }

    /// Returns whether the target is standard output, or the same file or device under another
    /// name.
    pub fn is_standard_output(&self) -> bool {
        match &self.place {
            Place::File { .. } => false,
            Place::Standard(Standard::Output) => true,
            Place::Standard(Standard::Error) => false,
            Place::Special(path) | Place::ProcLink(path) => {
                let stdout = rustix::fs::fstat(io::stdout());
                let is_same_file = |stdout: Stat, other: &fs::Metadata| {
                    // A device can have several paths.
                    let is_same_device = other.file_type().is_char_device()
                        && FileType::from_raw_mode(stdout.st_mode) == FileType::CharacterDevice
                        && stdout.st_rdev == other.rdev();
                    is_same_device || (stdout.st_dev, stdout.st_ino) == (other.dev(), other.ino())
                };
                matches!((stdout, fs::metadata(path)), (Ok(stdout), Ok(other)) if is_same_file(stdout, &other))
            }
        }
    }

    /// Checks whether the target can be written, without writing anything.
    ///
    /// # Errors
    /// If this user may not write there, or the file system is read-only.
    pub(crate) fn check_writable(&self) -> Result<(), TargetError> {
        match &self.place {
            Place::File { path, replaces } => {
                let name = path.file_name().unwrap_or_default();
                if name.len().saturating_add(MAX_SUFFIX_BYTES) > NAME_MAX {
                    return Err(self.refused(Refusal::LongName));
                }
                check_directory(parent(path))?;
                if *replaces && !may_replace(path)? {
                    return Err(self.refused(Refusal::ForeignFile));
                }
                Ok(())
            }
            Place::Standard(_) => Ok(()),
            Place::Special(path) | Place::ProcLink(path) => {
                let access = rustix::fs::access(path, Access::WRITE_OK);
                Ok(access.map_err(|errno| IoError::at("open", path)(errno.into()))?)
            }
        }
    }

    /// Opens a stream. Returns `None` for a file; create that with [`Stage`](super::Stage). For a
    /// FIFO, waits until it has a reader, and gives up when `interrupted` returns true.
    ///
    /// # Errors
    /// If the kernel refuses, or if something else has taken the place of the stream.
    pub fn open(&self, interrupted: &dyn Fn() -> bool) -> Result<Option<File>, TargetError> {
        let to_file = |fd: io::Result<OwnedFd>| -> Result<Option<File>, TargetError> {
            Ok(Some(File::from(fd.map_err(IoError::at("open", &self.given))?)))
        };
        match &self.place {
            Place::File { .. } => Ok(None),
            Place::Standard(Standard::Output) => to_file(io::stdout().as_fd().try_clone_to_owned()),
            Place::Standard(Standard::Error) => to_file(io::stderr().as_fd().try_clone_to_owned()),
            Place::Special(path) => self.open_path(path, OFlags::NOFOLLOW, interrupted).map(Some),
            Place::ProcLink(path) => {
                let mut file = self.open_path(path, OFlags::empty(), interrupted)?;
                inherit_position(path, &mut file).map_err(IoError::at("open", path))?;
                Ok(Some(file))
            }
        }
    }

    /// Opens the stream at `path` for blocking writes, and waits for a reader if it is a FIFO. It
    /// checks the type of the open file, because the path may have been replaced since it was
    /// resolved.
    fn open_path(
        &self,
        path: &Path,
        extra_flags: OFlags,
        interrupted: &dyn Fn() -> bool,
    ) -> Result<File, TargetError> {
        // Without NONBLOCK, opening a FIFO that has no reader would block, and no signal could end
        // that.
        let flags =
            OFlags::WRONLY | OFlags::NOCTTY | OFlags::CLOEXEC | OFlags::NONBLOCK | extra_flags;
        let file = loop {
            match rustix::fs::open(path, flags, Mode::empty()) {
                Ok(fd) => break File::from(fd),
                Err(Errno::NXIO) if is_fifo(path) => {
                    if interrupted() {
                        return Err(Interrupted.into());
                    }
                    std::thread::sleep(FIFO_POLL_INTERVAL);
                }
                Err(errno) => return Err(IoError::at("open", path)(errno.into()).into()),
            }
        };

        let open_error = |errno: Errno| IoError::at("open", path)(errno.into());
        let stat = rustix::fs::fstat(&file).map_err(open_error)?;
        match FileType::from_raw_mode(stat.st_mode) {
            FileType::Fifo | FileType::CharacterDevice => {}
            FileType::RegularFile if matches!(self.place, Place::ProcLink(_)) => {}
            _ => return Err(self.refused(Refusal::Changed)),
        }
        let flags = rustix::fs::fcntl_getfl(&file).map_err(open_error)?;
        rustix::fs::fcntl_setfl(&file, flags - OFlags::NONBLOCK).map_err(open_error)?;
        Ok(file)
    }

    fn refused(&self, reason: Refusal) -> TargetError {
        TargetError::Refused { path: self.given.clone(), reason }
    }
}

/// Checks whether a target can be created in its directory. If that directory does not exist,
/// checks the nearest existing one, in which the missing directories would be created.
///
/// # Errors
/// If it is not a directory, or not writable.
pub fn check_parent(target: &Path) -> Result<(), IoError> {
    let mut ancestor = parent(target);
    while !ancestor.try_exists().map_err(IoError::at("write into", ancestor))? {
        let next = parent(ancestor);
        if next == ancestor {
            break;
        }
        ancestor = next;
    }
    check_directory(ancestor)
}

/// Checks that files can be created in `directory`.
fn check_directory(directory: &Path) -> Result<(), IoError> {
    let write_error = IoError::at("write into", directory);
    match fs::metadata(directory) {
        Err(error) => return Err(write_error(error)),
        Ok(metadata) if !metadata.is_dir() => return Err(write_error(Errno::NOTDIR.into())),
        Ok(_) => {}
    }
    rustix::fs::access(directory, Access::WRITE_OK | Access::EXEC_OK)
        .map_err(|errno| write_error(errno.into()))
}

/// Whether this user may rename a file over the one at `path`. In a sticky directory, only some
/// users may.
fn may_replace(path: &Path) -> Result<bool, IoError> {
    let directory = parent(path);
    let dir_metadata = fs::metadata(directory).map_err(IoError::at("open", directory))?;
    let file = fs::symlink_metadata(path).map_err(IoError::at("open", path))?;
    let uid = own_uid();
    Ok(dir_metadata.mode() & STICKY == 0
        || uid == 0
        || [dir_metadata.uid(), file.uid()].contains(&uid))
}

fn is_fifo(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|metadata| metadata.file_type().is_fifo())
}

/// Classifies the open file to which the link `path` in `/proc` refers. It refuses a directory, a
/// block device and a socket, unless that is our own standard output or standard error.
fn resolve_proc_link(path: PathBuf) -> Result<Place, Refusal> {
    let standard = match path.file_name().map(OsStr::as_bytes) {
        Some(b"1") => Some(Standard::Output),
        Some(b"2") => Some(Standard::Error),
        _ => None,
    };
    let own_proc_dir = Path::new("/proc").join(std::process::id().to_string());
    let is_own_fd_dir = |dir: PathBuf| dir.starts_with(&own_proc_dir) && dir.ends_with("fd");
    // A socket cannot be opened by its path, but our own descriptor for it is writable.
    if let Some(standard) = standard
        && fs::canonicalize(parent(&path)).is_ok_and(is_own_fd_dir)
    {
        return Ok(Place::Standard(standard));
    }

    let kind = fs::metadata(&path).map_err(|_| Refusal::NotOpen)?.file_type();
    if kind.is_dir() {
        Err(Refusal::Directory)
    } else if kind.is_block_device() {
        Err(Refusal::BlockDevice)
    } else if kind.is_socket() {
        Err(Refusal::Socket)
    } else {
        Ok(Place::ProcLink(path))
    }
}

/// Makes `file` behave like the file descriptor that the link at `path` refers to. `file` was
/// opened through that link and starts at offset 0; this moves it to the descriptor's position, and
/// fails if the descriptor is not open for writing.
fn inherit_position(path: &Path, file: &mut File) -> io::Result<()> {
    let descriptor = path.file_name().unwrap_or_default();
    let fdinfo_path = fs::canonicalize(parent(path))?.with_file_name("fdinfo").join(descriptor);
    // Not every system has `fdinfo`.
    let Ok(fdinfo) = fs::read_to_string(fdinfo_path) else { return Ok(()) };
    let field = |name: &str| fdinfo.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);

    let flags = field("flags:").and_then(|flags| u32::from_str_radix(flags, 8).ok());
    let flags = OFlags::from_bits_retain(flags.unwrap_or_else(|| OFlags::WRONLY.bits()));
    if flags & OFlags::RWMODE == OFlags::RDONLY {
        return Err(Errno::BADF.into());
    }

    if !file.metadata()?.is_file() {
        return Ok(());
    }
    if flags.contains(OFlags::APPEND) {
        let own_flags = rustix::fs::fcntl_getfl(&*file)?;
        return Ok(rustix::fs::fcntl_setfl(file, own_flags | OFlags::APPEND)?);
    }
    let position = field("pos:").and_then(|position| position.parse().ok()).unwrap_or(0);
    file.seek(SeekFrom::Start(position)).map(|_| ())
}

#[cfg(test)]
mod tests {
    use std::{
        io::{Read as _, Write as _},
        os::unix::{
            fs::{PermissionsExt as _, chown, symlink},
            net::UnixListener,
        },
    };

    use super::*;
    use crate::base::staging::{Stage, followed, remains};

    /// Creates a special file. Only root may create a device.
    fn node(path: &Path, kind: FileType, major: u32, minor: u32) {
        let device = rustix::fs::makedev(major, minor);
        let mode = Mode::from_raw_mode(0o600);
        rustix::fs::mknodat(rustix::fs::CWD, path, kind, mode, device).unwrap();
    }

    /// The settings of systemd.
    const PROTECTED: Protection = Protection { symlinks: 1, fifos: 1 };

    fn reason(path: &Path) -> Refusal {
        match Target::find_with(path, PROTECTED) {
            Err(TargetError::Refused { reason, .. }) => reason,
            other => panic!("{}: {other:?}", path.display()),
        }
    }

    fn as_file(path: &Path) -> (PathBuf, bool) {
        let target = Target::find_with(path, PROTECTED).unwrap();
        (target.require_file().unwrap().to_path_buf(), target.replaces())
    }

    #[test]
    fn a_link_is_followed_and_stays() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        fs::create_dir(at("sub")).unwrap();
        fs::write(at("sub/file"), "old").unwrap();
        symlink("sub/file", at("relative")).unwrap();
        symlink(at("relative"), at("absolute")).unwrap();
        symlink("sub/none", at("dangling")).unwrap();
        symlink("sub", at("directory")).unwrap();
        symlink("loop", at("loop")).unwrap();
        symlink("sub/..", at("up")).unwrap();
        assert_eq!(as_file(&at("sub/file")), (at("sub/file"), true));
        assert_eq!(as_file(&at("absolute")), (at("sub/file"), true));
        assert_eq!(as_file(&at("directory/new")), (at("directory/new"), false));
        assert_eq!(as_file(&at("dangling")), (at("sub/none"), false));
        for name in ["directory", "up", "sub", "sub/", "sub/.", "sub/..", "new/", ""] {
            let path = if name.is_empty() { PathBuf::new() } else { at(name) };
            assert_eq!(reason(&path), Refusal::Directory, "{name}");
        }
        assert_eq!(reason(&at("loop")), Refusal::TooManyLinks);
        assert!(matches!(Target::find(&at("none/file")), Err(TargetError::Io(_))));

        for (name, real) in [("absolute", "sub/file"), ("dangling", "sub/none")] {
            let stage = Stage::file(&at(name)).unwrap();
            stage.handle().write_all(b"new").unwrap();
            stage.commit().unwrap();
            assert!(at(name).is_symlink() && !at(real).is_symlink(), "{name}");
            assert_eq!(fs::read(at(real)).unwrap(), b"new");
        }
        assert_eq!(followed(&at("directory/")).unwrap(), at("sub"));
        assert_eq!(followed(&at("dangling")).unwrap(), at("sub/none"));
        assert_eq!(followed(&at("none/at/all")).unwrap(), at("none/at/all"));
        symlink("none/at/all", at("far")).unwrap();
        assert_eq!(followed(&at("far")).unwrap(), at("none/at/all"));
        assert!(matches!(Target::find(&at("far")), Err(TargetError::Io(_))));
    }

    fn assert_is_stream(path: &Path) {
        let target = Target::find(path).unwrap();
        assert!(target.file().is_none() && !target.replaces(), "{}", path.display());
        assert!(target.check_writable().is_ok());
        let refused = Stage::file(path).unwrap_err();
        let TargetError::Refused { reason, .. } = refused else { panic!("{refused}") };
        assert_eq!(reason, Refusal::Stream, "{}", path.display());
    }

    #[test]
    #[ignore = "needs root"]
    fn no_device_is_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        node(&at("block"), FileType::BlockDevice, 7, 200);
        assert_eq!(reason(&at("block")), Refusal::BlockDevice);
        node(&at("null"), FileType::CharacterDevice, 1, 3);
        assert_is_stream(&at("null"));
    }

    #[test]
    fn nothing_but_a_file_is_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        let _listener = UnixListener::bind(at("socket")).unwrap();
        assert_eq!(reason(&at("socket")), Refusal::Socket);
        node(&at("fifo"), FileType::Fifo, 0, 0);
        symlink(at("fifo"), at("link")).unwrap();
        for path in [at("fifo"), at("link"), "-".into(), "/dev/stdout".into(), "/dev/fd/2".into()] {
            assert_is_stream(&path);
        }
        assert_eq!(reason(Path::new("/dev/fd/999")), Refusal::NotOpen);

        // Something that appears there during the work is not replaced either.
        for begun_over_a_file in [false, true] {
            let path = at("late");
            if begun_over_a_file {
                fs::write(&path, "old").unwrap();
            }
            let stage = Stage::file(&path).unwrap();
            let _ = fs::remove_file(&path);
            node(&path, FileType::Fifo, 0, 0);
            assert!(stage.commit().is_err());
            assert!(is_fifo(&path) && remains(&path).is_empty());
            fs::remove_file(&path).unwrap();
        }
    }

    #[test]
    fn a_stream_is_written_to_where_it_is() {
        let dir = tempfile::tempdir().unwrap();
        let fifo = dir.path().join("fifo");
        node(&fifo, FileType::Fifo, 0, 0);
        let target = Target::find(&fifo).unwrap();
        assert!(matches!(target.open(&|| true), Err(TargetError::Interrupted(_))));
        let reader = std::thread::spawn({
            let fifo = fifo.clone();
            move || fs::read(fifo).unwrap()
        });
        // More than a pipe holds, so the descriptor must block like any other.
        let bytes = vec![7; 1 << 20];
        target.open(&|| false).unwrap().unwrap().write_all(&bytes).unwrap();
        assert!(reader.join().unwrap() == bytes && is_fifo(&fifo));

        // With an open descriptor, writing continues after what was written through it.
        let path = dir.path().join("file");
        for append in [false, true] {
            let mut file =
                File::options().create(true).append(append).write(true).open(&path).unwrap();
            file.set_len(0).unwrap();
            file.write_all(b"before ").unwrap();
            let number = std::os::fd::AsRawFd::as_raw_fd(&file);
            let target = Target::find(Path::new(&format!("/dev/fd/{number}"))).unwrap();
            target.open(&|| false).unwrap().unwrap().write_all(b"after").unwrap();
            assert_eq!(fs::read(&path).unwrap(), b"before after", "{append}");
        }
        let mut file = File::open(&path).unwrap();
        let number = std::os::fd::AsRawFd::as_raw_fd(&file);
        let target = Target::find(Path::new(&format!("/proc/self/fd/{number}"))).unwrap();
        assert!(target.open(&|| false).is_err(), "it is open for reading");
        let mut text = String::new();
        file.read_to_string(&mut text).unwrap();
        assert_eq!(text, "before after");
    }

    #[test]
    #[ignore = "needs root"]
    fn links_and_fifos_of_others_are_left_alone_where_everybody_writes() {
        const NOBODY: u32 = 65534;
        let dir = tempfile::tempdir().unwrap();
        let shared = dir.path().join("shared");
        fs::create_dir(&shared).unwrap();
        let (victim, link, fifo) =
            (dir.path().join("victim"), shared.join("link"), shared.join("fifo"));
        fs::write(&victim, "precious").unwrap();
        chown(&victim, Some(NOBODY), None).unwrap();
        fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o755)).unwrap();
        symlink(&victim, &link).unwrap();
        node(&fifo, FileType::Fifo, 0, 0);
        let behind = dir.path().join("behind");
        symlink(&link, &behind).unwrap();
        std::os::unix::fs::lchown(&link, Some(NOBODY), None).unwrap();
        chown(&fifo, Some(NOBODY), None).unwrap();
        for (mode, owner, allowed) in
            [(0o1777, 0, false), (0o777, 0, true), (0o1775, 0, true), (0o1777, NOBODY, true)]
        {
            chown(&shared, Some(owner), None).unwrap();
            fs::set_permissions(&shared, fs::Permissions::from_mode(mode)).unwrap();
            if allowed {
                assert_eq!(as_file(&link), (victim.clone(), true), "{mode:o}");
                assert!(Target::find_with(&fifo, PROTECTED).unwrap().file().is_none());
                continue;
            }
            assert_eq!(reason(&link), Refusal::ForeignLink);
            assert_eq!(reason(&behind), Refusal::ForeignLink);
            assert_eq!(reason(&fifo), Refusal::ForeignFifo);
            assert_eq!(fs::read(&victim).unwrap(), b"precious");
            // This is the kernel's default.
            let off = Protection { symlinks: 0, fifos: 0 };
            let target = Target::find_with(&behind, off).unwrap();
            assert_eq!(target.require_file().unwrap(), victim);
            assert!(Target::find_with(&fifo, off).unwrap().file().is_none());
            // The host's own setting decides, as for every other program.
            let is_followed = File::options().append(true).open(&link).is_ok();
            assert_eq!(Stage::file(&link).is_ok(), is_followed);
            assert_eq!(followed(&link).is_ok(), is_followed);
        }
    }

    #[test]
    fn what_cannot_be_written_is_found_without_writing() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        fs::write(at("file"), "").unwrap();
        let check = |path: &Path| Target::find(path).and_then(|target| target.check_writable());
        check(&at("new")).unwrap();
        check(&at("file")).unwrap();
        assert!(check(&at("file/new")).is_err() && check_parent(&at("file/deep/new")).is_err());
        check_parent(&at("deep/er/new")).unwrap();
        let long = at(&"x".repeat(NAME_MAX - MAX_SUFFIX_BYTES + 1));
        assert!(matches!(
            check(&long),
            Err(TargetError::Refused { reason: Refusal::LongName, .. })
        ));
        check(&at(&"x".repeat(NAME_MAX - MAX_SUFFIX_BYTES))).unwrap();
        // Nobody can create files in it, not even root.
        assert!(check(Path::new("/proc/new")).is_err());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}
