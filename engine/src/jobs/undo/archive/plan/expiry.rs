//! What no kept moment needs.
//!
//! A file ages only while an archiver runs. The writers note each start and each step of the clock, and the time across a note does
//! not count. So no clock can make a file older than it is, and none can stop it from ageing.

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
    pub kept: Option<&'c BaseSnapshot>,
}

/// The newest base that is older than `keep`. `now` is by the clock of the last note.
pub fn horizon(catalog: &Catalog, now: Time, keep: Duration) -> Option<Cut<'_>> {
    let notes = catalog.iter().enumerate();
    let notes =
        Vec::from_iter(notes.flat_map(|(at, (_, it))| it.steps.iter().map(move |step| (at, step))));
    let (mut found, mut highest) = (None, Time::from_seconds(0));
    for (at, (run, contents)) in catalog.iter().enumerate() {
        for base in &contents.base_snapshots {
            highest = highest.max(base.time);
            let precedes = |(run, step): &(usize, &ClockChangeNote)| {
                (*run, step.index, step.to) <= (at, base.index, base.time)
            };
            let (earlier, later) =
                notes.split_at(notes.iter().rposition(precedes).map_or(0, |last| last + 1));
            // Before the first note, only the order of the bases shows a clock that was behind.
            let made = earlier.last().map_or(highest, |(_, step)| step.to.max(base.time));
            let age = running(made, later.iter().map(|(_, step)| *step), now);
            // Readers choose a base by its own time.
            if age.min(now.since(base.time)) >= keep {
                found = Some(Cut { run, contents, kept: Some(base) });
            }
        }
    }
    found
}

/// The time from `start` to `now` without the `steps`.
fn running<'s>(
    start: Time,
    steps: impl Iterator<Item = &'s ClockChangeNote>,
    now: Time,
) -> Duration {
    let (sum, last) = steps.fold((Duration::ZERO, start), |(sum, start), step| {
        (sum.saturating_add(step.from.since(start)), step.to)
    });
    sum.saturating_add(now.since(last))
}

/// The last base of each history before that of `horizon`.
pub fn ends<'c>(catalog: &'c Catalog, horizon: &Cut<'_>) -> Vec<Cut<'c>> {
    let histories =
        catalog.chunk_by(|(one, _), (next, _)| one.timeline_number == next.timeline_number);
    let earlier = histories.take_while(|runs| runs.iter().all(|(run, _)| run != horizon.run));
    let end = |(run, contents): &'c (WalArchiverRun, ArchiveRunListing)| {
        contents.base_snapshots.last().map(|base| Cut { run, contents, kept: Some(base) })
    };
    earlier.filter_map(|runs| runs.iter().rev().find_map(end)).collect()
}

/// The cuts up to `horizon` that spare the `pinned` ends, the oldest first. Each group relies on the base of its last cut.
pub fn cuts<'c>(catalog: &'c Catalog, horizon: Cut<'c>, pinned: &[Cut<'c>]) -> Vec<Vec<Cut<'c>>> {
    let up_to = |end: Cut<'c>, is_chosen: &dyn Fn(&WalArchiverRun) -> bool| {
        let earlier = catalog.iter().take_while(|(run, _)| run != end.run);
        let chosen = earlier.filter(|(run, _)| is_chosen(run));
        Vec::from_iter(chosen.map(|(run, contents)| Cut { run, contents, kept: None }).chain([end]))
    };
    let free = up_to(horizon, &|run| {
        pinned.iter().all(|end| end.run.timeline_number != run.timeline_number)
    });
    let others =
        pinned.iter().map(|end| up_to(*end, &|run| run.timeline_number == end.run.timeline_number));
    [free].into_iter().chain(others).collect()
}

impl Cut<'_> {
    fn is_old(&self, index: u64) -> bool {
        self.kept.is_none_or(|kept| index < kept.index)
    }

    pub fn bases(&self) -> Vec<PathBuf> {
        let old = self.contents.base_snapshots.iter().take_while(|base| Some(*base) != self.kept);
        old.map(|base| base.path(self.run)).collect()
    }

    /// The folders that may have old pieces.
    pub fn folders(&self) -> Vec<PathBuf> {
        let old = self
            .contents
            .raft_index_before_each_wal_dir
            .iter()
            .filter(|after| self.is_old(**after));
        old.map(|after| self.run.folder_for_entries_after(*after)).collect()
    }

    pub fn pieces(&self, listed: Vec<ArchivedLogFile>) -> Vec<PathBuf> {
        listed.into_iter().filter(|it| self.is_old(it.end.index)).map(|it| it.path).collect()
    }

    /// The old notes. A step back stays as long as its run, with every leap that may explain it.
    pub fn notes(&self) -> Vec<PathBuf> {
        let steps = &self.contents.steps;
        let least = steps.iter().filter(|it| it.is_back()).map(|it| it.from.since(it.to)).min();
        let last_old = steps.iter().rfind(|step| self.is_old(step.index));
        let needed = steps.iter().filter(|step| {
            let may_explain = least.is_some_and(|least| step.to.since(step.from) > least / 2);
            self.kept.is_some()
                && (step.is_measured || step.is_back() || may_explain || Some(*step) == last_old)
        });
        let needed = Vec::from_iter(needed.map(|step| step.path(self.run)));
        let old = self.contents.notes.iter().filter(|(index, _)| self.is_old(*index));
        old.map(|(_, path)| path.clone()).filter(|path| !needed.contains(path)).collect()
    }
}
