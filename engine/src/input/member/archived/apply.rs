//! Applies the entries of an archiver run to one of its base snapshots.

use std::{ops::ControlFlow, sync::Arc};

use super::{
    ArchivePosition, ReplayGoal,
    position::{TimeWindow, TimedRevisions},
    requests::{Applied, ArchivedRequest},
};
use crate::{
    base::{finding::Purpose, limits::Limits, progress::Progress, source::Source, time::Time},
    formats::{bolt, pb::entry::Decoded},
    input::continuous::{
        ArchivedLogError, ArchivedLogReader, ArchiverClockJumps, BaseSnapshot, MIN_CLOCK_JUMP,
        WalArchiverRun,
        block::{EntryBlock, TimedRaftEntry},
    },
    input::datadir::{Located, RaftIdentity},
    input::member::{
        Error, Opened, Options,
        db_file::{patch_in_memory, verify_and_strip_checksum},
        single_file::open_file,
    },
    input::replay::{self, DbContentChanges, Line, State},
    keyspace::{
        mvcc,
        schema::{
            MetaRecords, Store,
            meta::{self, Version},
        },
        snapshot::Image,
    },
};

/// A base snapshot, and where to find the archived WAL entries that follow it.
#[derive(Clone, Debug)]
pub(crate) struct ReplayStart {
    pub archiver_run: WalArchiverRun,
    pub base_snapshot: BaseSnapshot,
    pub wal_dir_starts: Arc<[u64]>,
    /// The known jumps of the archiver's clock, by which times are corrected. They are only read
    /// for a query about a time.
    pub archiver_clock_jumps: Arc<ArchiverClockJumps>,
}

impl ReplayStart {
    pub fn new(
        run: &WalArchiverRun,
        base_snapshot: BaseSnapshot,
        wal_dir_starts: Arc<[u64]>,
    ) -> Self {
        Self {
            archiver_run: run.clone(),
            base_snapshot,
            wal_dir_starts,
            archiver_clock_jumps: Arc::default(),
        }
    }

    /// Returns the time at which the base arrived, corrected for jumps of the archiver's clock. It
    /// need not be the time in its name.
    pub(super) fn snapshot_received_at(&self) -> Time {
        self.archiver_clock_jumps.corrected_upper_bound(
            &self.archiver_run,
            self.base_snapshot.index,
            self.base_snapshot.time,
        )
    }

    /// Lists the bases of `run`, the oldest first.
    pub fn list_for_run(run: &WalArchiverRun, options: &Options) -> Result<Vec<Self>, Error> {
        let contents = run
            .contents(&options.unpacking)
            .map_err(|error| Error::from_archive_error(&run.path, error))?;

        let raft_indexes = Arc::<[u64]>::from(contents.wal_dir_starts);
        let start_at = |base_snapshot| Self::new(run, base_snapshot, Arc::clone(&raft_indexes));
        Ok(contents.base_snapshots.into_iter().map(start_at).collect())
    }

    /// Replays up to `goal`, or as far as the entries go. A damaged base is [`Error::Unusable`].
    pub fn replay(
        &self,
        goal: ReplayGoal,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<(Opened, ArchivePosition), Error> {
        let (mut db_file, identity) = self.open_base(options, progress)?;
        let db = Image::without_trailer(db_file.bytes()).db(Limits::default())?;
        progress.begin("keys", db.bytes_in_file());
        // The release is a placeholder until the first block of entries names the real one.
        let mut state = State::load(&Store::new(db), Line::V3_4, progress)
            .map_err(|error| self.replay_error(error))?;

        let replayer = EntryReplayer {
            start: self,
            goal,
            position: self.position_at_base(goal, identity, state.keys().compact_revision()),
            revision_times: Vec::new(),
            requests: options.job.wanted_key_history.is_some().then(Vec::new),
            last_clock_reading: Time::from_seconds(0),
        };
        let position = replayer.replay_to_goal(&mut state, options, progress)?;

        let patch = (position.applied_entries > 0).then(|| replay::patch(&db, state)).transpose();
        if let Some(patch) = patch.map_err(|error| self.replay_error(error))? {
            db_file = patch_in_memory(db_file, &patch)?;
        }
        let db_file = self.lower_storage_version_if_downgraded(db_file)?;

        let opened = Opened::without_wal(
            Located::file(&self.base_snapshot.path(&self.archiver_run)),
            db_file,
        );
        Ok((opened, position))
    }

    /// Returns the position of the base itself, before any entry is applied.
    fn position_at_base(
        &self,
        goal: ReplayGoal,
        identity: Option<RaftIdentity>,
        base_compact_revision: i64,
    ) -> ArchivePosition {
        let BaseSnapshot { index, revision, .. } = self.base_snapshot;
        // A base is dated when it has arrived, so it can lack writes from before its own time.
        let archiver_start_time = self.archiver_clock_jumps.corrected_lower_bound(
            &self.archiver_run,
            index,
            self.archiver_run.started,
        );
        let earliest_snapshot_time = archiver_start_time.min(self.snapshot_received_at());

        ArchivePosition {
            requested_point_in_time: goal.point_in_time,
            identity,
            index,
            revision,
            highest_revision: revision,
            applied_entries: 0,
            base_compact_revision,
            merged_key_history: None,
            revision_times: Arc::default(),
            requests: Arc::default(),
            last_entry_time: None,
            next_entry_time: None,
            includes_all_commits_before: earliest_snapshot_time,
            was_archiver_stopped: goal
                .time()
                .is_some_and(|time| self.archiver_clock_jumps.was_briefly_stopped_at(time)),
            undated_writes: Arc::default(),
            damage: None,
            backwards_clock_warning: None,
            archiver_runs: Arc::from([self.archiver_run.clone()]),
            wal_may_overshoot: false,
        }
    }

    /// Lowers the storage version to the cluster version if it is higher. In a downgrade, a member
    /// does that without a WAL entry, and the older release needs it.
    fn lower_storage_version_if_downgraded(&self, db_file: Source) -> Result<Source, Error> {
        let db = Image::without_trailer(db_file.bytes()).db(Limits::default())?;
        let (records, _) = MetaRecords::read(&Store::new(db))?;
        let storage_version = records.storage_version.as_deref().and_then(Version::parse);
        let Some(cluster_version) = records.cluster_version else { return Ok(db_file) };

        let is_downgraded = Version::parse(&cluster_version).is_some_and(|version| {
            let uses_storage_version = (version.major, version.minor) >= (3, 6);
            uses_storage_version && Some(version) < storage_version
        });
        if !is_downgraded {
            return Ok(db_file);
        }

        let new_records = DbContentChanges {
            meta: vec![(meta::STORAGE_VERSION, cluster_version.into_bytes())],
            ..DbContentChanges::default()
        };
        let patch =
            replay::patch_with(&db, new_records).map_err(|error| self.replay_error(error))?;
        patch_in_memory(db_file, &patch)
    }

    /// Opens the base, and checks its pages, its checksum, its revision and its cluster. Returns
    /// the db without the checksum, and the ids from its manifest. A damaged base is
    /// [`Error::Unusable`].
    pub fn open_base(
        &self,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<(Source, Option<RaftIdentity>), Error> {
        let path = self.base_snapshot.path(&self.archiver_run);
        let damage_error = || self.unusable_base_error("this base snapshot is damaged".to_owned());
        let classify_error = |error| match error {
            Error::Archive { source, .. } if source.is_damage() => damage_error(),
            Error::Digest { .. } | Error::NotEtcd { .. } => damage_error(),
            error => error,
        };

        let opened = open_file(Located::file(&path), &options.file_access_only(), progress)
            .map_err(classify_error)?;
        let is_complete_compressed_snapshot =
            opened.unpacked().is_some() && !opened.lost_data_in_unpacking() && opened.is_snapshot();
        if !is_complete_compressed_snapshot {
            return Err(damage_error());
        }

        let db = opened.database().map_err(|_| damage_error())?;
        let page_findings = bolt::check::check(&db, progress)?;
        if page_findings.iter().any(|finding| finding.hinders(Purpose::Serving)) {
            return Err(damage_error());
        }

        let identity = identity_in_manifest(&opened);
        let has_expected_revision =
            opened.known_current_revision() == Some(self.base_snapshot.revision);
        let has_expected_cluster =
            identity.is_none_or(|ids| ids.cluster == self.archiver_run.cluster);
        if !has_expected_revision || !has_expected_cluster {
            return Err(damage_error());
        }

        let db_file =
            verify_and_strip_checksum(&path, opened.db_bytes, opened.unpack_report.as_ref())
                .map_err(classify_error)?;
        Ok((db_file, identity))
    }

    /// Converts an error of the replay into [`Error::Unusable`] for this base, unless the work was
    /// interrupted.
    pub fn replay_error(&self, error: impl Into<replay::Error>) -> Error {
        match error.into() {
            replay::Error::Interrupted(interrupted)
            | replay::Error::KeySpace(mvcc::Error::Interrupted(interrupted)) => interrupted.into(),
            error => self.unusable_base_error(format!(
                "the entries after this base snapshot cannot be applied: {error}"
            )),
        }
    }

    fn unusable_base_error(&self, why: String) -> Error {
        Error::Unusable { path: self.base_snapshot.path(&self.archiver_run), why }
    }
}

fn identity_in_manifest(snapshot: &Opened) -> Option<RaftIdentity> {
    let facts = &snapshot.unpacked()?.manifest.as_ref()?.facts;
    Some(RaftIdentity { member: facts.member_id?, cluster: facts.cluster_id? })
}

/// Applies archived entries to a state, and keeps track of the position and of their times.
struct EntryReplayer<'s> {
    start: &'s ReplayStart,
    goal: ReplayGoal,
    position: ArchivePosition,
    revision_times: Vec<TimedRevisions>,
    requests: Option<Vec<ArchivedRequest>>,
    /// The latest time that was read from the archiver's clock, without corrections.
    last_clock_reading: Time,
}

impl EntryReplayer<'_> {
    /// Applies blocks of entries until the goal is reached or the run ends. A damaged or missing
    /// file ends the replay too, and is recorded in the position.
    fn replay_to_goal(
        mut self,
        state: &mut State<'_>,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<ArchivePosition, Error> {
        let start = self.start;
        let mut archived_wal = ArchivedLogReader::after(
            self.position.index,
            &start.archiver_run,
            &start.wal_dir_starts,
            &options.unpacking,
        );

        while !self.goal.is_reached(&self.position) {
            progress.go_on()?;
            let block = match archived_wal.next_block() {
                Ok(Some(block)) => block,
                Ok(None) => break,
                Err(ArchivedLogError::ReadFailed(path, error)) => {
                    return Err(Error::from_archive_error(&path, error));
                }
                Err(ArchivedLogError::DamagedOrMissingFile(damage)) => {
                    self.position.damage = Some(damage);
                    break;
                }
            };
            if self.apply_block(state, &block)?.is_break() {
                break;
            }
        }
        let requests = self.requests.unwrap_or_default().into();
        Ok(ArchivePosition {
            revision_times: self.revision_times.into(),
            requests,
            ..self.position
        })
    }

    /// Applies the new entries of `block`. Returns `Break` at the first entry that lies beyond the
    /// goal, or that may do so because the clock ran backwards.
    fn apply_block(
        &mut self,
        state: &mut State<'_>,
        block: &EntryBlock,
    ) -> Result<ControlFlow<()>, Error> {
        let ReplayStart { archiver_run: run, archiver_clock_jumps: clocks, .. } = self.start;
        state.use_rules_of_release(block.line);

        let already_applied_index = self.position.index;
        for entry in block.entries().filter(|entry| entry.index > already_applied_index) {
            let (earliest, latest) = entry.commit_time_bounds;
            if self.is_uncorrected_backward_jump(latest) {
                self.warn_of_backwards_clock(entry.index, latest);
                if self.goal.excludes_uncertain_writes() {
                    return Ok(ControlFlow::Break(()));
                }
            }
            self.last_clock_reading = latest;

            let clock_corrected_time = TimeWindow {
                earliest: clocks.corrected_lower_bound(run, entry.index, earliest),
                latest: clocks.corrected_upper_bound(run, entry.index, latest),
            };
            self.position.includes_all_commits_before = clock_corrected_time.earliest;
            self.position.next_entry_time = Some(clock_corrected_time);
            if self.goal.is_reached(&self.position) {
                return Ok(ControlFlow::Break(()));
            }

            self.apply_entry(state, &entry, clock_corrected_time)?;
        }

        self.record_no_commits_until(block.next_commit_not_before);
        Ok(ControlFlow::Continue(()))
    }

    /// Records that the next entry was not committed before `clock_reading`.
    fn record_no_commits_until(&mut self, clock_reading: Time) {
        let ReplayStart { archiver_run: run, archiver_clock_jumps: clocks, .. } = self.start;
        self.last_clock_reading = self.last_clock_reading.max(clock_reading);
        self.position.includes_all_commits_before =
            clocks.corrected_lower_bound(run, self.position.index, clock_reading);
    }

    /// Whether `reading` is clearly earlier than the previous one, and no known jump of the clock
    /// explains that.
    fn is_uncorrected_backward_jump(&self, reading: Time) -> bool {
        let backward_jump = self.last_clock_reading.since(reading);
        let ReplayStart { archiver_run, archiver_clock_jumps: clock_corrections, .. } = self.start;
        let is_already_corrected =
            || clock_corrections.has_backward_jump_after(archiver_run, self.position.index);
        backward_jump > MIN_CLOCK_JUMP && !is_already_corrected()
    }

    fn warn_of_backwards_clock(&mut self, entry_index: u64, reading: Time) {
        let previous_reading = self.last_clock_reading;
        if self.position.backwards_clock_warning.is_none() {
            self.position.backwards_clock_warning = Some(format!(
                "the archiver's clock ran backwards from {previous_reading} to {reading} before entry {entry_index}, so later timestamps may be wrong"
            ));
        }
    }

    /// Applies one entry, which was committed within `written`, and advances the position.
    fn apply_entry(
        &mut self,
        state: &mut State<'_>,
        entry: &TimedRaftEntry<'_>,
        written: TimeWindow,
    ) -> Result<(), Error> {
        let decoded = Decoded::new(entry.kind, entry.data);
        let earlier_records = state.keys().new_records().len();
        let outcome = state
            .apply(entry.index, entry.term, &decoded)
            .map_err(|error| self.start.replay_error(error))?;

        let revision = state.keys().revision();
        let has_created_revision = revision != self.position.revision;
        if has_created_revision {
            self.record_revision_time(revision, written);
        }
        if let Some(requests) = &mut self.requests {
            let (index, term) = (entry.index, entry.term);
            let is_refused = matches!(outcome, replay::Outcome::Refused(_));
            let applied =
                Applied { index, term, revision, has_created_revision, is_refused, written };
            let request = ArchivedRequest::of(decoded, &applied, requests.last());
            requests.extend(request);
        }

        if self.goal.time().is_some_and(|time| self.position.is_undated(written, time)) {
            let records = &state.keys().new_records()[earlier_records..];
            Arc::make_mut(&mut self.position.undated_writes).add_replayed(records);
        }

        self.position.index = entry.index;
        self.position.revision = revision;
        self.position.applied_entries += 1;
        self.position.last_entry_time = Some(written);
        self.position.next_entry_time = None;
        Ok(())
    }

    /// Records when `revision` was written. Consecutive revisions with the same time share one
    /// range.
    fn record_revision_time(&mut self, revision: i64, written: TimeWindow) {
        if let Some(previous) = self.revision_times.last_mut()
            && previous.written == written
        {
            previous.revisions = *previous.revisions.start()..=revision;
        } else {
            self.revision_times.push(TimedRevisions { revisions: revision..=revision, written });
        }
    }
}
