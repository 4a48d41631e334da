//! Keeps a user from steering another user's output, such as that of root, to a place that is closed to the first.

use std::{
    ffi::CString,
    fs::{self, Metadata},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use nix::unistd::{Gid, Uid, User, getgrouplist};

use super::{
    Refusal, TargetError,
    follow::{LINKS, STICKY, own_uid},
    parent,
};

/// Permission bits for other users.
const WRITE: u32 = 0o2;
const SEARCH: u32 = 0o1;

/// Refuses `given` if it leads to `destination` through a link whose owner could not write there. This includes links
/// to directories in the path. Access control lists are not considered.
pub(super) fn require_owners_can_write(
    given: &Path,
    destination: &Path,
) -> Result<(), TargetError> {
    let mut owners = Vec::new();
    collect_link_owners(PathBuf::new(), given, &mut owners);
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
        if owners.len() <= LINKS
            && let Ok(destination) = fs::read_link(&next)
        {
            // An owner that cannot be read has no rights.
            owners.push(fs::symlink_metadata(&next).map_or(u32::MAX, |link| link.uid()));
            collect_link_owners(start, &destination, owners);
        }
        start = next;
    }
}

struct Account {
    uid: u32,
    groups: Vec<Gid>,
}

impl Account {
    fn of(uid: u32) -> Self {
        let user = User::from_uid(Uid::from_raw(uid)).ok().flatten();
        let groups = user.and_then(|it| getgrouplist(&CString::new(it.name).ok()?, it.gid).ok());
        Self { uid, groups: groups.unwrap_or_default() }
    }

    /// Whether this user can change, replace or create `path`.
    fn can_write(&self, path: &Path) -> bool {
        let absolute = std::path::absolute(path).unwrap_or_default();
        let Some(existing) = absolute.ancestors().find_map(|it| it.canonicalize().ok()) else {
            return false;
        };
        let has =
            |path: &Path, right| fs::metadata(path).is_ok_and(|found| self.has(&found, right));
        let can_replace = || {
            let directory = fs::metadata(parent(&existing));
            existing.is_file()
                && directory.is_ok_and(|it| self.has(&it, WRITE) && it.mode() & STICKY == 0)
        };
        existing.ancestors().skip(1).all(|above| has(above, SEARCH))
            && (has(&existing, WRITE) || can_replace())
    }

    /// The owner of a file can change its mode, and so has every right.
    fn has(&self, file: &Metadata, right: u32) -> bool {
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
