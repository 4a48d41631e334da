//! A member whose files lie in an archive.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError, Weak},
};

use super::{Archive, Error, PackedTree, Spool, UnappliedSource, Unpacked, Unpacking, names};
use crate::{
    base::finding::Finding,
    base::progress::Silent,
    base::source::Access,
    input::container::Checked,
    input::datadir::{Kind, Located, MemberFile},
};

/// The members that are unpacked at present.
pub(super) type Members = Arc<Mutex<Vec<Weak<PackedMember>>>>;

/// The unpacked files of a member.
#[derive(Debug)]
pub(crate) struct PackedMember {
    archive: Archive,
    /// The entry that the caller asked for.
    wanted: Option<String>,
    kind: Kind,
    dir: PathBuf,
    /// All files of its data dir.
    pub tree: Arc<PackedTree>,
    checked: Checked,
    remarks: Vec<Finding>,
    unapplied: Vec<UnappliedSource>,
}

impl PackedMember {
    /// Creates the member whose member dir is the entry `name` of `archive`, and registers it with
    /// `unpacking`, so that it can be opened again without unpacking.
    pub(super) fn new(
        archive: Archive,
        (name, files): (&str, BTreeMap<String, Spool>),
        (checked, remarks, unapplied): (Checked, Vec<Finding>, Vec<UnappliedSource>),
        unpacking: &Unpacking,
    ) -> Arc<Self> {
        let (dir, (_, kind)) = (archive.path().join(name), names::data_dir(name));
        let tree = PackedTree::new(archive.path(), (names::root_dir(name), files), unpacking);
        let wanted = unpacking.entry.clone();
        let member =
            Arc::new(Self { archive, wanted, kind, dir, tree, checked, remarks, unapplied });

        let mut members = unpacking.members.lock().unwrap_or_else(PoisonError::into_inner);
        members.retain(|member| member.strong_count() > 0);
        members.push(Arc::downgrade(&member));
        member
    }

    pub fn located(&self) -> Located {
        let (path, db) = (self.archive.path().to_path_buf(), self.dir.join(MemberFile::DB));
        Located { path, db, member: Some((self.kind, self.dir.clone())) }
    }

    /// The first finding about the archive, if it is truncated or damaged.
    pub fn damage(&self) -> Option<&Finding> {
        self.checked.findings.first()
    }

    /// Describes the archive that this member came from. The result keeps the member's files alive.
    pub fn unpacked(self: Arc<Self>) -> Unpacked {
        let defaults = Unpacked::of(self.archive.clone(), Some(self.archive.kind()));
        Unpacked {
            checked: self.checked.clone(),
            unpack_findings: self.remarks.clone(),
            unapplied_sources: self.unapplied.clone(),
            member: Some(self),
            ..defaults
        }
    }
}

impl Unpacking {
    /// The member in the archive at `path`, if it is still unpacked and the archive has not
    /// changed.
    pub(crate) fn cached_packed_member(&self, path: &Path) -> Option<Arc<PackedMember>> {
        let members = self.members.lock().unwrap_or_else(PoisonError::into_inner).clone();
        members.iter().rev().filter_map(Weak::upgrade).find(|member| {
            let is_same = member.archive.path() == path && member.wanted == self.entry;
            is_same && member.archive.check().is_ok()
        })
    }

    /// Unpacks the member in the file at `path`. Returns `None` if that is no archive with a
    /// member, and fails if the member's part of the archive is damaged.
    pub(crate) fn unpack_member(
        &self,
        path: &Path,
        access: Access,
    ) -> Result<Option<Arc<PackedMember>>, Error> {
        let Some(archive) = Archive::open(path, self, &Silent)? else { return Ok(None) };
        let unpacked = match archive.unpack(self, None, access, &Silent) {
            Err(Error::NoBackup(_) | Error::Undecodable(_)) => None,
            unpacked => unpacked?.map(|(_, unpacked)| unpacked),
        };
        let Some(Unpacked { member, checked, .. }) = unpacked else { return Ok(None) };
        match checked.findings.into_iter().next().filter(|_| member.is_some()) {
            Some(finding) => Err(Error::Undecodable(finding.message)),
            None => Ok(member),
        }
    }
}
