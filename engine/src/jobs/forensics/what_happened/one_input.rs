//! Finds the events of one input.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use super::{
    Covered, Details, Event, EventKind, Keys, Member, Options, Scope, Span, WalEnd,
    candidate::{Candidate, distinct},
    damage::{AffectedKeys, damage_beside_db, damage_of},
    detectors,
    entries::{Content, Entry, MemberNames, read_entries},
    file_times::FileTimes,
    groups::{GroupName, Groups},
    history::{Change, History, Position},
    records::keys_differing_from_wal,
    tally::{self, Counted},
};
use crate::{
    base::{
        finding::{Code, Finding},
        ids::MemberId,
        progress::Progress,
        time::Time,
    },
    error::Error,
    formats::{pb::etcdserverpb::AlarmType, wal::LogEnd},
    input::{
        clock::{Bounds, Clock},
        member::{self, WalFacts, WantedChanges},
        wal_changes::{GapCause, HistoryGap, WalChanges},
    },
    jobs::{Answered, Input, StateRead, ask, reading::past::WalHistory},
    keyspace::mvcc::KeyName,
};

/// What one input shows.
pub(super) struct Examined {
    pub covered: Covered,
    pub events: Vec<Event>,
    /// The last revision before its history.
    pub revision_before: i64,
    /// Number of keys in each group at its end, unless the input may lack keys.
    pub key_counts: Option<BTreeMap<Keys, u64>>,
}

/// What the passes over an opened input have found.
struct Found {
    candidates: Vec<(Candidate, Option<Counted>)>,
    scope: Scope,
    span: Span,
    first_written: Bounds,
    last_written: Bounds,
    wal_end: Option<WalEnd>,
    wal_modified: Option<Time>,
    owner: Option<Member>,
    affected_keys: (u64, Vec<KeyName>),
    file_damage: Vec<Finding>,
    /// The coverage omits these gaps of the WAL if the db still has their changes.
    received_snapshots: Vec<HistoryGap>,
    revision_before: i64,
    revision: Option<i64>,
    is_only_setup: bool,
    key_counts: Option<BTreeMap<Keys, u64>>,
}

pub(super) fn examine(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Examined, Error> {
    let wanted = WantedChanges { since: options.since, ..WantedChanges::default() };
    let reading = member::Options { salvage: true, ..options.reading.accepting_loss() };
    let reading = reading.with_changes(wanted).searching_wal_history_if(true);
    let reading = reading.with_job(|job| job.compares_records_itself = true);
    let Answered { answer: found, mut state, .. } =
        ask(path, &reading, progress, |input| find(input, &reading, progress))?;
    state.count(found.file_damage);

    let Found { mut candidates, mut scope, span, mut wal_end, wal_modified, revision, .. } = found;
    let gaps = state.coverage.iter().flat_map(|coverage| &coverage.gaps);
    let is_new = |gap: &&HistoryGap| {
        !gaps.clone().any(|it| (it.cause, it.last_entry) == (gap.cause, gap.last_entry))
    };
    for gap in gaps.clone().chain(found.received_snapshots.iter().filter(is_new)) {
        if gap.cause == GapCause::LeaderSnapshot {
            candidates.push((received_snapshot(gap, found.owner.clone()), None));
        }
        if matches!(gap.cause, GapCause::LeaderSnapshot | GapCause::LostEntries) {
            scope = if scope == Scope::WholeWal { Scope::PartOfWal } else { scope };
        }
        if gap.cause == GapCause::LostEntries && gap.last_entry.is_none() {
            wal_end = wal_end.and(Some(WalEnd::Damaged));
        }
    }
    let damage = damage_of(&state, found.affected_keys);
    candidates.extend(damage.map(|kind| (Candidate::new(kind, 400), None)));

    let (first_written, last_written, path) =
        (found.first_written, found.last_written, path.to_owned());
    let covered = Covered {
        path,
        member: found.owner,
        revision,
        is_only_setup: found.is_only_setup,
        scope,
        span,
        first_written,
        last_written,
        wal_end,
        wal_modified,
        state,
    };
    let events = candidates.into_iter().filter_map(|(it, counted)| event(it, counted, &covered));
    let (revision_before, key_counts) = (found.revision_before, found.key_counts);
    Ok(Examined { events: events.collect(), covered, revision_before, key_counts })
}

/// Describes an input that cannot be read for the reason `finding`.
pub(super) fn unreadable(path: &Path, finding: String) -> Examined {
    let covered = Covered {
        path: path.to_owned(),
        member: None,
        revision: None,
        is_only_setup: false,
        scope: Scope::Unreadable,
        span: Span::default(),
        first_written: Bounds::default(),
        last_written: Bounds::default(),
        wal_end: None,
        wal_modified: None,
        state: StateRead::of_path(path.to_owned()),
    };
    let kind = EventKind::Damage { finding, affected_keys: 0, keys: Vec::new() };
    let events = Vec::from_iter(event(Candidate::new(kind, 400), None, &covered));
    Examined { covered, events, revision_before: 0, key_counts: None }
}

fn find(input: &Input, reading: &member::Options, progress: &dyn Progress) -> Result<Found, Error> {
    let space = input.key_space(progress)?;
    let wal = WalChanges::read_and_cache_extent(input, progress)?;
    let differing_keys = match input.wal().is_some_and(WalFacts::can_rebuild_db) {
        true if !input.is_salvaged() => keys_differing_from_wal(&space, &wal, progress)?,
        _ => BTreeSet::new(),
    };
    let file_times = FileTimes::of(input, &wal);
    let mut entries = read_entries(input, &wal, &file_times, progress)?;
    let past = WalHistory::of_requests(&wal, input, &space, &|_| true, progress)?;
    let wal_ends = ends_of_wal(input, &wal, &file_times);
    drop(wal);
    let clock = Clock::read(input, progress)?;
    let history = History {
        input,
        space: &space,
        clock: &clock,
        past: &past,
        file_times: &file_times,
        progress,
    };

    let is_new_cluster =
        history.begins_with_bootstrap() || space.compact_revision() <= 0 && !input.is_wal_only();
    let mut groups = Groups::new(is_new_cluster);
    let mut detectors = detectors::of_keys();
    let mut affected_keys = AffectedKeys::new(input, space.compact_revision());
    let (mut waiting, mut ends) = (entries.iter_mut().peekable(), None);
    let bumps = history.each_change(&mut |change| {
        while let Some(entry) = waiting.next_if(|entry| precedes(entry, change)) {
            place(entry, &groups);
        }
        if !change.is_baseline {
            ends = Some((ends.map_or(*change, |(first, _)| first), *change));
        }
        affected_keys.add(change);
        let observed = groups.add(change);
        detectors.iter_mut().for_each(|detector| detector.add(&history, &observed));
    })?;
    waiting.for_each(|entry| place(entry, &groups));

    let mut candidates = detectors::find_others(&history, &entries, &groups, &bumps);
    candidates.extend(detectors.iter_mut().flat_map(|detector| detector.finish(&groups)));
    let candidates = distinct(candidates);
    let counted = tally::count(&history, &candidates)?;

    let ends = ends.map(|(first, last)| (history.position_of(&first), history.position_of(&last)));
    let (first, last) = joined(ends, wal_ends);
    let (first_written, last_written) = (first.written, last.written);
    let revision = space.current_revision();
    let owner = input.wal().and_then(|wal| wal.metadata).map(|it| MemberId(it.node_id()));
    // Rebuilding the db takes much memory, so that only serves to judge a record that differs.
    let reading = reading.with_job(|job| job.compares_records_itself = differing_keys.is_empty());
    let file_damage = damage_beside_db(input, &reading, progress)?;
    if file_damage.iter().any(|finding| finding.code == Code::ValueChanged) {
        affected_keys.extend(&differing_keys);
    }
    let extent = WalChanges::extent_of(input, progress)?;
    let gaps = extent.iter().flat_map(|extent| &extent.gaps);
    Ok(Found {
        received_snapshots: gaps
            .filter(|gap| gap.cause == GapCause::LeaderSnapshot)
            .copied()
            .collect(),
        candidates: candidates.into_iter().zip(counted).collect(),
        scope: scope_of(input, space.compact_revision()),
        span: Span::between(first, last),
        wal_end: input.wal().and_then(|wal| wal.end.as_ref()).map(|end| match end {
            LogEnd::Clean(_) => WalEnd::Intact,
            LogEnd::Torn(_) => WalEnd::Torn,
            LogEnd::Damaged(..) => WalEnd::Damaged,
        }),
        wal_modified: file_times.last_segment_modified,
        owner: owner.map(|id| MemberNames::of(input).member(id)),
        affected_keys: affected_keys.finish(),
        file_damage,
        first_written,
        last_written,
        revision_before: ends.map_or(revision, |(first, _)| first.reached.saturating_sub(1)),
        revision: (!input.is_wal_only()).then_some(revision),
        is_only_setup: groups.is_setup() && groups.requests > 0,
        key_counts: key_counts(input, &groups),
    })
}

fn precedes(entry: &Entry, change: &Change<'_>) -> bool {
    match entry.position.index.zip(change.index) {
        Some((own, other)) => own < other,
        // A change without an entry is older than the WAL, unless there is no WAL.
        None => entry.position.index.is_none() && entry.position.reached < change.reached,
    }
}

/// Gives `entry` its place among the changes, of which `groups` has seen those before it.
fn place(entry: &mut Entry, groups: &Groups<'_>) {
    (entry.request, entry.is_setup) = (groups.requests, groups.is_setup());
    if let Content::Alarm { alarm: AlarmType::Nospace, is_raised: true, largest, .. } =
        &mut entry.content
    {
        *largest = groups.with_most_bytes();
    }
}

fn scope_of(input: &Input, compact_revision: i64) -> Scope {
    match input.wal().filter(|wal| wal.first_index.is_some()) {
        _ if input.is_continuous_archive() => Scope::Archive,
        Some(wal) if wal.begins_at_first => Scope::WholeWal,
        Some(_) => Scope::PartOfWal,
        None if compact_revision > 0 => Scope::CompactedDb,
        None => Scope::WholeDb,
    }
}

/// The first and the last position of a part of the history.
type Ends = Option<(Position, Position)>;

fn ends_of_wal(input: &Input, wal: &WalChanges<'_>, file_times: &FileTimes) -> Ends {
    let position = |index: u64| {
        let written = file_times.narrow(Some(index), wal.write_time_bounds(index));
        Position { index: Some(index), written, ..Position::default() }
    };
    let facts = input.wal()?;
    Some((position(facts.first_index?), position(facts.last_index?)))
}

/// Returns the ends of the `changes` and the entries of the `wal` together.
fn joined(changes: Ends, wal: Ends) -> (Position, Position) {
    let (first, last) = changes.unwrap_or_default();
    let Some((first_entry, last_entry)) = wal else { return (first, last) };
    let begins_before_wal = first.revision.is_some() && first.index.is_none();
    // The entries of the bootstrap have no times.
    let written = match first_entry.written.not_before {
        Some(_) if !begins_before_wal => first_entry.written,
        _ => first.written,
    };
    (
        Position { index: first_entry.index, written, ..first },
        Position { revision: last.revision, ..last_entry },
    )
}

fn key_counts(input: &Input, groups: &Groups<'_>) -> Option<BTreeMap<Keys, u64>> {
    // With a WAL, deletions of unknown outcome would count.
    let is_known = !input.has_holes() && input.wal().is_none_or(WalFacts::can_rebuild_db);
    let is_steady =
        |name| !matches!(name, GroupName::Objects(it) if it.is_background() || it.is_generated());
    let groups = groups.all.iter().filter(|group| is_steady(group.name));
    is_known.then(|| groups.map(|group| (group.name.keys(), group.live)).collect())
}

fn received_snapshot(gap: &HistoryGap, member: Option<Member>) -> Candidate {
    let reached = gap.first_revision.unwrap_or_default().saturating_sub(1);
    let position = |index| Position { reached, index, ..Position::default() };
    let span = Some((position(gap.first_entry), position(gap.last_entry)));
    Candidate { span, ..Candidate::new(EventKind::ReceivedSnapshot { member }, 90) }
}

/// Completes a `candidate` with its changes. Returns `None` if it consists of changes that do not
/// exist.
pub(super) fn event(
    candidate: Candidate,
    mut counted: Option<Counted>,
    covered: &Covered,
) -> Option<Event> {
    let Candidate { mut kind, stands_out, weight, span, selection, mut users, .. } = candidate;
    let span = span.or(counted.as_ref().map(|counted| (counted.first, counted.last)));
    if span.is_none() && selection.is_some() {
        return None;
    }
    if let Some(counted) = &mut counted {
        counted.changes.is_exact &= !has_gap(covered, &counted.changes.span);
        if counted.is_lease_end && matches!(kind, EventKind::Deletion { .. }) {
            kind = EventKind::LeaseEnd;
        }
        if !matches!(kind, EventKind::Access { .. } | EventKind::Alarm { .. }) {
            users.clone_from(&counted.changes.users);
        }
    }

    // What has no place in the history describes its end.
    let reached = span.map_or((i64::MAX, i64::MAX), |(first, last)| (first.reached, last.reached));
    let mut event = Event {
        kind,
        stands_out,
        path: covered.path.clone(),
        span: span.map(|(first, last)| Span::between(first, last)).unwrap_or_default(),
        users,
        changes: counted.map(|counted| counted.changes),
        outcome_unknown: candidate.is_outcome_unknown,
        details: None,
        weight,
        revisions_reached: reached,
    };
    event.details = Details::of(&event, covered);
    Some(event)
}

/// Whether the history may lack changes within `span`.
fn has_gap(covered: &Covered, span: &Span) -> bool {
    fn meet<N: Ord>(one: [Option<N>; 2], other: [Option<N>; 2]) -> Option<bool> {
        let ([first, last], [other_first, other_last]) = (one, other);
        Some(first? <= other_last? && other_first? <= last?)
    }
    let is_within = |gap: &HistoryGap| {
        let by_entries =
            meet([gap.first_entry, gap.last_entry], [span.first_entry, span.last_entry]);
        let revisions = [span.first_revision, span.last_revision];
        by_entries.or(meet([gap.first_revision, gap.last_revision], revisions)).unwrap_or_default()
    };
    let state = &covered.state;
    state.coverage.iter().flat_map(|coverage| &coverage.gaps).any(is_within)
        || state
            .counted_findings()
            .any(|it| matches!(it.code, Code::ArchiveGap | Code::ArchiveLost))
}
