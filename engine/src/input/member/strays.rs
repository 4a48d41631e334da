//! Files in a data dir that no server reads, but that can have data: logs that a server set aside, copies with another
//! name, and data dirs inside this one.

use std::{
    cell::LazyCell,
    path::{Path, PathBuf},
};

use super::{BackupFacts, Error, Opened, Options, open};
use crate::{
    base::finding::Severity,
    base::limits::Limits,
    base::progress::{Interrupted, Progress, Silent},
    base::source::Access,
    formats::bolt::Db,
    formats::wal::{Log, LoggedEntry, Segment, SegmentName},
    input::datadir,
    input::inventory::{Entry, EntryKind, Inventory},
    input::replay::matching::differences::against_rest,
    keyspace::mvcc::{self, KeySpace},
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
    /// Lists all that lies in this member's data dir and WAL dir, and is no part of its state.
    pub(crate) fn inventory(&self, progress: &dyn Progress) -> Result<Vec<Entry>, Interrupted> {
        let Some(files) = self.files().filter(|_| self.located.member.is_some()) else {
            return Ok(Vec::new());
        };
        // That is a received db if the state begins with one.
        let is_other = |path: &Path| path != self.located.db;
        Inventory::new(&self.unpacking, progress).only(&is_other).around(files, self.top())
    }

    /// The folder that the caller means by the path of this member.
    pub(crate) fn top(&self) -> &Path {
        let packed = self.tree.as_ref().filter(|_| self.is_packed_member());
        packed.map_or(&self.located.path, |tree| &tree.root)
    }

    /// Finds the data in this member's data dir that no server reads.
    ///
    /// # Errors
    /// If a file changes while it is read.
    pub fn strays(&self, access: Access) -> Result<Vec<Stray>, Error> {
        let Some(files) = self.files() else { return Ok(Vec::new()) };
        let own = self.database().ok().and_then(|db| revision(&Store::new(db)));
        let options = &Options { unpacking: self.unpacking.clone(), ..Options::new(access) };
        // Reading the log takes long, and few members have a stray segment.
        let log = LazyCell::new(|| self.written());
        let (mut strays, mut members) = (Vec::new(), Vec::new());
        // The caller has chosen another log than that in the member dir.
        let unused = Some(files.member.join("wal")).filter(|dir| *dir != files.wal_dir);
        for entry in self.inventory(&Silent)? {
            let path = &entry.path;
            let kind = match entry.kind {
                _ if members.iter().chain(&unused).any(|dir| path.starts_with(dir)) => None,
                _ if files.received.iter().any(|(_, received)| received == path) => None,
                EntryKind::Member => {
                    members.push(path.clone());
                    Some(StrayKind::DataDir(member_revision(path, options)))
                }
                EntryKind::Segment => segment(path, &log, options)?,
                EntryKind::Backup | EntryKind::Unfinished => {
                    backup_revision(&entry, options).map(StrayKind::Db)
                }
                _ => None,
            };
            let Some(kind) = kind else { continue };
            let is_needed = match kind {
                StrayKind::Db(revision) => own.is_none_or(|own| own < revision),
                StrayKind::DataDir(revision) => {
                    own.is_none() || revision.is_none() || own < revision
                }
                StrayKind::Log { lacking, .. } => lacking.is_some(),
            };
            strays.push(Stray { path: entry.path, kind, is_needed });
        }
        Ok(strays)
    }

    fn written(&self) -> Written {
        let log = self.raft_files().map(|raft| raft.as_log().effective()).unwrap_or_default();
        let entries: Vec<(u64, u64)> = log.iter().map(position).collect();
        let meta = self.database().and_then(|db| Ok(MetaRecords::read(&Store::new(db))?.0)).ok();
        let contained = meta.and_then(|meta| meta.consistent_index).unwrap_or_default();
        let last = entries.last().map_or(contained, |(index, _)| contained.max(*index));
        let has_log = self.files().is_some_and(|files| !files.segments.is_empty());
        Written {
            entries,
            last,
            has_log,
            alone: self.report().is_some_and(|report| report.target.alone),
        }
    }
}

/// Whether `db`, whose last entry is `index`, would count as damaged if the stray `log` were its own.
pub(crate) fn lacks_writes(db: Db<'_>, index: u64, log: &Log<'_>) -> Result<bool, mvcc::Error> {
    if log.last_index() < Some(index) {
        return Ok(false);
    }
    let findings = against_rest(&Store::new(db), log, (index, false))?;
    Ok(findings.iter().any(|finding| finding.severity == Severity::Damage))
}

/// The entries that a member has.
struct Written {
    /// Index and term of each entry in its log, ascending.
    entries: Vec<(u64, u64)>,
    /// Index of the last entry in its log or its db.
    last: u64,
    has_log: bool,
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

fn segment(path: &Path, written: &Written, options: &Options) -> Result<Option<StrayKind>, Error> {
    let source = options.unpacking.source(path, options.access);
    let source = source.map_err(|source| Error::Open { path: path.to_owned(), source })?;
    let is_plain = datadir::foreign(source.bytes()).is_some_and(|file| file.is_segment());
    let kind = is_plain.then(|| log_segment(path, source.bytes(), written));
    source.check().map_err(|source| Error::Moved { path: path.to_path_buf(), source })?;
    Ok(kind)
}

fn log_segment(path: &Path, bytes: &[u8], written: &Written) -> StrayKind {
    let name = original_name(path);
    let unnamed = SegmentName { sequence: 0, index: 0 };
    let log = Log::read(&[Segment { name: name.unwrap_or(unnamed), bytes }]);
    let behind = log.behind.iter().flat_map(|behind| &behind.entries);
    let all = log.effective();
    let entries = all.iter().chain(behind).map(position);
    // A member cannot start without a log, even if its db has every entry.
    let is_only_log = !written.has_log && !entries.clone().any(|entry| written.lacks(entry));
    let lacking = entries.filter(|entry| is_only_log || written.lacks(*entry));
    let lacking = lacking.map(|(index, _)| (index, index));
    let lacking = lacking.reduce(|one, other| (one.0.min(other.0), one.1.max(other.1)));
    StrayKind::Log { name, lacking }
}

pub(super) fn revision(store: &Store<'_>) -> Option<i64> {
    KeySpace::open(store).ok().map(|space| space.current_revision())
}

fn member_revision(dir: &Path, options: &Options) -> Option<i64> {
    let opened = open(dir, &Options { no_wal: true, ..options.clone() }, &Silent).ok()?;
    revision(&Store::new(opened.database().ok()?))
}

/// A large backup that another program has packed is left to the ledger.
fn backup_revision(entry: &Entry, options: &Options) -> Option<i64> {
    BackupFacts::of_file(entry, options).revision.or_else(|| {
        let source = options.unpacking.source(&entry.path, options.access).ok()?;
        revision(&Store::new(Image::split(source.bytes()).db(Limits::default()).ok()?))
    })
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
