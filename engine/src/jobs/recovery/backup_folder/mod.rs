//! Chooses one backup of a folder as an input. The others, its *siblings*, are reported to the
//! ledger, which checks that the recovered state has the writes of every file.
//!
//! No other code chooses among backups. `listing` finds them, `clusters` selects those of the
//! wanted cluster, and `timeline` ranks these. `sentences` describes the choice, and `naming`
//! recommends a backup for the jobs that refuse a folder.

mod clusters;
mod listing;
mod naming;
mod sentences;
mod timeline;

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
};

pub(super) use self::naming::with_newest_backup;
use self::{clusters::Series, timeline::Timeline};
use crate::{
    base::finding::{self, Code},
    base::progress::Progress,
    error::Error,
    input::archive::PackedTree,
    input::inventory::{Entry, EntryKind},
    input::member::Options,
    input::timelines::BackupFacts,
    recovery::diagnose::cluster::Examined,
    recovery::ledger::{RevisionDropCause, SkipCause, UnchosenBackupFile, WhyNotChosen},
};

/// Which backup to take. The first three differ only if the revision has fallen, or the cluster has
/// new ids.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Preference {
    /// The backup with the highest revision that no restore has abandoned.
    Present,
    /// The backup with the highest revision of all.
    HighestRevision,
    /// The latest backup that has the ids of the other inputs.
    Latest,
    /// The backup that lies this many places before the latest.
    Earlier(usize),
}

/// A directory, a prefix, or a tar or zip archive with backups.
#[derive(Clone)]
pub(super) struct BackupFolder {
    path: PathBuf,
    options: Options,
    entries: Vec<Entry>,
    series: Vec<Series>,
    /// The files that only have the name of a backup.
    skipped_files: BTreeMap<PathBuf, SkipCause>,
    /// Keeps the files of an archive readable.
    _tree: Option<Arc<PackedTree>>,
}

/// An input, with the other files of the folder that it was taken from.
pub(super) struct WithSiblings {
    pub examined: Examined,
    pub siblings: Vec<UnchosenBackupFile>,
    /// The salvaged files that were passed over. They may have later writes, so each must become an
    /// input of its own.
    pub salvaged: Vec<PathBuf>,
}

/// The result of a choice among the backups.
struct BackupChoice<'f, T> {
    timeline: Timeline<'f>,
    /// The position of the backup in the timeline.
    position: usize,
    /// The result of the attempt to use it.
    attempt: T,
}

impl BackupFolder {
    /// The backups of all clusters in this folder.
    fn backups(&self) -> impl Iterator<Item = &BackupFacts> {
        self.series.iter().flatten()
    }

    pub fn backup_count(&self) -> usize {
        self.backups().count()
    }

    pub fn has_backup(&self, path: &Path) -> bool {
        self.backups().any(|backup| backup.path == path)
    }

    /// Whether this folder has backups of several clusters (one series each), or a later backup has
    /// a lower revision, as after a restore. Which backup to recover from then depends on the other
    /// paths that the user gave.
    pub fn has_several_histories(&self) -> bool {
        let only_rises = |series: &Series| series.iter().filter_map(|it| it.revision).is_sorted();
        self.series.len() > 1 || !self.series.iter().all(only_rises)
    }

    /// Examines the backups of the cluster of `inputs` in the order of `preference`, and returns
    /// the first that is intact. If none is, returns the first that was tried.
    ///
    /// # Errors
    /// If the `inputs` do not show which of several clusters is wanted, and those of `examine` if
    /// no backup is intact.
    pub fn take_backup(
        &self,
        inputs: &[&Examined],
        preference: Preference,
        progress: &dyn Progress,
        examine: impl Fn(&Path) -> Result<Examined, Error>,
    ) -> Result<WithSiblings, Error> {
        let salvaged = RefCell::new(Vec::new());
        let is_intact = |attempt: &Result<Examined, Error>| {
            let Ok(Examined { facts, .. }) = attempt else { return false };
            if facts.is_partial_salvage() {
                salvaged.borrow_mut().push(facts.path.clone());
            }
            facts.recoverable_state().is_some()
                && !facts.is_partial_salvage()
                && !facts.has(Code::Redacted)
        };
        let BackupChoice { timeline, position, attempt } =
            self.choose_backup(inputs, preference, progress, examine, is_intact)?;
        let mut examined = attempt?;

        let mut salvaged = salvaged.into_inner();
        if let Ok(diagnosis) = &mut examined.facts.diagnosis {
            let choice = self.choice_finding(&examined.facts.path, &timeline, &salvaged);
            diagnosis.findings.push(choice);
            finding::sort(&mut diagnosis.findings);
        }
        salvaged.retain(|path| *path != examined.facts.path);
        Ok(WithSiblings { examined, siblings: self.siblings_of(&timeline, position), salvaged })
    }

    /// Returns the backups in the data dir of `member`, which is this folder, that need no full
    /// comparison with the recovered state, each with the reason: for example, a later one
    /// supersedes it. All other files are compared in full, like any extra file in a data dir.
    pub fn passed_over_files(
        &self,
        member: &Examined,
        progress: &dyn Progress,
    ) -> Vec<UnchosenBackupFile> {
        let is_unreadable = |path: &Path| {
            self.backups().any(|it| it.path == path && it.is_db_read && it.revision.is_none())
        };
        // Find the backup that a recovery would take, without opening any. It is usable unless
        // reading its db has already failed.
        let chosen = self.choose_backup(
            &[member],
            Preference::Present,
            progress,
            is_unreadable,
            |is_unreadable| !is_unreadable,
        );
        let Ok(chosen) = chosen else { return Vec::new() };

        let mut siblings = self.siblings_of(&chosen.timeline, chosen.position);
        siblings.retain(|UnchosenBackupFile { entry, why_not_chosen }| match why_not_chosen {
            WhyNotChosen::Skipped(_)
            | WhyNotChosen::Earlier { .. }
            | WhyNotChosen::LowerRevisionOfUnknownAge(_) => true,
            // These certainly have another history than the next backup, which the drop of the
            // revision explains better than their records.
            WhyNotChosen::NextToRevisionDrop {
                cause: RevisionDropCause::Restore | RevisionDropCause::Unknown,
                ..
            } => true,
            // Broken links and encrypted files that may only hold certificates cannot be compared.
            // The rules for a folder excuse them if the WALs are complete.
            _ => {
                entry.missing_link_target().is_some()
                    || matches!(entry.kind, EntryKind::Ambiguous(Some(_)))
            }
        });
        siblings
    }

    /// Calls `try_backup` on the backups of the cluster of `inputs`, in the order of `preference`,
    /// until a result `is_usable`. If none is, the choice falls on the first that was tried.
    fn choose_backup<T>(
        &self,
        inputs: &[&Examined],
        preference: Preference,
        progress: &dyn Progress,
        try_backup: impl Fn(&Path) -> T,
        is_usable: impl Fn(&T) -> bool,
    ) -> Result<BackupChoice<'_, T>, Error> {
        let mut timeline = self.timeline_for(inputs, progress)?;
        let mut first_failure = None;
        while let Some(position) = preference.next_position(&timeline, inputs) {
            let attempt = try_backup(&timeline.backups[position].path);
            progress.go_on()?;
            if is_usable(&attempt) {
                return Ok(BackupChoice { timeline, position, attempt });
            }
            timeline.unusable.insert(position);
            first_failure.get_or_insert((position, attempt));
        }
        match first_failure {
            Some((position, attempt)) => Ok(BackupChoice { timeline, position, attempt }),
            // No backup belongs to the cluster of the inputs.
            None => Err(self.several_clusters_error()),
        }
    }

    /// The backups in this folder that may come from the same cluster as `inputs`, before or after
    /// a restore, oldest first. `inputs` are the other data dirs and snapshots of the recovery.
    /// Fails if there are none and the folder has unrelated clusters.
    fn timeline_for(
        &self,
        inputs: &[&Examined],
        progress: &dyn Progress,
    ) -> Result<Timeline<'_>, Error> {
        let related = clusters::related_series(&self.series, inputs, &self.options, progress);
        if inputs.is_empty() && related.contains(&false) {
            return Err(self.several_clusters_error());
        }
        let own = self.series.iter().zip(related).filter(|(_, is_related)| *is_related);
        let mut backups = Vec::from_iter(own.flat_map(|(series, _)| series));
        backups.sort_by_key(|backup| backup.sort_key());
        Ok(Timeline { backups, unusable: BTreeSet::new() })
    }

    /// Every entry of this folder with the reason why it was not taken, except the backup at the
    /// position `taken` of `timeline`. An entry that is no known backup, such as a copy of a
    /// member, cannot be ordered, so it counts as possibly later.
    fn siblings_of(&self, timeline: &Timeline<'_>, taken: usize) -> Vec<UnchosenBackupFile> {
        let positions = BTreeMap::from_iter(timeline.backups.iter().map(|it| &it.path).zip(0..));
        let all_backups = BTreeSet::from_iter(self.backups().map(|backup| &backup.path));
        let mut siblings = Vec::new();
        for entry in &self.entries {
            let why_not_chosen =
                match (positions.get(&entry.path), self.skipped_files.get(&entry.path)) {
                    (Some(position), _) if *position == taken => continue,
                    (Some(position), _) => timeline.why_not_chosen(*position, taken),
                    _ if all_backups.contains(&entry.path) => {
                        WhyNotChosen::Skipped(SkipCause::OtherCluster)
                    }
                    _ if entry.kind == EntryKind::UnfinishedBackup => {
                        WhyNotChosen::Skipped(SkipCause::Unfinished)
                    }
                    (None, Some(cause)) => WhyNotChosen::Skipped(*cause),
                    (None, None) => WhyNotChosen::PossiblyNewerThanChosen,
                };
            siblings.push(UnchosenBackupFile { entry: entry.clone(), why_not_chosen });
        }
        siblings
    }
}

impl Preference {
    /// The position of the backup that this preference picks among the usable ones in `timeline`,
    /// or `None` if there is none.
    ///
    /// `Latest` prefers a backup with the ids of the other `inputs`. `Earlier(n)` picks the latest
    /// one that lies at least n places before the last, and falls back to the highest revision.
    ///
    /// `Present` picks the highest revision since the last restore that lowered the revision.
    fn next_position(self, timeline: &Timeline<'_>, inputs: &[&Examined]) -> Option<usize> {
        match self {
            Self::Present => timeline.with_highest_revision(timeline.present_history_start()),
            Self::HighestRevision => timeline.with_highest_revision(0),
            Self::Latest => timeline
                .latest_wanted(|backup| clusters::has_ids_of_input(backup, inputs))
                .or_else(|| timeline.latest_wanted(|_| true)),
            Self::Earlier(places) => {
                let limit = timeline.backups.iter().nth_back(places).map(|it| it.sort_key());
                timeline
                    .latest_wanted(|backup| Some(backup.sort_key()) <= limit)
                    .or_else(|| timeline.with_highest_revision(0))
            }
        }
    }
}
