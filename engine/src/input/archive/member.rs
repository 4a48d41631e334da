//! A member whose files lie in an archive.
//!
//! The files have no names on any disk. Their paths continue that of the archive, as in `etcd.tar.gz/member/snap/db`, and
//! [`Unpacking`] opens them as long as something holds the member.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError, Weak},
};

use super::{
    Archive, Error, Spool, Unapplied, Unpacked, Unpacking,
    names::{self, MemberFile},
};
use crate::{
    base::finding::Finding,
    base::progress::Silent,
    base::source::{self, Access, Source},
    input::container::Checked,
    input::datadir::{self, Kind, Located, MemberFiles},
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
    files: BTreeMap<PathBuf, Spool>,
    checked: Checked,
    remarks: Vec<Finding>,
    unapplied: Vec<Unapplied>,
}

impl PackedMember {
    /// `name` is that of the member dir in `archive`.
    pub(super) fn new(
        archive: Archive,
        (name, files): (&str, BTreeMap<String, Spool>),
        (checked, remarks, unapplied): (Checked, Vec<Finding>, Vec<Unapplied>),
        unpacking: &Unpacking,
    ) -> Arc<Self> {
        let (dir, (_, kind)) = (archive.path().join(name), names::data_dir(name));
        let files = files.into_iter().map(|(file, spool)| (dir.join(file), spool)).collect();
        let wanted = unpacking.entry.clone();
        let member =
            Arc::new(Self { archive, wanted, kind, dir, files, checked, remarks, unapplied });
        let mut members = unpacking.members.lock().unwrap_or_else(PoisonError::into_inner);
        members.retain(|member| member.strong_count() > 0);
        members.push(Arc::downgrade(&member));
        member
    }

    pub fn located(&self) -> Located {
        let (path, db) = (self.archive.path().to_path_buf(), self.dir.join(MemberFile::DB));
        Located { path, db, member: Some((self.kind, self.dir.clone())) }
    }

    /// Opens one of its files. Returns `None` if it has none at `path`.
    pub fn source(&self, path: &Path, access: Access) -> Option<Result<Source, source::Error>> {
        Some(Source::open_file(&self.files.get(path)?.file, path, access).map(Source::private))
    }

    pub fn unpacked(self: Arc<Self>) -> Unpacked {
        let plain = Unpacked::of(self.archive.clone(), Some(self.archive.kind()));
        Unpacked {
            checked: self.checked.clone(),
            remarks: self.remarks.clone(),
            unapplied: self.unapplied.clone(),
            member: Some(self),
            ..plain
        }
    }
}

impl Unpacking {
    fn find<T>(&self, look: impl Fn(Arc<PackedMember>) -> Option<T>) -> Option<T> {
        let members = self.members.lock().unwrap_or_else(PoisonError::into_inner).clone();
        members.iter().rev().filter_map(Weak::upgrade).find_map(look)
    }

    /// The member in the archive at `path`, if it is still unpacked and the archive has not changed.
    pub(crate) fn member_in(&self, path: &Path) -> Option<Arc<PackedMember>> {
        self.find(|member| {
            let is_same = member.archive.path() == path && member.wanted == self.entry;
            (is_same && member.archive.check().is_ok()).then_some(member)
        })
    }

    /// Unpacks the member in the file at `path`. Returns `None` if that is no archive with a member.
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

    /// Opens a file of a member, which may be in an archive.
    pub(crate) fn source(&self, path: &Path, access: Access) -> Result<Source, source::Error> {
        self.find(|member| member.source(path, access))
            .unwrap_or_else(|| Source::open(path, access))
    }

    /// Whether a file of a member exists, which may be in an archive.
    pub(crate) fn has(&self, path: &Path) -> Result<bool, datadir::Error> {
        let is_packed = self.find(|member| member.files.contains_key(path).then_some(()));
        Ok(is_packed.is_some() || datadir::is_there(path)?)
    }

    /// Like [`MemberFiles::list`], also in an archive.
    pub(crate) fn member_files(
        &self,
        member: &Path,
        wal_dir: Option<&Path>,
    ) -> Result<MemberFiles, datadir::Error> {
        MemberFiles::list_with(member, wal_dir, &|dir| {
            self.find(|member| {
                let within = member.files.keys().filter(|file| file.parent() == Some(dir));
                Some(within.cloned().collect::<Vec<_>>()).filter(|files| !files.is_empty())
            })
        })
    }

    /// Like [`MemberFiles::of_file`], also in an archive.
    pub(crate) fn log_files(
        &self,
        db: &Path,
        wal_dir: &Path,
    ) -> Result<MemberFiles, datadir::Error> {
        Ok(self.member_files(wal_dir.parent().unwrap_or(wal_dir), Some(wal_dir))?.continuing(db))
    }
}
