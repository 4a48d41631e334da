//! Compares a db with its log.

use std::{borrow::Cow, cmp::Ordering};

use super::{
    Way, compare,
    compare::is_same_but_value,
    damaged_log, records,
    replayed::{Mismatch, Newer, if_applied},
};
use crate::{
    base::finding::{Code, Finding, Place, Severity, counted, first_of},
    base::limits::Limits,
    base::progress::Progress,
    formats::bolt::{self, Bucket, Item},
    formats::pb::wire::{EntryRef, KeyValueRef},
    input::member::{self, DbState, Opened, WalComparison},
    input::replay::{Base, Divergent, Line, Report, Rerun, empty_db, matching::differences},
    keyspace::mvcc::{self, KeySpace, Record, View},
    keyspace::schema::{MetaRecords, RecordKey, Revision, Store, bucket, meta},
    keyspace::snapshot::Image,
};

/// Why a db could not be compared with its log.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AgainstError {
    /// The log could not be opened or applied.
    #[error(transparent)]
    Open(#[from] member::Error),
    /// A page or record is damaged.
    #[error(transparent)]
    KeySpace(#[from] mvcc::Error),
}

/// What the comparison of a db with its log shows.
#[derive(Debug)]
pub struct Against {
    /// Whether everything was compared. If the log lacks its beginning, only the newest records are.
    pub is_whole: bool,
    /// The differences.
    pub findings: Vec<Finding>,
    /// The ways to read the files that give a right state, if the comparison shows that.
    pub ways: Option<Vec<Way>>,
}

/// Compares the state in `opened` with its log. Returns `None` if the log cannot be applied to the db, or the db is damaged.
/// A damaged log only gives a result if its intact beginning shows a changed value.
///
/// A check of the pages does not detect a changed value, but the log shows what was written. If the db has other revisions
/// than a log with all entries since the first gives it, the files do not show which is right. It is a note if a
/// replay shows that a request explains it which servers apply differently.
///
/// # Errors
/// If the log cannot be opened again, or a page is damaged.
pub fn against_log(
    opened: &Opened,
    options: &member::Options,
    progress: &dyn Progress,
) -> Result<Option<Against>, AgainstError> {
    let own = |report: &&Report| report.base == Base::Db && report.consistent_index > 0;
    let report = opened.report().filter(own);
    let is_sound = opened.db_state() == Some(DbState::Sound);
    let (Some(report), Some(wal), true) = (report, opened.wal(), is_sound) else { return Ok(None) };
    // Nothing shows which of its entries the server skipped.
    if wal.began_beside_db {
        return Ok(None);
    }
    if report.broken.is_some() {
        return before_damage(opened, options, progress);
    }
    let against = if wal.is_complete() {
        whole(opened, report, options, progress)?
    } else {
        rest(opened, report)?
    };
    if let Some(against) = &against {
        let comparison =
            if against.is_whole { WalComparison::Whole } else { WalComparison::Newest };
        opened.wal_comparison.get_or_init(|| comparison);
    }
    Ok(against)
}

fn before_damage(
    opened: &Opened,
    options: &member::Options,
    progress: &dyn Progress,
) -> Result<Option<Against>, AgainstError> {
    let changed = damaged_log::changed_records(opened, options, progress)?;
    let count = changed.len() as u64;
    let first =
        Vec::from_iter(changed.iter().take(NAMED).map(|it| name(&it.key, it.at.revision.main)));
    let message = format!(
        "{} from the intact beginning of the WAL: {}",
        counted(count, "record in the db differs", "records in the db differ"),
        first_of(count, &first)
    );
    let findings = vec![Finding::damage(Code::WriteNotInDb, Place::File, message)];
    Ok((count > 0).then_some(Against { is_whole: false, findings, ways: None }))
}

/// Compares the newest records with the entries since the beginning of the log, or since a forced start.
fn rest(opened: &Opened, report: &Report) -> Result<Option<Against>, AgainstError> {
    let (Some(files), Ok(db)) = (opened.raft_files(), opened.database()) else { return Ok(None) };
    let mut log = Cow::Borrowed(files.as_log());
    if let Some(forced) = log.overridden_by_force(report.target.alone) {
        let skipped = log.last_overridden(report.target.alone);
        log.to_mut().entries.drain(..forced);
        log.to_mut().entries.retain(|logged| Some(logged.entry.index) > skipped);
    }
    let findings = differences::against_rest(
        &Store::new(db),
        &log,
        (report.applied_to(), knows_leases(report)),
    )?;
    Ok(Some(Against { is_whole: false, findings, ways: None }))
}

/// Compares the state in `opened` with the one that its log produces alone.
fn whole(
    opened: &Opened,
    report: &Report,
    options: &member::Options,
    progress: &dyn Progress,
) -> Result<Option<Against>, AgainstError> {
    let made = opened.log_alone(report.applied_to(), options, progress)?;
    let compared = both(opened, &made, progress);
    made.check()?;
    let mut compared = compared?;
    if let Some(against) = compared.as_mut().filter(|it| !it.findings.is_empty()) {
        if has_overridden_entries(opened, report, progress)? {
            return rest(opened, report);
        }
        confirm_notes(against, opened, report, progress)?;
    }
    let has_more = revision(opened) > revision(&made)
        || compared.as_ref().and_then(|it| it.ways.as_ref()).is_some_and(|ways| ways.len() > 1);
    let is_forced = || {
        opened
            .raft_files()
            .and_then(|it| it.as_log().overridden_by_force(report.target.alone))
            .is_some()
    };
    if has_more && is_forced() { rest(opened, report) } else { Ok(compared) }
}

/// etcd 3.4 stores a lease without the index of its entry, so its db may have those of entries that are left out.
fn knows_leases(report: &Report) -> bool {
    report.line > Line::V3_4 || report.is_at_end()
}

/// Whether some server gets the state in `opened` from `entries` alone.
fn is_result_of(
    entries: &[EntryRef<'_>],
    opened: &Opened,
    report: &Report,
    progress: &dyn Progress,
) -> Result<bool, AgainstError> {
    let (Some(files), Ok(db)) = (opened.raft_files(), opened.database()) else { return Ok(false) };
    let empty = empty_db().map_err(member::Error::from)?;
    let base =
        &Store::new(Image::of_member(&empty).db(Limits::default()).map_err(mvcc::Error::from)?);
    let rerun = Rerun {
        base,
        restored_at: None,
        entries,
        log: files.as_log(),
        line: report.line,
        with_values: true,
    };
    let newer = Newer {
        store: &Store::new(db),
        stored_to: report.revision_before,
        stored_index: report.consistent_index,
        knows_leases: knows_leases(report),
    };
    Ok(matches!(if_applied(Mismatch::of(rerun, &newer, progress))?, Some(None)))
}

fn applied_entries<'o>(opened: &'o Opened, report: &Report) -> Vec<EntryRef<'o>> {
    let entries = opened.raft_files().map(|files| files.as_log().unbroken_to(report.applied_to()));
    entries.into_iter().flatten().map(|logged| logged.entry).collect()
}

/// Whether the db differs from its log only because it had applied entries before a forced start overrode them.
fn has_overridden_entries(
    opened: &Opened,
    report: &Report,
    progress: &dyn Progress,
) -> Result<bool, AgainstError> {
    /// Each number of applied entries takes a replay.
    const TRIED: usize = 8;
    let Some(log) = opened.raft_files().map(|files| files.as_log()) else { return Ok(false) };
    let forced = log
        .overridden_by_force(report.target.alone)
        .and_then(|at| log.entries.split_at_checked(at));
    let Some((written, [first, ..])) = forced else { return Ok(false) };
    let from = first.entry.index;
    let kept = written.iter().rposition(|it| it.entry.index <= from).unwrap_or_default();
    let overridden = Vec::from_iter(written.iter().skip(kept).map(|it| it.entry));
    let entries = applied_entries(opened, report);
    for last in overridden.iter().rev().take(TRIED).map(|entry| entry.index) {
        let before = entries.iter().take_while(|it| it.index < from);
        let applied = before.chain(overridden.iter().take_while(|it| it.index <= last));
        let all = Vec::from_iter(
            applied.chain(entries.iter().skip_while(|it| it.index <= last)).copied(),
        );
        if is_result_of(&all, opened, report, progress)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// A difference that the rules of another server might explain only stays a note if a replay shows that they do.
fn confirm_notes(
    against: &mut Against,
    opened: &Opened,
    report: &Report,
    progress: &dyn Progress,
) -> Result<(), AgainstError> {
    let is_note = |it: &Finding| it.severity == Severity::Note;
    if against.findings.iter().any(is_note)
        && !is_result_of(&applied_entries(opened, report), opened, report, progress)?
    {
        let message = "the db differs from the data rebuilt from its WAL. Some WAL entries can have more than one valid result, but replaying the WAL does not confirm that those entries explain the difference";
        against.findings.retain(|it| !is_note(it));
        against.findings.push(Finding::damage(Code::LogDiffers, Place::File, message));
        against.ways = Some(vec![Way::Plain, Way::FromWal]);
    }
    Ok(())
}

fn revision(opened: &Opened) -> Option<i64> {
    opened.known_revisions().map(|(revision, _)| revision)
}

fn both(
    opened: &Opened,
    made: &Opened,
    progress: &dyn Progress,
) -> Result<Option<Against>, AgainstError> {
    let (Some(replayed), Ok(ours), Ok(theirs)) =
        (made.report(), opened.database(), made.database())
    else {
        return Ok(None);
    };
    let (ours, theirs) = (Store::new(ours), Store::new(theirs));
    let found = keys(&ours, &theirs, progress)?;
    // One request more or less shifts the revisions. It cannot change a value alone.
    let is_shift =
        |it: &Finding| it.code != Code::ValueChanged || revision(opened) != revision(made);
    let by_restart = |finding: Finding, from| {
        undecided(replayed, from).filter(|_| is_shift(&finding)).unwrap_or(finding)
    };
    let found = found.map(|found| {
        found
            .explained(&replayed.divergent)
            .unwrap_or_else(|| by_restart(found.finding, found.from))
    });
    let mut findings: Vec<Finding> = found.into_iter().collect();
    let is_end = opened.report().is_some_and(Report::is_at_end);
    if is_end
        && findings.is_empty()
        && replayed.divergent.is_empty()
        && replayed.undecided.is_none()
    {
        findings.extend(raised_mark(&ours, &theirs).map_err(mvcc::Error::from)?);
    }
    let records = records::against_log(&ours, &theirs, &replayed.resalted);
    for finding in records.map_err(mvcc::Error::from)? {
        // Who may revoke a lease depends on its keys.
        let is_lease = matches!(finding.place, Place::Record { bucket: bucket::LEASE, .. });
        let follows_keys = is_lease && finding.code == Code::LogDiffers;
        let found = Found { from: None, finding };
        let explained = found.explained(&replayed.divergent).filter(|_| follows_keys);
        findings.push(explained.unwrap_or_else(|| by_restart(found.finding, None)));
    }
    findings.dedup();
    let damage = findings.iter().filter(|finding| finding.severity == Severity::Damage);
    let codes: Vec<Code> = damage.map(|finding| finding.code).collect();
    let ways = match codes.as_slice() {
        [] => None,
        // The files do not show which of the two is right.
        codes if codes.iter().all(|code| *code == Code::LogDiffers) => {
            Some(vec![Way::Plain, Way::FromWal])
        }
        _ => Some(vec![Way::FromWal]),
    };
    Ok(Some(Against { is_whole: true, findings, ways }))
}

/// Finds a pending compaction that no entry of the whole log asked for. A server would delete that history when it starts. A
/// finished one may come from a program that compacted the db.
fn raised_mark(ours: &Store<'_>, theirs: &Store<'_>) -> Result<Option<Finding>, bolt::Error> {
    let ((ours, _), (theirs, _)) = (MetaRecords::read(ours)?, MetaRecords::read(theirs)?);
    let mark = ours.compact_revision();
    Ok((ours.compaction_pending() && mark > theirs.compact_revision()).then(|| {
        let message = format!(
            "the db is marked as compacted to revision {mark}, but no entry of its WAL requested that compaction"
        );
        let place = Place::Record { bucket: bucket::META, key: meta::SCHEDULED_COMPACT.into() };
        Finding::damage(Code::ValueChanged, place, message)
    }))
}

/// A difference between the key spaces.
struct Found {
    /// The first revision that differs, or `None` if that is compacted.
    from: Option<i64>,
    finding: Finding,
}

impl Found {
    /// The finding to use instead if one of these transactions explains the difference.
    fn explained(&self, divergent: &[Divergent]) -> Option<Finding> {
        let before = |one: &&Divergent| self.from.is_none_or(|from| one.revision < from);
        let first = divergent.iter().find(before)?;
        let message = format!(
            "the db differs from the data rebuilt from its WAL because entry {} is a transaction whose result can vary between members in etcd 3.6 or earlier. etcd serves the data in the db",
            first.index
        );
        Some(Finding::note(Code::LogDiffers, Place::File, message))
    }
}

/// The finding for a difference `from` a revision on, if a restart or an upgrade of the member can have caused it.
fn undecided(replayed: &Report, from: Option<i64>) -> Option<Finding> {
    let first = replayed.undecided.filter(|it| from.is_none_or(|from| it.revision < from))?;
    let message = format!(
        "the db differs from the data rebuilt from its WAL, because etcd applies entry {} differently before and after a restart of this member. etcd serves the data in the db",
        first.index
    );
    Some(Finding::note(Code::LogDiffers, Place::File, message))
}

/// Compares the key space in `ours` with the key space that the log produces.
fn keys(
    ours: &Store<'_>,
    theirs: &Store<'_>,
    progress: &dyn Progress,
) -> Result<Option<Found>, mvcc::Error> {
    let (ours, theirs) = (KeySpace::open(ours)?, KeySpace::open(theirs)?);
    let (newest_ours, newest_theirs) = (ours.current_revision(), theirs.current_revision());
    let marks = [ours.compact_revision().max(0), theirs.compact_revision().max(0)];
    let mark = marks[0].max(marks[1]);
    // Nothing that both had at the same revision is left.
    let is_apart = mark > newest_ours.min(newest_theirs);
    let difference = if is_apart { None } else { compare(&ours, &theirs, progress)? };
    let Some(difference) = difference else {
        let moved = moved_record(&ours, &theirs, marks[0].min(marks[1]))?;
        let moved = moved.map(|finding| Found { from: None, finding });
        return Ok(newest(newest_ours, newest_theirs).or(moved));
    };
    let from = difference.first_revision;
    let found = |finding: Finding| Ok(Some(Found { from, finding }));
    let to = difference.compared_to;
    // After the same compaction, both also have the same records from before it, unless one was interrupted.
    let all = if marks[0] == marks[1] { changed(&ours, &theirs, 0, to)? } else { None };
    if let Some(changed) = all.filter(|changed| changed.count > 0) {
        return found(changed.finding());
    }
    let since = changed(&ours, &theirs, mark.saturating_add(1), to)?;
    let at = Some(difference.keys_at);
    let (ours, theirs) = (View::at(&ours, at, progress)?, View::at(&theirs, at, progress)?);
    let (mut values_only, mut named) = (since.is_some(), Vec::new());
    for key in &difference.keys {
        let (one, other) = (ours.get(key)?, theirs.get(key)?);
        let found = [&one, &other].into_iter().flatten();
        // The comparison of the records since the compaction covers this key.
        let is_covered = found.clone().any(|record| record.kv.mod_revision > mark);
        let revision = found.map(|record| record.kv.mod_revision).max().unwrap_or_default();
        named.push(name(key, revision));
        values_only &= is_covered
            || one.zip(other).is_some_and(|(one, other)| is_same_but_value(&one.kv, &other.kv));
    }
    found(match since.filter(|_| values_only) {
        Some(since) if since.count >= difference.count => since.finding(),
        Some(_) => Changed { count: difference.count, first: named }.finding(),
        None => {
            let message = format!(
                "the db differs from the data rebuilt from its WAL. The differences start at revision {} and affect {}: {}",
                difference.first_revision.unwrap_or(to),
                counted(difference.count, "key", "keys"),
                first_of(difference.count, &named)
            );
            Finding::damage(Code::LogDiffers, Place::File, message)
        }
    })
}

/// Finds a record up to the compacted revision `mark` that is stored under another revision than the log gave it. No key differs
/// then, but HashKV can.
fn moved_record(
    ours: &KeySpace<'_>,
    theirs: &KeySpace<'_>,
    mark: i64,
) -> Result<Option<Finding>, mvcc::Error> {
    let (Some(ours), Some(theirs)) = (ours.bucket(), theirs.bucket()) else { return Ok(None) };
    let (mut ours, mut theirs) = (ours.items(), theirs.items());
    let (mut stored, mut logged) = (ours.next().transpose()?, theirs.next().transpose()?);
    while let (Some(one), Some(other)) = (&stored, &logged) {
        let Record { key, kv } = Record::decode(other)?;
        if key.revision.main > mark {
            break;
        }
        // The value of a put has its revision. All deletions of a key have the same value.
        let order = one.key.cmp(other.key);
        if order.is_ne() && one.value == other.value && kv.version > 0 {
            let changed = Changed { count: 1, first: vec![name(kv.key, key.revision.main)] };
            let place = Place::Record { bucket: bucket::KEY, key: one.key.to_vec() };
            return Ok(Some(Finding { place, ..changed.finding() }));
        }
        // A compaction need not have removed the same records from both.
        if order.is_le() {
            stored = ours.next().transpose()?;
        }
        if order.is_ge() {
            logged = theirs.next().transpose()?;
        }
    }
    Ok(None)
}

/// Compares the newest revision in the db with the newest one that the log wrote.
fn newest(db: i64, log: i64) -> Option<Found> {
    let (first, last) = (db.min(log).saturating_add(1), db.max(log));
    let revisions = counted(db.abs_diff(log), "revision", "revisions");
    let finding = match db.cmp(&log) {
        Ordering::Equal => return None,
        Ordering::Less => {
            let message = format!(
                "the db is missing the last {revisions} recorded in its WAL ({first} to {last}). The WAL is complete back to entry 1"
            );
            Finding::damage(Code::RevisionsLost, Place::File, message)
        }
        Ordering::Greater => {
            let message =
                format!("the db contains {revisions} not recorded in its WAL ({first} to {last})");
            Finding::damage(Code::LogDiffers, Place::File, message)
        }
    };
    Some(Found { from: Some(first), finding })
}

/// Maximum number of records to list.
const NAMED: usize = 20;

/// Records that have the revision that the log gave them, but not the contents.
#[derive(Default)]
struct Changed {
    count: u64,
    /// The first ones.
    first: Vec<String>,
}

impl Changed {
    fn finding(self) -> Finding {
        let message = format!(
            "{} from the WAL: {}. The WAL is complete back to entry 1",
            counted(self.count, "record in the db differs", "records in the db differ"),
            first_of(self.count, &self.first)
        );
        Finding::damage(Code::ValueChanged, Place::File, message)
    }
}

fn name(key: &[u8], revision: i64) -> String {
    format!("{} at revision {revision}", key.escape_ascii())
}

/// The records with revisions `from` to `to` that differ. Returns `None` if these are not the same revisions in both. Then
/// the server did not do what the replay did.
fn changed(
    ours: &KeySpace<'_>,
    theirs: &KeySpace<'_>,
    from: i64,
    to: i64,
) -> Result<Option<Changed>, mvcc::Error> {
    let start = Revision { main: from, sub: 0 }.encode();
    let is_in = |item: &Item<'_>| {
        item.key >= start.as_slice()
            && RecordKey::parse(item.key).is_ok_and(|key| key.revision.main <= to)
    };
    let within = |space| {
        let items = KeySpace::bucket(space).map(Bucket::items).into_iter().flatten();
        items.filter(move |item| item.as_ref().map_or(true, is_in))
    };
    let (mut ours, mut theirs) = (within(ours), within(theirs));
    let mut changed = Changed::default();
    loop {
        let (one, other) = match (ours.next().transpose()?, theirs.next().transpose()?) {
            (None, None) => return Ok(Some(changed)),
            (Some(one), Some(other)) if one.key == other.key => (one, other),
            _ => return Ok(None),
        };
        if one.value == other.value {
            continue;
        }
        changed.count += 1;
        if changed.first.len() < NAMED {
            let revision = RecordKey::parse(other.key).map_or(0, |key| key.revision.main);
            // Name the key that the log wrote.
            let key = KeyValueRef::decode(other.value).map_or(&[][..], |record| record.key);
            changed.first.push(name(key, revision));
        }
    }
}
