//! Collects the facts about all paths and creates the answer.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    time::UNIX_EPOCH,
};

use super::{
    Again, Answer, Conf, Content, Contents, Differing, Facts, FileStanding, Gathered, Held, Lent,
    LogFacts, Position, StateFacts, Survey, Task, judge,
};
use crate::{
    archive,
    bolt::{self, ReadError},
    clock::Clock,
    datadir::{self, MemberFiles, Nearby},
    diagnose::{
        AgainstError, Diagnosis, Evidence, Verdict, Way, against_log, compare, diagnose, downgrade,
        in_the_way::in_the_way,
        member::{advised, not_replayed_code},
    },
    finding::{self, Code, Finding, Place},
    ids::{ClusterId, MemberId},
    limits::Limits,
    member::{self, DbState, NotReplayed, Opened, Options, ReceivedDb},
    mvcc::{Error, KeySpace, View},
    pb::etcdserverpb::{AlarmType, Metadata},
    progress::Progress,
    replay::{Base, BootError, Line, Report, membership::proven},
    schema::{
        MetaRecords, Store, auth,
        members::{Member, members, removed},
        small,
    },
    snapshot::{Verification, verify},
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
    /// Examines an opened path. `options` must be those with which it was opened, and include all entries of its log.
    ///
    /// # Errors
    /// If the work was interrupted, the files changed, or a page of a db that the verification found sound is damaged.
    pub fn new(
        path: &Path,
        opened: Opened,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<Self, AgainstError> {
        let examined = examine(path, &opened, options, progress);
        // If the files changed, an error may only be a consequence of that.
        opened.check()?;
        let (facts, verification, clock) = examined?;
        Ok(Self { opened: Some(opened), verification, clock, facts })
    }

    /// Creates the entry for a path that could not be opened.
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

/// Creates the answer for several paths. `reopen` must open one of them again with other options.
///
/// # Errors
/// If a page of a db that the verification found sound is damaged, or `reopen` fails.
pub fn answer<E: From<AgainstError>>(
    examined: &[Examined],
    mut reopen: impl FnMut(&Again) -> Result<Opened, E>,
    command: &dyn Fn(&Task) -> String,
    progress: &dyn Progress,
) -> Result<Answer, E> {
    let failed = |error: Error| E::from(AgainstError::KeySpace(error));
    let moved = |error: member::Error| E::from(AgainstError::Open(error));
    let mut facts: Vec<Facts> = examined.iter().map(|one| one.facts.clone()).collect();
    assign(&mut facts);
    let mut survey = Survey::new(&facts);
    let mut compared = Vec::new();
    for comparable in survey.comparable(&facts) {
        let again = comparable
            .to
            .map(|to| reopen(&Again { place: comparable.place, lent: None, to: Some(to) }));
        let again = again.transpose()?;
        again.iter().try_for_each(Opened::check).map_err(moved)?;
        compared.push((comparable.place, again));
    }
    let mut spaces = Vec::new();
    for (place, again) in &compared {
        let Some(opened) = again.as_ref().or_else(|| opened(examined, *place)) else { continue };
        if let (Some(space), Ok(db)) = (space(opened).map_err(failed)?, opened.database()) {
            let (applied, store) = (applied(opened), Store::new(db));
            spaces.push(Content { place: *place, applied, store, space });
        }
    }
    let mut contents = Contents::compare(&spaces, progress).map_err(failed)?;
    let changed = |place: &usize| facts.get(*place).is_some_and(Facts::differs_from_log);
    contents.changed = (0..facts.len()).filter(changed).collect();
    compared
        .iter()
        .filter_map(|(_, again)| again.as_ref())
        .try_for_each(Opened::check)
        .map_err(moved)?;
    survey = survey.corrected(&facts, &contents);
    survey.apply_contents(&facts, &contents);
    let mut paired = None;
    for pair in survey.pairs(&facts) {
        let (Some(log), Some(db)) = (facts.get(pair.log), facts.get(pair.db)) else { continue };
        let Some(wal_dir) = log.wal_dir.clone() else { continue };
        let lent = Lent { wal_dir, after_own: pair.after_own };
        let opened = reopen(&Again { place: pair.db, lent: Some(lent.clone()), to: None })?;
        let both = together(log, db, lent, &opened, progress);
        opened.check().map_err(moved)?;
        if let Some(both) = both.map_err(failed)? {
            survey.use_pair(&facts, pair);
            paired = Some((both, opened));
            break;
        }
    }
    let both = paired.as_ref().map(|(_, both)| both);
    let mut files = files(examined, &mut survey, both, progress).map_err(failed)?;
    for file in files.iter_mut().filter(|file| file.differing.is_some()) {
        // Entries that are not known to be committed may have been overruled before the snapshot was taken.
        let known = facts.get(file.beside).and_then(|one| Some(one.log.as_ref()?.known));
        // After a restore, the entries are numbered from 1 again, and no leader overruled any.
        let contained = facts.get(file.place).and_then(|one| Some(one.state.as_ref()?.contained));
        let known = known.filter(|known| contained.is_some_and(|contained| contained >= *known));
        let Some(to) = known.filter(|_| survey.pair.is_none()) else { continue };
        let committed = reopen(&Again { place: file.beside, lent: None, to: Some(to) })?;
        let spaces = (space(&committed), opened(examined, file.place).map(space).transpose());
        let (one, other) = (spaces.0.map_err(failed)?, spaces.1.map_err(failed)?.flatten());
        let (Some(one), Some(other)) = (one, other) else { continue };
        if compare(&one, &other, progress).map_err(failed)?.is_none() {
            committed.check().map_err(moved)?;
            file.differing = None;
        }
    }
    let agreeing = contents.groups.first().map_or(0, Vec::len);
    let is_dir = survey.chosen.and_then(|place| facts.get(place)).is_some_and(|one| !one.is_file);
    if is_dir && files.iter().any(|file| file.contradicts(agreeing)) {
        survey.undecide();
    }
    let newer = files.iter().filter(|file| loses_less(&facts, file));
    if let Some(file) = newer.rev().max_by_key(|file| revision(&facts, file.place)) {
        survey.use_file(file.place);
    }
    let mut alone = Vec::new();
    for mut one in survey.alone(&facts) {
        let Some(holder) = opened(examined, one.place) else { continue };
        let Some(raft) = holder.raft_files() else { continue };
        let unfit = holder.not_replayed().map(not_replayed_code);
        if one.place == one.lacking && unfit == Some(Code::RestoredDb) {
            // The log has another history than the db, so the db may lack all of its entries.
            one.from = 1;
        }
        let chosen = both.filter(|_| Some(one.lacking) == survey.chosen);
        let state = chosen.or_else(|| opened(examined, one.lacking));
        let space = state.map(space).transpose().map_err(failed)?.flatten();
        let view = space.map(|space| View::at(&space, None, progress)).transpose();
        let view = view.map_err(failed)?;
        let held = Held::in_log(&raft.log(), (one.from, one.to), view.as_ref()).map_err(failed)?;
        alone.extend(held.map(|held| (one, held)));
    }
    Ok(judge(&Gathered {
        facts: &facts,
        survey: &survey,
        contents: &contents,
        alone: &alone,
        paired: paired.as_ref().map(|(facts, _)| facts),
        files: &files,
        command,
    }))
}

/// The facts about `opened`, which is the log of `log` applied to the db of `db`. Returns `None` if they do not fit
/// together.
fn together(
    log: &Facts,
    db: &Facts,
    lent: Lent,
    opened: &Opened,
    progress: &dyn Progress,
) -> Result<Option<Facts>, Error> {
    let (Some(report), Some(facts)) = (opened.report(), &log.log) else { return Ok(None) };
    let Ok(shown) = opened.database() else { return Ok(None) };
    if report.base != Base::Db || report.applied_to() < facts.last().index {
        return Ok(None);
    }
    let broken = report.broken.as_ref().filter(|broken| !broken.bridged);
    let to = broken.map(|broken| broken.good_to);
    let findings = log.judged.as_ref().map(|judged| judged.findings.clone()).unwrap_or_default();
    let verdict = match to {
        Some(_) => Verdict::RecoverableWithLoss,
        None => Verdict::Recoverable,
    };
    let Lent { wal_dir, after_own } = lent;
    let ways = vec![Way::LogOf { wal_dir, after_own, to }];
    let store = Store::new(shown);
    let keys = View::at(&KeySpace::open(&store)?, None, progress)?.keys(b"").len() as u64;
    Ok(Some(Facts {
        path: db.path.clone(),
        given_wal_dir: db.given_wal_dir.clone(),
        state: Some(state(&store, opened, Some(keys), &Clock::default())?),
        judged: Ok(Diagnosis { verdict, findings, ways }),
        ..log.clone()
    }))
}

fn opened(examined: &[Examined], place: usize) -> Option<&Opened> {
    examined.get(place)?.opened.as_ref()
}

/// The last entry in a state, if all members have the same contents after that.
fn applied(opened: &Opened) -> Option<u64> {
    let report = opened.report()?;
    // Some members apply a transaction that others refuse, and a removed member applies nothing more.
    let is_usual = report.divergent.is_empty() && report.removed_self.is_none();
    is_usual.then(|| report.applied_to())
}

fn space(opened: &Opened) -> Result<Option<KeySpace<'_>>, Error> {
    let Ok(db) = opened.database() else { return Ok(None) };
    KeySpace::open(&Store::new(db)).map(Some)
}

fn examine(
    path: &Path,
    opened: &Opened,
    options: &Options,
    progress: &dyn Progress,
) -> Result<(Facts, Option<Verification>, Clock), AgainstError> {
    let damaged = |error: ReadError| AgainstError::KeySpace(error.into());
    let store = opened.database().ok().map(Store::new);
    let verification = match store {
        Some(_) => Some(verify(&opened.image(), Limits::default(), progress).map_err(damaged)?),
        None => None,
    };
    let of_member = opened.located().member.is_some();
    let files = opened.files().filter(|_| of_member);
    let running = files.and_then(datadir::is_running);
    let mut strays = Vec::new();
    let mut judged = match (files, &verification) {
        (Some(_), _) => {
            let received = opened.received(options.access, progress)?;
            strays = opened.strays(options.access)?;
            let against = against_log(opened, options, progress)?;
            let diagnosis = diagnose(&Evidence {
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
            let sound = verification.is_usable();
            let mut verdict = if sound { Verdict::Recoverable } else { Verdict::SalvageOnly };
            let lent = opened.files().filter(|_| opened.report().is_some());
            let way = lent.map_or(Way::Plain, |files| {
                let wal_dir = files.wal_dir.clone();
                Way::LogOf { wal_dir, after_own: false, to: None }
            });
            let ways = if sound { vec![way] } else { Vec::new() };
            let mut findings: Vec<Finding> = verification.findings.iter().map(advised).collect();
            if let Some(store) = store.as_ref().filter(|_| sound) {
                let (meta, _) = MetaRecords::read(store)
                    .map_err(|error| AgainstError::KeySpace(error.into()))?;
                findings.extend(downgrade(&meta));
            }
            if let Some(data_dir) = holder(path).filter(|_| opened.report().is_none()) {
                let message = format!(
                    "this is the db of the member in {}: the log beside it was not read, and may have later writes",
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
                Finding::damage(error.code(), error.place(), error.to_string())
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
    let sound = judged.verdict < Verdict::SalvageOnly;
    let clock = match &store {
        Some(_) if sound => Clock::read(opened, progress).map_err(AgainstError::KeySpace)?,
        _ => Clock::default(),
    };
    judged.findings.extend_from_slice(clock.findings());
    finding::sort(&mut judged.findings);
    let (metadata, log) = log_facts(opened, store.as_ref().filter(|_| sound), &judged)
        .map_err(|error| AgainstError::KeySpace(error.into()))?;
    let keys = verification.as_ref().and_then(|found| found.live_keys);
    let state = match &store {
        Some(store) if sound => Some(state(store, opened, keys, &clock)?),
        _ => None,
    };
    let from_wal = judged.ways.first() == Some(&Way::FromWal);
    let usable = judged.verdict <= Verdict::Recoverable;
    let starts = if usable { in_the_way(opened, from_wal) } else { None };
    let facts = Facts {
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
        modified: files.and_then(modified),
    };
    Ok((facts, verification, clock))
}

/// The owner of a log, and the facts by which it is compared. They cover everything that the member's state has, whatever
/// the log has lost: otherwise a member that is behind could be chosen. `store` is the state, if that is sound.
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
    let meets = opened.not_replayed().is_none() || opened.db_state() != Some(DbState::Sound);
    log.whole &= meets && !judged.findings.iter().any(|it| it.code == Code::NextSegmentMissing);
    log.restored = opened.wal().and_then(|wal| wal.restored);
    log.dependent = log.restored.map_or(0, |restored| entries.dependent_after(restored));
    // From 3.7 on, a server takes the membership from its db.
    if opened.report().is_some_and(|report| report.line >= Line::V3_7) {
        log.starts_at = log.starts_at.max(db.index);
    }
    let lacks_entries = log.tip() > log.last() || log.lacks_beginning();
    if let Some((_, conf)) = by_db.as_ref().filter(|_| lacks_entries) {
        log.conf_by_db(conf);
    }
    Ok((entries.metadata, Some(log)))
}

/// The last entry in a member's sound db, and the members in it. Returns `None` if the db and the log have different
/// histories.
fn last_entry_and_members(
    store: &Store<'_>,
    opened: &Opened,
) -> Result<Option<(Position, Conf)>, bolt::Error> {
    if opened.db_state() != Some(DbState::Sound) && opened.report().is_none() {
        return Ok(None);
    }
    let (meta, _) = MetaRecords::read(store)?;
    let by_db = meta.consistent_index.unwrap_or_default();
    let index = match (opened.report(), opened.not_replayed().and_then(NotReplayed::boot)) {
        (Some(report), _) => report.consistent_index,
        (None, Some(BootError::LogBehind { .. } | BootError::NoLog { .. })) => by_db,
        // A log without entries contradicts nothing.
        (None, _) if opened.wal().is_some_and(|wal| wal.last_index.is_none()) => by_db,
        (None, _) => return Ok(None),
    };
    // The shown state can contain more than the db file, and its term belongs to its own last entry.
    let term = meta.term.filter(|_| index == by_db).unwrap_or_default();
    let listed = members(store)?.records;
    let ids = |learner: bool| {
        let of = listed.iter().filter(move |member| member.is_learner == learner);
        let mut ids: Vec<u64> = of.map(|member| member.id.0).collect();
        ids.sort_unstable();
        ids
    };
    Ok(Some((Position { term, index }, Conf { voters: ids(false), learners: ids(true) })))
}

fn state(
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
        bytes: opened.bytes().len() as u64,
        contained: meta.consistent_index.unwrap_or_default(),
        revision: space.current_revision(),
        written: clock.written(space.current_revision()),
        revision_committed: committed.revision_committed,
        entries_uncommitted: committed.entries_uncommitted,
        compact_revision: space.compact_revision(),
        keys,
        members: listed(store, opened)?,
        removed: removed(store)?.records,
        nospace: alarms.iter().any(|alarm| alarm.alarm() == AlarmType::Nospace),
        auth: auth::enabled(store)?,
    })
}

/// Names and URLs of the members, from the log if it proves them, or else from the db.
fn listed(store: &Store<'_>, opened: &Opened) -> Result<Vec<Member>, bolt::Error> {
    let by_log = opened
        .report()
        .zip(opened.raft_files())
        .and_then(|(report, raft)| proven(&raft.log(), &raft.snapfiles(), report.applied_to()));
    let by_db = members(store)?.records;
    let Some(mut listed) = by_log else { return Ok(by_db) };
    // The log only contains the name and client URLs of a member after it has started.
    for member in &mut listed {
        let Some(known) = by_db.iter().find(|known| known.id == member.id) else { continue };
        if member.name.is_empty() {
            member.name.clone_from(&known.name);
        }
        if member.client_urls.is_empty() {
            member.client_urls.clone_from(&known.client_urls);
        }
    }
    Ok(listed)
}

/// The data dir that contains `path`, if that is the db of a member.
pub(super) fn holder(path: &Path) -> Option<PathBuf> {
    let is_db =
        path.ends_with("db") && path.canonicalize().is_ok_and(|path| path.ends_with("snap/db"));
    is_db.then(|| datadir::data_dir_of(path)).flatten()
}

/// Time of the last write to a member's files, in seconds since 1970.
fn modified(files: &MemberFiles) -> Option<u64> {
    let segments = files.segments.iter().map(|(_, path)| path);
    let written = |path: &PathBuf| path.metadata().ok()?.modified().ok();
    let newest = segments.chain([&files.db]).filter_map(written).max()?;
    Some(newest.duration_since(UNIX_EPOCH).ok()?.as_secs())
}

/// Determines the cluster of each dir whose log does not name it from its members, because member ids are unique to a cluster.
fn assign(facts: &mut [Facts]) {
    let known = |facts: &[Facts]| {
        let logged = facts.iter().filter(|one| one.cluster.is_some());
        let conf = logged.filter_map(|one| Some((one.cluster?, &one.log.as_ref()?.conf)));
        let of = |(cluster, conf): (ClusterId, &Conf)| {
            let ids = conf.voters.iter().chain(&conf.learners).copied().collect::<Vec<u64>>();
            (cluster, ids)
        };
        conf.map(of).collect::<Vec<(ClusterId, Vec<u64>)>>()
    };
    let logged = known(facts);
    if logged.is_empty() {
        return;
    }
    let named: Vec<u64> = facts.iter().filter_map(|one| Some(one.member?.0)).collect();
    let mut alone = Vec::new();
    for (place, one) in facts.iter_mut().enumerate() {
        let Some(log) = one.log.as_ref().filter(|_| one.cluster.is_none()) else { continue };
        let voters = &log.conf.voters;
        let shared = logged.iter().find(|(_, ids)| ids.iter().any(|id| voters.contains(id)));
        match shared {
            Some((cluster, _)) => {
                one.cluster = Some(*cluster);
                let left = voters.iter().copied().filter(|id| !named.contains(id));
                alone.push((place, left.collect::<Vec<u64>>()));
            }
            None => {
                one.stranger = true;
                (one.log, one.state) = (None, None);
            }
        }
    }
    // If there are several, they may belong to the same member.
    if let [(place, left)] = alone.as_slice()
        && let [left] = left.as_slice()
        && let Some(one) = facts.get_mut(*place)
    {
        one.member = Some(MemberId(*left));
    }
}

fn revision(facts: &[Facts], place: usize) -> Option<i64> {
    Some(facts.get(place)?.usable()?.revision)
}

/// Whether two states have a common member, including former ones. Member ids are unique to a cluster.
fn are_kin(one: &StateFacts, other: &StateFacts) -> bool {
    let ids = |state: &StateFacts| -> BTreeSet<MemberId> {
        state.members.iter().map(|member| member.id).chain(state.removed.iter().copied()).collect()
    };
    !ids(one).is_disjoint(&ids(other))
}

/// Whether one of two states can continue the other, if they do not differ at the revisions that both contain. A compaction
/// can have removed all of these. Then only the members, and the number of raft entries, show whether a restore lies
/// between them: an entry creates at most one revision.
fn are_related(one: &StateFacts, other: &StateFacts) -> bool {
    let (older, newer) = if one.revision <= other.revision { (one, other) } else { (other, one) };
    newer.compact_revision <= older.revision
        || (are_kin(one, other)
            && newer
                .contained
                .checked_sub(older.contained)
                .is_some_and(|entries| newer.revision.abs_diff(older.revision) <= entries))
}

/// Whether a snapshot file has the same history as the path it is compared with, and contains more.
fn loses_less(facts: &[Facts], file: &FileStanding) -> bool {
    let state = |place: usize| facts.get(place).and_then(Facts::usable);
    let (Some(snapshot), Some(beside)) = (state(file.place), state(file.beside)) else {
        return false;
    };
    // The db of a new member lists no members yet.
    let is_new = facts.get(file.beside).is_some_and(Facts::has_nothing);
    let kin = is_new || are_kin(snapshot, beside);
    // A restore starts a new log. If there are more revisions but fewer entries, the history is different.
    let known = facts.get(file.beside).and_then(|one| Some(one.log.as_ref()?.known));
    let later = snapshot.contained >= known.unwrap_or(beside.contained);
    kin && later && file.ahead.is_some() && file.has_same_history()
}

/// Compares snapshot files with the chosen state. If no member's dir can be used, chooses the newest snapshot.
fn files(
    examined: &[Examined],
    survey: &mut Survey,
    paired: Option<&Opened>,
    progress: &dyn Progress,
) -> Result<Vec<FileStanding>, Error> {
    let revision = |place: &usize| {
        let facts = &examined.get(*place)?.facts;
        facts.usable().filter(|_| facts.is_file).map(|state| state.revision)
    };
    let only_files = survey.may_use_file();
    if only_files {
        let usable = (0..examined.len()).filter(|place| revision(place).is_some());
        survey.chosen = usable.rev().max_by_key(revision);
    }
    let Some(chosen) = survey.chosen else { return Ok(Vec::new()) };
    let standings = beside(examined, chosen, paired, progress)?;
    if !only_files {
        return Ok(standings);
    }
    // Files of the same revision must be equal. If they are not, the majority is right.
    let equal: Vec<usize> = (0..examined.len())
        .filter(|place| revision(place).is_some() && revision(place) == revision(&chosen))
        .collect();
    let others = |standings: &[FileStanding]| {
        let differing = standings.iter().filter(|file| file.differing.is_some());
        differing.filter(|file| equal.contains(&file.place)).count()
    };
    let is_right = |standings: &[FileStanding]| 2 * others(standings) < equal.len();
    // A file of another revision with another history may be what is left of the right one.
    let parted = |file: &FileStanding| !file.has_same_history() && !equal.contains(&file.place);
    if standings.iter().any(parted) {
        survey.chosen = None;
        return Ok(standings);
    }
    if is_right(&standings) {
        return Ok(standings);
    }
    for place in equal.iter().copied().filter(|place| *place != chosen) {
        let compared = beside(examined, place, paired, progress)?;
        if is_right(&compared) {
            survey.chosen = Some(place);
            return Ok(compared);
        }
    }
    survey.chosen = None;
    Ok(standings)
}

/// Compares each snapshot file with the state of the path at index `chosen`.
fn beside(
    examined: &[Examined],
    chosen: usize,
    paired: Option<&Opened>,
    progress: &dyn Progress,
) -> Result<Vec<FileStanding>, Error> {
    let mut standings = Vec::new();
    for (place, one) in examined.iter().enumerate() {
        if place == chosen || !one.facts.is_file || one.facts.usable().is_none() {
            continue;
        }
        let file = opened(examined, place).map(space).transpose()?.flatten();
        let own = paired.or_else(|| opened(examined, chosen));
        let state = own.map(space).transpose()?.flatten();
        let (Some(file), Some(state)) = (file, state) else { continue };
        let (own, other) = (file.current_revision(), state.current_revision());
        let ahead = (own > other).then(|| Held::behind(&file, other)).transpose()?;
        let behind = (other > own).then(|| Held::behind(&state, own)).transpose()?;
        let differing = compare(&state, &file, progress)?.map(|difference| Differing {
            one: chosen,
            other: place,
            difference,
        });
        let facts = |place: usize| examined.get(place).and_then(|one| one.facts.usable());
        let unrelated =
            facts(place).zip(facts(chosen)).is_some_and(|(one, other)| !are_related(one, other));
        standings.push(FileStanding { place, beside: chosen, ahead, behind, differing, unrelated });
    }
    Ok(standings)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The members stay the same if a cluster is restored with its old token.
    #[test]
    fn more_revisions_than_entries_show_a_restore() {
        let state = |revision, contained, compact_revision| StateFacts {
            revision,
            contained,
            compact_revision,
            removed: vec![MemberId(1)],
            ..StateFacts::default()
        };
        let old = state(394, 401, -1);
        assert!(!are_related(&old, &state(656, 463, 500)));
        assert!(are_related(&old, &state(656, 663, 500)));
        // Both have revision 394, and their contents were compared there.
        assert!(are_related(&old, &state(656, 463, 394)));
    }
}
