//! Measures the disk space of a member's files, as `du` does.

use std::{
    collections::HashSet,
    fs::{self, Metadata},
    io,
    path::{Path, PathBuf},
};

use serde::Serialize;

use crate::{
    base::os::MetadataExt as _,
    input::datadir::{self, MemberFiles},
    input::member::{Opened, Options},
    jobs::reading::json,
};

/// The unit in which `stat` counts the blocks of a file.
const STAT_BLOCK_BYTES: u64 = 512;

/// The disk space that is allocated to a data dir and its WAL directory, in bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct DiskUsage {
    /// All files, and the directories themselves.
    pub total: u64,
    /// The db file.
    pub db: u64,
    /// The WAL segments, and the file that etcd has preallocated for the next one.
    pub wal: u64,
    /// The number of WAL segments.
    pub wal_segments: usize,
    /// The raft snapshots, and the dbs that a leader has sent with them.
    pub raft_snapshots: u64,
    /// All other files.
    pub other: u64,
    /// The largest of these, in descending order.
    pub other_files: Vec<OtherFile>,
    /// What could not be measured and is missing from the sums, each with the reason.
    pub unreadable: Vec<String>,
}

/// A file or directory that etcd does not read. It may still contain the only copy of some writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct OtherFile {
    /// Its path.
    #[serde(serialize_with = "json::path")]
    pub path: PathBuf,
    /// Its disk space.
    pub bytes: u64,
}

impl DiskUsage {
    /// Measures the member's files, and lists up to `limit` files that etcd does not read. Returns
    /// `None` unless `opened` is a member's directory.
    pub(super) fn measure(
        opened: &Opened,
        reading: &Options,
        limit: usize,
    ) -> Result<Option<Self>, datadir::Error> {
        let root = &opened.located().path;
        let Some((_, member_dir)) = opened.located().member.as_ref().filter(|_| root.is_dir())
        else {
            return Ok(None);
        };

        let listed_now;
        let files = match opened.member_files() {
            Some(listed_when_opened) => listed_when_opened,
            None => {
                listed_now = MemberFiles::list(member_dir, reading.wal_dir.as_deref())?;
                &listed_now
            }
        };
        let mut counter = BlockCounter::default();

        let preallocated = ["0.tmp", "1.tmp"].map(|name| files.wal_dir.join(name));
        let segments = files.segments.iter().map(|(_, path)| path);
        let snapfiles = files.snapfiles.iter().map(|(_, path)| path);
        let received = files.received.iter().map(|(_, path)| path);
        let mut usage = Self {
            db: counter.count_file(&files.db),
            wal: segments.chain(&preallocated).map(|path| counter.count_file(path)).sum(),
            wal_segments: files.segments.len(),
            raft_snapshots: snapfiles.chain(received).map(|path| counter.count_file(path)).sum(),
            ..Self::default()
        };

        // Whatever has not been counted by now is another file.
        let own_dirs = [root, member_dir, &member_dir.join("snap"), &files.wal_dir];
        let dir_bytes: u64 = own_dirs.iter().map(|dir| counter.count_file(dir)).sum();
        for dir in own_dirs {
            for path in counter.list_dir(dir) {
                let bytes = counter.count_tree(&path);
                usage.other += bytes;
                usage.other_files.extend((bytes > 0).then_some(OtherFile { path, bytes }));
            }
        }

        usage.other_files.sort_by(|a, b| b.bytes.cmp(&a.bytes).then(a.path.cmp(&b.path)));
        usage.other_files.truncate(limit);
        usage.total = usage.db + usage.wal + usage.raft_snapshots + usage.other + dir_bytes;
        usage.unreadable = counter.unreadable;
        Ok(Some(usage))
    }
}

/// Counts each file once, however many names it has.
#[derive(Default)]
struct BlockCounter {
    counted: HashSet<FileId>,
    unreadable: Vec<String>,
}

#[derive(PartialEq, Eq, Hash)]
struct FileId {
    device: u64,
    inode: u64,
}

impl BlockCounter {
    /// Counts a file that etcd uses, which may be a symlink to another disk.
    fn count_file(&mut self, path: &Path) -> u64 {
        self.note_failure(path, path.metadata()).and_then(|it| self.count_once(&it)).unwrap_or(0)
    }

    /// Counts a tree without following symlinks.
    fn count_tree(&mut self, root: &Path) -> u64 {
        let mut total = 0;
        let mut pending = vec![root.to_path_buf()];
        while let Some(path) = pending.pop() {
            let Some(metadata) = self.note_failure(&path, path.symlink_metadata()) else {
                continue;
            };
            let Some(bytes) = self.count_once(&metadata) else { continue };
            total += bytes;
            if metadata.is_dir() {
                pending.extend(self.list_dir(&path));
            }
        }
        total
    }

    /// Returns the space that is allocated to a file, or `None` if the file has already been
    /// counted.
    fn count_once(&mut self, metadata: &Metadata) -> Option<u64> {
        let bytes = if cfg!(unix) {
            metadata.blocks().saturating_mul(STAT_BLOCK_BYTES)
        } else {
            metadata.len()
        };
        self.counted
            .insert(FileId { device: metadata.dev(), inode: metadata.ino() })
            .then_some(bytes)
    }

    fn list_dir(&mut self, dir: &Path) -> Vec<PathBuf> {
        let paths =
            fs::read_dir(dir).and_then(|entries| entries.map(|it| Ok(it?.path())).collect());
        self.note_failure(dir, paths).unwrap_or_default()
    }

    /// Returns the value of `result`, or records `path` as unreadable. A file that does not exist
    /// takes no space, so that error is not recorded.
    fn note_failure<T>(&mut self, path: &Path, result: io::Result<T>) -> Option<T> {
        if let Err(error) = &result
            && error.kind() != io::ErrorKind::NotFound
        {
            self.unreadable.push(format!("{}: {error}", path.display()));
        }
        result.ok()
    }
}
