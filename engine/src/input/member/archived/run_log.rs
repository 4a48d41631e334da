//! Reads the entries of an archiver run, including those after a lost WAL chunk.

use super::{ReplayGoal, ReplayStart};
use crate::{
    base::{finding::Code, progress::Progress},
    formats::bolt::{Db, patch::Patched},
    formats::pb::{entry::Decoded, wire::EntryRef},
    input::continuous::{WalArchiverRun, block::EntryBlock, list_archived_log_files},
    input::member::{Error, Opened, Options, origin::StateOrigin, other_wal::as_standalone_db},
    input::replay::{self, Line, State},
    keyspace::schema::Store,
};

/// The readable entries of a run since one of its bases. There may be gaps between them.
#[derive(Default)]
pub(crate) struct ArchivedWal {
    blocks: Vec<EntryBlock>,
    /// The highest raft index that the name of a file shows. Later entries are ignored.
    pub last_archived_index: u64,
    pub has_base_snapshot: bool,
}

/// Whether to read the entries again that opening a continuous archive has applied.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum AppliedEntries {
    Included,
    Omitted,
}

struct ArchivedEntry<'b> {
    entry: EntryRef<'b>,
    /// The etcd release of the member that wrote the entry.
    release: Line,
}

impl ArchivedWal {
    /// Reads the WAL chunks of `run` that have entries from `first_index` on.
    fn read_from(run: &WalArchiverRun, first_index: u64, options: &Options) -> Result<Self, Error> {
        let unpacking = &options.unpacking;
        let archive_error = |error| Error::from_archive_error(&run.path, error);
        let contents = run.contents(unpacking).map_err(archive_error)?;
        let index_before_each_dir = &contents.wal_dir_starts;

        let last_base_index = contents.base_snapshots.last().map(|base| base.index);
        let mut last_archived_index =
            last_base_index.max(index_before_each_dir.last().copied()).unwrap_or_default();

        let mut blocks = Vec::new();
        let earlier_dir_count = index_before_each_dir.partition_point(|index| *index < first_index);
        let first_dir = earlier_dir_count.saturating_sub(1);
        for index_before_dir in index_before_each_dir.iter().skip(first_dir) {
            for chunk in
                list_archived_log_files(&run.folder_for_entries_after(*index_before_dir), unpacking)
                    .map_err(archive_error)?
            {
                last_archived_index = last_archived_index.max(chunk.end.index);

                let has_entries = chunk.end.index > chunk.preceding_index;
                if has_entries && chunk.end.index >= first_index {
                    blocks.extend(chunk.blocks(run, unpacking).map_err(archive_error)?);
                }
            }
        }
        Ok(Self { blocks, last_archived_index, has_base_snapshot: last_base_index.is_some() })
    }

    /// Returns the last state of `run`, and the entries since its base. If all its bases are
    /// damaged, returns no state, and all entries.
    pub fn read_with_final_state(
        run: &WalArchiverRun,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<(Option<Opened>, Self), Error> {
        for start in ReplayStart::list_for_run(run, options)?.iter().rev() {
            let (opened, position) =
                match start.replay(ReplayGoal::LAST_ARCHIVED_ENTRY, options, progress) {
                    Err(Error::Unusable { .. }) => continue,
                    replayed => replayed?,
                };

            let final_state = Opened { origin: StateOrigin::from_archive(position), ..opened };
            let entries_since_base = Self::read_from(run, start.base_snapshot.index, options)?;
            return Ok((Some(final_state), entries_since_base));
        }

        let all_entries = Self::read_from(run, 0, options)?;
        Ok((None, all_entries))
    }

    fn ignore_entries_after(&mut self, raft_index: u64) {
        self.last_archived_index = raft_index;
    }

    /// Returns the entries in the order of their raft indexes. Of several with one index, the first
    /// is kept.
    fn sorted_unique_entries(&self) -> Vec<ArchivedEntry<'_>> {
        let mut entries = Vec::new();
        for block in &self.blocks {
            for stored in block.entries().filter(|entry| entry.index <= self.last_archived_index) {
                let entry = EntryRef {
                    r#type: Some(stored.kind),
                    term: stored.term,
                    index: stored.index,
                    data: stored.data,
                };
                entries.push(ArchivedEntry { entry, release: block.line });
            }
        }

        entries.sort_by_key(|archived| archived.entry.index);
        entries.dedup_by_key(|archived| archived.entry.index);
        entries
    }

    pub fn entries(&self) -> Vec<EntryRef<'_>> {
        self.sorted_unique_entries().into_iter().map(|archived| archived.entry).collect()
    }

    /// Returns the entries that follow `raft_index`, up to the first gap.
    fn contiguous_entries_after(&self, raft_index: u64) -> Vec<ArchivedEntry<'_>> {
        let later_entries = self
            .sorted_unique_entries()
            .into_iter()
            .filter(|archived| archived.entry.index > raft_index);

        let mut contiguous = Vec::new();
        let mut previous_index = raft_index;
        for archived in later_entries {
            let follows_gap = archived.entry.index - 1 != previous_index;
            if follows_gap {
                break;
            }
            previous_index = archived.entry.index;
            contiguous.push(archived);
        }
        contiguous
    }

    /// Returns a copy of `state`, which ends at `applied_index`, with the entries that follow it
    /// without a gap. Returns `None` if there are none, or they cannot be applied. The caller must
    /// check that both have one timeline.
    pub fn apply_to_copy_of(
        &self,
        state: &Opened,
        applied_index: u64,
        progress: &dyn Progress,
    ) -> Result<Option<Opened>, Error> {
        let entries = self.contiguous_entries_after(applied_index);
        let Some(first_entry) = entries.first() else { return Ok(None) };

        let replayed = replay_to_patch(state.database()?, first_entry.release, &entries, progress);
        progress.go_on()?;
        let Ok(patch) = replayed else { return Ok(None) };

        let located = as_standalone_db(state.paths.clone());
        let patched_db = state.patched_copy(&patch)?;
        Ok(Some(Opened {
            still_compressed_db: state.still_compressed_db.clone(),
            ..Opened::without_wal(located, patched_db)
        }))
    }
}

/// Applies `entries` to `db` in memory, and returns the pages that change.
fn replay_to_patch(
    db: Db<'_>,
    initial_etcd_release: Line,
    entries: &[ArchivedEntry<'_>],
    progress: &dyn Progress,
) -> Result<Patched, replay::Error> {
    let mut state = State::load(&Store::new(db), initial_etcd_release, progress)?;
    for ArchivedEntry { entry, release } in entries {
        progress.go_on()?;
        state.use_rules_of_release(*release);
        let decoded = Decoded::from_entry(entry);
        state.apply(entry.index, entry.term, &decoded)?;
    }
    replay::patch(&db, state)
}

impl Opened {
    /// Reads the entries since the opened base, or returns `None` unless this is a continuous
    /// archive. Entries after the opened position are only read if damage may have kept the replay
    /// from them.
    pub(crate) fn read_archived_wal(
        &self,
        applied: AppliedEntries,
        options: &Options,
    ) -> Result<Option<ArchivedWal>, Error> {
        let Some(position) = self.position_in_wal_archive() else { return Ok(None) };
        let Some(run) = self.opened_archiver_run() else { return Ok(None) };

        let wants_newest_data = position.requested_point_in_time.is_none();
        let has_skipped_damaged_file =
            self.remarks.iter().any(|remark| remark.code == Code::ArchiveLost);
        let include_unapplied =
            position.damage.is_some() || (wants_newest_data && has_skipped_damaged_file);
        let include_applied = applied == AppliedEntries::Included;
        if !include_unapplied && !include_applied {
            let no_entries = ArchivedWal {
                blocks: Vec::new(),
                last_archived_index: position.index,
                has_base_snapshot: true,
            };
            return Ok(Some(no_entries));
        }

        let base_index = position.index.saturating_sub(position.applied_entries);
        let first_index = if include_applied { base_index } else { position.index };
        let mut entries = ArchivedWal::read_from(run, first_index, options)?;
        if !include_unapplied {
            // Later entries are not wanted, or an archiver has added them meanwhile.
            entries.ignore_entries_after(position.index);
        }
        Ok(Some(entries))
    }
}
