//! Reads a WAL and applies it to a db: checks the db, decides where a server would start, and
//! replays the entries from there in memory.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use super::{
    DbState, Error, NotReplayed, Opened, Options, WalFacts,
    db_check::{CheckScope, DbCheck, check_db, check_pages_before_replay, parse_member_db},
    db_file::{open_db_file, patch_in_memory, prefer_file_changed_error},
    foreign_files::find_foreign_files,
    new_wal::is_recreated_wal,
    on_disk::MetaBeforeReplay,
    origin::StateOrigin,
    wal_state::{ReplayOutcome, WalState},
};
use crate::{
    base::{finding::Finding, limits::Limits, parallel, progress::Progress, source::Source},
    formats::{bolt, wal::Log},
    input::datadir::{Located, MemberFiles},
    input::in_place::StillCompressedDb,
    input::replay::{self, Base, Boot, BootError, RaftFiles, ReadSnapfile, Until, empty_db},
    keyspace::schema::{MetaRecords, Store, bucket, members::members, meta::ConfState},
    keyspace::snapshot::Image,
};

/// A db, if there is one, and the member whose WAL is to be applied to it.
pub(super) struct DbAndWal {
    pub located: Located,
    pub db_file: Option<Source>,
    /// Set if `db_file` lacks its values, which are still in a compressed snapshot.
    pub still_compressed_db: Option<Arc<StillCompressedDb>>,
    pub member_files: MemberFiles,
    /// Set if the db does not belong to the WAL's member. Then the contents must show that the WAL
    /// continues from it.
    pub db_may_be_unrelated: bool,
    /// Set if the caller checks the records of the db as it is before the replay.
    pub caller_checks_records: bool,
}

/// Applies the WAL of `input` to its db in memory, as a server does when it starts. A damaged db or
/// a failed replay is recorded in the result, and is not an error.
pub(super) fn apply_wal(
    input: DbAndWal,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let DbAndWal {
        located,
        db_file,
        still_compressed_db,
        member_files,
        db_may_be_unrelated,
        caller_checks_records,
    } = input;

    let (raft_files, page_findings) = parallel::join(
        || options.open_raft_files(&member_files),
        || check_pages_before_replay(&member_files, db_file.as_ref(), progress),
    );
    let raft_files = raft_files.map_err(Error::Wal)?;
    let page_findings =
        page_findings.map_err(|error| prefer_file_changed_error(error, db_file.as_ref()))?;
    let meta_before_replay = db_file
        .as_ref()
        .and_then(|file| MetaBeforeReplay::describe(&Image::of_member(file.bytes())));

    let wal = raft_files.as_log();
    let mut raft_snapshots = raft_files.snapfiles();
    let mut facts = describe_wal(&member_files, db_file.as_ref(), &raft_files, &raft_snapshots);
    if !db_may_be_unrelated
        && let Some(Ok(db)) = db_file.as_ref().map(parse_member_db)
        && is_recreated_wal(&member_files, wal, &db)
    {
        facts.was_recreated_for_existing_db = true;
        ignore_stale_snapfiles(wal, &mut raft_snapshots, &mut facts.foreign_files);
    }

    let builder = StateBuilder {
        member_files: &member_files,
        wal,
        wal_facts: &facts,
        raft_snapshots,
        db_may_be_unrelated,
        caller_checks_records,
        still_compressed_db: still_compressed_db.as_deref(),
        options,
        progress,
    };
    let BuiltState { db, db_check, replay_outcome } = builder.build(db_file, page_findings)?;

    let mut opened = db.into_opened(located, meta_before_replay, still_compressed_db);
    opened.wal_state = Some(WalState {
        raft_files,
        member_files,
        facts,
        db_check,
        replay_outcome,
        cached_scan: OnceLock::new(),
    });
    Ok(opened)
}

/// Removes the raft snapshots that belong to a lost WAL, which a server ignores too. Such files are
/// expected beside a recreated WAL, so no snapfile is reported as foreign.
fn ignore_stale_snapfiles(
    recreated_wal: &Log<'_>,
    raft_snapshots: &mut Vec<ReadSnapfile>,
    files_to_report: &mut Vec<PathBuf>,
) {
    let is_raft_snapshot = |path: &Path| path.extension() == Some("snap".as_ref());
    files_to_report.retain(|path| !is_raft_snapshot(path));

    let belongs_to_lost_wal =
        |snapshot: &ReadSnapfile| snapshot.covers_entries_lost_from(recreated_wal);
    raft_snapshots.retain(|snapshot| !belongs_to_lost_wal(snapshot));
}

/// Collects the facts about the WAL that do not depend on a replay.
fn describe_wal(
    member_files: &MemberFiles,
    db_file: Option<&Source>,
    raft_files: &RaftFiles,
    raft_snapshots: &[ReadSnapfile],
) -> WalFacts {
    let wal = raft_files.as_log();
    let has_segments = !member_files.segments.is_empty();
    let has_only_wal = db_file.is_none() && has_segments;

    WalFacts {
        first_index: wal.entries.first().map(|first| first.entry.index),
        last_index: wal.last_index(),
        commit: has_segments.then(|| wal.hard_state.commit()),
        term: has_segments.then(|| wal.hard_state.term()),
        segments: member_files.segments.len(),
        end: has_segments.then(|| wal.end.clone()),
        metadata: wal.metadata,
        begins_at_first: wal.begins_at_first(),
        restored: wal.restored(),
        foreign_files: find_foreign_files(member_files, raft_files, raft_snapshots),
        oversized: wal.oversized,
        summary: has_only_wal.then(|| wal.summary()),
        was_recreated_for_existing_db: false,
    }
}

/// The resulting db, with the outcomes of the db check and of the replay.
struct BuiltState {
    db: SelectedDb,
    db_check: DbCheck,
    replay_outcome: ReplayOutcome,
}

impl BuiltState {
    /// Creates a state to which no entry was applied. Whoever reads `db` will meet its damage, so
    /// the findings of the check are dropped.
    fn with_unmodified_db(
        db: SelectedDb,
        mut db_check: DbCheck,
        replay_outcome: ReplayOutcome,
    ) -> Self {
        db_check.drop_hidden_findings();
        Self { db, db_check, replay_outcome }
    }

    /// Creates the state for a member that cannot start because of `error`. If a damaged db is what
    /// keeps the WAL from being applied, the outcome names that instead.
    fn without_replay(db_file: Option<Source>, db_check: DbCheck, error: BootError) -> Self {
        let is_db_empty_or_zeroed = db_check.state == DbState::Blank;
        let db_file = if is_db_empty_or_zeroed { None } else { db_file };
        let is_db_damaged = matches!(db_check.state, DbState::Unreadable | DbState::Damaged);
        let has_wal_to_replay = !matches!(error, BootError::NoLog { .. });
        let is_blocked_by_db_damage = is_db_damaged && db_file.is_some() && has_wal_to_replay;
        let replay_outcome = if is_blocked_by_db_damage {
            ReplayOutcome::DbDamaged
        } else {
            ReplayOutcome::Failed(NotReplayed::new(error.into()))
        };

        let db_file = db_file.unwrap_or_else(|| Source::from_bytes(Vec::new()));
        Self::with_unmodified_db(SelectedDb::from_file(db_file), db_check, replay_outcome)
    }

    /// Creates the state for a replay that failed with `error`. If it began with an empty db, the
    /// given db file is shown instead, if there is one.
    fn after_failed_replay(
        base_db_kind: Base,
        base_db: SelectedDb,
        db_check: DbCheck,
        error: replay::Error,
    ) -> Self {
        let would_look_like_empty_cluster = base_db_kind == Base::Empty;
        let db = match base_db.origin {
            StateOrigin::Rebuilt { db_before_rebuild: Some(original_db) }
                if would_look_like_empty_cluster =>
            {
                SelectedDb::from_file(original_db)
            }
            _ => base_db,
        };

        let replay_outcome = ReplayOutcome::Failed(NotReplayed::new(error));
        Self::with_unmodified_db(db, db_check, replay_outcome)
    }

    /// Creates the state for a successful replay, whose changed pages are laid over `db` in memory.
    fn after_replay(
        base_db_kind: Base,
        mut db: SelectedDb,
        db_check: DbCheck,
        replayed: replay::Replayed,
    ) -> Result<Self, Error> {
        if let Some(patch) = &replayed.patched {
            db.source = patch_in_memory(db.source, patch)?;
        }

        let is_unchanged_db_file = base_db_kind == Base::Db && replayed.patched.is_none();
        let replay_outcome = ReplayOutcome::Replayed(Box::new(replayed.report));
        if is_unchanged_db_file {
            return Ok(Self::with_unmodified_db(db, db_check, replay_outcome));
        }
        Ok(Self { db, db_check, replay_outcome })
    }
}

/// The db to which entries are applied: the given file, one that the leader sent, or an empty one.
struct SelectedDb {
    source: Source,
    origin: StateOrigin,
    leader_db_path: Option<PathBuf>,
}

impl SelectedDb {
    fn from_file(source: Source) -> Self {
        Self { source, origin: StateOrigin::File, leader_db_path: None }
    }

    /// Converts this db into an [`Opened`] that has no WAL yet. The parameters describe the given
    /// db file, which need not be the selected one.
    fn into_opened(
        self,
        located: Located,
        meta_before_replay: Option<MetaBeforeReplay>,
        still_compressed_db: Option<Arc<StillCompressedDb>>,
    ) -> Opened {
        let mut opened =
            Opened { origin: self.origin, ..Opened::without_wal(located, self.source) };
        if let Some(leader_db_path) = self.leader_db_path {
            opened.paths.db = leader_db_path;
            return opened;
        }

        // The file was read as a member's db, so no checksum at its end was verified.
        opened.meta_before_replay =
            meta_before_replay.map(MetaBeforeReplay::without_unverified_checksum);
        let is_based_on_given_db = opened.origin.db_before_rebuild().is_none();
        if is_based_on_given_db {
            opened.still_compressed_db = still_compressed_db;
        }
        opened
    }
}

/// Holds what is needed to choose a base db and to replay the WAL onto it.
struct StateBuilder<'b, 'wal> {
    member_files: &'b MemberFiles,
    wal: &'b Log<'wal>,
    wal_facts: &'b WalFacts,
    raft_snapshots: Vec<ReadSnapfile>,
    db_may_be_unrelated: bool,
    caller_checks_records: bool,
    still_compressed_db: Option<&'b StillCompressedDb>,
    options: &'b Options,
    progress: &'b dyn Progress,
}

impl<'wal> StateBuilder<'_, 'wal> {
    /// Checks the db, decides where a server would start, and replays the WAL from there.
    fn build(
        self,
        db_file: Option<Source>,
        page_findings: Option<Vec<Finding>>,
    ) -> Result<BuiltState, Error> {
        // Entries are only applied to an intact page tree. The records are checked too if the WAL
        // could replace the db, or if later checks could no longer see that some are missing.
        let can_wal_replace_damaged_db = self.wal_facts.can_rebuild_db();
        let may_replay_hide_revision_gap =
            || !self.caller_checks_records && self.will_replay_compact(db_file.as_ref());
        let scope = if can_wal_replace_damaged_db || may_replay_hide_revision_gap() {
            CheckScope::PagesAndRecords(self.options.depth)
        } else {
            CheckScope::PagesOnly
        };
        let mut db_check = check_db(db_file.as_ref(), page_findings, scope, self.progress)
            .map_err(|error| prefer_file_changed_error(error, db_file.as_ref()))?;
        if let Some(db_file) = &db_file
            && self.is_index_disproved(db_file, &db_check) == Some(true)
        {
            db_check.reject_consistent_index();
        }

        let intact_db_meta = meta_of_intact_db(db_file.as_ref(), &db_check);
        let startup = match self.plan_startup(intact_db_meta.as_ref(), db_check.meta.as_ref()) {
            Ok(startup) => startup,
            Err(error) => return Ok(BuiltState::without_replay(db_file, db_check, error)),
        };

        let base_db = self.open_base_db(startup.base, db_file)?;
        let is_db_from_leader = base_db.leader_db_path.is_some();
        if is_db_from_leader && !is_openable_db(&base_db.source) {
            return Ok(BuiltState {
                db: base_db,
                db_check: DbCheck::new(DbState::Unreadable),
                replay_outcome: ReplayOutcome::DbDamaged,
            });
        }

        let db = self.parse_base_db(startup.base, &base_db.source)?;
        match self.replay_wal(&db, &startup) {
            Ok(replayed) => BuiltState::after_replay(startup.base, base_db, db_check, replayed),
            Err(replay::Error::Interrupted(interrupted)) => Err(interrupted.into()),
            Err(error) => {
                Ok(BuiltState::after_failed_replay(startup.base, base_db, db_check, error))
            }
        }
    }

    /// Whether the db claims to have applied more than its complete WAL, although it ends with a
    /// write in the middle of that WAL. Its index is then damaged, and does not show a lost end.
    fn is_index_disproved(&self, db_file: &Source, db_check: &DbCheck) -> Option<bool> {
        let Self { member_files, wal, raft_snapshots, progress, .. } = self;
        let meta = db_check.meta.as_ref()?;
        let is_ahead = meta.consistent_index? > wal.last_index()?;
        if !is_ahead || !self.wal_facts.can_rebuild_db() || self.db_may_be_unrelated {
            return Some(false);
        }

        let startup = Boot::from_log(member_files, wal, Some(meta), raft_snapshots).ok()?;
        let empty = Source::from_bytes(empty_db().ok()?);
        let until = Until { commit: self.options.commit, to: None };
        let replayed =
            replay::replay(&parse_member_db(&empty).ok()?, wal, &startup, until, *progress);
        let rebuilt = patch_in_memory(empty, &replayed.ok()?.patched?).ok()?;

        let records = |file| Store::new(parse_member_db(file).ok()?).bucket(bucket::KEY).ok()?;
        let (newest, rebuilt) = (records(db_file)?.last().ok()??, records(&rebuilt)?);
        let has_newest = rebuilt.get(newest.key).ok()? == Some(newest.value);
        Some(has_newest && rebuilt.last().ok()??.key > newest.key)
    }

    /// Whether the WAL has a compaction that the db has not applied yet.
    fn will_replay_compact(&self, db_file: Option<&Source>) -> bool {
        let Some(Ok(db)) = db_file.map(parse_member_db) else { return false };
        let Ok((meta, _)) = MetaRecords::read(&Store::new(db)) else { return false };

        let consistent_index = meta.consistent_index.unwrap_or_default();
        let mut unapplied_entries =
            self.wal.entries.iter().filter(|logged| logged.entry.index > consistent_index);
        unapplied_entries.any(|logged| logged.is_compaction())
    }

    /// Decides from which db and which entry to start, as etcd does. A missing or damaged db is not
    /// replaced if that is known to lose writes. `intact_db_meta` is only set for an intact db, but
    /// `readable_db_meta` also for a damaged one.
    fn plan_startup(
        &self,
        intact_db_meta: Option<&MetaRecords>,
        readable_db_meta: Option<&MetaRecords>,
    ) -> Result<Boot<'wal>, BootError> {
        let Self { member_files, wal, wal_facts, raft_snapshots, options, .. } = self;

        let db_index = readable_db_meta.and_then(|meta| meta.consistent_index).unwrap_or_default();
        let is_db_past_target = options.to.is_some_and(|target_index| target_index < db_index);
        if options.from_wal || (is_db_past_target && wal_facts.can_rebuild_db()) {
            return Boot::from_log(member_files, wal, readable_db_meta, raft_snapshots);
        }

        let must_rebuild_db = intact_db_meta.is_none();
        if must_rebuild_db {
            let last_wal_index = wal.last_index().unwrap_or_default();
            let is_db_ahead_of_wal = db_index > last_wal_index;
            if is_db_ahead_of_wal {
                return Err(BootError::LogBehind { committed: db_index, last: last_wal_index });
            }
            let would_lose_older_writes = wal_facts.was_recreated_for_existing_db;
            if would_lose_older_writes {
                return Err(BootError::NewLog);
            }
        }

        self.plan_usual_startup(intact_db_meta)
    }

    /// Plans the startup that a server would choose, but avoids a db from the leader that cannot be
    /// opened.
    fn plan_usual_startup(
        &self,
        intact_db_meta: Option<&MetaRecords>,
    ) -> Result<Boot<'wal>, BootError> {
        let Self { member_files, wal, raft_snapshots, options, .. } = self;

        let usual_startup = Boot::new(member_files, wal, intact_db_meta, raft_snapshots)?;
        if let Base::Received(leader_db_index) = usual_startup.base
            && let Some(path) = self.leader_db_path(leader_db_index)
            && !open_db_file(path, options).is_ok_and(|file| is_openable_db(&file))
        {
            // The member's own db or the WAL alone may be enough. If not, the usual startup leads
            // to a report of the broken file.
            let mut other_files = self.member_files.clone();
            other_files.received.retain(|(index, _)| *index != leader_db_index);
            if let Ok(alternative) = Boot::new(&other_files, wal, intact_db_meta, raft_snapshots) {
                return Ok(alternative);
            }
        }
        Ok(usual_startup)
    }

    fn leader_db_path(&self, raft_index: u64) -> Option<&Path> {
        let (_, path) =
            self.member_files.received.iter().find(|(index, _)| *index == raft_index)?;
        Some(path)
    }

    /// Opens the db from which the replay starts. If that is not `db_file`, the origin of the
    /// result keeps that file.
    fn open_base_db(
        &self,
        base_db_kind: Base,
        db_file: Option<Source>,
    ) -> Result<SelectedDb, Error> {
        // Not expected: a base is only chosen if its file exists.
        let missing_db_error = || Error::NoDb { path: self.member_files.db.clone() };

        match base_db_kind {
            Base::Db => db_file.map(SelectedDb::from_file).ok_or_else(missing_db_error),
            Base::Received(raft_index) => {
                let path = self.leader_db_path(raft_index).ok_or_else(missing_db_error)?;
                Ok(SelectedDb {
                    source: open_db_file(path, self.options)?,
                    origin: StateOrigin::Rebuilt { db_before_rebuild: db_file },
                    leader_db_path: Some(path.to_owned()),
                })
            }
            Base::Empty => Ok(SelectedDb {
                source: Source::from_bytes(empty_db()?),
                origin: StateOrigin::Rebuilt { db_before_rebuild: db_file },
                leader_db_path: None,
            }),
        }
    }

    /// Parses the base db. Only the given db file can have left its values in a compressed
    /// snapshot.
    fn parse_base_db<'db>(
        &'db self,
        base_db_kind: Base,
        db_file: &'db Source,
    ) -> Result<bolt::Db<'db>, Error> {
        let is_given_db_file = base_db_kind == Base::Db;
        let image = match self.still_compressed_db {
            Some(compressed_snapshot) if is_given_db_file => {
                let pages_without_values = db_file.bytes();
                let snapshot_metadata =
                    compressed_snapshot.full_snapshot_facts(pages_without_values);
                Image::with_values_left_compressed(pages_without_values, snapshot_metadata)
            }
            _ => Image::of_member(db_file.bytes()),
        };
        image
            .db(Limits::default())
            .map_err(|error| prefer_file_changed_error(error.into(), Some(db_file)))
    }

    /// Replays the WAL onto `db`, as far as the options say. Fails if the WAL does not belong to
    /// `db`.
    fn replay_wal(
        &self,
        db: &bolt::Db<'_>,
        startup: &Boot<'wal>,
    ) -> Result<replay::Replayed, replay::Error> {
        let until = Until { commit: self.options.commit, to: self.options.to };
        let starts_from_db_file = startup.base == Base::Db;

        if starts_from_db_file && self.wal_facts.was_recreated_for_existing_db {
            return self.replay_recreated_wal(db, startup, until);
        }

        if starts_from_db_file && self.db_may_be_unrelated {
            // The db must contain the values that the WAL wrote up to its consistent index.
            replay::require_kin(db, self.wal, self.progress)?;
        }
        replay::replay(db, self.wal, startup, until, self.progress)
    }

    /// Replays a WAL that etcd began beside an existing db, without comparing the two. Such a WAL
    /// counts from 1 again, so its first entries are not those that wrote the db.
    fn replay_recreated_wal(
        &self,
        db: &bolt::Db<'_>,
        startup: &Boot<'wal>,
        until: Until,
    ) -> Result<replay::Replayed, replay::Error> {
        let (meta, _) = MetaRecords::read(&Store::new(*db))?;
        let db_index = meta.consistent_index.unwrap_or_default();
        let last_entry_to_apply = startup.target(self.wal, db_index, until)?;
        replay::replay_to(db, self.wal, startup, last_entry_to_apply, self.progress)
    }
}

fn is_openable_db(db_file: &Source) -> bool {
    Image::of_member(db_file.bytes()).db(Limits::default()).is_ok()
}

/// Returns the `meta` records of the db, unless it is missing or damaged. If they lack raft's
/// configuration, it is derived from the member list.
fn meta_of_intact_db(db_file: Option<&Source>, db_check: &DbCheck) -> Option<MetaRecords> {
    let db_file = db_file?;
    if db_check.state != DbState::Sound {
        return None;
    }

    let mut meta = db_check.meta.clone()?;
    if meta.conf_state.is_none() {
        meta.conf_state = conf_state_from_members(db_file);
    }
    Some(meta)
}

/// Derives raft's configuration from the members in the db. etcd 3.4 stores it only in raft
/// snapshots, but the db lists the same members.
fn conf_state_from_members(db_file: &Source) -> Option<ConfState> {
    let db = Image::of_member(db_file.bytes()).db(Limits::default()).ok()?;

    let mut conf_state = ConfState::default();
    for member in members(&Store::new(db)).ok()?.records {
        if member.is_learner {
            conf_state.learners.push(member.id.0);
        } else {
            conf_state.voters.push(member.id.0);
        }
    }
    Some(conf_state)
}
