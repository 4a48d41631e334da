//! Gives files to etcd's user. That user can put a link anywhere in its own directories, at any
//! moment. So root changes only files that it has opened, and follows a link of that user only to
//! what the user already owns.

use std::{
    ffi::{OsStr, OsString},
    fs::{File, Metadata},
    os::unix::{
        ffi::{OsStrExt as _, OsStringExt as _},
        fs::{MetadataExt as _, fchown},
    },
    path::Path,
};

use anyhow::{Context as _, Result, ensure};
use etcdsnap_engine::{internal::staging::parent, staging::Owner};
use rustix::{
    fs::{
        AtFlags, CWD, Dir, FileType, Mode, OFlags, fchmod, fsync, mkdirat, openat, readlinkat,
        statat,
    },
    io::Errno,
};

/// The kernel's limit for the links in one path.
const MAX_SYMLINKS: u32 = 40;
/// Opens for reading, without blocking on a named pipe.
const READ_FLAGS: OFlags = OFlags::NONBLOCK.union(OFlags::NOCTTY).union(OFlags::CLOEXEC);

/// Opens a file or directory that `owner` is going to get, or get a copy of. Fails if a link of
/// that user leads to somebody else's file.
pub(super) fn open(path: &Path, owner: Option<Owner>) -> Result<File> {
    let Some(user) = owner.map(|it| it.uid).filter(|uid| *uid != 0) else {
        return Ok(File::open(path)?);
    };
    let root = openat(CWD, "/", READ_FLAGS, Mode::empty())?.into();
    PathResolver { user, links_followed: 0 }.open(root, &std::path::absolute(path)?)
}

/// Resolves a path one component at a time, so that it can check the owner of each link.
struct PathResolver {
    /// The uid of etcd's user.
    user: u32,
    links_followed: u32,
}

impl PathResolver {
    fn open(&mut self, directory: File, path: &Path) -> Result<File> {
        path.iter().try_fold(directory, |directory, name| self.open_component(directory, name))
    }

    /// Opens `name` in `directory`. A symlink that the user may have created is only followed to a
    /// file that the user owns.
    fn open_component(&mut self, directory: File, name: &OsStr) -> Result<File> {
        match openat(&directory, name, READ_FLAGS | OFlags::NOFOLLOW, Mode::empty()) {
            Err(Errno::LOOP) => {}
            opened => return reject_planted_link(opened?.into(), &directory, name, self.user),
        }

        self.links_followed += 1;
        ensure!(self.links_followed <= MAX_SYMLINKS, Errno::LOOP);
        let link = File::from(openat(
            &directory,
            name,
            OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC,
            Mode::empty(),
        )?);
        let is_users_link =
            link.metadata()?.uid() == self.user && may_write(&directory.metadata()?, self.user);

        let target = OsString::from_vec(readlinkat(&link, "", Vec::new())?.into_bytes());
        let opened = self.open(directory, target.as_ref())?;
        ensure!(
            !is_users_link || opened.metadata()?.uid() == self.user,
            "the etcd user owns the link {}, but not its target {}. If you created the link, change its owner to root with `chown -h`. Otherwise, remove the link",
            name.display(),
            target.display()
        );
        Ok(opened)
    }
}

/// Returns whether `user` owns `directory`, or it is writable by its group or by everybody.
fn may_write(directory: &Metadata, user: u32) -> bool {
    directory.uid() == user || directory.mode() & 0o022 != 0
}

/// Returns `file`, unless it is a hard link to somebody else's file that `user` may have put into
/// `directory`.
fn reject_planted_link(file: File, directory: &File, name: &OsStr, user: u32) -> Result<File> {
    let metadata = file.metadata()?;
    let is_foreign_link =
        user != 0 && !metadata.is_dir() && metadata.nlink() > 1 && metadata.uid() != user;
    ensure!(
        !is_foreign_link || !may_write(&directory.metadata()?, user),
        "{} is a hard link to a file owned by another user. If the file contains etcd data, change its owner to the etcd user with `chown`. Otherwise, remove the link",
        name.display()
    );
    Ok(file)
}

/// Gives the tree at `path` to `owner`, and syncs it, which a copy by `rsync` has not done.
/// Symlinks keep their owner, because that decides whether [`open`] trusts them.
pub(super) fn hand_over(path: &Path, owner: Option<Owner>) -> Result<()> {
    hand_over_tree(&open(path, owner)?, owner)
}

fn hand_over_tree(file: &File, owner: Option<Owner>) -> Result<()> {
    if file.metadata()?.is_dir() {
        for entry in Dir::read_from(file)? {
            let entry = entry?;
            let name = OsStr::from_bytes(entry.file_name().to_bytes());
            let kind =
                FileType::from_raw_mode(statat(file, name, AtFlags::SYMLINK_NOFOLLOW)?.st_mode);
            if name != "." && name != ".." && (kind.is_dir() || kind.is_file()) {
                let child =
                    openat(file, name, READ_FLAGS | OFlags::NOFOLLOW, Mode::empty())?.into();
                hand_over_tree(
                    &reject_planted_link(child, file, name, owner.map_or(0, |it| it.uid))?,
                    owner,
                )?;
            }
        }
    }
    chown_and_sync(file, owner)
}

/// Gives a directory to `owner`, but not its content.
pub(super) fn hand_over_directory(path: &Path, owner: Owner) -> Result<()> {
    let directory = open(path, Some(owner))?;
    if directory.metadata()?.uid() != owner.uid {
        chown_and_sync(&directory, Some(owner))?;
    }
    Ok(())
}

/// Creates a directory with exactly this `mode`, whatever root's umask is.
pub(super) fn create_directory(path: &Path, mode: u32, owner: Option<Owner>) -> Result<()> {
    let (parent_dir, name) =
        (open(parent(path), owner)?, path.file_name().context("it has no name")?);
    mkdirat(&parent_dir, name, mode.into())?;
    let directory = openat(
        &parent_dir,
        name,
        READ_FLAGS | OFlags::NOFOLLOW | OFlags::DIRECTORY,
        Mode::empty(),
    )?;
    fchmod(&directory, mode.into())?;
    chown_and_sync(&directory.into(), owner)?;
    Ok(fsync(parent_dir)?)
}

fn chown_and_sync(file: &File, owner: Option<Owner>) -> Result<()> {
    if let Some(Owner { uid, gid }) = owner {
        fchown(file, Some(uid), Some(gid))?;
    }
    Ok(file.sync_all()?)
}

#[cfg(test)]
mod tests {
    use std::{
        fs,
        os::unix::fs::{lchown, symlink},
    };

    use super::*;

    const ETCD: Owner = Owner { uid: 4242, gid: 4242 };

    /// etcd's user owns `data` and `disk`, and root owns `secret`.
    struct Site(tempfile::TempDir);

    impl Site {
        fn new() -> Self {
            let site = Self(tempfile::tempdir().unwrap());
            for (name, owner) in [("data", Some(ETCD)), ("disk", Some(ETCD)), ("secret", None)] {
                create_directory(&site.at(name), 0o700, owner).unwrap();
                fs::write(site.at(name).join("file"), name).unwrap();
            }
            site
        }

        fn at(&self, name: &str) -> std::path::PathBuf {
            self.0.path().join(name)
        }

        fn link(&self, name: &str, target: impl AsRef<Path>, uid: u32) {
            symlink(target, self.at(name)).unwrap();
            lchown(self.at(name), Some(uid), None).unwrap();
        }

        fn uid(&self, name: &str) -> u32 {
            self.at(name).symlink_metadata().unwrap().uid()
        }
    }

    #[test]
    #[ignore = "needs root"]
    fn no_link_of_etcds_user_gets_it_a_file_of_root() {
        let site = Site::new();
        site.link("data/relative", "../secret", ETCD.uid);
        site.link("data/absolute", site.at("secret"), ETCD.uid);
        site.link("data/circle", "circle", ETCD.uid);
        site.link("of-root", "data/relative", 0);
        for link in
            ["data/relative", "data/absolute", "data/circle", "of-root"].map(|name| site.at(name))
        {
            hand_over(&link, Some(ETCD)).unwrap_err();
            hand_over(&link.join("file"), Some(ETCD)).unwrap_err();
            hand_over_directory(&link, ETCD).unwrap_err();
            create_directory(&link.join("new"), 0o700, Some(ETCD)).unwrap_err();
        }
        hand_over(&site.at("data"), Some(ETCD)).unwrap();
        fs::hard_link(site.at("secret/file"), site.at("data/hard")).unwrap();
        hand_over(&site.at("data"), Some(ETCD)).unwrap_err();
        open(&site.at("data/hard"), Some(ETCD)).unwrap_err();
        assert_eq!(
            ["secret", "secret/file", "data/file"].map(|name| site.uid(name)),
            [0, 0, ETCD.uid]
        );
        assert!(!site.at("secret/new").exists());
    }

    #[test]
    #[ignore = "needs root"]
    fn the_links_of_an_admin_work_also_after_a_recursive_chown() {
        let site = Site::new();
        site.link("data/moved", "../disk", ETCD.uid);
        site.link("data/wal", site.at("secret"), 0);
        hand_over(&site.at("data"), Some(ETCD)).unwrap();
        hand_over(&site.at("data/moved"), Some(ETCD)).unwrap();
        hand_over_directory(&site.at("data/wal"), ETCD).unwrap();
        assert_eq!(
            ["disk/file", "secret", "secret/file"].map(|name| site.uid(name)),
            [ETCD.uid, ETCD.uid, 0]
        );
    }
}
