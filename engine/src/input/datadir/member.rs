//! Lists the files of a member.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::Error;
use crate::{
    base::collections::StableSort,
    base::staging::IoError,
    formats::{snapfile::SnapfileName, wal::SegmentName},
};

/// The files of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberFiles {
    /// The member dir.
    pub member: PathBuf,
    /// The db file.
    pub db: PathBuf,
    /// The directory of its WAL.
    pub wal_dir: PathBuf,
    /// The segments of the WAL, in order.
    pub segments: Vec<(SegmentName, PathBuf)>,
    /// Snapfiles, the newest first.
    pub snapfiles: Vec<(SnapfileName, PathBuf)>,
    /// Databases that a leader sent and that the member has not started to use. Each has the raft index that it
    /// contains. In ascending order.
    pub received: Vec<(u64, PathBuf)>,
    /// Leftovers of servers: broken files that were renamed, and unfinished files of a defragmentation or a transfer.
    pub leftovers: Vec<PathBuf>,
}

impl MemberFiles {
    /// Lists the member dir `member`. Its WAL is in `wal_dir`, or by default in `member/wal`. If there is no WAL, the
    /// list of segments is empty.
    ///
    /// If `wal_dir` belongs to another member dir, the snapfiles are listed from there, because a WAL needs the
    /// snapfiles of its own member.
    ///
    /// # Errors
    /// If a directory cannot be read.
    pub fn list(member: &Path, wal_dir: Option<&Path>) -> Result<Self, Error> {
        Self::list_with(member, wal_dir, &|_| None)
    }

    /// Like [`MemberFiles::list`]. `packed` returns the files of a directory that lies in an archive.
    pub(crate) fn list_with(
        member: &Path,
        wal_dir: Option<&Path>,
        packed: &dyn Fn(&Path) -> Option<Vec<PathBuf>>,
    ) -> Result<Self, Error> {
        let named = |path: PathBuf| {
            (path.file_name().unwrap_or_default().to_string_lossy().into_owned(), path)
        };
        let entries = |dir: &Path| {
            packed(dir)
                .map_or_else(|| entries(dir), |files| Ok(files.into_iter().map(named).collect()))
        };
        let snap = member.join("snap");
        let wal_dir = wal_dir.map_or_else(|| member.join("wal"), Path::to_path_buf);
        let mut files =
            Self { member: member.to_path_buf(), db: snap.join("db"), wal_dir, ..Self::default() };
        let of_log = files.wal_dir.parent().map(|other| other.join("snap"));
        let of_log = of_log.filter(|other| {
            files.wal_dir.file_name() == Some("wal".as_ref())
                && *other != snap
                && (other.is_dir() || packed(other).is_some())
        });
        for (name, path) in of_log.as_deref().map(entries).transpose()?.unwrap_or_default() {
            files.snapfiles.extend(SnapfileName::parse(&name).map(|snapfile| (snapfile, path)));
        }
        for (name, path) in entries(&snap)? {
            if let Some(snapfile) = SnapfileName::parse(&name) {
                files.snapfiles.extend(of_log.is_none().then_some((snapfile, path)));
            } else if let Some(index) = received(&name) {
                files.received.push((index, path));
            } else if name != "db" {
                files.leftovers.push(path);
            }
        }
        for (name, path) in entries(&files.wal_dir)? {
            match SegmentName::parse(&name) {
                Some(segment) => files.segments.push((segment, path)),
                // `0.tmp` and `1.tmp` are future segments that every server prepares.
                None if matches!(name.as_str(), "0.tmp" | "1.tmp") => {}
                None => files.leftovers.push(path),
            }
        }
        for (name, path) in entries(member)? {
            if name != "snap" && name != "wal" {
                files.leftovers.push(path);
            }
        }
        files.segments.stable_sort();
        files.snapfiles.stable_sort();
        files.snapfiles.reverse();
        files.received.stable_sort();
        files.leftovers.stable_sort();
        Ok(files)
    }

    /// Lists the WAL in `wal_dir`, which continues from the file `db`, and the snapfiles of the WAL's member.
    ///
    /// # Errors
    /// If a directory cannot be read.
    pub fn of_file(db: &Path, wal_dir: &Path) -> Result<Self, Error> {
        let member = wal_dir.parent().unwrap_or(wal_dir);
        Ok(Self::list(member, Some(wal_dir))?.continuing(db))
    }

    /// Only the raft files, as those that continue from the file `db`.
    pub(crate) fn continuing(self, db: &Path) -> Self {
        Self { db: db.to_path_buf(), received: Vec::new(), leftovers: Vec::new(), ..self }
    }

    /// Whether the WAL has a segment now that is not listed here, because a server has begun it in the meantime.
    pub(crate) fn has_new_segment(&self) -> bool {
        let is_new = |(name, _): &(String, PathBuf)| {
            let segment = SegmentName::parse(name);
            segment.is_some_and(|segment| !self.segments.iter().any(|(known, _)| *known == segment))
        };
        entries(&self.wal_dir).is_ok_and(|now| now.iter().any(is_new))
    }

    /// Whether there is a WAL, a snapfile, or a db that a leader sent.
    pub fn is_some(&self) -> bool {
        !(self.segments.is_empty() && self.snapfiles.is_empty() && self.received.is_empty())
    }
}

/// The size of a file, or of all files below a directory, in bytes. Symbolic links are not followed.
pub fn size_bytes(path: &Path) -> u64 {
    let Ok(metadata) = path.symlink_metadata() else { return 0 };
    if !metadata.is_dir() {
        return metadata.len();
    }
    let below = fs::read_dir(path).into_iter().flatten().flatten();
    below.map(|entry| size_bytes(&entry.path())).fold(0, u64::saturating_add)
}

/// The names and paths of all entries of a directory. Empty if it does not exist.
fn entries(directory: &Path) -> Result<Vec<(String, PathBuf)>, Error> {
    let at = |source| Error::Io(IoError::at("list", directory)(source));
    let listed = match fs::read_dir(directory) {
        Ok(listed) => listed,
        Err(error)
            if matches!(
                error.kind(),
                std::io::ErrorKind::NotFound | std::io::ErrorKind::NotADirectory
            ) =>
        {
            return Ok(Vec::new());
        }
        Err(error) => return Err(at(error)),
    };
    let mut entries = Vec::new();
    for entry in listed {
        let entry = entry.map_err(at)?;
        entries.push((entry.file_name().to_string_lossy().into_owned(), entry.path()));
    }
    Ok(entries)
}

/// The raft index in the file name of a db that a leader sent.
pub(super) fn received(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(".snap.db")?;
    let hex = digits.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    if digits.len() == 16 && hex { u64::from_str_radix(digits, 16).ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_file_has_its_place() {
        let dir = tempfile::tempdir().unwrap();
        let (snap, wal) = (dir.path().join("snap"), dir.path().join("wal"));
        fs::create_dir_all(&snap).unwrap();
        fs::create_dir_all(&wal).unwrap();
        for name in [
            "db",
            "0000000000000002-0000000000000064.snap",
            "0000000000000001-00000000000000c8.snap",
            "00000000000000c8.snap.db",
            "db.tmp.123",
            "0000000000000001-0000000000000001.snap.broken",
        ] {
            fs::write(snap.join(name), b"").unwrap();
        }
        for name in [
            "0000000000000001-0000000000000040.wal",
            "0000000000000000-0000000000000000.wal",
            "0.tmp",
            "x.wal",
        ] {
            fs::write(wal.join(name), b"").unwrap();
        }
        let files = MemberFiles::list(dir.path(), None).unwrap();
        let names = |paths: Vec<&PathBuf>| -> Vec<String> {
            paths
                .iter()
                .map(|path| path.file_name().unwrap().to_string_lossy().into_owned())
                .collect()
        };
        let segments: Vec<u64> = files.segments.iter().map(|(name, _)| name.sequence).collect();
        assert_eq!(segments, [0, 1]);
        assert_eq!(files.snapfiles[0].0, SnapfileName { term: 2, index: 0x64 });
        assert_eq!(files.received[0].0, 0xc8);
        assert_eq!(
            names(files.leftovers.iter().collect()),
            ["0000000000000001-0000000000000001.snap.broken", "db.tmp.123", "x.wal"]
        );
        let elsewhere = MemberFiles::list(dir.path(), Some(Path::new("/nonexistent"))).unwrap();
        assert_eq!(elsewhere.segments, []);
    }
}
