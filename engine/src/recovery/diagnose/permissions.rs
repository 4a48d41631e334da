//! Checks that the user who runs etcd may read and write the files of a member.

use std::{
    fs::Metadata,
    path::{Path, PathBuf},
};

use crate::{
    base::{os::MetadataExt as _, shell},
    input::datadir::{MemberFiles, locate},
};

const READ: u32 = 0o4;
const READ_WRITE: u32 = 0o6;
const READ_WRITE_SEARCH: u32 = 0o7;

/// A file or directory that etcd needs, but that its user may not read or write.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MissingPermission {
    /// The id of that user.
    pub uid: u32,
    /// The first such path.
    pub path: PathBuf,
    /// The shell command that repairs all such paths.
    pub command: String,
}

pub(crate) struct ServerUser {
    pub uid: u32,
    /// `None` if the user may be in any group.
    pub gid: Option<u32>,
    /// The user and the group, as `chown` takes them.
    pub name: String,
}

impl ServerUser {
    fn permissions_on(&self, file: &Metadata) -> u32 {
        if file.uid() == self.uid {
            file.mode() >> 6
        } else if self.gid.is_none_or(|gid| gid == file.gid()) {
            file.mode() >> 3
        } else {
            file.mode()
        }
    }
}

impl MissingPermission {
    /// Assumes that etcd runs as the owner of `data_dir`, as it usually does.
    pub(super) fn of_owner(data_dir: &Path, wal_dir: Option<&Path>) -> Option<Self> {
        let dir = data_dir.metadata().ok().filter(Metadata::is_dir)?;
        let name = format!("{}:{}", dir.uid(), dir.gid());
        let owner = ServerUser { uid: dir.uid(), gid: Some(dir.gid()), name };

        let (_, member) = locate(data_dir).ok()?.member?;
        Self::of_user(&owner, data_dir, &MemberFiles::list(&member, wal_dir).ok()?)
    }

    pub(crate) fn of_user(user: &ServerUser, data_dir: &Path, files: &MemberFiles) -> Option<Self> {
        if user.uid == 0 {
            return None;
        }

        let snap_dir = files.member.join("snap");
        let dirs = [data_dir, &files.member, &snap_dir, &files.wal_dir];
        let mut needed = Vec::from(dirs.map(|dir| (dir, READ_WRITE_SEARCH)));
        needed.push((&files.db, READ_WRITE));
        needed.extend(files.segments.iter().map(|(_, path)| (path.as_path(), READ_WRITE)));
        needed.extend(files.snapfiles.first().map(|(_, path)| (path.as_path(), READ)));

        let mut first_path = None;
        let mut commands = Vec::new();
        let mut trees: Vec<&Path> = Vec::new();
        for (path, wanted) in needed {
            let Ok(file) = path.metadata() else { continue };
            if user.permissions_on(&file) & wanted == wanted {
                continue;
            }
            first_path.get_or_insert(path);

            let candidates = trees.iter().copied().chain([files.member.as_path(), &files.wal_dir]);
            let tree = candidates.into_iter().find(|tree| path.starts_with(tree)).unwrap_or(path);
            trees.push(tree);

            let operand = shell::quote(shell::operand(tree));
            let chown = (file.uid() != user.uid)
                .then(|| format!("chown -Rh {} {operand}", shell::quote(&user.name)));
            let chmod = ((file.mode() >> 6) & wanted != wanted)
                .then(|| format!("chmod -R u+rwX {operand}"));
            for command in chown.into_iter().chain(chmod) {
                if !commands.contains(&command) {
                    commands.push(command);
                }
            }
        }

        Some(Self { uid: user.uid, path: first_path?.to_owned(), command: commands.join(" && ") })
    }

    pub(super) fn describe_for_owner(&self) -> String {
        let path = self.path.display();
        format!("user {} owns the data dir but does not have permission to use {path}", self.uid)
    }
}
