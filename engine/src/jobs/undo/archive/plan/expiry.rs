//! Decides which files have expired, because no moment within the retention period needs them.
//!
//! A file ages only while an archiver runs. The writers note each start and each step of the clock,
//! and the time across a note does not count. So no clock can make a file older than it is, and
//! none can stop it from ageing.

use std::{path::PathBuf, time::Duration};

use crate::{
    base::time::Time,
    input::continuous::{
        ArchiveRunListing, ArchivedLogFile, BaseSnapshot, ClockChangeNote, WalArchiverRun,
    },
};

/// The runs of an archive, the oldest first.
pub type Catalog = [(WalArchiverRun, ArchiveRunListing)];

/// What stays of a run: a base and all after it, or nothing.
#[derive(Clone, Copy, Debug)]
pub struct Cut<'c> {
    pub run: &'c WalArchiverRun,
    pub contents: &'c ArchiveRunListing,
    /// The oldest base that stays; `None` if the whole run is removed.
    pub kept: Option<&'c BaseSnapshot>,
}

/// Returns the cut at the newest base that is older than `keep`. No moment within `keep` needs
/// anything before it. `now` must be by the clock of the last note.
pub fn horizon(catalog: &Catalog, now: Time, keep: Duration) -> Option<Cut<'_>> {
    let notes = catalog.iter().enumerate();
    let notes = Vec::from_iter(
        notes.flat_map(|(position, (_, it))| it.steps.iter().map(move |step| (position, step))),
    );
    let (mut found, mut latest_base_time) = (None, Time::from_seconds(0));
    for (position, (run, contents)) in catalog.iter().enumerate() {
        for base in &contents.base_snapshots {
            latest_base_time = latest_base_time.max(base.time);
            let precedes = |(run, step): &(usize, &ClockChangeNote)| {
                (*run, step.index, step.to) <= (position, base.index, base.time)
            };
            let (earlier, later) =
                notes.split_at(notes.iter().rposition(precedes).map_or(0, |last| last + 1));
            // Before the first note, only the order of the bases shows a clock that was behind.
            let created =
                earlier.last().map_or(latest_base_time, |(_, step)| step.to.max(base.time));
            let age = running_time(created, later.iter().map(|(_, step)| *step), now);
            // Readers choose a base by its own time.
            if age.min(now.since(base.time)) >= keep {
                found = Some(Cut { run, contents, kept: Some(base) });
            }
        }
    }
    found
}

/// Returns the time from `start` to `now`, without the time across the `steps`.
fn running_time<'s>(
    start: Time,
    steps: impl Iterator<Item = &'s ClockChangeNote>,
    now: Time,
) -> Duration {
    let (sum, last) = steps.fold((Duration::ZERO, start), |(sum, start), step| {
        (sum.saturating_add(step.from.since(start)), step.to)
    });
    sum.saturating_add(now.since(last))
}

/// Returns a cut at the last base of each history before that of `horizon`.
pub fn history_ends<'c>(catalog: &'c Catalog, horizon: &Cut<'_>) -> Vec<Cut<'c>> {
    let histories = catalog
        .chunk_by(|(previous, _), (next, _)| previous.timeline_number == next.timeline_number);
    let earlier = histories.take_while(|runs| runs.iter().all(|(run, _)| run != horizon.run));
    let end = |(run, contents): &'c (WalArchiverRun, ArchiveRunListing)| {
        contents.base_snapshots.last().map(|base| Cut { run, contents, kept: Some(base) })
    };
    earlier.filter_map(|runs| runs.iter().rev().find_map(end)).collect()
}

/// Returns the cuts up to `horizon` that spare the `pinned` ends, in groups with the oldest run
/// first. A group may only be carried out if the base of its last cut is intact.
pub fn cuts<'c>(catalog: &'c Catalog, horizon: Cut<'c>, pinned: &[Cut<'c>]) -> Vec<Vec<Cut<'c>>> {
    let up_to = |end: Cut<'c>, is_chosen: &dyn Fn(&WalArchiverRun) -> bool| {
        let earlier = catalog.iter().take_while(|(run, _)| run != end.run);
        let chosen = earlier.filter(|(run, _)| is_chosen(run));
        Vec::from_iter(chosen.map(|(run, contents)| Cut { run, contents, kept: None }).chain([end]))
    };
    let unpinned = up_to(horizon, &|run| {
        pinned.iter().all(|end| end.run.timeline_number != run.timeline_number)
    });
    let others =
        pinned.iter().map(|end| up_to(*end, &|run| run.timeline_number == end.run.timeline_number));
    [unpinned].into_iter().chain(others).collect()
}

impl Cut<'_> {
    /// Returns whether the entry `index` is before the base that stays.
    fn is_expired(&self, index: u64) -> bool {
        self.kept.is_none_or(|kept| index < kept.index)
    }

    /// Returns the paths of the expired bases.
    pub fn bases(&self) -> Vec<PathBuf> {
        let old = self.contents.base_snapshots.iter().take_while(|base| Some(*base) != self.kept);
        old.map(|base| base.path(self.run)).collect()
    }

    /// Returns the folders that may have expired pieces.
    pub fn folders(&self) -> Vec<PathBuf> {
        let old = self.contents.wal_dir_starts.iter().filter(|after| self.is_expired(**after));
        old.map(|after| self.run.folder_for_entries_after(*after)).collect()
    }

    /// Returns the paths of the expired pieces among `listed`.
    pub fn pieces(&self, listed: Vec<ArchivedLogFile>) -> Vec<PathBuf> {
        listed.into_iter().filter(|it| self.is_expired(it.end.index)).map(|it| it.path).collect()
    }

    /// Returns the paths of the expired notes. Measured steps, steps back and the jumps ahead that
    /// may explain those stay as long as their run, and so does the last clock note before the kept
    /// base.
    pub fn notes(&self) -> Vec<PathBuf> {
        let steps = &self.contents.steps;
        let smallest_step_back =
            steps.iter().filter(|it| it.is_back()).map(|it| it.from.since(it.to)).min();
        let last_old = steps.iter().rfind(|step| self.is_expired(step.index));
        let needed = steps.iter().filter(|step| {
            let may_explain =
                smallest_step_back.is_some_and(|back| step.to.since(step.from) > back / 2);
            self.kept.is_some()
                && (step.is_measured || step.is_back() || may_explain || Some(*step) == last_old)
        });
        let needed = Vec::from_iter(needed.map(|step| step.path(self.run)));
        let old = self.contents.notes.iter().filter(|(index, _)| self.is_expired(*index));
        old.map(|(_, path)| path.clone()).filter(|path| !needed.contains(path)).collect()
    }
}
