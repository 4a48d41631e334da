//! What can be read of one input: the records and bbolt commits of its db, and its WAL entries.

use std::{collections::BTreeMap, path::Path};

use crate::{
    base::{ids::MemberId, progress::Progress, source::Source},
    forensics::salvage::{SalvagedCommit, SalvagedContents},
    formats::pb::{etcdserverpb::Metadata, wire::EntryRef},
    formats::wal::{Kind, Log, Payload},
    input::member::ArchivedWal,
    input::replay::{Line, RaftFiles},
    keyspace::rewrite::Records,
    keyspace::schema::{MetaRecords, bucket, meta},
};

pub(super) const BOOTSTRAP_TERM: u64 = 1;
pub(super) const OLDEST_SUPPORTED_RELEASE: Line = Line::V3_4;

/// What the checksum of a whole file says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileChecksum {
    Absent,
    Matches,
    /// Any value in the file may be wrong.
    Fails,
}

/// The files of one input, which may be damaged.
pub(crate) struct InputFiles<'a> {
    pub path: &'a Path,
    /// The db file without the entries of its WAL, which a later leader may have replaced.
    pub db: Source,
    pub checksum: FileChecksum,
    pub wal: Option<&'a RaftFiles>,
    pub archived_wal: Option<ArchivedWal>,
}

/// An entry of one WAL, with what the damage around it means for its reliability.
#[derive(Clone, Copy)]
pub(super) struct WalEntry<'a> {
    pub entry: EntryRef<'a>,
    /// Number of damaged ranges before it that may hide entries. Between two entries with the same
    /// count, no entry was replaced unseen.
    pub damaged_ranges_before: u32,
}

impl<'a> WalEntry<'a> {
    fn before_any_damage(entry: EntryRef<'a>) -> Self {
        Self { entry, damaged_ranges_before: 0 }
    }

    pub fn is_separated_by_damage_from(&self, other: &WalEntry<'_>) -> bool {
        self.damaged_ranges_before != other.damaged_ranges_before
    }
}

/// The records, bbolt commits and WAL entries that can still be read from one input.
pub(crate) struct ReadableCopy<'a> {
    pub(super) files: &'a InputFiles<'a>,
    pub(super) db: SalvagedContents<'a>,
    /// Ascending, each index at most once.
    pub(super) wal_entries: Vec<WalEntry<'a>>,
    /// For each term, an index up to which the log of its leader was committed.
    pub(super) commit_index_by_term: BTreeMap<u64, u64>,
    /// The ids of the member and the cluster that wrote the WAL.
    pub(super) wal_owner: Option<Metadata>,
    /// Whether the WAL shows that its cluster began with an empty store, and not with a restore.
    pub(super) cluster_began_empty: bool,
    pub(super) etcd_release: Line,
}

impl<'a> ReadableCopy<'a> {
    /// Salvages the db and reads the WAL, unless that belongs to another raft log than the db.
    /// Returns `None` for a big-endian db, or if the work was interrupted.
    pub fn read(files: &'a InputFiles<'a>, progress: &dyn Progress) -> Option<Self> {
        let db = SalvagedContents::of(files.db.bytes(), progress).ok()?;
        let meta_records = meta_for_release_detection(&db.bolt_commits);
        let cluster_release = meta_records.cluster_version.as_deref().and_then(Line::of);
        let mut copy = Self {
            files,
            db,
            wal_entries: Vec::new(),
            commit_index_by_term: BTreeMap::new(),
            wal_owner: None,
            cluster_began_empty: false,
            etcd_release: cluster_release.unwrap_or(OLDEST_SUPPORTED_RELEASE),
        };

        for entry in files.archived_wal.iter().flat_map(ArchivedWal::entries) {
            copy.truncate_and_append(WalEntry::before_any_damage(entry));
            copy.raise_commit_index(entry.term, entry.index);
        }

        let entries_applied_to_db = copy
            .unfreed_commits()
            .filter_map(|bbolt_commit| Some((bbolt_commit.term?, bbolt_commit.index)));
        for (term, index) in Vec::from_iter(entries_applied_to_db) {
            copy.raise_commit_index(term, index);
        }

        if let Some(raft_files) = files.wal.filter(|_| !copy.db.has_new_raft_log) {
            let wal = raft_files.as_log();
            if !copy.is_wal_of_other_cluster(wal) {
                copy.wal_owner = wal_owner(wal);
                copy.cluster_began_empty = began_with_empty_store(wal);
                copy.read_wal_entries(wal);
                copy.read_commit_indexes(raft_files, wal);
                let skip_gaps_up_to_index = u64::MAX;
                let wal_across_gaps = wal.clone().bridged(skip_gaps_up_to_index);
                copy.etcd_release = Line::detect(&meta_records, &wal_across_gaps);
            }
        }
        Some(copy)
    }

    /// Whether `wal` is shown to be from another cluster than the db, or from before a restore.
    fn is_wal_of_other_cluster(&self, wal: &Log<'_>) -> bool {
        if let Some(owner) = wal_owner(wal) {
            let owner = MemberId(owner.node_id());
            let db_knows_owner =
                self.db.bolt_commits.iter().find_map(|commit| knows_member(commit, owner));
            if db_knows_owner == Some(false) {
                return true;
            }
        }

        began_with_empty_store(wal) && self.unfreed_commits().any(has_excess_revisions)
    }

    /// Adds the entries of `wal`, including those after damaged ranges.
    fn read_wal_entries(&mut self, wal: &Log<'a>) {
        for wal_entry in &wal.entries {
            self.truncate_and_append(WalEntry::before_any_damage(wal_entry.entry));
        }

        let Some(after_damage) = wal.behind.as_ref() else { return };
        let mut gaps = after_damage.gaps.iter().peekable();
        let mut damaged_ranges_before = 0;
        for (position, wal_entry) in after_damage.entries.iter().enumerate() {
            while let Some(gap) = gaps.next_if(|gap| gap.entries_before <= position) {
                let may_hide_entries = gap.lost.is_none_or(|lost_entry_count| lost_entry_count > 0);
                if may_hide_entries {
                    damaged_ranges_before += 1;
                }
            }

            let entry = wal_entry.entry;
            self.truncate_and_append(WalEntry { entry, damaged_ranges_before });
        }
    }

    /// Notes the commit index of each readable hard state and snapshot record of `wal`.
    fn read_commit_indexes(&mut self, raft_files: &'a RaftFiles, wal: &Log<'a>) {
        let segments = raft_files.segments();
        let ranges_after_damage = wal.behind.as_ref().into_iter().flat_map(|rest| &rest.stretches);
        let readable_ranges = wal.stretches.iter().chain(ranges_after_damage);
        let records = readable_ranges.flat_map(|range| range.records(&segments));

        for record in records.filter(|record| record.kind != Kind::ENTRY) {
            match record.payload() {
                Ok(Payload::State(state)) => self.raise_commit_index(state.term(), state.commit()),
                Ok(Payload::Snapshot(snapshot)) => {
                    self.raise_commit_index(snapshot.term(), snapshot.index());
                }
                _ => {}
            }
        }
    }

    /// Appends an entry. As in raft, it replaces all entries from its index on.
    fn truncate_and_append(&mut self, new: WalEntry<'a>) {
        while self.wal_entries.pop_if(|last| last.entry.index >= new.entry.index).is_some() {}
        self.wal_entries.push(new);
    }

    fn raise_commit_index(&mut self, term: u64, index: u64) {
        let commit_index = self.commit_index_by_term.entry(term).or_default();
        *commit_index = index.max(*commit_index);
    }

    /// Returns the bbolt commits whose root is not a free page. The others may belong to another
    /// history.
    pub(super) fn unfreed_commits(&self) -> impl Iterator<Item = &SalvagedCommit> {
        self.db.bolt_commits.iter().filter(|commit| !commit.has_freed_root)
    }

    pub(super) fn entries_up_to(&self, index: u64) -> &[WalEntry<'a>] {
        let count = self.wal_entries.partition_point(|wal_entry| wal_entry.entry.index <= index);
        &self.wal_entries[..count]
    }

    pub(super) fn entry_at(&self, index: u64) -> Option<&WalEntry<'a>> {
        self.entries_up_to(index).last().filter(|wal_entry| wal_entry.entry.index == index)
    }

    /// Whether a damaged range after `entry` may contain an entry that replaced it.
    pub(super) fn may_be_overwritten_unseen(&self, entry: &WalEntry<'_>) -> bool {
        self.wal_entries.last().is_none_or(|last| last.is_separated_by_damage_from(entry))
    }

    /// The last entry that the files show to be committed.
    pub(crate) fn commit_index(&self) -> u64 {
        let applied_indexes = self.unfreed_commits().map(|commit| commit.index);
        self.commit_index_by_term.values().copied().chain(applied_indexes).fold(0, u64::max)
    }

    pub(crate) fn drop_entries_after(&mut self, index: u64) {
        self.wal_entries.truncate(self.entries_up_to(index).len());
    }

    /// The last entry that the db or the WAL has.
    pub(crate) fn last_raft_index(&self) -> u64 {
        let last_wal_index = self.wal_entries.last().map_or(0, |last| last.entry.index);
        self.unfreed_commits().map(|commit| commit.index).fold(last_wal_index, u64::max)
    }
}

/// Returns the records of the bucket `name`, unless it is missing or has lost some of them.
pub(super) fn intact_bucket<'c>(commit: &'c SalvagedCommit, name: &str) -> Option<&'c Records> {
    let table = commit.non_key_bucket(name)?;
    table.lost_key_ranges.is_empty().then_some(&table.records)
}

/// Whether `commit` lists `member` as a current or removed member. Returns `None` if it does not
/// show that.
fn knows_member(commit: &SalvagedCommit, member: MemberId) -> Option<bool> {
    let members = intact_bucket(commit, bucket::MEMBERS)?;
    if members.is_empty() {
        return None;
    }

    let key = member.to_string().into_bytes();
    if members.contains_key(&key) {
        return Some(true);
    }
    Some(intact_bucket(commit, bucket::MEMBERS_REMOVED)?.contains_key(&key))
}

/// Whether `commit` has more revisions than entries. Such a db was restored, because from an empty
/// store, each revision takes an entry.
fn has_excess_revisions(commit: &SalvagedCommit) -> bool {
    let revision = commit.revision.unwrap_or(scheduled_compact_revision(commit));
    let revisions_since_empty_store = revision.unsigned_abs().saturating_sub(1);
    revisions_since_empty_store > commit.index
}

/// The revision of the last compaction that had begun, or 0.
pub(super) fn scheduled_compact_revision(commit: &SalvagedCommit) -> i64 {
    commit.compaction.min_scheduled_revision
}

fn wal_owner(wal: &Log<'_>) -> Option<Metadata> {
    wal.metadata.or(wal.behind.as_ref().and_then(|after_damage| after_damage.metadata))
}

/// Whether `wal` begins with the bootstrap of a new cluster. The first hard state of a restore
/// differs in that it votes for a member.
fn began_with_empty_store(wal: &Log<'_>) -> bool {
    wal.first_state.is_some_and(|state| {
        let has_vote_written_by_restore = state.vote() != 0;
        state.term() == BOOTSTRAP_TERM && !has_vote_written_by_restore
    })
}

/// Collects from the salvaged `commits` the meta records that indicate the release of etcd.
fn meta_for_release_detection(commits: &[SalvagedCommit]) -> MetaRecords {
    let newest_commit = commits.first();
    let version = commits.iter().find_map(|commit| {
        commit.non_key_bucket(bucket::CLUSTER)?.records.get(meta::CLUSTER_VERSION.as_bytes())
    });

    MetaRecords {
        consistent_index: newest_commit.map(|commit| commit.index),
        term: newest_commit.and_then(|commit| commit.term),
        cluster_version: version.map(|text| String::from_utf8_lossy(text).into_owned()),
        ..MetaRecords::default()
    }
}
