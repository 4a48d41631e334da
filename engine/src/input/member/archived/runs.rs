//! How the archiver runs of a continuous archive relate to the opened state.

use crate::input::timelines::BackupFacts;
use crate::input::{
    continuous::WalArchiverRun,
    member::{Opened, Options},
};

impl Opened {
    /// Returns all runs of the archive, the oldest first. There are none unless this is a
    /// continuous archive.
    pub(in crate::input::member) fn archiver_runs(&self) -> &[WalArchiverRun] {
        self.position_in_wal_archive().map_or(&[], |position| &position.archiver_runs)
    }

    pub(crate) fn opened_archiver_run(&self) -> Option<&WalArchiverRun> {
        self.archiver_runs().iter().find(|run| self.comes_from_run(run))
    }

    pub(crate) fn other_archiver_runs(&self) -> impl Iterator<Item = &WalArchiverRun> {
        self.archiver_runs().iter().filter(|run| !self.comes_from_run(run))
    }

    fn comes_from_run(&self, run: &WalArchiverRun) -> bool {
        self.paths.db.starts_with(&run.path)
    }

    /// Whether a restore began the timeline that follows that of `earlier_run`, and the state has
    /// that timeline or a later one.
    pub(crate) fn is_restored_after(
        &self,
        earlier_run: &WalArchiverRun,
        options: &Options,
    ) -> bool {
        let Some(opened_run) = self.opened_archiver_run() else { return false };
        earlier_run.timeline_number < opened_run.timeline_number
            && is_followed_by_restore(earlier_run.timeline_number, self.archiver_runs(), options)
    }

    /// Whether the opened timeline follows another one although no restore began it, as when a
    /// cluster has lost its data and started empty.
    pub(crate) fn follows_timeline_without_restore(&self, options: &Options) -> bool {
        let Some(opened_run) = self.opened_archiver_run() else { return false };
        let mut runs = self.archiver_runs().iter();
        let previous_run = runs.rfind(|run| run.timeline_number < opened_run.timeline_number);
        previous_run.is_some_and(|run| !self.is_restored_after(run, options))
    }

    /// The revision of the first base in the timeline that follows that of `earlier_run`.
    pub(crate) fn first_revision_of_next_timeline(
        &self,
        earlier_run: &WalArchiverRun,
        options: &Options,
    ) -> Option<i64> {
        let earlier_timeline = earlier_run.timeline_number;
        let mut later_runs =
            self.archiver_runs().iter().filter(|run| run.timeline_number > earlier_timeline);
        later_runs.find_map(|run| first_base_facts(run, options)?.revision)
    }
}

/// Whether a restore began the timeline that follows `timeline` among the `runs` of an archive.
pub(super) fn is_followed_by_restore(
    timeline: u64,
    runs: &[WalArchiverRun],
    options: &Options,
) -> bool {
    let first_base_of = |run| first_base_facts(run, options);
    let mut later_runs = runs.iter().filter(|run| run.timeline_number > timeline);
    let Some(next) = later_runs.find_map(first_base_of) else { return false };
    let earlier_runs = runs.iter().filter(|run| run.timeline_number <= timeline);
    let earlier_bases = Vec::from_iter(earlier_runs.filter_map(first_base_of));

    let own_first_base =
        runs.iter().filter(|run| run.timeline_number == timeline).find_map(first_base_of);
    next.follows_restore(own_first_base.as_ref(), &Vec::from_iter(&earlier_bases))
}

/// Describes the first base of `run` by its name, without opening it.
pub(super) fn first_base_facts(run: &WalArchiverRun, options: &Options) -> Option<BackupFacts> {
    let contents = run.contents(&options.unpacking).ok()?;
    let base = contents.base_snapshots.first()?;
    Some(BackupFacts {
        revision: Some(base.revision),
        index: Some(base.index),
        cluster: Some(run.cluster),
        ..BackupFacts::default()
    })
}
