//! Runs the job: examines each input, compares the inputs, and lists each event once.

use std::{
    cmp::Reverse,
    mem::discriminant,
    path::{Path, PathBuf},
};

use super::{
    Answer, Event, EventKind, Options,
    backups::{Listed, events_between},
    candidate::Candidate,
    history::Position,
    one_input::{Examined, event, examine, unreadable},
};
use crate::{
    base::{
        finding::{Code, Integrity},
        os::SystemFault,
        progress::Progress,
    },
    error::Error,
    jobs::{PlainWords, doctor::doctor, refuse_moment},
    recovery::diagnose::cluster,
};

/// Lists the events in the history of `paths`, which are data dirs, backups, directories of backups
/// or continuous archives. It reads all of each WAL, and what is left of a damaged db. Damage is an
/// event, and so is an input among several that cannot be read.
///
/// # Errors
/// If no input can be read, or the work was interrupted.
pub fn what_happened(
    paths: &[PathBuf],
    options: &Options,
    progress: &dyn Progress,
) -> Result<Answer, Error> {
    refuse_moment(&options.reading)?;
    let mut inputs = Vec::new();
    for path in paths {
        inputs.extend(Listed::at(path, &options.reading, progress)?);
    }
    let histories = inputs.iter().map(|input| InputHistory::read(&input.path, options, progress));
    let examined = require_readable_input(histories.collect::<Result<_, _>>()?)?;

    let with_wal = examined.iter().filter(|input| input.covered.wal_end.is_some());
    let members = Vec::from_iter(with_wal.map(|input| input.covered.path.clone()));
    let comparison = (members.len() > 1)
        .then(|| doctor(&members, &[], &options.reading, progress, &PlainWords))
        .transpose()?;
    Ok(combine(&inputs, examined, comparison.as_ref(), options))
}

/// The events of one input, or the reason why they cannot be read.
pub(crate) struct InputHistory {
    path: PathBuf,
    examined: Result<Examined, Error>,
}

impl InputHistory {
    /// Reads the input at `path`. It only fails if the work was interrupted.
    pub fn read(path: &Path, options: &Options, progress: &dyn Progress) -> Result<Self, Error> {
        let examined = examine(path, options, progress);
        progress.go_on()?;
        Ok(Self { path: path.to_owned(), examined })
    }

    /// Fails if the disk has failed during the read, which says nothing about the input's events.
    pub fn require_working_disk(self) -> Result<Self, Error> {
        match self.examined {
            Err(error) if SystemFault::of(&error) == Some(SystemFault::DiskError) => Err(error),
            _ => Ok(self),
        }
    }
}

/// Like [`what_happened`], for a caller that already has the `diagnosis` of the inputs.
pub(crate) fn what_happened_given(
    diagnosis: &cluster::Answer,
    histories: Vec<InputHistory>,
    options: &Options,
) -> Result<Answer, Error> {
    let inputs = Vec::from_iter(histories.iter().map(|history| Listed::alone(&history.path)));
    Ok(combine(&inputs, require_readable_input(histories)?, Some(diagnosis), options))
}

/// Turns each input that cannot be read into an event. Fails if no input can be read.
fn require_readable_input(histories: Vec<InputHistory>) -> Result<Vec<Examined>, Error> {
    let has_readable_input = histories.iter().any(|history| history.examined.is_ok());
    let examined = histories.into_iter().map(|InputHistory { path, examined }| match examined {
        Err(error) if has_readable_input => Ok(unreadable(&path, error.cause().to_string())),
        examined => examined,
    });
    examined.collect()
}

fn combine(
    inputs: &[Listed],
    mut examined: Vec<Examined>,
    comparison: Option<&cluster::Answer>,
    options: &Options,
) -> Answer {
    let mut events = events_between(inputs, &examined);
    events.extend(comparison.into_iter().flat_map(|it| divergences(it, &examined)));
    let is_damage = |event: &Event| {
        matches!(event.kind, EventKind::Damage { .. } | EventKind::Divergence { .. })
    };

    // A WAL names the users, and a longer history knows better what is routine.
    let mut best_first = Vec::from_iter(examined.iter_mut());
    best_first.sort_by_key(|it| {
        Reverse((
            it.covered.wal_end.is_some(),
            it.covered.revision.map(|last| last.saturating_sub(it.revision_before)),
        ))
    });
    for input in best_first {
        let mut own = std::mem::take(&mut input.events);
        own.retain(|event| is_damage(event) || !events.iter().any(|it| is_same(it, event)));
        events.retain(|event| !own.iter().any(|it| has_all_entries(it, event)));
        events.append(&mut own);
    }

    let worst = examined.iter().map(|input| input.covered.state.integrity()).max();
    let has_damage = events.iter().any(is_damage);
    let integrity = match worst.unwrap_or_default() {
        worst if worst.is_intact() && has_damage => Integrity::Incomplete,
        worst => worst,
    };
    events.retain(|event| {
        let time = event.span.time;
        options.since.zip(time.not_after).is_none_or(|(since, end)| end.time >= since)
            && options.until.zip(time.not_before).is_none_or(|(until, start)| start.time <= until)
    });
    // The revisions start anew after each rollback.
    let place_of = |path: &Path| inputs.iter().position(|input| input.path == path);
    let is_rollback = |event: &Event| matches!(event.kind, EventKind::Rollback { .. });
    let rollbacks =
        Vec::from_iter(events.iter().filter(|it| is_rollback(it)).map(|it| place_of(&it.path)));
    events.sort_by_cached_key(|event| {
        let timeline = rollbacks.iter().filter(|place| **place <= place_of(&event.path)).count();
        (timeline, !is_rollback(event), event.revisions_reached.0, event.span.first_entry)
    });
    Answer { integrity, inputs: examined.into_iter().map(|it| it.covered).collect(), events }
}

/// Whether two inputs show the same event.
fn is_same(one: &Event, other: &Event) -> bool {
    let ((first, last), (other_first, other_last)) =
        (one.revisions_reached, other.revisions_reached);
    let have_same_subject = match (&one.kind, &other.kind, &one.changes, &other.changes) {
        (EventKind::Restore { restore }, EventKind::Restore { restore: other }, ..) => {
            let starts = restore.first_start.zip(other.first_start);
            return restore.bumped_to == other.bumped_to
                && (restore.bumped_to.is_some()
                    || starts.is_none_or(|(one, other)| one.whole() == other.whole()));
        }
        (EventKind::Compactions { .. }, EventKind::Compactions { .. }, ..) => true,
        (own, other_kind, Some(changes), Some(others)) => {
            // Only a WAL shows that a lease has ended.
            let is_deletion =
                |it| matches!(it, &(EventKind::Deletion { .. } | EventKind::LeaseEnd));
            (discriminant(own) == discriminant(other_kind)
                || is_deletion(own) && is_deletion(other_kind))
                && changes.keys.overlaps(&others.keys)
        }
        _ if has_all_entries(one, other) => return true,
        (own, other_kind, ..) => own == other_kind,
    };
    have_same_subject && first <= other_last && other_first <= last
}

/// Whether `one` has all entries of `other`, an event of the same kind that changes no key.
fn has_all_entries(one: &Event, other: &Event) -> bool {
    use EventKind::*;

    let entries = |event: &Event| event.span.first_entry.zip(event.span.last_entry);
    // The WAL of a member that has joined late may not show the revision of its first entries.
    let is_same_cluster = match (&one.kind, &other.kind) {
        (Membership { steps }, Membership { steps: others }) => {
            others.iter().all(|it| steps.iter().any(|own| own.member().id == it.member().id))
        }
        _ => {
            one.revisions_reached.0 <= other.revisions_reached.1
                && other.revisions_reached.0 <= one.revisions_reached.1
        }
    };
    matches!(
        one.kind,
        Membership { .. } | Elections { .. } | Alarm { .. } | Access { .. } | Refusals { .. }
    ) && discriminant(&one.kind) == discriminant(&other.kind)
        && is_same_cluster
        && entries(one).zip(entries(other)).is_some_and(|(own, it)| own.0 <= it.0 && it.1 <= own.1)
}

fn divergences(comparison: &cluster::Answer, examined: &[Examined]) -> Vec<Event> {
    let has_diverged = comparison
        .findings
        .iter()
        .chain(comparison.members.iter().flat_map(|member| &member.findings))
        .any(|finding| matches!(finding.code, Code::ContentDiffers | Code::ContentUndecided));
    let mut differences = Vec::from_iter(comparison.differences.iter().filter(|_| has_diverged));
    differences.dedup_by_key(|difference| &difference.path);
    let events = differences.into_iter().filter_map(|difference| {
        let is_named = |it: &&Examined| it.covered.path.display().to_string() == difference.path;
        let reached = difference.first_revision.unwrap_or(difference.compared_to);
        let covered = &examined.iter().find(is_named)?.covered;
        let kind = EventKind::Divergence {
            member: covered.member.clone(),
            compared_with: difference.compared_with.clone(),
            differs_by_revision: reached,
            keys_differing: difference.keys_differing,
            keys: difference.keys.clone(),
        };
        let position = Position { reached, ..Position::default() };
        let candidate = Candidate { span: Some((position, position)), ..Candidate::new(kind, 390) };
        event(candidate, None, covered)
    });
    events.collect()
}
