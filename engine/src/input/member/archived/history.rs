//! Joins the states from base to base into one temporary db that no compaction has touched.
//!
//! Only one stretch of the log is in memory at a time.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use prost::Message as _;

use super::{
    ArchivePosition, ReplayGoal, ReplayStart, WantedChanges,
    changes::{KeyFilter, MergedKeyHistory},
    choose::ReplayedSnapshot,
    earlier::how_to_select_run,
    findings::warning,
    position::TimedRevisions,
    requests::ArchivedRequest,
    runs::{first_base_facts, is_followed_by_restore},
};
use crate::{
    base::{
        finding::{Code, Finding, Place},
        progress::Progress,
    },
    formats::bolt::{
        TxId,
        write::{BucketOptions, WriteError, Writer},
    },
    formats::pb::mvccpb::KeyValue,
    input::continuous::WalArchiverRun,
    input::member::{Error, Opened, Options},
    keyspace::mvcc::{self, KeySpace, Record, View, is_readable_by_clients},
    keyspace::schema::{RecordKey, Revision, Store, bucket, meta},
};

/// Writes one key and its value to a bucket of the merged db.
type PutRecord<'p> = dyn FnMut(&[u8], &[u8]) -> Result<(), WriteError> + 'p;

/// Adds the wanted `changes` to the `newest` state, starting at the nearest base before them. The
/// result is a temporary db with the records of all states in between, and the other buckets of the
/// newest one.
pub(super) fn merge_key_history(
    newest: ReplayedSnapshot,
    archiver_runs: &[WalArchiverRun],
    changes: &WantedChanges,
    remarks: &mut Vec<Finding>,
    options: &Options,
    progress: &dyn Progress,
) -> Result<ReplayedSnapshot, Error> {
    let ReplayedSnapshot { start: last_start, opened, mut position } = newest;
    let newest_state = Arc::new(opened);
    let NeededBases { starts, has_earlier_base } =
        find_needed_bases(&last_start, archiver_runs, changes, options)?;
    let first_start = starts.first().unwrap_or(&last_start);

    let first_timeline = first_start.archiver_run.timeline_number;
    let omitted_run = archiver_runs.iter().rfind(|run| run.timeline_number < first_timeline);
    let covers_requested_period = has_earlier_base && changes.since.is_some();
    if let Some(run) = omitted_run.filter(|_| !covers_requested_period) {
        let message = format!(
            "the changes in timeline {} are omitted, because a later timeline may use the same revisions. To list them, {}",
            run.timeline_number,
            how_to_select_run(run, options)
        );
        remarks.push(warning(Code::ArchiveGap, message));
    }

    let run_dir = &last_start.archiver_run.path;
    let archive_error = |error| Error::from_archive_error(run_dir, error);
    let temp_file = options.unpacking.spool().map_err(|error| archive_error(error.into()))?;
    let mut writer = Writer::new(temp_file, Default::default())?;

    let key_filter =
        changes.key_filter.as_ref().and_then(|make_filter| make_filter(&newest_state, progress));
    let mut history_writer = KeyHistoryWriter::new(key_filter.as_ref(), remarks, progress);
    let may_changes_predate_archive = !has_earlier_base;
    if may_changes_predate_archive && changes.dates_changes_by_other_keys {
        // The archiver has measured no times up to the first base.
        history_writer.keep_all_keys_until = first_start.base_snapshot.revision;
    }

    let newest_store = Store::new(newest_state.database()?);
    // `key` comes before `meta`, whose compacted revision is found while the keys are written.
    for name in bucket::known() {
        let mut bucket_writer = writer.bucket(name.as_bytes(), BucketOptions::default())?;
        let put = &mut |key: &[u8], value: &[u8]| bucket_writer.put(key, value);
        if name == bucket::KEY {
            history_writer.append_earlier_states(&starts, options, put)?;
            history_writer.append_new_records(&last_start, &newest_state, &position, put)?;
        } else {
            copy_bucket(&newest_store, name, history_writer.first_compact_revision, put)?;
        }
    }

    let first_txid = TxId(1);
    let (temp_file, _summary) = writer.finish()?.seal(first_txid)?;
    newest_state.check()?;
    let history_db = temp_file.source(run_dir, options.access).map_err(archive_error)?;

    position.revision_times = history_writer.revision_times.into();
    position.requests = history_writer.requests.into();
    position.merged_key_history = Some(MergedKeyHistory {
        base_revision: first_start.base_snapshot.revision,
        base_received_at: first_start.snapshot_received_at(),
        unfiltered_state: key_filter.is_some().then(|| Arc::clone(&newest_state)),
    });
    let opened = Opened::without_wal(newest_state.paths.clone(), history_db);
    Ok(ReplayedSnapshot { start: last_start, opened, position })
}

struct NeededBases {
    /// The bases to replay, the oldest first.
    starts: Vec<ReplayStart>,
    /// Whether the first of them precedes the wanted changes.
    has_earlier_base: bool,
}

/// Returns the first timeline whose changes can be listed together with those of `timeline`. A
/// restore with a bump must lie between each two of them, so that no revision is used twice.
fn first_joinable_timeline(mut timeline: u64, runs: &[WalArchiverRun], options: &Options) -> u64 {
    while let Some(earlier) = runs.iter().rfind(|run| run.timeline_number < timeline) {
        let mut own_runs = runs.iter().filter(|run| run.timeline_number == timeline);
        let start = own_runs.find_map(|run| first_base_facts(run, options)?.min_start_revision());
        let is_bumped =
            earlier.highest_revision(&options.unpacking).is_ok_and(|it| Some(it) < start);
        if !is_bumped || !is_followed_by_restore(earlier.timeline_number, runs, options) {
            break;
        }
        timeline = earlier.timeline_number;
    }
    timeline
}

/// Lists the bases up to `last_start`, beginning with the nearest one before the wanted `changes`,
/// or else with the oldest.
fn find_needed_bases(
    last_start: &ReplayStart,
    archiver_runs: &[WalArchiverRun],
    changes: &WantedChanges,
    options: &Options,
) -> Result<NeededBases, Error> {
    let last_run = &last_start.archiver_run;
    let clock_jumps_of_whole_archive = &last_start.archiver_clock_jumps;
    let first_timeline = first_joinable_timeline(last_run.timeline_number, archiver_runs, options);
    let timelines = first_timeline..=last_run.timeline_number;
    let timeline_runs = archiver_runs.iter().filter(|run| timelines.contains(&run.timeline_number));
    let earlier_runs = timeline_runs.take_while(|run| *run != last_run);

    let mut starts = Vec::new();
    for run in earlier_runs.chain([last_run]) {
        for start in ReplayStart::list_for_run(run, options)? {
            if run.timeline_number < last_run.timeline_number
                || start.base_snapshot.index < last_start.base_snapshot.index
            {
                starts.push(ReplayStart {
                    archiver_clock_jumps: Arc::clone(clock_jumps_of_whole_archive),
                    ..start
                });
            }
        }
    }
    starts.push(last_start.clone());

    // After a step back of the clock, a later base may seem early enough too.
    let bases_before_changes =
        starts.iter().take_while(|start| changes.begin_after_base(start)).count();
    let first_needed = bases_before_changes.saturating_sub(1);
    starts.drain(..first_needed);
    Ok(NeededBases { starts, has_earlier_base: bases_before_changes > 0 })
}

/// Copies a bucket of `store`. In `meta`, the compacted revisions are replaced by
/// `compact_revision`, or left out if there was no compaction.
fn copy_bucket(
    store: &Store<'_>,
    bucket_name: &str,
    compact_revision: Option<i64>,
    put: &mut PutRecord<'_>,
) -> Result<(), Error> {
    let compaction_keys = [meta::SCHEDULED_COMPACT, meta::FINISHED_COMPACT].map(str::as_bytes);

    for item in store.bucket(bucket_name)?.iter().flat_map(|bucket| bucket.items()) {
        let item = item?;
        let is_compaction_mark = bucket_name == bucket::META && compaction_keys.contains(&item.key);
        if !is_compaction_mark {
            put(item.key, item.value)?;
        } else if let Some(revision) = compact_revision
            && revision > 0
        {
            put(item.key, &Revision { main: revision, sub: 0 }.encode())?;
        }
    }
    Ok(())
}

/// Deletions that the archive has missed, and whose tombstones a compaction may have removed.
struct DeletionsInGap {
    keys_without_tombstone: BTreeSet<Vec<u8>>,
    /// The first unused sub-revision of the gap's last revision, where new tombstones are written.
    first_free_revision: Revision,
}

impl DeletionsInGap {
    fn at_end_of_gap(compact_revision: i64) -> Self {
        Self {
            keys_without_tombstone: BTreeSet::new(),
            first_free_revision: Revision { main: compact_revision, sub: 0 },
        }
    }

    /// Accounts for a record that has survived the compaction: its key needs no second tombstone,
    /// and its sub-revision is taken.
    fn note_surviving_record(&mut self, record_key: RecordKey, key: &[u8]) {
        if record_key.tombstone {
            self.keys_without_tombstone.remove(key);
        }
        if record_key.revision.main == self.first_free_revision.main {
            self.first_free_revision.sub = record_key.revision.sub.saturating_add(1);
        }
    }
}

/// Writes the bucket `key` from consecutive states.
struct KeyHistoryWriter<'j> {
    key_filter: Option<&'j KeyFilter>,
    /// Up to this revision, the uncompacted records of all keys are kept. The archiver has not
    /// measured their times, but their values may contain timestamps.
    keep_all_keys_until: i64,
    last_written_revision: i64,
    /// The wanted keys whose last written record is not a tombstone, with the revision of its put.
    live_keys: BTreeMap<Vec<u8>, i64>,
    last_written_timeline: Option<u64>,
    /// The compacted revision of the first state, once that has been written.
    first_compact_revision: Option<i64>,
    revision_times: Vec<TimedRevisions>,
    requests: Vec<ArchivedRequest>,
    remarks: &'j mut Vec<Finding>,
    progress: &'j dyn Progress,
}

impl<'j> KeyHistoryWriter<'j> {
    fn new(
        key_filter: Option<&'j KeyFilter>,
        remarks: &'j mut Vec<Finding>,
        progress: &'j dyn Progress,
    ) -> Self {
        Self {
            key_filter,
            keep_all_keys_until: 0,
            last_written_revision: 0,
            live_keys: BTreeMap::new(),
            last_written_timeline: None,
            first_compact_revision: None,
            revision_times: Vec::new(),
            requests: Vec::new(),
            remarks,
            progress,
        }
    }

    /// Replays each base except the last up to the next one, and writes the new records. Damage
    /// only causes a warning.
    fn append_earlier_states(
        &mut self,
        starts: &[ReplayStart],
        options: &Options,
        put: &mut PutRecord<'_>,
    ) -> Result<(), Error> {
        for (start, next) in starts.iter().zip(starts.iter().skip(1)) {
            // Each timeline counts its raft entries from 1.
            let is_same_timeline =
                start.archiver_run.timeline_number == next.archiver_run.timeline_number;
            let index = is_same_timeline.then_some(next.base_snapshot.index);
            let up_to_next_base = ReplayGoal { index, point_in_time: None };
            let damage = match start.replay(up_to_next_base, options, self.progress) {
                Ok((state, position)) => {
                    self.append_new_records(start, &state, &position, put)?;
                    position.damage
                }
                Err(error @ Error::Unusable { .. }) => Some(error.to_string()),
                Err(error) => return Err(error),
            };
            self.remarks.extend(damage.map(|message| warning(Code::ArchiveLost, message)));
        }
        Ok(())
    }

    /// Writes the wanted records of `state` that are later than those written so far. A replay
    /// removes no records, so some can only be missing if the base was compacted during a gap in
    /// the archive. Keys that disappeared in such a gap get a tombstone at its end.
    fn append_new_records(
        &mut self,
        start: &ReplayStart,
        state: &Opened,
        position: &ArchivePosition,
        put: &mut PutRecord<'_>,
    ) -> Result<(), Error> {
        let replay_error = |error| start.replay_error(error);
        let compact_revision = position.base_compact_revision;
        let keyspace = KeySpace::open(&Store::new(state.database()?))
            .map_err(replay_error)?
            .compacted_to(compact_revision);

        let mut deleted_in_gap = DeletionsInGap::at_end_of_gap(compact_revision);
        let is_first_state = self.first_compact_revision.is_none();
        let has_compaction_left_gap = compact_revision > self.last_written_revision;
        if is_first_state {
            self.first_compact_revision = Some(compact_revision);
        } else if has_compaction_left_gap {
            deleted_in_gap.keys_without_tombstone =
                self.live_keys_deleted_by(compact_revision, &keyspace).map_err(replay_error)?;
        }
        let timeline = start.archiver_run.timeline_number;
        let follows_restore =
            self.last_written_timeline.replace(timeline).is_some_and(|it| it != timeline);
        let min_start = position.revision.saturating_sub_unsigned(position.index);
        let bumped_to = match follows_restore {
            true => keyspace.bump_since(min_start).map_err(replay_error)?,
            false => None,
        };
        if !is_first_state && has_compaction_left_gap && bumped_to != Some(compact_revision) {
            self.warn_of_gap_until(compact_revision);
        }
        let mut restored_versions = BTreeMap::new();

        for item in keyspace.bucket().into_iter().flat_map(|bucket| bucket.items()) {
            self.progress.go_on()?;
            let item = item?;
            let Record { key: RecordKey { revision, tombstone }, kv } =
                Record::decode(&item).map_err(replay_error)?;
            let is_wanted_key = self.key_filter.is_none_or(|is_wanted| is_wanted(kv.key));
            let is_already_written = revision.main <= self.last_written_revision;
            if is_already_written {
                if bumped_to.is_some() && is_wanted_key && is_readable_by_clients(kv.key) {
                    let is_brought_back =
                        !tombstone && self.live_keys.get(kv.key) != Some(&revision.main);
                    restored_versions.insert(kv.key, is_brought_back.then_some(item.value));
                }
                continue;
            }
            if Some(revision.main) == bumped_to {
                put(item.key, item.value)?;
                deleted_in_gap.note_surviving_record(RecordKey { revision, tombstone }, kv.key);
                let records = Vec::from_iter(restored_versions.values().flatten().copied());
                self.write_restore(revision, &records, &mut deleted_in_gap, put)?;
                continue;
            }
            let is_after_compaction = revision.main > compact_revision;
            let is_exempt_from_key_filter =
                is_after_compaction && revision.main <= self.keep_all_keys_until;
            let preserves_current_revision = revision.main == keyspace.last_record();
            if !is_wanted_key && !is_exempt_from_key_filter && !preserves_current_revision {
                continue;
            }

            if is_after_compaction {
                self.write_missing_tombstones(&mut deleted_in_gap, put)?;
            } else {
                deleted_in_gap.note_surviving_record(RecordKey { revision, tombstone }, kv.key);
            }

            put(item.key, item.value)?;
            if tombstone {
                self.live_keys.remove(kv.key);
            } else if is_wanted_key {
                self.track_live_key(kv.key, revision.main);
            }
        }
        self.write_missing_tombstones(&mut deleted_in_gap, put)?;

        self.last_written_revision = self.last_written_revision.max(keyspace.current_revision());
        self.revision_times.extend_from_slice(&position.revision_times);
        self.requests.extend_from_slice(&position.requests);
        state.check()
    }

    /// Returns the keys that are live in the history so far, but do not exist in `keyspace` at
    /// `revision`.
    fn live_keys_deleted_by(
        &self,
        revision: i64,
        keyspace: &KeySpace<'_>,
    ) -> Result<BTreeSet<Vec<u8>>, mvcc::Error> {
        let view = View::at(keyspace, Some(revision), self.progress)?;
        let surviving_keys = view.all_keys();

        let is_deleted = |key: &&Vec<u8>| surviving_keys.binary_search(&key.as_slice()).is_err();
        let mut deleted_keys = BTreeSet::new();
        deleted_keys.extend(self.live_keys.keys().filter(is_deleted).cloned());
        Ok(deleted_keys)
    }

    fn track_live_key(&mut self, key: &[u8], revision: i64) {
        match self.live_keys.get_mut(key) {
            Some(last_put) => *last_put = revision,
            None if is_readable_by_clients(key) => {
                _ = self.live_keys.insert(key.to_vec(), revision)
            }
            None => {}
        }
    }

    /// Writes the `records` that a restore has brought back, as puts at the revision of its `bump`.
    /// The keys that it removed get their tombstones with the other `deletions`.
    fn write_restore(
        &mut self,
        bump: Revision,
        records: &[&[u8]],
        deletions: &mut DeletionsInGap,
        put: &mut PutRecord<'_>,
    ) -> Result<(), WriteError> {
        let message = format!(
            "the cluster was restored after revision {}. What the restore undid is shown as changes at revision {}",
            self.last_written_revision, bump.main
        );
        self.remarks.push(Finding::note(Code::ArchiveHistory, Place::File, message));

        let decoded = records.iter().filter_map(|record| KeyValue::decode(*record).ok());
        for (sub, record) in (bump.sub + 1..).zip(decoded) {
            let key = RecordKey { revision: Revision { sub, ..bump }, tombstone: false };
            // The next restore is compared with the revision that the cluster has for this key.
            self.track_live_key(&record.key, record.mod_revision);
            deletions.note_surviving_record(key, &record.key);
            put(&key.encode(), &KeyValue { mod_revision: bump.main, ..record }.encode_to_vec())?;
        }
        Ok(())
    }

    fn warn_of_gap_until(&mut self, revision: i64) {
        let message = format!(
            "the continuous archive is missing changes between revisions {} and {revision}. Deletions during that gap are shown at the end of the gap",
            self.last_written_revision
        );
        self.remarks.push(warning(Code::ArchiveGap, message));
    }

    /// Writes a tombstone for each key that was deleted in the gap, and removes it from
    /// `deletions`.
    fn write_missing_tombstones(
        &mut self,
        deletions: &mut DeletionsInGap,
        put: &mut PutRecord<'_>,
    ) -> Result<(), WriteError> {
        let mut revision = deletions.first_free_revision;
        while let Some(key) = deletions.keys_without_tombstone.pop_first() {
            self.live_keys.remove(&key);

            let record_key = RecordKey { revision, tombstone: true };
            let record_value = KeyValue { key, ..KeyValue::default() };
            put(&record_key.encode(), &record_value.encode_to_vec())?;
            revision.sub = revision.sub.saturating_add(1);
        }
        Ok(())
    }
}
