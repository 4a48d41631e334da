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
const OWNER_BITS_SHIFT: u32 = 6;
const GROUP_BITS_SHIFT: u32 = 3;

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

/// The user who runs etcd.
pub(crate) struct ServerUser {
    pub uid: u32,
    /// `None` if the user may be in any group.
    pub gid: Option<u32>,
    /// The user and the group, as `chown` takes them.
    pub name: String,
}

impl ServerUser {
    /// Returns the mode of `file`, shifted so that its lowest three bits are those for this user.
    fn permissions_on(&self, file: &Metadata) -> u32 {
        if file.uid() == self.uid {
            file.mode() >> OWNER_BITS_SHIFT
        } else if self.gid.is_none_or(|gid| gid == file.gid()) {
            file.mode() >> GROUP_BITS_SHIFT
        } else {
            file.mode()
        }
    }
}

struct RequiredAccess<'p> {
    path: &'p Path,
    permissions: u32,
}

/// Lists the permissions that etcd needs, with the directories before the files.
fn accesses_required_by_etcd<'p>(
    data_dir: &'p Path,
    snap_dir: &'p Path,
    files: &'p MemberFiles,
) -> Vec<RequiredAccess<'p>> {
    let mut accesses = Vec::new();
    for dir in [data_dir, &files.member, snap_dir, &files.wal_dir] {
        accesses.push(RequiredAccess { path: dir, permissions: READ_WRITE_SEARCH });
    }

    accesses.push(RequiredAccess { path: &files.db, permissions: READ_WRITE });
    for (_, segment) in &files.segments {
        accesses.push(RequiredAccess { path: segment, permissions: READ_WRITE });
    }
    if let Some((_, newest_raft_snapshot)) = files.snapfiles.first() {
        accesses.push(RequiredAccess { path: newest_raft_snapshot, permissions: READ });
    }
    accesses
}

/// Returns the `chown` and `chmod` commands on `root` that give `user` the required permissions on
/// `file`, which is `root` or lies in it.
fn recursive_repair_commands(
    user: &ServerUser,
    file: &Metadata,
    required_permissions: u32,
    root: &Path,
) -> Vec<String> {
    let operand = shell::quote(shell::operand(root));
    let owner_permissions = file.mode() >> OWNER_BITS_SHIFT;

    let mut commands = Vec::new();
    if file.uid() != user.uid {
        commands.push(format!("chown -Rh {} {operand}", shell::quote(&user.name)));
    }
    if owner_permissions & required_permissions != required_permissions {
        commands.push(format!("chmod -R u+rwX {operand}"));
    }
    commands
}

impl MissingPermission {
    /// Like [`Self::find_for_user`], but assumes that etcd runs as the owner of `data_dir`, as it
    /// usually does.
    pub(super) fn find_for_dir_owner(data_dir: &Path, wal_dir: Option<&Path>) -> Option<Self> {
        let dir = data_dir.metadata().ok().filter(Metadata::is_dir)?;
        let name = format!("{}:{}", dir.uid(), dir.gid());
        let owner = ServerUser { uid: dir.uid(), gid: Some(dir.gid()), name };

        let (_, member) = locate(data_dir).ok()?.member?;
        Self::find_for_user(&owner, data_dir, &MemberFiles::list(&member, wal_dir).ok()?)
    }

    /// Finds the first path that `user` may not use as etcd needs to, and builds one command that
    /// repairs all such paths. Returns `None` if there is none, as for root.
    pub(crate) fn find_for_user(
        user: &ServerUser,
        data_dir: &Path,
        files: &MemberFiles,
    ) -> Option<Self> {
        let is_superuser = user.uid == 0;
        if is_superuser {
            return None;
        }

        let snap_dir = files.member.join("snap");
        let mut first_denied_path = None;
        let mut commands = Vec::new();
        let mut repaired_roots: Vec<&Path> = Vec::new();
        for RequiredAccess { path, permissions } in
            accesses_required_by_etcd(data_dir, &snap_dir, files)
        {
            let Ok(file) = path.metadata() else { continue };
            if user.permissions_on(&file) & permissions == permissions {
                continue;
            }
            first_denied_path.get_or_insert(path);

            // The commands are recursive, so one for an enclosing directory covers this path too.
            let mut roots =
                repaired_roots.iter().copied().chain([files.member.as_path(), &files.wal_dir]);
            let root = roots.find(|root| path.starts_with(root)).unwrap_or(path);
            repaired_roots.push(root);

            for command in recursive_repair_commands(user, &file, permissions, root) {
                if !commands.contains(&command) {
                    commands.push(command);
                }
            }
        }

        Some(Self {
            uid: user.uid,
            path: first_denied_path?.to_owned(),
            command: commands.join(" && "),
        })
    }

    pub(super) fn describe_for_dir_owner(&self) -> String {
        let path = self.path.display();
        format!("user {} owns the data dir but does not have permission to use {path}", self.uid)
    }
}
