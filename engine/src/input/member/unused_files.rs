//! Files in a data dir that no server reads, but that can have data: logs that a server set aside,
//! copies with another name, and data dirs inside this one.

use std::{
    cell::LazyCell,
    path::{Path, PathBuf},
};

use super::{Error, Opened, Options, open};
use crate::input::timelines::BackupFacts;
use crate::{
    base::finding::Severity,
    base::limits::Limits,
    base::progress::{Interrupted, Progress, Silent},
    base::source::Access,
    base::source::Source,
    formats::bolt::Db,
    formats::wal::{Log, LoggedEntry, Segment, SegmentName},
    input::datadir,
    input::inventory::{Entry, EntryKind, Inventory, is_db_from_leader},
    input::replay::matching::differences::find_wal_writes_missing_from_db,
    keyspace::mvcc::{self, KeySpace},
    keyspace::schema::{MetaRecords, Store},
    keyspace::snapshot::Image,
};

/// Describes a file or directory with data that no server reads.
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

/// Distinguishes the kinds of data that no server reads.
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

impl StrayKind {
    /// Whether this may have data that a member at `member_revision` lacks. If a revision is
    /// unknown, it may.
    fn may_have_data_beyond(self, member_revision: Option<i64>) -> bool {
        match self {
            Self::Db(revision) | Self::DataDir(Some(revision)) => {
                member_revision.is_none_or(|member_revision| member_revision < revision)
            }
            Self::DataDir(None) => true,
            Self::Log { lacking: entries_member_lacks, .. } => entries_member_lacks.is_some(),
        }
    }
}

impl Opened {
    /// Lists everything in this member's data dir and WAL dir that is not part of its state.
    pub(crate) fn extra_files(&self, progress: &dyn Progress) -> Result<Vec<Entry>, Interrupted> {
        let Some(files) = self.member_files() else { return Ok(Vec::new()) };
        if !self.has_member_dir() {
            return Ok(Vec::new());
        }

        // The opened db is a received one if the state begins with that.
        let is_extra = |path: &Path| path != self.paths.db && !self.is_unfinished_download(path);
        Inventory::new(&self.unpack_settings, progress)
            .only(&is_extra)
            .list_extra_files(files, self.root_dir())
    }

    /// Whether `path` is an incomplete download of a leader's db. It does not matter, because the
    /// leader sends the db again.
    fn is_unfinished_download(&self, path: &Path) -> bool {
        let is_cut_off = |file: Source| {
            let db = Image::without_trailer(file.bytes()).db(Limits::default());
            db.is_ok_and(|db| db.bytes_in_file() < db.size_bytes())
        };
        is_db_from_leader(path)
            && path.extension().is_none()
            && self.open_member_file(path, Access::default()).is_ok_and(is_cut_off)
    }

    /// The directory that the caller means by the path of this member.
    pub(crate) fn root_dir(&self) -> &Path {
        match &self.packed_tree {
            Some(tree) if self.is_packed_member() => &tree.root,
            _ => &self.paths.path,
        }
    }

    /// Finds the data in this member's data dir that no server reads.
    ///
    /// # Errors
    /// If a file changes while it is read.
    pub fn strays(&self, access: Access) -> Result<Vec<Stray>, Error> {
        let Some(files) = self.member_files() else { return Ok(Vec::new()) };
        let member_revision = self.database().ok().and_then(read_revision);
        let options = &Options { unpacking: self.unpack_settings.clone(), ..Options::new(access) };
        // Reading the WAL takes long, and few members have an unused segment.
        let member_raft_log = LazyCell::new(|| self.read_member_raft_log());

        let mut skipped_dirs = Vec::new();
        let default_wal_dir = files.member.join("wal");
        let has_caller_chosen_other_wal = default_wal_dir != files.wal_dir;
        if has_caller_chosen_other_wal {
            skipped_dirs.push(default_wal_dir);
        }

        let mut unused_files = Vec::new();
        for entry in self.extra_files(&Silent)? {
            let path = &entry.path;
            let is_db_from_leader = files.received.iter().any(|(_, received)| received == path);
            if is_db_from_leader || skipped_dirs.iter().any(|dir| path.starts_with(dir)) {
                continue;
            }

            let kind = match entry.kind {
                EntryKind::Member => {
                    // A nested member is reported as a whole, and not file by file.
                    skipped_dirs.push(path.clone());
                    Some(StrayKind::DataDir(data_dir_revision(path, options)))
                }
                EntryKind::Segment => inspect_unused_segment(path, &member_raft_log, options)?,
                EntryKind::Backup | EntryKind::UnfinishedBackup => {
                    backup_revision(&entry, options).map(StrayKind::Db)
                }
                _ => None,
            };
            if let Some(kind) = kind {
                let is_needed = kind.may_have_data_beyond(member_revision);
                unused_files.push(Stray { path: entry.path, kind, is_needed });
            }
        }
        Ok(unused_files)
    }

    /// Collects which raft entries the member has, in its WAL or in its db.
    fn read_member_raft_log(&self) -> MemberRaftLog {
        let entries_not_overwritten =
            self.raft_files().map(|files| files.as_log().effective()).unwrap_or_default();
        let last_wal_index = entries_not_overwritten.last().map_or(0, |logged| logged.entry.index);

        let meta = self.database().and_then(|db| MetaRecords::read(&Store::new(db))).ok();
        let db_index = meta.and_then(|(meta, _)| meta.consistent_index).unwrap_or_default();

        MemberRaftLog {
            in_wal: entries_not_overwritten.iter().map(EntryId::of).collect(),
            last_index: last_wal_index.max(db_index),
            has_wal: self.member_files().is_some_and(|files| !files.segments.is_empty()),
            is_only_voter: self.wal_replay().is_some_and(|replay| replay.is_member_only_voter()),
        }
    }
}

/// Whether `db`, whose consistent index is `db_index`, lacks writes of `set_aside_wal`, so that it
/// would count as damaged if that WAL were its own.
pub(crate) fn db_lacks_writes_of_wal(
    db: Db<'_>,
    db_index: u64,
    set_aside_wal: &Log<'_>,
) -> Result<bool, mvcc::Error> {
    let is_wal_older_than_db = set_aside_wal.last_index() < Some(db_index);
    if is_wal_older_than_db {
        return Ok(false);
    }

    let knows_leases = false;
    let comparison =
        find_wal_writes_missing_from_db(&Store::new(db), set_aside_wal, (db_index, knows_leases))?;
    Ok(comparison.findings.iter().any(|finding| finding.severity == Severity::Damage))
}

#[derive(Clone, Copy)]
struct EntryId {
    index: u64,
    term: u64,
}

impl EntryId {
    fn of(logged: &LoggedEntry<'_>) -> Self {
        Self { index: logged.entry.index, term: logged.entry.term }
    }
}

/// The raft entries that a member has.
struct MemberRaftLog {
    /// The entries in its WAL, in ascending order.
    in_wal: Vec<EntryId>,
    /// The highest index in its WAL or its db.
    last_index: u64,
    has_wal: bool,
    is_only_voter: bool,
}

impl MemberRaftLog {
    /// Whether the member may have lost `entry`, which comes from an unused segment. An entry that
    /// another term has overwritten only counts for a sole voter, because in a larger cluster a new
    /// leader may have discarded it.
    fn may_have_lost(&self, entry: EntryId) -> bool {
        let Ok(position) = self.in_wal.binary_search_by_key(&entry.index, |known| known.index)
        else {
            return entry.index > self.last_index;
        };

        let was_overwritten =
            self.in_wal.get(position).is_some_and(|known| known.term != entry.term);
        let may_be_discarded_by_leader = !self.is_only_voter;
        was_overwritten && !may_be_discarded_by_leader
    }
}

/// Compares the unused segment at `path` with the member's raft log. Returns `None` if the file is
/// not a plain segment.
fn inspect_unused_segment(
    path: &Path,
    member_raft_log: &MemberRaftLog,
    options: &Options,
) -> Result<Option<StrayKind>, Error> {
    let file = options
        .unpacking
        .source(path, options.access)
        .map_err(|source| Error::Open { path: path.to_owned(), source })?;

    let non_db_format = datadir::foreign(file.bytes());
    let is_plain_segment = non_db_format.is_some_and(|format| format.is_segment());
    let kind =
        is_plain_segment.then(|| compare_segment_with_member(path, file.bytes(), member_raft_log));

    file.check().map_err(|source| Error::changed_while_read(path, source))?;
    Ok(kind)
}

/// Finds the range of entries in an unused segment that the member still needs.
fn compare_segment_with_member(
    path: &Path,
    bytes: &[u8],
    member_raft_log: &MemberRaftLog,
) -> StrayKind {
    let name = original_segment_name(path);
    let placeholder_name = SegmentName { sequence: 0, index: 0 };
    let segment = Log::read(&[Segment { name: name.unwrap_or(placeholder_name), bytes }]);

    let entries_not_overwritten = segment.effective();
    let after_damage = segment.behind.as_ref().into_iter().flat_map(|records| &records.entries);
    let entries = entries_not_overwritten.iter().chain(after_damage).map(EntryId::of);

    let mut needed_indexes =
        min_and_max_index(entries.clone().filter(|entry| member_raft_log.may_have_lost(*entry)));
    let may_be_only_wal = !member_raft_log.has_wal;
    if needed_indexes.is_none() && may_be_only_wal {
        // A member cannot start without a WAL, even if its db has every entry.
        needed_indexes = min_and_max_index(entries);
    }
    StrayKind::Log { name, lacking: needed_indexes }
}

fn min_and_max_index(entries: impl Iterator<Item = EntryId>) -> Option<(u64, u64)> {
    let mut indexes = entries.map(|entry| entry.index);
    let first = indexes.next()?;
    Some(indexes.fold((first, first), |(min, max), index| (min.min(index), max.max(index))))
}

pub(super) fn read_revision(db: Db<'_>) -> Option<i64> {
    KeySpace::open(&Store::new(db)).ok().map(|keyspace| keyspace.current_revision())
}

fn data_dir_revision(dir: &Path, options: &Options) -> Option<i64> {
    let opened = open(dir, &Options { no_wal: true, ..options.clone() }, &Silent).ok()?;
    read_revision(opened.database().ok()?)
}

/// Returns the revision of a backup, if that is cheap to find out. A large backup that another
/// program has packed is left to `recovery::ledger`.
fn backup_revision(entry: &Entry, options: &Options) -> Option<i64> {
    BackupFacts::from_file(entry, options).revision.or_else(|| {
        let source = options.unpacking.source(&entry.path, options.access).ok()?;
        read_revision(Image::split(source.bytes()).db(Limits::default()).ok()?)
    })
}

/// Finds the name of a segment in that of a copy, such as `.NAME.Zv81hQ` by `rsync` or
/// `NAME.broken` by a server.
fn original_segment_name(path: &Path) -> Option<SegmentName> {
    const SEGMENT_NAME_LEN: usize = "0000000000000000-0000000000000000.wal".len();
    let name = path.file_name()?.to_str()?;
    (0..name.len()).find_map(|start| SegmentName::parse(name.get(start..start + SEGMENT_NAME_LEN)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_a_segment_shows_its_name() {
        let name = SegmentName { sequence: 1, index: 0x2b };
        for copy in [format!("{name}.broken"), format!(".{name}.x7Yk2Q"), format!("{name}.bak")] {
            assert_eq!(original_segment_name(Path::new(&copy)), Some(name), "{copy}");
        }
        assert_eq!(original_segment_name(Path::new("wal.bak")), None);
    }
}
