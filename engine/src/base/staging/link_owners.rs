//! Keeps a user from redirecting the output of another user, such as root, through a symbolic link
//! to a place where the link's owner may not write.

use std::{
    ffi::CString,
    fs::{self, Metadata},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use nix::unistd::{Gid, Uid, User, getgrouplist};

use super::{
    Refusal, TargetError,
    follow::{MAX_LINKS, STICKY, own_uid},
    parent,
};

/// Permission bits for other users.
const WRITE: u32 = 0o2;
const SEARCH: u32 = 0o1;

/// Refuses `given` if it leads to `destination` through a link whose owner could not write there.
/// This includes links to directories in the path. Access control lists are not considered.
pub(super) fn require_owners_can_write(
    given: &Path,
    destination: &Path,
) -> Result<(), TargetError> {
    let mut owners = Vec::new();
    collect_link_owners(PathBuf::new(), given, &mut owners);
    // Links of root and of this user are trusted.
    owners.retain(|owner| ![0, own_uid()].contains(owner));
    if owners.into_iter().all(|owner| Account::of(owner).can_write(destination)) {
        return Ok(());
    }
    Err(TargetError::Refused { path: given.to_path_buf(), reason: Refusal::LinkBeyondOwner })
}

/// Adds the owner of each link on the way from `start` along `path`.
fn collect_link_owners(mut start: PathBuf, path: &Path, owners: &mut Vec<u32>) {
    for component in path.components() {
        let next = start.join(component);
        if owners.len() <= MAX_LINKS
            && let Ok(destination) = fs::read_link(&next)
        {
            // An owner that cannot be read has no rights.
            owners.push(fs::symlink_metadata(&next).map_or(u32::MAX, |link| link.uid()));
            collect_link_owners(start, &destination, owners);
        }
        start = next;
    }
}

/// A user and the groups to which the user belongs.
struct Account {
    uid: u32,
    groups: Vec<Gid>,
}

impl Account {
    /// Looks up the groups of the user `uid`. An unknown user has none.
    fn of(uid: u32) -> Self {
        let user = User::from_uid(Uid::from_raw(uid)).ok().flatten();
        let groups =
            user.and_then(|user| getgrouplist(&CString::new(user.name).ok()?, user.gid).ok());
        Self { uid, groups: groups.unwrap_or_default() }
    }

    /// Whether this user can change, replace or create `path`.
    fn can_write(&self, path: &Path) -> bool {
        let absolute = std::path::absolute(path).unwrap_or_default();
        let Some(existing) = absolute.ancestors().find_map(|it| it.canonicalize().ok()) else {
            return false;
        };

        let allows =
            |path: &Path, right| fs::metadata(path).is_ok_and(|file| self.has_right(&file, right));
        let can_replace = || {
            let directory = fs::metadata(parent(&existing));
            existing.is_file()
                && directory
                    .is_ok_and(|dir| self.has_right(&dir, WRITE) && dir.mode() & STICKY == 0)
        };
        existing.ancestors().skip(1).all(|ancestor| allows(ancestor, SEARCH))
            && (allows(&existing, WRITE) || can_replace())
    }

    /// Whether the mode of `file` gives this user `right`. The owner of a file can change its mode,
    /// and so has every right.
    fn has_right(&self, file: &Metadata, right: u32) -> bool {
        // The bits for the group are three places above those for other users.
        let shift = if self.groups.contains(&Gid::from_raw(file.gid())) { 3 } else { 0 };
        file.uid() == self.uid || (file.mode() >> shift) & right != 0
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt as _, chown, lchown, symlink};

    use super::*;
    use crate::base::staging::{Target, followed};

    #[test]
    #[ignore = "needs root"]
    fn a_link_leads_only_where_its_owner_could_write() {
        const USER: u32 = 54321;
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        for name in ["home", "system", "system/empty", "closed", "closed/own"] {
            fs::create_dir(at(name)).unwrap();
        }
        for (name, mode) in [("", 0o755), ("system", 0o755), ("closed", 0o700)] {
            fs::set_permissions(at(name), fs::Permissions::from_mode(mode)).unwrap();
        }
        for name in ["system/text", "system/own", "home/of-root"] {
            fs::write(at(name), "text").unwrap();
        }
        for name in ["home", "system/own", "closed/own"] {
            chown(at(name), Some(USER), None).unwrap();
        }
        let link_to = |destination: &str| {
            let link = at("home/link");
            let _ = fs::remove_file(&link);
            symlink(at(destination), &link).unwrap();
            lchown(&link, Some(USER), None).unwrap();
            link
        };
        let is_refused = |error: Option<TargetError>| {
            matches!(error, Some(TargetError::Refused { reason: Refusal::LinkBeyondOwner, .. }))
        };

        symlink("home/link", at("behind")).unwrap();
        for destination in ["system/text", "system/new", "closed/own/new"] {
            assert!(is_refused(Target::find(&link_to(destination)).err()), "{destination}");
            assert!(is_refused(Target::find(&at("behind")).err()), "{destination}");
        }
        assert!(is_refused(Target::find(&link_to("system").join("text")).err()));
        assert!(is_refused(followed(&link_to("system").join("new/data")).err()));
        assert!(is_refused(followed(&link_to("system/empty")).err()));

        for destination in ["system/own", "home/new", "home/of-root"] {
            assert_eq!(
                Target::find(&link_to(destination)).unwrap().file(),
                Some(&*at(destination))
            );
        }
        followed(&link_to("home").join("new/data")).unwrap();
    }
}
