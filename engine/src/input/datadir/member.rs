//! Lists the files of a member.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::Error;
use crate::{
    base::staging::IoError,
    formats::{snapfile::SnapfileName, wal::SegmentName},
};

/// Holds the paths of a member's files.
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
    /// Databases that a leader sent and that the member has not started to use, each with the raft
    /// index of its last entry. They are in ascending order.
    pub received: Vec<(u64, PathBuf)>,
    /// Leftovers of servers: broken files that were renamed, and unfinished files of a
    /// defragmentation or a transfer.
    pub leftovers: Vec<PathBuf>,
}

impl MemberFiles {
    /// Lists the member dir `member`. Its WAL is in `wal_dir`, or by default in `member/wal`. If
    /// there is no WAL, the list of segments is empty.
    ///
    /// If `wal_dir` belongs to another member dir, the snapfiles are listed from there, because a
    /// WAL needs the snapfiles of its own member.
    ///
    /// # Errors
    /// If a directory cannot be read.
    pub fn list(member: &Path, wal_dir: Option<&Path>) -> Result<Self, Error> {
        Self::list_with(member, wal_dir, &|_| None)
    }

    /// Like [`MemberFiles::list`]. `list_packed` returns the files of a directory that lies in an
    /// archive.
    pub(crate) fn list_with(
        member: &Path,
        wal_dir: Option<&Path>,
        list_packed: &dyn Fn(&Path) -> Option<Vec<PathBuf>>,
    ) -> Result<Self, Error> {
        let with_name = |path: PathBuf| {
            (path.file_name().unwrap_or_default().to_string_lossy().into_owned(), path)
        };
        let list_files = |dir: &Path| {
            list_packed(dir).map_or_else(
                || list_dir(dir),
                |files| Ok(files.into_iter().map(with_name).collect()),
            )
        };

        let snap_dir = member.join("snap");
        let wal_dir = wal_dir.map_or_else(|| member.join("wal"), Path::to_path_buf);
        let mut files = Self {
            member: member.to_path_buf(),
            db: snap_dir.join("db"),
            wal_dir,
            ..Self::default()
        };

        // A WAL in another member dir needs the snapfiles of that member.
        let other_snap_dir = files.wal_dir.parent().map(|other| other.join("snap"));
        let other_snap_dir = other_snap_dir.filter(|other| {
            files.wal_dir.file_name() == Some("wal".as_ref())
                && *other != snap_dir
                && (other.is_dir() || list_packed(other).is_some())
        });
        for (name, path) in
            other_snap_dir.as_deref().map(list_files).transpose()?.unwrap_or_default()
        {
            files.snapfiles.extend(SnapfileName::parse(&name).map(|snapfile| (snapfile, path)));
        }

        for (name, path) in list_files(&snap_dir)? {
            if let Some(snapfile) = SnapfileName::parse(&name) {
                files.snapfiles.extend(other_snap_dir.is_none().then_some((snapfile, path)));
            } else if let Some(index) = received_db_index(&name) {
                files.received.push((index, path));
            } else if name != "db" {
                files.leftovers.push(path);
            }
        }
        for (name, path) in list_files(&files.wal_dir)? {
            match SegmentName::parse(&name) {
                Some(segment) => files.segments.push((segment, path)),
                // `0.tmp` and `1.tmp` are future segments that every server prepares.
                None if matches!(name.as_str(), "0.tmp" | "1.tmp") => {}
                None => files.leftovers.push(path),
            }
        }
        for (name, path) in list_files(member)? {
            if name != "snap" && name != "wal" {
                files.leftovers.push(path);
            }
        }

        files.segments.sort();
        files.snapfiles.sort();
        files.snapfiles.reverse();
        files.received.sort();
        files.leftovers.sort();
        Ok(files)
    }

    /// Lists the WAL in `wal_dir`, which continues from the file `db`, and the snapfiles of the
    /// WAL's member.
    ///
    /// # Errors
    /// If a directory cannot be read.
    pub fn of_file(db: &Path, wal_dir: &Path) -> Result<Self, Error> {
        let member = wal_dir.parent().unwrap_or(wal_dir);
        Ok(Self::list(member, Some(wal_dir))?.continuing(db))
    }

    /// Keeps only the segments and the snapfiles, and pairs them with the file `db` instead of the
    /// member's own db.
    pub(crate) fn continuing(self, db: &Path) -> Self {
        Self { db: db.to_path_buf(), received: Vec::new(), leftovers: Vec::new(), ..self }
    }

    /// Whether the WAL has a segment now that is not listed here, because a server has begun it in
    /// the meantime.
    pub(crate) fn has_new_segment(&self) -> bool {
        let is_new = |(name, _): &(String, PathBuf)| {
            let segment = SegmentName::parse(name);
            segment.is_some_and(|segment| !self.segments.iter().any(|(known, _)| *known == segment))
        };
        list_dir(&self.wal_dir).is_ok_and(|entries| entries.iter().any(is_new))
    }

    /// Returns whether there is a WAL, a snapfile, or a db that a leader sent.
    pub fn is_some(&self) -> bool {
        !(self.segments.is_empty() && self.snapfiles.is_empty() && self.received.is_empty())
    }
}

/// Returns the size of a file, or of all files below a directory, in bytes. Symbolic links are not
/// followed.
pub fn size_bytes(path: &Path) -> u64 {
    let Ok(metadata) = path.symlink_metadata() else { return 0 };
    if !metadata.is_dir() {
        return metadata.len();
    }
    let children = fs::read_dir(path).into_iter().flatten().flatten();
    children.map(|entry| size_bytes(&entry.path())).fold(0, u64::saturating_add)
}

/// Returns the names and paths of all entries of a directory, or none if it does not exist.
fn list_dir(directory: &Path) -> Result<Vec<(String, PathBuf)>, Error> {
    let list_error = |source| Error::Io(IoError::at("list", directory)(source));
    let listing = match fs::read_dir(directory) {
        Ok(listing) => listing,
        Err(error)
            if matches!(
                error.kind(),
                std::io::ErrorKind::NotFound | std::io::ErrorKind::NotADirectory
            ) =>
        {
            return Ok(Vec::new());
        }
        Err(error) => return Err(list_error(error)),
    };

    let mut entries = Vec::new();
    for entry in listing {
        let entry = entry.map_err(list_error)?;
        entries.push((entry.file_name().to_string_lossy().into_owned(), entry.path()));
    }
    Ok(entries)
}

/// Parses the raft index from the file name of a db that a leader sent, which is 16 hexadecimal
/// digits and `.snap.db`.
pub(super) fn received_db_index(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(".snap.db")?;
    let is_hex = digits.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    if digits.len() == 16 && is_hex { u64::from_str_radix(digits, 16).ok() } else { None }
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
