//! Lists the backups of a directory, and compares each input with the one before it.

use std::{
    cmp::Reverse,
    path::{Path, PathBuf},
    time::Duration,
};

use super::{
    Event, EventKind, Keys,
    candidate::{Candidate, weight_of},
    history::Position,
    one_input::{Examined, event},
};
use crate::{
    base::{progress::Progress, time::Time},
    error::Error,
    input::{
        clock::{Bound, Bounds, Source},
        member::{self, InputKind},
    },
    jobs::backup::catalog::{Depth, Shelf, describe_items, oldest_first},
};

/// A group must lose this many keys between two backups, and half of its keys.
const MIN_LOST_KEYS: u64 = 8;
/// Limits the comparisons of the groups with each other.
const MAX_COMPARED_GROUPS: usize = 1000;

/// An input, and what a directory of backups shows about it.
#[derive(Clone, Debug)]
pub(super) struct Listed {
    pub path: PathBuf,
    /// Is the same for the backups of one job. These are listed in the order of their times.
    series: Option<String>,
    saved: Option<Time>,
}

impl Listed {
    pub fn alone(path: &Path) -> Self {
        Self { path: path.to_owned(), series: None, saved: None }
    }

    /// Returns the inputs in a directory of backups, the oldest first, or else `path` itself.
    pub fn at(
        path: &Path,
        reading: &member::Options,
        progress: &dyn Progress,
    ) -> Result<Vec<Self>, Error> {
        let mut inputs = Vec::new();
        if InputKind::is_plain_directory(path, reading) {
            let Shelf { items, archives, .. } =
                Shelf::of(path, Depth::Everything, reading, progress)?;
            let facts = describe_items(items.iter(), reading, progress);
            progress.go_on()?;
            inputs.extend(oldest_first(&facts).into_iter().map(|place| Self {
                path: items[place].file.path.clone(),
                series: Some(facts[place].path_pattern.clone()),
                saved: facts[place].time.filter(|_| facts[place].has_exact_time),
            }));
            inputs.extend(archives.iter().map(|archive| Self::alone(archive)));
        }
        Ok(if inputs.is_empty() { vec![Self::alone(path)] } else { inputs })
    }
}

/// Finds what happened between the inputs. `examined` has an item for each one in `listed`.
pub(super) fn events_between(listed: &[Listed], examined: &[Examined]) -> Vec<Event> {
    let inputs = listed.iter().zip(examined).filter(|(_, input)| input.covered.revision.is_some());
    let mut inputs = Vec::from_iter(inputs);
    // Without times, only the revisions order the inputs.
    inputs
        .sort_by_key(|(listed, input)| input.covered.revision.filter(|_| listed.series.is_none()));

    let mut events = Vec::new();
    for (place, later) in inputs.iter().enumerate() {
        let is_same_series =
            |it: &&(&Listed, _)| it.0.series.is_some() && it.0.series == later.0.series;
        let in_series = inputs[..place].iter().rfind(is_same_series);
        let Some(earlier) = in_series.or(inputs[..place].last()) else { continue };

        let bound = |time| Bound { time, source: Source::File };
        // The name of a backup has only whole seconds.
        let latest = later.0.saved.map(|time| time.plus(Duration::from_secs(1)));
        let written =
            Bounds { not_before: earlier.0.saved.map(bound), not_after: latest.map(bound) };
        let [from, to] = [earlier, later].map(|(_, input)| Position {
            reached: input.covered.revision.unwrap_or_default(),
            written,
            ..Position::default()
        });
        let candidates = if in_series.is_some() && to.reached < from.reached {
            let kind = EventKind::Rollback { earlier: earlier.0.path.clone() };
            vec![Candidate::new(kind, 250)]
        } else if from.reached < later.1.revision_before {
            fewer_keys(earlier.1, later.1, examined)
        } else {
            Vec::new()
        };
        let to_event =
            |it| event(Candidate { span: Some((from, to)), ..it }, None, &later.1.covered);
        events.extend(candidates.into_iter().filter_map(to_event));
    }
    events
}

/// Finds the groups that have lost many keys between two inputs, unless one of `all` inputs has that
/// deletion in its history.
fn fewer_keys(earlier: &Examined, later: &Examined, all: &[Examined]) -> Vec<Candidate> {
    let Some((old, new)) = earlier.key_counts.as_ref().zip(later.key_counts.as_ref()) else {
        return Vec::new();
    };
    let losses = old
        .iter()
        .map(|(keys, before)| (keys, *before, new.get(keys).copied().unwrap_or_default()));
    let losses =
        losses.filter(|(_, before, after)| *before >= (after + MIN_LOST_KEYS).max(2 * after));
    let mut losses = Vec::from_iter(losses);
    losses.sort_by_key(|(keys, before, after)| Reverse((before - after, keys.specificity())));

    let between = all.iter().flat_map(|input| &input.events).filter(|event| {
        let (first, last) = event.revisions_reached;
        event.stands_out
            && Some(last) > earlier.covered.revision
            && Some(first) <= later.covered.revision
    });
    let between = Vec::from_iter(between.flat_map(|event| &event.changes));
    let (mut described, mut candidates) = (Vec::<&Keys>::new(), Vec::new());
    for (keys, before, after) in losses.into_iter().take(MAX_COMPARED_GROUPS) {
        let lost = before - after;
        let is_shown = between.iter().any(|it| it.keys.overlaps(keys) && it.deletions * 2 >= lost);
        if !is_shown && !described.iter().any(|other| other.overlaps(keys)) {
            described.push(keys);
            let (keys, earlier) = (keys.clone(), earlier.covered.path.clone());
            let kind = EventKind::FewerKeys { keys, earlier, before, after };
            candidates.push(Candidate::new(kind, weight_of(lost as f32)));
        }
    }
    candidates
}
