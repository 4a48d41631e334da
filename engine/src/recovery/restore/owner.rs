//! Decides who owns the restored files, and warns if a server may run as another user.

use std::path::Path;

use super::Plan;
use crate::{
    base::finding::{Code, Finding, Place},
    base::os::{self, MetadataExt as _},
    base::staging::Owner,
};

fn non_root_owner(path: &Path) -> Option<Owner> {
    let file = path.metadata().ok()?;
    (file.uid() != 0).then(|| Owner { uid: file.uid(), gid: file.gid() })
}

/// Returns the owner of `directory`, if root restores into a directory of another user. Somebody
/// has then prepared it for the server.
pub(crate) fn dir_owner_if_run_as_root(directory: &Path) -> Option<Owner> {
    let owner = non_root_owner(directory)?;
    let (process_uid, _) = os::own_ids();
    (process_uid == 0).then_some(owner)
}

impl Plan {
    /// The owner that the files get.
    pub(crate) fn effective_owner(&self) -> Owner {
        let (uid, gid) = os::own_ids();
        self.owner.unwrap_or(Owner { uid, gid })
    }

    /// Warns if nobody chose an owner, and one of `neighbours` has another one than the files.
    pub(crate) fn owner_mismatch_warning(&self, neighbours: &[&Path]) -> Option<Finding> {
        if self.owner.is_some() {
            return None;
        }

        let files_uid = self.effective_owner().uid;
        let mut neighbour_owners =
            neighbours.iter().filter_map(|path| Some((path, non_root_owner(path)?)));
        let (path, Owner { uid, gid }) =
            neighbour_owners.find(|(_, other)| other.uid != files_uid)?;

        let message = format!(
            "the files belong to user {files_uid}, but {} belongs to user {uid}. If the server runs as that user, it will not start. Change the owner of the files to {uid}:{gid}",
            path.display()
        );
        Some(Finding::warning(Code::FileOwner, Place::File, message))
    }
}
