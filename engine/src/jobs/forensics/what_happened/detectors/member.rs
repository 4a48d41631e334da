//! Finds what happened to the members: the bootstrap, restores, restarts, elections, versions,
//! changes of the membership, and compactions.

use std::{collections::BTreeMap, time::Duration};

use super::super::{
    EventKind, MembershipChange,
    candidate::Candidate,
    entries::{Content, Entry},
    history::{History, Position},
};
use crate::{
    base::time::Time,
    input::{
        clock::{Bound, Bounds, Source},
        timelines::Restore,
    },
};

/// From this many restarts or elections on, a run of them stands out.
const MIN_RUN: usize = 3;
const MAX_TIME_BETWEEN_RESTARTS: Duration = Duration::from_mins(15);
/// Elections and changes of the membership belong together if no more writes lie between them.
const MAX_GAP: u64 = 300;
/// The cluster version until all members have reported theirs.
const INITIAL_VERSION: &str = "3.0.0";

pub(super) fn find(history: &History<'_>, entries: &[Entry], bumps: &[i64]) -> Vec<Candidate> {
    let has_first_entry = history.input.wal().is_some_and(|wal| wal.first_index == Some(1));
    let mut candidates = restores(history, bumps);
    if let Some(first) = entries.first().filter(|_| history.begins_with_bootstrap()) {
        let bootstrap = Candidate::of_entries(EventKind::Bootstrap, 10, &[first]);
        candidates.push(bootstrap.standing_out_if(false));
    }
    let starts = starts(entries);
    candidates.extend(restarts(entries, &starts, has_first_entry));
    candidates.extend(elections(entries, &starts));
    candidates.extend(versions(entries, has_first_entry));
    candidates.extend(membership(entries));
    candidates.extend(compactions(entries));
    candidates
}

fn restores(history: &History<'_>, bumps: &[i64]) -> Vec<Candidate> {
    let History { input, space, .. } = history;
    let restores = match input.is_continuous_archive() {
        true => Vec::from_iter(bumps.iter().map(|bump| Restore {
            first_start: None,
            bumped_to: Some(*bump),
            min_start_revision: *bump,
        })),
        // Lost records look like the revisions that a restore has skipped.
        false => Vec::from_iter(input.restore().ok().flatten().filter(|restore| {
            restore.first_start.is_some() || restore.bumped_to.is_some() || !input.has_holes()
        })),
    };
    let candidate = |restore: Restore| {
        let not_after = restore.first_start.map(|time| Bound { time, source: Source::Server });
        let written = Bounds { not_before: None, not_after };
        let position =
            Position { reached: restore.min_start_revision, written, ..Position::default() };
        // Otherwise it only shows where the cluster comes from.
        let is_in_history = input.wal().is_some_and(|wal| wal.restored.is_some())
            || restore.bumped_to.is_some_and(|bump| bump >= space.compact_revision());
        let candidate = Candidate::new(EventKind::Restore { restore }, 250);
        Candidate { span: Some((position, position)), ..candidate.standing_out_if(is_in_history) }
    };
    restores.into_iter().map(candidate).collect()
}

/// Returns the first entry of each server process, with the time of its start.
fn starts(entries: &[Entry]) -> Vec<(&Entry, Time)> {
    let mut last_starts = BTreeMap::new();
    let start = |entry| {
        let &Entry { content: Content::Start { ref member, time }, .. } = entry else {
            return None;
        };
        (last_starts.insert(member.id, time) != Some(time)).then_some((entry, time))
    };
    entries.iter().filter_map(start).collect()
}

fn restarts(entries: &[Entry], starts: &[(&Entry, Time)], has_first_entry: bool) -> Vec<Candidate> {
    let mut by_member = BTreeMap::new();
    for start in starts {
        if let Content::Start { member, .. } = &start.0.content {
            by_member.entry(member.id).or_insert((member, Vec::new())).1.push(*start);
        }
    }

    let mut candidates = Vec::new();
    for (id, (member, starts)) in by_member {
        let has_joined = entries.iter().any(|entry| {
            use MembershipChange::{Added, AddedAsLearner};
            matches!(&entry.content, Content::Membership(Added(it) | AddedAsLearner(it)) if it.id == id)
        });
        let restarts = starts.get(usize::from(has_first_entry || has_joined)..).unwrap_or_default();
        for run in restarts.chunk_by(|a, b| b.1.since(a.1) <= MAX_TIME_BETWEEN_RESTARTS) {
            let kind = EventKind::Restarts { member: member.clone(), count: run.len() as u64 };
            let entries = Vec::from_iter(run.iter().map(|(entry, _)| *entry));
            let mut candidate =
                Candidate::of_entries(kind, 60 + run.len().min(40) as u32, &entries);
            // The entry of a start can be much later than the start itself.
            if let Some(((first, last), (start, end))) =
                candidate.span.as_mut().zip(run.first().zip(run.last()))
            {
                let bound = |time| Some(Bound { time, source: Source::Server });
                first.written.not_before = bound(start.1);
                last.written.not_after = bound(end.1.plus(Duration::from_millis(1)));
            }

            candidates.push(candidate.standing_out_if(run.len() >= MIN_RUN));
        }
    }
    candidates
}

/// Each start may cause an election, so only the further ones make a run stand out.
fn elections(entries: &[Entry], starts: &[(&Entry, Time)]) -> Vec<Candidate> {
    let mut elections =
        Vec::from_iter(entries.iter().filter(|it| matches!(it.content, Content::Election)));
    elections.dedup_by_key(|entry| entry.term);
    // A new cluster needs a first leader.
    elections.retain(|entry| entry.request > 0 || !entry.is_setup);
    let candidate = |run: &[&Entry]| {
        let (first_term, last_term) = (run.first()?.term, run.last()?.term);
        let during =
            starts.iter().filter(|(start, _)| (first_term..=last_term).contains(&start.term));
        let unexplained = run.len().saturating_sub(during.count());
        let kind = EventKind::Elections { count: run.len() as u64, first_term, last_term };
        let candidate = Candidate::of_entries(kind, 50 + run.len().min(40) as u32, run);
        (unexplained > 0).then(|| candidate.standing_out_if(unexplained >= MIN_RUN))
    };
    elections.chunk_by(|a, b| b.request - a.request <= MAX_GAP).filter_map(candidate).collect()
}

fn versions(entries: &[Entry], has_first_entry: bool) -> Vec<Candidate> {
    let (mut candidates, mut current) = (Vec::new(), None::<&String>);
    for entry in entries {
        let Content::Version(version) = &entry.content else { continue };
        let from = current.replace(version).filter(|from| *from != INITIAL_VERSION);
        let is_first = from.is_none() && (has_first_entry || entry.is_setup);
        if from != Some(version) && version != INITIAL_VERSION && !is_first {
            let kind = EventKind::Version { from: from.cloned(), to: version.clone() };
            candidates.push(Candidate::of_entries(kind, 100, &[entry]));
        }
    }
    candidates
}

fn membership(entries: &[Entry]) -> Vec<Candidate> {
    let change_of = |entry: &Entry| match &entry.content {
        Content::Membership(change) => Some(change.clone()),
        _ => None,
    };
    let is_setup = |entry: &Entry| {
        use MembershipChange::{Added, AddedAsLearner, Promoted};
        entry.is_setup
            && matches!(change_of(entry), Some(Added(_) | AddedAsLearner(_) | Promoted(_)))
    };
    let changes = Vec::from_iter(entries.iter().filter(|entry| change_of(entry).is_some()));
    let runs =
        changes.chunk_by(|a, b| b.request - a.request <= MAX_GAP && is_setup(a) == is_setup(b));
    let candidate = |run: &[&Entry]| {
        let steps = run.iter().filter_map(|entry| change_of(entry)).collect();
        Candidate::of_entries(EventKind::Membership { steps }, 140, run)
            .standing_out_if(!run.iter().all(|entry| is_setup(entry)))
    };
    runs.map(candidate).collect()
}

fn compactions(entries: &[Entry]) -> Option<Candidate> {
    let compactions =
        Vec::from_iter(entries.iter().filter(|it| matches!(it.content, Content::Compaction(_))));
    let Content::Compaction(compacted_to) = compactions.last()?.content else { return None };
    let kind = EventKind::Compactions { count: compactions.len() as u64, compacted_to };
    Some(Candidate::of_entries(kind, 20, &compactions).standing_out_if(false))
}
