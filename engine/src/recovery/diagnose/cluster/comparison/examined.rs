//! Collects the facts about one opened path.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::UNIX_EPOCH,
};

use super::facts::{Conf, Facts, LogFacts, Position, StateFacts};
use crate::{
    base::collections::CollectTree,
    base::finding::{self, Code, Finding, Place},
    base::ids::{ClusterId, MemberId},
    base::limits::Limits,
    base::parallel,
    base::progress::{Beside, Progress},
    formats::bolt::{self, ReadError},
    formats::pb::entry::Decoded,
    formats::pb::etcdserverpb::{AlarmType, Metadata},
    input::archive,
    input::clock::Clock,
    input::datadir::{self, MemberFiles, Nearby},
    input::member::{DbState, NotReplayed, Opened, Options, ReceivedDb},
    input::replay::{BootError, Line, Report, membership::proven},
    keyspace::mvcc::{Error, KeySpace},
    keyspace::schema::{
        MetaRecords, Store, auth,
        members::{Member, members, removed},
        meta::Version,
        small,
    },
    keyspace::snapshot::{Verification, verify},
    recovery::diagnose::{
        AgainstError, Diagnosis, Evidence, Verdict, Way, against_log, downgrade,
        founded::newly_founded,
        in_the_way::{in_the_way, is_renamed},
        member::{advised, without_stray_notes},
    },
};

/// An opened path with all facts about it.
#[derive(Debug)]
pub struct Examined {
    /// `None` if the path could not be opened.
    pub opened: Option<Opened>,
    /// The result of verifying its state, or `None` if the state cannot be opened.
    pub verification: Option<Verification>,
    /// The times of its revisions; empty if the db is damaged.
    pub clock: Clock,
    /// The facts.
    pub facts: Facts,
}

impl Examined {
    /// Verifies and diagnoses the data dir or snapshot file that was opened from `path`. `options` must be those with which it
    /// was opened, and include all entries of its WAL.
    ///
    /// # Errors
    /// If the work was interrupted, the files changed, or a page of a db that the verification found sound is damaged.
    pub fn new(
        path: &Path,
        opened: Opened,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<Self, AgainstError> {
        let mut examined = Self::of(path, opened, (options, true), progress)?;
        // Check that etcd accepts these files. `None` stands for the release that last wrote them.
        examined.hold_against(None);
        Ok(examined)
    }

    /// Verifies and diagnoses the data dir or snapshot file that was opened from `path` with `options`. Fails if its files
    /// changed meanwhile. `with_times` also estimates when each revision was written, which takes another pass over all
    /// records.
    pub(crate) fn of(
        path: &Path,
        opened: Opened,
        (options, with_times): (&Options, bool),
        progress: &dyn Progress,
    ) -> Result<Self, AgainstError> {
        let examined = examine(path, &opened, (options, with_times), progress);
        // If the files changed, an error may only be a consequence of that.
        opened.check()?;
        let (facts, verification, clock) = examined?;
        Ok(Self { opened: Some(opened), verification, clock, facts })
    }

    /// Returns the etcd release that the cluster ran, such as `3.6`: the cluster version in the db, or else the release
    /// that the WAL entries suggest. Returns `None` if neither shows it.
    pub(crate) fn version(&self) -> Option<String> {
        let opened = self.opened.as_ref()?;
        let meta = opened.database().ok().and_then(|db| MetaRecords::read(&Store::new(db)).ok());
        let stored = meta.and_then(|(meta, _)| Version::parse(&meta.cluster_version?));
        // The first cluster version is 3.0, until the leader has asked all members.
        let stored =
            stored.filter(|it| it.minor > 0).map(|it| format!("{}.{}", it.major, it.minor));
        let by_log = || {
            let log = opened.raft_files()?.log();
            (!log.entries.is_empty())
                .then(|| Line::detect(&MetaRecords::default(), &log).to_string())
        };
        stored.or_else(by_log)
    }

    /// Returns the members according to the WAL, both at its end and before its last membership change, so a member may
    /// appear twice. This supplies the name and URLs of a member that was removed or has a damaged db. The list is empty if
    /// there is no WAL, or if the name of this data dir's member is already known.
    pub(crate) fn logged_members(&self) -> Vec<Member> {
        let raft = self.opened.as_ref().and_then(Opened::raft_files);
        let (Some(raft), Some(facts), None) = (raft, &self.facts.log, self.facts.name()) else {
            return Vec::new();
        };
        let (log, snapfiles) = (raft.log(), raft.snapfiles());
        let before_change = facts.change.as_ref().map(|change| change.index.saturating_sub(1));
        let indexes = [facts.last().index].into_iter().chain(before_change);
        indexes.filter_map(|index| proven(&log, &snapfiles, index)).flatten().collect()
    }

    /// Creates the diagnosis of an input `path` that could not be opened because of `problem`, so that the report still
    /// lists it. All facts about its contents are empty. If `path` contains a data dir that the user may have meant,
    /// `inside` names it.
    pub fn unreadable(path: &Path, problem: String) -> Self {
        let facts = Facts {
            path: path.to_path_buf(),
            is_file: archive::is_file(path),
            member: None,
            cluster: None,
            log: None,
            wal_dir: None,
            given_wal_dir: None,
            stranger: false,
            state: None,
            judged: Err(problem),
            strays: Vec::new(),
            inside: Nearby::of(path).meant().filter(|_| path.is_dir()).map(Path::to_path_buf),
            starts: None,
            running: datadir::is_in_use(path),
            modified: None,
        };
        Self { opened: None, verification: None, clock: Clock::default(), facts }
    }
}

/// Diagnoses one data dir or snapshot file without regard to other inputs. Returns the facts by which inputs are later
/// compared, the verification of its db (`None` if that cannot be opened), and the times of its revisions. The times are
/// empty unless `with_times` is set and the db is usable.
///
/// In the facts, `strays` is leftover data that etcd does not read and the member lacks. `starts` lists the files to move
/// away before etcd can start, or is `None` if it cannot. `ways` are the methods of recovering the data, and
/// `opened.report()` is set if a WAL was replayed.
fn examine(
    path: &Path,
    opened: &Opened,
    (options, with_times): (&Options, bool),
    progress: &dyn Progress,
) -> Result<(Facts, Option<Verification>, Clock), AgainstError> {
    let damaged = |error: ReadError| AgainstError::KeySpace(error.into());
    let store = opened.database().ok().map(Store::new);
    let verification = match store {
        Some(_) => Some(verify(&opened.image(), Limits::default(), progress).map_err(damaged)?),
        None => None,
    };
    let is_data_dir = opened.located().member.is_some();
    let files = opened.files().filter(|_| is_data_dir);
    let running = files.and_then(|files| {
        Some(datadir::is_running(files)? && datadir::foreign_lock(files).is_none())
    });
    let (mut strays, mut clock) = (Vec::new(), None);
    let mut judged = match (files, &verification) {
        (Some(_), _) => {
            let received = opened.received(options.access, progress)?;
            strays = opened.strays(options.access)?;
            // Each has steps that use only one core. The times are dropped if the verdict is bad after all.
            let has_times =
                with_times && verification.as_ref().is_some_and(Verification::is_usable);
            let against;
            (against, clock) = parallel::join(
                || against_log(opened, options, progress),
                || has_times.then(|| Clock::read(opened, &Beside(progress))),
            );
            let against = against?;
            let diagnosis = without_stray_notes(&Evidence {
                opened,
                verification: verification.as_ref(),
                store: store.as_ref(),
                running,
                against: against.as_ref(),
                received: &received,
                strays: &strays,
            })
            .map_err(|error| AgainstError::KeySpace(error.into()))?;
            // For an empty member, the diagnosis uses the received db.
            let newer = |one: &&ReceivedDb| one.is_newer && diagnosis.verdict != Verdict::Empty;
            strays.extend(received.iter().filter(newer).filter_map(ReceivedDb::as_stray));
            diagnosis
        }
        (None, Some(verification)) => {
            let is_usable_db = verification.is_usable();
            let mut verdict =
                if is_usable_db { Verdict::Recoverable } else { Verdict::SalvageOnly };
            let replayed_files = opened.files().filter(|_| opened.report().is_some());
            let way = replayed_files.map_or(Way::Plain, |files| {
                let wal_dir = files.wal_dir.clone();
                Way::LogOf { wal_dir, after_own: false, to: None }
            });
            let ways = if is_usable_db { vec![way] } else { Vec::new() };
            let mut findings: Vec<Finding> = verification.findings.iter().map(advised).collect();
            if let Some(store) = store.as_ref().filter(|_| is_usable_db) {
                let (meta, _) = MetaRecords::read(store)
                    .map_err(|error| AgainstError::KeySpace(error.into()))?;
                findings.extend(downgrade(&meta));
            }
            if let Some(data_dir) = data_dir_of_db(path).filter(|_| opened.report().is_none()) {
                let message = format!(
                    "this db belongs to the member in {}. The member's WAL was not read and may contain later writes",
                    data_dir.display()
                );
                verdict = verdict.max(Verdict::RecoverableWithLoss);
                findings.push(Finding::warning(Code::WalMissing, Place::File, message));
            }
            Diagnosis { verdict, findings, ways }
        }
        (None, None) => {
            let why = opened.database().err();
            let finding = |error: bolt::Error| {
                Finding::damage(error.code(), error.place(), error.bbolt_message())
            };
            let findings = why.map(finding).into_iter().collect();
            Diagnosis { verdict: Verdict::SalvageOnly, findings, ways: Vec::new() }
        }
    };
    if let Some(checked) = opened.unpacked().map(|unpacked| &unpacked.checked) {
        if checked.has_loss {
            // What the lost pages do to the database is only a consequence.
            judged =
                Diagnosis { verdict: Verdict::SalvageOnly, findings: Vec::new(), ways: Vec::new() };
        }
        judged.findings.extend_from_slice(&checked.findings);
    }
    judged.findings.extend_from_slice(opened.remarks());
    if opened.deltas_lost_to.is_some() {
        judged.verdict = judged.verdict.max(Verdict::RecoverableWithLoss);
    }
    let is_usable_db = judged.verdict < Verdict::SalvageOnly;
    let clock = match &store {
        Some(_) if is_usable_db && with_times => clock
            .unwrap_or_else(|| Clock::read(opened, progress))
            .map_err(AgainstError::KeySpace)?,
        _ => Clock::default(),
    };
    judged.findings.extend_from_slice(clock.findings());
    if is_data_dir {
        judged.findings.extend(newly_founded(opened, &clock, progress)?);
    }
    finding::sort(&mut judged.findings);
    let (metadata, log) = log_facts(opened, store.as_ref().filter(|_| is_usable_db), &judged)
        .map_err(|error| AgainstError::KeySpace(error.into()))?;
    let keys = verification.as_ref().and_then(|found| found.live_keys);
    let state = match &store {
        Some(store) if is_usable_db => Some(state(store, opened, keys, &clock)?),
        _ => None,
    };
    let from_wal = judged.ways.first() == Some(&Way::FromWal);
    let usable = judged.verdict <= Verdict::Recoverable;
    let starts = if usable && !is_renamed(opened) { in_the_way(opened, from_wal) } else { None };
    let mut facts = Facts {
        starts,
        path: path.to_path_buf(),
        is_file: files.is_none(),
        member: metadata.map(|metadata| MemberId(metadata.node_id())),
        cluster: metadata.map(|metadata| ClusterId(metadata.cluster_id())),
        log,
        wal_dir: files.map(|files| files.wal_dir.clone()),
        given_wal_dir: files.and(options.wal_dir.clone()),
        stranger: false,
        state,
        judged: Ok(judged),
        strays: strays.into_iter().filter(|stray| stray.is_needed).collect(),
        inside: None,
        running: running == Some(true),
        modified: files.and_then(last_modified_seconds),
    };
    if facts.differs_from_log() && !from_wal && facts.ways().len() == 1 {
        // A server would serve the wrong values.
        facts.starts = None;
    }
    Ok((facts, verification, clock))
}

/// Returns the WAL's metadata (member and cluster id) and a summary of the raft log, each `None` if the files do not supply
/// it. `store` is the member's db, if that is usable. Where the WAL is missing or has lost entries, the db supplies the
/// last index and the membership. Otherwise this member would look older than it is, and one that is really behind could be
/// chosen.
fn log_facts(
    opened: &Opened,
    store: Option<&Store<'_>>,
    judged: &Diagnosis,
) -> Result<(Option<Metadata>, Option<LogFacts>), bolt::Error> {
    let Some(raft) = opened.raft_files() else { return Ok((None, None)) };
    let by_db = store.map(|store| last_entry_and_members(store, opened)).transpose()?.flatten();
    let entries = raft.log().bridged(opened.report().map_or(0, Report::applied_to));
    if entries.metadata.is_none() && (entries.entries.is_empty() || by_db.is_none()) {
        let by_db = by_db.filter(|(db, _)| db.index > 0);
        return Ok((None, by_db.map(|(db, conf)| LogFacts::of_db(db, conf))));
    }
    let db = by_db.as_ref().map(|(db, _)| *db).unwrap_or_default();
    let mut log = LogFacts::of(&entries, &raft.snapfiles(), db);
    // If the log does not fit a sound db, one of them was changed, or the log has lost its end.
    let wal_fits_db = opened.not_replayed().is_none() || opened.db_state() != Some(DbState::Sound);
    log.whole &=
        wal_fits_db && !judged.findings.iter().any(|it| it.code == Code::NextSegmentMissing);
    log.restored = opened.wal().and_then(|wal| wal.restored);
    log.dependent = log.restored.map_or(0, |restored| entries.dependent_after(restored));
    // From 3.7 on, a server takes the membership from its db.
    if opened.report().is_some_and(|report| report.line >= Line::V3_7) {
        log.starts_at = log.starts_at.max(db.index);
    }
    let lacks_entries =
        log.tip() > log.last() || log.lacks_beginning() || log.conf.voters.is_empty();
    if let Some((_, conf)) = by_db.as_ref().filter(|_| lacks_entries) {
        log.conf_by_db(conf);
    }
    Ok((entries.metadata, Some(log)))
}

/// Returns the term and index of the last raft entry in a member's db, and the voters and learners in `store`. The term is 0
/// if it is unknown. Returns `None` if the db is unusable or may not belong to the WAL. A WAL that is merely missing or ends
/// too early does not count against the db.
///
/// `opened.report()` describes the WAL replay. If there was none, `not_replayed()` says why.
fn last_entry_and_members(
    store: &Store<'_>,
    opened: &Opened,
) -> Result<Option<(Position, Conf)>, bolt::Error> {
    if opened.db_state() != Some(DbState::Sound) && opened.report().is_none() {
        return Ok(None);
    }
    let (meta, _) = MetaRecords::read(store)?;
    let stored_index = meta.consistent_index.unwrap_or_default();
    let index = match (opened.report(), opened.not_replayed().and_then(NotReplayed::boot)) {
        (Some(report), _) => report.consistent_index,
        (None, Some(BootError::LogBehind { .. } | BootError::NoLog { .. })) => stored_index,
        // A log without entries contradicts nothing.
        (None, _) if opened.wal().is_some_and(|wal| wal.last_index.is_none()) => stored_index,
        (None, _) => return Ok(None),
    };
    // The shown state can contain more than the db file, and its term belongs to its own last entry.
    let term = meta.term.filter(|_| index == stored_index).unwrap_or_default();
    let listed = members(store)?.records;
    let ids = |learner: bool| {
        let matching_members = listed.iter().filter(move |member| member.is_learner == learner);
        let mut ids: Vec<u64> = matching_members.map(|member| member.id.0).collect();
        ids.sort_unstable();
        ids
    };
    Ok(Some((Position { term, index }, Conf { voters: ids(false), learners: ids(true) })))
}

/// Summarizes the db in `store` for the comparison of inputs: its raft index, revisions, members, NOSPACE alarm and auth
/// setting. `store` is the db of `opened` after any WAL replay, `keys` is its number of live keys, and `clock` dates its
/// revisions.
pub(crate) fn state(
    store: &Store<'_>,
    opened: &Opened,
    keys: Option<u64>,
    clock: &Clock,
) -> Result<StateFacts, Error> {
    let space = KeySpace::open(store)?;
    let (meta, _) = MetaRecords::read(store)?;
    let applied = match opened.report() {
        Some(report) => Some(report.applied_to()),
        None => meta.consistent_index,
    };
    let alarms = small::alarms(store)?.records;
    let committed = opened.committed();
    Ok(StateFacts {
        applied: applied.filter(|_| opened.files().is_some()),
        term: meta.term,
        bytes: opened.plain_bytes(),
        contained: meta.consistent_index.unwrap_or_default(),
        revision: space.current_revision(),
        written: clock.written(space.current_revision()),
        revision_committed: committed.revision_committed,
        entries_uncommitted: committed.entries_uncommitted,
        compact_revision: space.compact_revision(),
        keys,
        members: cluster_members(store, opened)?,
        removed: removed(store)?.records,
        nospace: alarms.iter().any(|alarm| alarm.alarm() == AlarmType::Nospace),
        auth: auth::enabled(store)?,
    })
}

/// Returns the members with their names and URLs. If the WAL proves the membership at the last applied entry, that list is
/// used, and the db only fills in missing names and client URLs. Otherwise the db's list is used.
fn cluster_members(store: &Store<'_>, opened: &Opened) -> Result<Vec<Member>, bolt::Error> {
    let by_log = opened
        .report()
        .zip(opened.raft_files())
        .and_then(|(report, raft)| proven(raft.as_log(), &raft.snapfiles(), report.applied_to()));
    let by_db = members(store)?.records;
    let Some(mut listed) = by_log else { return Ok(by_db) };
    // The log only contains the name and client URLs of a member after it has started.
    let mut restored = restored_names(opened);
    for member in &mut listed {
        if member.name.is_empty() && by_db.iter().all(|db_member| db_member.id != member.id) {
            member.name = restored.remove(&member.id).unwrap_or_default();
        }
        let Some(db_member) = by_db.iter().find(|db_member| db_member.id == member.id) else {
            continue;
        };
        if member.name.is_empty() {
            member.name.clone_from(&db_member.name);
        }
        if member.client_urls.is_empty() {
            member.client_urls.clone_from(&db_member.client_urls);
        }
    }
    Ok(listed)
}

/// The names that a restore gave the members. etcdctl 3.4 writes them only into the first entries of the log.
fn restored_names(opened: &Opened) -> BTreeMap<MemberId, String> {
    let restored = opened.wal().and_then(|wal| wal.restored);
    let Some((last, raft)) = restored.zip(opened.raft_files()) else { return BTreeMap::new() };
    let entries = raft.as_log().entries.iter().map(|logged| &logged.entry);
    let named = entries.take_while(|entry| entry.index <= last).filter_map(|entry| {
        let Decoded::ConfChange(change) =
            Decoded::new(entry.r#type.unwrap_or_default(), entry.data)
        else {
            return None;
        };
        let context: serde_json::Value = serde_json::from_slice(change.context()).ok()?;
        Some((MemberId(change.node_id()), context.get("name")?.as_str()?.to_owned()))
    });
    named.collect_map()
}

/// Returns the data dir that contains `path` if that is a member's `snap/db` file, or `None` for any other path.
pub(crate) fn data_dir_of_db(path: &Path) -> Option<PathBuf> {
    let is_db =
        path.ends_with("db") && path.canonicalize().is_ok_and(|path| path.ends_with("snap/db"));
    is_db.then(|| datadir::data_dir_of(path)).flatten()
}

/// Returns the latest modification time of a member's db and WAL segments in seconds since 1970, or `None` if none can be
/// read.
fn last_modified_seconds(files: &MemberFiles) -> Option<u64> {
    let segments = files.segments.iter().map(|(_, path)| path);
    let written = |path: &PathBuf| path.metadata().ok()?.modified().ok();
    let newest = segments.chain([&files.db]).filter_map(written).max()?;
    Some(newest.duration_since(UNIX_EPOCH).ok()?.as_secs())
}
