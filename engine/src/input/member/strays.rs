//! Files in a data dir that no server reads, but that can have data: logs that a server set aside, copies with another
//! name, and data dirs inside this one.

use std::{
    cell::LazyCell,
    path::{Path, PathBuf},
};

use super::{Error, Opened};
use crate::{
    base::limits::Limits,
    base::source::{Access, Source},
    formats::wal::{Log, LoggedEntry, Segment, SegmentName},
    input::datadir,
    keyspace::mvcc::KeySpace,
    keyspace::schema::{MetaRecords, Store},
    keyspace::snapshot::Image,
};

/// A file or directory with data that no server reads.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stray {
    /// Its path.
    pub path: PathBuf,
    /// What it is.
    pub kind: StrayKind,
    /// Whether it has data that the member's own state lacks.
    pub is_needed: bool,
}

/// The kinds of data that no server reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StrayKind {
    /// A database with this revision.
    Db(i64),
    /// A data dir. `None` if its db cannot be read.
    DataDir(Option<i64>),
    /// A segment of a log.
    Log {
        /// The name with which a server reads it, if its own name contains that.
        name: Option<SegmentName>,
        /// The first and the last raft index among the entries that the member's log lacks.
        lacking: Option<(u64, u64)>,
    },
}

impl Opened {
    /// Finds the data among the leftovers of this member.
    ///
    /// # Errors
    /// If a file changes while it is read.
    pub fn strays(&self, access: Access) -> Result<Vec<Stray>, Error> {
        let leftovers = self.files().map_or(&[][..], |files| &files.leftovers);
        let own = self.database().ok().and_then(|db| revision(&Store::new(db)));
        // Reading the log takes long, and few members have a stray segment.
        let log = LazyCell::new(|| self.written());
        let mut strays = Vec::new();
        for path in leftovers {
            let kind =
                if path.is_dir() { data_dir(path, access) } else { file(path, &log, access)? };
            let Some(kind) = kind else { continue };
            let is_needed = match kind {
                StrayKind::Db(revision) => own.is_none_or(|own| own < revision),
                StrayKind::DataDir(revision) => {
                    own.is_none() || revision.is_none() || own < revision
                }
                StrayKind::Log { lacking, .. } => lacking.is_some(),
            };
            strays.push(Stray { path: path.clone(), kind, is_needed });
        }
        Ok(strays)
    }

    fn written(&self) -> Written {
        let log = self.raft_files().map(|raft| raft.as_log().effective()).unwrap_or_default();
        let entries: Vec<(u64, u64)> = log.iter().map(position).collect();
        let meta = self.database().and_then(|db| Ok(MetaRecords::read(&Store::new(db))?.0)).ok();
        let contained = meta.and_then(|meta| meta.consistent_index).unwrap_or_default();
        let last = entries.last().map_or(contained, |(index, _)| contained.max(*index));
        Written { entries, last, alone: self.report().is_some_and(|report| report.target.alone) }
    }
}

/// The entries that a member has.
struct Written {
    /// Index and term of each entry in its log, ascending.
    entries: Vec<(u64, u64)>,
    /// Index of the last entry in its log or its db.
    last: u64,
    /// Whether the member is the only voter.
    alone: bool,
}

impl Written {
    fn lacks(&self, (index, term): (u64, u64)) -> bool {
        match self.entries.binary_search_by_key(&index, |own| own.0) {
            // Only a single voter decides itself what replaces an entry. Otherwise a leader of a later term did.
            Ok(at) => self.alone && self.entries.get(at).is_some_and(|own| own.1 != term),
            Err(_) => index > self.last,
        }
    }
}

fn position(logged: &LoggedEntry<'_>) -> (u64, u64) {
    (logged.entry.index, logged.entry.term)
}

fn file(
    path: &Path,
    written: &LazyCell<Written, impl FnOnce() -> Written>,
    access: Access,
) -> Result<Option<StrayKind>, Error> {
    // A FIFO or a device may never end.
    if !path.is_file() {
        return Ok(None);
    }
    let Ok(source) = Source::open(path, access) else { return Ok(None) };
    let bytes = source.bytes();
    let db = Image::split(bytes).db(Limits::default()).ok();
    let kind = match db.and_then(|db| revision(&Store::new(db))) {
        Some(revision) => Some(StrayKind::Db(revision)),
        None if datadir::foreign(bytes).is_some_and(|file| file.is_segment()) => {
            Some(log_segment(path, bytes, written))
        }
        None => None,
    };
    source.check().map_err(|source| Error::Moved { path: path.to_path_buf(), source })?;
    Ok(kind)
}

fn log_segment(path: &Path, bytes: &[u8], written: &Written) -> StrayKind {
    let name = original_name(path);
    let unnamed = SegmentName { sequence: 0, index: 0 };
    let log = Log::read(&[Segment { name: name.unwrap_or(unnamed), bytes }]);
    let behind = log.behind.iter().flat_map(|behind| &behind.entries);
    let all = log.effective();
    let lacking = all.iter().chain(behind).map(position).filter(|entry| written.lacks(*entry));
    let lacking = lacking.map(|(index, _)| (index, index));
    let lacking = lacking.reduce(|one, other| (one.0.min(other.0), one.1.max(other.1)));
    StrayKind::Log { name, lacking }
}

pub(super) fn revision(store: &Store<'_>) -> Option<i64> {
    KeySpace::open(store).ok().map(|space| space.current_revision())
}

fn data_dir(path: &Path, access: Access) -> Option<StrayKind> {
    let located = datadir::locate(path).ok()?;
    located.member?;
    let source = Source::open(&located.db, access).ok();
    let db = source.as_ref().and_then(|it| Image::of_member(it.bytes()).db(Limits::default()).ok());
    Some(StrayKind::DataDir(db.and_then(|db| revision(&Store::new(db)))))
}

/// Finds the name of a segment in that of a copy, such as `.NAME.Zv81hQ` by `rsync` or `NAME.broken` by a server.
fn original_name(path: &Path) -> Option<SegmentName> {
    const LENGTH: usize = "0000000000000000-0000000000000000.wal".len();
    let name = path.file_name()?.to_str()?;
    (0..name.len()).find_map(|at| SegmentName::parse(name.get(at..at + LENGTH)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_a_segment_shows_its_name() {
        let name = SegmentName { sequence: 1, index: 0x2b };
        for copy in [format!("{name}.broken"), format!(".{name}.x7Yk2Q"), format!("{name}.bak")] {
            assert_eq!(original_name(Path::new(&copy)), Some(name), "{copy}");
        }
        assert_eq!(original_name(Path::new("wal.bak")), None);
    }
}
